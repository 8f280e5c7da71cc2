/* Checkers of jobs: transitions as every node tells them, what workers run and were told, and what
 * is left at the end. Thread: one. */
#include "sim/checkers/checker_model.h"
#include "sim/checkers/checker_numbers.h"

#include "core/fsm/record.h"

#include <stdlib.h>
#include <string.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

#define S_PENDING CHRONOS__V1__JOB_STATE__JOB_STATE_PENDING
#define S_RUNNING CHRONOS__V1__JOB_STATE__JOB_STATE_RUNNING
#define S_COMPLETED CHRONOS__V1__JOB_STATE__JOB_STATE_COMPLETED
#define S_FAILED CHRONOS__V1__JOB_STATE__JOB_STATE_FAILED
#define S_CANCELLED CHRONOS__V1__JOB_STATE__JOB_STATE_CANCELLED

static struct job_ghost *ghost_of(struct world *w, uint64_t seq) {
    struct job_ghost *g = u64map_get(&w->checker.job_state, seq);

    if (g)
        return g;
    g = calloc(1, sizeof(*g));
    if (!g || u64map_put(&w->checker.job_state, seq, g) < 0) {
        free(g);
        w->no_memory = true;
        return NULL;
    }
    return g;
}

/* ---- transitions ----------------------------------------------------------------------------- */

/* J11, J19: tokens grow; nothing starts after an acknowledged cancel. */
static void ghost_assigned(struct world *w, struct job_ghost *g, const struct replica_event *e) {
    if (e->event.fencing_token <= g->token)
        sim_fail(w, "job %llu: token %llu after %llu", (unsigned long long) e->event.job_seq,
                 (unsigned long long) e->event.fencing_token, (unsigned long long) g->token);
    if (e->event.fencing_token != e->index)
        sim_fail(w, "job %llu: token %llu of the entry %llu", (unsigned long long) e->event.job_seq,
                 (unsigned long long) e->event.fencing_token, (unsigned long long) e->index);
    if (g->cancel_index != 0 && e->index > g->cancel_index)
        sim_fail(w, "job %llu is assigned at %llu after its cancel at %llu was acknowledged",
                 (unsigned long long) e->event.job_seq, (unsigned long long) e->index,
                 (unsigned long long) g->cancel_index);
    g->token = e->event.fencing_token;
    g->assigned_index = e->index;
    g->assigned_at = w->now_ns;
    (void) snprintf(g->worker, sizeof(g->worker), "%.31s", e->worker_id);
}

static const char *state_name(int state) {
    const ProtobufCEnumValue *v =
        protobuf_c_enum_descriptor_get_value(&chronos__v1__job_state__descriptor, state);

    return v ? v->name + strlen("JOB_STATE_") : "?";
}

/* J16: ended jobs stay ended, each transition follows from the state before. */
static void check_transition(struct world *w, const struct replica_event *e) {
    struct job_ghost *g = ghost_of(w, e->event.job_seq);
    int from = (int) e->event.from, to = (int) e->event.to;

    if (!g || e->index < g->index)
        return; /* told by another node already */
    /* One entry may make a job and cancel it, for whom it follows has failed. */
    if (e->index == g->index && (from != g->state || to == from))
        return;
    if (from != g->state)
        sim_fail(w, "job %llu at %llu goes from state %d but was in %d",
                 (unsigned long long) e->event.job_seq, (unsigned long long) e->index, from,
                 g->state);
    if (g->state >= S_COMPLETED)
        sim_fail(w, "job %llu changes at %llu after it had ended",
                 (unsigned long long) e->event.job_seq, (unsigned long long) e->index);
    sim_trace(w, "job %llu: %s -> %s index=%llu token=%llu worker=%s",
              (unsigned long long) e->event.job_seq, state_name(from), state_name(to),
              (unsigned long long) e->index, (unsigned long long) e->event.fencing_token,
              e->worker_id);
    if (from == S_PENDING && to == S_RUNNING)
        ghost_assigned(w, g, e);
    if (from == S_RUNNING &&
        (to == S_PENDING ||
         e->event.failure_reason == CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_WORKER_LOST))
        sim_count(w, SIM_STAT_LOSSES);
    if (from == S_RUNNING && to == S_FAILED &&
        e->event.failure_reason == CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_WORKER_LOST)
        checker_given_up(w, g, e);
    if (to == S_FAILED &&
        (e->event.failure_reason == CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_QUEUE_TIMEOUT ||
         e->event.failure_reason == CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_TOTAL_TIMEOUT))
        sim_count(w, SIM_STAT_TIMES_OVER);
    checker_numbers_given(w, e);
    g->state = to;
    g->index = e->index;
    if (g->state >= S_COMPLETED)
        sim_count(w, SIM_STAT_JOBS_ENDED);
}

