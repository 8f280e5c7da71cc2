/* Collects the assignments and kills for a poll's response. See polls.h. Thread: the loop. */
#include "core/controllers/workers/poll_internal.h"

#include "base/patterns.h"
#include "core/controllers/workers/inputs.h"
#include "core/controllers/workers/param_types.h"
#include "core/controllers/workers/run_fields.h"
#include "core/fsm/record.h"
#include "lib/job/job_id.h"

#include "chronos/generated/schema_limits.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

/* A response ends with the assignment that reaches either limit. */
#define ASSIGNMENTS_MAX 1000
#define INPUT_BYTES_MAX (1UL << 20)
#define RETURNS_MAX 250 /* proposals at a time */
#define SLACK_NS_MAX (250 * NS_PER_MS)

uint64_t poll_slack_ns(const struct replica *r) {
    return MIN(replica_settings(r)->worker_heartbeat_ns / 4, SLACK_NS_MAX);
}

/* Returns @s as a string in @arena, or NULL if out of memory. */
static char *text_of(struct arena *arena, struct slice s) {
    char *text;

    if (s.len == 0)
        return (char *) (uintptr_t) protobuf_c_empty_string;
    text = arena_alloc(arena, s.len + 1);
    if (text)
        *(char *) mempcpy(text, s.data, s.len) = '\0';
    return text;
}

static Chronos__V1__AttemptRef *ref_of(struct arena *arena, const struct fsm_job *j) {
    Chronos__V1__AttemptRef *ref = arena_alloc(arena, sizeof(*ref) + JOB_ID_BYTES_MAX);

    if (!ref)
        return NULL;
    chronos__v1__attempt_ref__init(ref);
    ref->job_id = (char *) (ref + 1);
    job_id_format(j->seq, ref->job_id);
    ref->attempt = j->attempt;
    ref->fencing_token = j->fencing_token;
    return ref;
}

/* Decodes the parameters of @run into @a. Returns 0 or -ENOMEM. */
static int decode_params(const struct run_fields *run, struct arena *arena,
                         Chronos__V1__TaskAssignment *a) {
    if (run->params_count > 0 &&
        !(a->params = arena_alloc(arena, run->params_count * sizeof(void *))))
        return -ENOMEM;
    for (size_t i = 0; i < run->params_count; i++) {
        ProtobufCMessage *m =
            protobuf_c_message_unpack(&chronos__v1__task_assignment__params_entry__descriptor,
                                      arena_pb(arena), run->params[i].len, run->params[i].data);

        if (!m)
            return -ENOMEM;
        a->params[a->n_params++] = (Chronos__V1__TaskAssignment__ParamsEntry *) m;
    }
    return 0;
}

/* Decodes the labels of the encoded JobSpec @spec into @a, and adds their size to *@bytes. Returns
 * 0 or -ENOMEM. */
static int decode_labels(struct slice spec, struct arena *arena, Chronos__V1__TaskAssignment *a,
                         size_t *bytes) {
    struct wire_reader fields = wire_reader_of(spec);
    struct slice label;

    while (a->n_labels < SCHEMA_JOB_SPEC_LABELS_ITEMS_MAX &&
           wire_next_bytes(&fields, FIELD_JOB_SPEC_LABELS, &label) == 0) {
        ProtobufCMessage *m;

        if (!a->labels)
            a->labels = arena_alloc(arena, SCHEMA_JOB_SPEC_LABELS_ITEMS_MAX * sizeof(*a->labels));
        m = protobuf_c_message_unpack(&chronos__v1__task_assignment__labels_entry__descriptor,
                                      arena_pb(arena), label.len, label.data);
        if (!m || !a->labels)
            return -ENOMEM;
        a->labels[a->n_labels++] = (Chronos__V1__TaskAssignment__LabelsEntry *) m;
        *bytes += label.len;
    }
    return 0;
}

/* Decodes the checkpoint of the job @seq into @a, and adds its size to *@bytes. Returns 0 or a
 * negative error. */
