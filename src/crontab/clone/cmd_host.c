/* `chronos host`: changes the identity of a machine that is cloned or is a clone. The commands hand
 * the crontabs over, so they are in a layer above crontab/handover. Thread: the caller's.
 *
 * Cron runs the entries while the machine has no identity, so a failure at any step loses no run.
 */
#include "crontab/commands.h"

#include "base/words.h"
#include "cli/host/setup_data.h"
#include "cli/host/setup_single.h"
#include "cli/host/setup_token.h"
#include "common/client/join.h"
#include "common/client/node_dir.h"
#include "common/client/worker_origin.h"
#include "common/config/config.h"
#include "crontab/handover/cmd_cron.h"
#include "crontab/handover/cron_handover.h"
#include "crontab/handover/cron_stops.h"
#include "crontab/host/cron_daemon.h"
#include "crontab/host/host_units.h"
#include "crontab/mirror/host_rules.h"
#include "platform/os/files.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#define SYSTEMCTL "/bin/systemctl"
#define WORKER_UNIT "chronos-worker.service"
#define BACKUP_DIR "/var/lib/chronos-backups" /* backup.default_dir of the packaged service */
#define JOIN_S 90 /* to join, and to outlast the lease of an earlier worker with the new id */

struct host_values {
    const char *data_dir;
    uint32_t output; /* enum cli_output */
    bool yes, delete_node_data, force, start_stopped;
};

struct host {
    const char *command;
    struct config config; /* with the data directories of the services */
    struct worker_origin origin;
    char id[128]; /* of the worker; empty if it has never run */
    enum cron_mode mode;
};

static void host_done(struct host *h) {
    if (h->command)
        config_done(&h->config);
}

/* Reads the state of the services. Returns 0 or the exit code. */
static int look(struct host *h, const char *command) {
    struct worker_facts facts;
    struct errtext why;

    h->command = command;
    setup_files_read_settings(SETUP_CONFIG_DIR, &h->config, &why);
    if (geteuid() != 0)
        return cli_usage("%s: only root can change the identity of a machine; use sudo", command);
    if (why.s[0])
        return cli_error("%s: %s", command, why.s);
    h->origin = worker_origin_read(h->config.worker.data_dir);
    h->mode = worker_dir_cron_mode(h->config.worker.data_dir);
    if (worker_dir_read_facts(h->config.worker.data_dir, &facts) == 0)
        memcpy(h->id, facts.id, sizeof(h->id));
    return 0;
}

/* Returns true if a process holds the lock file @name in @dir. */
static bool is_in_use(const char *dir, const char *name) {
    char path[PATH_MAX];
    _cleanup_(files_close) int fd = -1;

    (void) snprintf(path, sizeof(path), "%s/%s", dir, name);
    fd = open(path, O_RDONLY | O_CLOEXEC);
    return fd >= 0 && flock(fd, LOCK_EX | LOCK_NB) < 0;
}

/* Returns true if the worker has taken a new id on this machine, whose schedules are its own. */
static bool has_new_id(const struct host *h) {
    return h->origin.is_known && strcmp(h->id, h->origin.id) != 0;
}

/* Returns true if a worker creates the entry @name in its data directory. */
static bool is_workers(const char *name) {
    static const char own[] =
        "boot connection cron id inherited-edition journal keeper keeper-pam keepers lock nodes "
        "output pam pki running trash work " WORKER_COPY_FILE " " WORKER_ORIGIN_FILE;
    const size_t len = strlen(name) - (strstr(name, ".new") ? strlen(".new") : 0);

    if (strncmp(name, "nodes-", 6) == 0) /* a hash follows */
        return len == 6 + 16 && strspn(name + 6, "0123456789abcdef") == 16;
    return words_have(own, ' ', name, len);
}

/* Returns true if @dir is the directory @packaged itself, which has no files of other programs. */
static bool is_packaged(const char *dir, const char *packaged) {
    struct stat st;

    return strcmp(dir, packaged) == 0 && (lstat(dir, &st) < 0 || !S_ISLNK(st.st_mode));
}

