"""The options of the broker's URL, and Celery's TLS setting."""
from __future__ import annotations

import re
import ssl
import urllib.parse
from collections.abc import Mapping
from typing import Any

from celery.exceptions import ImproperlyConfigured

from .._common.credentials import tls_files
from .._common.log import WarnOnce

FORMS = {"timeout": "SECONDS", "send_timeout": "SECONDS|none", "lost_after": "SECONDS|cluster",
         "keep": "SECONDS|cluster", "kill_worker": "true|false", "topics": "kombu|amqp",
         "first_priority": "highest|lowest", "queue_order_strategy": "round_robin|oldest",
         "report_waiting": "true|false"}
# An empty value means that the URL has made no choice, which causes an error where the choice matters.
DEFAULTS = {"timeout": "10", "send_timeout": "4", "lost_after": "3600", "keep": "86400", "kill_worker": "true",
            "topics": "", "first_priority": "", "report_waiting": "true"}
FIXED = {"edition": "2", "confirm_receipt": "true", "wait_in_task": "true"}  # These options have only one value.
TLS_FILES = "ca_certs", "certfile", "keyfile"  # These are keys of broker_use_ssl. For Redis, they start with "ssl_".
PRIORITY_ADVICE = ("add first_priority=lowest to broker_url to run priority 0 first, as Redis does, or "
                   "first_priority=highest to run the highest number first, as RabbitMQ does")
warn_once = WarnOnce()


def parse(query: str) -> dict[str, str]:
    """Returns the value of every option. Raises ImproperlyConfigured for an invalid one."""
    given = dict(urllib.parse.parse_qsl(query, keep_blank_values=True))
    if given.get("edition") == "1":
        raise ImproperlyConfigured("broker_url has edition=1, which no longer exists; remove it, and to keep its "
                                   "values, add lost_after=cluster&keep=cluster&send_timeout=none&topics=kombu")
    for name, value in given.items():
        if name in FIXED:
            if value != FIXED[name]:
                raise ImproperlyConfigured(f"broker_url has the invalid option {name}={value}; remove it, because only "
                                           f"{name}={FIXED[name]} is supported")
        elif name not in FORMS or not re.fullmatch(FORMS[name].replace("SECONDS", "[1-9][0-9]*"), value):
            usage = ", ".join(f"{known}={form}" for known, form in FORMS.items() if known == name or name not in FORMS)
            raise ImproperlyConfigured(f"broker_url has the invalid option {name}={value}; use {usage}")
    warn_about_queue_order(given)
    return {**DEFAULTS, **given}


def warn_about_queue_order(options: Mapping[str, Any]) -> None:
    if options.get("queue_order_strategy") == "oldest":
        warn_once("", "queue_order_strategy", "queue_order_strategy=oldest has no effect, because queues always take "
                  "turns; remove it, and send tasks that must start in order to one queue")


def seconds(value: str) -> int:
    """Returns the number in an option's value, or 0 for a word."""
    return int(value) if value.isdigit() else 0


def files_of(use_ssl: Any, url: str) -> tuple[str | None, ...]:
    """Returns the files that broker_use_ssl names, in the order of TLS_FILES. Raises ImproperlyConfigured for HTTP."""
    if use_ssl and not url.startswith("https:"):
        raise ImproperlyConfigured("broker_use_ssl is set, but broker_url is not encrypted; use an https URL")
    entries = {name.removeprefix("ssl_"): value for name, value in use_ssl.items()} if isinstance(use_ssl, dict) else {}
    files = tuple(entries.pop(name, None) for name in TLS_FILES)
    implied = ("cert_reqs", ssl.CERT_REQUIRED), ("cert_reqs", "required"), ("check_hostname", True)
    if ignored := ", ".join(name for name, value in entries.items() if (name, value) not in implied):
        warn_once("", ignored, f"Chronos always verifies the node's certificate, and ignores these entries of "
                  f"broker_use_ssl: {ignored}; remove them")
    return files


def tls_context(files: tuple[str | None, ...]) -> ssl.SSLContext | None:
    """Returns a context for the result of files_of(), or None if the environment alone decides."""
    if not any(files):
        return None
    default_ca, *default_pair = tls_files()
    cert, key = files[1:] if files[1] else default_pair
    try:
        context = ssl.create_default_context(cafile=files[0] or default_ca)
        if cert:
            context.load_cert_chain(cert, key)
    except OSError as error:
        raise ImproperlyConfigured(f"cannot load the files in broker_use_ssl: {error}") from None
    return context
