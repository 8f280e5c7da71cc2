/* `chronos workflow get`, `follow`, `rerun` and `cancel`. */
#include "cli/workflow/cli_workflow.h"

#include "cli/call/schedule_calls.h"
#include "cli/commands.h"
#include "cli/view/job_view.h"
#include "cli/view/run_view.h"

#include <string.h>

#define STATE(x) CHRONOS__V1__JOB_STATE__JOB_STATE_##x

/* Like cli_try(), for a method that returns a run. */
static int try_call(struct client *c, const ProtobufCMessage *request,
                    Chronos__V1__RunResponse **ret, struct client_error *reterr) {
    int r = cli_try(c, request, ret, reterr);

    if (r != 0 || ((*ret)->run && (*ret)->run->n_steps <= STEP_GRAPH_MAX))
        return r;
    cli_reply_freep(ret);
    *ret = NULL;
    *reterr = (struct client_error){.code = RPC_INTERNAL,
                                    .message = "the response contains no valid run"};
    return RPC_INTERNAL;
}

int workflow_fetch(struct client *c, const char *name, Chronos__V1__RunResponse **ret) {
    Chronos__V1__GetRunRequest by_id = CHRONOS__V1__GET_RUN_REQUEST__INIT, by_name = by_id;
    struct client_error e, ignored;
    uint64_t seq;
    bool is_id = job_id_parse_any(name, &seq) == 0;
    int r;

    by_id.id = by_name.schedule = (char *) (uintptr_t) name;
    r = try_call(c, is_id ? &by_id.base : &by_name.base, ret, &e);
    if (r == RPC_NOT_FOUND && is_id) /* the name of a workflow can look like an id */
        r = try_call(c, &by_name.base, ret, &ignored);
    if (r == 0)
        return 0;
    r = cli_fail(name, &e);
    ASSERT(r != EXIT_CODE_OK);
    return r;
}

/* Returns true if the output of @a is more useful than that of @b. */
static bool is_more_useful(const Chronos__V1__RunStep *a, const Chronos__V1__RunStep *b) {
    if (b->state == STATE(FAILED) || a->state == STATE(FAILED))
        return b->state != STATE(FAILED);
    if (b->state == STATE(RUNNING) || a->state == STATE(RUNNING))
        return b->state != STATE(RUNNING);
    return a->started_at_ms > 0 && a->started_at_ms >= b->started_at_ms;
}

int workflow_find_job(struct client *c, const char *name, const char *step,
                      char ret[JOB_ID_BYTES_MAX]) {
    _cleanup_(cli_reply_freep) Chronos__V1__RunResponse *res = NULL;
    const Chronos__V1__RunStep *found = NULL;
    int r = workflow_fetch(c, name, &res);

    if (r != 0)
        return r;
    for (size_t i = 0; i < res->run->n_steps; i++) {
        const Chronos__V1__RunStep *s = res->run->steps[i];

        if (step ? strcmp(s->name, step) == 0 : !found || is_more_useful(s, found))
            found = s;
    }
    if (!found) {
        cli_error("%s: the run has no step %.64s; \"chronos workflow get %s\" lists its steps",
                  name, step ? step : "", res->run->id);
        return EXIT_CODE_NOT_FOUND;
    }
    if (found->skipped != CHRONOS__V1__STEP_SKIP__STEP_SKIP_NONE)
        cli_error("step %s of run %s has no output: %s", found->name, res->run->id, found->message);
    else if (!step)
        cli_error("step %s of run %s; use --step NAME for another step", found->name, res->run->id);
    (void) snprintf(ret, JOB_ID_BYTES_MAX, "%s", found->job_id);
    return 0;
}

/* ---- get and follow -------------------------------------------------------------------------- */

static int run_get(void *values, char **rest, _unused_ size_t rest_count) {
    const struct cli_common *common = values;
    _cleanup_(client_freep) struct client *c = NULL;
    _cleanup_(cli_reply_freep) Chronos__V1__RunResponse *res = NULL;
    int r = cli_connect(common, &c);

    if (r == 0)
        r = workflow_fetch(c, rest[0], &res);
    if (r != 0)
        return r;
    if (common->output == CLI_JSON)
        return cli_print_message(&res->run->base);
    run_view_print(res->run, stdout);
    return EXIT_CODE_OK;
}

static const struct arg_command cmd_get = {
    .name = "get",
    .summary = "show the steps of a run as a tree",
    .positional = "RUN|SCHEDULE",
    .details =
        "Each step is drawn below its upstream step. A step that has several upstream steps,\n"
        "or that continues a long chain, starts at the left margin and names them.",
    .examples =
        "  chronos workflow get nightly\n"
        "  chronos workflow get j21a -o json | jq -r '.steps[].job_id'\n"
        "  chronos workflow get j21a --utc",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_get,
};

