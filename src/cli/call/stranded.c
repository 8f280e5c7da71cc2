#include "cli/call/stranded.h"

#include "base/patterns.h"
#include "cli/call/schedule_calls.h"
#include "cli/must.h"
#include "lib/codec/release.h"
#include "lib/schedule/cron_entry.h"
#include "lib/secrets/secret_uses.h"

#include "chronos/generated/schema_limits.h"
#include "chronos/v1/cluster_service.pb-c.h"
#include "chronos/v1/job_service.pb-c.h"

#include <stdlib.h>
#include <string.h>

#define NAMED_MAX 20
#define SEARCH_MS 3000

void stranded_done(struct stranded *s) {
    buf_done(&s->names);
}

static void add(struct stranded *s, const char *name) {
    s->names.max = SCHEDULE_ARENA_BYTES;
    if (s->count < NAMED_MAX)
        must_print(&s->names, "%s%s", s->count > 0 ? ", " : "", name);
    else if (s->count == NAMED_MAX)
        must_print(&s->names, "%s", ", ...");
    s->count++;
}

static int connect_briefly(const struct cli_common *common, struct client **ret) {
    struct cli_common brief = *common;

    brief.timeout_ms = MIN(brief.timeout_ms, (uint64_t) SEARCH_MS);
    return cli_connect(&brief, ret);
}

/* ---- schedules ------------------------------------------------------------------------------- */

struct search {
    const struct stranded_change *change;
    const Chronos__V1__GetClusterStatusResponse *status;
    int64_t end_ms;
    struct stranded *found;
};

static bool covers(const char *const *patterns, size_t count, const char *queue) {
    for (size_t i = 0; i < count; i++)
        if (patterns_have(patterns[i], slice_of_text(queue)))
            return true;
    return false;
}

/* Returns true if the worker of the change serves @queue, and all others that do so are lost. */
static bool is_last_worker(const struct search *x, const char *queue) {
    bool serves = false;

    for (size_t i = 0; i < x->status->n_workers; i++) {
        const Chronos__V1__WorkerStatus *w = x->status->workers[i];

        if (w->n_tasks > 0 ||
            (w->n_queues > 0 && !covers((const char *const *) w->queues, w->n_queues, queue)))
            continue;
        if (strcmp(w->id, x->change->worker) == 0)
            serves = true;
        else if (strcmp(w->state, "lost") != 0)
            return false;
    }
    return serves;
}

static bool is_stranded(const struct search *x, const Chronos__V1__JobSpec *job) {
    const struct arg_list *kept = x->change->queues;

    if (!job || job->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK ||
        job->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_APPROVAL ||
        (kept && covers(kept->items, kept->count, job->queue)))
        return false;
    return job->host[0] ? strcmp(job->host, x->change->worker) == 0 : is_last_worker(x, job->queue);
}

static int check_schedule(void *arg, const Chronos__V1__Schedule *s) {
    const struct search *x = arg;
    bool stranded = s->spec->n_steps == 0 && is_stranded(x, s->spec->job);

    for (size_t i = 0; i < s->spec->n_steps && !stranded; i++)
        stranded = is_stranded(x, s->spec->steps[i]->job);
    if (stranded && !cron_entry_is_retired(s->spec) && !(s->cron_start && x->change->keeps_entries))
        add(x->found, s->spec->name);
    return cli_now_ms() > x->end_ms ? EXIT_CODE_FAILED : 0;
}

int stranded_find_schedules(const struct cli_common *common, const struct stranded_change *change,
                            struct stranded *ret) {
    const Chronos__V1__GetClusterStatusRequest req = CHRONOS__V1__GET_CLUSTER_STATUS_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__GetClusterStatusResponse *status = NULL;
    _cleanup_(client_freep) struct client *c = NULL;
    struct search x = {.change = change, .end_ms = cli_now_ms() + SEARCH_MS, .found = ret};
    struct client_error e;
    const int r = connect_briefly(common, &c);

    /* The change itself reports an unavailable cluster or a missing permission. */
    ret->is_incomplete = r != 0 || cli_try(c, &req.base, &status, &e) != 0 ||
                         status->leader_id == 0 || status->feature_level < FEATURE_LEVEL_MIN;
    x.status = status;
    if (!ret->is_incomplete)
        ret->is_incomplete =
            schedule_each(c, &(struct schedule_filter){0}, check_schedule, &x) != 0;
    return r;
}

void stranded_warn_schedules(const struct stranded *s, const char *worker) {
    (void) fflush(stdout);
    if (s->count > 0)
        text_warn(
            "%zu schedule%s can no longer run, because only worker %s could run %s: %.*s; "
            "start another worker for the queue, or change the host or queue with \"chronos "
            "schedule update NAME\"",
            s->count, s->count == 1 ? "" : "s", worker, s->count == 1 ? "it" : "them",
            (int) s->names.len, (const char *) s->names.data);
    if (s->is_incomplete)
        text_warn("not all schedules could be checked, so some may still need worker %s", worker);
}

/* ---- secrets --------------------------------------------------------------------------------- */

static bool uses_secret(const Chronos__V1__JobSpec *spec, const char *secret) {
    _cleanup_(freep) uint8_t *packed =
        must_have(malloc(chronos__v1__job_spec__get_packed_size(spec) + 1));
    struct secret_uses uses =
        secret_uses_of(slice_of(packed, chronos__v1__job_spec__pack(spec, packed)));
    struct slice name;

    while (secret_uses_next(&uses, &name))
        if (slice_is(name, secret))
            return true;
    return false;
}

static void find_jobs(struct client *c, const char *secret, struct stranded *ret) {
    Chronos__V1__ListJobsRequest req = CHRONOS__V1__LIST_JOBS_REQUEST__INIT;
    Chronos__V1__JobState pending = CHRONOS__V1__JOB_STATE__JOB_STATE_PENDING;
    _cleanup_(cli_pages_done) struct cli_pages pages = {
        .client = c, .what = "list of pending jobs", .request = &req.base};
    const int64_t end_ms = cli_now_ms() + SEARCH_MS;
    const Chronos__V1__ListJobsResponse *page;

    req.states = &pending;
    req.n_states = 1;
    req.page_size = SCHEMA_LIST_JOBS_REQUEST_PAGE_SIZE_MAX;
    while (!ret->is_incomplete && (page = cli_next_page(&pages))) {
        for (size_t i = 0; i < page->n_jobs; i++)
            if (page->jobs[i]->spec && uses_secret(page->jobs[i]->spec, secret))
                add(ret, page->jobs[i]->id);
        ret->is_incomplete = page->next_page_token[0] && cli_now_ms() > end_ms;
    }
    ret->is_incomplete |= pages.exit_code != 0;
}

void stranded_warn_secret(const struct cli_common *common, const char *secret) {
    _cleanup_(client_freep) struct client *c = NULL;
    _cleanup_(stranded_done) struct stranded s = {0};

    (void) fflush(stdout);
    s.is_incomplete = connect_briefly(common, &c) != 0;
    if (!s.is_incomplete)
        find_jobs(c, secret, &s);
    if (s.count > 0)
        text_warn("%zu pending job%s the secret, and will fail unless you set it again: %.*s",
                  s.count, s.count == 1 ? " uses" : "s use", (int) s.names.len,
                  (const char *) s.names.data);
    if (s.is_incomplete)
        text_warn("not all pending jobs could be checked; those that use the secret will fail");
}
