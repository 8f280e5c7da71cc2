"""Distinguishes the stack frames of the package from those of the application."""
from types import FrameType

_OWN_PACKAGES = {f"chronos_tasks{folder}" for folder in
                 ("", "._common", "._stages", "._handler", "._client", "._worker", ".outbox", ".testing")}


def is_own(frame: FrameType) -> bool:
    """Returns True if the frame belongs to the package. The integrations with Django and Celery do not count."""
    return frame.f_globals.get("__package__") in _OWN_PACKAGES
