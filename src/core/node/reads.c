/* Linearizable reads: many share one ReadIndex round.
 *
 * A read waits for (a) raft's confirmation of an index under its context and (b) that index applied
 * here. A round that fails (leader lost) is asked again under a new context until the deadline; a
 * context is never reused.
 * Thread: the loop. */
#include "core/node/replica_internal.h"

#include "base/chain.h"
#include "core/node/commit_notice.h"

#include <errno.h>
#include <stdlib.h>

#define READ_RETRY_MS 10
#define CONTEXT_LOCAL UINT64_MAX /* of replica_await_notice(), which needs no round */

static void read_unlink(struct replica *r, struct pending_read *p) {
    struct reads *rs = &r->reads;

    CHAIN_REMOVE_OF(rs->head, rs->tail, p);
    rs->count--;
    if (p->context == 0)
        rs->unasked--;
    timer_heap_remove(&rs->deadlines, &p->timer);
}

static void read_answer(struct replica *r, struct pending_read *p, enum replica_status status) {
    read_unlink(r, p);
    p->done(p->arg, status, fsm_applied_index(r->fsm));
    free(p);
}

int replica_read(struct replica *r, struct mono deadline, replica_read_fn done, void *arg) {
    struct reads *rs = &r->reads;
    struct mono now = r->env.clock.mono(r->env.clock.ctx);
    struct pending_read *p;
    int rc;

    ASSERT(done);
    if (replica_is_quarantined(r))
        return (int) replica_quarantine_status(r);
    if (rs->count >= r->o.pending_reads_max)
        return REPLICA_FULL;
    p = calloc(1, sizeof(*p));
    if (!p)
        return -ENOMEM;
    p->done = done;
    p->arg = arg;
    deadline = mono_min(deadline, mono_add_ns(now, r->o.commit_timeout_ns));
    rc = timer_heap_add(&rs->deadlines, &p->timer, deadline);
    if (rc < 0) {
        free(p);
        return rc;
    }
    CHAIN_APPEND(rs->head, rs->tail, p);
    rs->count++;
    rs->unasked++;
    r->wants_turn = true;
    return 0;
}

int replica_confirm_leader(struct replica *r, replica_read_fn done, void *arg) {
    int rc = replica_read(r, MONO_NEVER, done, arg);

    if (rc == 0)
        r->reads.tail->skips_apply = replica_leads(r);
    return rc;
}

int replica_await_notice(struct replica *r, replica_read_fn done, void *arg) {
    int rc = replica_read(r, r->notice.awaited_until, done, arg);

    if (rc != 0)
        return rc;
    r->reads.unasked--;
    r->reads.tail->context = CONTEXT_LOCAL;
    r->reads.tail->confirmed = true;
    r->reads.tail->index = raft_last_index(r->raft);
    return 0;
}

/* Everything not yet asked goes out under one new context. Unasked reads are at the tail: failed
 * rounds are rare and only then the list is mixed. */
void reads_drain(struct replica *r) {
    struct reads *rs = &r->reads;
    struct raft_event ev = {.type = RAFT_EV_READ};

    if (rs->unasked == 0 || raft_leader(r->raft) == 0 || !mono_reached(r->now, rs->retry_at))
        return;
    ev.read_context = ++rs->next_context;
    for (struct pending_read *p = rs->tail; p && rs->unasked > 0; p = p->prev) {
        if (p->context != 0)
            continue;
        p->context = ev.read_context;
        rs->unasked--;
    }
    (void) replica_step(r, &ev, NULL);
}

void reads_on_result(struct replica *r, const struct raft_read *res) {
    struct reads *rs = &r->reads;

    for (struct pending_read *p = rs->head; p; p = p->next) {
        if (p->context != res->context || p->confirmed)
            continue;
        if (res->ok) {
            p->confirmed = true;
            p->index = p->skips_apply ? 0 : res->index;
        } else {
            p->context = 0;
            rs->unasked++;
        }
    }
    if (!res->ok) /* do not spin while leadership is unclear */
        rs->retry_at = mono_add_ms(r->now, READ_RETRY_MS);
    r->wants_turn = true;
}

void reads_answer(struct replica *r) {
    uint64_t applied = fsm_applied_index(r->fsm);
    struct pending_read *p = r->reads.head;

    if (p && features_are_forming(r))
        return;
    while (p) {
        struct pending_read *next = p->next;

        if (p->confirmed && p->index <= applied) {
            read_answer(r, p, REPLICA_OK);
            if (next && share_is_spent(r->env.shares)) {
                r->wants_turn = true;
                break;
            }
        } else if (p->context == 0) {
            break; /* younger ones are not confirmed either */
        }
        p = next;
    }
}

void reads_expire(struct replica *r) {
    struct timer_entry *t;

    while ((t = timer_heap_first(&r->reads.deadlines)) && mono_reached(r->now, t->at)) {
        struct pending_read *p = CONTAINER_OF(t, struct pending_read, timer);

        read_answer(r, p, p->context == CONTEXT_LOCAL ? REPLICA_OK : REPLICA_NO_LEADER);
    }
}

void reads_reject_all(struct replica *r) {
    while (r->reads.head)
        read_answer(r, r->reads.head, replica_quarantine_status(r));
}

void reads_free(struct replica *r) {
    while (r->reads.head)
        read_answer(r, r->reads.head, REPLICA_STOPPING);
    timer_heap_done(&r->reads.deadlines);
}
