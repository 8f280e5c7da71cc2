/* ListJobs with group_by_error: counts the open failures, or waiting jobs, by cause.
 *
 * If the filters depend only on the queue, task, cause and creation time, the scan reads
 * the failures of the job index. It then reads one record for each source (a combination of queue,
 * task and schedule), to apply those filters and the caller's scope. Otherwise, and while the index
 * is being built, it reads every candidate's record. At the end, it reads the example of each
 * group. All text in the response comes from a record that the caller may see. Thread: the loop. */
#include "core/fsm/index/failures.h"
#include "lib/job/job_id.h"
#include "server/api/access/access.h"
#include "server/api/access/redact.h"
#include "server/api/jobs/job_listing.h"
#include "server/api/message_check.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

/* These bound the memory of a call. Failures with further causes count as other_failures, and a
 * further source ends the page. */
#define GROUPS_MAX 16384
#define SOURCES_MAX 16384
#define ARENA_BYTES_MAX (8UL * 1024 * 1024)

struct group {
    Chronos__V1__FailureGroup out;
    uint64_t cause, source, example;
};

struct grouping {
    struct job_listing jobs; /* first */
    struct arena arena;      /* the groups and their texts */
    struct u64map groups;    /* by cause */
    struct u64map sources;   /* the value is the grouping if the source matches, or else `arena` */
    uint64_t least_seq;      /* the oldest job to count, or 0 if every record must be read */
    struct group **sorted;   /* NULL while counting; the first `described` have their texts */
    size_t described;
    uint64_t failures;
};

static struct grouping *grouping_of(struct listing *l) {
    return CONTAINER_OF(l, struct grouping, jobs.base);
}

static void grouping_free(struct listing *l) {
    struct grouping *x = grouping_of(l);

    arena_done(&x->arena);
    u64map_done(&x->groups);
    u64map_done(&x->sources);
    job_listing_free(l);
}

/* Reads job @seq into the scratch arena. Returns 1 if it matches the filters and the caller may see
 * it, 0 if not, or a negative error. */
static int read_match(struct grouping *x, uint64_t seq, struct record_job *ret) {
    struct api *a = x->jobs.base.api;
    int r;

    arena_clear(&a->scratch);
    r = fsm_read_job_flat(replica_fsm(a->replica), seq, &a->scratch, ret);
    if (r != 0)
        return MIN(r, 0);
    return job_filter_apply(&x->jobs.filter, ret) == JOB_FILTER_TAKE &&
           access_sees_job(access_token(x->jobs.base.call), ret);
}

/* ---- counting -------------------------------------------------------------------------------- */

static int count(struct grouping *x, uint64_t seq, const struct fsm_failure *failure) {
    struct group *g = u64map_get(&x->groups, failure->cause);

    x->failures++;
    if (!g && x->groups.count == GROUPS_MAX)
        return 0;
    if (!g) {
        g = arena_alloc(&x->arena, sizeof(*g));
        if (!g || u64map_put(&x->groups, failure->cause, g) < 0)
            return -ENOMEM;
        *g = (struct group){.out = CHRONOS__V1__FAILURE_GROUP__INIT,
                            .cause = failure->cause,
                            .source = failure->source};
        g->out.first_failed_at_ms = g->out.last_failed_at_ms = failure->at_ms;
    }
    g->out.count++;
    g->out.mixed = g->out.mixed || g->source != failure->source;
    g->out.first_failed_at_ms = MIN(g->out.first_failed_at_ms, failure->at_ms);
    if (failure->at_ms > g->out.last_failed_at_ms ||
        (failure->at_ms == g->out.last_failed_at_ms && seq > g->example)) {
        g->out.last_failed_at_ms = failure->at_ms;
        g->example = seq;
    }
    return 0;
}

static int on_record(struct job_listing *jobs, uint64_t seq, const struct record_job *rec) {
    const struct fsm_failure failure = fsm_failure_of(rec);

    return count(grouping_of(&jobs->base), seq, &failure);
}

static int on_failure(void *arg, uint64_t seq, const struct fsm_failure *failure) {
    struct grouping *x = arg;
    void *verdict;

    if (x->jobs.filter.cause != 0 && x->jobs.filter.cause != failure->cause)
        return 0;
    verdict = u64map_get(&x->sources, failure->source);
    if (!verdict) {
        struct record_job rec;
        int r = read_match(x, seq, &rec);

        verdict = r > 0 ? (void *) x : &x->arena;
        if (r >= 0)
            r = u64map_put(&x->sources, failure->source, verdict);
        if (r < 0)
            return r;
    }
    return verdict == x ? count(x, seq, failure) : 0;
}

static bool is_slice_over(void *arg) {
    struct grouping *x = arg;

    return listing_pause(&x->jobs.base) || x->sources.count >= SOURCES_MAX;
}

/* If the index can evaluate the filters, converts their times to the range of jobs to count. */
static void begin(struct listing *l) {
    struct grouping *x = grouping_of(l);
    const struct job_filter *filter = &x->jobs.filter;
    struct fsm *f = replica_fsm(l->api->replica);
    uint64_t least = 1, end = UINT64_MAX;

    job_listing_begin(l);
    if (filter->worker_id || filter->command_contains || filter->error_contains ||
        filter->input_matches || filter->submitted_by || filter->schedule ||
        filter->labels_count + filter->params_count > 0 || filter->waiting != 0)
        return;
    if (filter->created_after_ms > 0 && fsm_first_created(f, filter->created_after_ms, &least) != 0)
        return;
    if (filter->created_before_ms < INT64_MAX &&
        fsm_first_created(f, filter->created_before_ms, &end) != 0)
        return;
    x->least_seq = least;
    x->jobs.next_seq = MIN(x->jobs.next_seq, end - 1);
}

