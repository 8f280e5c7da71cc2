"""Support for the tests that start real processes. Their shared fixture is fixture.Fixture."""
