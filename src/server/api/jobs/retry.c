/* RetryJobs and PreviewRetries: run failed or cancelled jobs again, as new jobs.
 *
 *   check the named jobs -> find their dependents -> sort, and check those -> propose -> respond
 *
 * After RerunWorkflow, no job is named, and the steps of the run are the failures.
 *
 * Each phase can take several loop iterations. The jobs are proposed in dependency order, in as
 * many commands as they need. The state machine retries each job at most once, so both the node and
 * the client may safely repeat the request. Thread: the event loop. */
#include "server/api/jobs/retry_internal.h"

#include "core/fsm/jobs/batch_view.h"
#include "core/fsm/jobs/family_view.h"
#include "lib/job/job_id.h"
#include "server/api/access/access.h"
#include "server/api/jobs/convert.h"
#include "server/api/schedules/change_warnings.h"

#include <errno.h>
#include <stdlib.h>

#define TEXTS_BYTES_MAX (16UL * 1024 * 1024)
#define REPEATS_MAX 100 /* warnings, each about one schedule */
#define WARNINGS_MAX (REPEATS_MAX + 4)
#define STATE(x) CHRONOS__V1__JOB_STATE__JOB_STATE_##x

static void retries_free(void *data) {
    struct retries *x = data;

    arena_done(&x->texts);
    u64map_done(&x->failed);
    u64map_done(&x->planned);
    u64map_done(&x->found);
    free(x->items);
    free(x->ancestors);
    free(x);
}

int retry_reject(struct retries *x, struct retry_item *item, enum rpc_code code,
                 const char *message) {
    item->code = code;
    item->message = arena_strdup(&x->texts, message);
    return item->message ? 0 : -ENOMEM;
}

static bool is_accepted(const struct retry_item *item) {
    return item->code == RPC_OK && !item->awaits_other;
}

/* ---- the response ---------------------------------------------------------------------------- */

static char *id_in(struct arena *arena, uint64_t seq) {
    char id[JOB_ID_BYTES_MAX] = "";

    if (seq > 0)
        job_id_format(seq, id);
    return arena_strdup(arena, id);
}

/* Returns the result of @item in @arena, or NULL if out of memory. */
static Chronos__V1__SubmitJobResult *result_of(struct arena *arena, const struct retry_item *item) {
    Chronos__V1__SubmitJobResult *out = arena_alloc(arena, sizeof(*out));

    if (!out)
        return NULL;
    chronos__v1__submit_job_result__init(out);
    out->code = (int32_t) item->code;
    out->message = item->message ? (char *) (uintptr_t) item->message : out->message;
    out->holder_id = item->holder_id ? item->holder_id : out->holder_id;
    out->job_id = id_in(arena, item->job_seq);
    out->existing = item->existing;
    out->unique_key_held = item->unique_held;
    return out->job_id ? out : NULL;
}

/* Stores a warning in @ret for each schedule whose covered time a new job repeats. Returns their
 * number. */
static size_t warn_of_repeats(struct api_call *call, char **ret) {
    const struct retries *x = call->data;
    uint64_t warned[REPEATS_MAX];
    size_t n = 0;

    for (const struct retry_item *w = x->items; w < x->items + x->count && n < REPEATS_MAX; w++) {
        size_t i = 0;

        while (i < n && warned[i] != w->schedule_seq)
            i++;
        if (i < n || w->schedule_seq == 0 || w->code != RPC_OK || w->existing)
            continue;
        warned[n] = w->schedule_seq;
        ret[n] =
            change_warnings_repeat(call, w->schedule_seq, w->period_from_s, /* with_name= */ true);
        n += ret[n] != NULL;
    }
    return n;
}

/* Returns a warning about the dependents that were rejected, or else about those that await another
 * retry. Returns NULL if there are none. */
static char *dependents_warning(const struct retries *x, bool rejected, struct arena *arena) {
    const struct retry_item *first = NULL;
    char id[JOB_ID_BYTES_MAX];
    const char *why;
    size_t count = 0;

    for (const struct retry_item *w = x->items; w < x->items + x->count; w++)
        if (w->position == RETRY_DEPENDENT && (rejected ? w->code != RPC_OK : w->awaits_other) &&
            count++ == 0)
            first = w;
    if (!first)
        return NULL;
    job_id_format(first->seq, id);
    why = rejected ? first->message
                   : "another job that it depends on did not complete; retry or rerun that too";
    return count == 1 ? arena_printf(arena, "the dependent job %s stays cancelled: %s", id, why)
                      : arena_printf(arena, "%zu dependent jobs stay cancelled, such as %s: %s",
                                     count, id, why);
}