/* Checks that the data directories are known, and that the worker's has no other files. */
static int check_directories(const struct host *h) {
    const char *dir = h->config.worker.data_dir;
    _cleanup_(closedirp) DIR *d = is_packaged(dir, SETUP_WORKER_DIR) ? NULL : opendir(dir);
    char options[TEXT_BYTES];
    bool has_option;

    (void) !files_read_text(SETUP_CONFIG_DIR "/worker.env", options, sizeof(options));
    has_option = strstr(options, "--data") || strstr(options, "_DATA_DIR");
    explicit_bzero(options, sizeof(options));
    if (dir[0] != '/' || h->config.node.data_dir[0] != '/' ||
        (has_option && !config_file_sets(&h->config, "worker.data_dir")))
        return cli_error(
            "%s: a data directory is relative, or is set in worker.env; nothing was changed. Put "
            "its absolute path into chronos.yaml",
            h->command);
    for (const char *name; d && (name = files_next_content(d));) {
        if (!is_workers(name))
            return cli_error(
                "%s: %s/%s does not belong to the worker; nothing was changed. Move it elsewhere",
                h->command, dir, name);
        if (!h->id[0] && !h->origin.is_known)
            return cli_error(
                "%s: %s has no record of a worker, so %s may belong to another "
                "program; nothing was changed. Empty that directory yourself",
                h->command, dir, name);
    }
    return 0;
}

/* Rejects a host on which cron would start entries that are stopped. Returns 0 or the exit code. */
static int check_stops(const struct host *h, const struct host_values *v) {
    return h->mode == CRON_MODE_MIRROR && !v->start_stopped
               ? cron_stops_check_stored(h->config.worker.data_dir, h->command)
               : 0;
}

/* Stops the services, and gives the crontabs to cron. Unless the host @owns_schedules, it does not
 * contact the cluster, where it would end those of its original. Returns 0 or the exit code. */
static int stop(const struct host *h, bool owns_schedules, const struct host_values *v) {
    struct cron_values cron = {
        .output = v->output, .if_enabled = true, .start_stopped = v->start_stopped};
    const char *dir = h->config.worker.data_dir;
    const int r = owns_schedules ? cron_run(&cron, cron_disable) : 0;
    const bool is_mirrored = worker_dir_cron_mode(dir) == CRON_MODE_MIRROR;
    struct errtext why;

    if (r != 0)
        return r;
    if (is_mirrored) {
        cron_await_catch_up(dir);
        (void) cron_handover_await();
    }
    if (host_units_exist())
        (void) host_units_run(SYSTEMCTL, "stop", WORKER_UNIT);
    if (is_in_use(dir, "lock"))
        return cli_error("%s: a worker is using %s; stop it first", h->command, dir);
    if (is_mirrored) {
        (void) unlink(CRON_HELD_FILE); /* it must not affect a later handover */
        cron_daemon_mark_booted();
        if (host_rules_start_daemon(dir, &why) != 0)
            text_warn("cron does not run the entries: %s", why.s);
    }
    if (host_units_exist() && host_units_run(SYSTEMCTL, "stop", "chronos.service"))
        (void) host_units_run(SYSTEMCTL, "disable", "chronos.service");
    if (is_in_use(h->config.node.data_dir, "LOCK"))
        return cli_error("%s: a node is using %s; stop it first", h->command,
                         h->config.node.data_dir);
    if (h->mode == CRON_MODE_WATCH)
        text_warn(
            "the crontab entries that were migrated do not run under a new identity; run \"chronos "
            "migrate-cron\" after the machine has joined");
    return 0;
}

/* Deletes the file @name in @dir if it exists, and then sets *io_changed. Returns 0 or the exit
 * code.
 */
