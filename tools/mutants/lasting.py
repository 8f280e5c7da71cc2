"""Mutants of the remedies for a component that responds without making progress."""
DELIVERIES = "src/core/controllers/workers/deliveries.c"
DISK_STALL = "src/core/raft/disk_stall.c"
ELECTION = "src/core/raft/election.c"
POLL_RESPONSE = "src/core/controllers/workers/poll_response.c"
STALLS = "src/core/node/stalls.c"
# In the simulator, such a member also loses its connections or reports its disk, so its workers move anyway.
SILENT_STALL = {"by": ["test_node_stalls"], "says": "test_silent_stall"}


def lasting(says: str) -> dict[str, object]:
    return {"says": says, "sim": ["--scenario", "lasting"]}


def script(name: str) -> dict[str, object]:
    return {"by": [f"test_raft_golden tests/golden/raft/{name}.txt"], "says": name}


MUTANTS = [
    ("lasting-late-votes-are-ignored", ELECTION,
     "r->role == RAFT_CANDIDATE ? RAFT_CANDIDATE : RAFT_PRE_CANDIDATE", "RAFT_PRE_CANDIDATE", script("slow_votes")),
    ("lasting-writing-voter-grants-pre-votes", "src/core/raft/recv_pre_vote.c",
     " || raft_election_is_voting(r))", ")", script("slow_votes")),
    ("lasting-leader-leaves-without-a-faster-majority", DISK_STALL,
     "if (r->commit > r->durable_index)", "if (true)", script("disk_stall_alone")),
    ("lasting-leader-ignores-the-pace", DISK_STALL,
     "MAX(r->options.disk_stall_ns, PACE_FACTOR * r->pace.peak_ns)", "r->options.disk_stall_ns",
     script("disk_stall_slow_majority")),
    ("lasting-votes-of-others-are-not-awaited", ELECTION,
     " || !mono_reached(r->now, r->voting_until);", ";", script("slow_candidate")),
    ("lasting-winner-awaits-more-votes", ELECTION, "    r->voting_until = r->now;", "", script("slow_winner")),
    ("lasting-leader-holds-up-a-follower", DISK_STALL,
     "if (holds_up_a_voter(r))", "if (false)", script("disk_stall_catch_up")),
    ("lasting-outage-counts-as-pace", "src/core/raft/replication.c",
     "    r->pace.index = 0;", "", script("disk_stall_after_outage")),
    ("lasting-hung-disk-is-not-timed", STALLS,
     "timer_advance(&s->write, r->persist.busy,", "timer_advance(&s->write, false,", lasting("truth: ")),
    ("lasting-idle-disk-is-timed", STALLS,
     "timer_advance(&s->write, r->persist.busy,", "timer_advance(&s->write, true,",
     {"says": "quarantined although its disk has never stalled|return: |restraint: "}),
    ("lasting-no-quarantine", STALLS,
     "s->is_stalled && (is_behind", "false && (is_behind", lasting("progress: ")),
    ("lasting-quarantine-without-a-majority", STALLS,
     " others_ms < COMMITTING_MS);", " true);", lasting("restraint: nodes")),
    ("lasting-recovering-node-is-quarantined", STALLS,
     "(is_behind || s->is_quarantined)", "true", STALLS, "slow_ms_now(r) > 0 ?", "false ?",
     lasting("quarantined after the fault")),
    ("lasting-equally-slow-disks-lag", STALLS,
     " && own_ms / SLOW_FACTOR >= others_ms;", ";", lasting("restraint: ")),
    ("lasting-lagging-disk-is-tolerated", STALLS,
     "    if (observed_ms >= SLOW_MS)", "    if (false)", lasting("progress: ")),
    ("lasting-quick-write-hides-repeated-stalls", STALLS,
     "    s->write_ms = observed_ms / syncs;\n",
     "    s->write_ms = observed_ms / syncs;\n    s->slow_ms *= s->write_ms >= SLOW_MS;\n", lasting("progress: ")),
    ("lasting-stall-never-ends", STALLS,
     "        s->is_stalled = s->current_ms < RETURN_MS;\n", "", lasting("return: ")),
    ("lasting-member-is-not-timed", STALLS,
     "p->stalls.is_stalled = owed->ms >= STALL_MS &&", "p->stalls.is_stalled = false &&",
     SILENT_STALL),
    ("lasting-stalled-member-keeps-its-workers", "src/core/controllers/workers/leases.c",
     " || replica_member_is_stalled(r, from))", ")", SILENT_STALL),
    ("lasting-worker-is-never-suspended", DELIVERIES,
     "return l->repeats >= REPEATS_MAX && is_recent(r, l, SUSPEND_MS);", "return false;", lasting("progress: ")),
    ("lasting-worker-alarm-never-ends", DELIVERIES,
     "return l->repeats >= REPEATS_MAX && is_recent(r, l, FORGET_MS);", "return l->repeated_at.ns != 0;",
     lasting("return: ")),
    ("lasting-assignment-is-delivered-for-ever", "src/core/fsm/workers/apply_register_worker.c",
     "f->feature_level >= FSM_UNDELIVERED_LEVEL &&", "false &&",
     {"by": ["test_fsm_lost_timeout"], "says": "test_undelivered"}),
    ("lasting-assignment-is-requeued-below-its-level", "src/core/fsm/workers/apply_register_worker.c",
     "f->feature_level >= FSM_UNDELIVERED_LEVEL && ", "",
     {"by": ["test_fsm_lost_timeout"], "says": "test_comes_back|test_undelivered"}),
    ("lasting-poll-returns-nothing", POLL_RESPONSE,
     "if (missed > 0 && p->is_stalled)", "if (false)", lasting("progress: ")),
    ("lasting-poll-returns-unasked", POLL_RESPONSE,
     "r = p->returns_assignments ? 1 : is_overdue(p, j);", "r = is_overdue(p, j) < 0 ? -1 : 1;",
     {"by": ["test_node_polls"], "says": "test_missed_assignments"}),
]
