"""Bugs in the rule that permits a host to start a crontab entry (ADR-0088). The simulator does not run this code."""

PERMIT = "src/lib/host_cron/host_permit.c"
GENERATED = {"by": ["test_sim_hosts"], "says": "test_each_tick_starts_once"}

MUTANTS = [
    ("permit-tick-of-a-pause-starts-after-it", PERMIT,
     "(f->tick_ms != 0 ? f->tick_ms : f->now_ms) < until_ms", "f->now_ms < until_ms",
     {"by": ["test_host_permit"], "says": "test_tick_of_an_expired_pause"}),
    ("permit-ignores-the-drain-in-the-table", PERMIT,
     "f->is_drained || (f->start && f->start->drained)", "f->is_drained",
     GENERATED),
    ("permit-tick-of-a-hold-starts-after-it", PERMIT,
     "f->is_held || follows_tick(f, f->released_ms)", "f->is_held",
     GENERATED),
    ("permit-repeats-a-tick-of-the-cron-daemon", PERMIT,
     "    if (follows_tick(f, f->cron_ran_ms))\n        return HOST_CRON_RAN;\n", "",
     {"by": ["test_host_permit"], "says": "test_tick_that_a_cron_daemon_may_have_run"}),
    ("permit-ignores-a-stop-while-the-worker-was-down", PERMIT,
     "(f->is_unwatched && f->start &&", "(!f->is_unwatched && f->start &&",
     {"by": ["test_host_cron"], "says": "test_catch_up_after_a_pause"}),
    ("permit-trusts-a-stop-in-the-future", PERMIT,
     "if (ends_ms[i] <= now_ms + AHEAD_MS_MAX)", "if (ends_ms[i] != 0)",
     {"by": ["test_host_permit"], "says": "test_stop_in_the_future"}),
]
