/* The subcommands of `chronos worker`. The worker process itself is in worker/worker_main.c. */
#include "cli/cluster/cmd_cluster.h"
#include "cli/commands.h"

#include "cli/call/common.h"

#include "chronos/v1/cluster_service.pb-c.h"

#include <inttypes.h>

static void print_pinned(uint64_t jobs) {
    if (jobs > 0)
        printf("%" PRIu64 " job%s that could run only on this worker failed.\n", jobs,
               jobs == 1 ? "" : "s");
}

static int run_lost(void *values, char **rest, _unused_ size_t rest_count) {
    const struct cli_common *common = values;
    Chronos__V1__DeclareWorkerLostRequest req = CHRONOS__V1__DECLARE_WORKER_LOST_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__DeclareWorkerLostResponse *res = NULL;
    int r;

    req.worker_id = rest[0];
    r = cli_request(common, rest[0], &req.base, &res);
    if (r != 0 || common->output != CLI_TABLE)
        return r;
    printf("Worker %s was declared lost, with %" PRIu64 " job%s.\n", req.worker_id, res->jobs,
           res->jobs == 1 ? "" : "s");
    print_pinned(res->pinned_jobs);
    return 0;
}

static const struct arg_command cmd_worker_declare_lost = {
    .name = "declare-lost",
    .summary = "declare that an unreachable worker will not come back",
    .positional = "WORKER",
    .details =
        "The worker's jobs are requeued immediately; a job that has no attempts left fails.\n"
        "Jobs that may run only on this worker (--host, --on each) fail too.\n"
        "Use this command only if you are sure that nothing runs on that host, because a job\n"
        "that is still running there would run twice.\n\n"
        "Without this command, a job on its last attempt waits for its worker until its time\n"
        "limit expires, or indefinitely if it has none.",
    .examples = "  chronos worker declare-lost web1",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_lost,
};

static int run_forget(void *values, char **rest, _unused_ size_t rest_count) {
    const struct cli_common *common = values;
    Chronos__V1__ForgetWorkerRequest req = CHRONOS__V1__FORGET_WORKER_REQUEST__INIT;
    const Chronos__V1__ForgetWorkerResponse done = CHRONOS__V1__FORGET_WORKER_RESPONSE__INIT,
                                            *shown;
    _cleanup_(client_freep) struct client *c = NULL;
    _cleanup_(cli_reply_freep) Chronos__V1__ForgetWorkerResponse *res = NULL;
    struct client_error e;
    int r = cli_connect(common, &c);

    if (r != 0)
        return r;
    req.worker_id = rest[0];
    r = cli_try(c, &req.base, &res, &e);
    /* NOT_FOUND is a success if an earlier try, whose response was lost, may have removed it. */
    if (r != 0 && !(r == RPC_NOT_FOUND && client_maybe_done(c)))
        return cli_fail(rest[0], &e);
    shown = res ? res : &done;
    if (common->output == CLI_JSON)
        return cli_print_message(&shown->base);
    printf("Worker %s was removed from the list.\n", req.worker_id);
    print_pinned(shown->pinned_jobs);
    if (shown->ended_schedules > 0)
        printf("%" PRIu64 " schedule%s of its crontabs ended. The history is kept.\n",
               shown->ended_schedules, shown->ended_schedules == 1 ? "" : "s");
    return EXIT_CODE_OK;
}

static const struct arg_command cmd_worker_forget = {
    .name = "forget",
    .summary = "remove a lost worker from the list of workers",
    .positional = "WORKER",
    .details =
        "The worker must be disconnected and have no jobs. The schedules of its crontabs stop.\n"
        "If the worker reconnects later, it registers as a new worker, and those schedules resume.",
    .examples = "  chronos worker forget web1",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_forget,
};

static int run_list(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    const Chronos__V1__GetClusterStatusRequest req = CHRONOS__V1__GET_CLUSTER_STATUS_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__GetClusterStatusResponse *res = NULL;
    _cleanup_(client_freep) struct client *c = NULL;
    const struct cli_common *common = values;
    _cleanup_(buf_done) struct buf workers = {0};
    int r = cli_connect(common, &c);

    if (r == 0)
        r = cli_call(c, "worker list", &req.base, &res);
    if (r != 0)
        return r;
    if (res->leader_id == 0)
        fputs("chronos: the cluster has no leader, so this list may be out of date\n", stderr);
    if (common->output == CLI_TABLE) {
        cluster_print_workers(res);
        return EXIT_CODE_OK;
    }
    for (size_t i = 0; i < res->n_workers; i++)
        cli_json_put(&workers, AS_MESSAGE(NULL, &res->workers[i]->base));
    return cli_print_object(AS_LIST("workers", &workers));
}

static const struct arg_command cmd_worker_list = {
    .name = "list",
    .summary = "list the workers of the cluster",
    .examples =
        "  chronos worker list\n"
        "  chronos worker list -o json | jq -r '.workers[].id'",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_list,
};

const struct arg_command *const cmd_worker_children[] = {
    &cmd_worker_list,         &cmd_worker_drain,  &cmd_worker_undrain,
    &cmd_worker_declare_lost, &cmd_worker_forget, &cmd_worker_hosts,
    &cmd_worker_limit,        &cmd_worker_revoke, NULL};