/* J7, J23: every node tells the same transitions of an index, in order, at times that never go
 * back. */
static void check_run(struct world *w, struct sim_node *n, const struct replica_event *events,
                      size_t count) {
    uint64_t index = events[0].index, hash = index;
    const bool is_new = !u64map_get(&w->checker.events_hash, index);

    if (index <= n->events_cursor)
        sim_fail(w, "node %u: events of %llu after cursor %llu", n->slot + 1,
                 (unsigned long long) index, (unsigned long long) n->events_cursor);
    for (size_t i = 0; i < count; i++) {
        const struct fsm_event *e = &events[i].event;
        uint64_t facts[] = {e->job_seq,
                            (uint64_t) e->from,
                            (uint64_t) e->to,
                            e->attempt,
                            e->fencing_token,
                            e->cancel_requested,
                            (uint64_t) e->failure_reason,
                            (uint64_t) e->exit_code,
                            (uint64_t) events[i].at_ms};

        hash = XXH3_64bits_withSeed(facts, sizeof(facts), hash);
        hash = XXH3_64bits_withSeed(e->worker_id, strlen(e->worker_id), hash);
        if (events[i].at_ms < n->events_at_ms && !checker_model_stepped(w, n->events_at, index))
            sim_fail(w, "node %u: time goes back at %llu", n->slot + 1, (unsigned long long) index);
        n->events_at_ms = events[i].at_ms;
        n->events_at = index;
        if (is_new)
            check_transition(w, &events[i]);
    }
    if (!checker_remember(w, &w->checker.events_hash, index, hash))
        sim_fail(w, "node %u tells other transitions of %llu than a node before it", n->slot + 1,
                 (unsigned long long) index);
}

static void check_events(struct world *w, struct sim_node *n) {
    const struct replica_event *events = NULL;
    uint64_t cursor = 0;
    size_t count = 0;

    while (!w->failed) {
        if (replica_events_read(n->replica, n->events_cursor, &events, 64, &count, &cursor) == 1) {
            n->events_cursor = cursor;
            continue;
        }
        for (size_t i = 0, end; i < count && !w->failed; i = end) {
            for (end = i + 1; end < count && events[end].index == events[i].index; end++)
                continue;
            check_run(w, n, events + i, end - i);
            checker_model_told(w, n, n->events_cursor, events[i].index, events + i, end - i);
            n->events_cursor = events[i].index;
        }
        if (cursor < n->events_cursor)
            sim_fail(w, "node %u: the cursor goes back", n->slot + 1);
        checker_model_told(w, n, n->events_cursor, cursor, NULL, 0);
        n->events_cursor = cursor;
        if (count == 0)
            break;
    }
}

unsigned checker_worker_slot(const char *id) {
    return (unsigned) (id[strlen("worker")] - '1') % SIM_WORKERS_MAX;
}

/* J13: a lease lasts from the registration on, whichever it is. */
void checker_worker_lost(struct world *w, struct sim_node *n, const char *fields) {
    unsigned k = checker_worker_slot(fields + strlen("worker="));

    uint64_t now = sim_clock_mono(n).ns;

    if (strncmp(fields, "worker=app-", strlen("worker=app-")) == 0) /* it has no slot */
        return;
    if (strchr(fields, '~')) /* set apart: it was lost before */
        return;
    if (now < n->registered_at[k] + w->lease_ns)
        sim_fail(w, "node %u: worker%u is lost %llu ms after it registered, its lease is %llu ms",
                 n->slot + 1, k + 1, (unsigned long long) ((now - n->registered_at[k]) / NS_PER_MS),
                 (unsigned long long) (w->lease_ns / NS_PER_MS));
}

