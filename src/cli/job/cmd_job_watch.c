/* `chronos job watch`: every transition, one line each, resumed without a gap when a node goes. */
#include "cli/job/cli_job.h"
#include "cli/job/job_filter.h"
#include "cli/must.h"
#include "cli/workflow/cli_workflow.h"
#include "base/array.h"
#include "lib/job/job_id.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#define WATCH_IDS_MAX 1000
#define IDS_BYTES_MAX (16UL * 1024 * 1024)

struct watch_values {
    struct cli_common common;
    uint64_t after;
    struct arg_list queues;
    bool from_start;
    bool follow;
    bool first_step;
};

enum watched { WATCHED_LIVE, WATCHED_ENDED_BEFORE, WATCHED_SHOWN };

struct watcher {
    uint32_t output;
    uint64_t index;
    bool moved;
    /* The named jobs, when their ends end the watch; else none. */
    char **ids;
    size_t ids_count;
    enum watched *watched; /* owned: one for each of @ids */
    uint64_t until;        /* what had ended before is shown when the watch is there */
};

static bool all_shown(const struct watcher *w) {
    for (size_t i = 0; i < w->ids_count; i++)
        if (w->watched[i] == WATCHED_LIVE ||
            (w->watched[i] == WATCHED_ENDED_BEFORE && w->index < w->until))
            return false;
    return w->ids_count > 0;
}

static void note_end(struct watcher *w, const Chronos__V1__JobEvent *ev) {
    for (size_t i = 0; i < w->ids_count; i++)
        if (job_state_is_terminal(ev->to) && strcmp(w->ids[i], ev->job_id) == 0)
            w->watched[i] = WATCHED_SHOWN;
}

/* Where the named jobs stand, before watching from there: no end falls between. 0 or the exit
 * code. */
static int look_first(struct client *c, struct watcher *w, const struct watch_values *v) {
    w->watched = must_have(calloc(w->ids_count + 1, sizeof(*w->watched)));
    for (size_t i = 0; i < w->ids_count; i++) {
        _cleanup_(cli_reply_freep) Chronos__V1__GetJobResponse *reply = NULL;
        int r = cli_job_fetch(c, w->ids[i], &reply);

        if (r != 0)
            return r;
        /* Events name a job by its id, which is shorter than any alias. */
        (void) snprintf(w->ids[i], strlen(w->ids[i]) + 1, "%s", reply->job->id);
        if (job_state_is_terminal(reply->job->state))
            w->watched[i] = WATCHED_ENDED_BEFORE;
        w->until = MAX(w->until, reply->index);
        if (i == 0 && v->after == 0 && !v->from_start)
            w->index = reply->index;
    }
    return 0;
}

static void print_word(const char *word, Chronos__V1__JobState state, int width) {
    const char *colour = text_colour_wanted(stdout) ? cli_job_state_colour(state) : NULL;

    if (colour)
        printf("\x1b[%sm%-*s\x1b[0m", colour, width, word);
    else
        printf("%-*s", width, word);
}

static void print_event(const Chronos__V1__JobEvent *ev) {
    Chronos__V1__Job j = CHRONOS__V1__JOB__INIT;
    char when[32], result[128];

    j.state = ev->to;
    j.failure_reason = ev->failure_reason;
    j.exit_code = ev->exit_code;
    j.term_signal = ev->term_signal;
    printf("%8" PRIu64 "  %s  %s  ", ev->index, text_time(ev->at_ms, when), ev->job_id);
    print_word(
        ev->from == CHRONOS__V1__JOB_STATE__JOB_STATE_UNSPECIFIED ? "-" : job_state_label(ev->from),
        ev->from, 9);
    printf(" -> ");
    print_word(job_state_label(ev->to), ev->to, 9);
    if (ev->attempt > 0)
        printf("  attempt %u on %s", ev->attempt, ev->worker_id);
    if (cli_job_result_text(&j, result, sizeof(result))[0])
        printf("  %s", result);
    if (ev->cancel_requested && !job_state_is_terminal(ev->to))
        printf("  (being cancelled)");
    putchar('\n');
}

static int on_events(void *arg, const ProtobufCMessage *message) {
    const Chronos__V1__WatchJobsResponse *m = (const void *) message;
    struct watcher *w = arg;

    w->moved = true;
    for (size_t i = 0; i < m->n_events; i++) {
        if (w->output == CLI_JSON)
            must_do(cli_print_message_line(&m->events[i]->base));
        else
            print_event(m->events[i]);
        note_end(w, m->events[i]);
    }
    must_do(fflush(stdout) != 0 ? -EIO : 0);
    w->index = MAX(w->index, m->index);
    return all_shown(w) ? 1 : 0;
}