static char *run_warning(uint64_t run, struct arena *arena) {
    char id[JOB_ID_BYTES_MAX];

    job_id_format(run, id);
    return arena_printf(arena,
                        "a step of run %s has failed with its child; to let it take the outcome "
                        "of the retry, use \"chronos workflow rerun %s\"",
                        id, id);
}

static size_t find_warnings(struct api_call *call, char *ret[WARNINGS_MAX]) {
    const struct retries *x = call->data;
    size_t n = warn_of_repeats(call, ret);

    ret[n] = dependents_warning(x, /* rejected= */ true, &call->api->scratch);
    n += ret[n] != NULL;
    ret[n] = dependents_warning(x, /* rejected= */ false, &call->api->scratch);
    n += ret[n] != NULL;
    ret[n] = x->failed_run > 0 ? run_warning(x->failed_run, &call->api->scratch) : NULL;
    n += ret[n] != NULL;
    ret[n] = x->has_hidden ? arena_strdup(&call->api->scratch,
                                          "dependent jobs outside the token's scope stay "
                                          "cancelled; repeat the retry with a token that covers "
                                          "them")
                           : NULL;
    return n + (ret[n] != NULL);
}

/* Adds the result of @item to @resp. Returns false if out of memory. */
static bool add_result(Chronos__V1__RetryJobsResponse *resp, const struct retry_item *item,
                       struct arena *arena) {
    Chronos__V1__DependentRetry *out;

    if (item->position != RETRY_DEPENDENT)
        return (resp->results[item->position] = result_of(arena, item)) != NULL;
    if (item->awaits_other)
        return true;
    out = resp->dependents[resp->n_dependents++] = arena_alloc(arena, sizeof(*out));
    if (!out)
        return false;
    chronos__v1__dependent_retry__init(out);
    out->retry_of = id_in(arena, item->seq);
    out->result = result_of(arena, item);
    return out->retry_of && out->result;
}

/* Adds the ancestor @seq to @resp if it has been retried. Returns false if out of memory. */
static bool add_ancestor(struct api_call *call, Chronos__V1__RetryJobsResponse *resp,
                         uint64_t seq) {
    _cleanup_(arena_done) struct arena own = {.max_bytes = RETRY_RECORD_BYTES_MAX};
    const struct retries *x = call->data;
    struct record_job rec;

    for (size_t i = 0; i < x->count; i++)
        if (x->items[i].seq == seq)
            return true;
    return fsm_read_job_flat(replica_fsm(call->api->replica), seq, &own, &rec) != 0 ||
           rec.retried_as == 0 ||
           add_result(resp,
                      &(struct retry_item){
                          .seq = seq, .position = RETRY_DEPENDENT, .job_seq = rec.retried_as},
                      &call->api->scratch);
}

static void respond(struct api_call *call) {
    Chronos__V1__RetryJobsResponse resp = CHRONOS__V1__RETRY_JOBS_RESPONSE__INIT;
    const struct retries *x = call->data;
    struct arena *arena = &call->api->scratch;
    char *warnings[WARNINGS_MAX];
    bool ok;

    resp.results = arena_alloc(arena, (x->named + 1) * sizeof(*resp.results));
    resp.n_results = x->named;
    resp.dependents =
        arena_alloc(arena, (x->count + x->ancestors_count + 1) * sizeof(*resp.dependents));
    ok = resp.results && resp.dependents;
    for (size_t i = 0; ok && i < x->ancestors_count; i++)
        ok = add_ancestor(call, &resp, x->ancestors[i]);
    for (size_t i = 0; ok && i < x->count; i++)
        ok = add_result(&resp, &x->items[i], arena);
    if (!ok) {
        api_fail_memory(call);
        return;
    }
    resp.index = x->index > 0 ? x->index : replica_applied(call->api->replica);
    resp.warnings = warnings;
    resp.n_warnings = find_warnings(call, warnings);
    x->done(call, &resp);
}

static void send_outcome(struct api_call *call, const Chronos__V1__RetryJobsResponse *outcome) {
    api_answer(call, &outcome->base);
}

/* ---- the commands ---------------------------------------------------------------------------- */

static void describe_missing(const struct fsm *f, uint64_t seq, struct errtext *ret) {
    if (!convert_removed(f, seq, ret))
        errtext_set(ret, "there is no such job");
}

