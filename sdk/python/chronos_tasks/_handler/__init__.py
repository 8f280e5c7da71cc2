"""One call of a handler: its context, hooks and conversions. Workers and the testing helpers share this code."""
