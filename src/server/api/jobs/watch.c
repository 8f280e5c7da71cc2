/* WatchJobs: the replica's event ring as a stream.
 *
 * What it is: each watch holds a cursor, the index up to which its client has been sent everything
 * that it asked for. New events, or a queue that has room again, move it forward. A watch keeps no
 * copy of any event, so a slow client costs one stream queue and nothing more; when the ring has
 * moved past its cursor it gets OUT_OF_RANGE instead of a silent gap. Invariants: indices are never
 * split between messages and never sent twice on one stream.
 * Thread: the loop's. */
#include "server/api/api_impl.h"

#include "server/api/access/access.h"
#include "server/api/jobs/convert.h"
#include "server/api/slots.h"
#include "base/chain.h"
#include "lib/job/job_id.h"
#include "lib/codec/wire.h"
#include "base/array.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#define WATCH_EVENTS_PER_MESSAGE 512
#define WATCH_SCOPED_EVENTS_PER_MESSAGE 16 /* the job of each event is read, up to 1 MiB */
/* Fields of WatchJobsResponse, and the room for a tag with a number or length. */
#define RESPONSE_INDEX 1
#define RESPONSE_EVENTS 2
#define FIELD_HEAD_BYTES_MAX 11

/*           barrier needed            barrier answered
 * (new) ------> WAITING ---------------> OPEN ------queue full-----> BLOCKED
 *   |                                    ^  ^ |                        |
 *   +----------- no barrier -------------+  +-|-----on_writable--------+
 *                                             +--ring moved on, stop--> ENDED --on_gone--> freed
 */
enum watch_state { WATCH_WAITING, WATCH_OPEN, WATCH_BLOCKED, WATCH_ENDED };

struct api_watch {
    struct api *api;
    struct api_call *call;
    enum watch_state state;
    uint64_t cursor;
    struct mono last_write;
    uint64_t *seqs; /* owned, sorted: the jobs wanted; NULL = all */
    size_t seqs_count;
    uint64_t *queues; /* owned, sorted: fsm_queue_hash() of the queues wanted; NULL = all */
    size_t queues_count;
    struct api_watch *prev, *next;
};

static const uint8_t watch_edges[] = {
    [WATCH_WAITING] = 1u << WATCH_OPEN | 1u << WATCH_ENDED,
    [WATCH_OPEN] = 1u << WATCH_BLOCKED | 1u << WATCH_ENDED,
    [WATCH_BLOCKED] = 1u << WATCH_OPEN | 1u << WATCH_ENDED,
    [WATCH_ENDED] = 0,
};

static void watch_set_state(struct api_watch *w, enum watch_state to) {
    ASSERT((size_t) w->state < ARRAY_LEN(watch_edges));
    ASSERT(watch_edges[w->state] >> to & 1u);
    w->state = to;
}

static void watch_free(struct api_watch *w) {
    struct api *a = w->api;

    if (a->watch_next == w)
        a->watch_next = w->next;
    CHAIN_REMOVE(a->watches, w);
    if (!a->watches && a->watch_scan.queued)
        scan_remove(a, &a->watch_scan);
    ASSERT(a->watches_count > 0);
    a->watches_count--;
    free(w->seqs);
    free(w->queues);
    free(w);
    api_tick_update(a);
}

/* ---- sending --------------------------------------------------------------------------------- */

static bool is_wanted(uint64_t value, const uint64_t *wanted, size_t count) {
    return !wanted || bsearch(&value, wanted, count, sizeof(value), array_compare_u64) != NULL;
}

static bool wants(const struct api_watch *w, const struct fsm_event *e) {
    return is_wanted(e->job_seq, w->seqs, w->seqs_count) &&
           is_wanted(e->queue_hash, w->queues, w->queues_count);
}

static void end_out_of_range(struct api_watch *w, uint64_t oldest) {
    watch_set_state(w, WATCH_ENDED);
    api_fail(w->call, RPC_OUT_OF_RANGE,
             "after_index: this node no longer keeps the events after %" PRIu64
             "; the oldest usable index is %" PRIu64
             ". List the jobs again and watch from the index of that response",
             w->cursor, oldest);
}

/* NULL without memory. */
static struct bytes *encode_response(uint64_t index, struct slice events) {
    struct bytes *b = bytes_new(1 + wire_varint_bytes(index) + events.len);
    uint8_t *at;

    if (!b)
        return NULL;
    b->data[0] = RESPONSE_INDEX << 3 | WIRE_VARINT;
    at = wire_put_varint(b->data + 1, index);
    if (events.len > 0)
        memcpy(at, events.data, events.len);
    return b;
}

