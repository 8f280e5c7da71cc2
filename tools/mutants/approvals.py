"""Bugs in approval steps, and in the last completed tick of a run."""
from mutants import system_test

APPROVAL = "src/core/fsm/workflows/approval.c"
TICKS = "src/core/fsm/schedules/completed_ticks.c"
RERUN = "src/core/fsm/workflows/workflow_rerun.c"
GUARDS = "src/core/fsm/jobs/after_guards.c"
SECOND = "src/core/fsm/workflows/second_person.c"
ANSWER = "code|transition|event"


def caught(says: str) -> dict[str, object]:
    return {"says": says, "sim": ["--scenario", "workload"]}


def dense(says: str) -> dict[str, object]:
    return {"says": says, "sim": ["--scenario", "approvals"]}


def controls(part: str, says: str) -> dict[str, object]:
    return system_test("schedules/test_approval_controls.py", part, says=says)


MUTANTS = [
    ("approvals-decided-before-opening", APPROVAL,
     "    if (!fsm_approval_is_open(j))\n        return refuse(res, FSM_APPROVAL_NOT_OPEN);\n    if (rec.end_by_ms <=",
     "    if (fsm_approval_is_open(j) && rec.end_by_ms <=",
     APPROVAL, "fsm_approval_is_open(j) && a->caller", "a->caller", caught(ANSWER)),
    ("approvals-repeat-of-another-caller", APPROVAL, " && slice_equal(x.decided_by, a->who)", "", caught(ANSWER)),
    ("approvals-audit-lacks-the-step", "src/core/fsm/access/audit.c",
     "    [BODY(DECIDE_APPROVAL)] = of_decision,\n", "", caught("audit records")),
    ("approvals-rerun-omits-the-step", RERUN, "(drops_withheld(old, w) || is_laxer(w, &old->workflow))",
     "drops_withheld(old, w)", controls("test_rerun_after_edit", "lacks an approval step")),
    ("approvals-rerun-ignores-a-new-step", RERUN, "is_laxer(w, &now))", "false)",
     system_test("schedules/test_approvals.py", "test_added_later", says="now requires an approval")),
    ("approvals-cover-a-rerun", RERUN, "                w->steps[k].reused = 0;",
     "                w->guards[k][i] = w->guards[k][i] && w->steps[k].reused == 0;", dense(ANSWER)),
    ("approvals-reused-step-hides-a-rejection", GUARDS, "rec.guards.len == 0", "true",
     controls("test_reruns", "a rejection stops the step")),
    ("approvals-mixed-step-ignores-them", GUARDS, "approvals < x->direct", "false", dense(ANSWER + "|skip")),
    ("approvals-given-during-a-pause", APPROVAL, "!s->reject && why &&", "false && why &&", dense(ANSWER)),
    ("approvals-outlast-a-deletion", "src/core/fsm/schedules/apply_delete_schedule.c", "        if (j)\n",
     "        if (j && false)\n", system_test("schedules/test_approvals.py", "test_deletion", says="was cancelled")),
    ("approvals-author-approves", SECOND, "second_person_is_same(first.revised_by, first.reviser_id, name, id)",
     "false", dense(ANSWER)),
    ("approvals-wait-counts-toward-the-backstop", "src/core/fsm/schedules/schedule_backstop.c",
     " || schedule_awaits_approval(f)", "", caught("ticks without a success")),
    ("approvals-starter-approves", APPROVAL, "!s->reject && fsm_approval_of(&rec).second_person", "false",
     dense(ANSWER)),
    ("approvals-renamed-starter-approves", SECOND, "same_name || a_id == b_id", "same_name || a_id + b_id == 0",
     dense(ANSWER)),
    ("approvals-first-starter-approves-a-rerun", SECOND, "run = first.rerun_of;", "run = 0;", dense(ANSWER)),
    ("approvals-buffered-run-loses-its-starter", "src/core/fsm/schedules/schedule_history.c",
     "*ret_id = rec.starter_id;", "*ret_id = 0;", controls("test_starters", "you started")),
    ("approvals-rejection-starts-handlers", "src/core/fsm/jobs/after.c", "return AFTER_REJECTED;",
     "return AFTER_FAILED;", dense(ANSWER + "|skip")),
    ("approvals-rejections-raise-a-warning", "src/core/fsm/schedules/schedule_health.c",
     "end->rejected && !backstop_is_reached(&f->work->rec)", "false",
     dense("ticks without a success")),
    ("approvals-timeout-is-not-audited", APPROVAL, "f->feature_level < FSM_CONTROL_LEVEL ? r", "seq > 0 ? r",
     dense("audit records")),
    ("periods-upstream-is-ignored", TICKS, "r = is_covered_upstream(f, o);", "r = 1;", caught("a gap")),
    ("periods-parameters-count", TICKS, " || !slice_equal(schedule_params(w), w->rec.params)", "", caught("a gap")),
    ("periods-failures-count", "src/core/fsm/schedules/schedule_run.c",
     "r == 0 && end.bad == 0)\n        r = completed_ticks_add", "r == 0)\n        r = completed_ticks_add",
     caught("a gap")),
    ("periods-older-worker-counts", "src/core/fsm/jobs/apply_update_job_status.c",
     "event == JOB_EVENT_COMPLETE && rec.covers != 0", "false", caught("a gap")),
    ("periods-backfill-gets-a-later-tick", TICKS, "    drop_after(&t, o->tick_s - 1);\n", "",
     TICKS, "ASSERT(t.count == 0 || job->last_completed_s < o->tick_s);", "", caught("a gap")),
    ("periods-rerun-gets-no-tick", RERUN,
     "    ret->last_completed_s = old->workflow.last_completed_s;\n", "", caught("last completed tick")),
    ("periods-setting-keeps-later-ticks", TICKS, "    drop_after(&t, s->tick_s);\n", "", caught("a gap")),
    ("periods-open-run-undoes-a-setting", TICKS, "rec->last_completed_s > newest(&t)", "false", caught("a gap")),
    ("replacement-interrupts-a-step", "src/core/fsm/schedules/schedule_approval.c",
     "        if (!fsm_approval_is_open(j))\n            return 0;\n", "",
     system_test("schedules/test_corrections.py", "test_replacement", says="an approved run is not replaced")),
    ("replacement-by-an-older-tick", "src/core/fsm/schedules/schedule_approval.c", "rec.tick_s > tick_s", "tick_s < 0",
     dense(ANSWER)),
    ("acknowledged-failure-revived", "src/core/fsm/schedules/schedule_health.c",
     "c.failures > s->consecutive_failures", "false",
     system_test("schedules/test_corrections.py", "test_retry_after_acknowledgement", says="revives no failure")),
]
