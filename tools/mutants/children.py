"""Bugs in parent and child jobs, and in the retry of one member of a batch."""

from mutants.workflows import MODEL, RERUN

CHILDREN = "src/core/fsm/jobs/children.c"
WAIT = "src/core/fsm/jobs/child_wait.c"
FILL = "src/core/fsm/jobs/batch_fill.c"
RETRY = "src/core/fsm/jobs/retry_job.c"
HEALTH = "src/core/fsm/schedules/schedule_health.c"
STATE = MODEL + "|next job [0-9]+ at|the parent of job|the children of job"
BATCH = STATE + "|of the batch|the counts of members|the list of members"


def caught(says: str) -> dict[str, object]:
    return {"says": says, "sim": ["--scenario", "children"]}


MUTANTS = [
    ("children-key-ignores-queue", CHILDREN, "fsm_queue_hash(s->queue)));", "0));", caught(STATE)),
    ("children-survive-any-failure", CHILDREN, "(has_failed && !survives_failure(&child))", "false", caught(STATE)),
    ("children-equal-submits-are-merged", CHILDREN, "known.is_ambiguous |= has_used(&known, token);",
     "known.is_ambiguous |= has_used(&known, token) && false;", caught(STATE)),
    ("children-interrupted-snooze-discards-keys", CHILDREN,
     "event == JOB_EVENT_RELEASE && s->reason != REASON(INTERRUPTED) &&", "event == JOB_EVENT_RELEASE &&",
     caught(STATE)),
    ("children-retry-from-start-keeps-keys", CHILDREN, "if (rec->starts_over)", "if (false)", caught(STATE)),
    ("children-record-outlives-job", CHILDREN, "if (r == 0 && known.job_seq == seq)", "if (false)",
     caught("child_exists")),
    ("children-retention-removes-returned-child", CHILDREN,
     "return family->is_returned || (family->key.len > 0 && is_recent) ? 0 : STORE_NOT_FOUND;",
     "return STORE_NOT_FOUND;", caught(STATE + "|missing")),
    ("children-parent-finishes-before-callback", WAIT, "    family.callback = s->callback_seq;\n", "", caught(STATE)),
    ("children-cancel-spares-children", WAIT, "r = child ? jobs_cancel(f, a, child, kill) : 0;", "", caught(STATE)),
    ("children-cancelled-grandchild-fails-parent", WAIT, "record_job_returns_with_upstream(&child)",
     "record_job_lost_upstream(&child)", caught(STATE)),
    ("children-retry-of-child-retries-siblings", WAIT, "&s, /* keeps_work= */ true, &res);",
     "&s, /* keeps_work= */ false, &res);", caught(BATCH)),
    ("children-retry-returns-failed-batch-unchanged", WAIT, "record_job_origin(seq, &child) < j->seq;", "false;",
     caught(STATE)),
    ("children-rerun-runs-handler-again", RERUN, "fsm_job_can_resume(&rec) ?", "rec.checkpoint_bytes > 0 ?",
     caught(STATE)),
    ("children-run-hides-failed-batch", HEALTH, "is_partial = has_failed_batch(f, run.first_job, run.tick_s);",
     "is_partial = false;", caught("failures since|broken is 0, must be 1")),
    ("children-member-retry-retries-all-members", FILL, " && !s->keeps_members)", ")", caught(BATCH)),
    ("children-reopen-retries-dismissed-member", RETRY, "if (old.dismissed && f->feature_level >= FSM_CHILDREN_LEVEL)",
     "if (false)", caught(BATCH)),
]
