"""Bugs of what schedules know and promise of their runs."""

HEALTH = "schedule s[0-9]+ has [0-9]+ failures|the run of tick|broken is"
PROMISES = "promises of tick"

MUTANTS = [
    ("health-cancelled-run-has-failed", "src/core/fsm/schedules/schedule_health.c",
     "                                   : S_CANCELLED,\n", "                                   : S_FAILED,\n",
     {"says": HEALTH, "else": ["test_fsm_health"]}),
    ("health-run-again-is-one-more-run", "src/core/fsm/schedules/schedule_health.c",
     "    if (s->consecutive_failures > 0 && c.failures == 0)\n        c.kind = HEALTH_FIXED;\n",
     "    c.failures = s->consecutive_failures;\n    c.broken_since_ms = s->broken_since_ms;\n",
     {"says": HEALTH + "|test_run_again", "else": ["test_fsm_health"]}),
    ("health-each-job-counts", "src/core/fsm/schedules/schedule_each.c",
     "    ret->whole = t->left == 0;", "    ret->whole = true;",
     {"says": HEALTH + "|test_each|tells [0-9]+ transitions|goes from", "else": ["test_fsm_health"]}),
    ("health-missed-for-ever", "src/core/fsm/schedules/schedule_health.c",
     "        c.failures = c.missed = 0;", "        c.failures = 0;",
     {"says": HEALTH + "|test_missed", "else": ["test_fsm_health"]}),
    ("promise-judged-twice", "src/core/fsm/schedules/deadlines.c",
     "    x->finish_by_ms = 0;\n}", "    x->finish_by_ms = s->ended != 0 ? 0 : x->finish_by_ms + 1000;\n}",
     {"says": PROMISES + "|test_", "else": ["test_fsm_deadlines"]}),
    ("promise-of-a-waiting-tick-forgotten", "src/core/fsm/schedules/schedule_run.c",
     "    if (r == 0)\n        r = deadlines_open(f, a, &o, wait.ordinal, /* waited_in= */ 0);\n", "",
     {"says": PROMISES + "|test_not_run", "else": ["test_fsm_deadlines"]}),
    ("promise-from-the-tick-without-its-delay", "src/core/fsm/schedules/deadlines.c",
     "delay_ms(w.spread_ms, w.jitter_ms, delay_name_hash(f->work->rec.name), o->tick_s);", "0;",
     # The model does not know how long a start is delayed.
     {"says": "test_moments", "by": ["test_fsm_deadlines"]}),
    ("promise-moved-by-a-set-clock", "src/core/fsm/schedules/deadlines.c",
     "        from_ms = o->tick_s * 1000 - f->clock_steps_ms +", "        from_ms = o->tick_s * 1000 +",
     {"says": PROMISES, "sim": ["--scenario", "wrong-clocks"], "else": ["test_fsm_deadlines"]}),
    ("promise-line-of-a-waiting-tick-is-joined", "src/core/fsm/schedules/schedule_history.c",
     " || rec.alone ||", " ||",
     {"says": "test_waiting_tick_keeps_its_line", "by": ["test_fsm_deadlines"]}),
    ("promise-lost-with-the-line-of-a-waiting-tick", "src/core/fsm/schedules/deadlines.c",
     "if (r == 0 && ordinal != waited_in)", "if (r == 0 && ordinal < waited_in)",
     {"says": "test_waiting_tick_outlives_its_line", "by": ["test_fsm_deadlines"]}),
    ("own-values-failure-counts-as-consecutive", "src/core/fsm/schedules/schedule_health.c",
     "if (run->state == S_FAILED && run->own_values) {", "if (false) {", {"says": "failures since|broken"}),
    ("own-values-failure-stays-open", "src/core/fsm/jobs/apply_dismiss_jobs.c",
     "return schedules_close_failure(f, a, rec, by_newer_job);", "return 0;", {"says": "open failures|broken"}),
]
