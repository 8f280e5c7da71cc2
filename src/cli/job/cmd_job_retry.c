/* `chronos job retry`: retries failed or cancelled jobs, selected by id or by filter. The cluster
 * retries each job at most once, so the command is safe to repeat. */
#include "cli/call/field_options.h"
#include "cli/call/schedule_calls.h"
#include "cli/job/cli_job.h"
#include "cli/job/job_filter.h"
#include "cli/must.h"
#include "lib/job/job_id.h"
#include "base/array.h"
#include "base/map.h"

#include "chronos/generated/schema_limits.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#define CALL_IDS_MAX 1000
#define PAGE_SIZE 1000
#define DEFINITIONS_MAX 10 /* this many retried jobs are compared with their schedules */
#define TEXTS_BYTES_MAX (1UL << 20)
#define DEPENDENTS_MAX 100 /* in BatchProgress.cancelled_dependents */
#define NOTED_MAX 100      /* ids that note_dependents() examines */
#define IDS_MAX 100000     /* maximum number of ids on the command line */

struct retry_values {
    struct job_filter filter;
    bool failed;
    bool dry_run;
    bool ignore_overlap;
    bool skip_dependents;
    bool from_start;
};

struct known_batch {
    char id[JOB_ID_BYTES_MAX];
    bool takes_retries; /* its members are retried separately */
    Chronos__V1__GetJobResponse
        *failed;      /* owned; set if the batch has failed and can be reopened */
    uint32_t matches; /* the members that the filters select */
};

struct ids {
    char **items; /* the array and its strings are owned */
    size_t count, cap;
    size_t steps;    /* matching jobs that were left out because they are steps of workflows */
    size_t rejected; /* batches whose matching members cannot be retried */
    struct known_batch *batches; /* owned */
    size_t batches_count, batches_cap;
    /* For each schedule, the earliest start of a period that a dry run has checked, or INT64_MIN
     * after a warning. The keys and values are in names. */
    struct bytesmap checked;
    struct arena names;
};

static void ids_done(struct ids *l) {
    for (size_t i = 0; i < l->count; i++)
        free(l->items[i]);
    for (size_t i = 0; i < l->batches_count; i++)
        cli_reply_freep(&l->batches[i].failed);
    free(l->items);
    free(l->batches);
    bytesmap_done(&l->checked);
    arena_done(&l->names);
}

static void ids_add(struct ids *l, const char *id) {
    must_do(ARRAY_RESERVE(l->items, l->cap, l->count + 1));
    l->items[l->count++] = must_have(strdup(id));
}

/* Adds @j and, if it is a batch, the dependents that were cancelled because of it. */
static void ids_add_job(struct ids *l, const Chronos__V1__Job *j) {
    ids_add(l, j->id);
    if (!j->batch)
        return;
    for (size_t i = 0; i < j->batch->n_cancelled_dependents; i++)
        ids_add(l, j->batch->cancelled_dependents[i]);
    if (j->batch->n_cancelled_dependents == DEPENDENTS_MAX)
        fprintf(stderr,
                "%s: only the first %d cancelled dependents are retried with the batch; retry any "
                "others with \"chronos job retry ID\".\n",
                j->id, DEPENDENTS_MAX);
}

/* ---- selection ------------------------------------------------------------------------------ */

static void tell_plan(const Chronos__V1__Job *j) {
    char command[256], text[128];
    _cleanup_(freep) char *result = text_line(cli_job_summary_text(j, text, sizeof(text)));
    _cleanup_(freep) char *line =
        text_line(cli_job_command_text(j->spec, command, sizeof(command)));

    printf("%s  %s  %s\n", j->id, result, line);
}

static void select_job(const struct retry_values *v, const Chronos__V1__Job *j, struct ids *ids) {
    ids_add_job(ids, j);
    if (!v->dry_run || v->filter.common.output != CLI_TABLE)
        return;
    tell_plan(j);
    for (size_t i = 0; j->batch && i < j->batch->n_cancelled_dependents; i++)
        printf("%s  cancelled because of %s\n", j->batch->cancelled_dependents[i], j->id);
}

/* Returns the entry for the batch @id. Reads the batch the first time, and reports if its members
 * cannot be retried. A cancelled batch is reopened only on request. */
