/* `chronos schedule`: the group, and the small commands get, pause, resume, trigger. */
#include "cli/schedule/cli_schedule.h"

#include "cli/commands.h"
#include "cli/call/field_options.h"
#include "cli/job/cli_job.h"
#include "cli/call/lost_report.h"
#include "cli/call/pause_options.h"
#include "cli/workflow/cli_workflow.h"

#include <inttypes.h>
#include <unistd.h>

#include "chronos/generated/schema_limits.h"

#define TRIGGER_ARGS_MAX 10000
#define NAMES_MAX 10000
#define CONFIRM_MS 3000 /* the wait for the hosts of paused crontab entries */
#define CONFIRM_LOOK_MS 100
/* This default distinguishes such a pause from one that another user has set without a reason. */
#define LABEL_REASON "paused by label"

/* ---- get --------------------------------------------------------------------------------------
 */

/* Suggests @s and ends the search if its name is similar to the name @typed. */
static int suggest_name(void *typed, const Chronos__V1__Schedule *s) {
    return cli_suggest(typed, (const char *[]){s->spec->name}, 1);
}

static int run_get(void *values, char **rest, _unused_ size_t rest_count) {
    const struct cli_common *common = values;
    _cleanup_(client_freep) struct client *c = NULL;
    _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *res = NULL;
    const char first[] = {rest[0][0], '\0'};
    struct client_error e;
    int r = cli_connect(common, &c);

    if (r != 0)
        return r;
    if (schedule_try_get(c, rest[0], &res, &e) == 0)
        return schedule_print(res->schedule, common->output);
    r = cli_fail(rest[0], &e);
    if (e.code == RPC_NOT_FOUND) /* the first letter keeps the search short */
        (void) !schedule_each(c, &(struct schedule_filter){.prefix = first}, suggest_name, rest[0]);
    return r;
}

const struct arg_command cmd_schedule_get = {
    .name = "get",
    .summary = "show one schedule",
    .positional = "NAME",
    .examples =
        "  chronos schedule get report\n"
        "  chronos schedule get report -o json | jq .next_run_ms\n"
        "  chronos schedule get report --utc",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_get,
};

/* ---- pause and resume -------------------------------------------------------------------------
 */

struct pause_values {
    struct cli_common common;
    struct arg_list labels;
    bool all, drop_buffered;
    struct pause_options end;
    const char *reason;
};

/* One request that goes out for each schedule. */
struct pausing {
    const struct pause_values *v;
    const char *done;
    const ProtobufCMessage *request;
    char **name;   /* in the request */
    char **reason; /* in the request; NULL for a resume */
    struct client *client;
    size_t count;
    int worst;
    int64_t confirm_end_ms;
    int64_t until_ms;        /* the requested end of a pause, or 0 */
    int64_t end_ms;          /* the latest end of the timed pauses that are now in force, or 0 */
    struct lost_report lost; /* of all schedules together, unless the output is JSON */
};

/* @request has its name set already; @name "" = all. */
static int send_pause(struct pausing *p, const char *name) {
    struct client *c = p->client;
    const struct arg_list names = {.items = (void *) p->name, .count = name[0] != '\0'};
    const char *what = name[0] ? name : "all schedules";
    _cleanup_(cli_reply_freep) Chronos__V1__PauseScheduleResponse *res = NULL;
    int r = cli_call(c, what, p->request, &res);

    if (r != 0)
        return r;
    for (size_t i = 0; i < res->n_warnings; i++)
        text_warn("%s", res->warnings[i]);
    pause_options_advise(res->longer_pause);
    p->end_ms = MAX(p->end_ms, pause_options_end_ms(p->until_ms, res->longer_pause));
    if (p->v->common.output == CLI_JSON) {
        lost_report_stop(c, &p->v->common, (struct lost_selector){.names = &names}, res->stop,
                         &res->base);
        return 0;
    }
    printf("%s %s%s", what, res->changed || client_maybe_done(c) ? "" : "already ", p->done);
    if (res->dropped_ticks > 0)
        printf(", %" PRIu32 " buffered tick%s dropped", res->dropped_ticks,
               res->dropped_ticks == 1 ? "" : "s");
    putchar('\n');
    lost_report_add_stop(&p->lost, c, name[0] ? name : NULL, res->stop);
    return 0;
}

