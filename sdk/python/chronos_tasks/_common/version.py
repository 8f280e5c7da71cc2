"""The version of the package, which is that of the Chronos release."""
__version__ = "0.10.0"
