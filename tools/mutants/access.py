"""Bugs in the permissions of long-lived streams, of local users, of login rules and of jobs."""
from mutants import system_test

ACCESS = "src/server/api/access/access.c"
STREAM_TEST = {"by": ["test_api_streams"], "says": "test_api_streams: test_"}

MUTANTS = [
    ("access-admits-every-local-user", ACCESS, "if (!users ||", "if (true ||",
     system_test("security/test_local_users.py", "test_client_port", says="the CLI learns why")),
    ("access-peer-port-admits-every-user", "src/net/peer/peer_conn.c", "if (!users || c->tls)", "if (true)",
     system_test("security/test_local_users.py", "test_peer_port", says="the peer port of another user")),
    ("access-rule-admits-every-pod", "src/core/fsm/access/login_conditions.c", 'POD_PREFIX "*", sizeof',
     'POD_PREFIX "?", sizeof',
     system_test("security/test_sign_on.py", "test_dangerous_rules", says="is rejected")),
    ("stream-outlives-expired-token", ACCESS, "if (!t || !is_good(a, t) ||", "if (!t || t->revoked_ms > 0 ||",
     STREAM_TEST),
    ("stream-outlives-enabling-authentication", ACCESS, "if (!t || !is_good(a, t) ||",
     "if (!t)\n            continue;\n        if (!is_good(a, t) ||", STREAM_TEST),
    ("stream-over-http-is-not-checked", ACCESS, "if (c->ended || !c->begun ||",
     "if (c->ended || c->web || !c->begun ||", STREAM_TEST),
    ("stream-of-admin-method-is-not-checked", ACCESS, "!c->begun || right == API_ANYBODY)",
     "!c->begun || right == API_ANYBODY || right == API_ADMIN)", STREAM_TEST),
    ("stream-outlives-loss-of-contact", ACCESS, "#define STREAM_FRESH_NS (5 * NS_PER_S)",
     "#define STREAM_FRESH_NS (5000 * NS_PER_S)", STREAM_TEST),
    ("scope-ignores-token-of-worker", "src/core/fsm/workers/job_users.c",
     "return !is_exposed && author_scope_covers(author.scope, slice_of_text(reach));", "return !is_exposed;",
     system_test("security/test_job_users.py", "test_one_user", says="leaves a narrower one waiting")),
    ("edit-keeps-wider-scope", "src/server/api/access/authors.c",
     "if (old && author_scope_covers(slice_of_text(out), slice_of_text(old)) && is_within(s, old))",
     "if (old && is_within(s, old))",
     system_test("security/test_job_users.py", "test_schedules", says="a team cannot give an admin's schedule")),
]
