/* The commands of `chronos setup`, which configure the services of a machine. */
#include "base/address.h"
#include "cli/commands.h"
#include "cli/call/common.h"
#include "cli/call/cron_hosts.h"
#include "cli/host/cmd_restore.h"
#include "cli/host/setup_crontabs.h"
#include "cli/host/setup_data.h"
#include "cli/host/setup_files.h"
#include "cli/host/setup_single.h"
#include "cli/host/setup_token.h"
#include "common/client/join.h"
#include "common/config/config.h"
#include "platform/os/own_address.h"

#include <arpa/inet.h>
#include <errno.h>
#include <limits.h>
#include <string.h>
#include <unistd.h>

#define FIRST_COMMAND "chronos server --bootstrap --config " SETUP_CONFIG_DIR "/chronos.yaml"
#define CLIENT_PORT 7400
#define STDIN_NOTE "If TOKEN is -, it is read from standard input, and appears in no process list."

/* Returns true if @text is not empty and has only letters, digits and characters from @more. Such
 * text needs no escaping in systemd, shell or YAML files. */
static bool is_plain(const char *text, const char *more) {
    for (const char *p = text; *p; p++) {
        bool letter =
            (*p >= 'a' && *p <= 'z') || (*p >= 'A' && *p <= 'Z') || (*p >= '0' && *p <= '9');

        if (!letter && !strchr(more, *p))
            return false;
    }
    return text[0] != '\0';
}

/* Returns true if @text is a host name or address, without a port, that other machines can use. */
static bool is_host(const char *text) {
    struct in6_addr ignored;

    if (address_is_loopback(text) || address_is_wildcard(text))
        return false;
    return strchr(text, ':') ? inet_pton(AF_INET6, text, &ignored) == 1 : is_plain(text, ".-");
}

/* Checks the options, and reads @token into *ret unless it is NULL. Returns 0 or the exit code. */
static int check(const struct setup_values *v, const char *token, struct setup_token *ret) {
    if (v->users[0] && (!is_plain(v->users, "._-,*") || strlen(v->users) > TEXT_BYTES / 2))
        return cli_usage(
            "setup: --users %.64s: must be a comma-separated list of names, such as backup,deploy, "
            "or '*' for all users except root",
            v->users);
    if (v->reset && v->replace)
        return cli_usage(
            "setup: --reset keeps the settings and --replace overwrites them; choose one");
    return token ? setup_token_read(token, ret) : 0;
}

/* ---- this machine ---------------------------------------------------------------------------- */

static void format_address(const char *host, int port, char out[ADDRESS_BYTES]) {
    (void) snprintf(out, ADDRESS_BYTES, strchr(host, ':') ? "[%.500s]:%d" : "%.500s:%d", host,
                    port);
}

/* Finds the host at which other machines reach this one. Returns 0 or the exit code. */
static int find_host(const struct setup_values *v, const char *command, char out[HOST_BYTES]) {
    size_t count = v->address ? 1 : own_address_list(out, HOST_BYTES);

    if (count != 1)
        return cli_usage(
            "setup %s: this machine has %s%s. Specify the address at which other machines "
            "reach it, such as --address 10.0.0.1",
            command, count == 0 ? "only a loopback address" : "several addresses: ", out);
    if (v->address)
        (void) snprintf(out, HOST_BYTES, "%s", v->address);
    if (!is_host(out) && strcmp(out, SETUP_SINGLE_HOST) != 0)
        return cli_usage(
            "setup %s: --address %.128s: must be an address or host name that other machines "
            "can reach, without a port, or " SETUP_SINGLE_HOST " for a single server",
            command, out);
    return 0;
}

/* Fills @c with the settings that the node will have: those of chronos.yaml if --reset keeps that
 * file, or else the defaults. Call config_done() in every case. Returns 0 or the exit code. */
static int read_settings(const struct setup_values *v, struct config *c) {
    struct errtext why = {""};
    char path[PATH_MAX];

    config_init(c);
    c->node.data_dir = NODE_DATA_DIR;
    (void) snprintf(path, sizeof(path), "%s/chronos.yaml", v->dir);
    if (!v->reset || access(path, F_OK) < 0)
        return 0;
    if (v->users[0])
        return cli_usage(
            "setup: --users has no effect, because --reset keeps %s; edit worker.users there",
            path);
    c->file = "chronos.yaml";
    if (config_read_file(c, path, &why) != 0)
        return cli_usage("setup: %s", why.s);
    return 0;
}