static void note_registration(struct sim_node *n, const struct fsm_worker *k) {
    unsigned slot = checker_worker_slot(k->id);

    if (k->apart) /* its id is another's, whose lease is looked at */
        return;
    if (n->registered_index[slot] == k->registered_index)
        return;
    n->registered_index[slot] = k->registered_index;
    n->registered_at[slot] = sim_clock_mono(n).ns;
    for (int http = 0; http < 2; http++)
        n->registered_running[slot][http] = fsm_worker_slots_used(k, http);
}

/* J18. What was set apart while its node was of an older level comes back to a worker that has been
 * given others since: it may have more than its slots from its registration, and gets none on top.
 */
static void check_slots(struct world *w, struct sim_node *n) {
    for (const struct fsm_worker *k = fsm_worker_first(replica_fsm(n->replica)); k; k = k->next) {
        if (k->tasks) /* it changes its slots at any time; the model checks each assignment */
            continue;
        note_registration(n, k);
        for (int http = 0; http < 2; http++) {
            uint32_t used = fsm_worker_slots_used(k, http);

            /* A superseded record has no capabilities, and so has lost its HTTP slots. */
            if (!http && k->apart && !k->abilities && sim_level(n) >= FSM_HTTP_SLOTS_LEVEL)
                used -= k->http_running;
            if (used > fsm_worker_slots(k, http) &&
                (k->apart || used > n->registered_running[checker_worker_slot(k->id)][http]))
                sim_fail(w, "node %u: worker %s runs %u on %u %sslots", n->slot + 1, k->id, used,
                         fsm_worker_slots(k, http), http ? "HTTP " : "");
        }
    }
}

void checker_jobs(struct world *w, struct sim_node *n) {
    check_events(w, n);
    check_slots(w, n);
}

/* ---- workers --------------------------------------------------------------------------------- */

/* J11 from the workers' side: an assignment is carried out once, by one worker in one life. */
/* Of a cluster that is no more, in a job that has no other attempt there: nothing ends it but the
 * new cluster, once its worker has come there (docs/operations/backup-and-restore.md). */
static bool outlived(const struct world *w, const struct sim_attempt *a) {
    return w->restored && a->token <= w->restored_index && a->lost_after_ms < 0;
}

/* J13, J14: what runs elsewhere for the same job was ended by its worker before. One whose worker
 * is stopped as a whole cannot be: its tokens are refused. */
static void check_alone(struct world *w, const struct sim_worker *wk, uint64_t seq) {
    for (unsigned i = 0; i < w->workers_count; i++) {
        const struct sim_worker *o = &w->workers[i];

        if (!o->up || o->stopped)
            continue;
        for (const struct sim_attempt *a = o->attempts; a; a = a->next)
            if (a->seq == seq && sim_attempt_lives(a) && !outlived(w, a))
                sim_fail(w, "worker %s runs job %llu while attempt %u of it runs at worker %s",
                         wk->id, (unsigned long long) seq, a->attempt, o->id);
    }
}

void checker_started(struct world *w, const struct sim_worker *wk, uint64_t seq, uint32_t attempt,
                     uint64_t token) {
    const struct job_ghost *g = u64map_get(&w->checker.job_state, seq);
    uint64_t key = seq << 36 ^ token;

    sim_count(w, SIM_STAT_ATTEMPTS);
    check_alone(w, wk, seq);
    checker_task_alone(w, wk->id, seq, token);
    if (w->restored)
        return;
    if (!g || token > g->token)
        sim_fail(w, "worker %s runs job %llu with token %llu, which no node has applied", wk->id,
                 (unsigned long long) seq, (unsigned long long) token);
    if (g && token == g->token && strcmp(g->worker, wk->id) != 0)
        sim_fail(w, "worker %s runs job %llu with token %llu of worker %s", wk->id,
                 (unsigned long long) seq, (unsigned long long) token, g->worker);
    if (u64map_get(&w->checker.started, key))
        sim_fail(w, "worker %s runs job %llu with token %llu, which was run before", wk->id,
                 (unsigned long long) seq, (unsigned long long) token);
    (void) checker_remember(w, &w->checker.started, key, 1);
    checker_model_started(w, wk, seq, attempt, token);
}