static int remove_file(const char *dir, const char *name, bool *io_changed) {
    char path[PATH_MAX];

    (void) snprintf(path, sizeof(path), "%s/%s", dir, name);
    if (unlink(path) < 0)
        return errno == ENOENT ? 0 : cli_error("host: %s: %s", path, strerror(errno));
    *io_changed = true;
    return 0;
}

/* Removes the join tokens and the node's place in its cluster from the configuration. */
static int remove_configuration(const struct host *h, bool *io_changed) {
    static const char *const files[] = {"server.env", "server.env.old", "worker.env",
                                        "worker.env.old", ("chronos.yaml" NODE_STARTED_SUFFIX)};
    static const char *const settings[] = {"node.id", "node.advertise", "node.peer_listen",
                                           "node.advertise_peer"};
    int r = 0;

    for (size_t i = 0; r == 0 && i < ARRAY_LEN(files); i++)
        r = remove_file(SETUP_CONFIG_DIR, files[i], io_changed);
    if (r == 0 && config_file_sets(&h->config, "node.listen"))
        r = setup_yaml_remove_listen(SETUP_CONFIG_DIR, h->config.node.listen);
    for (size_t i = 0; i < ARRAY_LEN(settings); i++)
        if (config_file_sets(&h->config, settings[i]))
            text_warn("chronos.yaml sets %s; remove that line before you set up a node",
                      settings[i]);
    return r;
}

static int report(const struct host_values *v, bool changed, const char *id) {
    return v->output == CLI_JSON
               ? cli_print_object(AS_BOOL("changed", changed), ONLY_IF(id, AS_STRING("worker", id)))
               : 0;
}

/* ---- prepare-image --------------------------------------------------------------------------- */

/* Deletes the contents of the data directory @dir, and then sets *io_changed. */
static int empty(const char *dir, bool *io_changed) {
    if (!setup_data_exists(dir))
        return 0;
    *io_changed = true;
    if (host_units_spawn((const char *[]){"/usr/bin/find", "-H", dir, "-xdev", "-mindepth", "1",
                                          "-delete", NULL},
                         (const char *[]){HOST_UNITS_PATH, NULL}, /* waits= */ true))
        return 0;
    return cli_error("host prepare-image: cannot empty %s; delete its contents yourself", dir);
}

static int run_prepare(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    const struct host_values *v = values;
    _cleanup_(host_done) struct host h = {0};
    FILE *out = cli_prose(v->output);
    bool changed = false, is_own;
    const char *node_data;
    int r = look(&h, "host prepare-image");

    if (r != 0 || (r = check_directories(&h)) != 0 ||
        (r = setup_data_check_none_aside(h.config.node.data_dir, h.command)) != 0 ||
        (r = setup_data_check_none_aside(h.config.worker.data_dir, h.command)) != 0 ||
        (r = check_stops(&h, v)) != 0)
        return r;
    /* The host name does not decide this, because a copy has the same one at first. */
    is_own = h.origin.is_same_machine || has_new_id(&h);
    if (setup_data_exists(h.config.node.data_dir) &&
        !is_packaged(h.config.node.data_dir, NODE_DATA_DIR))
        return cli_error(
            "%s: the node's data directory %s may have other files; nothing was changed. Stop the "
            "node, and empty it yourself",
            h.command, h.config.node.data_dir);
    node_data = setup_data_exists(h.config.node.data_dir) ? h.config.node.data_dir : BACKUP_DIR;
    if (setup_data_exists(node_data) && !v->delete_node_data)
        return cli_error(
            "%s: %s contains the data of a node; nothing was changed. Remove the node from its "
            "cluster or make a backup, and then add --delete-node-data",
            h.command, node_data);
    fprintf(out,
            "This stops the services, and deletes the join tokens and the contents of %s%s%s.\n",
            h.config.worker.data_dir, v->delete_node_data ? ", " BACKUP_DIR " and " : "",
            v->delete_node_data ? h.config.node.data_dir : "");
    if (!v->yes && !cli_confirm(h.command, "--yes"))
        return EXIT_CODE_FAILED;
    r = stop(&h, is_own, v);
    if (r == 0 && host_units_exist())
        (void) host_units_run(SYSTEMCTL, "disable", WORKER_UNIT);
    if (r == 0)
        r = empty(h.config.worker.data_dir, &changed);
    if (r == 0)
        r = empty(h.config.node.data_dir, &changed);
    if (r == 0)
        r = empty(BACKUP_DIR, &changed);
    if (r == 0)
        r = remove_configuration(&h, &changed);
    if (r != 0)
        return r;
    fputs(
        "This machine has no identity. Set up each copy of it; see \"chronos setup --help\".\n"
        "Any jobs that were running continue until the shutdown, but are not reported.\n",
        out);
    if (is_own)
        fprintf(out,
                "Unless this machine joins again, remove its worker on a node:\n"
                "  chronos worker forget %s\n",
                h.id);
    else if (h.origin.has_same_name)
        fprintf(out,
                "The cluster was not changed. If this machine was worker %s itself, and not a "
                "copy of it, remove that worker on a node:\n"
                "  chronos worker forget %s\n",
                h.id, h.id);
    return report(v, changed, is_own ? h.id : "");
}

