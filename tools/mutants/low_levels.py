"""Bugs in a cluster below the lowest feature level at which it works: a new one, or one after an offline upgrade."""

FEATURES = "src/core/node/features.c"
EFFECTS = "src/core/node/effects.c"
EARLY = "does work at feature level"

MUTANTS = [
    ("low-level-proposals-accepted", FEATURES,
     "if (!replica_is_working(r) && view.kind != BODY(SET_NODE) &&", "if (false && view.kind != BODY(SET_NODE) &&",
     {"says": EARLY}),
    ("low-level-worker-registers", "src/core/controllers/workers/session_hello.c",
     "    if (replica_is_working(s->replica))\n", "    if (s->replica)\n",
     FEATURES, "view.kind != BODY(SET_NODE) &&", "view.kind != BODY(SET_NODE) && view.kind != BODY(REGISTER_WORKER) &&",
     {"says": EARLY}),
    ("low-level-works-one-level-early", FEATURES,
     "fsm_feature_level(r->fsm) >= features_min(r);", "fsm_feature_level(r->fsm) + 1 >= features_min(r);",
     {"says": EARLY}),
    ("low-level-older-peer-accepted", "src/core/node/identity.c",
     "    if (!is_too_old)\n", "    if (r)\n",
     {"says": "whose release is too old|test_older_member", "else": ["test_node_upgrade"]}),
    ("low-level-hold-ignored", FEATURES,
     "replica_is_working(r) || (level == 1 && hold > 1) ? MAX(hold, features_min(r)) : hold;",
     "MAX(hold, features_min(r));",
     {"says": "test_hold", "by": ["test_node_upgrade"]}),
    ("low-level-rises-up-to-a-low-hold", FEATURES,
     "level > fsm_feature_level(r->fsm) && level >= features_min(r) &&\n", "level > fsm_feature_level(r->fsm) &&\n",
     {"says": "test_hold", "by": ["test_node_upgrade"]}),
    ("low-level-old-hold-stops-a-new-cluster", FEATURES,
     "replica_is_working(r) || (level == 1 && hold > 1) ?", "replica_is_working(r) ?",
     {"says": "test_new_cluster_with_old_hold", "by": ["test_node_upgrade"]}),
    ("low-level-forwarded-work-accepted", "src/core/node/forwards.c",
     "(!replica_is_working(r) && features_check(r, command) == ERR_VERSION)", "false",
     {"says": "test_forwarded_work", "by": ["test_node_upgrade"]}),
    ("low-level-missing-member-not-named", FEATURES,
     '    return "is unreachable";', "    return NULL;",
     {"says": "test_missing_member", "by": ["test_node_upgrade"]}),
    ("low-level-leases-run-during-the-wait", EFFECTS,
     "leads && (replica_is_working(r) || !leader_is_ready(r));", "leads;",
     {"says": "test_missing_member", "by": ["test_node_upgrade"]}),
    ("low-level-work-for-a-worker-that-has-not-returned", "src/core/controllers/workers/leases.c",
     "            l->is_new = true;\n    }\n}", "            l->is_new = false;\n    }\n}",
     {"says": "test_missing_member", "by": ["test_node_upgrade"]}),
]
