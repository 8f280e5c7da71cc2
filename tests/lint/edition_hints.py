"""Finds the suggested commands that set up a host or a cluster. Each of them must select the latest edition.

check_advice.py reports those that do not, and tests/package/test_hints.py runs the others on new hosts. The manual is
exempt, because its procedures also cover existing hosts and edition 1.
"""
import collections
import re
from collections.abc import Iterable

from advice_sources import EDITION_FLAG, Mention

SETS_UP = re.compile(r"chronos (?:dev|cron enable|setup (?:first|restore)|server|worker(?= -))(?: |$)")
# With these options, a command starts nothing, or takes its edition from a cluster or an existing file.
NEEDS_NO_EDITION = re.compile(r" --(?:help|print-config|config|join|beside|reset)\b")
# The number of commands in each file that are meant for a host which is already set up. They must not have the option,
# because `cron enable` rejects an edition that differs from the host's.
FOR_EXISTING_HOSTS = {
    "packaging/systemd/chronos.service.in": 1,
    "src/cli/host/cmd_setup.c": 1,
    "src/crontab/clone/cmd_host.c": 3,
    "src/crontab/handover/cmd_migrate_cron.c": 1,
    "src/crontab/host/cron_daemon.c": 4,
    "src/crontab/mirror/cmd_cron_status.c": 1,
    "src/crontab/mirror/host_rules.c": 1,
    "src/crontab/mirror/mirror_sync.c": 1,
    "src/server/api/schedules/cron_rpc.c": 1,
    "src/worker/cron/cron_mirror.c": 1,
    "src/worker/worker_attempts.c": 1,
}


def file_of(m: Mention) -> str:
    return m.place.split(":")[0]


def sets_up(m: Mention) -> bool:
    is_name = not m.is_advice and m.command in ("chronos server", "chronos setup restore")  # These need arguments.
    return (bool(SETS_UP.match(m.command)) and not NEEDS_NO_EDITION.search(m.command) and not is_name
            and not m.place.startswith("docs/"))


def selects_latest(m: Mention) -> bool:
    return f" {EDITION_FLAG} " in f"{m.command} "


def errors(found: Iterable[Mention], exempt: dict[str, int] | None = None) -> list[tuple[Mention, str]]:
    """Returns each command that lacks the edition, and each outdated exemption, with a message."""
    exempt = FOR_EXISTING_HOSTS if exempt is None else exempt
    lacking = [m for m in found if sets_up(m) and not selects_latest(m)]
    counts = collections.Counter(file_of(m) for m in lacking if m.command == "chronos cron enable")
    table = "FOR_EXISTING_HOSTS in tests/lint/edition_hints.py"
    return [*((m, f"add {EDITION_FLAG}; if the host is always set up already, count the command in {table}")
              for m in lacking if m.command != "chronos cron enable" or counts[file_of(m)] > exempt.get(file_of(m), 0)),
            *((Mention("chronos cron enable", name, "", False), f"lower the number in {table} to {counts[name]}")
              for name, count in exempt.items() if counts[name] < count)]


def check_itself() -> None:
    def count(*commands: str, exempt: int = 0) -> int:
        return len(errors([Mention(f"chronos {command}", "src/a.c:1", "", True) for command in commands],
                          {"src/a.c": exempt}))

    for command in "dev", "cron enable", "setup first", "setup restore F", "server --bootstrap", "worker --node a:1":
        assert (count(command), count(f"{command} --edition 1"), count(f"{command} {EDITION_FLAG}")) == (1, 1, 0)
    assert count("worker list", "setup node TOKEN", "server --join TOKEN", "setup first --reset") == 0
    assert [count(*["cron enable"] * n, exempt=1) for n in (0, 1, 2)] == [1, 0, 2]
