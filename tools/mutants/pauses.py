"""Bugs of timed pauses that meet longer ones, and of the @reboot entries of a lost host."""

RULE = "src/core/fsm/longer_pause.c"
WORKLOAD = ["--scenario", "workload"]
# A pause that ends at the wrong time shows in the next response, assignment, tick or view of a schedule.
WRONG_END = "on a longer pause|transitions after|must be|no timer ends the pause|test_second_pause"

MUTANTS = [
    ("pause-shortens-an-indefinite-one", RULE, "(end_ms == 0 || end_ms > ", "(end_ms > ",
     {"says": WRONG_END, "sim": WORKLOAD}),
    ("pause-shortens-a-timed-one", RULE, "(end_ms == 0 || end_ms > MAX(until_ms, now_ms))",
     "end_ms == 0 && now_ms >= 0",
     {"says": WRONG_END, "sim": WORKLOAD}),
    ("pause-is-never-extended", RULE, "end_ms > MAX(until_ms, now_ms)", "end_ms > now_ms",
     {"says": WRONG_END, "sim": WORKLOAD}),
    ("pause-is-kept-without-a-request", RULE, ".kept = keep_longer && ", ".kept = (keep_longer || reason) && ",
     {"says": WRONG_END, "sim": WORKLOAD}),
    # No node proposes the field below level 8.
    ("pause-is-kept-below-its-level", RULE, " && f->feature_level >= FSM_KEEP_PAUSE_LEVEL", "",
     {"says": "test_second_pause", "by": ["test_fsm_longer_pause"]}),
    ("kept-pause-of-a-schedule-is-replaced", "src/core/fsm/schedules/apply_pause_schedule.c",
     "    if (f->output.longer_pause.kept)\n", "    if (f->output.longer_pause.kept && res->ordinals > 0)\n",
     {"says": WRONG_END, "sim": WORKLOAD, "else": ["test_fsm_longer_pause"]}),
    ("kept-global-pause-is-replaced", "src/core/fsm/schedules/apply_pause_schedule.c",
     "r < 0 || f->output.longer_pause.kept", "r < 0",
     {"says": WRONG_END, "sim": WORKLOAD, "else": ["test_fsm_longer_pause"]}),
    ("kept-pause-of-a-queue-is-replaced", "src/core/fsm/queues/apply_set_queue.c",
     " && !f->output.longer_pause.kept", "",
     {"says": WRONG_END, "sim": WORKLOAD, "else": ["test_fsm_longer_pause"]}),
    ("kept-pause-of-a-task-is-replaced", "src/core/fsm/queues/task_pauses.c",
     "r < 0 || f->output.longer_pause.kept", "r < 0",
     {"says": WRONG_END, "sim": WORKLOAD, "else": ["test_fsm_longer_pause"]}),
    # Few worlds declare a host lost while an @reboot entry has a run there.
    ("lost-host-fails-its-daemon", "src/core/fsm/workers/apply_lose_worker.c",
     "r = s->declared ? jobs_cancel_lost_boot_run(f, a, j, declared_message) : 0;", "r = 0;",
     {"says": "test_run_is_cancelled", "by": ["test_fsm_lost_boot"]}),
    ("lost-host-fails-its-waiting-daemon", "src/core/fsm/jobs/pinned.c",
     "f->feature_level >= FSM_LOST_BOOT_LEVEL", "f->feature_level > FSM_LOST_BOOT_LEVEL",
     {"says": "test_run_is_cancelled", "by": ["test_fsm_lost_boot"]}),
    ("old-installation-ends-a-failure", "src/core/fsm/jobs/apply_update_job_status.c",
     "!j->worker->apart", "true",
     {"says": "test_old_installation_ends_no_failure", "by": ["test_fsm_lost_boot"]}),
]
