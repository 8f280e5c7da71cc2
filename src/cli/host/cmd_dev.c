/* `chronos dev`: options and the data directory; the cluster itself is dev.c. */
#include "cli/commands.h"
#include "cli/call/common.h"
#include "cli/host/dev.h"

#include "platform/os/files.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define READY_MS 30000
#define LAST_PORT_OFFSET (10 * (DEV_NODES_MAX - 1) + 2)

struct dev_values {
    struct cli_common common;
    uint64_t nodes;
    const char *data;
    uint64_t base_port;
    uint64_t slots;
    uint32_t level;
    bool is_private;
};

static const char *const levels[] = {"debug", "info", "warn", "error", NULL};

/* An absolute path: the nodes' own settings are printed and compared with it. */
static int make_data_dir(const char *wanted, char out[PATH_MAX]) {
    const char *tmp = getenv("TMPDIR");

    if (!wanted) {
        (void) snprintf(out, PATH_MAX, "%s/chronos-dev-XXXXXX", tmp && tmp[0] ? tmp : "/tmp");
        return mkdtemp(out) ? 0 : -errno;
    }
    if (mkdir(wanted, 0700) < 0 && errno != EEXIST)
        return -errno;
    return realpath(wanted, out) ? 0 : -errno;
}

static int run(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    const struct dev_values *v = values;
    char data[PATH_MAX];
    struct dev_options o = {.nodes = (size_t) v->nodes,
                            .data_dir = data,
                            .base_port = (uint16_t) v->base_port,
                            .slots = v->slots,
                            .level = levels[v->level],
                            .json = v->common.output == CLI_JSON,
                            .is_private = v->is_private,
                            .ready_ms = READY_MS};
    int r = make_data_dir(v->data, data);

    if (r < 0) {
        fprintf(stderr, "chronos dev: %s: %s\n",
                v->data ? v->data : "temporary directory in $TMPDIR or /tmp", strerror(-r));
        return EXIT_CODE_FAILED;
    }
    /* Jobs may name users then, who must get to their private directories. */
    if (geteuid() == 0 && chmod(data, 0711) < 0)
        fprintf(stderr, "chronos dev: %s: %s\n", data, strerror(errno));
    r = dev_run(&o);
    if (!v->data)
        files_remove_tree(data);
    return r;
}

#define AT(field) offsetof(struct dev_values, field)

static const struct arg_option options[] = {
    {"nodes", 'n', ARG_UINT, "N", "number of nodes: 1, 3, 5 or 7", "3", NULL, AT(nodes), 1,
     DEV_NODES_MAX},
    STRING_OPTION("data", 'd', "DIR", AT(data),
                  "keep the data in this directory (default: a temporary directory)"),
    EDITION_OPTION,
    {"private", 0, ARG_FLAG, NULL, "accept connections only from your user and root", "true", NULL,
     AT(is_private), 0, 0},
    {"base-port", 'p', ARG_UINT, "PORT",
     "client port of node 1; the others use PORT+10, PORT+20, ...; each peer port is 2 higher",
     "7400", NULL, AT(base_port), 1024, UINT16_MAX - LAST_PORT_OFFSET},
    {"slots", 0, ARG_UINT, "N", "concurrent jobs per node; 0 chooses by the number of CPUs", "0",
     NULL, AT(slots), 0, 10000},
    {"log-level", 0, ARG_CHOICE, NULL, "minimum level written to each node's server.log", "info",
     levels, AT(level), 0, 0},
    CLI_OUTPUT_OPTION,
};

const struct arg_command cmd_dev = {
    .name = "dev",
    .summary = "run a local cluster for development",
    .details =
        "The cluster runs in the foreground and listens only on loopback. Press Ctrl-C to\n"
        "stop it. A node that exits is reported but not restarted. Each node logs to\n"
        "DIR/node<N>/server.log.\n\n"
        "Jobs run as your user. With --private=false, every user of this machine can submit\n"
        "them. If you are root, a job can choose any user with --user.",
    .examples =
        "  chronos dev\n"
        "  chronos dev --nodes 5 --data ./dev-data\n"
        "  chronos dev -o json --base-port 9400",
    ARG_OPTIONS(options, struct dev_values),
    .run = run,
};
