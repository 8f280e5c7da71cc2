/* RunJobsNow: ends the wait of one job, or of one page of the jobs that match a filter.
 *
 * As in CancelJobs, a sliced scan finds the page, and one command changes it (ADR-0051). Each item
 * names the job's attempt, so it has no effect on a later wait. Thread: the loop. */
#include "lib/job/job_id.h"
#include "server/api/access/access.h"
#include "server/api/jobs/convert.h"
#include "server/api/jobs/explain.h"
#include "server/api/jobs/job_listing.h"

#include <xxhash.h>

/* Apply rewrites the record of each job, so these two bound the time that one command takes. */
#define PAGE_JOBS_MAX 500
#define PAGE_BYTES_MAX (2UL * 1024 * 1024)

struct run_now {
    struct job_listing jobs; /* first */
    bool dry_run;
    uint64_t named, key;    /* the job in job_id and the hash of the idempotency key, or 0 */
    size_t denied;          /* the number of jobs that the caller may not run */
    struct errtext why_not; /* for the last of them */
    size_t bytes, count;
    Chronos__Internal__V1__RunJobsNowItem items[PAGE_JOBS_MAX];
};

static struct run_now *run_now_of(struct listing *l) {
    return CONTAINER_OF(l, struct run_now, jobs.base);
}

static bool waits_for_time(int32_t reason) {
    return reason == WAIT_REASON(RETRYING) || reason == WAIT_REASON(SCHEDULED);
}

static struct explanation headline_for(struct api_call *call) {
    return (struct explanation){
        .call = call, .response = CHRONOS__V1__EXPLAIN_RESPONSE__INIT, .headline_only = true};
}

/* Returns a job of the page that a pause or an open circuit holds back, or 0. */
static uint64_t find_held_back(const struct run_now *x, struct replica *r) {
    struct fsm_work_pause work;

    fsm_work_pause(replica_fsm(r), &work);
    for (size_t i = 0; i < x->count; i++) {
        const struct fsm_job *j = fsm_job_find(replica_fsm(r), x->items[i].job_seq);

        if (j && j->holds == 0 && j->state == CHRONOS__V1__JOB_STATE__JOB_STATE_PENDING &&
            (work.paused || fsm_queue_paused(j->lane->queue, replica_wall(r).ms) ||
             fsm_backlog_of(j)->paused || fsm_circuit_open(j->lane)))
            return j->seq;
    }
    return 0;
}

static void respond(struct run_now *x) {
    Chronos__V1__RunJobsNowResponse resp = CHRONOS__V1__RUN_JOBS_NOW_RESPONSE__INIT;
    char token[LISTING_TOKEN_TEXT_BYTES] = "", ids[PAGE_JOBS_MAX][JOB_ID_BYTES_MAX];
    struct listing *l = &x->jobs.base;
    const uint64_t held_back = find_held_back(x, l->api->replica);
    struct explanation why = headline_for(l->call);
    char *pointers[PAGE_JOBS_MAX], *warnings[2];
    struct errtext denied;

    if (held_back > 0 && !explain_job(&why, held_back))
        return;
    if (held_back > 0)
        warnings[resp.n_warnings++] = why.response.headline;
    if (x->denied > 0) {
        errtext_set(&denied, "%zu matching job%s skipped: %s", x->denied,
                    x->denied == 1 ? " was" : "s were", x->why_not.s);
        warnings[resp.n_warnings++] = denied.s;
    }
    for (size_t i = 0; i < x->count; i++) {
        job_id_format(x->items[i].job_seq, ids[i]);
        pointers[i] = ids[i];
    }
    if (l->outcome != LISTING_END)
        job_listing_token(l, token);
    resp.job_ids = pointers;
    resp.n_job_ids = x->count;
    resp.warnings = warnings;
    resp.next_page_token = token;
    resp.index = replica_applied(l->api->replica);
    api_answer(l->call, &resp.base);
}

static int add_job(struct job_listing *jobs, uint64_t seq, const struct record_job *rec) {
    struct run_now *x = run_now_of(&jobs->base);
    int r;

    if (x->count == PAGE_JOBS_MAX || x->bytes >= PAGE_BYTES_MAX) {
        jobs->base.outcome = LISTING_PAGE_FULL;
        return 1;
    }
    r = access_may_retry(jobs->base.call, rec, &jobs->base.api->scratch, &x->why_not);
    x->denied += r == 0;
    if (r <= 0)
        return r;
    chronos__internal__v1__run_jobs_now_item__init(&x->items[x->count]);
    x->items[x->count].job_seq = seq;
    x->items[x->count].attempt = rec->attempt;
    x->items[x->count++].key = x->key;
    x->bytes += rec->spec.len + rec->params.len + rec->earlier.len;
    return 0;
}

