"""Bugs of queues: their limits, and who is next."""

MUTANTS = [
    # Leaders that change, and limits that change under a plan.
    ("queue-limit-is-the-planners", "src/core/fsm/jobs/apply_assign_job.c",
     "    if (fsm_queue_waits(f, j, a->now_ms, &until_ms) != FSM_QUEUE_OPEN) {",
     "    if (fsm_queue_waits(f, j, a->now_ms, &until_ms) == FSM_QUEUE_PAUSED) {",
     {"says": "transitions after|must be|test_offers", "else": ["test_fsm_queues"]}),
    ("offer-passes-who-waits", "src/core/fsm/jobs/apply_assign_job.c",
     "fsm_ready_count(f) != newest)", "fsm_ready_count(f) < newest)",
     {"says": "transitions after|must be"}),
    ("offer-ignores-what-is-preferred", "src/core/fsm/jobs/apply_assign_job.c",
     " || !fsm_is_preferred(w, j))", ")",
     {"says": "transitions after|must be"}),
    ("queue-rate-forgets-at-a-restart", "src/core/fsm/queues/queue_record.c",
     "        q->rate.starts[i] = get_le32(rec.rate_parts.data + 4 * i);", "        q->rate.starts[i] = 0;",
     {"says": "transitions after|must be|assertion queues_match|after a reopen .*rate.starts differs",
      "else": ["test_fsm_queues"]}),
    ("queue-turn-not-taken", "src/core/fsm/queues/ready_queues.c",
     "        l->turn = ++f->turns;", "        l->turn = f->turns;",
     {"says": "test_fair|order_before.* in hang_below", "by": ["test_fsm_queues"]}),
    # About one world in 100,000 has nothing else that wakes the scheduler.
    ("queue-stays-closed-after-a-step", "src/core/controllers/scheduler.c",
     "out->kind == CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_STEP_CLOCK", "false",
     {"says": "test_step_opens_a_queue", "by": ["test_node_scheduler"]}),
]