static struct known_batch *batch_of(struct client *c, char *id, struct ids *ids) {
    Chronos__V1__GetJobRequest req = CHRONOS__V1__GET_JOB_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__GetJobResponse *res = NULL;
    const Chronos__V1__Job *batch;
    struct known_batch *b;
    struct client_error e;

    for (size_t i = ids->batches_count; i > 0; i--)
        if (strcmp(ids->batches[i - 1].id, id) == 0)
            return &ids->batches[i - 1];
    req.job_id = id;
    /* If the batch cannot be read, the node reports the outcome for each member. */
    batch = cli_try(c, &req.base, &res, &e) == 0 ? res->job : NULL;
    must_do(ARRAY_RESERVE(ids->batches, ids->batches_cap, ids->batches_count + 1));
    b = &ids->batches[ids->batches_count++];
    *b = (struct known_batch){.takes_retries =
                                  !batch || !batch->batch ||
                                  (batch->finished_at_ms == 0 && !batch->cancel_requested)};
    (void) snprintf(b->id, sizeof(b->id), "%s", id);
    if (!batch || b->takes_retries)
        return b;
    if (batch->state == CHRONOS__V1__JOB_STATE__JOB_STATE_FAILED && !batch->retried_as[0]) {
        b->failed = TAKE_PTR(res);
        return b;
    }
    ids->rejected++;
    if (batch->retried_as[0])
        (void) cli_error(
            "%s: its members were not retried, because the batch was already reopened as %s", id,
            batch->retried_as);
    else
        (void) cli_error(
            "%s: its members were not retried, because the batch was cancelled; use \"chronos job "
            "reopen %s\"",
            id, id);
    return b;
}

/* A reopen retries every member that did not complete, so this selects the failed batch @b only if
 * the filters have selected all of those. */
static void select_batch(const struct retry_values *v, const struct known_batch *b,
                         struct ids *ids) {
    const Chronos__V1__Job *j = b->failed->job;
    const uint32_t incomplete = j->batch->total - j->batch->completed;

    if (b->matches >= incomplete) {
        fprintf(stderr, "%s: the batch has failed, so its members are retried by reopening it.\n",
                b->id);
        select_job(v, j, ids);
        return;
    }
    ids->rejected++;
    (void) cli_error("%s: the batch was not reopened, because that would also retry %" PRIu32
                     " of its members that were cancelled, were dismissed or do not match; to "
                     "retry those too, use \"chronos job reopen %s\"",
                     b->id, incomplete - b->matches, b->id);
}

/* Prints the warning that the retry of @j would return, once for each schedule. */
static void warn_of_repeat(struct client *c, const Chronos__V1__Job *j, struct ids *ids) {
    int64_t *from_ms = bytesmap_get(&ids->checked, slice_of_text(j->schedule));

    if (!j->schedule[0] || (from_ms && *from_ms <= j->last_completed_tick_ms))
        return;
    if (!from_ms) {
        const char *name = must_have(arena_strdup(&ids->names, j->schedule));

        from_ms = must_have(arena_alloc(&ids->names, sizeof(*from_ms)));
        must_do(bytesmap_put(&ids->checked, slice_of_text(name), from_ms));
    }
    *from_ms = j->last_completed_tick_ms;
    if (schedule_warn_of_repeat(j->schedule, schedule_last_completed_ms(c, j->schedule), *from_ms))
        *from_ms = INT64_MIN;
}

static void add_page(struct client *c, const struct retry_values *v,
                     const Chronos__V1__ListJobsResponse *res, struct ids *ids) {
    for (size_t i = 0; i < res->n_jobs; i++) {
        const Chronos__V1__Job *j = res->jobs[i];
        struct known_batch *b;

        if (j->retried_as[0] || j->dismissed || j->rerun || (j->step[0] && j->member_of[0]))
            continue; /* not an open failure */
        if (j->step[0]) {
            ids->steps++;
            continue;
        }
        if (v->dry_run)
            warn_of_repeat(c, j, ids);
        b = j->batch || j->member_of[0] ? batch_of(c, j->batch ? j->id : j->member_of, ids) : NULL;
        if (!b || (b->takes_retries && !j->batch))
            select_job(v, j, ids);
        else if (b->takes_retries) /* it was listed as failed, but could not be read */
            ids->rejected +=
                cli_error("%s: cannot read the batch; run the command again", j->id) != 0;
        else
            b->matches += !j->batch;
    }
}

