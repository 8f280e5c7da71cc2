"""A task for test_python_worker.py that logs secrets. LOGGING selects the application's configuration."""
import logging.config
import logging.handlers
import os
import queue

from chronos_tasks import App

app = App(namespaced=False)


class Redacting(logging.Formatter):
    def format(self, record):
        return super().format(record).replace("hunter2", "***")


class EveryOther(logging.Filter):
    """Drops every other record, so that a second evaluation of a record has the opposite result."""

    count = 0

    def filter(self, record):
        self.count += 1
        return self.count % 2 == 1


REDACTING = {"formatter": "redacting", "level": "WARNING", "filters": ["sample"]}
CONFIGURATIONS: dict[str, dict] = {
    "root": {"root": {"level": "DEBUG", "handlers": ["raw", "console"]}},
    "file": {"root": {"level": "DEBUG", "handlers": ["file"]}},
    "named": {"loggers": {"shop": {"level": "DEBUG", "handlers": ["console"]}}},
    "queue": {"root": {"level": "DEBUG", "handlers": ["queue"]}}}
chosen = CONFIGURATIONS[os.environ["LOGGING"]]
logging.config.dictConfig({
    "version": 1, "disable_existing_loggers": False,
    "formatters": {"redacting": {"()": Redacting}}, "filters": {"sample": {"()": EveryOther}},
    "handlers": {"console": {"class": "logging.StreamHandler", **REDACTING},
                 "file": {"class": "logging.FileHandler", "filename": os.devnull, **REDACTING},
                 "raw": {"class": "logging.FileHandler", "filename": os.devnull},
                 "queue": {"()": lambda: logging.handlers.QueueHandler(queue.SimpleQueue())}},
    **chosen, "loggers": {"audit": {"handlers": ["raw", "console"], "propagate": False}, **chosen.get("loggers", {})}})


@app.task
def secrets():
    log = logging.getLogger("shop")
    log.info("below the level")
    log.warning("password hunter2")
    log.warning("filtered")
    logging.getLogger("audit").warning("card 4111")
