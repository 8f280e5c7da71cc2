"""The implementation of tools/mutate.py. The mutants themselves are in tools/mutants."""