/* Collects the ids of all matching jobs, oldest first. All pages are read before any job is
 * retried; otherwise a retry that fails quickly would match as well. */
static int find(struct client *c, const struct retry_values *v, struct ids *ids) {
    Chronos__V1__JobState failed[] = {CHRONOS__V1__JOB_STATE__JOB_STATE_FAILED};
    Chronos__V1__ListJobsRequest req = CHRONOS__V1__LIST_JOBS_REQUEST__INIT;
    _cleanup_(cli_pages_done) struct cli_pages pages = {
        .client = c, .what = "retry", .request = &req.base};
    const Chronos__V1__ListJobsResponse *res;
    _cleanup_(arena_done) struct arena texts = {.max_bytes = TEXTS_BYTES_MAX};
    int r;

    req.states = failed;
    req.n_states = ARRAY_LEN(failed);
    req.page_size = PAGE_SIZE;
    req.oldest_first = true;
    r = job_filter_fill(&v->filter, &req, &texts);
    while (r == 0 && (res = cli_next_page(&pages)))
        add_page(c, v, res, ids);
    for (size_t i = 0; pages.exit_code == 0 && i < ids->batches_count; i++)
        if (ids->batches[i].failed)
            select_batch(v, &ids->batches[i], ids);
    return r != 0 ? r : pages.exit_code;
}

/* ---- retrying ------------------------------------------------------------------------------- */

struct outcome {
    bool json;
    struct buf jobs; /* owned; only for JSON output */
    size_t failed;   /* jobs that could not be retried */
    size_t compared; /* jobs that warn_if_outdated() has read */
};

static void tell(struct outcome *o, const char *id, const Chronos__V1__SubmitJobResult *res) {
    o->failed += res->code != RPC_OK || res->unique_key_held;
    if (res->code != RPC_OK) {
        (void) cli_error("%s: %s", id, res->message);
    } else if (o->json) {
        cli_json_add(&o->jobs, AS_STRING("retry_of", id), AS_STRING("job_id", res->job_id),
                     AS_BOOL("existing", res->existing),
                     AS_BOOL("unique_key_held", res->unique_key_held));
    } else if (res->unique_key_held) {
        printf("%s  was not retried: %s holds its unique key and has not finished\n", id,
               res->job_id);
    } else {
        printf("%s  %s %s\n", id, res->existing ? "was already retried as" : "is retried as",
               res->job_id);
    }
}

/* Warns once if the retried job @id is a run of a schedule that has been changed since. */
static void warn_if_outdated(struct client *c, struct outcome *o, char *id) {
    Chronos__V1__GetJobRequest req = CHRONOS__V1__GET_JOB_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__GetJobResponse *res = NULL;
    struct client_error ignored;

    req.job_id = id;
    if (o->compared++ >= DEFINITIONS_MAX || cli_try(c, &req.base, &res, &ignored) != 0 ||
        !res->job || !res->job->schedule[0] ||
        !schedule_changed_since(c, res->job->schedule, res->job->schedule_revision,
                                res->job->created_at_ms))
        return;
    o->compared = DEFINITIONS_MAX;
    text_warn(
        "%s: the retry keeps the job's definition, but schedule %s has been changed since; "
        "to run the current one, use \"chronos schedule trigger %s\" or a backfill",
        id, res->job->schedule, res->job->schedule);
}

/* Retries up to CALL_IDS_MAX jobs from the start of @ids in one call. Sets *ret_done to the number
 * of jobs that got a final result. The ids that the node had no capacity for are moved to
 * ids[*ret_done] and after, so that the next call sends them again. Returns 0 or the exit code. */
