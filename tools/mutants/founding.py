"""Bugs in the start of a new cluster."""

EARLY = {"says": "accepts work before it has raised its feature level"}

MUTANTS = [
    ("founding-client-works-at-level-1", "src/core/node/features.c",
     "if (!(flags & REPLICA_INTERNAL) && replica_is_forming(r))", "if (flags & 0)", EARLY),
    ("founding-worker-registers-at-level-1", "src/core/controllers/workers/session_hello.c",
     "if (replica_is_forming(s->replica))", "if (replica_is_forming(s->replica) && false)", EARLY),
]
