/* `chronos setup`: writes the configuration files of a machine's services.
 *
 *   DIR/chronos.yaml  settings of the node and the worker
 *   DIR/server.env    options for the node's first start, including the join token
 *   DIR/worker.env    how the worker finds the cluster
 *
 * Existing files are overwritten only with --replace, which keeps each as FILE.old. */
#include "base/address.h"
#include "cli/commands.h"
#include "cli/common.h"
#include "platform/os/files.h"
#include "platform/crypto/join_token.h"
#include "platform/os/own_address.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define CONFIG_DIR "/etc/chronos"
#define NODE_DATA_DIR "/var/lib/chronos"
#define TEXT_BYTES 4096
#define CLIENT_PORT 7400

struct setup_values {
    struct cli_common common;
    const char *address, *users, *dir;
    bool replace;
};

struct setup_file {
    const char *name;
    mode_t mode;
    char text[TEXT_BYTES];
};

/* ---- files ----------------------------------------------------------------------------------- */

static int fail(const char *path, int error) {
    fprintf(stderr, "chronos setup: %s: %s%s\n", path, strerror(error),
            error == EACCES || error == EPERM ? "; run the command as root" : "");
    return EXIT_CODE_FAILED;
}

static void path_of(const struct setup_values *v, const struct setup_file *f, const char *end,
                    char out[PATH_MAX]) {
    (void) snprintf(out, PATH_MAX, "%s/%s%s", v->dir, f->name, end);
}

/* Returns 0, or the exit code if one of the files exists and --replace was not given. */
static int check_free(const struct setup_values *v, const struct setup_file *files, size_t count) {
    char path[PATH_MAX];

    for (size_t i = 0; i < count && !v->replace; i++) {
        path_of(v, &files[i], "", path);
        if (access(path, F_OK) == 0) {
            fprintf(stderr,
                    "chronos setup: %s already exists; nothing was changed.\n"
                    "Use --replace to overwrite it and keep the current file as %s.old\n",
                    path, path);
            return EXIT_CODE_FAILED;
        }
    }
    return 0;
}

/* Writes a temporary file and renames it, so that a service never reads a partial file. Returns 0
 * or the exit code. */
static int write_file(const struct setup_values *v, const struct setup_file *f) {
    char path[PATH_MAX], fresh[PATH_MAX], old[PATH_MAX];
    int fd, r;

    path_of(v, f, "", path);
    path_of(v, f, ".new", fresh);
    path_of(v, f, ".old", old);
    (void) unlink(fresh);
    fd = open(fresh, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, f->mode);
    if (fd < 0)
        return fail(fresh, errno);
    r = fchmod(fd, f->mode) < 0 ? -errno : files_write_all(fd, f->text, strlen(f->text));
    if (r == 0 && fsync(fd) < 0)
        r = -errno;
    if (close(fd) < 0 && r == 0)
        r = -errno;
    if (r == 0 && rename(path, old) < 0 && errno != ENOENT)
        r = -errno;
    if (r == 0 && rename(fresh, path) < 0)
        r = -errno;
    if (r == 0)
        return 0;
    (void) unlink(fresh);
    return fail(path, -r);
}

static int write_files(const struct setup_values *v, const struct setup_file *files, size_t count) {
    int r = check_free(v, files, count);

    if (r == 0 && mkdir(v->dir, 0755) < 0 && errno != EEXIST)
        r = fail(v->dir, errno);
    for (size_t i = 0; r == 0 && i < count; i++)
        r = write_file(v, &files[i]);
    return r;
}

/* ---- file contents -------------------------------------------------------------------------- */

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

static int check(const struct setup_values *v, const char *token) {
    struct join_token t;
    struct errtext why = {""};

    if (v->users[0] && (!is_plain(v->users, "._-,*") || strlen(v->users) > TEXT_BYTES / 2))
        return cli_usage(
            "setup: --users %.64s: must be a comma-separated list of names, such as backup,deploy, "
            "or '*' for all users except root",
            v->users);
    if (token && join_token_parse(token, &t, &why) != 0)
        return cli_usage("setup: invalid join token: %s", why.s);
    explicit_bzero(&t, sizeof(t));
    return 0;
}

