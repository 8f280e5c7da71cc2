"""Bugs of what becomes of jobs whose worker nobody hears of."""

MUTANTS = [
    ("outage-ends-a-last-attempt", "src/core/fsm/workers/lost_timeout.c",
     "    if (rec->lost_attempts + 1 >= rec->max_attempts && !w->tasks && !w->ephemeral)\n        rec->lost_not_before_ms = not_before(f, a, &l);\n    else if",
     "    if",
     {"says": "may not run again and is given up, although|transitions after|must be job"}),
    ("outage-host-anew-gets-the-old-jobs", "src/core/fsm/workers/apply_register_worker.c",
     "    bool apart = leaves_some(w, s, n);", "    bool apart = false && leaves_some(w, s, n);",
     {"says": "should not be there|is not as it must be|of it runs at worker"}),
    ("outage-never-begun-is-lost", "src/core/fsm/workers/apply_register_worker.c",
     "!j->by_host && j->lost_after_ms != 0 &&", "!j->by_host && j->lost_after_ms < 0 &&",
     {"says": "although it never ran|transitions after"}),
    ("outage-worker-told-a-longer-time", "src/core/controllers/workers/session_assign.c",
     "a->lost_after_ms = fsm_job_stop_after_ms(", "a->lost_after_ms = 2 * fsm_job_stop_after_ms(",
     {"says": "of it runs at worker|test_out_of_reach", "else": ["test_node_silence"]}),
    ("outage-new-leader-forgets-lost-workers", "src/core/controllers/workers/leases.c",
     "        if (w->lost && w->running == 0)\n            continue;\n        l = ", "        if (w->lost)\n            continue;\n        l = ",
     {"says": "ms and not lost, its lease is|liveness: not settled|test_new_leader", "else": ["test_node_silence"]}),
    ("outage-clock-ends-a-patience", "src/core/fsm/workers/lost_timeout.c",
     "j->lost_not_before_ms - (now_ms - f->clock_steps_ms));", "j->lost_not_before_ms - now_ms);",
     {"says": "transitions after|must be job|test_own_patience", "else": ["test_fsm_lost_timeout"]}),
    # To the worker it makes no difference who begins the job again.
    ("outage-worker-told-nothing", "src/core/controllers/workers/session_assign.c",
     "a->lost_after_ms = fsm_job_stop_after_ms(", "a->lost_after_ms = 0 * fsm_job_stop_after_ms(",
     {"says": "test_out_of_reach", "by": ["test_node_silence"]}),
]
