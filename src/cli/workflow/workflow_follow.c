/* Follows a run of a workflow. Declared in cli_workflow.h.
 *
 * A watch of the run's jobs reports each transition, and resumes by log index on any node. After
 * each message, the run is read again for the details that events lack. The run can therefore be
 * ahead of the watch, and the command continues until the watch has caught up. */
#include "cli/workflow/cli_workflow.h"

#include "base/array.h"
#include "cli/view/job_view.h"
#include "cli/must.h"
#include "cli/view/run_view.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define REDRAW_MS 500

enum view { VIEW_NONE, VIEW_LINES, VIEW_LIVE };

/* A transition that has not been printed. */
struct change {
    size_t step;
    Chronos__V1__JobState state;
    uint32_t attempt;
    int64_t at_ms;
    char worker_id[256];
};

struct follower {
    struct client *client;
    enum view view;
    Chronos__V1__RunResponse *res; /* owned; the newest state of the run */
    int64_t fetched_ms;
    uint64_t index;  /* the watch resumes after this index */
    size_t messages; /* received on the current stream */
    /* VIEW_LINES */
    struct change *changes; /* owned */
    size_t changes_count, changes_cap;
    bool reported[STEP_GRAPH_MAX]; /* the terminal state of the step has been printed */
    bool asked[STEP_GRAPH_MAX];    /* the opening of the approval step has been printed */
    /* VIEW_LIVE */
    size_t frame_lines;
    int64_t drawn_ms;
};

static void flush(void) {
    must_do(fflush(stdout) == 0 ? 0 : -EIO);
}

/* ---- the live view --------------------------------------------------------------------------- */

static void erase(struct follower *f) {
    if (f->frame_lines > 0)
        printf("\r\x1b[%zuA\x1b[J", f->frame_lines);
    f->frame_lines = 0;
}

/* Line wrapping is off during a frame, so that its height is known even with wide characters. */
static void draw(struct follower *f) {
    f->drawn_ms = cli_now_ms();
    erase(f);
    fputs("\x1b[?7l", stdout);
    f->frame_lines =
        run_view_print_frame(f->res->run, MAX(f->drawn_ms - f->fetched_ms, (int64_t) 0),
                             text_terminal_rows(stdout), text_terminal_columns(stdout), stdout);
    fputs("\x1b[?7h", stdout);
    flush();
}

static void on_tick(void *arg) {
    struct follower *f = arg;

    if (f->view == VIEW_LIVE && llabs(cli_now_ms() - f->drawn_ms) >= REDRAW_MS)
        draw(f);
}

/* ---- one line for each change ---------------------------------------------------------------- */

/* Prints the current state of each step that has started or finished, unless it is reported. */
static void print_states(struct follower *f) {
    const Chronos__V1__Run *run = f->res->run;

    for (size_t i = 0; i < run->n_steps; i++) {
        const Chronos__V1__RunStep *s = run->steps[i];

        if (f->reported[i] || s->state == CHRONOS__V1__JOB_STATE__JOB_STATE_PENDING)
            continue;
        f->reported[i] = job_state_is_terminal(s->state);
        run_view_print_change(run, s, f->reported[i] ? s->ended_at_ms : s->started_at_ms, stdout);
    }
}

/* A terminal state does not change, so the run has its details. Other states may be outdated. */
static void print_changes(struct follower *f) {
    const Chronos__V1__Run *run = f->res->run;

    for (struct change *c = f->changes; c < f->changes + f->changes_count; c++) {
        Chronos__V1__RunStep then = CHRONOS__V1__RUN_STEP__INIT;
        const Chronos__V1__RunStep *now = run->steps[c->step];

        then.name = now->name;
        then.job_id = now->job_id;
        then.state = c->state;
        then.attempt = c->attempt;
        then.worker_id = c->worker_id;
        if (c->state == now->state && c->attempt == now->attempt)
            then.message = now->message;
        f->reported[c->step] = job_state_is_terminal(c->state);
        run_view_print_change(run, f->reported[c->step] ? now : &then, c->at_ms, stdout);
    }
    f->changes_count = 0;
}

/* An approval step stays pending when it opens, so the opening is not a transition. */
static void print_requests(struct follower *f) {
    const Chronos__V1__Run *run = f->res->run;

    for (size_t i = 0; i < run->n_steps; i++) {
        if (f->asked[i] || !run_step_awaits_approval(run->steps[i]))
            continue;
        f->asked[i] = true;
        run_view_print_change(run, run->steps[i], run->steps[i]->started_at_ms, stdout);
        run_view_print_request(run->steps[i], stdout);
    }
}

static void note_change(struct follower *f, const Chronos__V1__JobEvent *ev) {
    const Chronos__V1__Run *run = f->res->run;
    struct change c = {.state = ev->to, .attempt = ev->attempt, .at_ms = ev->at_ms};

    while (c.step < run->n_steps && strcmp(run->steps[c.step]->job_id, ev->job_id) != 0)
        c.step++;
    if (c.step == run->n_steps || ev->from == ev->to)
        return;
    (void) snprintf(c.worker_id, sizeof(c.worker_id), "%s", ev->worker_id);
    must_do(ARRAY_RESERVE(f->changes, f->changes_cap, f->changes_count + 1));
    f->changes[f->changes_count++] = c;
}