/* Waits until the host of @s, if that is a crontab entry, has confirmed. Otherwise warns. */
static int await_host(void *arg, const Chronos__V1__Schedule *s) {
    const struct pausing *p = arg;
    _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *res = NULL;
    bool is_unconfirmed = s->cron_start && s->cron_start->pause_unconfirmed;
    struct client_error e;

    while (is_unconfirmed && cli_now_ms() < p->confirm_end_ms) {
        (void) usleep(CONFIRM_LOOK_MS * 1000);
        cli_reply_freep(&res);
        res = NULL;
        if (schedule_try_get(p->client, s->spec->name, &res, &e) == 0)
            is_unconfirmed =
                res->schedule->cron_start && res->schedule->cron_start->pause_unconfirmed;
    }
    if (is_unconfirmed && s->cron_start->paused_until_ms == 0)
        text_warn("%s may not run yet, because worker %s has not confirmed the end of the pause",
                  s->spec->name, s->spec->job->host);
    else if (is_unconfirmed)
        text_warn(
            "%s may still run, because worker %s has not confirmed the pause; \"chronos cron "
            "hold\" on its host stops all entries there",
            s->spec->name, s->spec->job->host);
    return 0;
}

static void await_hosts(struct pausing *p, char **names, size_t count) {
    const struct schedule_filter f = {.labels = &p->v->labels};
    struct client_error e;

    p->confirm_end_ms = cli_now_ms() + CONFIRM_MS;
    if (count == 0)
        (void) !schedule_each(p->client, &f, await_host, p); /* it prints its error */
    for (size_t i = 0; i < count; i++) {
        _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *res = NULL;

        if (schedule_try_get(p->client, names[i], &res, &e) == 0)
            (void) await_host(p, res->schedule);
    }
}

static void pause_named(struct pausing *p, const char *name) {
    int r;

    if (p->worst == EXIT_CODE_UNAVAILABLE)
        return;
    *p->name = (char *) (uintptr_t) name;
    r = send_pause(p, name);
    p->worst = cli_combine(p->worst, r);
    p->count++;
}

/* Pauses @s. If it is already paused without an end, it keeps the reason of that pause. */
static int pause_listed(void *arg, const Chronos__V1__Schedule *s) {
    struct pausing *p = arg;
    char *reason = *p->reason;

    if (schedule_has_own_pause(s) && !schedule_hides_own_pause(s) && s->paused_until_ms == 0 &&
        p->until_ms == 0)
        *p->reason = s->pause_reason;
    pause_named(p, s->spec->name);
    *p->reason = reason;
    return 0;
}

static int resume_listed(void *arg, const Chronos__V1__Schedule *s) {
    struct pausing *p = arg;

    if (!p->v->reason || (schedule_has_own_pause(s) && strcmp(s->pause_reason, p->v->reason) == 0))
        pause_named(p, s->spec->name);
    return 0;
}

/* The first paused schedule that a label selects. */
struct first_pause {
    char name[SCHEMA_SCHEDULE_SPEC_NAME_BYTES_MAX + 1];
    char reason[SCHEMA_PAUSE_SCHEDULE_REQUEST_REASON_BYTES_MAX + 1];
};

/* Fails if the pause of @s has another reason than the first one, and may be another user's. */
static int check_same_reason(void *arg, const Chronos__V1__Schedule *s) {
    struct first_pause *first = arg;

    if (!schedule_has_own_pause(s))
        return 0;
    if (!first->name[0]) {
        (void) snprintf(first->name, sizeof(first->name), "%s", s->spec->name);
        (void) snprintf(first->reason, sizeof(first->reason), "%s", s->pause_reason);
    }
    if (strncmp(first->reason, s->pause_reason, sizeof(first->reason) - 1) == 0)
        return 0;
    return cli_usage(
        "--label selects pauses with different reasons, so none was ended: %s has "
        "\"%s\", and %s has \"%s\"; select one with --reason, or name the schedules",
        first->name, first->reason, s->spec->name, s->pause_reason);
}

static int pause_each(struct pausing *p, char **names, size_t count) {
    const struct schedule_filter f = {.labels = &p->v->labels};
    int r;

    if (p->v->all + (count > 0) + (f.labels->count > 0) != 1)
        return cli_usage("specify exactly one of NAME..., --label and --all");
    r = field_options_check_labels(f.labels);
    if (r == 0)
        r = cli_connect(&p->v->common, &p->client);
    if (r != 0) {
        p->client = client_free(p->client);
        return r;
    }
    if (p->v->all)
        pause_named(p, "");
    for (size_t i = 0; i < count; i++)
        pause_named(p, names[i]);
    if (f.labels->count > 0 && !p->reason && !p->v->reason)
        r = schedule_each(p->client, &f, check_same_reason, &(struct first_pause){});
    if (r == 0 && f.labels->count > 0)
        r = schedule_each(p->client, &f, p->reason ? pause_listed : resume_listed, p);
    if (r == 0 && p->worst == EXIT_CODE_OK)
        await_hosts(p, names, count);
    p->client = client_free(p->client);
    if (r == 0 && p->count == 0) {
        fprintf(stderr, "chronos: no schedule has these labels%s\n",
                !p->reason && p->v->reason ? " and a pause with this reason" : "");
        return EXIT_CODE_NOT_FOUND;
    }
    return r != 0 ? r : p->worst;
}

