"""The Django integration. Add "chronos_tasks.django" to INSTALLED_APPS, and define tasks with `app.task`."""
from ._project import app
from ._transactions import submit_on_commit, submit_via_outbox

__all__ = ["app", "submit_on_commit", "submit_via_outbox"]
