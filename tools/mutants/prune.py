"""Bugs in the ownership and the prune of `schedule apply`. The simulator does not run the CLI."""
from mutants import system_test

GUARD = "src/cli/apply/prune_guard.c"
BY_SOURCE = "src/cli/apply/by_source.c"
NAMES = "src/cli/apply/source_name.c"


def unit(case: str) -> dict[str, object]:
    return {"by": ["test_prune_rules"], "says": case}


def system(part: str, says: str) -> dict[str, object]:
    return system_test("schedules/test_prune.py", part, says=says)


def generated(options: str, says: str) -> dict[str, object]:
    return {"by": [f"tests/system/schedules/test_deploy_generated.py {options} --no-shrink"], "says": says}


MUTANTS = [
    ("prune-ignores-a-hidden-pause", GUARD,
     "schedule_own_pause(stored) != SCHEDULE_PAUSE_OFF", "schedule_own_pause(stored) == SCHEDULE_PAUSE_ON",
     unit("test_paused")),
    ("prune-takes-any-defined-source-for-its-own", GUARD,
     "if (!prune_guard_is_defined(g, source))", "if (!g->first_source)", unit("test_whole_source")),
    ("prune-deletes-an-omitted-file", GUARD,
     "else if (omits_file(g, source) ||", "else if ((omits_file(g, source) && !g) ||",
     unit("test_whole_file")),
    ("prune-rejects-a-passed-file", GUARD, "needed = !defines_file(g, source);", "needed = 1;",
     unit("test_whole_file")),
    ("prune-confuses-files-of-one-base-name", GUARD, "source) < needed;", "source) < MIN(needed, (size_t) 1);",
     unit("test_whole_file")),
    ("prune-judges-only-its-first-risk", GUARD,
     "while (f && g->permits[f->risk])\n        f = f->next;", "if (f && g->permits[f->risk])\n        f = NULL;",
     unit("test_several_risks")),
    ("source-name-matches-a-prefix", NAMES, "len == strlen(name) && ", "len <= strlen(name) && ", unit("test_names")),
    ("source-name-matches-a-host", NAMES, " && source[len + 1] != '/'", "", unit("test_names")),
    ("prune-by-source-ignores-the-label", BY_SOURCE,
     "source_of(stored)) && has_labels(request->labels, stored);", "source_of(stored));", unit("test_label")),
    ("source-adopts-the-schedule-of-an-app", BY_SOURCE,
     "if (!old[0] && kind != OWNER_KIND(APP))", "if (!old[0])", unit("test_owners")),
    ("source-adopts-any-file-without-a-name", BY_SOURCE,
     "if (!old[0] && kind != OWNER_KIND(APP))", "if (!source_has_name(old) && kind != OWNER_KIND(APP))",
     unit("test_owners")),
    ("rejected-plan-is-applied", "src/cli/apply/schedule_plan.c",
     "if (!o->dry_run && !p.is_rejected)", "if (!o->dry_run)",
     "src/cli/apply/plan_execute.c", " && !p->is_rejected", "", system("test_options", "the result")),
    ("take-over-does-not-name-the-rest", BY_SOURCE, "has_entry(s->previous, source) ||", "",
     generated("--seeds 3", "Reported")),
    ("new-source-does-not-name-old-files", BY_SOURCE, "(source[0] && s->starts_source) ||", "",
     system("test_stored_paths", "a new source names")),
]
