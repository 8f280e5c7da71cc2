"""Background tasks and a client for the Chronos job scheduler."""
from ._app import App, Task
from ._client import AsyncClient, AsyncJob, AsyncRun, Client, Job, Run
from ._errors import (ApiError, BatchError, ChronosError, JobCancelled, JobFailed, ResultUnusable, Unavailable,
                      WaitTimeout)
from ._handler import Context, Final, RetryAfter, Snooze, Stopped, UpstreamFailure, context
from ._jobs import JobInfo, JobRequest, Options, Progress, Retry
from ._runs import RunInfo, Step, StepInfo
from ._schedules import ScheduleChanges
from ._version import __version__

__all__ = [
    "ApiError", "App", "AsyncClient", "AsyncJob", "AsyncRun", "BatchError", "ChronosError", "Client", "Context",
    "Final", "Job", "JobCancelled", "JobFailed", "JobInfo", "JobRequest", "Options", "Progress", "ResultUnusable",
    "Retry", "RetryAfter", "Run", "RunInfo", "ScheduleChanges", "Snooze", "Step", "StepInfo", "Stopped", "Task",
    "Unavailable", "UpstreamFailure", "WaitTimeout", "__version__", "context",
]
