"""The logger of the package."""
import logging

WARNINGS_MAX = 1000

log = logging.getLogger("chronos_tasks")


class WarnOnce:
    """A function that logs one warning for each subject and topic."""

    def __init__(self) -> None:
        self._warned: set[tuple[str, str]] = set()

    def __call__(self, subject: str, topic: str, message: str) -> None:
        if (subject, topic) not in self._warned:
            if len(self._warned) >= WARNINGS_MAX:
                self._warned.clear()
            self._warned.add((subject, topic))
            log.warning("%s", message)