/* ---- following ------------------------------------------------------------------------------- */

/* Stops the stream at the first events. The live view also stops it at a keepalive message, because
 * the reason why a step waits can change without an event. */
static int on_message(void *arg, const ProtobufCMessage *message) {
    const Chronos__V1__WatchJobsResponse *m = (const void *) message;
    struct follower *f = arg;

    f->index = MAX(f->index, m->index);
    for (size_t i = 0; f->view == VIEW_LINES && i < m->n_events; i++)
        note_change(f, m->events[i]);
    return f->messages++ > 0 && f->view == VIEW_LIVE ? 1 : m->n_events > 0;
}

/* Waits until the run may have changed. Returns 0 or the gRPC code. */
static int watch(struct follower *f, struct client_error *reterr) {
    const struct client_stream_handler h = {.on_message = on_message, .on_tick = on_tick, .arg = f};
    Chronos__V1__WatchJobsRequest req = CHRONOS__V1__WATCH_JOBS_REQUEST__INIT;
    char *ids[STEP_GRAPH_MAX];
    int r;

    req.job_ids = ids;
    for (size_t i = 0; i < f->res->run->n_steps; i++)
        if (!f->res->run->steps[i]->reused)
            ids[req.n_job_ids++] = f->res->run->steps[i]->job_id;
    client_stream_start(f->client);
    do {
        req.after_index = f->index;
        f->messages = 0;
        r = client_stream(f->client, "/chronos.v1.JobService/WatchJobs", &req.base,
                          &chronos__v1__watch_jobs_response__descriptor, &h, reterr);
    } while (r != 0 && r != RPC_OUT_OF_RANGE &&
             client_stream_retry(f->client, reterr, f->messages > 0, &h));
    return r;
}

static bool is_done(const struct follower *f) {
    for (size_t i = 0; f->view == VIEW_LINES && i < f->res->run->n_steps; i++)
        if (!f->reported[i])
            return false;
    return job_state_is_terminal(f->res->run->state);
}

/* Reads the run and shows the changes. If @restart, the watch continues from that state. */
static int update(struct follower *f, const char *name, bool restart) {
    Chronos__V1__RunResponse *res = NULL;
    int r = workflow_fetch(f->client, name, &res);

    if (r != 0)
        return r;
    ASSERT(!f->res || res->run->n_steps == f->res->run->n_steps); /* a run keeps its steps */
    cli_reply_freep(&f->res);
    f->res = res;
    f->fetched_ms = cli_now_ms();
    if (restart || f->view != VIEW_LINES)
        f->index = res->index;
    if (f->view == VIEW_LINES && restart)
        print_states(f);
    else if (f->view == VIEW_LINES)
        print_changes(f);
    else if (f->view == VIEW_LIVE && !is_done(f))
        draw(f);
    if (f->view == VIEW_LINES)
        print_requests(f);
    flush();
    return 0;
}

static int print_result(struct follower *f) {
    erase(f);
    if (f->view == VIEW_LIVE)
        run_view_print(f->res->run, stdout);
    else if (f->view == VIEW_LINES)
        run_view_print_outcome(f->res->run, stdout);
    else
        cli_print_message(&f->res->run->base);
    return f->res->run->state == CHRONOS__V1__JOB_STATE__JOB_STATE_COMPLETED ? EXIT_CODE_OK
                                                                             : EXIT_CODE_FAILED;
}

#define FRAME_BYTES ((size_t) 64 * 1024)

int workflow_follow(struct client *c, const char *name, uint32_t output) {
    struct follower f = {.client = c, .view = VIEW_NONE};
    int r;

    if (output == CLI_TABLE)
        f.view = text_terminal_rows(stdout) > 0 ? VIEW_LIVE : VIEW_LINES;
    /* A frame is written at once, so it does not flicker, and Ctrl-C cannot leave wrapping off. */
    if (f.view == VIEW_LIVE) /* stdout keeps the buffer until the process exits */
        (void) setvbuf(stdout, must_have(malloc(FRAME_BYTES)), _IOFBF, FRAME_BYTES);
    r = update(&f, name, /* restart= */ true);
    while (r == 0 && !is_done(&f)) {
        struct client_error e;
        int code = watch(&f, &e);

        /* After RPC_OUT_OF_RANGE, the node no longer has the events that were missed. */
        if (code == 0 || code == RPC_OUT_OF_RANGE)
            r = update(&f, f.res->run->id, /* restart= */ code != 0);
        else
            r = cli_fail(f.res->run->id, &e);
    }
    if (r == 0)
        r = print_result(&f);
    cli_reply_freep(&f.res);
    free(f.changes);
    return r;
}