static int retry_some(struct client *c, const struct retry_values *v, char **ids, size_t count,
                      struct outcome *o, size_t *ret_done) {
    Chronos__V1__RetryJobsRequest req = CHRONOS__V1__RETRY_JOBS_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__RetryJobsResponse *res = NULL;
    char *again[CALL_IDS_MAX];
    struct client_error e;
    bool progress = false;
    size_t left = 0;

    req.job_ids = ids;
    req.n_job_ids = MIN(count, (size_t) CALL_IDS_MAX);
    req.ignore_overlap = v->ignore_overlap;
    req.skip_dependents = v->skip_dependents;
    req.from_start = v->from_start;
    if (cli_try(c, &req.base, &res, &e) != 0)
        return cli_fail("retry", &e);
    if (res->n_results != req.n_job_ids) {
        e = (struct client_error){.code = RPC_INTERNAL,
                                  .message = "the response has the wrong number of results"};
        return cli_fail("retry", &e);
    }
    /* RESOURCE_EXHAUSTED means that the call was too large or that the job's queue is full. If
     * every job got that code, a queue is full, and sending the jobs again would not help. */
    for (size_t i = 0; i < res->n_results; i++)
        progress = progress || res->results[i]->code != RPC_RESOURCE_EXHAUSTED;
    for (size_t i = 0; i < res->n_results; i++) {
        if (progress && res->results[i]->code == RPC_RESOURCE_EXHAUSTED)
            again[left++] = ids[i];
        else
            tell(o, ids[i], res->results[i]);
        if (res->results[i]->code == RPC_OK && !res->results[i]->existing)
            warn_if_outdated(c, o, ids[i]);
    }
    (void) fflush(stdout);
    for (size_t i = 0; i < res->n_warnings; i++)
        text_warn("%s", res->warnings[i]);
    *ret_done = req.n_job_ids - left;
    memcpy(ids + *ret_done, again, left * sizeof(*ids));
    return 0;
}

static int by_id(const void *a, const void *b) {
    return strcmp(*(char *const *) a, *(char *const *) b);
}

static int retry_all(struct client *c, const struct retry_values *v, char **ids, size_t count) {
    struct outcome o = {.json = v->filter.common.output == CLI_JSON};
    _cleanup_(freep) char **todo = must_have(calloc(count + 1, sizeof(*todo)));
    size_t done = 0, some = 0;
    int r = 0;

    for (size_t i = 0; i < count; i++)
        todo[i] = ids[i];
    /* A node orders the jobs within one call. If several calls are needed, sort the ids here so
     * that the oldest jobs are retried first. */
    if (count > CALL_IDS_MAX)
        qsort(todo, count, sizeof(*todo), by_id);
    for (; r == 0 && !v->dry_run && done < count; done += some)
        r = retry_some(c, v, todo + done, count - done, &o, &some);
    for (size_t i = 0; v->dry_run && o.json && i < count; i++)
        cli_json_add(&o.jobs, AS_STRING("retry_of", ids[i]));
    if (o.json)
        cli_print_list(&o.jobs); /* even after a failure, report the retries that succeeded */
    else if (v->dry_run)
        fprintf(stderr, "%zu failed job%s\n%s", count, count == 1 ? " matches." : "s match.",
                count > 0 ? "A dry run does not check unique keys, queue limits, dependencies or "
                            "permissions, which can prevent a retry.\n"
                          : "");
    else if (count == 0)
        fprintf(stderr, "No matching failed job is left to retry.\n");
    buf_done(&o.jobs);
    return r == 0 && o.failed > 0 ? EXIT_CODE_FAILED : r;
}

int cli_job_retry(struct client *c, const struct cli_common *common, const Chronos__V1__Job *j,
                  bool from_start) {
    const struct retry_values v = {.filter.common = *common, .from_start = from_start};
    _cleanup_(ids_done) struct ids ids = {0};

    ids_add_job(&ids, j);
    return retry_all(c, &v, ids.items, ids.count);
}