/* ---- repair-clone ---------------------------------------------------------------------------- */

/* Checks that this host may be a clone, and writes its new worker id to @id. */
static int check_clone(const struct host *h, bool force, char id[128]) {
    char name[HOST_NAME_MAX + 1] = "";

    (void) gethostname(name, sizeof(name) - 1);
    (void) snprintf(id, 128, "worker-%.56s", name);
    if (!h->id[0])
        return cli_error("%s: no worker has run on this machine; see \"chronos setup --help\"",
                         h->command);
    if (!force && (h->origin.is_same_machine || h->origin.has_same_name))
        return cli_error(
            "%s: by the record of worker %s, this machine is not a clone. If it is one, give it "
            "its "
            "own host name, and add --force",
            h->command, h->id);
    if (strcmp(id, h->origin.is_known ? h->origin.id : h->id) == 0 ||
        (!force && strcmp(name, h->origin.host) == 0))
        return cli_error(
            "%s: the original has the host name %s too; rename this machine first, for example "
            "with \"hostnamectl set-hostname\"",
            h->command, name);
    if (!force && !h->origin.is_other_machine && setup_data_exists(h->config.node.data_dir))
        return cli_error(
            "%s: this machine has the data of a node, and its machine id does not show that it is "
            "a "
            "clone. If the original node still exists, add --force",
            h->command);
    return 0;
}

/* Stores a certificate for the worker @id in @dir, so that an invalid token changes nothing. */
static int obtain_certificate(const struct setup_token *token, const char *id, const char *dir) {
    struct join_token t;
    struct errtext why;
    int r = join_token_parse(token->text, &t, &why);

    if (r == 0)
        r = join_with_token(&t, dir, &(struct join_self){.worker_id = id}, &why);
    explicit_bzero(&t, sizeof(t));
    if (r == 0)
        return 0;
    (void) host_units_run("/bin/rm", "-r", dir);
    return cli_error("host repair-clone: %s; nothing was changed", why.s);
}

/* Starts the worker, and waits until a cluster has accepted it. */
static int join(const struct host *h) {
    struct worker_origin origin = {0};

    if (host_units_run(SYSTEMCTL, "enable", WORKER_UNIT) &&
        host_units_run(SYSTEMCTL, "start", WORKER_UNIT))
        for (int i = 0; i < JOIN_S * 10 && !origin.is_known; i++) {
            (void) usleep(100 * 1000);
            origin = worker_origin_read(h->config.worker.data_dir);
        }
    if (origin.is_known)
        return 0;
    return cli_error(
        "%s: the machine has its own identity, but the worker has not connected; see \"systemctl "
        "status chronos-worker\".%s",
        h->command,
        h->mode == CRON_MODE_MIRROR ? " Cron runs the entries until \"chronos cron enable\"." : "");
}