void checker_known(struct world *w, const struct sim_worker *wk, uint64_t seq, uint64_t token) {
    if (!w->restored && !u64map_get(&w->checker.started, seq << 36 ^ token))
        sim_fail(w, "worker %s is told to end job %llu with token %llu, which it was never given",
                 wk->id, (unsigned long long) seq, (unsigned long long) token);
}

/* J12: the worker was told that its result counts. */
void checker_result_acked(struct world *w, const struct sim_attempt *a) {
    struct job_ghost *g = ghost_of(w, a->seq);

    if (!g || w->restored)
        return;
    if (g->result_token != 0 && g->result_token != a->token)
        sim_fail(w, "job %llu: results of tokens %llu and %llu were both accepted",
                 (unsigned long long) a->seq, (unsigned long long) g->result_token,
                 (unsigned long long) a->token);
    g->result_token = a->token;
    g->result_outcome = a->outcome;
    g->result_reason = a->reason;
}

void checker_cancelled(struct world *w, uint64_t seq, uint64_t index) {
    struct job_ghost *g = ghost_of(w, seq);

    if (!g)
        return;
    g->cancel_index = g->cancel_index ? MIN(g->cancel_index, index) : index;
    if (g->assigned_index > g->cancel_index)
        sim_fail(w, "job %llu was assigned at %llu, its cancel is at %llu",
                 (unsigned long long) seq, (unsigned long long) g->assigned_index,
                 (unsigned long long) g->cancel_index);
}

/* ---- the end --------------------------------------------------------------------------------- */

struct job_scan {
    struct world *w;
    unsigned node;
    uint8_t jobs_of_op[SIM_OPS_MAX];
};

static bool result_kept(const struct job_ghost *g, const struct record_job *rec) {
    if (g->result_token == 0)
        return true;
    if (rec->fencing_token != g->result_token)
        return false;
    switch (g->result_outcome) {
    case CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_COMPLETED:
        return rec->state == S_COMPLETED;
    case CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_FAILED:
        return rec->command_skipped ||
               (rec->state == S_FAILED && rec->failure_reason == g->result_reason);
    default:
        return rec->state == S_CANCELLED || rec->state == S_FAILED;
    }
}

/* Schedules go on to the end, and their newest runs may wait for their queue's next start. */
static bool waits_for_rate(const struct world *w, uint64_t seq) {
    const struct job_model *m = w->checker.model->jobs;
    const struct jm_job *j = u64map_get(&m->jobs, seq);
    const struct jm_queue *q = j ? jm_find_queue(m, j->queue_hash) : NULL;

    return q && q->rate_starts + q->key_rate_starts > 0 && j->state == (int) S_PENDING;
}