/* Checks that the data directory is empty or may be set aside. A node that finds data there would
 * ignore its new configuration. Returns 0 or the exit code. */
static int check_data(const struct setup_values *v, const char *dir) {
    if (v->reset || !setup_data_exists(dir))
        return 0;
    return cli_error(
        "setup: %s contains the data of a node; nothing was changed.\n"
        "Stop the services, and use --reset to rename that directory and keep this machine's "
        "settings.",
        dir);
}

/* Rejects a machine that @leaves_cluster while crontab entries are stopped there, because the next
 * cluster would start them. Returns 0 or the exit code. */
static int check_stops(const struct setup_values *v, bool leaves_cluster) {
    if (!leaves_cluster || v->start_stopped || !setup_files_list_stops(v))
        return 0;
    return cli_usage(
        "setup: the new cluster would start crontab entries that are stopped; nothing was changed. "
        "Comment out the lines that must not run, and add --start-stopped");
}

/* Like check_stops(), for a machine that joins. Unless it is a single server, it may be joining its
 * own cluster again. */
static int check_joining(const struct setup_values *v) {
    return check_stops(v, (v->reset || v->replace) && setup_single_is(v->dir));
}

/* ---- the next command ------------------------------------------------------------------------ */

/* Prints the result if the output is JSON. @dashboard may be NULL. */
static void print_json(const struct setup_values *v, const char *services, const char *by_hand,
                       const char *dashboard, bool changed) {
    if (v->common.output == CLI_JSON)
        cli_print_object(AS_STRING("dir", v->dir), AS_STRING("services", services),
                         AS_STRING("command", by_hand),
                         ONLY_IF(dashboard, AS_STRING("dashboard", dashboard)),
                         ONLY_IF(!v->is_restore, AS_BOOL("changed", changed)));
}

/* Prints how to start the services. @address is the node's client address, or NULL if unknown. */
static void say_next(const struct setup_values *v, const char *services, const char *by_hand,
                     const char *scheme, const char *address, bool changed) {
    FILE *out = cli_prose(v->common.output);
    char url[ADDRESS_BYTES + 16];

    (void) snprintf(url, sizeof(url), "%s://%s/", scheme, address ? address : "");
    print_json(v, services, by_hand, address ? url : NULL, changed);
    if (!changed) {
        fputs("This machine is already set up in this way; nothing was changed.\n", out);
        return;
    }
    if (access("/run/systemd/system", F_OK) == 0)
        fprintf(out, "To start Chronos now and at every boot, run:\n  systemctl enable --now %s\n",
                services);
    else
        fprintf(out, "This machine does not use systemd. To start Chronos, run:\n  %s\n", by_hand);
    if (address)
        fprintf(out,
                "The dashboard will be at %s\n"
                "To log in there, create a token:\n"
                "  chronos token create YOUR_NAME --role admin\n",
                url);
}

static void say_join(const struct setup_values *v) {
    fprintf(cli_prose(v->common.output),
            "To add nodes, create a join token:\n"
            "  chronos cluster join-token --uses 2\n");
}

bool setup_is_missing(void) {
    return !setup_data_exists(SETUP_CONFIG_DIR) && !setup_data_exists(NODE_DATA_DIR);
}

int setup_write_single(void) {
    const struct setup_values v = {.users = "", .dir = SETUP_CONFIG_DIR};

    return setup_files_write_first(&v, SETUP_SINGLE_ADDRESS, NODE_DATA_DIR, NULL);
}

/* Lets a single server listen on @listen. It keeps its data and its other settings. */
static int grow(const struct setup_values *v, const char *listen) {
    int r = v->users[0] ? cli_usage(
                              "setup first: this machine keeps its settings; edit "
                              "worker.users in %s/chronos.yaml instead of using --users",
                              v->dir)
                        : setup_single_leave(v->dir, listen);

    if (r != 0)
        return r;
    fprintf(cli_prose(v->common.output),
            "This single server is now the first node of a cluster, at %s.\n"
            "If the node is running, restart it:\n  systemctl restart chronos\n",
            listen);
    return 0;
}