/* Makes the named job the page. Returns false if the call has been answered instead. */
static bool add_named(struct run_now *x) {
    struct api_call *call = x->jobs.base.call;
    struct explanation why = headline_for(call);
    struct record_job rec;
    int r = fsm_read_job_flat(replica_fsm(call->api->replica), x->named, &call->api->scratch, &rec);

    if (r == 0)
        r = access_sees_job(access_token(call), &rec) ? add_job(&x->jobs, x->named, &rec)
                                                      : FSM_READ_NOT_FOUND;
    if (r != 0)
        convert_fail_read(call, x->named, r);
    else if (x->denied > 0)
        api_fail(call, RPC_PERMISSION_DENIED, "%s", x->why_not.s);
    else if (x->key != 0 && x->key == rec.run_now_key)
        respond(x);
    else if (waits_for_time(fsm_wait_reason(&rec)))
        return true;
    else if (explain_job(&why, x->named))
        api_fail(call, RPC_FAILED_PRECONDITION,
                 "%s; only a job that waits for a retry or a start time can be run now",
                 why.response.headline);
    return false;
}

static void on_applied(struct api_call *call, const struct replica_proposed *res) {
    struct run_now *x = call->data;

    ASSERT(res->output->results_count == x->count);
    x->count = 0;
    for (size_t i = 0; i < res->output->results_count; i++)
        if (res->output->results[i].code == FSM_OK)
            x->items[x->count++] = x->items[i];
    if (x->named == 0 || x->count > 0 || add_named(x)) /* it reports what has happened instead */
        respond(x);
}

static int scan(struct listing *l) {
    return run_now_of(l)->named > 0 ? 0 : job_listing_scan(l);
}

static void finish(struct listing *l) {
    Chronos__Internal__V1__RunJobsNow body = CHRONOS__INTERNAL__V1__RUN_JOBS_NOW__INIT;
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(RUN_JOBS_NOW, run_jobs_now, &body);
    Chronos__Internal__V1__RunJobsNowItem *pointers[PAGE_JOBS_MAX];
    struct run_now *x = run_now_of(l);

    if (x->named > 0 && !add_named(x))
        return;
    for (body.items = pointers; body.n_items < x->count; body.n_items++)
        pointers[body.n_items] = &x->items[body.n_items];
    if (x->dry_run || x->count == 0)
        respond(x);
    else
        api_propose(l->call, &cmd, REPLICA_RETRY_SAFE, on_applied);
}

static const struct listing_kind run_now_kind = {.begin = job_listing_begin,
                                                 .scan = scan,
                                                 .fail = job_listing_fail,
                                                 .finish = finish,
                                                 .free = job_listing_free,
                                                 .clock_every = JOB_LISTING_CLOCK_EVERY};

/* Returns a message if @req is invalid, or else NULL. Sets *ret_seq if it names a job. */
static const char *check_request(const Chronos__V1__RunJobsNowRequest *req, uint64_t *ret_seq) {
    if (req->job_id[0] ? req->n_waiting > 0 || req->filter : req->n_waiting == 0)
        return "waiting: give either job_id, or waiting with any filters";
    if (req->job_id[0] && job_id_parse(req->job_id, ret_seq) != 0)
        return "job_id: is not a job id such as j11";
    for (size_t i = 0; i < req->n_waiting; i++)
        if (!waits_for_time((int32_t) req->waiting[i]))
            return "waiting: only retrying and scheduled jobs can be run now";
    return NULL;
}

void handle_run_jobs_now(struct api_call *call, void *request) {
    const Chronos__V1__RunJobsNowRequest *req = request;
    Chronos__V1__ListJobsRequest list = CHRONOS__V1__LIST_JOBS_REQUEST__INIT;
    const char *key = req->idempotency_key;
    uint64_t named = 0;
    const char *invalid = check_request(req, &named);
    struct run_now *x = NULL;

    if (invalid)
        api_fail(call, RPC_INVALID_ARGUMENT, "%s", invalid);
    else if (failure_filter_copy(call, req->filter, &list) >= 0)
        x = job_listing_new(call, &run_now_kind, sizeof(*x));
    if (!x)
        return;
    x->jobs.add = add_job;
    x->dry_run = req->dry_run;
    x->named = named;
    x->key = key[0] ? XXH3_64bits(key, strlen(key)) | 1 : 0;
    list.waiting = req->waiting;
    list.n_waiting = req->n_waiting;
    list.open_failures = req->filter && req->filter->open_failures; /* which is rejected */
    list.page_token = req->page_token;
    job_listing_start(&x->jobs, &list);
}