static int decode_checkpoint(struct poll *p, uint64_t seq, const struct record_job *rec,
                             Chronos__V1__TaskAssignment *a, size_t *bytes) {
    struct slice saved;
    int r = fsm_read_checkpoint(replica_fsm(p->replica), seq, rec, &p->arena, &saved);

    if (r < 0 || saved.len == 0)
        return r;
    *bytes += saved.len;
    a->checkpoint = chronos__v1__checkpoint__unpack(arena_pb(&p->arena), saved.len, saved.data);
    return a->checkpoint ? 0 : -ENOMEM;
}

/* Sets the fields from which a worker knows whether a failure of the attempt is final. */
static void set_retry(const struct fsm *f, struct wall now, uint64_t seq,
                      const struct record_job *rec, Chronos__V1__TaskAssignment *a) {
    const int64_t now_ms = now.ms - fsm_clock_steps_ms(f);

    a->failures = rec->failures;
    a->at_most_once = rec->max_attempts == 1;
    a->retry_delay_ms = fsm_retry_delay_ms(seq, rec);
    if (rec->end_by_ms != 0) /* it is negative if the timeout has expired */
        a->ends_in_ms = rec->end_by_ms > now_ms ? rec->end_by_ms - now_ms : 1;
}

/* Returns TaskAssignment.start_by_ms. It uses the time of the log, which the clock of a follower
 * cannot distort. */
static int64_t start_by_ms(const struct poll *p, const struct record_job *rec) {
    const struct fsm *f = replica_fsm(p->replica);
    const int64_t left_ms = rec->late_start_ms - (fsm_last_now_ms(f) - fsm_clock_steps_ms(f));
    const uint64_t waited_ns = mono_diff_ns(replica_iteration_at(p->replica), p->started);

    return MAX(left_ms + (int64_t) (waited_ns / NS_PER_MS), (int64_t) 1);
}

/* Adds the assignment of @j, and the size of its data to *@bytes. If its inputs are too large, or
 * the worker's scope has shrunk since the assignment, it proposes the end of the attempt instead,
 * and sets *@bytes so that the response ends there. */
