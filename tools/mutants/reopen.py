"""Bugs in the code that rebuilds the state machine's memory from its store (tests/sim/checkers/reopen.h)."""

OPEN = "src/core/fsm/fsm_open.c"


def differs(field: str, *tests: str) -> dict[str, object]:
    """The simulator must report this field. The tests decide if it does not reach the situation."""
    says = rf"after a reopen.*fsm\S*{field}\S* differs"
    return {"says": says + "|test_fsm_", "else": list(tests)} if tests else {"says": says}


MUTANTS = [
    ("reopen-without-worker-abilities", OPEN,
     "workers_set_abilities(l->f, w, rec.abilities);", "0;", differs("abilities")),
    ("reopen-without-node-feature-level", OPEN,
     "    n->feature_max = rec.feature_max;\n", "", differs("feature_max")),
    ("reopen-running-job-loses-unique-key", OPEN,
     "        j->worker = workers_find(f, rec.worker_id);\n",
     "        unique_release(f, j);\n        j->worker = workers_find(f, rec.worker_id);\n", differs("unique")),
    ("reopen-running-job-has-no-deadline", OPEN,
     "    return due_follow(f, j, &rec);", "    return j->state == S_PENDING ? due_follow(f, j, &rec) : 0;",
     differs("due")),
    ("reopen-without-outcome-of-upstream", "src/core/fsm/jobs/after.c",
     "        return -ENOMEM;\n    l->outcome = after_outcome_of(rec);\n", "        return -ENOMEM;\n    (void) rec;\n",
     differs("outcome", "test_fsm_after")),
    ("reopen-keys-ignore-clock-steps", OPEN,
     "rec.created_at_ms - rec.clock_steps_ms,", "rec.created_at_ms,", differs("keys")),
    ("reopen-without-count-of-paused-schedules", OPEN,
     "    l->f->schedules_paused += s->paused;\n", "", differs("schedules_paused")),
    ("reopen-without-health-lists", OPEN,
     "    r = schedules_list(l->f, s);\n", "    r = 0;\n", differs("(unwell|counted)")),
    ("reopen-without-deadlines-of-broken-schedules", OPEN,
     "    if (r == 0)\n        r = deadlines_follow(", "    if (r == 0 && !s->broken)\n        r = deadlines_follow(",
     differs("deadlines")),
    ("reopen-without-retention-of-queues", "src/core/fsm/queues/queue_record.c",
     "    retention_learn_queue(f, &l);\n", "", differs("shortest_stay_ms")),
    ("reopen-ready-jobs-unsorted", OPEN, "    backlogs_loaded(f);\n", "", differs("(?:commands|backlog)")),
    ("reopen-audit-ignores-clock-steps", "src/core/fsm/access/audit.c",
     "t->oldest_ms = rec.at_ms - rec.clock_steps_ms;", "t->oldest_ms = rec.at_ms;",
     differs("oldest_ms", "test_fsm_reopen")),
    ("reopen-without-notification-rule", "src/core/fsm/notify/notifiers.c",
     "buf_append(&f->notify.rule, value.data, value.len)", "0", differs("rule", "test_fsm_notices")),
    ("reopen-discards-the-index", "src/core/fsm/index/job_index.c",
     "get_le64(f->read.data + 9) <= f->next_seq)", "get_le64(f->read.data + 9) < 1)", differs("from_seq")),
]