/* Write one message. Moves to BLOCKED when the queue is full, to ENDED without memory. */
static void send_message(struct api_watch *w, struct slice events) {
    _cleanup_(bytes_unrefp) struct bytes *b = encode_response(w->cursor, events);
    int r = b ? api_write_encoded(w->call, b) : -ENOMEM;

    w->last_write = replica_now(w->api->replica);
    if (r < 0) {
        watch_set_state(w, WATCH_ENDED);
        api_fail_memory(w->call);
    } else if (r > 0) {
        watch_set_state(w, WATCH_BLOCKED);
    }
}

/* Encode what the client wants of @count events, as fields of a response. 0 or negative. */
static int pick(struct api_watch *w, const struct replica_event *events, size_t count,
                struct buf *out) {
    const struct fsm_token *token = access_token(w->call);

    for (size_t i = 0; i < count; i++) {
        const struct replica_event *e = &events[i];
        uint8_t room[CONVERT_EVENT_BYTES_MAX];
        struct slice event;
        int r;

        if (e->index <= w->cursor || !wants(w, &e->event) ||
            !access_sees_number(w->api, token, e->event.job_seq))
            continue;
        event = convert_event(e->index, e->at_ms, &e->event, room);
        r = buf_reserve(out, FIELD_HEAD_BYTES_MAX + event.len);
        if (r < 0)
            return r;
        out->len =
            (size_t) (wire_put_bytes(out->data + out->len, RESPONSE_EVENTS, event) - out->data);
    }
    return 0;
}

static void pump_all(struct api_scan *scan);

/* Lets pump_all() run as a long call. A request or a response that pumped a backlog itself would
 * give it two shares of one loop iteration. */
static void pump_later(struct api *a) {
    a->watch_scan.slice = pump_all;
    if (!a->watch_scan.queued)
        scan_queue(a, &a->watch_scan);
}

/* Sends everything new, as far as the queue takes it. If the time slice is over first, returns
 * false; pump_all() then continues in a later loop iteration. */
static bool pump(struct api_watch *w) {
    struct api *a = w->api;

    while (w->state == WATCH_OPEN) {
        const struct replica_event *events = NULL;
        _cleanup_(buf_done) struct buf picked = {.max = a->scratch.max_bytes};
        size_t most = access_is_scoped(access_token(w->call)) ? WATCH_SCOPED_EVENTS_PER_MESSAGE
                                                              : WATCH_EVENTS_PER_MESSAGE;
        size_t count = 0;
        uint64_t index = 0;
        int r;

        r = replica_events_read(a->replica, w->cursor, &events, most, &count, &index);
        if (r > 0) {
            end_out_of_range(w, index);
            break;
        }
        if (r < 0 || pick(w, events, count, &picked) < 0) {
            watch_set_state(w, WATCH_ENDED);
            api_fail_memory(w->call);
            break;
        }
        w->cursor = MAX(w->cursor, index);
        if (picked.len > 0)
            send_message(w, slice_of(picked.data, picked.len));
        if (count == 0)
            break;
        if (share_slice_is_over(a->o.shares)) {
            pump_later(a);
            return false;
        }
    }
    return true;
}

/* Serves the watches round-robin, until all are up to date or the time slice is over. */
static void pump_all(struct api_scan *scan) {
    struct api *a = CONTAINER_OF(scan, struct api, watch_scan);

    for (size_t n = a->watches_count; n > 0; n--) {
        struct api_watch *w = a->watch_next ? a->watch_next : a->watches;

        a->watch_next = w->next;
        if (!pump(w))
            return;
    }
}

void watch_on_events(struct api *a) {
    if (a->watches && !a->watch_scan.queued)
        pump_all(&a->watch_scan);
}

void watch_tick(struct api *a, struct mono now) {
    watch_on_events(a); /* entries without events move the cursor, too */
    for (struct api_watch *w = a->watches; w; w = w->next) {
        if (w->state == WATCH_OPEN &&
            mono_diff_ns(now, w->last_write) >= a->o.sign_of_life_ms * NS_PER_MS)
            send_message(w, slice_of(NULL, 0));
    }
}

static void watch_on_writable(struct api_call *call) {
    struct api_watch *w = call->data;

    if (!w || w->state != WATCH_BLOCKED)
        return;
    watch_set_state(w, WATCH_OPEN);
    pump_later(w->api);
}

/* ---- the call -------------------------------------------------------------------------------- */

static void open_at(struct api_watch *w, uint64_t cursor) {
    w->cursor = cursor;
    watch_set_state(w, WATCH_OPEN);
    if (cursor < replica_events_oldest(w->api->replica)) {
        end_out_of_range(w, replica_events_oldest(w->api->replica));
        return;
    }
    send_message(w,
                 slice_of(NULL, 0)); /* tells the client where it stands before anything happens */
    if (cursor < replica_applied(w->api->replica))
        pump_later(w->api);
}

