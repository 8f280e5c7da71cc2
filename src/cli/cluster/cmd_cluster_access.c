/* `chronos cluster close, open`: whether callers are asked for a token. */
#include "cli/cluster/cmd_cluster.h"

#include "cli/common.h"

#include <string.h>

#include "chronos/v1/access_service.pb-c.h"

static int call(const struct cli_common *common, const char *what, const char *path,
                const ProtobufCMessage *req, const ProtobufCMessageDescriptor *reply,
                ProtobufCMessage **ret) {
    _cleanup_(client_freep) struct client *c = NULL;
    struct client_error e;
    int r = cli_connect(common, &c);

    if (r == 0 && client_call(c, path, req, reply, ret, &e) != 0)
        r = cli_fail(what, &e);
    return r;
}

static int run_close(void *values, char **rest, size_t rest_count) {
    const Chronos__V1__CloseClusterRequest req = CHRONOS__V1__CLOSE_CLUSTER_REQUEST__INIT;
    const struct cli_common *common = values;
    Chronos__V1__CloseClusterResponse *res = NULL;
    int r;

    (void) rest;
    ASSERT(rest_count == 0);
    r = call(common, "cluster close", "/chronos.v1.AccessService/CloseCluster", &req.base,
             &chronos__v1__close_cluster_response__descriptor, (ProtobufCMessage **) &res);
    if (r != 0)
        return r;
    if (common->output == CLI_JSON) {
        r = cli_print_message(&res->base);
    } else {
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
    chronos__v1__close_cluster_response__free_unpacked(res, NULL);
    return r;
}

static int run_open(void *values, char **rest, size_t rest_count) {
    const Chronos__V1__OpenClusterRequest req = CHRONOS__V1__OPEN_CLUSTER_REQUEST__INIT;
    const struct cli_common *common = values;
    Chronos__V1__OpenClusterResponse *res = NULL;
    int r;

    (void) rest;
    ASSERT(rest_count == 0);
    r = call(common, "cluster open", "/chronos.v1.AccessService/OpenCluster", &req.base,
             &chronos__v1__open_cluster_response__descriptor, (ProtobufCMessage **) &res);
    if (r != 0)
        return r;
    if (common->output == CLI_JSON)
        r = cli_print_message(&res->base);
    else
        puts(res->changed ? "Whoever can connect may do everything now."
                          : "The cluster was open already.");
    chronos__v1__open_cluster_response__free_unpacked(res, NULL);
    return r;
}

static const struct arg_option options[] = {CLI_COMMON_OPTIONS};

const struct arg_command cmd_cluster_close = {
    .name = "close",
    .summary = "ask everybody for a token from now on",
    .details =
        "Prints the token of the first admin, and leaves it in the file admin-token of the asked\n"
        "node's data directory. Workers beside nodes get theirs by themselves; those on other\n"
        "hosts need one before: chronos token create NAME --role worker.",
    .examples = "  chronos cluster close > admin-token",
    .options = options,
    .options_count = ARRAY_LEN(options),
    .values_bytes = sizeof(struct cli_common),
    .run = run_close,
};

const struct arg_command cmd_cluster_open = {
    .name = "open",
    .summary = "let anybody who can connect do everything",
    .details = "Tokens stay, for when the cluster is closed again.",
    .examples = "  chronos cluster open",
    .options = options,
    .options_count = ARRAY_LEN(options),
    .values_bytes = sizeof(struct cli_common),
    .run = run_open,
};