static int run_pause(void *values, char **rest, size_t rest_count) {
    const struct pause_values *v = values;
    Chronos__V1__PauseScheduleRequest req = CHRONOS__V1__PAUSE_SCHEDULE_REQUEST__INIT;
    struct pausing p = {
        .v = v, .done = "paused", .request = &req.base, .name = &req.name, .reason = &req.reason};
    const struct arg_list names = {.items = (void *) rest, .count = rest_count};
    const int64_t start_ms = cli_now_ms();
    const struct lost_selector selector = {.names = &names, .labels = &v->labels};
    int r = pause_options_read(&v->end, &v->common, &selector, &req.until_ms, &req.if_longer);

    if (v->all && v->drop_buffered)
        return cli_usage("--drop-buffered cannot be combined with --all");
    p.until_ms = req.until_ms;
    req.drop_buffered = v->drop_buffered;
    req.in_group = rest_count > 1 || v->labels.count > 0;
    req.reason = (char *) (uintptr_t) (v->reason             ? v->reason
                                       : v->labels.count > 0 ? LABEL_REASON
                                                             : "");
    if (r == 0)
        r = pause_each(&p, rest, rest_count);
    if (r == 0)
        lost_report_advise(&v->common, selector, start_ms, p.end_ms);
    return r;
}

static int run_resume(void *values, char **rest, size_t rest_count) {
    Chronos__V1__ResumeScheduleRequest req = CHRONOS__V1__RESUME_SCHEDULE_REQUEST__INIT;
    struct pausing p = {.v = values, .done = "resumed", .request = &req.base, .name = &req.name};
    _cleanup_(client_freep) struct client *c = NULL;
    const char *lost[LOST_REPORT_SHOWN_MAX];
    struct arg_list names = {.items = (void *) rest, .count = rest_count};
    int r;

    if (p.v->reason && p.v->labels.count == 0)
        return cli_usage("--reason needs --label");
    p.lost.common = &p.v->common;
    r = pause_each(&p, rest, rest_count);
    p.lost.selector = (struct lost_selector){.names = &names, .labels = &p.v->labels};
    /* A name that does not exist would fail the command, and a label may select other pauses. */
    if (!p.v->all && !p.lost.is_incomplete && p.lost.count <= ARRAY_LEN(lost) &&
        p.lost.count < p.count) {
        for (size_t i = 0; i < p.lost.count; i++)
            lost[i] = p.lost.items[i]->ticks.name;
        names = (struct arg_list){.items = (void *) lost, .count = p.lost.count};
        p.lost.selector.labels = NULL;
    }
    if (p.count > 1 && p.lost.count > 0 && cli_connect(&p.v->common, &c) == 0)
        lost_report_check_range(&p.lost, c);
    lost_report_print(&p.lost, LOST_REPORT_SHOWN_MAX, stderr);
    lost_report_done(&p.lost);
    return r;
}

#define PAUSE_AT(field) offsetof(struct pause_values, field)

static const struct arg_option pause_options[] = {
    PAUSE_OPTIONS(PAUSE_AT(end)),
    {"reason", 0, ARG_TEXT, "TEXT", "reason shown to other users", NULL, NULL, PAUSE_AT(reason), 0,
     0},
    LIST_OPTION("label", 'l', "KEY=VALUE", PAUSE_AT(labels),
                "select all schedules with this label"),
    FLAG_OPTION("drop-buffered", 0, PAUSE_AT(drop_buffered),
                "also drop all ticks that are waiting to run"),
    FLAG_OPTION("all", 0, PAUSE_AT(all), "pause all schedules of the cluster (the global pause)"),
    CLI_COMMON_OPTIONS,
};