/* Returns the code of the rejection @res. */
static enum rpc_code code_of(const struct fsm *f, const struct fsm_result *res,
                             struct errtext *ret_text) {
    const struct fsm_job *j = fsm_job_find(f, res->job_seq);
    char id[JOB_ID_BYTES_MAX];

    if (res->code == FSM_NOT_FOUND) {
        describe_missing(f, res->job_seq, ret_text);
        return RPC_NOT_FOUND;
    }
    if (res->code == FSM_UNIQUE_TAKEN) {
        job_id_format(res->job_seq, id);
        return errtext_fail(ret_text, RPC_ALREADY_EXISTS,
                            "job %s holds its unique key; retry when that job has finished", id);
    }
    if (res->code == FSM_QUEUE_FULL)
        return errtext_fail(ret_text, RPC_RESOURCE_EXHAUSTED,
                            "its queue is full (max_pending); retry when fewer jobs are waiting");
    errtext_set(ret_text, "%s%s", res->code == FSM_REFUSED ? res->reason : "unexpected result",
                j && j->holds == (FSM_HOLD_TIME | FSM_HOLD_RETRY)
                    ? "; to start its next attempt at once, use \"chronos job run-now ID\""
                    : "");
    return res->code == FSM_REFUSED ? RPC_FAILED_PRECONDITION : RPC_INTERNAL;
}

/* Copies @res to @item. Returns 0 or -ENOMEM. */
static int take_result(struct api_call *call, struct retry_item *item,
                       const struct fsm_result *res) {
    struct retries *x = call->data;
    struct errtext text;
    const char *holder_id;

    if (res->code == FSM_OK || res->code == FSM_EXISTING) {
        item->job_seq = res->job_seq;
        item->existing = res->code == FSM_EXISTING;
        item->unique_held = res->unique_held;
        return 0;
    }
    holder_id = convert_holder_id(call, res);
    item->holder_id = holder_id ? arena_strdup(&x->texts, holder_id) : NULL;
    if (!item->holder_id)
        return -ENOMEM;
    return retry_reject(x, item, code_of(replica_fsm(call->api->replica), res, &text), text.s);
}

static void propose(struct api_call *call);

/* The next command continues at the first job for which this one had no capacity. */
static void on_done(struct api_call *call, const struct replica_proposed *res) {
    const struct fsm_result *result = res->output->results;
    const struct fsm_result *end = result + res->output->results_count;
    struct retries *x = call->data;

    x->index = res->index;
    call->has_changed = true;
    for (; result < end && result->code != FSM_PARTIAL; x->next++) {
        ASSERT(x->next < x->count);
        if (is_accepted(&x->items[x->next]) &&
            take_result(call, &x->items[x->next], result++) < 0) {
            api_fail_memory(call);
            return;
        }
    }
    propose(call);
}

/* Proposes the accepted items from x->next on, or responds if there are none. */
static void propose(struct api_call *call) {
    Chronos__Internal__V1__SubmitJob body = CHRONOS__INTERNAL__V1__SUBMIT_JOB__INIT;
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(SUBMIT_JOB, submit_job, &body);
    const struct retries *x = call->data;
    const size_t most = MIN(x->count + 1, (size_t) FSM_ITEMS_MAX);
    Chronos__Internal__V1__SubmitJobItem *item =
        arena_alloc(&call->api->scratch, most * sizeof(*item));

    body.items = arena_alloc(&call->api->scratch, most * sizeof(*body.items));
    if (!item || !body.items) {
        api_fail_memory(call);
        return;
    }
    for (size_t i = x->next; !x->is_preview && i < x->count && body.n_items < most; i++) {
        if (!is_accepted(&x->items[i]))
            continue;
        chronos__internal__v1__submit_job_item__init(item);
        item->retry_of = x->items[i].seq;
        item->ignore_overlap = x->ignore_overlap;
        item->skip_dependents = x->skip_dependents;
        item->from_start = x->from_start;
        body.items[body.n_items++] = item++;
    }
    if (body.n_items > 0)
        api_propose(call, &cmd, REPLICA_RETRY_SAFE, on_done);
    else
        respond(call);
}

/* ---- the checks ------------------------------------------------------------------------------ */

/* Reads the job of @item into *ret, and rejects it if the caller may not retry it. */
static int read_item(struct api_call *call, struct retry_item *item, struct arena *arena,
                     struct record_job *ret) {
    struct fsm *f = replica_fsm(call->api->replica);
    struct retries *x = call->data;
    struct errtext why;
    int r = fsm_read_job_flat(f, item->seq, arena, ret);

    if (r == FSM_READ_NOT_FOUND) {
        describe_missing(f, item->seq, &why);
        return retry_reject(x, item, RPC_NOT_FOUND, why.s);
    }
    if (r < 0)
        return r;
    item->rank = retry_rank(item->seq, ret);
    item->schedule_seq = record_job_schedule(ret);
    item->period_from_s = ret->last_completed_s;
    r = x->is_preview ? 1 : access_may_retry(call, ret, arena, &why);
    return r == 0 ? retry_reject(x, item, RPC_PERMISSION_DENIED, why.s) : MIN(r, 0);
}

