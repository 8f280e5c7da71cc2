/* RetryJobs: runs failed or cancelled jobs again, as new jobs.
 *
 * The handler checks the caller's permission for each job and sorts the jobs into dependency order.
 * The state machine decides everything else. It retries each job at most once, so both the node and
 * the client may safely repeat the request. Thread: the event loop. */
#include "server/api/api_impl.h"

#include "lib/job/job_id.h"
#include "server/api/access/access.h"
#include "server/api/jobs/convert.h"
#include "server/api/schedules/change_warnings.h"

#include <errno.h>
#include <stdlib.h>

#define RECORD_BYTES_MAX (32UL * 1024 * 1024) /* enough to decode a job and its schedule */
#define TEXTS_BYTES_MAX (1024UL * 1024)
#define WARNINGS_MAX 100 /* each is about one schedule */
#define TOO_MUCH "the jobs are too large for one call; retry this job with another call"

struct wanted {
    uint64_t seq;
    uint64_t origin;    /* the first job in its chain of manual retries */
    size_t position;    /* its index in the request */
    enum rpc_code code; /* not OK if this node rejected it */
    const char *message;
    uint64_t schedule_seq; /* the schedule of which it is a run, or 0 */
    int64_t period_from_s; /* its last completed tick */
};

/* The state that a call keeps until its command is applied. */
struct retries {
    struct arena texts;
    size_t count;
    struct wanted items[]; /* accepted items are in the same order as in the command */
};

static void retries_free(void *data) {
    struct retries *x = data;

    arena_done(&x->texts);
    free(x);
}

/* ---- the response ---------------------------------------------------------------------------- */

static void describe_missing(const struct fsm *f, uint64_t seq, struct errtext *ret) {
    if (!convert_removed(f, seq, ret))
        errtext_set(ret, "there is no such job");
}

static enum rpc_code code_of(const struct fsm *f, const struct fsm_result *res,
                             struct errtext *ret_text) {
    const struct fsm_job *j = fsm_job_find(f, res->job_seq);
    char id[JOB_ID_BYTES_MAX];

    if (res->code == FSM_OK || res->code == FSM_EXISTING)
        return RPC_OK;
    if (res->code == FSM_NOT_FOUND) {
        describe_missing(f, res->job_seq, ret_text);
        return RPC_NOT_FOUND;
    }
    if (res->code == FSM_UNIQUE_TAKEN) {
        job_id_format(res->job_seq, id);
        return errtext_fail(ret_text, RPC_ALREADY_EXISTS,
                            "job %s holds its unique key; retry when that job has finished", id);
    }
    if (res->code == FSM_QUEUE_FULL || res->code == FSM_PARTIAL)
        return errtext_fail(
            ret_text, RPC_RESOURCE_EXHAUSTED, "%s",
            res->code == FSM_PARTIAL
                ? TOO_MUCH
                : "its queue is full (max_pending); retry when fewer jobs are waiting");
    errtext_set(ret_text, "%s%s", res->code == FSM_REFUSED ? res->reason : "unexpected result",
                j && j->holds == (FSM_HOLD_TIME | FSM_HOLD_RETRY)
                    ? "; to start its next attempt at once, use \"chronos job run-now ID\""
                    : "");
    return res->code == FSM_REFUSED ? RPC_FAILED_PRECONDITION : RPC_INTERNAL;
}

/* Builds the API result for the job @w. @res is the state machine's result, or NULL if this node
 * rejected the job before proposing. Returns NULL if out of memory. */
static Chronos__V1__SubmitJobResult *result_of(struct api_call *call, const struct wanted *w,
                                               const struct fsm_result *res) {
    struct api *a = call->api;
    Chronos__V1__SubmitJobResult *out = arena_alloc(&a->scratch, sizeof(*out));
    struct errtext text;

    if (!out)
        return NULL;
    chronos__v1__submit_job_result__init(out);
    out->code = (int32_t) (res ? code_of(replica_fsm(a->replica), res, &text) : w->code);
    if (!res || out->code != RPC_OK) {
        out->message = arena_strdup(&a->scratch, res ? text.s : w->message);
        if (res)
            out->holder_id = convert_holder_id(call, res);
        return out->message && out->holder_id ? out : NULL;
    }
    out->job_id = arena_alloc(&a->scratch, JOB_ID_BYTES_MAX);
    if (!out->job_id)
        return NULL;
    job_id_format(res->job_seq, out->job_id);
    out->existing = res->code == FSM_EXISTING;
    out->unique_key_held = res->unique_held;
    return out;
}