/* Lets a machine with settings create a new cluster, as after the loss of its data. */
static int start_again(const struct setup_values *v) {
    _cleanup_(config_done) struct config c;
    int r = read_settings(v, &c);

    if (r == 0 && (v->address || !config_file_sets(&c, "node.listen")))
        r = cli_usage(
            "setup first: --reset uses node.listen in %s/chronos.yaml; set the address "
            "there, and omit --address",
            v->dir);
    if (r == 0)
        r = check_stops(v, /* leaves_cluster= */ true);
    if (r == 0)
        r = setup_data_set_aside(c.node.data_dir, cli_prose(v->common.output));
    if (r == 0)
        r = setup_files_write_first(v, c.node.listen, c.node.data_dir, NULL);
    if (r != 0)
        return r;
    print_json(v, "chronos chronos-worker", FIRST_COMMAND, /* dashboard= */ NULL,
               /* changed= */ true);
    fputs(
        "This machine will create a new, empty cluster. To start it, run:\n"
        "  systemctl restart chronos chronos-worker\n"
        "If Chronos runs its crontabs, then repeat \"chronos cron enable\".\n",
        cli_prose(v->common.output));
    return 0;
}

static int run_first(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    struct setup_values *v = values;
    char host[HOST_BYTES], listen[ADDRESS_BYTES];
    bool is_single, grows, changed = true;
    int r = check(v, NULL, NULL);

    if (r == 0 && v->reset)
        return start_again(v);
    if (r == 0)
        r = find_host(v, "first", host);
    if (r != 0)
        return r;
    format_address(host, CLIENT_PORT, listen);
    is_single = strcmp(listen, SETUP_SINGLE_ADDRESS) == 0;
    grows = !is_single && !v->replace && setup_single_is(v->dir);
    r = grows ? grow(v, listen) : setup_files_write_first(v, listen, NODE_DATA_DIR, &changed);
    if (r != 0)
        return r;
    if (!grows && changed)
        fprintf(cli_prose(v->common.output), "This machine is set up as %s, at %s.\n",
                is_single ? "a single server" : "the first node of a cluster", listen);
    say_next(v, "chronos chronos-worker", FIRST_COMMAND, "https", listen, changed);
    if (!is_single && changed)
        say_join(v);
    return 0;
}

/* Returns the client address that a node will have after it has joined with @t, or NULL if there is
 * no route to the cluster. */
static const char *joined_address(const struct config *c, const struct join_token *t,
                                  char out[ADDRESS_BYTES]) {
    char host[46];

    if (config_file_sets(c, "node.advertise"))
        return c->node.advertise;
    if (config_file_sets(c, "node.listen") && strcmp(c->node.listen, SETUP_SINGLE_ADDRESS) != 0)
        return c->node.listen;
    (void) snprintf(out, ADDRESS_BYTES, "%.*s", (int) strcspn(t->addresses, ","), t->addresses);
    if (!own_address_towards(out, host))
        return NULL;
    format_address(host, CLIENT_PORT, out);
    return out;
}

/* Rejects a data directory that belongs to another cluster than the token @t. The node would ignore
 * the token, and keep running that cluster's jobs. Returns 0 or the exit code. */
static int check_cluster(const struct setup_values *v, const char *dir,
                         const struct join_token *t) {
    char meta[PATH_MAX], pki[PATH_MAX];

    (void) snprintf(meta, sizeof(meta), "%s/meta", dir);
    (void) snprintf(pki, sizeof(pki), "%s/" CONFIG_PKI_DIR, dir);
    return access(meta, F_OK) < 0 || join_knows_ca(t, pki) ? 0 : check_data(v, dir);
}

static void say_node(const struct setup_values *v, const struct join_token *t) {
    if (t->replaces > 0)
        fprintf(cli_prose(v->common.output), "This machine is set up to replace node %u.\n",
                t->replaces);
    else
        fprintf(cli_prose(v->common.output), "This machine is set up as a node.\n");
    if (!v->reset)
        fprintf(
            cli_prose(v->common.output),
            "Before you start it, copy your own settings, such as notify and worker.users, from\n"
            "%s/chronos.yaml on another node. Copy the key file for secrets too, if you use one.\n",
            v->dir);
}

