"""Bugs in the defaults of commands and drains that have no time limit."""
from typing import Any

MUTANTS: list[tuple[Any, ...]] = [
    ("unset-limit-changes-the-hash", "src/server/api/jobs/submit_encode.c",
     "        command_defaults_revert(&hashed);", "",
     {"says": "test_equals_general_encoder", "by": ["test_api_submit"]}),
    ("unset-limit-is-five-minutes-on-the-worker", "src/core/controllers/workers/assigned_spec.c",
     "r == 0 && fsm_spec_is_unlimited(&fields)", "r == 0 && false",
     {"says": "test_unset_limit", "by": ["test_assigned_spec"]}),
]