/* Reports the batches among @ids that were reopened without their cancelled dependents. */
static void note_dependents(struct client *c, char **ids, size_t count) {
    for (size_t i = 0; i < MIN(count, (size_t) NOTED_MAX); i++) {
        Chronos__V1__GetJobRequest req = CHRONOS__V1__GET_JOB_REQUEST__INIT;
        _cleanup_(cli_reply_freep) Chronos__V1__GetJobResponse *res = NULL;
        const Chronos__V1__BatchProgress *b;
        struct client_error e;
        size_t named = 0;

        req.job_id = ids[i];
        if (cli_try(c, &req.base, &res, &e) != 0)
            return; /* the retries have succeeded nevertheless */
        b = res->job ? res->job->batch : NULL;
        for (size_t k = 0; b && k < b->n_cancelled_dependents; k++)
            for (size_t n = 0; n < count; n++)
                named += strcmp(ids[n], b->cancelled_dependents[k]) == 0;
        if (b && named < b->n_cancelled_dependents)
            fprintf(stderr,
                    "%s: this command does not retry the batch's callbacks; to retry them too, use "
                    "\"chronos job reopen %s\".\n",
                    ids[i], ids[i]);
    }
}

static int run(void *values, char **rest, size_t rest_count) {
    struct retry_values *v = values;
    _cleanup_(client_freep) struct client *c = NULL;
    struct ids found = {.names.max_bytes = SCHEDULE_ARENA_BYTES};
    int r;

    v->failed = v->failed || (rest_count == 0 && (v->filter.cause || v->filter.error_contains));
    if ((rest_count > 0) == v->failed)
        return cli_usage("specify either job ids or --failed");
    if (!v->failed && (job_filter_is_given(&v->filter) || v->dry_run))
        return cli_usage(
            "filters and --dry-run require --failed and cannot be combined with job ids");
    r = field_options_check_labels(&v->filter.labels);
    if (r == 0)
        r = cli_connect(&v->filter.common, &c);
    if (r == 0 && v->failed)
        r = find(c, v, &found);
    if (r == 0)
        r = retry_all(c, v, v->failed ? found.items : rest, v->failed ? found.count : rest_count);
    if (r == 0)
        note_dependents(c, rest, rest_count);
    if (r == 0 && found.count + found.steps + found.rejected == 0)
        job_filter_explain_empty(&v->filter);
    if (found.steps > 0)
        fprintf(stderr,
                "%zu failed step%s of workflows cannot be retried individually; use \"chronos "
                "workflow rerun RUN\".\n",
                found.steps, found.steps == 1 ? "" : "s");
    ids_done(&found);
    return r == 0 && found.rejected > 0 ? EXIT_CODE_FAILED : r;
}

#define AT(field) offsetof(struct retry_values, field)

static const struct arg_group *const groups[] = {&job_filter_options, NULL};

static const struct arg_option options[] = {
    FLAG_OPTION("failed", 'f', AT(failed), "retry all open failures that match the filters"),
    FLAG_OPTION("dry-run", 0, AT(dry_run), "list the matching jobs without retrying them"),
    FLAG_OPTION("from-start", 0, AT(from_start), "do not resume tasks from their checkpoints"),
    FLAG_OPTION("ignore-overlap", 0, AT(ignore_overlap),
                "do not wait for unfinished runs of the job's schedule"),
    FLAG_OPTION("skip-dependents", 0, AT(skip_dependents),
                "do not run the dependent schedules that were skipped because of the failure"),
    CLI_COMMON_OPTIONS,
};

const struct arg_command cmd_job_retry = {
    .name = "retry",
    .summary = "retry failed or cancelled jobs as new jobs",
    .positional = "[ID...]",
    .details =
        "Each job is retried at most once, so the command is safe to repeat. The new job\n"
        "obeys the same rules as a submitted one: unique key, dependencies and queue limits.\n"
        "If a job cannot be retried, the others still are, and the exit code is 1. --dry-run\n"
        "does not check these rules. A task resumes from its checkpoint, if it has the same "
        "inputs.\n\n"
        "If the job was a run of a schedule, its retry waits for the schedule's unfinished runs.\n"
        "When the retry completes, dependent schedules that were skipped because of the failure\n"
        "run too. For a step of a workflow, use \"chronos workflow rerun\" instead, and for a\n"
        "batch with dependent jobs, \"chronos job reopen\".",
    .examples =
        "  chronos job retry j21a j21b\n"
        "  chronos job retry --cause 5c1f0e9a7b3d2c48\n"
        "  chronos job retry --failed --since 03:00 --label db=main --dry-run",
    .common = "failed queue schedule label cause since dry-run",
    ARG_OPTIONS(options, struct retry_values),
    .groups = groups,
    .rest_max = IDS_MAX,
    .run = run,
};
