"""Bugs in the ownership and the prune of `schedule apply`. The simulator does not run the CLI."""
from mutants import system_test

GUARD = "src/cli/apply/prune_guard.c"
BY_SOURCE = "src/cli/apply/by_source.c"
NAMES = "src/cli/apply/source_name.c"
BY_PATH = "src/cli/apply/edition1/schedule_prune.c"


def unit(case: str) -> dict[str, object]:
    return {"by": ["test_prune_rules"], "says": case}


def edition1(part: str, says: str) -> dict[str, object]:
    return system_test("schedules/test_prune.py", part, says=says)


def edition2(part: str, says: str) -> dict[str, object]:
    return system_test("schedules/test_apply_edition.py", part, says=says)


def generated(options: str, says: str) -> dict[str, object]:
    return {"by": [f"tests/system/schedules/test_deploy_generated.py {options} --no-shrink"], "says": says}


MUTANTS = [
    ("prune-ignores-a-hidden-pause", GUARD,
     "schedule_own_pause(stored) != SCHEDULE_PAUSE_OFF", "schedule_own_pause(stored) == SCHEDULE_PAUSE_ON",
     unit("test_paused")),
    ("prune-takes-any-defined-source-for-its-own", GUARD,
     "if (source[0] && !prune_guard_is_defined(g, source))", "if (source[0] && !g->first_source)",
     unit("test_whole_source")),
    ("prune-judges-only-its-first-risk", GUARD,
     "while (f && g->permits[f->risk])\n        f = f->next;", "if (f && g->permits[f->risk])\n        f = NULL;",
     unit("test_several_risks")),
    ("source-name-matches-a-prefix", NAMES, "len == strlen(name) && ", "len <= strlen(name) && ", unit("test_names")),
    ("source-name-matches-a-host", NAMES, " && source[len + 1] != '/'", "", unit("test_names")),
    ("prune-by-source-ignores-the-label", BY_SOURCE,
     "source_of(stored)) && apply_selects(request->labels, stored);", "source_of(stored));", unit("test_label")),
    ("source-adopts-the-schedule-of-an-app", BY_SOURCE,
     "if (!old[0] && kind != OWNER_KIND(APP))", "if (!old[0])", unit("test_owners")),
    ("source-adopts-any-file-without-a-name", BY_SOURCE,
     "if (!old[0] && kind != OWNER_KIND(APP))", "if (!source_has_name(old) && kind != OWNER_KIND(APP))",
     unit("test_owners")),
    ("rejected-plan-is-applied", "src/cli/apply/schedule_plan.c",
     "if (!o->dry_run && !p.is_rejected)", "if (!o->dry_run)",
     "src/cli/apply/plan_execute.c", " && !p->is_rejected", "", edition2("test_options", "the result")),
    ("take-over-does-not-name-the-rest", BY_SOURCE, "has_entry(s->previous, source) ||", "",
     generated("--edition 2 --seeds 3", "Reported")),
    ("new-source-does-not-name-old-files", BY_SOURCE, "(source[0] && s->starts_source) ||", "",
     edition2("test_switch_leaves_nothing_unnamed", "a new source names")),
    ("files-can-mix-editions", "src/cli/apply/schedule_files.c",
     "if (first && edition != r->files.edition)", "if (first && edition > r->files.edition)",
     edition2("test_mixed_files", "cannot mix editions")),
    ("edition-1-prunes-an-existing-file", BY_PATH,
     "relation != SOURCE_SIMILAR && source_exists_on_host(source)", "false",
     edition1("test_existing_files", "keeps and names the rest")),
    ("edition-1-takes-half-for-a-majority", BY_PATH,
     "d && 2 * d->taken > d->total &&", "d && 2 * d->taken >= d->total &&",
     edition1("test_fail_if_left_behind", "ab of - becomes ac")),
    ("edition-1-prunes-a-paused-schedule-after-a-move", BY_PATH,
     "schedule_own_pause(stored) == SCHEDULE_PAUSE_OFF &&", "", edition1("test_directories", "except for a paused")),
    ("edition-1-prunes-an-omitted-file", BY_PATH, "claims_omit(p->claims, old))", "false)",
     edition1("test_omitted_files", "is rejected")),
    ("edition-1-may-leave-a-doubtful-schedule", BY_PATH,
     "if (x.fate == FATE_LEFT || x.fate == FATE_DOUBTFUL)", "if (x.fate == FATE_LEFT)",
     edition1("test_fail_if_left_behind", "b of - becomes c")),
    ("edition-1-continues-a-pipe-that-has-a-name", BY_PATH,
     "if (source_is_pipe(d->heir->owner.name) &&", "if (",
     generated("--replay 'add red job1 a.yaml; add red job2 a.yaml; add red job3 a.yaml; apply red; remove red 2; "
               "name red key; apply red prune twice'", "violates no rule")),
]
