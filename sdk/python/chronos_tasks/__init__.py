"""Background tasks and a client for the Chronos job scheduler."""
from ._app import App, Task, TaskOptions
from ._approvals import ApprovalInfo, ApprovalResult
from ._batches import BatchProgress, Member
from ._client import AsyncBatch, AsyncClient, AsyncJob, AsyncRun, Batch, Client, Job, Run
from ._errors import (ApiError, BatchError, CheckpointError, ChronosError, JobCancelled, JobFailed, ResultUnusable,
                      Unavailable, WaitTimeout)
from ._handler import Context, Final, RetryAfter, Snooze, Stopped, UpstreamFailure, context
from ._jobs import Checkpoint, JobInfo, JobRequest, Options, Progress, Retry
from ._runs import RunInfo, Step, StepInfo
from ._schedules import ScheduleChanges
from ._shared import shared
from ._validate import validate
from ._version import __version__

__all__ = [
    "ApiError", "App", "ApprovalInfo", "ApprovalResult", "AsyncBatch", "AsyncClient", "AsyncJob", "AsyncRun", "Batch",
    "BatchError", "BatchProgress", "Checkpoint", "CheckpointError", "ChronosError", "Client", "Context", "Final", "Job",
    "JobCancelled", "JobFailed", "JobInfo", "JobRequest", "Member", "Options", "Progress", "ResultUnusable", "Retry",
    "RetryAfter", "Run", "RunInfo", "ScheduleChanges", "Snooze", "Step", "StepInfo", "Stopped", "Task", "TaskOptions",
    "Unavailable", "UpstreamFailure", "WaitTimeout", "__version__", "context", "shared", "validate",
]
