/* The circuit breaker of a queue. ADR-0068 explains the rules.
 *
 * A circuit counts the consecutive failed attempts of one lane, and exists only while that count is
 * not zero. It keeps its lane in memory. A circuit opens when the count reaches the queue's
 * threshold. Its jobs then start one at a time, as probes, with a cooldown after each failure. Only
 * the results of probes affect an open circuit, because attempts that started earlier show nothing
 * about the recovery. Thread: the loop. */
#include "core/fsm/notify/notify_shared.h"
#include "core/fsm/queues/queues_internal.h"
#include "core/fsm/store.h"

#include <errno.h>
#include <stdlib.h>

#define CIRCUIT_OF(n) CONTAINER_OF(n, struct fsm_circuit, by_age)

/* ---- records --------------------------------------------------------------------------------- */

static struct record_circuit record_of(const struct fsm_circuit *c) {
    return (struct record_circuit){.queue = slice_of_text(c->lane->queue->name),
                                   .limit_key = slice_of_text(c->lane->key ? c->lane->key : ""),
                                   .failures = c->failures,
                                   .last_job = c->by_age.tie,
                                   .last_index = (uint64_t) c->by_age.at,
                                   .opened_index = c->opened_index,
                                   .opened_at_ms = c->opened_at_ms,
                                   .probe_ms = c->probe_ms};
}

static struct slice key_of(const struct record_circuit *rec, uint8_t out[RECORD_KEY_BYTES_MAX]) {
    return queues_lane_record_key(CIRCUITS_KEY, rec->queue, rec->limit_key, out);
}

static int put(struct fsm *f, const struct fsm_circuit *c) {
    const struct record_circuit rec = record_of(c);
    uint8_t key[RECORD_KEY_BYTES_MAX];

    return store_write_flat(f, key_of(&rec, key), &record_shape_circuit, &rec);
}

/* ---- memory ---------------------------------------------------------------------------------- */

/* Records that job @seq failed in entry @index. The pair is unique, because a job has one lane. */
static void enter(struct fsm *f, struct fsm_circuit *c, uint64_t index, uint64_t seq) {
    c->by_age.at = (int64_t) index;
    c->by_age.tie = seq;
    order_insert(&f->circuits.by_age, &c->by_age);
    f->circuits.count++;
}

static void leave(struct fsm *f, struct fsm_circuit *c) {
    order_remove(&f->circuits.by_age, &c->by_age);
    f->circuits.count--;
}

static struct fsm_circuit *circuit_new(struct fsm_lane *l) {
    l->circuit = calloc(1, sizeof(*l->circuit));
    if (l->circuit)
        l->circuit->lane = l;
    return l->circuit;
}

/* Deletes @c, and its lane if that has no jobs. */
static int forget(struct fsm *f, struct fsm_circuit *c) {
    const struct record_circuit rec = record_of(c);
    struct fsm_lane *l = c->lane;
    uint8_t key[RECORD_KEY_BYTES_MAX];
    int r = store_remove(f, key_of(&rec, key));

    if (r < 0)
        return r;
    leave(f, c);
    ready_queues_end_cooldown(f, c);
    l->queue->open_circuits -= c->opened_index != 0;
    f->output.jobs_released = f->output.jobs_released || c->opened_index != 0;
    l->circuit = NULL;
    free(c);
    ready_queues_refresh_lane(f, l);
    queues_drop_idle_lane(l);
    return 0;
}

int circuits_reset(struct fsm *f, const struct fsm_queue *q) {
    struct order_node *next;
    int r = 0;

    for (struct order_node *n = f->circuits.by_age.first; r == 0 && n; n = next) {
        next = order_next(n);
        if (CIRCUIT_OF(n)->lane->queue == q)
            r = forget(f, CIRCUIT_OF(n));
    }
    return r;
}

int circuits_load(struct fsm *f, struct slice key, struct slice value) {
    uint8_t expected[RECORD_KEY_BYTES_MAX];
    const struct order_node *same;
    struct record_circuit rec;
    struct fsm_circuit *c;
    struct fsm_queue *q;
    struct fsm_lane *l;
    size_t at;

    if (record_decode(&record_shape_circuit, value, &rec, &at) < 0)
        return ERR_CORRUPT;
    q = rec.queue.len > 0 ? bytesmap_get(&f->queues, rec.queue) : NULL;
    same = order_behind(&f->circuits.by_age, (int64_t) rec.last_index, rec.last_job - 1);
    if (!q || q->limits.breaker_failures == 0 || rec.failures == 0 || rec.last_job == 0 ||
        rec.last_index > f->applied_index || rec.opened_index > rec.last_index ||
        rec.probe_ms < 0 || (rec.opened_index == 0) != (rec.probe_ms == 0) ||
        text_cut(rec.limit_key, FSM_LIMIT_KEY_BYTES_MAX).len != rec.limit_key.len ||
        !slice_equal(key, key_of(&rec, expected)) ||
        (same && same->at == (int64_t) rec.last_index && same->tie == rec.last_job))
        return ERR_CORRUPT;
    l = queues_lane_of(f, q, rec.limit_key);
    c = l ? circuit_new(l) : NULL;
    if (!c)
        return -ENOMEM;
    c->failures = rec.failures;
    c->opened_index = rec.opened_index;
    c->opened_at_ms = rec.opened_at_ms;
    c->probe_ms = rec.probe_ms;
    q->open_circuits += c->opened_index != 0;
    enter(f, c, rec.last_index, rec.last_job);
    return 0;
}

