"""Bugs in the matching of tasks, in polls, and in the reports of application workers."""

NEEDS = "src/core/fsm/workers/eligibility.c"
CURSOR = "src/core/controllers/workers/poll_cursor.c"
RESPONSE = "src/core/controllers/workers/poll_response.c"
OPTIONS = "src/core/fsm/workers/task_options.c"
RETRIES = "src/core/fsm/jobs/retries.c"

# The model disagrees about a result or a transition.
MODEL = "tells [0-9]+ transitions|goes from|was answered code|instants or failures|does not wait as it must"


def caught(says: str) -> dict[str, object]:
    return {"says": says, "sim": ["--scenario", "workload"]}


MUTANTS = [
    ("tasks-worker-gets-unknown-task", NEEDS,
     "words_have(w->tasks, ' ', word + TASK_LEN, needs.len - TASK_LEN);", "true;", caught(MODEL)),
    ("tasks-worker-gets-other-queue", NEEDS, "if (w->queues && j->lane &&", "if (false && j->lane &&", caught(MODEL)),
    ("tasks-cursor-repeats-assignment", RESPONSE,
     "next.token = applied + 1;", "next.token = applied;", caught("a second time")),
    ("tasks-cursor-skips-assignment", CURSOR,
     "token == c->token && seq >= c->seq", "false", caught("has not received")),
    # The model reads the size of a job that it has finished, which is 0 if the node retries the job instead.
    ("tasks-final-failure-is-retried", RETRIES, "(advised && report->final)", "(advised && false)",
     caught(MODEL + "|counts for only 0 bytes")),
    ("tasks-leaving-loses-unseen-attempt", "src/core/fsm/workers/apply_lose_worker.c",
     "r = unseen ?", "r = unseen && false ?", caught(MODEL)),
    ("tasks-handler-outlasts-deadline", RESPONSE, "lost_after_ms = fsm_job_stop_after_ms(j, &rec);",
     "lost_after_ms = 2 * fsm_job_stop_after_ms(j, &rec);",
     {"says": "test_contact_deadline", "by": ["test_node_polls"]}),
    ("tasks-handler-stops-early", RESPONSE, "lost_after_ms = fsm_job_stop_after_ms(j, &rec);",
     "lost_after_ms = MIN(fsm_job_stop_after_ms(j, &rec), 300);", caught("sooner than a command")),
    ("tasks-exit-is-ignored", "src/core/controllers/workers/leases.c", "exits_has(r,", "false && exits_has(r,",
     caught("keeps its tasks beyond its lease")),
    ("tasks-late-assignment-keeps-timer", RESPONSE, "p->is_late && p->registration.late_token == 0", "false",
     {"says": "test_late_assignment", "by": ["test_node_polls"]}),
    # The model finishes the job, and finds that its record lacks the size of a finished job.
    ("tasks-recorded-start-is-repeated", "src/core/fsm/jobs/jobs.c",
     "rec.max_attempts || rec.start_recorded", "rec.max_attempts", caught(MODEL + "|counts for only 0 bytes")),
    ("tasks-unconfirmed-attempt-stays", "src/core/fsm/workers/apply_lose_worker.c",
     "r == 0 && rec.awaits_receipt", "r == 0 && false", caught(MODEL + "|counts for only 0 bytes")),
    ("tasks-options-override-the-submit", OPTIONS, "spec.max_attempts == 0 && declared", "declared",
     caught(MODEL + "|attempt or token")),
    ("tasks-zero-retries-are-ignored", OPTIONS, "spec->no_retry || ", "", caught(MODEL + "|counts for only 0 bytes")),
    ("tasks-retry-keeps-inherited-attempts", "src/core/fsm/jobs/retry_job.c", "old->inherited_options.len > 0",
     "old->inherited_options.len > 999", caught(MODEL + "|attempt or token")),
    # Few seeds lose a worker that has prefetched such an attempt.
    ("tasks-last-attempt-is-prefetched", "src/core/fsm/jobs/apply_assign_job.c", "|| (prefetches(w) &&",
     "|| (false &&", caught(MODEL + "|counts for only 0 bytes|^test_state_golden")
     | {"else": ["test_state_golden tests/golden/state/0.10.0.txt"]}),
    ("tasks-broadcast-changes-queue", "src/core/controllers/queues/broadcasts.c",
     "strcmp(x->queue, queue) == 0 && !take(", "!take(", caught("a broadcast that was not sent")),
]