/* Runs `cron enable`. If the output is JSON, its text goes to standard error. Chronos has run the
 * entries until now, so they are not stopped even if cron has failed to start. */
static int enable_cron(uint32_t output) {
    struct cron_values cron = {.yes = true, .start_stopped = true};
    _cleanup_(files_close) int saved = output == CLI_JSON ? dup(STDOUT_FILENO) : -1;
    int r;

    if (saved >= 0)
        (void) dup2(STDERR_FILENO, STDOUT_FILENO);
    r = cron_run(&cron, cron_enable);
    (void) fflush(stdout);
    if (saved >= 0)
        (void) dup2(saved, STDOUT_FILENO);
    return r == 0 ? 0
                  : cli_error(
                        "host repair-clone: the machine has its own identity, but cron runs "
                        "its entries; repeat \"chronos cron enable\"");
}

static int run_repair(void *values, char **rest, _unused_ size_t rest_count) {
    const struct host_values *v = values;
    const struct setup_values setup = {.dir = SETUP_CONFIG_DIR, .replace = true};
    _cleanup_(setup_token_done) struct setup_token token = {0};
    _cleanup_(host_done) struct host h = {0};
    FILE *out = cli_prose(v->output);
    struct setup_file file;
    bool changed = false;
    char id[128], dir[PATH_MAX], fresh[PATH_MAX + 16], pki[PATH_MAX + 16];
    int r = look(&h, "host repair-clone");

    if (r != 0 || (r = setup_token_read(rest[0], &token)) != 0 ||
        (r = check_clone(&h, v->force, id)) != 0 || (r = check_directories(&h)) != 0 ||
        (r = check_stops(&h, v)) != 0)
        return r;
    fprintf(out, "This machine will become the worker host %s. Its data directories are renamed.\n",
            id);
    if (!v->yes && !cli_confirm(h.command, "--yes"))
        return EXIT_CODE_FAILED;
    if (!realpath(h.config.worker.data_dir, dir))
        return cli_error("%s: %s: %s", h.command, h.config.worker.data_dir, strerror(errno));
    (void) snprintf(fresh, sizeof(fresh), "%s.new-pki", dir);
    r = obtain_certificate(&token, id, fresh);
    if (r == 0)
        r = stop(&h, has_new_id(&h), v);
    if (r == 0)
        r = setup_data_set_aside(h.config.node.data_dir, out);
    if (r == 0)
        r = setup_data_set_aside(h.config.worker.data_dir, out);
    (void) snprintf(pki, sizeof(pki), "%s/" CONFIG_PKI_DIR, dir);
    if (r == 0 && rename(fresh, pki) < 0)
        r = cli_error("%s: cannot rename %s to %s: %s", h.command, fresh, pki, strerror(errno));
    if (r == 0)
        r = remove_configuration(&h, &changed);
    setup_files_fill_worker(&file, "");
    token.is_hidden = true;
    setup_token_put(&file, &token);
    if (r == 0)
        r = setup_files_write(&setup, &file, 1);
    explicit_bzero(&file, sizeof(file));
    if (r == 0 && !host_units_exist()) {
        fprintf(out, "Start the worker with the variables in " SETUP_CONFIG_DIR "/worker.env%s.\n",
                h.mode == CRON_MODE_MIRROR ? ", and then run \"chronos cron enable\"" : "");
        return report(v, /* changed= */ true, id);
    }
    if (r == 0)
        r = join(&h);
    if (r == 0 && h.mode == CRON_MODE_MIRROR)
        r = enable_cron(v->output);
    if (r != 0)
        return r;
    fprintf(out,
            "This machine is now worker %s. Delete the renamed directories, which contain the "
            "keys of the original.\n",
            id);
    return report(v, /* changed= */ true, id);
}

/* ---- keep-identity --------------------------------------------------------------------------- */