bool circuits_match(const struct fsm *f, _unused_ struct slice key, struct slice value) {
    struct record_circuit rec, own;
    const struct order_node *n;

    if (record_decode(&record_shape_circuit, value, &rec, NULL) < 0)
        return false;
    n = order_behind(&f->circuits.by_age, (int64_t) rec.last_index, rec.last_job - 1);
    if (!n)
        return false;
    own = record_of(CONTAINER_OF((struct order_node *) (uintptr_t) n, struct fsm_circuit, by_age));
    return slice_equal(own.queue, rec.queue) && slice_equal(own.limit_key, rec.limit_key) &&
           own.failures == rec.failures && own.last_job == rec.last_job &&
           own.last_index == rec.last_index && own.opened_index == rec.opened_index &&
           own.opened_at_ms == rec.opened_at_ms && own.probe_ms == rec.probe_ms;
}

/* ---- the results of attempts ----------------------------------------------------------------- */

/* Sends @event for @c. @rec and @report describe the attempt that opened or closed it. */
static int notify(struct fsm *f, struct apply *a, const struct fsm_circuit *c,
                  enum fsm_notice_event event, const struct item_update *report,
                  const struct record_job *rec) {
    const struct record_circuit own = record_of(c);
    struct record_notice x = {.circuit = true,
                              .queue = own.queue,
                              .limit_key = own.limit_key,
                              .failures = c->failures,
                              .broken_since_ms = c->opened_at_ms};
    struct notify_rule rule;
    int r;

    if (!f->notify.first)
        return 0;
    if (event == FSM_NOTICE_BROKEN) {
        x.job_seq = report->job_seq;
        x.attempt = rec->attempt;
        x.worker = rec->worker_id;
        x.failure_reason = rec->failure_reason;
        x.exit_code = report->exit_code;
        x.term_signal = report->term_signal;
        x.message = text_cut(report->message, FSM_MESSAGE_BYTES_MAX);
        x.output = report->output_tail;
    }
    r = notices_rule(f, a, x.queue, (struct slice){0}, &rule);
    if (r < 0)
        return r;
    x.event = notices_pick(&rule, 1U << event);
    r = notices_send(f, a, &rule, &x);
    return MIN(r, 0);
}

static int count_failure(struct fsm *f, struct apply *a, struct fsm_lane *l,
                         const struct item_update *report, const struct record_job *rec) {
    const struct fsm_queue_limits *limits = &l->queue->limits;
    struct fsm_circuit *c = l->circuit;
    int r = 0;

    if (c)
        leave(f, c);
    else if (f->circuits.count >= FSM_CIRCUITS_MAX)
        r = forget(f, CIRCUIT_OF(f->circuits.by_age.first));
    if (r < 0)
        return r;
    c = c ? c : circuit_new(l);
    if (!c)
        return -ENOMEM;
    enter(f, c, a->index, report->job_seq);
    c->failures++;
    if (c->opened_index == 0 && c->failures >= limits->breaker_failures) {
        c->opened_index = a->index;
        c->opened_at_ms = a->now_ms;
        l->queue->open_circuits++;
        r = notify(f, a, c, FSM_NOTICE_BROKEN, report, rec);
    }
    if (c->opened_index != 0)
        c->probe_ms = MAX(a->now_ms - f->clock_steps_ms + limits->breaker_cooldown_ms, (int64_t) 1);
    ready_queues_end_cooldown(f, c);
    ready_queues_refresh_lane(f, l);
    return r < 0 ? r : put(f, c);
}

int circuits_note(struct fsm *f, struct apply *a, struct fsm_job *j,
                  const struct item_update *report, struct record_job *rec, bool failed) {
    struct fsm_lane *l = j->lane;
    bool probe = fsm_circuit_is_probe(j);
    int r = 0;

    if (l->queue->limits.breaker_failures == 0 || (fsm_circuit_open(l) && !probe))
        return 0;
    if (failed && probe) {
        rec->probed_ms = MAX(a->now_ms - f->clock_steps_ms, (int64_t) 1);
        j->line.at = MAX(j->line.at, rec->probed_ms);
    }
    if (failed)
        return count_failure(f, a, l, report, rec);
    if (probe)
        r = notify(f, a, l->circuit, FSM_NOTICE_FIXED, report, rec);
    return r == 0 && l->circuit ? forget(f, l->circuit) : r;
}

/* ---- queries --------------------------------------------------------------------------------- */

/* Inserts @l into @ret, which is sorted by key and keeps the first @max. */
static void insert_sorted(const struct fsm_lane *l, const struct fsm_lane **ret, size_t *count,
                          size_t max) {
    size_t at = *count;

    while (at > 0 && ret[at - 1]->key && strcmp(ret[at - 1]->key, l->key) > 0)
        at--;
    if (at == max)
        return;
    *count = MIN(*count + 1, max);
    for (size_t i = *count - 1; i > at; i--)
        ret[i] = ret[i - 1];
    ret[at] = l;
}

size_t fsm_circuits_list(const struct fsm_queue *q, const struct fsm_lane **ret, size_t max) {
    const struct bytesmap_slot *x;
    size_t count = 0;

    ASSERT(max > 0);
    if (fsm_circuit_open(&q->plain))
        ret[count++] = &q->plain;
    for (size_t pos = 0; count < q->open_circuits && (x = bytesmap_next(&q->keys, &pos));)
        if (fsm_circuit_open(x->value))
            insert_sorted(x->value, ret, &count, max);
    return count;
}

bool fsm_circuit_is_probe(const struct fsm_job *j) {
    return fsm_circuit_open(j->lane) && j->fencing_token > j->lane->circuit->opened_index;
}
