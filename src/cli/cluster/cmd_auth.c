/* `chronos auth`: enables and disables token authentication. */
#include "cli/cluster/cmd_cluster.h"
#include "cli/commands.h"

#include "cli/common.h"

#include <string.h>

#include "chronos/v1/access_service.pb-c.h"

static int run_enable(void *values, char **rest, size_t rest_count) {
    const Chronos__V1__CloseClusterRequest req = CHRONOS__V1__CLOSE_CLUSTER_REQUEST__INIT;
    const struct cli_common *common = values;
    _cleanup_(cli_reply_freep) Chronos__V1__CloseClusterResponse *res = NULL;
    int r;

    (void) rest;
    ASSERT(rest_count == 0);
    r = cli_request(common, "auth enable", &req.base, &res);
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

static int run_disable(void *values, char **rest, size_t rest_count) {
    const Chronos__V1__OpenClusterRequest req = CHRONOS__V1__OPEN_CLUSTER_REQUEST__INIT;
    const struct cli_common *common = values;
    _cleanup_(cli_reply_freep) Chronos__V1__OpenClusterResponse *res = NULL;
    int r;

    (void) rest;
    ASSERT(rest_count == 0);
    r = cli_request(common, "auth disable", &req.base, &res);
    if (r == 0 && common->output == CLI_TABLE)
        puts(res->changed ? "Whoever can connect may do everything now."
                          : "The cluster was open already.");
    return r;
}

const struct arg_command cmd_auth_enable = {
    .name = "enable",
    .summary = "ask everybody for a token from now on",
    .details =
        "Prints the token of the first admin, and leaves it in the file admin-token of the asked\n"
        "node's data directory. Workers beside nodes get theirs by themselves; those on other\n"
        "hosts need one before: chronos token create NAME --role worker.",
    .examples = "  chronos auth enable > admin-token",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_enable,
};

const struct arg_command cmd_auth_disable = {
    .name = "disable",
    .summary = "let anybody who can connect do everything",
    .details = "Tokens stay, for when the cluster is closed again.",
    .examples = "  chronos auth disable",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_disable,
};

static void print_status(const void *m) {
    const Chronos__V1__GetCallerResponse *res = m;

    puts(res->closed ? "Authentication is enabled." : "Authentication is disabled.");
    if (res->token)
        printf("You are authenticated as %s.\n", res->token->name);
}

static int run_status(void *values, char **rest, size_t rest_count) {
    const Chronos__V1__GetCallerRequest req = CHRONOS__V1__GET_CALLER_REQUEST__INIT;

    (void) rest;
    ASSERT(rest_count == 0);
    return cli_query(values, "auth status", &req.base, print_status);
}

static const struct arg_command cmd_auth_status = {
    .name = "status",
    .summary = "show whether authentication is enabled, and which token you use",
    .examples = "  chronos auth status",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_status,
};

static const struct arg_command *const children[] = {&cmd_auth_enable, &cmd_auth_disable,
                                                     &cmd_auth_status, NULL};

const struct arg_command cmd_auth = {
    .name = "auth",
    .summary = "enable or disable token authentication",
    .examples =
        "  chronos auth enable > admin-token\n"
        "  chronos login --token-file admin-token",
    .children = children,
};