static int run_node(void *values, char **rest, _unused_ size_t rest_count) {
    struct setup_values *v = values;
    _cleanup_(config_done) struct config c;
    struct setup_file files[3];
    char address[ADDRESS_BYTES];
    _cleanup_(setup_token_done) struct setup_token t = {0};
    bool changed;
    int r = read_settings(v, &c);

    if (r == 0)
        r = check(v, rest[0], &t);
    if (r == 0)
        r = check_joining(v);
    if (r != 0)
        return r;
    if (!v->reset && !v->replace) { /* an existing file is kept */
        struct errtext ignored;     /* setup_files_check_free() reports it */

        config_done(&c);
        setup_files_read_settings(v->dir, &c, &ignored);
    }
    if (config_file_sets(&c, "node.id") && c.node.id == t.parsed.replaces)
        return cli_usage(
            "setup node: %s/chronos.yaml sets node.id to the id of the replaced node, "
            "which cannot be reused; remove that line",
            v->dir);
    setup_files_fill_node(files, v, "", "");
    setup_token_update(&files[1], v, &t);
    r = setup_files_check_free(v, files, ARRAY_LEN(files));
    changed = !setup_files_are_done(v, files, ARRAY_LEN(files));
    if (r == 0 && changed)
        r = t.parsed.replaces > 0 ? check_data(v, c.node.data_dir)
                                  : check_cluster(v, c.node.data_dir, &t.parsed);
    if (r == 0 && v->reset)
        r = setup_data_set_aside(c.node.data_dir, cli_prose(v->common.output));
    if (r == 0 && v->reset)
        r = setup_single_leave(v->dir, NULL);
    if (r == 0)
        r = setup_files_write(v, files, ARRAY_LEN(files));
    explicit_bzero(files, sizeof(files));
    if (r != 0)
        return r;
    if (changed)
        say_node(v, &t.parsed);
    say_next(v, "chronos chronos-worker",
             "chronos server --join TOKEN --config " SETUP_CONFIG_DIR "/chronos.yaml", "https",
             joined_address(&c, &t.parsed, address), changed);
    return 0;
}

static int run_worker(void *values, char **rest, _unused_ size_t rest_count) {
    struct setup_values *v = values;
    _cleanup_(config_done) struct config c;
    struct setup_file files[2];
    _cleanup_(setup_token_done) struct setup_token t = {0};
    bool changed;
    int r = read_settings(v, &c);

    if (r == 0)
        r = check(v, rest[0], &t);
    if (r == 0)
        r = check_joining(v);
    if (r != 0)
        return r;
    setup_files_fill_yaml(&files[0], v, "");
    setup_files_fill_worker(&files[1], "");
    setup_token_update(&files[1], v, &t);
    r = setup_files_check_free(v, files, ARRAY_LEN(files));
    changed = !setup_files_are_done(v, files, ARRAY_LEN(files));
    if (r == 0 && v->reset)
        r = setup_single_leave(v->dir, NULL);
    if (r == 0)
        r = setup_files_write(v, files, ARRAY_LEN(files));
    explicit_bzero(files, sizeof(files));
    if (r != 0)
        return r;
    if (changed)
        fprintf(cli_prose(v->common.output), "This machine is set up as a worker.\n");
    t.parsed.addresses[strcspn(t.parsed.addresses, ",")] = '\0';
    say_next(v, "chronos-worker",
             "chronos worker --join TOKEN --config " SETUP_CONFIG_DIR
             "/chronos.yaml --data-dir " NODE_DATA_DIR "-worker",
             "https", t.parsed.addresses, changed);
    if (v->reset)
        fprintf(cli_prose(v->common.output),
                "If the worker has already joined this cluster, it ignores the token and keeps its "
                "scope.\n"
                "If the worker is running, restart it:\n  systemctl restart chronos-worker\n");
    return 0;
}

/* ---- restore --------------------------------------------------------------------------------- */

struct restoring {
    const struct setup_values *v;
    const char *data_dir;
};

static int clear_data(void *arg) {
    const struct restoring *x = arg;

    return setup_data_set_aside(x->data_dir, cli_prose(x->v->common.output));
}

/* Completes @c as the restored node will, and stores the node's host in @host. Returns 0 or the
 * exit code. */