/* Which submit a job came from: sim_client.c puts the number into the name. */
static int each_job(void *arg, uint64_t seq, const struct record_job *rec) {
    struct job_scan *scan = arg;
    struct world *w = scan->w;
    const struct job_ghost *g = u64map_get(&w->checker.job_state, seq);
    const struct sim_op *op;
    unsigned number = 0;

    /* Only the models judge runs, retries and the jobs of batches. */
    if (rec->retry_of != 0 || !sim_op_number_of(rec->spec, &number)) {
        if (rec->state < S_COMPLETED && !waits_for_rate(w, seq) &&
            !checker_in_vain(w, replica_fsm(w->nodes[scan->node].replica), seq))
            sim_fail(w, "node %u: job %llu of schedule %llu never ended, state %d", scan->node + 1,
                     (unsigned long long) seq, (unsigned long long) rec->schedule_seq,
                     (int) rec->state);
        return w->failed;
    }
    op = &w->ops[number % SIM_OPS_MAX];
    if (number >= w->ops_count || op->state == OP_REFUSED)
        sim_fail(w, "node %u: job %llu of op %u, which was refused", scan->node + 1,
                 (unsigned long long) seq, number);
    else if (op->state == OP_ACKED && seq - op->job_seq > op->more_jobs)
        sim_fail(w, "node %u: op %u was answered job %llu but made job %llu too", scan->node + 1,
                 number, (unsigned long long) op->job_seq, (unsigned long long) seq);
    else if (scan->jobs_of_op[number]++ > 0 && !op->item.on_each)
        sim_fail(w, "node %u: op %u made more than one job (keyed=%d)", scan->node + 1, number,
                 (int) op->keyed);
    else if (rec->state < S_COMPLETED &&
             !checker_in_vain(w, replica_fsm(w->nodes[scan->node].replica), seq))
        sim_fail(w, "node %u: job %llu never ended, state %d attempt %u", scan->node + 1,
                 (unsigned long long) seq, (int) rec->state, rec->attempt);
    else if (rec->lost_attempts >
             (op->item.max_attempts ? op->item.max_attempts : rec->max_attempts)) /* J15 */
        sim_fail(w, "node %u: job %llu lost %llu attempts of %u", scan->node + 1,
                 (unsigned long long) seq, (unsigned long long) rec->lost_attempts,
                 op->item.max_attempts);
    else if (!g || g->state != (int) rec->state || !result_kept(g, rec))
        sim_fail(w,
                 "node %u: job %llu ends in state %d with token %llu; told were state %d, and "
                 "to a worker outcome %d with token %llu",
                 scan->node + 1, (unsigned long long) seq, (int) rec->state,
                 (unsigned long long) rec->fencing_token, g ? g->state : 0,
                 g ? g->result_outcome : 0, (unsigned long long) (g ? g->result_token : 0));
    return w->failed;
}

/* J1 and J3: an acknowledged submit is there, once; an unknown one is 0 or 1 job; a refused one
 * none. */
static void check_jobs_on(struct world *w, struct sim_node *n) {
    struct fsm *f = replica_fsm(n->replica);
    struct job_scan scan = {.w = w, .node = n->slot};

    if (fsm_scan_jobs(f, 1, true, &w->arena, each_job, &scan) < 0)
        sim_fail(w, "node %u: its jobs cannot be read", n->slot + 1);
    for (unsigned i = 0; i < w->ops_count && !w->failed; i++)
        if (w->ops[i].state == OP_ACKED && scan.jobs_of_op[i] != 1 + w->ops[i].more_jobs &&
            !fsm_was_removed(f, w->ops[i].job_seq)) /* the model knows whether it may be gone */
            sim_fail(w, "node %u: acknowledged job %llu of op %u is missing", n->slot + 1,
                     (unsigned long long) w->ops[i].job_seq, i);
    if (atlas_state_intact(n))
        fsm_check_invariants(f);
}

void checker_final(struct world *w) {
    const struct sim_node *first = NULL;

    for (unsigned i = 0; i < w->nodes_count && !w->failed; i++) {
        uint8_t a[16], b[16];

        if (!sim_world_counts(w, &w->nodes[i]))
            continue;
        first = first ? first : &w->nodes[i];
        fsm_digest(replica_fsm(first->replica), a);
        fsm_digest(replica_fsm(w->nodes[i].replica), b);
        if (replica_applied(w->nodes[i].replica) != replica_applied(first->replica) ||
            memcmp(a, b, sizeof(a)) != 0)
            sim_fail(w, "node %u did not come to the state of node %u", i + 1, first->slot + 1);
        check_jobs_on(w, &w->nodes[i]);
        checker_schedules_final(w, &w->nodes[i]);
        checker_model_final(w, &w->nodes[i]);
        checker_audit_final(w, &w->nodes[i]);
        sim_notices_final(w, &w->nodes[i]);
    }
    checker_members_final(w);
    checker_model_end(w);
}
