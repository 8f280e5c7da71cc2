/* `chronos cluster close, open`: whether callers are asked for a token. */
#include "cli/cluster/cmd_cluster.h"

#include "cli/common.h"

#include <string.h>

#include "chronos/v1/access_service.pb-c.h"

static int run_close(void *values, char **rest, size_t rest_count) {
    const Chronos__V1__CloseClusterRequest req = CHRONOS__V1__CLOSE_CLUSTER_REQUEST__INIT;
    const struct cli_common *common = values;
    _cleanup_(cli_reply_freep) Chronos__V1__CloseClusterResponse *res = NULL;
    int r;

    (void) rest;
    ASSERT(rest_count == 0);
    r = cli_request(common, "cluster close", &req.base, &res);
    if (r != 0)
        return r;
    if (common->output == CLI_TABLE) {
        fputs(res->changed ? "The cluster asks everybody for a token now.\n"
                           : "The cluster was closed already.\n",
              stderr);
        if (res->token[0] != '\0')
            printf("%s\n", res->token);
        fputs(res->token[0] != '\0' ? "That is the admin's, shown this once: chronos login.\n"
                                    : "An admin's token was made before: chronos login.\n",
              stderr);
    }
    explicit_bzero(res->token, strlen(res->token));
    return r;
}

static int run_open(void *values, char **rest, size_t rest_count) {
    const Chronos__V1__OpenClusterRequest req = CHRONOS__V1__OPEN_CLUSTER_REQUEST__INIT;
    const struct cli_common *common = values;
    _cleanup_(cli_reply_freep) Chronos__V1__OpenClusterResponse *res = NULL;
    int r;

    (void) rest;
    ASSERT(rest_count == 0);
    r = cli_request(common, "cluster open", &req.base, &res);
    if (r == 0 && common->output == CLI_TABLE)
        puts(res->changed ? "Whoever can connect may do everything now."
                          : "The cluster was open already.");
    return r;
}

const struct arg_command cmd_cluster_close = {
    .name = "close",
    .summary = "ask everybody for a token from now on",
    .details =
        "Prints the token of the first admin, and leaves it in the file admin-token of the asked\n"
        "node's data directory. Workers beside nodes get theirs by themselves; those on other\n"
        "hosts need one before: chronos token create NAME --role worker.",
    .examples = "  chronos cluster close > admin-token",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_close,
};

const struct arg_command cmd_cluster_open = {
    .name = "open",
    .summary = "let anybody who can connect do everything",
    .details = "Tokens stay, for when the cluster is closed again.",
    .examples = "  chronos cluster open",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_open,
};