/* Rejects @item, whose record is @old, if its existing retry may use earlier work. The state
 * machine would return that retry as if it had started over. */
static int check_start_over(struct api_call *call, struct retry_item *item,
                            const struct record_job *old, struct arena *arena) {
    const bool is_batch = old->batch.len > 0;
    char id[JOB_ID_BYTES_MAX];
    struct record_job retry;
    struct errtext why;
    int r;

    if (!is_batch && !fsm_job_can_resume(old) && !fsm_family_of(old).has_children)
        return 0;
    r = fsm_read_job_flat(replica_fsm(call->api->replica), old->retried_as, arena, &retry);
    if (r != 0)
        return MIN(r, 0);
    if (is_batch ? fsm_batch_of(&retry).from_start
                 : fsm_family_of(&retry).start_index == retry.created_index)
        return 0;
    job_id_format(old->retried_as, id);
    errtext_set(&why,
                "it was already retried as %s, which may have resumed; to start over, cancel that "
                "job if it has not finished, and retry it with --from-start",
                id);
    return retry_reject(call->data, item, RPC_FAILED_PRECONDITION, why.s);
}

static int check_named(struct api_call *call, struct retry_item *item) {
    /* This arena is separate, because the scratch arena holds the request. */
    _cleanup_(arena_done) struct arena arena = {.max_bytes = RETRY_RECORD_BYTES_MAX};
    struct retries *x = call->data;
    const char *outdated = NULL;
    struct record_job rec;
    int r = read_item(call, item, &arena, &rec);

    if (r == 0 && item->code == RPC_OK && x->from_start && rec.retried_as > 0)
        r = check_start_over(call, item, &rec, &arena);
    if (r == 0 && item->code == RPC_OK && x->only_current_runs)
        r = retry_find_outdated(call, &rec, &arena, &outdated);
    if (r < 0 || item->code != RPC_OK)
        return r;
    if (outdated)
        return retry_reject(x, item, RPC_FAILED_PRECONDITION, outdated);
    /* The state machine rejects the other jobs, and gives the reason. */
    if ((rec.state != STATE(FAILED) && rec.state != STATE(CANCELLED)) || rec.step.len > 0)
        return 0;
    r = rec.retried_as == 0 ? retry_note_ancestors(call, item, &rec) : 0;
    if (r < 0 || item->code != RPC_OK)
        return r;
    r = rec.retried_as == 0 ? u64map_put(&x->planned, item->seq, x) : 0;
    if (r == 0)
        r = u64map_put(&x->found, item->seq, (void *) (uintptr_t) (item->position + 1));
    return r < 0 || x->skip_dependents ? r : retry_note_failure(call, item->seq, &rec, item->tier);
}

/* A dependent can be a returned child, whose parent has further dependents. */
static int note_ancestors_of_dependent(struct api_call *call, struct retry_item *item) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = RETRY_RECORD_BYTES_MAX};
    struct record_job rec;
    const int r = fsm_read_job_flat(replica_fsm(call->api->replica), item->seq, &arena, &rec);

    return r == 0 && item->code == RPC_OK ? retry_note_ancestors(call, item, &rec) : MIN(r, 0);
}

static int check_dependent(struct api_call *call, struct retry_item *item) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = RETRY_RECORD_BYTES_MAX};
    struct retries *x = call->data;
    struct record_job rec;
    int r = read_item(call, item, &arena, &rec);

    if (r < 0 || item->code != RPC_OK)
        return r;
    r = retry_check_upstream(call, item, &rec);
    return r < 0 || !is_accepted(item) ? r : u64map_put(&x->planned, item->seq, x);
}

/* Returns true if the phase @then has to stop, because of the error @r or to let other work run. */
static bool stops(struct api_call *call, int r, void *request, api_handler *then) {
    if (r == -ENOSPC || r == -EDQUOT)
        api_fail_because(call, RPC_UNAVAILABLE, RPC_REASON_DISK_FULL,
                         "this node cannot find dependent jobs while its disk is full; retry at "
                         "another node");
    else if (r < 0)
        api_fail_read(call, "a job", r);
    else if (api_slice_is_over(call))
        api_yield(call, request, then);
    else
        return false;
    return true;
}

