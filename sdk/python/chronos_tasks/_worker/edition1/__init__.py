"""The worker of an app with track_leftovers, which is the default of edition 1.

This worker tries to find the attempt that owns each thread, asyncio task and program, and wraps functions of the
standard library for that purpose. The package is frozen: it gets no new case, unless it loses work without a message.
Only _worker.py imports it, and only for such an app.
"""