static int place_restored(const struct setup_values *v, struct config *c, char host[HOST_BYTES]) {
    bool has_address = c->cluster.members_count > 0 || config_file_sets(c, "node.listen") ||
                       config_file_sets(c, "node.advertise");
    char listen[ADDRESS_BYTES];
    struct errtext why = {""};
    struct address a;
    int r;

    if (has_address && v->address)
        return cli_usage(
            "setup restore: --address has no effect, because --reset keeps the "
            "addresses in %s/chronos.yaml; edit them there",
            v->dir);
    if (!has_address) {
        r = find_host(v, "restore", host);
        if (r != 0)
            return r;
        format_address(host, CLIENT_PORT, listen);
        c->node.listen = arena_strdup(&c->arena, listen);
        c->tls.automatic |= strcmp(listen, SETUP_SINGLE_ADDRESS) == 0;
    }
    c->bootstrap = true; /* chooses the same security as for a new cluster */
    if (!c->node.listen && !has_address)
        return cli_fail_errno(-ENOMEM);
    if (config_finish(c, &why) != 0 || address_parse(c->node.advertise, &a, &why) != 0)
        return cli_usage("setup restore: %s", why.s);
    (void) snprintf(host, HOST_BYTES, "%s", a.host);
    return 0;
}

static int run_restore(void *values, char **rest, _unused_ size_t rest_count) {
    struct setup_values *v = values;
    _cleanup_(config_done) struct config c;
    struct restoring x = {.v = v};
    struct restore_values restore = {.output = v->common.output,
                                     .clock_is_right = v->clock_is_right,
                                     .paused = v->paused,
                                     .clear = clear_data,
                                     .arg = &x};
    struct setup_file files[3];
    char host[HOST_BYTES];
    int r = read_settings(v, &c);

    v->is_restore = true;
    if (r == 0)
        r = check(v, NULL, NULL);
    if (r == 0)
        r = place_restored(v, &c, host);
    if (r != 0)
        return r;
    setup_files_fill_node(files, v, c.node.listen, "");
    restore.data_dir = x.data_dir = c.node.data_dir;
    restore.node_id = c.node.id;
    restore.peer_address = c.node.advertise_peer;
    restore.client_address = c.node.advertise;
    restore.certificates = c.tls.own;
    r = setup_files_check_free(v, files, ARRAY_LEN(files));
    if (r == 0)
        r = check_data(v, c.node.data_dir);
    if (r == 0)
        r = restore_backup(&restore, rest[0]);
    if (r == 0 && v->paused)
        r = setup_crontabs_pause(c.worker.data_dir);
    if (r == 0 && v->paused && strcmp(v->dir, SETUP_CONFIG_DIR) == 0)
        r = setup_crontabs_pause(SETUP_WORKER_DIR);
    if (r == 0 && c.tls.own)
        r = setup_data_secure(c.node.data_dir, c.node.id, host);
    if (r == 0)
        r = setup_data_give_to_service(c.node.data_dir);
    if (r == 0)
        r = setup_files_write(v, files, ARRAY_LEN(files));
    if (r != 0)
        return r;
    fprintf(cli_prose(v->common.output),
            "\nThis machine is set up as the only node of the restored cluster, at %s.\n",
            c.node.advertise);
    say_next(v, "chronos chronos-worker",
             "chronos server --config " SETUP_CONFIG_DIR "/chronos.yaml",
             c.tls.own || c.tls.cert ? "https" : "http", c.node.advertise, /* changed= */ true);
    if (c.tls.own && !setup_single_is(v->dir))
        say_join(v);
    fputs("Last, when you have reviewed what may run again: chronos cluster resume\n",
          cli_prose(v->common.output));
    return 0;
}

/* ---- commands -------------------------------------------------------------------------------- */

#define AT(field) offsetof(struct setup_values, field)
/* clang-format off */
#define COMMON_OPTIONS                                                                             \
    EDITION_OPTION,                                                                                \
    {"users", 0, ARG_TEXT, "NAME[,NAME...]",                                                       \
     "users that jobs may run as (\"*\": all except root; default: none)", "", NULL,               \
     AT(users), 0, 0},                                                                             \
    {"replace", 0, ARG_FLAG, NULL, "overwrite existing files, and keep each old one as FILE.old",  \
     NULL, NULL, AT(replace), 0, 0},                                                               \
    {"dir", 0, ARG_STRING, "DIR", "directory for the configuration files", SETUP_CONFIG_DIR,       \
     NULL, AT(dir), 0, 0}