static int run_follow(void *values, char **rest, _unused_ size_t rest_count) {
    const struct cli_common *common = values;
    _cleanup_(client_freep) struct client *c = NULL;
    int r = cli_connect(common, &c);

    return r == 0 ? workflow_follow(c, rest[0], common->output) : r;
}

static const struct arg_command cmd_follow = {
    .name = "follow",
    .summary = "show a run until it finishes",
    .positional = "RUN|SCHEDULE",
    .details =
        "On a terminal, the tree is updated in place. Otherwise, one line is printed for each\n"
        "change. With --output json, only the finished run is printed. If the node fails, the\n"
        "command continues on another one. Interrupting it does not cancel the run.\n\n"
        "The exit code is 0 if the run completed, and 1 if it failed or was cancelled.",
    .examples =
        "  chronos workflow follow nightly\n"
        "  chronos workflow follow j21a && deploy\n"
        "  chronos workflow follow nightly --json | jq .state",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_follow,
};

/* ---- rerun ----------------------------------------------------------------------------------- */

struct rerun_values {
    struct cli_common common;
    struct arg_list from;
    bool current, ignore_overlap, skip_dependents, follow;
};

/* Reports the retries of the run's dependent jobs. Returns EXIT_CODE_FAILED if one was rejected. */
static int report_dependents(const Chronos__V1__RunResponse *res) {
    int code = EXIT_CODE_OK;

    for (size_t i = 0; i < res->n_dependents; i++) {
        const Chronos__V1__DependentRetry *d = res->dependents[i];

        if (d->result && d->result->code == RPC_OK)
            fprintf(stderr, "The dependent job %s is retried as %s.\n", d->retry_of,
                    d->result->job_id);
        else
            code = EXIT_CODE_FAILED;
    }
    for (size_t i = 0; i < res->n_warnings; i++)
        text_warn("%s", res->warnings[i]);
    return code;
}

static int run_rerun(void *values, char **rest, _unused_ size_t rest_count) {
    const struct rerun_values *v = values;
    Chronos__V1__RerunWorkflowRequest req = CHRONOS__V1__RERUN_WORKFLOW_REQUEST__INIT;
    _cleanup_(client_freep) struct client *c = NULL;
    _cleanup_(cli_reply_freep) Chronos__V1__RunResponse *old = NULL, *res = NULL;
    struct client_error e;
    int64_t last_completed_ms;
    int r = cli_connect(&v->common, &c);

    if (r == 0)
        r = workflow_fetch(c, rest[0], &old);
    if (r != 0)
        return r;
    /* Afterwards, this could already be the tick of the rerun itself. */
    last_completed_ms = schedule_last_completed_ms(c, old->run->schedule);
    req.id = old->run->id;
    req.current_definition = v->current;
    req.from = (char **) (uintptr_t) v->from.items; /* packing only reads them */
    req.n_from = v->from.count;
    req.ignore_overlap = v->ignore_overlap;
    req.skip_dependents = v->skip_dependents;
    if (try_call(c, &req.base, &res, &e) != 0)
        return cli_fail(req.id, &e);
    if (res->existing && !client_maybe_done(c))
        cli_error("%s was already rerun as %s, so no run was started; to try again, rerun %s",
                  req.id, res->run->id, res->run->id);
    else if (!v->current &&
             schedule_changed_since(c, old->run->schedule, old->run->schedule_revision,
                                    old->run->created_at_ms))
        text_warn(
            "%s: the rerun keeps the run's definition, but workflow %s has been changed "
            "since; to use the current one, add --current",
            req.id, old->run->schedule);
    if (!res->existing)
        (void) schedule_warn_of_repeat(res->run->schedule, last_completed_ms,
                                       res->run->last_completed_tick_ms);
    for (size_t i = 0; !res->existing && i < res->run->n_steps; i++) {
        const Chronos__V1__RunStep *s = res->run->steps[i];

        if (s->approval && !s->reused && v->common.output == CLI_TABLE && !v->follow)
            text_warn("%s: the rerun needs a decision on step %s", res->run->id, s->name);
    }
    r = report_dependents(res);
    if (v->follow)
        return cli_combine(r, workflow_follow(c, res->run->id, v->common.output));
    if (v->common.output == CLI_JSON)
        return cli_combine(r, cli_print_message(&res->base));
    printf("%s\n", res->run->id);
    return r;
}

