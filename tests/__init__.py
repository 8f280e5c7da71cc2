"""The tests. Scripts that import this package run under tools/python."""