/* Counts for one slice. Afterwards, next_seq is 0 if no job is left. */
static int count_some(struct grouping *x) {
    struct listing *l = &x->jobs.base;
    struct fsm *f = replica_fsm(l->api->replica);
    int r;

    if (x->least_seq > 0 && fsm_index_complete(f))
        return fsm_scan_failures(f, &x->jobs.next_seq, x->least_seq, on_failure, is_slice_over, x);
    r = job_listing_scan(l);
    if (l->outcome == LISTING_END)
        x->jobs.next_seq = 0;
    return r;
}

/* ---- the response ---------------------------------------------------------------------------- */

static int by_count(const void *a, const void *b) {
    const struct group *x = *(struct group *const *) a, *y = *(struct group *const *) b;

    if (x->out.count != y->out.count)
        return x->out.count > y->out.count ? -1 : 1;
    return x->example > y->example ? -1 : 1;
}

static int sort(struct grouping *x) {
    const struct u64map_slot *slot;
    size_t n = 0;

    x->sorted = arena_alloc(&x->arena, (x->groups.count + 1) * sizeof(struct group *));
    if (!x->sorted)
        return -ENOMEM;
    for (size_t pos = 0; (slot = u64map_next(&x->groups, &pos));)
        x->sorted[n++] = slot->value;
    qsort(x->sorted, n, sizeof(struct group *), by_count);
    return 0;
}

/* Fills in the texts of @g. If its example was removed or has completed during the scan, they stay
 * empty. */
static int describe(struct grouping *x, struct group *g) {
    char line[ERROR_LINE_BYTES_MAX], id[JOB_ID_BYTES_MAX];
    struct api *a = x->jobs.base.api;
    Chronos__V1__FailureGroup *o = &g->out;
    struct error_facts facts;
    struct record_job rec;
    int r;

    arena_clear(&a->scratch);
    r = redact_read_job_flat(x->jobs.base.call, g->example, &a->scratch, &rec);
    o->cause = arena_printf(&x->arena, "%016" PRIx64, g->cause);
    if (r != 0 || !access_sees_job(access_token(x->jobs.base.call), &rec) ||
        fsm_error_facts(&rec).reason == 0)
        return o->cause ? MIN(r, 0) : -ENOMEM;
    facts = fsm_error_facts(&rec);
    job_id_format(g->example, id);
    o->job_id = arena_strdup(&x->arena, id);
    o->error = message_text(error_line(&facts, line), &x->arena);
    o->queue = message_text(rec.queue, &x->arena);
    o->task = message_text(record_task_name(rec.spec), &x->arena);
    o->schedule = message_text(rec.schedule, &x->arena);
    return o->cause && o->job_id && o->error && o->queue && o->task && o->schedule ? 0 : -ENOMEM;
}

/* The listing must not respond on its own when its time is up, because the examples are read last.
 * This function therefore keeps it going with cursor_is_hidden, and checks the time itself. */
static int scan(struct listing *l) {
    struct grouping *x = grouping_of(l);
    int r = 0;

    l->cursor_is_hidden = true;
    if (!x->sorted) {
        r = count_some(x);
        l->outcome = LISTING_MORE;
        if (r == 0 && (x->jobs.next_seq == 0 || x->sources.count >= SOURCES_MAX ||
                       listing_is_late(l, uv_hrtime())))
            r = sort(x);
        return r;
    }
    while (r == 0 && x->described < MIN(x->groups.count, l->page_size)) {
        r = describe(x, x->sorted[x->described++]);
        if (listing_pause(l))
            break;
    }
    return r;
}

static void finish(struct listing *l) {
    Chronos__V1__ListJobsResponse resp = CHRONOS__V1__LIST_JOBS_RESPONSE__INIT;
    struct grouping *x = grouping_of(l);
    Chronos__V1__FailureGroup *groups[SCHEMA_LIST_JOBS_REQUEST_PAGE_SIZE_MAX];
    char token[LISTING_TOKEN_TEXT_BYTES] = "";

    resp.other_failures = x->failures;
    for (; resp.n_groups < x->described; resp.n_groups++) {
        groups[resp.n_groups] = &x->sorted[resp.n_groups]->out;
        resp.other_failures -= groups[resp.n_groups]->count;
    }
    job_listing_token(l, token);
    resp.groups = groups;
    resp.next_page_token = token;
    resp.index = l->index;
    api_answer(l->call, &resp.base);
}

static const struct listing_kind grouping_kind = {.begin = begin,
                                                  .scan = scan,
                                                  .fail = job_listing_fail,
                                                  .finish = finish,
                                                  .free = grouping_free,
                                                  .clock_every = 1};

void failure_groups_list(struct api_call *call, const Chronos__V1__ListJobsRequest *req) {
    struct grouping *x = job_listing_new(call, &grouping_kind, sizeof(*x));
    Chronos__V1__ListJobsRequest newest_first = *req;

    if (!x)
        return;
    arena_init(&x->arena, ARENA_BYTES_MAX);
    x->jobs.base.page_size = req->page_size;
    x->jobs.add = on_record;
    newest_first.oldest_first = false;
    job_listing_start(&x->jobs, &newest_first);
}