#define AT(field) offsetof(struct rerun_values, field)

static const struct arg_option rerun_options[] = {
    FLAG_OPTION("current", 0, AT(current),
                "use the current definition of the workflow instead of the original one"),
    LIST_OPTION("from", 0, "STEP", AT(from), "also run this step and its downstream steps again"),
    FLAG_OPTION("ignore-overlap", 0, AT(ignore_overlap), "start even if another run is unfinished"),
    FLAG_OPTION("skip-dependents", 0, AT(skip_dependents),
                "do not retry the jobs that were cancelled because the run did not complete"),
    FLAG_OPTION("follow", 'f', AT(follow),
                "show the new run until it finishes; exit with 0 only if it completed"),
    CLI_COMMON_OPTIONS,
};

static const struct arg_command cmd_rerun = {
    .name = "rerun",
    .summary = "run the failed steps of a finished run again",
    .positional = "RUN|SCHEDULE",
    .details =
        "Starts a new run with the same tick and parameters, and prints its id. It repeats the\n"
        "failed and cancelled steps and all steps downstream of them, and reuses the results\n"
        "of the other steps. Each run is rerun at most once, so the command is safe to repeat\n"
        "with the id of a run. Jobs that were cancelled because the run did not complete are\n"
        "retried, and wait for the new run. If one of those is rejected, the exit code is 1.",
    .examples =
        "  chronos workflow rerun nightly --follow\n"
        "  chronos workflow rerun j21a --current --from dump\n"
        "  chronos workflow rerun j21a",
    ARG_OPTIONS(rerun_options, struct rerun_values),
    .run = run_rerun,
};

/* ---- cancel ---------------------------------------------------------------------------------- */

static int run_cancel(void *values, char **rest, _unused_ size_t rest_count) {
    const struct cli_common *common = values;
    Chronos__V1__CancelRunRequest req = CHRONOS__V1__CANCEL_RUN_REQUEST__INIT;
    _cleanup_(client_freep) struct client *c = NULL;
    _cleanup_(cli_reply_freep) Chronos__V1__RunResponse *old = NULL, *res = NULL;
    struct client_error e;
    int r = cli_connect(common, &c);

    if (r == 0)
        r = workflow_fetch(c, rest[0], &old);
    if (r != 0)
        return r;
    req.id = old->run->id;
    if (try_call(c, &req.base, &res, &e) != 0)
        return cli_fail(req.id, &e);
    if (common->output == CLI_JSON)
        return cli_print_message(&res->base);
    printf("%s  %s%s\n", req.id, job_state_label(res->run->state),
           job_state_is_terminal(old->run->state)   ? " (had already finished)"
           : job_state_is_terminal(res->run->state) ? ""
                                                    : " (being cancelled)");
    for (size_t i = 0; i < res->run->n_steps; i++)
        if (res->run->steps[i]->run_if_cancelled &&
            !job_state_is_terminal(res->run->steps[i]->state))
            cli_error("step %s still runs; to stop it too: chronos job cancel %s",
                      res->run->steps[i]->name, res->run->steps[i]->job_id);
    return EXIT_CODE_OK;
}

static const struct arg_command cmd_cancel = {
    .name = "cancel",
    .summary = "cancel all unfinished steps of a run",
    .positional = "RUN|SCHEDULE",
    .details =
        "Only steps with run_if_cancelled still run; \"chronos job cancel\" stops those too. The\n"
        "command does not wait for running steps to exit; \"chronos workflow follow\" does.",
    .examples =
        "  chronos workflow cancel nightly\n"
        "  chronos workflow cancel j21a",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_cancel,
};

static const struct arg_command *const children[] = {&cmd_workflow_list,   &cmd_get,
                                                     &cmd_follow,          &cmd_rerun,
                                                     &cmd_cancel,          &cmd_workflow_approvals,
                                                     &cmd_workflow_review, &cmd_workflow_approve,
                                                     &cmd_workflow_reject, NULL};

const struct arg_command cmd_workflow = {
    .name = "workflow",
    .summary = "list, inspect, approve, rerun and cancel the runs of workflows",
    .details =
        "A workflow is a schedule with steps. Define it with \"chronos schedule apply\", and "
        "start\n"
        "it with \"chronos schedule trigger\". RUN is the id of a run or of one of its jobs. The\n"
        "name of a workflow selects its newest run, except in review, approve and reject.",
    .examples =
        "  chronos workflow get nightly\n"
        "  chronos job logs nightly --step verify\n"
        "  chronos workflow rerun nightly --follow",
    .children = children,
};