static int watch(struct client *c, struct watcher *w, const struct watch_values *v, char **rest,
                 size_t rest_count) {
    const struct client_stream_handler h = {.on_message = on_events, .arg = w};
    struct client_error e = {.code = RPC_OK};
    int r;

    client_stream_start(c);
    do {
        Chronos__V1__WatchJobsRequest req = CHRONOS__V1__WATCH_JOBS_REQUEST__INIT;

        req.after_index = w->index;
        req.from_start = v->from_start && w->index == 0;
        req.job_ids = rest;
        req.n_job_ids = rest_count;
        req.queues = (char **) (uintptr_t) v->queues.items; /* packing only reads them */
        req.n_queues = v->queues.count;
        w->moved = false;
        r = client_stream(c, "/chronos.v1.JobService/WatchJobs", &req.base,
                          &chronos__v1__watch_jobs_response__descriptor, &h, &e);
        if (all_shown(w))
            return EXIT_CODE_OK;
        if (r == 0)
            e = (struct client_error){.code = RPC_UNAVAILABLE,
                                      .message = "the node closed the watch stream"};
    } while (client_stream_retry(c, &e, w->moved, &h));
    if (w->index > 0)
        fprintf(stderr, "Resume with: --after %" PRIu64 "\n", w->index);
    return cli_fail("watch", &e);
}

struct id_list {
    struct arena texts;
    char **items; /* owned; the strings are in texts */
    size_t count, cap;
};

static void id_list_done(struct id_list *l) {
    arena_done(&l->texts);
    free(l->items);
}

static void id_list_add(struct id_list *l, const char *id) {
    must_do(ARRAY_RESERVE(l->items, l->cap, l->count + 1));
    l->items[l->count++] = must_have(arena_strdup(&l->texts, id));
}

/* Adds the job @id to @l, or all steps if @id names a run. Returns 0 or the exit code. */
static int add_watched(struct client *c, const char *id, bool first_step, struct id_list *l) {
    _cleanup_(cli_reply_freep) Chronos__V1__RunResponse *res = NULL;
    const int r = first_step ? 0 : cli_job_fetch_if_run(c, id, &res);

    if (!res)
        id_list_add(l, id);
    for (size_t i = 0; res && i < res->run->n_steps; i++)
        id_list_add(l, res->run->steps[i]->job_id);
    return r;
}

static int run(void *values, char **rest, size_t rest_count) {
    const struct watch_values *v = values;
    struct watcher w = {.output = v->common.output, .index = v->after};
    _cleanup_(id_list_done) struct id_list ids = {.texts.max_bytes = IDS_BYTES_MAX};
    _cleanup_(client_freep) struct client *c = NULL;
    int r;

    if (rest_count > 0 && v->queues.count > 0)
        return cli_usage("job ids cannot be combined with --queue");
    r = cli_connect(&v->common, &c);
    for (size_t i = 0; r == 0 && i < rest_count; i++)
        r = add_watched(c, rest[i], v->first_step, &ids);
    w.ids = ids.items;
    w.ids_count = v->follow ? 0 : ids.count;
    if (r == 0 && w.ids_count > 0)
        r = look_first(c, &w, v);
    if (r == 0 && !all_shown(&w))
        r = watch(c, &w, v, ids.items, ids.count);
    free(w.watched);
    return r;
}

static const struct arg_option options[] = {
    {"after", 0, ARG_UINT, "INDEX", "start after this log index (default: start now)", NULL, NULL,
     offsetof(struct watch_values, after), 0, INT64_MAX},
    LIST_OPTION("queue", 'q', "NAME", offsetof(struct watch_values, queues),
                "only jobs in this queue"),
    FLAG_OPTION("follow", 'f', offsetof(struct watch_values, follow),
                "keep running after all named jobs have finished"),
    FLAG_OPTION("from-start", 0, offsetof(struct watch_values, from_start),
                "start with the oldest event that the node retains"),
    FLAG_OPTION("first-step", 0, offsetof(struct watch_values, first_step),
                "if ID names a run of a workflow, watch only its first step"),
    CLI_COMMON_OPTIONS,
};

const struct arg_command cmd_job_watch = {
    .name = "watch",
    .summary = "print job state changes as they happen",
    .positional = "[ID...]",
    .details =
        "With ids, the command exits when all those jobs have finished. Otherwise it runs\n"
        "until interrupted. If its node fails, it resumes on another node without missing an\n"
        "event. With --output json, each line is one event. The id of a run means all its steps.",
    .examples =
        "  chronos job watch\n"
        "  chronos job watch j21a\n"
        "  chronos job watch --queue mail --queue billing\n"
        "  chronos job watch --after 1207 -o json",
    ARG_OPTIONS(options, struct watch_values),
    .rest_max = WATCH_IDS_MAX,
    .run = run,
};