static int add_assignment(struct poll *p, const struct fsm_job *j, struct wall now, size_t *bytes) {
    struct arena *arena = &p->arena;
    Chronos__V1__TaskAssignment *a = arena_alloc(arena, sizeof(*a));
    struct record_job_spec spec;
    struct record_task task;
    struct record_job rec;
    struct run_fields run;
    struct inputs inputs;
    int64_t lost_after_ms;
    bool is_allowed;
    int r = a ? fsm_read_job_flat(replica_fsm(p->replica), j->seq, arena, &rec) : -ENOMEM;

    if (r != 0)
        return r < 0 ? r : ERR_CORRUPT;
    spec = fsm_job_spec(&rec);
    if (!spec.task.data || record_decode(&record_shape_task, spec.task, &task, NULL) < 0)
        return ERR_CORRUPT;
    p->is_late |= fsm_task_is_late(replica_fsm(p->replica), &rec, now.ms);
    p->repeats |= now.ms - rec.started_at_ms >=
                  (int64_t) (replica_settings(p->replica)->worker_heartbeat_ns / 2 / NS_PER_MS);
    chronos__v1__task_assignment__init(a);
    a->attempt = ref_of(arena, j);
    r = a->attempt ? inputs_build(replica_fsm(p->replica), &rec,
                                  p->reads_results ? INPUTS_PAGED : INPUTS_WHOLE, arena, &inputs)
                   : -ENOMEM;
    if (r < 0)
        return r;
    is_allowed = patterns_within(j->lane->queue->name, p->o.scope);
    if (!is_allowed || inputs.error[0] != '\0') {
        *bytes = INPUT_BYTES_MAX;
        return poll_propose_not_started(p, a->attempt, is_allowed ? inputs.error : NULL);
    }
    a->inputs = inputs.json;
    a->upstream_failures = inputs.failures;
    a->paged_results = inputs.paged;
    a->n_paged_results = inputs.paged_count;
    a->task = text_of(arena, task.name);
    a->input = text_of(arena, task.input.len > 0 ? task.input : rec.item);
    a->item = text_of(arena, rec.item);
    a->position = rec.position;
    a->awaits_receipt = rec.awaits_receipt;
    a->start_by_ms = rec.late_start_ms != 0 ? start_by_ms(p, &rec) : 0;
    if (rec.member_of > 0 && (a->member_of = arena_alloc(arena, JOB_ID_BYTES_MAX)))
        job_id_format(rec.member_of, a->member_of);
    if (record_job_origin(j->seq, &rec) != j->seq &&
        (a->origin_id = arena_alloc(arena, JOB_ID_BYTES_MAX)))
        job_id_format(record_job_origin(j->seq, &rec), a->origin_id);
    a->queue = text_of(arena, rec.queue);
    a->run_timeout_ms =
        spec.run_timeout_ms != 0 ? spec.run_timeout_ms : SCHEMA_JOB_SPEC_RUN_TIMEOUT_MS_DEFAULT;
    a->kill_grace_ms =
        spec.kill_grace_ms != 0 ? spec.kill_grace_ms : SCHEMA_JOB_SPEC_KILL_GRACE_MS_DEFAULT;
    lost_after_ms = fsm_job_stop_after_ms(j, &rec);
    a->lost_after_ms =
        lost_after_ms > 0
            ? MAX(lost_after_ms - (int64_t) (poll_slack_ns(p->replica) / NS_PER_MS), 1)
            : lost_after_ms;
    set_retry(replica_fsm(p->replica), now, j->seq, &rec, a);
    a->schedule = text_of(arena, rec.schedule);
    a->tick_ms = rec.tick_s * 1000;
    a->last_completed_tick_ms = rec.last_completed_s * 1000;
    a->traceparent = text_of(arena, rec.traceparent);
    a->tracestate = text_of(arena, rec.tracestate);
    a->step = text_of(arena, rec.step);
    if (!a->task || !a->input || !a->queue || !a->schedule || !a->traceparent || !a->tracestate ||
        !a->item || !a->member_of || !a->origin_id || !a->step ||
        run_fields_build(&rec, arena, &run) < 0 || decode_params(&run, arena, a) < 0 ||
        decode_labels(rec.spec, arena, a, bytes) < 0)
        return -ENOMEM;
    r = param_types_add(replica_fsm(p->replica), &rec, arena, a);
    if (r == 0 && rec.checkpoint_bytes > 0)
        r = decode_checkpoint(p, j->seq, &rec, a, bytes);
    if (r < 0)
        return r;
    a->run_id = run.run_id;
    /* The rate of a key allows for a late start only if apply knows that the job is prefetched. */
    p->response.no_prefetch |=
        (j->lane->key && j->lane->queue->limits.key_rate_starts > 0 && !j->worker->concurrency) ||
        fsm_task_loss_counts(&rec);
    p->response.assignments[p->response.n_assignments++] = a;
    *bytes += 2 * rec.item.len + task.input.len + strlen(inputs.json) + strlen(inputs.failures) +
              rec.params.len + inputs.cost_bytes;
    return 0;
}

static int compare_positions(const void *a, const void *b) {
    const struct fsm_job *x = *(const struct fsm_job *const *) a;
    const struct fsm_job *y = *(const struct fsm_job *const *) b;

    if (x->fencing_token != y->fencing_token)
        return x->fencing_token < y->fencing_token ? -1 : 1;
    return x->seq < y->seq ? -1 : x->seq > y->seq;
}

/* Adds the @count assignments that the worker has not received, as far as they fit. If some do not,
 * moves @next back to the first of those. */