#define ADDRESS_OPTION                                                                             \
    {"address", 0, ARG_STRING, "HOST",                                                             \
     "address at which other machines reach this one (default: its only address)", NULL, NULL,     \
     AT(address), 0, 0}
#define RESET_OPTION                                                                               \
    {"reset", 0, ARG_FLAG, NULL,                                                                   \
     "set up again with the same settings; a node's data directory becomes DIR.old-TIME", NULL,    \
     NULL, AT(reset), 0, 0}
/* clang-format on */

static const struct arg_option first_options[] = {ADDRESS_OPTION, RESET_OPTION,
                                                  START_STOPPED_OPTION(AT(start_stopped)),
                                                  COMMON_OPTIONS, CLI_OUTPUT_OPTION};
static const struct arg_option other_options[] = {
    RESET_OPTION, START_STOPPED_OPTION(AT(start_stopped)), COMMON_OPTIONS, CLI_OUTPUT_OPTION};
static const struct arg_option restore_options[] = {
    ADDRESS_OPTION,
    RESET_OPTION,
    FLAG_OPTION("paused", 0, AT(paused), RESTORE_PAUSED_HELP),
    FLAG_OPTION("clock-is-right", 0, AT(clock_is_right),
                "trust this machine's clock even though the backup has recorded a later time"),
    COMMON_OPTIONS,
    CLI_OUTPUT_OPTION,
};

static const struct arg_command first = {
    .name = "first",
    .summary = "configure the first node of a new cluster",
    .details =
        "With --address 127.0.0.1, the machine is a single server, which opens no port to the\n"
        "network. To let it grow later, repeat the command with another address.\n\n"
        "If the node's data is lost and there is no backup, --reset creates a new cluster.",
    .examples =
        "  chronos setup first\n"
        "  chronos setup first --address 10.0.0.1 --users backup,deploy\n"
        "  chronos setup first --replace",
    ARG_OPTIONS(first_options, struct setup_values),
    .run = run_first,
};
static const struct arg_command node = {
    .name = "node",
    .summary = "configure a node that joins an existing cluster",
    .positional = "TOKEN",
    .details = "To get TOKEN, run \"chronos cluster join-token\" on any node.\n" STDIN_NOTE,
    .examples =
        "  chronos setup node TOKEN\n"
        "  chronos setup node - <token\n"
        "  chronos setup node TOKEN --users backup,deploy\n"
        "  chronos setup node TOKEN --reset",
    ARG_OPTIONS(other_options, struct setup_values),
    .run = run_node,
};
static const struct arg_command worker = {
    .name = "worker",
    .summary = "configure a machine that only runs jobs",
    .positional = "TOKEN",
    .details =
        "To get TOKEN, run \"chronos cluster join-token --for worker\" on any node.\n" STDIN_NOTE,
    .examples =
        "  chronos setup worker TOKEN --users '*'\n"
        "  chronos setup worker TOKEN\n"
        "  chronos setup worker TOKEN --reset",
    ARG_OPTIONS(other_options, struct setup_values),
    .run = run_worker,
};
static const struct arg_command restore = {
    .name = "restore",
    .summary = "configure the first node of a cluster that is restored from a backup",
    .positional = "FILE",
    .details =
        "Verifies the backup, restores it into the service's data directory and writes the\n"
        "configuration. The new cluster has one node and a new CA. It starts paused.\n"
        "Stop the old cluster before you run \"chronos cluster resume\".",
    .examples =
        "  chronos setup restore chronos.backup           # on a new machine\n"
        "  chronos setup restore chronos.backup --reset   # on a node of the old cluster",
    ARG_OPTIONS(restore_options, struct setup_values),
    .run = run_restore,
};
static const struct arg_command *const children[] = {&first, &node, &worker, &restore, NULL};

const struct arg_command cmd_setup = {
    .name = "setup",
    .summary = "configure the Chronos services on this machine",
    .details =
        "Writes the configuration of the services chronos and chronos-worker to " SETUP_CONFIG_DIR
        ".\n"
        "It does not start them, but prints the command that does.",
    .examples =
        "  chronos setup first                  # on the first machine\n"
        "  chronos setup node TOKEN             # on the others\n"
        "  chronos setup worker TOKEN           # on machines that only run jobs\n"
        "  chronos setup restore FILE --reset   # after the loss of a single server's data",
    .children = children,
};