static void fill_yaml(struct setup_file *f, const struct setup_values *v, const char *listen) {
    *f = (struct setup_file){.name = "chronos.yaml", .mode = 0644};
    (void) snprintf(
        f->text, sizeof(f->text),
        "# Settings of this machine, written by \"chronos setup\". For all settings, see\n"
        "# \"chronos server --help\". After a change, restart chronos and chronos-worker.\n"
        "node:\n"
        "  data_dir: " NODE_DATA_DIR
        "\n%s%s%s"
        "worker:\n"
        "  # The users that jobs may run as, besides chronos-jobs, such as \"root,backup\".\n"
        "  # \"*\" stands for all users except root.\n"
        "  users: \"%s\"\n",
        listen[0] ? "  listen: \"" : "", listen, listen[0] ? "\"\n" : "", v->users);
}

static void fill_server(struct setup_file *f, const char *how, const char *token) {
    *f = (struct setup_file){.name = "server.env", .mode = 0600};
    (void) snprintf(f->text, sizeof(f->text),
                    "# How this node joins its cluster. Only the first start uses these options.\n"
                    "CHRONOS_SERVER_OPTIONS=\"%s%s\"\n",
                    how, token);
}

static void fill_worker(struct setup_file *f, const char *where) {
    *f = (struct setup_file){.name = "worker.env", .mode = 0600};
    (void) snprintf(f->text, sizeof(f->text),
                    "# How the worker finds its cluster. Its settings are in chronos.yaml.\n"
                    "CHRONOS_WORKER_OPTIONS=\"%s\"\n",
                    where);
}

/* ---- the next command ------------------------------------------------------------------------ */

static void say_next(const struct setup_values *v, const char *services, const char *by_hand) {
    if (v->common.output == CLI_JSON)
        cli_print_json(
            json_pack("{s:s, s:s, s:s}", "dir", v->dir, "services", services, "command", by_hand));
    if (access("/run/systemd/system", F_OK) == 0)
        fprintf(cli_prose(v->common.output),
                "To start Chronos now and at every boot, run:\n"
                "  systemctl enable --now %s\n",
                services);
    else
        fprintf(cli_prose(v->common.output),
                "This machine does not use systemd. To start Chronos, run:\n"
                "  %s\n",
                by_hand);
}

static int run_first(void *values, char **rest, size_t rest_count) {
    const struct setup_values *v = values;
    struct setup_file files[3];
    char found[512], listen[512 + 16];
    const char *host = v->address;
    int r = check(v, NULL);

    (void) rest;
    ASSERT(rest_count == 0);
    if (r != 0)
        return r;
    if (!host) {
        size_t count = own_address_list(found, sizeof(found));

        if (count != 1)
            return cli_usage(
                "setup first: this machine has %s%s. Specify the address at which other machines "
                "reach it, such as --address 10.0.0.1",
                count == 0 ? "only a loopback address" : "several addresses: ", found);
        host = found;
    }
    if (!is_host(host))
        return cli_usage(
            "setup first: --address %.128s: must be an address or host name that other machines "
            "can reach, without a port",
            host);
    (void) snprintf(listen, sizeof(listen), strchr(host, ':') ? "[%s]:%d" : "%s:%d", host,
                    CLIENT_PORT);
    fill_yaml(&files[0], v, listen);
    fill_server(&files[1], "--bootstrap", "");
    fill_worker(&files[2], "--beside " NODE_DATA_DIR);
    r = write_files(v, files, ARRAY_LEN(files));
    if (r != 0)
        return r;
    fprintf(cli_prose(v->common.output),
            "This machine is set up as the first node of a cluster, at %s.\n", listen);
    say_next(v, "chronos chronos-worker",
             "chronos server --bootstrap --config " CONFIG_DIR "/chronos.yaml");
    fprintf(cli_prose(v->common.output),
            "Then create a join token for the other nodes:\n"
            "  chronos cluster join-token --uses 2\n");
    return 0;
}