static int add_assignments(struct poll *p, const struct fsm_worker *w, size_t count,
                           struct poll_cursor *next) {
    const struct fsm_job **jobs = arena_alloc(&p->arena, count * sizeof(*jobs));
    const struct wall now = replica_wall(p->replica);
    size_t n = 0, bytes = 0;
    int r = 0;

    p->response.assignments = arena_alloc(&p->arena, count * sizeof(*p->response.assignments));
    if (!jobs || !p->response.assignments)
        return -ENOMEM;
    for (const struct fsm_job *j = w->first_job; j; j = j->worker_next)
        if (poll_cursor_misses(&p->cursor, j))
            jobs[n++] = j;
    qsort(jobs, count, sizeof(*jobs), compare_positions);
    for (n = 0; r == 0 && n < count && n < ASSIGNMENTS_MAX && bytes < INPUT_BYTES_MAX; n++)
        r = add_assignment(p, jobs[n], now, &bytes);
    p->assigned_bytes = bytes;
    if (n < count) {
        next->token = jobs[n]->fencing_token;
        next->seq = jobs[n]->seq;
    }
    return r;
}

static int add_kill(struct poll *p, Chronos__V1__AttemptRef *ref, bool cancelled, bool now) {
    Chronos__V1__NodeKill *kill = arena_alloc(&p->arena, sizeof(*kill));

    if (!kill || !ref)
        return -ENOMEM;
    chronos__v1__node_kill__init(kill);
    kill->attempt = ref;
    kill->cancelled = cancelled;
    kill->now = now;
    p->response.kill[p->response.n_kill++] = kill;
    return 0;
}

/* Adds the attempts that were asked to stop since the cursor, and that the worker has received by
 * the position @next. */
static int add_cancelled(struct poll *p, const struct fsm_worker *w,
                         const struct poll_cursor *next) {
    int r = 0;

    for (const struct fsm_job *j = w->first_job; j && r == 0; j = j->worker_next) {
        struct record_job rec;

        if (!j->cancel_requested || poll_cursor_misses(next, j))
            continue;
        r = fsm_read_job_flat(replica_fsm(p->replica), j->seq, &p->arena, &rec);
        if (r == 0 && rec.updated_index >= p->cursor.token)
            r = add_kill(p, ref_of(&p->arena, j), /* cancelled= */ true, j->kill);
    }
    return r > 0 ? ERR_CORRUPT : r;
}

/* Returns true if the listed attempt @a has ended. A node that has not applied its assignment yet
 * cannot tell. */
static bool is_stale(const struct poll *p, const struct fsm_worker *w,
                     const struct poll_attempt *a) {
    const struct fsm *f = replica_fsm(p->replica);
    const struct fsm_job *j = fsm_job_find(f, a->seq);

    return a->ref.fencing_token <= fsm_applied_index(f) &&
           (!j || j->worker != w || j->fencing_token != a->ref.fencing_token);
}

/* A node that lags behind the cursor must not undo what the worker has learned from another node.
 */
bool poll_misses_drain(const struct poll *p, const struct fsm_worker *w) {
    const struct fsm *f = replica_fsm(p->replica);

    return w->draining != p->cursor.drained && fsm_applied_index(f) + 1 >= p->cursor.token;
}

/* Returns true if the worker runs an attempt that its cursor does not cover. It has then used
 * several responses for one cursor, so its cursors prove nothing. */
static bool runs_ahead_of_cursor(const struct poll *p) {
    for (size_t i = 0; i < p->running_count; i++)
        if (poll_cursor_is_before(&p->cursor, p->running[i].ref.fencing_token, p->running[i].seq))
            return true;
    return false;
}

/* Returns 1 if the worker would have lost @j by now, had it been unreachable since the assignment.
 * Otherwise returns 0 or a negative error. */
static int is_overdue(struct poll *p, const struct fsm_job *j) {
    int64_t wait_ms = fsm_job_lost_after_ms(j);
    struct record_job rec;
    int r = fsm_read_job_flat(replica_fsm(p->replica), j->seq, &p->arena, &rec);

    if (r != 0)
        return r < 0 ? r : ERR_CORRUPT;
    if (wait_ms == 0 || rec.awaits_receipt)
        wait_ms = (int64_t) (replica_settings(p->replica)->worker_lease_ns / NS_PER_MS);
    return wait_ms > 0 && replica_wall(p->replica).ms - rec.started_at_ms >= wait_ms;
}

