"""Bugs in calendars and in moved runs."""

MUTANTS = [
    ("postponed-run-is-never-settled", "src/core/fsm/schedules/apply_process_ticks.c",
     "        rec->postponed_s = 0;", "        rec->postponed_s += 0;",
     {"says": "postponed is|moved", "sim": ["--scenario", "workload"]}),
    ("stale-calendar-edit-is-applied", "src/core/fsm/calendars/calendars.c",
     "(!e->exists || s->replaces != fsm_calendar_digest(old.weekdays, old.days, old.labels))", "!e->exists",
     {"says": "was answered code 0 .* must be code", "sim": ["--scenario", "workload"]}),
]
