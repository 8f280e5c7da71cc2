"""Bugs in the verdict on health (ADR-0101). The simulator does not compute a verdict."""

VERDICT = "src/lib/diagnosis/verdict.c"


def unit(case: str) -> dict[str, object]:
    return {"by": ["test_verdict"], "says": case}


MUTANTS = [
    ("verdict-has-the-severity-of-the-last-cause", VERDICT,
     "v->message.severity = MAX(v->message.severity, severity);", "v->message.severity = severity;",
     unit("test_worst_cause_decides")),
    ("verdict-causes-are-not-sorted", VERDICT,
     "at > 0 && precedes(&v->causes[i], v->list[at - 1]);", "false;",
     unit("test_worst_cause_decides")),
    ("verdict-counts-only-the-last-problem", VERDICT,
     "v->causes[i].count += count;", "v->causes[i].count = count;",
     unit("test_problems_of_one_kind_are_counted")),
    ("verdict-missing-workers-hide-a-pause", VERDICT,
     "    if (pause_reason) {", "    if (pause_reason && has_workers) {",
     {"by": ["tests/system/health/test_health_generated.py --replay 'pause work; kill worker; inspect'"],
      "says": "the sequence violates no rule"}),
    ("verdict-needs-a-worker-despite-scaling", VERDICT,
     "bool has_workers = s->scaling || ", "bool has_workers = ",
     unit("test_workers")),
    ("verdict-without-a-leader-has-stale-alarms", VERDICT,
     "return s->leader_id != 0 || alarm_kind_named", "return true || alarm_kind_named",
     unit("test_no_leader_")),
]