static const struct arg_option resume_options[] = {
    LIST_OPTION("label", 'l', "KEY=VALUE", PAUSE_AT(labels),
                "select all schedules with this label"),
    {"reason", 0, ARG_TEXT, "TEXT", "with --label, end only the pauses that have this reason", NULL,
     NULL, PAUSE_AT(reason), 0, 0},
    FLAG_OPTION("all", 0, PAUSE_AT(all), "end the global pause"),
    CLI_COMMON_OPTIONS,
};

const struct arg_command cmd_schedule_pause = {
    .name = "pause",
    .summary = "pause schedules",
    .positional = "[NAME...]",
    .details =
        "Ticks that are due during a pause are recorded as not run. The global pause is\n"
        "independent of the pauses of individual schedules: ending one does not end the\n"
        "other.",
    .examples =
        "  chronos schedule pause report --until 2h --reason 'database upgrade'\n"
        "  chronos schedule pause --all\n"
        "  chronos schedule pause --label team=billing",
    ARG_OPTIONS(pause_options, struct pause_values),
    .rest_max = NAMES_MAX,
    .run = run_pause,
};

const struct arg_command cmd_schedule_resume = {
    .name = "resume",
    .summary = "resume paused schedules",
    .positional = "[NAME...]",
    .details = "Lists the ticks that the pause has cost, and prints the command that runs them.",
    .examples =
        "  chronos schedule resume report\n"
        "  chronos schedule resume --all\n"
        "  chronos schedule resume --label team=billing",
    ARG_OPTIONS(resume_options, struct pause_values),
    .rest_max = NAMES_MAX,
    .run = run_resume,
};

/* ---- trigger ----------------------------------------------------------------------------------
 */

struct trigger_values {
    struct cli_common common;
    struct arg_list env, params;
    bool ignore_overlap, follow, wait, run_dependents, skip_dependents;
    const char *key;
};

static int report_trigger(const char *name, const Chronos__V1__TriggerScheduleResponse *res,
                          uint32_t output) {
    const Chronos__V1__TickOutcome *o = res->outcome;
    int r = EXIT_CODE_OK;

    if (output == CLI_JSON)
        r = cli_print_message(&res->base);
    else if (!o)
        printf("%s: done\n", name);
    else if (o->waiting)
        printf("%s will run when job %s has finished\n", name, o->job_id);
    else if (o->fired)
        printf("%s\n", o->job_id);
    if (o && !o->fired && !o->waiting)
        return cli_error("%s: not run: %s%s%s", name, tick_reason_label(o->reason),
                         o->job_id[0] ? ": job " : "", o->job_id);
    return r;
}

/* What this run alone has. */
static const struct schedule_field trigger_env =
    FIELD_OPTIONS_MAP(Chronos__V1__TriggerScheduleRequest, env,
                      chronos__v1__trigger_schedule_request__env_entry__descriptor);

static const struct schedule_field trigger_params =
    FIELD_OPTIONS_MAP(Chronos__V1__TriggerScheduleRequest, params,
                      chronos__v1__trigger_schedule_request__params_entry__descriptor);

/* Checks that a run of the schedule is a single job or a workflow. Returns 0 or the exit code. */
static int check_followable(struct client *c, const char *name, const char *option,
                            bool *ret_workflow) {
    _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *res = NULL;
    const Chronos__V1__JobSpec *job;
    struct client_error e;

    if (schedule_try_get(c, name, &res, &e) != 0)
        return cli_fail(name, &e);
    job = res->schedule->spec->job;
    if (job && job->run_on == CHRONOS__V1__RUN_ON__RUN_ON_EACH)
        return cli_usage(
            "%s: %s runs on each worker; trigger it without %s, and use "
            "\"chronos job logs -f JOB\" for one of its jobs",
            option, name, option);
    *ret_workflow = res->schedule->spec->n_steps > 0;
    return 0;
}