/* Stores a warning in @ret for each schedule whose covered time a new job repeats. Returns their
 * number. */
static size_t find_repeats(struct api_call *call, Chronos__V1__SubmitJobResult *const *results,
                           char *ret[WARNINGS_MAX]) {
    const struct retries *x = call->data;
    uint64_t warned[WARNINGS_MAX];
    size_t n = 0;

    for (const struct wanted *w = x->items; w < x->items + x->count && n < WARNINGS_MAX; w++) {
        size_t i = 0;

        while (i < n && warned[i] != w->schedule_seq)
            i++;
        if (i < n || w->schedule_seq == 0 || results[w->position]->code != RPC_OK ||
            results[w->position]->existing)
            continue;
        warned[n] = w->schedule_seq;
        ret[n] =
            change_warnings_repeat(call, w->schedule_seq, w->period_from_s, /* with_name= */ true);
        n += ret[n] != NULL;
    }
    return n;
}

static void respond(struct api_call *call, const struct fsm_result *results, uint64_t index) {
    Chronos__V1__RetryJobsResponse resp = CHRONOS__V1__RETRY_JOBS_RESPONSE__INIT;
    const struct retries *x = call->data;
    char *warnings[WARNINGS_MAX];

    resp.results = arena_alloc(&call->api->scratch, x->count * sizeof(*resp.results));
    for (; resp.results && resp.n_results < x->count; resp.n_results++) {
        const struct wanted *w = &x->items[resp.n_results];

        resp.results[w->position] = result_of(call, w, w->code == RPC_OK ? results++ : NULL);
        if (!resp.results[w->position])
            break;
    }
    resp.index = index;
    if (resp.n_results < x->count) {
        api_fail_memory(call);
        return;
    }
    resp.warnings = warnings;
    resp.n_warnings = find_repeats(call, resp.results, warnings);
    api_answer(call, &resp.base);
}

static void on_done(struct api_call *call, const struct replica_proposed *res) {
    respond(call, res->output->results, res->index);
}

/* ---- the request ----------------------------------------------------------------------------- */

static int by_origin(const void *a, const void *b) {
    const struct wanted *x = a, *y = b;

    if (x->origin != y->origin)
        return x->origin < y->origin ? -1 : 1;
    return x->position < y->position ? -1 : 1;
}

static int reject(struct retries *x, struct wanted *w, enum rpc_code code, const char *message) {
    w->code = code;
    w->message = arena_strdup(&x->texts, message);
    return w->message ? 0 : -ENOMEM;
}

/* Reads the job and rejects it if the caller may not retry it. Adds its size to *@bytes. */
static int check(struct api_call *call, struct retries *x, struct wanted *w, struct arena *arena,
                 size_t *bytes) {
    struct fsm *f = replica_fsm(call->api->replica);
    struct record_job rec;
    struct errtext why;
    int r = fsm_read_job_flat(f, w->seq, arena, &rec);

    if (r == FSM_READ_NOT_FOUND) {
        describe_missing(f, w->seq, &why);
        return reject(x, w, RPC_NOT_FOUND, why.s);
    }
    if (r < 0)
        return r;
    *bytes += rec.spec.len + rec.params.len;
    w->origin = record_job_origin(w->seq, &rec);
    w->schedule_seq = record_job_schedule(&rec);
    w->period_from_s = rec.last_completed_s;
    r = access_may_retry(call, &rec, arena, &why);
    if (r <= 0)
        return r < 0 ? r : reject(x, w, RPC_PERMISSION_DENIED, why.s);
    return 0;
}