static int run_keep(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    const struct host_values *v = values;
    _cleanup_(host_done) struct host h = {0};
    bool changed = false;
    int r = v->data_dir ? 0 : look(&h, "host keep-identity");
    const char *dir = v->data_dir ? v->data_dir : h.config.worker.data_dir;

    if (r != 0)
        return r;
    if (!setup_data_exists(dir))
        return cli_error("host keep-identity: %s is not the data directory of a worker", dir);
    r = remove_file(dir, WORKER_COPY_FILE, &changed);
    if (r == 0 && !worker_origin_read(dir).is_same_machine) /* the worker writes a new record */
        r = remove_file(dir, WORKER_ORIGIN_FILE, &changed);
    if (r != 0)
        return r;
    fprintf(cli_prose(v->output), "The worker's identity %s belongs to this machine.\n",
            changed ? "now" : "already");
    if (changed && (v->data_dir || !host_units_run(SYSTEMCTL, "try-restart", WORKER_UNIT)))
        fputs("If the worker is running, restart it.\n", cli_prose(v->output));
    return report(v, changed, NULL);
}

/* ---- commands -------------------------------------------------------------------------------- */

#define AT(field) offsetof(struct host_values, field)
#define YES_OPTION FLAG_OPTION("yes", 0, AT(yes), "do not ask for confirmation")

static const struct arg_option prepare_options[] = {
    YES_OPTION, START_STOPPED_OPTION(AT(start_stopped)),
    FLAG_OPTION("delete-node-data", 0, AT(delete_node_data), "also delete the data of a node"),
    CLI_OUTPUT_OPTION_AT(AT(output))};
static const struct arg_option repair_options[] = {
    YES_OPTION, START_STOPPED_OPTION(AT(start_stopped)),
    FLAG_OPTION("force", 0, AT(force), "repair a clone that cannot be recognized as one"),
    CLI_OUTPUT_OPTION_AT(AT(output))};
static const struct arg_option keep_options[] = {MIRROR_DATA_DIR_OPTION(AT(data_dir)),
                                                 CLI_OUTPUT_OPTION_AT(AT(output))};

static const struct arg_command prepare = {
    .name = "prepare-image",
    .summary = "remove this machine's identity, so that it can be cloned",
    .details =
        "Gives the crontabs back to cron, stops and disables the services, and deletes their\n"
        "data, keys and join tokens. The settings in chronos.yaml are kept, except for "
        "node.listen.",
    .examples = "  sudo chronos host prepare-image --yes",
    ARG_OPTIONS(prepare_options, struct host_values),
    .run = run_prepare,
};
static const struct arg_command repair = {
    .name = "repair-clone",
    .summary = "give a cloned machine its own identity",
    .positional = "TOKEN",
    .details =
        "The machine joins as a new worker host, also if its original is a node. If Chronos ran\n"
        "its crontabs, it continues to run them. The machine must have its own host name.\n\n"
        "To get TOKEN, run \"chronos cluster join-token --for worker\" on any node. If TOKEN is "
        "-,\n"
        "it is read from standard input.",
    .examples = "  sudo chronos host repair-clone TOKEN",
    ARG_OPTIONS(repair_options, struct host_values),
    .run = run_repair,
};
static const struct arg_command keep = {
    .name = "keep-identity",
    .summary = "declare that this machine replaces the one from which its disk came",
    .details = "Use it after a move or a restore, if the original machine will not start again.",
    .examples = "  sudo chronos host keep-identity",
    ARG_OPTIONS(keep_options, struct host_values),
    .run = run_keep,
};
static const struct arg_command *const children[] = {&prepare, &repair, &keep, NULL};

const struct arg_command cmd_host = {
    .name = "host",
    .summary = "prepare this machine for an image, or repair a clone",
    .examples = "  sudo chronos host prepare-image\n  sudo chronos host repair-clone TOKEN",
    .children = children,
};
