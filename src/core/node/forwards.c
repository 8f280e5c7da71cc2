/* Proposals of other nodes, which send them here because they take this one for the leader.
 *
 * They wait for the turn's drain, go into the log in batches, and their nodes are told where they
 * are in it, or that they are not: then the sender keeps them (proposals.c). Thread: the loop. */
#include "core/node/replica_internal.h"

#include "base/codec.h"
#include "core/fsm/command.h"
#include "base/array.h"

#include <errno.h>
#include <stdlib.h>

#define OUTCOME(name) CHRONOS__INTERNAL__V1__FORWARD_OUTCOME__FORWARD_OUTCOME_##name

/* This attempt was handled, or a later one: then its sender waits for this one no more. */
static bool is_seen(const struct forwards *fs, uint64_t origin, uint32_t attempt) {
    return attempt < (uintptr_t) u64map_get(&fs->seen, origin);
}

/* A proposal takes one place, however often it is sent. While no leader is known that is hundreds
 * of times, and would push out what a late copy must still be recognised by. */
static int seen_add(struct forwards *fs, uint64_t origin, uint32_t attempt) {
    bool is_new = !u64map_get(&fs->seen, origin);
    int rc;

    if (!fs->seen_ring) {
        fs->seen_ring = calloc(FORWARD_SEEN_MAX, sizeof(*fs->seen_ring));
        if (!fs->seen_ring)
            return -ENOMEM;
    }
    rc = u64map_put(&fs->seen, origin, (void *) ((uintptr_t) attempt + 1));
    if (rc < 0 || !is_new)
        return rc;
    if (fs->seen_ring[fs->seen_next] != 0)
        (void) u64map_del(&fs->seen, fs->seen_ring[fs->seen_next]);
    fs->seen_ring[fs->seen_next] = origin;
    fs->seen_next = (fs->seen_next + 1) % FORWARD_SEEN_MAX;
    return 0;
}

void forwards_free(struct replica *r) {
    struct forwards *fs = &r->forwards;

    for (size_t i = 0; i < fs->inbox_count; i++)
        bytes_unref(fs->inbox[i].data);
    free(fs->inbox);
    free(fs->seen_ring);
    u64map_done(&fs->seen);
}

void forwards_on_proposal(struct replica *r, uint64_t from,
                          const Chronos__Internal__V1__ForwardProposal *m) {
    struct forwards *fs = &r->forwards;
    struct slice data = slice_of(m->command.data, m->command.len);
    struct forwarded_in *f;
    struct errtext why;

    if (data.len <= ENTRY_HEADER_BYTES || data.len > ENTRY_HEADER_BYTES + COMMAND_BYTES_MAX ||
        data.data[0] != ENTRY_HEADER_VERSION || get_le64(data.data + 8) != m->id) {
        r->bad_messages++;
        return;
    }
    if (is_seen(fs, m->id, m->attempt))
        return;
    if (command_check(command_of_entry(data), &why) < 0) {
        log_warn(r->env.log, "rejected a forwarded command", "from=%llu reason=\"%s\"",
                 (unsigned long long) from, why.s);
        r->bad_messages++;
        return;
    }
    if (ARRAY_RESERVE(fs->inbox, fs->inbox_cap, fs->inbox_count + 1) < 0)
        return; /* the sender's deadline covers a lost forward */
    f = &fs->inbox[fs->inbox_count];
    *f = (struct forwarded_in){.from = from, .id = m->id, .attempt = m->attempt, .term = m->term};
    f->data = bytes_copy(data.data, data.len);
    if (!f->data || seen_add(fs, m->id, m->attempt) < 0) {
        (void) bytes_unref(f->data);
        return;
    }
    fs->inbox_count++;
    r->wants_turn = true;
}

static void answer_forward(struct replica *r, const struct forwarded_in *f,
                           Chronos__Internal__V1__ForwardOutcome outcome, uint64_t index,
                           uint64_t term) {
    Chronos__Internal__V1__ForwardResult m = CHRONOS__INTERNAL__V1__FORWARD_RESULT__INIT;

    m.id = f->id;
    m.attempt = f->attempt;
    m.outcome = outcome;
    m.index = index;
    m.term = term;
    peers_queue_field(r, f->from, 4, &m.base);
}

/* Returns true if @f is fenced by another term. Its sender may already have proposed it again. */
static bool is_fenced_off(const struct replica *r, const struct forwarded_in *f) {
    return f->term != 0 && f->term != raft_term(r->raft);
}

/* Rejects the proposals for another term, and the submits for which the disk has no space. Also
 * rejects the work of a follower of release 0.9.0, which accepts it at any feature level. */
static void screen_inbox(struct replica *r) {
    struct forwards *fs = &r->forwards;
    const bool is_short = disk_space_is_short(r);
    size_t kept = 0;

    for (size_t i = 0; i < fs->inbox_count; i++) {
        struct forwarded_in *f = &fs->inbox[i];
        const struct slice command = command_of_entry(bytes_slice(f->data));

        if (is_fenced_off(r, f) ||
            (!replica_is_working(r) && features_check(r, command) == ERR_VERSION)) {
            answer_forward(r, f, OUTCOME(NOT_LEADER), 0, 0);
        } else if (is_short && disk_space_refuses(r, command)) {
            answer_forward(r, f, OUTCOME(NO_SPACE), 0, 0);
        } else {
            fs->inbox[kept++] = *f;
            continue;
        }
        bytes_unref(f->data);
    }
    fs->inbox_count = kept;
}

void forwards_drain(struct replica *r) {
    struct forwards *fs = &r->forwards;
    struct wall wall = cluster_clock_now(r);

    screen_inbox(r);
    for (size_t i = 0; i < fs->inbox_count && !r->failed;) {
        struct raft_entry entries[PROPOSE_BATCH];
        enum raft_propose_result result = RAFT_PROPOSE_NOT_LEADER;
        uint64_t index = 0, term = 0;
        size_t n = MIN(fs->inbox_count - i, (size_t) PROPOSE_BATCH);

        for (size_t k = 0; k < n; k++) {
            command_stamp(fs->inbox[i + k].data, wall);
            entries[k] =
                (struct raft_entry){.type = RAFT_ENTRY_COMMAND, .data = fs->inbox[i + k].data};
        }
        while (n > 1 && !proposals_append(r, entries, n, &result, &index, &term) &&
               result == RAFT_PROPOSE_FULL)
            n /= 2;
        if (n == 1 && index == 0)
            (void) proposals_append(r, entries, n, &result, &index, &term);
        for (size_t k = 0; k < n; k++) {
            Chronos__Internal__V1__ForwardOutcome outcome =
                result == RAFT_PROPOSE_ACCEPTED ? OUTCOME(ACCEPTED)
                : result == RAFT_PROPOSE_FULL   ? OUTCOME(FULL)
                                                : OUTCOME(NOT_LEADER);

            answer_forward(r, &fs->inbox[i + k], outcome, index + k, term);
        }
        i += n;
    }
    for (size_t i = 0; i < fs->inbox_count; i++)
        bytes_unref(fs->inbox[i].data);
    fs->inbox_count = 0;
}