static void on_barrier(void *arg, enum replica_status status, uint64_t index) {
    struct api_call *call = arg;
    struct api_watch *w;
    uint64_t applied;

    (void) index;
    if (!api_resume(call))
        return;
    w = call->data;
    applied = replica_applied(w->api->replica);
    if (status != REPLICA_OK) {
        watch_set_state(w, WATCH_ENDED);
        api_fail_status(call, STATUS_READ, status);
    } else if (w->cursor > applied) {
        watch_set_state(w, WATCH_ENDED);
        api_fail(w->call, RPC_OUT_OF_RANGE,
                 "after_index: %" PRIu64 " is beyond the cluster's index %" PRIu64, w->cursor,
                 applied);
    } else {
        open_at(w, w->cursor);
    }
}

static void start(struct api_watch *w, const Chronos__V1__WatchJobsRequest *req) {
    struct replica *replica = w->api->replica;
    int r;

    if (req->after_index == 0) {
        open_at(w, req->from_start ? replica_events_oldest(replica) : replica_applied(replica));
        return;
    }
    if (req->after_index <= replica_applied(replica)) {
        open_at(w, req->after_index);
        return;
    }
    /* Another node was ahead of this one. What the cluster has committed is applied here once the
     * barrier is passed; an index beyond that was never given to anybody. */
    w->cursor = req->after_index;
    r = replica_read(replica, w->call->deadline, on_barrier, api_wait(w->call));
    if (r == 0)
        return;
    watch_set_state(w, WATCH_ENDED);
    api_fail_unsent(w->call, STATUS_READ, r);
}

/* 0; 1 = the call was failed. */
static int take_ids(struct api_watch *w, const Chronos__V1__WatchJobsRequest *req) {
    if (req->n_job_ids == 0)
        return 0;
    w->seqs = calloc(req->n_job_ids, sizeof(*w->seqs));
    if (!w->seqs) {
        api_fail_memory(w->call);
        return 1;
    }
    for (size_t i = 0; i < req->n_job_ids; i++) {
        if (job_id_parse(req->job_ids[i], &w->seqs[i]) != 0) {
            api_fail(w->call, RPC_INVALID_ARGUMENT, "job_ids[%zu]: is not a job id", i);
            return 1;
        }
    }
    w->seqs_count = req->n_job_ids;
    qsort(w->seqs, w->seqs_count, sizeof(*w->seqs), array_compare_u64);
    return 0;
}

/* Returns 0, or 1 if the call has failed. */
static int take_queues(struct api_watch *w, const Chronos__V1__WatchJobsRequest *req) {
    const struct fsm_token *t = access_token(w->call);

    if (req->n_queues == 0)
        return 0;
    w->queues = calloc(req->n_queues, sizeof(*w->queues));
    if (!w->queues) {
        api_fail_memory(w->call);
        return 1;
    }
    for (size_t i = 0; i < req->n_queues; i++) {
        /* A token that is limited only to schedules sees their jobs in any queue. */
        if (t && t->queues[0] != '\0' && !access_sees_queue(t, req->queues[i])) {
            api_fail(w->call, RPC_PERMISSION_DENIED,
                     "queues[%zu]: the token %s has no access to the queue %s", i, t->name,
                     req->queues[i]);
            return 1;
        }
        w->queues[i] = fsm_queue_hash(slice_of_text(req->queues[i]));
    }
    w->queues_count = req->n_queues;
    qsort(w->queues, w->queues_count, sizeof(*w->queues), array_compare_u64);
    return 0;
}

static struct api_watch *watch_new(struct api_call *call) {
    struct api_watch *w = calloc(1, sizeof(*w));
    struct api *a = call->api;

    if (!w)
        return NULL;
    w->api = a;
    w->call = call;
    CHAIN_PUSH(a->watches, w);
    a->watches_count++;
    call->data = w;
    api_tick_update(a);
    return w;
}

static void watch_on_gone(struct api_call *call) {
    struct api_watch *w = call->data;

    if (!w)
        return;
    if (w->state != WATCH_ENDED)
        watch_set_state(w, WATCH_ENDED);
    watch_free(w);
}

static void watch_evict(struct api_call *call) {
    watch_set_state(call->data, WATCH_ENDED);
}

void handle_watch_jobs(struct api_call *call, void *request) {
    const Chronos__V1__WatchJobsRequest *req = request;
    struct api *a = call->api;
    struct api_watch *w;

    call->on_writable = watch_on_writable;
    call->on_gone = watch_on_gone;
    if (!slots_take(call, &a->watch_slots, a->o.watches_max, "watches", watch_evict))
        return;
    w = watch_new(call);
    if (!w)
        api_fail_memory(call);
    else if (take_ids(w, req) != 0 || take_queues(w, req) != 0)
        watch_set_state(w, WATCH_ENDED);
    else
        start(w, req);
}

void watch_stop(struct api *a, enum replica_status why) {
    for (struct api_watch *w = a->watches; w; w = w->next) {
        if (w->state == WATCH_ENDED)
            continue;
        watch_set_state(w, WATCH_ENDED);
        api_fail_status(w->call, STATUS_READ, why);
    }
}
