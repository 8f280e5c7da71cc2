"""Bugs of what clients are answered, for which the simulator has no eyes: it speaks to the nodes, not to the interface."""

MUTANTS = [
    ("api-page-of-one-more", "src/server/api/listing.c", "    if (l->count == l->page_size ||", "    if (l->count > l->page_size ||",
     {"by": ["test_api_calls"]}),
    ("api-page-of-any-bytes", "src/server/api/listing.c", "(l->count > 0 && l->page.len + record.len > PAGE_BYTES_MAX)", "(l->count > 0 && record.len > PAGE_BYTES_MAX)",
     {"by": ["test_api_calls"]}),
    ("api-last-page-without-an-end", "src/server/api/listing.c", "    if (l->outcome != LISTING_END)\n        l->kind->token(l, token);", "    l->kind->token(l, token);",
     {"by": ["test_api_calls"]}),
    # The simulator's clients speak to replicas, and have rules of their own.
    ("cli-broken-connection-did-nothing", "src/common/client/call_rule.c", "    return false;\n}\n\nenum call_next call_rule_next", "    return a->code == RPC_UNAVAILABLE;\n}\n\nenum call_next call_rule_next",
     {"by": ["test_cli_text"], "says": "test_call_rules"}),
    ("cli-full-disk-ends-the-call", "src/net/rpc/rpc_reason.c", "{\"disk-full\", true, true}", "{\"disk-full\", true, false}",
     {"by": ["test_cli_text"], "says": "test_call_rules"}),
    ("cli-too-large-is-tried-again", "src/common/client/call_rule.c", "return a->has_hint ? CALL_NEXT_NODE : CALL_GIVE_UP;", "return CALL_NEXT_NODE;",
     {"by": ["test_cli_text"], "says": "test_call_rules"}),
    ("node-follower-refuses-for-its-own-disk", "src/core/node/proposals.c", "    if (!(flags & REPLICA_INTERNAL) && raft_role(r->raft) == RAFT_LEADER &&\n        disk_space_refuses", "    if (!(flags & REPLICA_INTERNAL) &&\n        disk_space_refuses",
     {"by": ["test_node_disk"], "says": "test_(leader|follower)_without_room"}),
]
