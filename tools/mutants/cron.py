"""Bugs in the features that replace cron."""

SEEN = "schedule s[0-9]+: |tells [0-9]+ transitions|goes from|after a reopen|must be"

MUTANTS = [
    ("boot-tick-before-the-schedule", "src/core/fsm/schedules/schedule_boot.c",
     " || tick_s <= rec->watermark_s)", ")", {"says": SEEN}),
    ("output-to-not-inherited", "src/core/fsm/notify/notify_rule.c",
     "    if (r->output_to_count == 0) {", "    if (false) {",
     {"says": "notifier (ops|team): |test_output_to_is_inherited", "else": ["test_fsm_notices"]}),
    ("host-run-takes-a-slot", "src/core/fsm/jobs/apply_assign_job.c",
     "    j->by_host = true;\n", "    j->by_host = is_assigned;\n", {"says": "runs [0-9]+ on [0-9]+ slots"}),
    # Only test_sim_hosts runs the real host_cron module.
    ("host-claim-not-continued", "src/lib/host_cron/host_cron.c",
     "old->start + 1 >= o->start &&", "old->start >= o->start &&",
     {"says": "test_each_tick_starts_once", "by": ["test_sim_hosts"]}),
    ("host-starts-an-assigned-tick", "src/lib/host_cron/host_start.c",
     "        e->assigned_s = tick_s;", "        e->assigned_s = tick_s - MINUTE_S;",
     {"says": "test_each_tick_starts_once", "by": ["test_sim_hosts"]}),
    ("host-run-recorded-twice", "src/core/fsm/schedules/apply_record_host_ticks.c",
     "ordinal != 0 && line.host_run == s->run) {", "ordinal != 0 && line.host_run == s->run && !s->resent) {",
     {"says": "test_each_tick_starts_once", "by": ["test_sim_hosts"]}),
]
