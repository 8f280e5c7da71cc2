"""Bugs in the overlap policy for each worker, in the handling of pinned jobs, and in the slot limit of schedules."""

HOSTS = "src/core/fsm/schedules/schedule_hosts.c"
SCHED = "src/core/scheduler/sched.c"

# The model disagrees about the jobs that exist or wait, or about a schedule's runs.
JOBS = "tells [0-9]+ transitions|goes from|counts [0-9]+ jobs|does not wait as it must|jobs wait, must be|retry state"
RUNS = JOBS + "|schedule s[0-9]+: "


def caught(says: str) -> dict[str, object]:
    return {"says": says + "|test_", "sim": ["--scenario", "workload"], "else": ["test_fsm_isolation"]}


MUTANTS = [
    ("isolation-busy-worker-stops-all", HOSTS,
     "ret->applies = r == 0 && ret->survey.matching > 0;",
     "ret->applies = r == 0 && ret->survey.matching > 0 && false;",
     caught(RUNS)),
    ("isolation-buffered-job-does-not-wait", HOSTS, ".wait_from = 1,", ".wait_from = 2,", caught(RUNS)),
    ("isolation-buffer-one-buffers-two", HOSTS, "o.skip_from = 2;", "o.skip_from = 3;", caught(RUNS)),
    ("isolation-history-omits-skipped-workers", "src/core/fsm/schedules/schedule_run.c",
     "o->skipped_workers = plan->survey.skipped.count;", "o->skipped_workers = 0;", caught("skipped workers")),
    ("isolation-buffered-job-starts-in-pause", "src/core/fsm/schedules/schedule_retry.c",
     "if (rec.schedule_seq > 0 && !schedules_by_hand", "if (false && !schedules_by_hand", caught(RUNS)),
    ("isolation-pinned-job-waits-forever", "src/core/fsm/workers/apply_lose_worker.c",
     "if (r == 0 && s->declared)", "if (r == 0 && false)", caught(JOBS)),
    ("isolation-restart-fails-pinned-jobs", "src/core/fsm/workers/apply_lose_worker.c",
     "if (r == 0 && s->declared)", "if (r == 0)", caught(JOBS)),
    ("isolation-schedule-takes-every-slot", "src/core/fsm/workers/slot_limit.c",
     "slots - MAX(slots / RESERVED_FRACTION, 1U)", "slots", caught("was answered code|" + JOBS)),
    ("isolation-http-slots-take-one-more", "src/core/fsm/workers/workers.c",
     "w->http_slots = (uint32_t) n;", "w->http_slots = (uint32_t) n + (n > 0);",
     caught("was answered code|is not as it must be|" + JOBS)),
    ("isolation-limited-job-blocks-its-group", SCHED,
     "if ((c->limited || !j->group->requirement) && !j->group->home)",
     "if ((c->limited && false) || (!j->group->requirement && !j->group->home))",
     caught("starts before job|beside a free worker")),
    ("isolation-limited-jobs-stay-parked", "src/core/fsm/queues/requirements.c",
     "if (f->requirements.limited.count > 0)", "if (f->requirements.limited.count > 0 && false)",
     caught("starts before job|beside a free worker|not settled")),
]
