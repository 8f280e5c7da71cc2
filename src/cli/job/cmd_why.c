/* `chronos why` prints the server's explanation of the state of a job or a schedule. */
#include "cli/call/schedule_calls.h"

#include "cli/commands.h"
#include "lib/job/job_id.h"
#include "lib/schedule/cron_entry.h"

struct why_values {
    struct cli_common common;
    bool job, schedule;
};

/* Requests the explanation of @job or @schedule. Returns 0, or nonzero with *@reterr set. */
static int ask(struct client *c, char *job, char *schedule, Chronos__V1__ExplainResponse **ret,
               struct client_error *reterr) {
    Chronos__V1__ExplainRequest req = CHRONOS__V1__EXPLAIN_REQUEST__INIT;

    if (job)
        req.job_id = job;
    if (schedule)
        req.schedule = schedule;
    return cli_try(c, &req.base, ret, reterr);
}

static void print_line(const char *prefix, const char *text, const char *suffix) {
    _cleanup_(freep) char *line = text_line(text);

    printf("%s%s%s\n", prefix, line, suffix);
}

static void print_action(const char *text, const char *command) {
    print_line("", text, ":");
    print_line("  ", command, "");
}

static void print(const Chronos__V1__ExplainResponse *res, uint32_t output) {
    if (output == CLI_JSON) {
        cli_print_message(&res->base);
        return;
    }
    print_line("", res->headline, "");
    for (size_t i = 0; i < res->n_details; i++)
        print_line("  ", res->details[i], "");
    for (size_t i = 0; i < res->n_actions; i++)
        print_action(res->actions[i]->text, res->actions[i]->command);
}

/* Returns true if the object does not exist, or if the argument is not a valid id or name. */
static bool names_nothing(const struct client_error *e) {
    return e->code == RPC_NOT_FOUND || e->code == RPC_INVALID_ARGUMENT;
}

static int run(void *values, char **rest, _unused_ size_t rest_count) {
    const struct why_values *v = values;
    _cleanup_(client_freep) struct client *c = NULL;
    Chronos__V1__ExplainResponse *res = NULL;
    struct client_error e = {0}, of_job;
    uint64_t seq;
    int r;

    if (v->job && v->schedule)
        return cli_usage("--job and --schedule cannot be used together");
    r = cli_connect(&v->common, &c);
    if (r != 0)
        return r;
    r = ask(c, v->schedule ? NULL : rest[0], v->schedule ? rest[0] : NULL, &res, &e);
    of_job = e;
    if (r != 0 && !v->job && !v->schedule && names_nothing(&e))
        r = ask(c, NULL, rest[0], &res, &e);
    if (r != 0) {
        if (names_nothing(&e) && !v->job && !v->schedule &&
            (job_id_parse_any(rest[0], &seq) == 0 || cron_run_is_name(rest[0])))
            e = of_job; /* this error reports whether retention removed the job */
        else if (names_nothing(&e) && !v->job && !v->schedule)
            e = (struct client_error){.code = e.code,
                                      .message = "there is no such job or schedule",
                                      .shows_code = e.shows_code};
        r = cli_fail(rest[0], &e);
        return names_nothing(&e) ? EXIT_CODE_NOT_FOUND : r;
    }
    print(res, v->common.output);
    chronos__v1__explain_response__free_unpacked(res, NULL);
    return EXIT_CODE_OK;
}

static const struct arg_option options[] = {
    FLAG_OPTION("job", 0, offsetof(struct why_values, job), "treat the argument as a job id"),
    FLAG_OPTION("schedule", 0, offsetof(struct why_values, schedule),
                "treat the argument as a schedule name"),
    CLI_COMMON_OPTIONS,
};

const struct arg_command cmd_why = {
    .name = "why",
    .summary = "explain the state of a job or schedule",
    .positional = "JOB|SCHEDULE",
    .details =
        "Prints a headline, the details and suggested commands. Without --job or --schedule,\n"
        "the argument is tried as a job id and then as a schedule name.",
    .examples =
        "  chronos why j21a\n"
        "  chronos why report\n"
        "  chronos why report --json",
    ARG_OPTIONS(options, struct why_values),
    .run = run,
};
