/* `chronos auth`: enables and disables token authentication. */
#include "cli/commands.h"
#include "cli/access/cmd_token.h"

#include "cli/call/common.h"

#include <string.h>

#include "chronos/v1/access_service.pb-c.h"

static int run_enable(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    const Chronos__V1__CloseClusterRequest req = CHRONOS__V1__CLOSE_CLUSTER_REQUEST__INIT;
    const struct cli_common *common = values;
    _cleanup_(cli_reply_freep) Chronos__V1__CloseClusterResponse *res = NULL;
    int r = cli_request(common, "auth enable", &req.base, &res);

    if (r != 0)
        return r;
    if (common->output == CLI_TABLE) {
        fputs(res->changed ? "Authentication is enabled. Every request now needs a token.\n"
                           : "Authentication was already enabled.\n",
              stderr);
        if (res->token[0] != '\0')
            printf("%s\n", res->token);
        fputs(res->token[0] != '\0'
                  ? "This admin token is shown only once. Save it, and use it with \"chronos "
                    "login\".\n"
                  : "An admin token already exists. Use it with \"chronos login\".\n",
              stderr);
    }
    explicit_bzero(res->token, strlen(res->token));
    return r;
}

static int run_disable(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    const Chronos__V1__OpenClusterRequest req = CHRONOS__V1__OPEN_CLUSTER_REQUEST__INIT;
    const struct cli_common *common = values;
    _cleanup_(cli_reply_freep) Chronos__V1__OpenClusterResponse *res = NULL;
    int r = cli_request(common, "auth disable", &req.base, &res);

    if (r == 0 && common->output == CLI_TABLE)
        puts(res->changed
                 ? "Authentication is disabled. A node on loopback admits its own user and root. "
                   "Any other node gives every client full access."
                 : "Authentication was already disabled.");
    return r;
}

static const struct arg_command cmd_auth_enable = {
    .name = "enable",
    .summary = "require a token for every request",
    .details =
        "Prints the first admin token, and also saves it as the file admin-token in the data\n"
        "directory of the contacted node.\n\n"
        "Workers that share a host with a node get their tokens automatically. For each other\n"
        "worker, first run \"chronos token create NAME --role worker\".",
    .examples = "  chronos auth enable > admin-token",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_enable,
};

static const struct arg_command cmd_auth_disable = {
    .name = "disable",
    .summary = "give full access to any client that can connect",
    .details = "Existing tokens are kept, and apply again if you re-enable authentication.",
    .examples = "  chronos auth disable",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_disable,
};

static void print_status(const void *m) {
    const Chronos__V1__GetCallerResponse *res = m;
    char at[32];

    puts(res->closed ? "Authentication is enabled." : "Authentication is disabled.");
    if (!res->token)
        return;
    printf("You are authenticated as %s.\nYou have the ", res->token->name);
    cmd_token_print_grant(res->token);
    if (res->token->expires_at_ms != 0)
        printf("Your access expires at %s.\n", text_time(res->token->expires_at_ms, at));
}

static int run_status(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    const Chronos__V1__GetCallerRequest req = CHRONOS__V1__GET_CALLER_REQUEST__INIT;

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
        "  chronos login --token-file admin-token\n"
        "  chronos auth status",
    .children = children,
};
