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
    # An assignment that was planned before the pause is applied after it.
    ("task-pause-ignored-by-apply", "src/core/fsm/queues/queues.c",
     "if (w != FSM_QUEUE_PAUSED && b->paused) {", "if (w != FSM_QUEUE_PAUSED && b->paused && false) {",
     {"says": "transitions after|must be", "else": ["test_fsm_task_pauses"], "sim": ["--scenario", "workload"]}),
    ("task-pause-counts-as-demand", "src/core/fsm/queues/backlogs.c",
     "        f->paused_ready += (uint64_t) n;\n        return;\n    }\n",
     "        f->paused_ready += (uint64_t) n;\n    }\n", {"says": "the demand of queue"}),
    ("task-pause-has-no-timer", "src/core/fsm/jobs/due.c", "MIN(due_ms, task_pauses_due_ms(f))", "due_ms",
     {"says": "no timer ends the pause"}),
    ("task-resume-leaves-groups-out", "src/core/fsm/queues/backlogs.c",
     "if (j->group->ready.first == &j->line)", "if (paused && j->group->ready.first == &j->line)",
     {"says": "starts before job|beside a free worker|not settled|in check_group"}),
]