/* Sets cursor.return_before if the stalled worker is to return some of the assignments that it has
 * missed. Returns 0 or a negative error. */
static int offer_return(struct poll *p, const struct fsm_worker *w) {
    const struct fsm *f = replica_fsm(p->replica);
    uint64_t first = UINT64_MAX, end = fsm_applied_index(f) + 1;

    if (runs_ahead_of_cursor(p))
        return 0;
    for (const struct fsm_job *j = w->first_job; j; j = j->worker_next) {
        int r;

        if (!poll_cursor_misses(&p->cursor, j))
            continue;
        r = p->returns_assignments ? 1 : is_overdue(p, j);
        if (r < 0)
            return r;
        first = MIN(first, j->fencing_token);
        if (r == 0)
            end = MIN(end, j->fencing_token);
    }
    if (first < end)
        p->cursor.return_before = end;
    return 0;
}

/* Proposes to requeue assignments that the cursor returns, and clears cursor.return_before once
 * none is left. Returns 0 or a negative error. */
static int return_assignments(struct poll *p, const struct fsm_worker *w) {
    int r = 0;

    if (runs_ahead_of_cursor(p))
        p->cursor.return_before = 0;
    if (fsm_applied_index(replica_fsm(p->replica)) + 1 < p->cursor.return_before)
        return 0; /* this node may not know all of them yet */
    for (const struct fsm_job *j = w->first_job; j && r == 0 && p->proposals < RETURNS_MAX;
         j = j->worker_next) {
        Chronos__V1__AttemptRef *ref;

        if (!poll_cursor_misses(&p->cursor, j) || j->fencing_token >= p->cursor.return_before)
            continue;
        ref = ref_of(&p->arena, j);
        r = ref ? poll_propose_not_started(p, ref, NULL) : -ENOMEM;
    }
    if (p->proposals == 0 && p->failure == REPLICA_OK)
        p->cursor.return_before = 0;
    return r;
}

int poll_collect(struct poll *p, const struct fsm_worker *w) {
    uint64_t applied = fsm_applied_index(replica_fsm(p->replica));
    size_t missed = 0, kills = 0;
    int r = p->cursor.return_before != 0 ? return_assignments(p, w) : 0;
    struct poll_cursor next = p->cursor;

    if (r < 0 || p->cursor.return_before != 0)
        return r;
    p->response.index = applied; /* later entries can be applied while a proposal is pending */
    if (applied >= next.token) { /* otherwise this node lags behind the worker */
        next.token = applied + 1;
        next.seq = 0;
    }
    for (const struct fsm_job *j = w->first_job; j; j = j->worker_next) {
        missed += poll_cursor_misses(&p->cursor, j);
        kills += j->cancel_requested;
    }
    if (missed > 0 && p->is_stalled)
        r = offer_return(p, w);
    if (r < 0 || p->cursor.return_before != 0) {
        p->collected = r == 0; /* a response without assignments is small enough to arrive */
        return r;
    }
    for (size_t i = 0; i < p->running_count; i++)
        kills += is_stale(p, w, &p->running[i]);
    if (missed > 0)
        r = add_assignments(p, w, missed, &next);
    if (r == 0 && p->is_late && p->registration.late_token == 0) {
        p->registration.late_token = p->cursor.token;
        p->response.n_assignments = 0;
        return poll_propose_registration(p);
    }
    if (r == 0 && kills > 0) {
        p->response.kill = arena_alloc(&p->arena, kills * sizeof(*p->response.kill));
        r = p->response.kill ? add_cancelled(p, w, &next) : -ENOMEM;
    }
    for (size_t i = 0; r == 0 && kills > 0 && i < p->running_count; i++)
        if (is_stale(p, w, &p->running[i]))
            r = add_kill(p, &p->running[i].ref, /* cancelled= */ false, /* now= */ true);
    if (poll_misses_drain(p, w))
        next.drained = w->draining;
    p->collected = missed + p->response.n_kill > 0 || next.drained != p->cursor.drained;
    if (p->collected)
        p->cursor = next;
    return r;
}
