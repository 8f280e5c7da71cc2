"""Bugs in the checkpoints of tasks."""

CHECKPOINT = "src/core/fsm/jobs/checkpoint.c"
UPDATE = "src/core/fsm/jobs/apply_update_job_status.c"
CONTENT = "the checkpoint of job|does not receive the newest checkpoint|resumes with other inputs"


def caught(says: str) -> dict[str, object]:
    return {"says": says + "|test_", "sim": ["--scenario", "workload"], "else": ["test_fsm_checkpoints"]}


MUTANTS = [
    ("checkpoints-stale-attempt-saves", UPDATE,
     "j->fencing_token != s->fencing_token ||", "(j->fencing_token != s->fencing_token && s->save_number == 0) ||",
     caught("was answered code|" + CONTENT)),
    ("checkpoints-late-duplicate-overwrites", CHECKPOINT,
     "stored.save_number >= s->save_number", "stored.save_number == s->save_number", caught(CONTENT)),
    ("checkpoints-numbers-span-attempts", CHECKPOINT,
     "stored.fencing_token == s->fencing_token && ", "", caught(CONTENT)),
    ("checkpoints-retry-ignores-from-start", "src/core/fsm/jobs/retry_job.c",
     " && !s->from_start", "", caught(CONTENT)),
    ("checkpoints-retry-ignores-other-upstream-jobs", "src/core/fsm/jobs/retry_job.c",
     "        rec->resumes = 0;", "        rec->resumes += 0;", caught(CONTENT)),
    ("checkpoints-assignment-ignores-late-upstream-job", CHECKPOINT,
     "up.updated_index > index", "up.updated_index > index && index == 0", caught(CONTENT)),
    ("checkpoints-outlive-their-jobs", "src/core/fsm/jobs/apply_remove_jobs.c",
     "j->rec.checkpoint_bytes > 0", "false", caught("c.checkpoints == 0")),
    ("checkpoints-later-save-is-only-acknowledged", "src/core/controllers/workers/reports.c",
     "u->save_number = r->save_number;", "u->save_number = r->save_number > 2 ? 0 : r->save_number;",
     {"says": "was told that outcome", "sim": ["--scenario", "workload"]}),
    ("checkpoints-assignment-lacks-checkpoint", "src/core/controllers/workers/poll_response.c",
     "rec.checkpoint_bytes > 0", "rec.checkpoint_bytes > 0 && rec.failures == 0",
     {"says": CONTENT, "sim": ["--scenario", "workload"]}),
]
