/* What is built on a replica: duties, each of them one row of functions.
 *
 * A replica keeps a log and the state that follows from it, and knows nothing of what the state is
 * for. What a node does about it - workers, placement, schedules, backups - are duties. They live
 * in src/core/controllers; whoever opens a replica gives it their table, and the replica calls the
 * functions of each row, in the order of the table, at the moments that stand beside them. A duty
 * sees the replica through replica.h and this header, and never its inside. Thread: the loop's. */
#pragma once

#include "base/arena.h"
#include "core/node/replica.h"

#include "chronos/internal/v1/peer.pb-c.h"
#include "chronos/v1/cluster_service.pb-c.h"

/* Each function may be NULL. */
struct replica_duty {
    size_t state_bytes; /* what replica_duty_state() gives, zero at first */
    /* So many bytes at the start of the state are independent of leadership. On a node that is not
     * the leader, the rest must be as init left it once all proposals and reads have been answered.
     * Tests check this byte by byte. */
    size_t kept_bytes;
    /* Before the state is there. 0, or negative: the replica does not open. */
    int (*init)(struct replica *r);
    void (*free)(struct replica *r); /* also after an init that failed */

    /* ---- time ---- */
    /* Once a turn, with all that is due, before anything is applied. */
    void (*begin)(struct replica *r);
    /* Behind what was applied; again in a turn when that made more to apply. */
    void (*turn)(struct replica *r);
    /* When the next turn must be at the latest. */
    struct mono (*deadline)(const struct replica *r);

    /* ---- what happened ---- */
    void (*applied)(struct replica *r, const struct fsm_output *out); /* one entry */
    void (*led)(struct replica *r);    /* leadership was won or lost; replica_leads() comes later */
    void (*jumped)(struct replica *r); /* a snapshot took the place of the whole state */

    /* ---- other nodes ---- */
    /* A message of node @from that has more than Raft's: each takes its own fields. Sent with
     * replica_tell_peer(). */
    void (*message)(struct replica *r, uint64_t from, const Chronos__Internal__V1__PeerMessage *m);
    /* A call of node @from, answered with peer_calls_reply(). False: it is for somebody else. */
    bool (*call)(struct replica *r, uint64_t from, const Chronos__Internal__V1__PeerCall *call);
    void (*link_down)(struct replica *r, uint64_t peer);

    /* ---- what nodes know of each other ---- */
    /* Add to what the others are told every second; what is lent must last until the next call. */
    void (*tell)(struct replica *r, Chronos__Internal__V1__NodeFacts *facts);
    void (*heard)(struct replica *r, const Chronos__Internal__V1__NodeFacts *facts);
    /* What is wrong here, in words; "" = nothing. */
    const char *(*alarm)(const struct replica *r);
    /* Add to the cluster's status, in @a or lent until it is packed. False: memory is out. */
    bool (*status)(struct replica *r, struct arena *a, Chronos__V1__GetClusterStatusResponse *s);
};

/* ---- what duties see and do, beside replica.h -------------------------------------------------
 */

/* The state that belongs to a row of the replica's table. */
void *replica_duty_state(const struct replica *r, const struct replica_duty *duty);
const struct env *replica_env(const struct replica *r);
const struct replica_options *replica_settings(const struct replica *r);
/* As duties were told last. */
bool replica_is_leader(const struct replica *r);
/* Leader, and its term's first entry is applied: only then REPLICA_OWN_TERM may be proposed. */
bool replica_leads(const struct replica *r);
/* The instant of the turn in progress. */
struct mono replica_turn_at(const struct replica *r);
/* Something came from outside of a turn: it is now, and a turn will follow. */
void replica_wake(struct replica *r);
/* There is more to do than this turn does. */
void replica_want_turn(struct replica *r);
/* Stop for good: the host sees it after the turn. The first reason wins. */
void replica_fail(struct replica *r, int err, const char *fmt, ...) _printf_(3, 4);
/* replica_wall(), and when it was so. */
struct wall replica_wall_at(struct replica *r, struct mono *ret_at);
/* The time of the cluster was set by an entry that is not applied yet. */
bool replica_wall_steps(const struct replica *r);
/* This node's own clock: nothing is decided by it that others decide as well. */
uint64_t replica_own_wall_ms(const struct replica *r);
/* This node's disk is nearly full: nothing that can wait goes into the log. */
bool replica_is_low(const struct replica *r);
/* Proposals of this node, unanswered. */
size_t replica_proposals_count(const struct replica *r);
/* Leader: all that was proposed so far goes into the log now, before what is proposed from now on.
 * False: some of it had no room. */
bool replica_offer_proposals(struct replica *r);
/* Where a walk over the entries that are not applied yet begins. It is not always the one after the
 * applied index: while a snapshot is installed, the log begins behind that snapshot. After a
 * restore the two are 10^14 apart, and a walk between them would never end. */
uint64_t replica_first_unapplied(const struct replica *r);
/* The command of an entry, which must be in memory; empty when it is none. Borrowed until it is
 * applied. */
struct slice replica_command_at(const struct replica *r, uint64_t index);
/* Who should lead when this node should not: live, caught up, not drained, with a right clock if
 * one has it; 0 = nobody. */
uint64_t replica_successor(struct replica *r);
/* One field of the message that goes to node @to at the end of the turn. It may be lost. */
void replica_tell_peer(struct replica *r, uint64_t to, uint32_t field, const ProtobufCMessage *m);
