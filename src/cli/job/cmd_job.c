/* `chronos job`: the group, and the command get. */
#include "cli/job/cli_job.h"

#include "cli/commands.h"
#include "cli/workflow/cli_workflow.h"
#include "lib/job/job_id.h"
#include "lib/schedule/cron_entry.h"

#include "chronos/v1/schedule_service.pb-c.h"

#include <string.h>
#include <unistd.h>

int cli_job_fail(const char *id, const struct client_error *e) {
    int r = cli_fail(id, e);

    if (e->code == RPC_INVALID_ARGUMENT && cli_failed_field(e, "job_id"))
        return EXIT_CODE_NOT_FOUND;
    return r;
}

static int fetch(struct client *c, const char *id, bool follow, Chronos__V1__GetJobResponse **ret) {
    Chronos__V1__GetJobRequest req = CHRONOS__V1__GET_JOB_REQUEST__INIT;
    struct client_error e;

    req.job_id = (char *) (uintptr_t) id;
    req.follow_replacements = follow;
    if (cli_try(c, &req.base, ret, &e) != 0)
        return cli_job_fail(id, &e);
    if ((*ret)->job)
        return EXIT_CODE_OK;
    chronos__v1__get_job_response__free_unpacked(*ret, NULL);
    *ret = NULL;
    e = (struct client_error){.code = RPC_INTERNAL, .message = "the response contains no job"};
    return cli_job_fail(id, &e);
}

int cli_job_fetch(struct client *c, const char *id, Chronos__V1__GetJobResponse **ret) {
    return fetch(c, id, /* follow= */ false, ret);
}

int cli_job_fetch_newest(struct client *c, const char *id, Chronos__V1__GetJobResponse **ret) {
    _cleanup_(cli_reply_freep) Chronos__V1__GetJobResponse *reply = NULL;
    int r = fetch(c, id, /* follow= */ true, &reply);

    while (r == 0 && reply->job->replaced_by[0]) {
        _cleanup_(cli_reply_freep) Chronos__V1__GetJobResponse *replaced = TAKE_PTR(reply);

        r = fetch(c, replaced->job->replaced_by, /* follow= */ true, &reply);
    }
    if (r != 0)
        return r;
    if (!job_id_same(reply->job->id, id) && !cron_run_is_name(id))
        fprintf(stderr, "%s%s was replaced by %s\n", isatty(STDERR_FILENO) ? "\r\x1b[K" : "", id,
                reply->job->id);
    *ret = TAKE_PTR(reply);
    return EXIT_CODE_OK;
}

int cli_job_fetch_if_run(struct client *c, const char *id, Chronos__V1__RunResponse **ret) {
    _cleanup_(cli_reply_freep) Chronos__V1__GetJobResponse *job = NULL;
    _cleanup_(cli_reply_freep) Chronos__V1__RunResponse *res = NULL;
    int r = cli_job_fetch(c, id, &job);

    if (r == 0 && strcmp(job->job->id, job->job->run_id) == 0)
        r = workflow_fetch(c, job->job->id, &res);
    if (r == 0 && res && res->run->n_steps > 1)
        *ret = TAKE_PTR(res);
    return r;
}

char *cli_job_why_pending(struct client *c, const Chronos__V1__Job *j) {
    Chronos__V1__ExplainRequest req = CHRONOS__V1__EXPLAIN_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__ExplainResponse *res = NULL;
    struct client_error ignored;

    req.job_id = j->id;
    if (j->state != CHRONOS__V1__JOB_STATE__JOB_STATE_PENDING ||
        cli_try(c, &req.base, &res, &ignored) != 0)
        return text_line("");
    return text_line(res->headline);
}

static int run_get(void *values, char **rest, _unused_ size_t rest_count) {
    const struct cli_common *common = values;
    _cleanup_(client_freep) struct client *c = NULL;
    _cleanup_(cli_reply_freep) Chronos__V1__GetJobResponse *reply = NULL;
    _cleanup_(freep) char *waiting = NULL;
    int r = cli_connect(common, &c);

    if (r == 0)
        r = cli_job_fetch(c, rest[0], &reply);
    if (r != 0)
        return r;
    if (common->output == CLI_JSON)
        return cli_print_message(&reply->job->base);
    waiting = cli_job_why_pending(c, reply->job);
    return cli_job_print(reply->job, waiting, common->output);
}

const struct arg_command cmd_job_get = {
    .name = "get",
    .summary = "show one job",
    .positional = "ID",
    .examples =
        "  chronos job get j21a\n"
        "  chronos job get -o json j21a | jq .state\n"
        "  chronos job get j21a --utc",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_get,
};

/* ---- the group ----------------------------------------------------------------------------- */

static const struct arg_command *const children[] = {&cmd_job_submit,  &cmd_job_get,
                                                     &cmd_job_list,    &cmd_job_cancel,
                                                     &cmd_job_retry,   &cmd_job_run_now,
                                                     &cmd_job_dismiss, &cmd_job_logs,
                                                     &cmd_job_wait,    &cmd_job_watch,
                                                     &cmd_job_close,   &cmd_job_members,
                                                     &cmd_job_reopen,  NULL};

const struct arg_command cmd_job = {
    .name = "job",
    .summary = "submit, inspect and cancel jobs",
    .details = "To select the cluster, use --address, CHRONOS_ADDRESS or \"chronos login\".",
    .examples =
        "  chronos job submit --wait -- echo hello\n"
        "  chronos job list --state failed --since 1h\n"
        "  chronos job logs -f j21a",
    .common = "submit list get logs cancel retry wait",
    .children = children,
};
