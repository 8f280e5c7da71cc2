"""The worker: its main process, which speaks the worker protocol, and its handler processes."""