static int run_node(void *values, char **rest, size_t rest_count) {
    const struct setup_values *v = values;
    struct setup_file files[3];
    int r = check(v, rest[0]);

    ASSERT(rest_count == 1);
    if (r != 0)
        return r;
    fill_yaml(&files[0], v, "");
    fill_server(&files[1], "--join ", rest[0]);
    fill_worker(&files[2], "--beside " NODE_DATA_DIR);
    r = write_files(v, files, ARRAY_LEN(files));
    explicit_bzero(files, sizeof(files));
    if (r != 0)
        return r;
    fprintf(cli_prose(v->common.output), "This machine is set up as a node.\n");
    say_next(v, "chronos chronos-worker",
             "chronos server --join TOKEN --config " CONFIG_DIR "/chronos.yaml");
    return 0;
}

static int run_worker(void *values, char **rest, size_t rest_count) {
    const struct setup_values *v = values;
    struct setup_file files[2];
    char where[JOIN_TOKEN_TEXT_BYTES + 16];
    int r = check(v, rest[0]);

    ASSERT(rest_count == 1);
    if (r != 0)
        return r;
    (void) snprintf(where, sizeof(where), "--join %s", rest[0]);
    fill_yaml(&files[0], v, "");
    fill_worker(&files[1], where);
    r = write_files(v, files, ARRAY_LEN(files));
    explicit_bzero(files, sizeof(files));
    explicit_bzero(where, sizeof(where));
    if (r != 0)
        return r;
    fprintf(cli_prose(v->common.output), "This machine is set up as a worker.\n");
    say_next(v, "chronos-worker",
             "chronos worker --join TOKEN --config " CONFIG_DIR
             "/chronos.yaml --data-dir " NODE_DATA_DIR "-worker");
    return 0;
}

/* ---- commands -------------------------------------------------------------------------------- */

#define AT(field) offsetof(struct setup_values, field)
/* clang-format off */
#define COMMON_OPTIONS                                                                             \
    {"users", 0, ARG_TEXT, "NAME[,NAME...]",                                                       \
     "users that jobs may run as (\"*\": all except root; default: none)", "", NULL,               \
     AT(users), 0, 0},                                                                             \
    {"replace", 0, ARG_FLAG, NULL, "overwrite existing files, and keep each old one as FILE.old",  \
     NULL, NULL, AT(replace), 0, 0},                                                               \
    {"dir", 0, ARG_STRING, "DIR", "directory for the configuration files", CONFIG_DIR, NULL,       \
     AT(dir), 0, 0}
/* clang-format on */

static const struct arg_option first_options[] = {
    {"address", 0, ARG_STRING, "HOST",
     "address at which other machines reach this one (default: its only address)", NULL, NULL,
     AT(address), 0, 0},
    COMMON_OPTIONS,
    CLI_OUTPUT_OPTION,
};
static const struct arg_option other_options[] = {COMMON_OPTIONS, CLI_OUTPUT_OPTION};

static const struct arg_command first = {
    .name = "first",
    .summary = "configure the first node of a new cluster",
    .examples =
        "  chronos setup first\n  chronos setup first --address 10.0.0.1 --users backup,deploy",
    ARG_OPTIONS(first_options, struct setup_values),
    .run = run_first,
};
static const struct arg_command node = {
    .name = "node",
    .summary = "configure a node that joins an existing cluster",
    .positional = "TOKEN",
    .details = "To get TOKEN, run \"chronos cluster join-token\" on any node.",
    .examples = "  chronos setup node TOKEN",
    ARG_OPTIONS(other_options, struct setup_values),
    .rest_min = 1,
    .rest_max = 1,
    .run = run_node,
};
static const struct arg_command worker = {
    .name = "worker",
    .summary = "configure a machine that only runs jobs",
    .positional = "TOKEN",
    .details = "To get TOKEN, run \"chronos cluster join-token --for worker\" on any node.",
    .examples = "  chronos setup worker TOKEN --users '*'",
    ARG_OPTIONS(other_options, struct setup_values),
    .rest_min = 1,
    .rest_max = 1,
    .run = run_worker,
};
static const struct arg_command *const children[] = {&first, &node, &worker, NULL};

const struct arg_command cmd_setup = {
    .name = "setup",
    .summary = "configure the Chronos services on this machine",
    .details = "Writes the configuration of the services chronos and chronos-worker to " CONFIG_DIR
               ".\n"
               "It does not start them, but prints the command that does.",
    .examples =
        "  chronos setup first            # on the first machine\n"
        "  chronos setup node TOKEN       # on the others",
    .children = children,
};