/* Checks the requested jobs, oldest first, and sorts them into dependency order. Once their total
 * size exceeds the limit of one command, the remaining jobs are rejected. Sets *ret_may_be_stale if
 * a rejection could be due to this node lagging behind. */
static int check_all(struct api_call *call, struct retries *x, bool *ret_may_be_stale) {
    /* This arena is separate, because the scratch arena holds the request. */
    struct arena arena = {.max_bytes = RECORD_BYTES_MAX};
    size_t bytes = 0;
    int r = 0;

    *ret_may_be_stale = false;
    qsort(x->items, x->count, sizeof(x->items[0]), by_origin);
    for (struct wanted *w = x->items; r == 0 && w < x->items + x->count; w++) {
        arena_clear(&arena);
        r = bytes > FSM_CREATED_BYTES_MAX ? reject(x, w, RPC_RESOURCE_EXHAUSTED, TOO_MUCH)
                                          : check(call, x, w, &arena, &bytes);
        *ret_may_be_stale |= w->code != RPC_OK && w->code != RPC_RESOURCE_EXHAUSTED;
    }
    arena_done(&arena);
    qsort(x->items, x->count, sizeof(x->items[0]), by_origin);
    return r;
}

static void propose(struct api_call *call, const Chronos__V1__RetryJobsRequest *req) {
    Chronos__Internal__V1__SubmitJob body = CHRONOS__INTERNAL__V1__SUBMIT_JOB__INIT;
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(SUBMIT_JOB, submit_job, &body);
    const struct retries *x = call->data;
    Chronos__Internal__V1__SubmitJobItem *item =
        arena_alloc(&call->api->scratch, x->count * sizeof(*item));

    body.items = arena_alloc(&call->api->scratch, x->count * sizeof(*body.items));
    if (!item || !body.items) {
        api_fail_memory(call);
        return;
    }
    for (size_t i = 0; i < x->count; i++) {
        if (x->items[i].code != RPC_OK)
            continue;
        chronos__internal__v1__submit_job_item__init(item);
        item->retry_of = x->items[i].seq;
        item->ignore_overlap = req->ignore_overlap;
        item->skip_dependents = req->skip_dependents;
        item->from_start = req->from_start;
        body.items[body.n_items++] = item++;
    }
    if (body.n_items > 0)
        api_propose(call, &cmd, REPLICA_RETRY_SAFE, on_done);
    else
        respond(call, NULL, replica_applied(call->api->replica));
}

/* Parses the job ids of @req into call->data. Returns false if the call has failed. */
static bool parse(struct api_call *call, const Chronos__V1__RetryJobsRequest *req) {
    struct retries *x = calloc(1, sizeof(*x) + req->n_job_ids * sizeof(x->items[0]));

    if (!x)
        return api_fail_memory(call);
    arena_init(&x->texts, TEXTS_BYTES_MAX);
    call->data = x;
    call->data_free = retries_free;
    for (; x->count < req->n_job_ids; x->count++) {
        struct wanted *w = &x->items[x->count];

        if (job_id_parse(req->job_ids[x->count], &w->seq) != 0)
            return api_fail(call, RPC_INVALID_ARGUMENT, "job_ids[%zu]: is not a job id such as j11",
                            x->count);
        w->origin = w->seq;
        w->position = x->count;
    }
    return true;
}

void handle_retry_jobs(struct api_call *call, void *request) {
    const Chronos__V1__RetryJobsRequest *req = request;
    bool may_be_stale;
    int r;

    if (req->n_job_ids > call->api->o.jobs_per_call_max) {
        api_fail(call, RPC_INVALID_ARGUMENT, "job_ids: must have 1 to %zu elements, has %zu",
                 call->api->o.jobs_per_call_max, req->n_job_ids);
        return;
    }
    if (!parse(call, req))
        return;
    r = check_all(call, call->data, &may_be_stale);
    if (r < 0)
        api_fail_read(call, "a job", r);
    else if (!may_be_stale || !api_look_again(call))
        propose(call, req);
}