static void check_dependents(struct api_call *call, void *request) {
    struct retries *x = call->data;

    while (x->next < x->count) {
        struct retry_item *item = &x->items[x->next++];

        if (item->position == RETRY_DEPENDENT && item->code == RPC_OK &&
            stops(call, check_dependent(call, item), request, check_dependents))
            return;
    }
    x->next = 0;
    propose(call);
}

static int by_rank(const void *a, const void *b) {
    const struct retry_item *x = a, *y = b;

    if (x->tier != y->tier)
        return x->tier < y->tier ? -1 : 1;
    if (x->rank != y->rank)
        return x->rank < y->rank ? -1 : 1;
    return x->position < y->position ? -1 : x->position > y->position;
}

static void find_dependents(struct api_call *call, void *request) {
    struct retries *x = call->data;

    while (x->scan_seq > 0 || x->next < x->count)
        if (api_await_store(call, request, find_dependents) ||
            stops(call,
                  x->next < x->count ? note_ancestors_of_dependent(call, &x->items[x->next++])
                                     : retry_find_dependents(call),
                  request, find_dependents))
            return;
    if (x->count > 1)
        qsort(x->items, x->count, sizeof(x->items[0]), by_rank);
    x->next = 0;
    check_dependents(call, request);
}

static void check_all_named(struct api_call *call, void *request) {
    struct retries *x = call->data;

    while (x->next < x->named)
        if (stops(call, check_named(call, &x->items[x->next++]), request, check_all_named))
            return;
    find_dependents(call, request);
}

static void note_runs(struct api_call *call, void *request) {
    const struct retries *x = call->data;

    while (x->run > 0)
        if (stops(call, retry_note_run(call), request, note_runs))
            return;
    find_dependents(call, request);
}

void retry_after_rerun(struct api_call *call, uint64_t run, uint64_t index, retry_done_fn *done) {
    struct retries *x = malloc(sizeof(*x));

    if (!x) {
        api_fail_memory(call);
        return;
    }
    *x = (struct retries){
        .texts.max_bytes = TEXTS_BYTES_MAX, .index = index, .run = run, .done = done};
    call->data = x;
    call->data_free = retries_free;
    api_yield(call, /* request= */ NULL, note_runs);
}

/* ---- the request ----------------------------------------------------------------------------- */

/* Parses @req into call->data. Returns false if the call has failed. */
static bool parse(struct api_call *call, const Chronos__V1__RetryJobsRequest *req,
                  bool is_preview) {
    struct retries *x;

    if (req->n_job_ids > call->api->o.jobs_per_call_max)
        return api_fail(call, RPC_INVALID_ARGUMENT, "job_ids: must have 1 to %zu elements, has %zu",
                        call->api->o.jobs_per_call_max, req->n_job_ids);
    x = malloc(sizeof(*x));
    if (!x)
        return api_fail_memory(call);
    *x = (struct retries){.texts.max_bytes = TEXTS_BYTES_MAX,
                          .items = calloc(req->n_job_ids, sizeof(*x->items)),
                          .cap = req->n_job_ids,
                          .named = req->n_job_ids,
                          .is_preview = is_preview,
                          .ignore_overlap = req->ignore_overlap,
                          .skip_dependents = req->skip_dependents,
                          .only_current_runs = req->only_current_runs,
                          .from_start = req->from_start,
                          .done = send_outcome};
    call->data = x;
    call->data_free = retries_free;
    if (!x->items)
        return api_fail_memory(call);
    for (; x->count < req->n_job_ids; x->count++) {
        struct retry_item *item = &x->items[x->count];

        if (job_id_parse(req->job_ids[x->count], &item->seq) != 0)
            return api_fail(call, RPC_INVALID_ARGUMENT, "job_ids[%zu]: is not a job id such as j11",
                            x->count);
        item->rank = 2 * item->seq;
        item->position = x->count;
    }
    return true;
}

void handle_retry_jobs(struct api_call *call, void *request) {
    if (parse(call, request, /* is_preview= */ false))
        check_all_named(call, request);
}

void handle_preview_retries(struct api_call *call, void *request) {
    const Chronos__V1__PreviewRetriesRequest *preview = request;
    Chronos__V1__RetryJobsRequest req = CHRONOS__V1__RETRY_JOBS_REQUEST__INIT;

    req.job_ids = preview->job_ids;
    req.n_job_ids = preview->n_job_ids;
    req.skip_dependents = preview->skip_dependents;
    req.only_current_runs = preview->only_current_runs;
    if (parse(call, &req, /* is_preview= */ true))
        check_all_named(call, request);
}