static int send_trigger(const struct trigger_values *v,
                        const Chronos__V1__TriggerScheduleRequest *req) {
    _cleanup_(client_freep) struct client *c = NULL;
    _cleanup_(cli_reply_freep) Chronos__V1__TriggerScheduleResponse *reply = NULL;
    struct client_error e;
    const bool waits = v->follow || v->wait;
    bool workflow = false;
    int r = cli_connect(&v->common, &c);

    if (r == 0 && waits)
        r = check_followable(c, req->name, v->follow ? "--follow" : "--wait", &workflow);
    if (r != 0)
        return r;
    if (cli_try(c, &req->base, &reply, &e) != 0)
        return cli_fail_keyed(req->name, &e, req->idempotency_key);
    schedule_print_warnings(req->name, reply->warnings, reply->n_warnings);
    if (waits && reply->outcome && reply->outcome->waiting)
        return cli_error(
            "%s will run when job %s has finished, so there is no job to follow yet; "
            "use \"chronos %s %s\" then",
            req->name, reply->outcome->job_id, workflow ? "workflow follow" : "job logs -f",
            req->name);
    if (!waits || !reply->outcome || !reply->outcome->fired)
        return report_trigger(req->name, reply, v->common.output);
    if (reply->outcome->run_id[0])
        return workflow_follow(c, reply->outcome->run_id, v->common.output);
    if (!v->follow)
        return cli_job_wait_end(c, reply->outcome->job_id, v->common.output);
    fprintf(stderr, "job %s\n", reply->outcome->job_id);
    return cli_job_follow(c, reply->outcome->job_id);
}

static int run_trigger(void *values, char **rest, size_t rest_count) {
    const struct trigger_values *v = values;
    Chronos__V1__TriggerScheduleRequest req = CHRONOS__V1__TRIGGER_SCHEDULE_REQUEST__INIT;
    char key[CLI_KEY_BYTES];
    _cleanup_(arena_done) struct arena arena = {.max_bytes = SCHEDULE_ARENA_BYTES};
    int r = 0;

    if (v->follow && v->common.output == CLI_JSON)
        return cli_usage("--follow cannot be combined with --output json; use --wait instead");
    req.name = rest[0];
    req.args = rest + 1;
    req.n_args = rest_count - 1;
    req.ignore_overlap = v->ignore_overlap;
    req.run_dependents = v->run_dependents;
    req.skip_dependents = v->skip_dependents;
    req.idempotency_key = (char *) (uintptr_t) cli_key(v->key, key);
    for (size_t i = 0; r == 0 && i < v->env.count; i++)
        r = field_options_pair("env", &trigger_env, &req.base, v->env.items[i], &arena);
    for (size_t i = 0; r == 0 && i < v->params.count; i++)
        r = field_options_pair("param", &trigger_params, &req.base, v->params.items[i], &arena);
    if (r == 0)
        r = send_trigger(v, &req);
    return r;
}

static const struct arg_option trigger_options[] = {
    LIST_OPTION("param", 'p', "NAME=VALUE", offsetof(struct trigger_values, params),
                "set a parameter that the schedule declares"),
    LIST_OPTION("env", 'e', "NAME=VALUE", offsetof(struct trigger_values, env),
                "set an environment variable for this run only"),
    FLAG_OPTION("wait", 'w', offsetof(struct trigger_values, wait),
                "wait until the run finishes; exit with 0 only if it completed"),
    FLAG_OPTION("follow", 'f', offsetof(struct trigger_values, follow),
                "print the run's output until it finishes; exit with 0 only if it completed"),
    FLAG_OPTION("ignore-overlap", 0, offsetof(struct trigger_values, ignore_overlap),
                "ignore the overlap policy and run even if another run is unfinished"),
    FLAG_OPTION("run-dependents", 0, offsetof(struct trigger_values, run_dependents),
                "run the dependent schedules even if they do not receive this run's values"),
    FLAG_OPTION("skip-dependents", 0, offsetof(struct trigger_values, skip_dependents),
                "do not run the dependent schedules after this run"),
    STRING_OPTION("idempotency-key", 0, "KEY", offsetof(struct trigger_values, key),
                  "triggering again with the same key has no further effect (default: random)"),
    CLI_COMMON_OPTIONS,
};

const struct arg_command cmd_schedule_trigger = {
    .name = "trigger",
    .summary = "run a schedule once, now",
    .positional = "NAME [-- ARGUMENT...]",
    .details =
        "Prints the job id. The exit code is 1 if the overlap policy prevented the run.\n"
        "Arguments are appended to the schedule's command for this run only. A schedule\n"
        "that declares parameters accepts only those; \"chronos schedule get\" lists them.\n\n"
        "For a workflow, it prints the id of the run, --env sets the parameters of the run,\n"
        "and --follow shows the states of the steps, like \"chronos workflow follow\".",
    .examples =
        "  chronos schedule trigger report --follow\n"
        "  chronos schedule trigger repair-account --param ACCOUNT=42\n"
        "  chronos schedule trigger report -e MONTH=2026-11 -- --verbose",
    ARG_OPTIONS(trigger_options, struct trigger_values),
    .rest_dashed_max = TRIGGER_ARGS_MAX,
    .rest_has_command = true,
    .run = run_trigger,
};
