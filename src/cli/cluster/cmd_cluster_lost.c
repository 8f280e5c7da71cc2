/* `chronos cluster declare-lost`: an operator knows that a worker will not come back. */
#include "cli/cluster/cmd_cluster.h"

#include "cli/common.h"

#include "chronos/v1/cluster_service.pb-c.h"

#include <inttypes.h>

static int run_lost(void *values, char **rest, size_t rest_count) {
    const struct cli_common *common = values;
    Chronos__V1__DeclareWorkerLostRequest req = CHRONOS__V1__DECLARE_WORKER_LOST_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__DeclareWorkerLostResponse *res = NULL;
    int r;

    ASSERT(rest_count == 1);
    req.worker_id = rest[0];
    r = cli_request(common, "cluster declare-lost", &req.base, &res);
    if (r == 0 && common->output == CLI_TABLE)
        printf("Worker %s is lost, and %" PRIu64 " job%s with it.\n", req.worker_id, res->jobs,
               res->jobs == 1 ? "" : "s");
    return r;
}

const struct arg_command cmd_cluster_declare_lost = {
    .name = "declare-lost",
    .summary = "say that an unreachable worker's host is off for good",
    .positional = "WORKER",
    .details =
        "Its jobs begin elsewhere at once; those that may begin only once fail. Say it only when\n"
        "you know that nothing runs there any more: what does would run twice. Without it such\n"
        "jobs are waited for until their time limit is over, and for ever when they have none.",
    .examples = "  chronos cluster declare-lost web1",
    CLI_ONLY_COMMON_OPTIONS,
    .rest_min = 1,
    .rest_max = 1,
    .run = run_lost,
};
