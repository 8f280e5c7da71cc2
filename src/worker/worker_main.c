/* `chronos worker`: options, signals, one loop. The work is in worker.c. */
#include "worker/worker_main.h"

#include "base/exit_code.h"
#include "common/client/worker_origin.h"
#include "base/units.h"
#include "platform/os/crash.h"
#include "platform/os/log_sink.h"
#include "common/client/node_dir.h"
#include "common/client/worker_dir.h"
#include "common/config/config.h"
#include "platform/os/notify.h"
#include "platform/process/spawn.h"
#include "worker/certificate.h"
#include "worker/forward/sink.h"
#include "worker/identity.h"
#include "worker/session.h"
#include "worker/worker.h"
#include "base/address.h"

#include <errno.h>
#include <limits.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <xxhash.h>

#define SLOTS_PER_CORE 4
#define HTTP_SLOTS 100U /* ADR-0175 */
#define LABEL_KEY_BYTES_MAX 63
#define LABEL_VALUE_BYTES_MAX 255

struct worker_values {
    struct arg_list nodes, labels;
    const char *join, *beside, *id, *data_dir, *users, *default_user, *cgroup, *parent_fd;
    const char *queues, *token_file, *config, *http_allow, *http_ca, *forward_output, *scope_users;
    const char *embedded_in;
    struct worker_containers containers;
    uint64_t slots, drain_ms, drain_grace_ms, cron_grace_ms, output_keep, exit_when_idle_ms,
        max_jobs;
    uint32_t log_level, log_format; /* enum log_level, enum log_format */
    bool keep_jobs, no_new_privileges, no_cron_guards, die_with_parent, ephemeral, await_node;
    bool complete_after_stop, trusted_jobs;
};

/* What the worker's options point into. */
struct main_options {
    struct worker_options w;
    const char *nodes[SESSION_ADDRESSES_MAX];
    struct worker_label labels[WORKER_LABELS_MAX];
    char id[WORKER_ID_BYTES_MAX + 1];
    char token_nodes[JOIN_TOKEN_ADDRESSES_BYTES];
    char beside[SESSION_ADDRESS_BYTES_MAX], beside_token[PATH_MAX], nodes_file[PATH_MAX];
    struct join_token token; /* its addresses are where a worker without --node begins */
};

struct main_loop {
    uv_loop_t loop;
    const struct worker_options *options;
    struct worker *worker;
    struct certificate *certificate;
    struct notify notify;
    uv_signal_t term;
    uv_signal_t interrupt;
    const char *failure;
};

/* --- options --- */

/* "HOST:PORT[,HOST:PORT...]". 0, or the exit code with *e; as all below. */
static int add_nodes(struct main_options *o, char *list, struct errtext *e) {
    char *save = NULL;

    for (char *a = strtok_r(list, ",", &save); a; a = strtok_r(NULL, ",", &save)) {
        if (address_check(a, NULL) != 0 || strlen(a) >= SESSION_ADDRESS_BYTES_MAX) {
            errtext_set(e, "--node %s: expected HOST:PORT, for example 10.0.0.1:7400", a);
            return EXIT_CODE_USAGE;
        }
        if (o->w.nodes_count == SESSION_ADDRESSES_MAX) {
            errtext_set(e, "--node: at most %d addresses", SESSION_ADDRESSES_MAX);
            return EXIT_CODE_USAGE;
        }
        o->nodes[o->w.nodes_count++] = a;
    }
    return 0;
}

static int take_token(struct main_options *o, const struct worker_values *v, struct errtext *e) {
    struct errtext why;

    if (o->w.ephemeral) {
        errtext_set(e,
                    "an ephemeral worker cannot use --join, because each join leaves a permanent "
                    "host record; use --node and --token-file");
        return EXIT_CODE_USAGE;
    }
    if (join_token_parse(v->join, &o->token, &why) != 0) {
        errtext_set(e, "--join: %s", why.s);
        return EXIT_CODE_USAGE;
    }
    if (o->w.nodes_count > 0)
        return 0;
    (void) snprintf(o->nodes_file, sizeof(o->nodes_file), "%s/pki/nodes", v->data_dir);
    (void) snprintf(o->token_nodes, sizeof(o->token_nodes), "%s", o->token.addresses);
    return add_nodes(o, o->token_nodes, e);
}

/* Returns true if the worker runs its host's crontabs. It then starts even if it cannot connect. */
static bool runs_crontabs(const char *data_dir) {
    return worker_dir_cron_mode(data_dir) == CRON_MODE_MIRROR;
}

/* Uses the address and the credentials of the local node. Its address must be the first one, and is
 * empty until that node has run. */
static int take_beside(struct main_options *o, const struct worker_values *v, struct errtext *e) {
    if (node_dir_address(v->beside, o->beside, sizeof(o->beside))) {
        node_dir_set_variables(v->beside);
    } else if (!v->await_node && !runs_crontabs(v->data_dir)) {
        errtext_set(
            e,
            "--beside %.300s: no node has run in this directory yet, or this user cannot read it",
            v->beside);
        return EXIT_CODE_FAILED;
    }
    o->w.node_dir = v->beside;
    (void) snprintf(o->beside_token, sizeof(o->beside_token), "%s/worker-token", v->beside);
    if (!v->token_file)
        o->w.token_file = o->beside_token;
    o->nodes[o->w.nodes_count++] = o->beside;
    return 0;
}

/* Chooses the file in which the worker remembers the addresses of all nodes. Its name depends on
 * --beside and --node, because other values may select another cluster. */
static void choose_nodes_file(struct main_options *o, const struct worker_values *v) {
    uint64_t hash = v->beside ? XXH3_64bits(v->beside, strlen(v->beside)) : 0;

    for (size_t i = v->beside ? 1 : 0; i < o->w.nodes_count; i++)
        hash = XXH3_64bits_withSeed(o->nodes[i], strlen(o->nodes[i]), hash);
    if (!o->nodes_file[0])
        (void) snprintf(o->nodes_file, sizeof(o->nodes_file), "%s/nodes-%016" PRIx64, v->data_dir,
                        hash);
    o->w.nodes_file = o->nodes_file;
}

static int add_label(struct main_options *o, char *text, struct errtext *e) {
    char *eq = strchr(text, '=');

    if (!eq || eq == text || eq - text > LABEL_KEY_BYTES_MAX ||
        strlen(eq + 1) > LABEL_VALUE_BYTES_MAX) {
        errtext_set(e,
                    "--label %s: expected KEY=VALUE, for example zone=a, with a key of at most %d "
                    "bytes and a value of at most %d",
                    text, LABEL_KEY_BYTES_MAX, LABEL_VALUE_BYTES_MAX);
        return EXIT_CODE_USAGE;
    }
    if (o->w.labels_count == WORKER_LABELS_MAX) {
        errtext_set(e, "--label: at most %d labels", WORKER_LABELS_MAX);
        return EXIT_CODE_USAGE;
    }
    *eq = '\0';
    o->labels[o->w.labels_count++] = (struct worker_label){.key = text, .value = eq + 1};
    return 0;
}

static int set_parent(struct main_options *o, const struct worker_values *v, struct errtext *e) {
    uint64_t fd = STDIN_FILENO;

    if (v->parent_fd && (units_parse_uint(v->parent_fd, &fd, NULL) != 0 || fd > 65535)) {
        errtext_set(e, "--parent-fd %s: expected a number from 0 to 65535", v->parent_fd);
        return EXIT_CODE_USAGE;
    }
    o->w.parent_fd = v->parent_fd || v->die_with_parent ? (int) fd : -1;
    return 0;
}

static void set_own(struct main_options *o, const struct worker_values *v) {
    uint64_t cores = (uint64_t) MAX(sysconf(_SC_NPROCESSORS_ONLN), 1L);
    uint64_t slots = v->slots > 0 ? v->slots : cores * SLOTS_PER_CORE;

    identity_default(v->data_dir, o->id);
    o->w.id_is_default = !v->id;
    o->w.id = v->id ? v->id : o->id;
    o->w.slots = (uint32_t) MIN(slots, (uint64_t) WORKER_SLOTS_MAX);
    o->w.http_slots = v->slots > 0 ? 0 : MAX(o->w.slots, HTTP_SLOTS);
    o->w.ephemeral = v->ephemeral || v->exit_when_idle_ms > 0 || v->max_jobs > 0;
    o->w.exit_when_idle_ms = v->exit_when_idle_ms;
    o->w.max_jobs = (uint32_t) v->max_jobs;
}

/* Reads the invalid file v->config again. Returns true if the worker's own settings are valid and
 * it runs the crontabs, which would otherwise not run at all. */
static bool read_own_settings(const struct worker_values *v, struct config *c) {
    struct errtext why;

    config_done(c);
    config_init(c);
    c->only_worker = true;
    return config_read_file(c, v->config, &why) == 0 &&
           runs_crontabs(c->worker.data_dir && c->worker.data_dir[0] ? c->worker.data_dir
                                                                     : v->data_dir);
}

/* Applies the settings of the file v->config to @v, which then borrows strings from @c. The file
 * takes precedence, because the options of the packaged service are only its defaults. The lists of
 * users are combined, so that a user who is named in either place is allowed. */
static int read_config(struct worker_values *v, struct config *c, struct errtext *e) {
    if (config_read_file(c, v->config, e) != 0 && !read_own_settings(v, c))
        return EXIT_CODE_USAGE;
    if (c->worker.users && c->worker.users[0])
        v->users =
            arena_printf(&c->arena, "%s%s%s", v->users, v->users[0] ? "," : "", c->worker.users);
    if (!v->users) {
        errtext_set(e, "out of memory");
        return EXIT_CODE_FAILED;
    }
    if (c->worker.queues && c->worker.queues[0])
        v->queues = c->worker.queues;
    if (c->worker.default_user && c->worker.default_user[0])
        v->default_user = c->worker.default_user;
    if (c->worker.scope_users && c->worker.scope_users[0])
        v->scope_users = c->worker.scope_users;
    if (config_file_sets(c, "worker.trusted_jobs"))
        v->trusted_jobs = c->worker.trusted_jobs;
    if (c->worker.cgroup && c->worker.cgroup[0])
        v->cgroup = c->worker.cgroup;
    if (c->worker.container_images && c->worker.container_images[0])
        v->containers.images = c->worker.container_images;
    if (c->worker.container_mounts && c->worker.container_mounts[0])
        v->containers.mounts = c->worker.container_mounts;
    if (c->worker.http_allow && c->worker.http_allow[0])
        v->http_allow = c->worker.http_allow;
    if (c->worker.http_ca && c->worker.http_ca[0])
        v->http_ca = c->worker.http_ca;
    if (c->worker.forward_output && c->worker.forward_output[0])
        v->forward_output = c->worker.forward_output;
    if (c->worker.data_dir && c->worker.data_dir[0])
        v->data_dir = c->worker.data_dir;
    if (c->worker.slots > 0)
        v->slots = c->worker.slots;
    if (config_file_sets(c, "worker.drain_timeout"))
        v->drain_ms = c->worker.drain_timeout_ms;
    if (config_file_sets(c, "worker.drain_grace"))
        v->drain_grace_ms = c->worker.drain_grace_ms;
    if (config_file_sets(c, "worker.cron_grace"))
        v->cron_grace_ms = c->worker.cron_grace_ms;
    if (config_file_sets(c, "worker.complete_after_stop"))
        v->complete_after_stop = c->worker.complete_after_stop;
    if (config_file_sets(c, "worker.keep_jobs"))
        v->keep_jobs = c->worker.keep_jobs;
    if (config_file_sets(c, "worker.no_new_privileges"))
        v->no_new_privileges = c->worker.no_new_privileges;
    if (config_file_sets(c, "worker.no_cron_guards"))
        v->no_cron_guards = c->worker.no_cron_guards;
    if (config_file_sets(c, "log.level"))
        v->log_level = c->log.level;
    if (config_file_sets(c, "log.format"))
        v->log_format = c->log.format;
    return 0;
}

/* Adds the labels of the configuration file. Each replaces a --label with the same key. */
static int add_file_labels(struct main_options *o, const struct config *c, struct errtext *e) {
    for (size_t i = 0; i < c->worker.labels_count; i++) {
        const struct config_label *l = &c->worker.labels[i];
        size_t at = 0;

        while (at < o->w.labels_count && strcmp(o->labels[at].key, l->key) != 0)
            at++;
        if (at == WORKER_LABELS_MAX || strlen(l->value) > LABEL_VALUE_BYTES_MAX) {
            errtext_set(e, "worker.labels.%s: at most %d labels, with values of at most %d bytes",
                        l->key, WORKER_LABELS_MAX, LABEL_VALUE_BYTES_MAX);
            return EXIT_CODE_USAGE;
        }
        o->labels[at] = (struct worker_label){.key = l->key, .value = l->value};
        o->w.labels_count = MAX(o->w.labels_count, at + 1);
    }
    return 0;
}

static int fill(struct main_options *o, const struct worker_values *v, struct errtext *e) {
    int r = 0;

    *o = (struct main_options){.w = {.nodes = o->nodes,
                                     .labels = o->labels,
                                     .queues = v->queues,
                                     .data_dir = v->data_dir,
                                     .token_file = v->token_file,
                                     .embedded_in = v->embedded_in,
                                     .drain_ms = v->drain_ms,
                                     .drain_grace_ms = v->drain_grace_ms,
                                     .cron_grace_ms = v->cron_grace_ms,
                                     .output_bytes_max = v->output_keep,
                                     .die_with_parent = v->die_with_parent,
                                     .keep_jobs = v->keep_jobs,
                                     .complete_after_stop = v->complete_after_stop,
                                     .no_new_privileges = v->no_new_privileges,
                                     .no_cron_guards = v->no_cron_guards,
                                     .cgroup = v->cgroup,
                                     .containers = v->containers,
                                     .http_allow = v->http_allow,
                                     .http_ca = v->http_ca,
                                     .forward_output = v->forward_output,
                                     .users = {.users = v->users,
                                               .default_user = v->default_user,
                                               .scope_users = v->scope_users,
                                               .trusted_jobs = v->trusted_jobs}}};
    set_own(o, v);
    if (v->beside)
        r = take_beside(o, v, e);
    for (size_t i = 0; r == 0 && i < v->nodes.count; i++)
        r = add_nodes(o, (char *) (uintptr_t) v->nodes.items[i], e);
    if (r == 0 && v->join)
        r = take_token(o, v, e);
    for (size_t i = 0; r == 0 && i < v->labels.count; i++)
        r = add_label(o, (char *) (uintptr_t) v->labels.items[i], e);
    if (r == 0 && o->w.nodes_count == 0) {
        errtext_set(e,
                    "--node is missing; give the address of at least one node, such as --node "
                    "10.0.0.1:7400, or use --join with a join token. For the system service, "
                    "see \"chronos setup --help\"");
        r = EXIT_CODE_USAGE;
    }
    choose_nodes_file(o, v);
    if (r == 0)
        r = set_parent(o, v, e);
    if (r == 0 && worker_origin_check_environment(e) != 0)
        r = EXIT_CODE_USAGE;
    return r;
}

/* --- running --- */

#define STOP_MORE_MS 15000 /* for the last reports, after all jobs have exited */

static void on_signal(uv_signal_t *s, int signum) {
    struct main_loop *m = (struct main_loop *) s->data;

    (void) signum;
    notify_send(&m->notify, "STOPPING=1");
    /* The stop timeout of the packaged unit does not include the grace period. */
    notify_send(&m->notify, "EXTEND_TIMEOUT_USEC=%" PRIu64,
                (m->options->drain_ms + m->options->drain_grace_ms + STOP_MORE_MS) * 1000);
    worker_stop(m->worker);
}

static void on_stopped(void *arg) {
    struct main_loop *m = (struct main_loop *) arg;

    uv_close((uv_handle_t *) &m->term, NULL);
    uv_close((uv_handle_t *) &m->interrupt, NULL);
    m->failure = worker_failure(m->worker);
    m->worker = worker_free(m->worker);
    m->certificate = certificate_free(m->certificate);
}

static void on_status(void *arg, const char *status) {
    notify_send(&((struct main_loop *) arg)->notify, "STATUS=%.400s", status);
}

static const char *on_node(void *arg) {
    const struct main_loop *m = arg;

    return worker_node(m->worker);
}

/* @token may be NULL. Returns the exit code, with *e unless it is 0. */
static int run(struct main_loop *m, struct worker_options *o, const struct join_token *token,
               struct errtext *e) {
    const struct certificate_options certificate = {.data_dir = o->data_dir,
                                                    .worker_id = o->id,
                                                    .token = token,
                                                    .log = o->log,
                                                    .in_background = runs_crontabs(o->data_dir),
                                                    .node = on_node,
                                                    .arg = m};
    int r;

    if (certificate_new(&m->loop, &certificate, &m->certificate, e) != 0)
        return EXIT_CODE_FAILED;
    o->certificate = m->certificate;
    o->on_stopped = on_stopped;
    o->on_status = on_status;
    o->arg = m;
    m->options = o;
    r = worker_new(&m->loop, o, &m->worker, e);
    if (r < 0) {
        m->certificate = certificate_free(m->certificate);
        (void) uv_run(&m->loop, UV_RUN_DEFAULT); /* what was opened closes */
        return r == ERR_CONFIG ? EXIT_CODE_USAGE : EXIT_CODE_FAILED;
    }
    m->term.data = m->interrupt.data = m;
    (void) uv_signal_init(&m->loop, &m->term);
    (void) uv_signal_init(&m->loop, &m->interrupt);
    if (uv_signal_start(&m->term, on_signal, SIGTERM) < 0 ||
        uv_signal_start(&m->interrupt, on_signal, SIGINT) < 0) {
        errtext_set(e, "cannot install signal handlers");
        return EXIT_CODE_FAILED;
    }
    crash_track(o->data_dir, /* is_start= */ true, o->log);
    notify_send(&m->notify, "READY=1\nSTATUS=%s is connecting", o->id);
    (void) uv_run(&m->loop, UV_RUN_DEFAULT);
    crash_track(o->data_dir, /* is_start= */ false, o->log);
    errtext_set(e, "%s", m->failure ? m->failure : "");
    return m->failure ? EXIT_CODE_FAILED : EXIT_CODE_OK;
}

int worker_main(void *values, struct log_sink *sink) {
    struct worker_values *v = values;
    _cleanup_(config_done) struct config file;
    struct main_options o;
    struct errtext e = {.s = ""};
    struct logger log;
    struct main_loop m = {.worker = NULL};
    /* A worker host that was set up by release 0.3.0 has no configuration file. */
    bool file_is_missing = v->config && access(v->config, F_OK) < 0 && errno == ENOENT;
    int r = 0;

    config_init(&file);
    if (v->config && !file_is_missing)
        r = read_config(v, &file, &e);
    if (r == 0)
        r = fill(&o, v, &e);
    if (r == 0)
        r = add_file_labels(&o, &file, &e);
    notify_open(&m.notify);
    if (r == 0) {
        log_sink_init(sink, STDERR_FILENO, (enum log_format) v->log_format,
                      (enum log_level) v->log_level, &log);
        o.w.log = &log;
        if (file_is_missing)
            log_warn(&log, "the configuration file does not exist; using only the options",
                     "file=%s", v->config);
        if (file.only_worker)
            log_error(&log, "the configuration file is invalid; starting to run the crontabs",
                      "error=\"%s\"", e.s);
        (void) signal(SIGPIPE, SIG_IGN);
        if (sink_is_file(v->forward_output))
            (void) signal(SIGHUP, SIG_IGN); /* Scripts that rotate logs often send it. */
        spawn_disable_own_core_dumps();
        if (uv_loop_init(&m.loop) < 0)
            return EXIT_CODE_FAILED;
        r = run(&m, &o.w, v->join ? &o.token : NULL, &e);
        (void) uv_loop_close(&m.loop);
    }
    if (r != 0)
        (void) fprintf(stderr, "chronos worker: %s\n%s", e.s,
                       r == EXIT_CODE_USAGE ? "See \"chronos worker --help\".\n" : "");
    return r;
}

/* In the order of their enums. */
static const char *const level_names[] = {"debug", "info", "warn", "error", NULL};
static const char *const format_names[] = {"text", "json", NULL};

#define AT(field) offsetof(struct worker_values, field)

static const struct arg_option options[] = {
    LIST_OPTION("node", 0, "ADDR[,ADDR...]", AT(nodes), "client address (HOST:PORT) of a node"),
    STRING_OPTION("join", 0, "TOKEN", AT(join),
                  "join a cluster; keep it for later starts, unless --node names the nodes"),
    STRING_OPTION("beside", 0, "DIR", AT(beside),
                  "use the address and certificates of the local node with this data directory"),
    FLAG_OPTION("await-node", 0, AT(await_node),
                "with --beside, start even if that node has not run yet, and connect when it does"),
    STRING_OPTION(
        "config", 0, "FILE", AT(config),
        "read worker.* and log.* from this file, if it exists; they override the options"),
    EDITION_OPTION,
    STRING_OPTION(
        "id", 0, "NAME", AT(id),
        "id of letters, digits, '.', '_' and '-' (default: worker-HOSTNAME at the first start)"),
    {"slots", 0, ARG_UINT, "N",
     "maximum number of concurrent jobs, 1 to 10000 (default: 4 per core, and at least 100 more "
     "for HTTP jobs)",
     NULL, NULL, AT(slots), 1, WORKER_SLOTS_MAX},
    LIST_OPTION("label", 0, "KEY=VALUE", AT(labels),
                "label that jobs can select with --require and --prefer"),
    {"data-dir", 0, ARG_STRING, "DIR",
     "directory for job output, the journal and private working directories", "chronos-worker",
     NULL, AT(data_dir), 0, 0},
    STRING_OPTION(
        "token-file", 0, "FILE", AT(token_file),
        "read the access token from this file at each connection (default: CHRONOS_TOKEN)"),
    {"drain", 0, ARG_DURATION, "TIME", "how long running jobs may continue after SIGTERM", "5s",
     NULL, AT(drain_ms), 0, 0},
    {"grace", 0, ARG_DURATION, "TIME",
     "upper limit for the --kill-grace of a job that a drain or shutdown stops",
     CONFIG_DRAIN_GRACE_DEFAULT, NULL, AT(drain_grace_ms), CONFIG_DRAIN_GRACE_MS_MIN,
     CONFIG_DRAIN_GRACE_MS_MAX},
    {"cron-grace", 0, ARG_DURATION, "TIME", "minimum --kill-grace of a crontab entry in that case",
     CONFIG_CRON_GRACE_DEFAULT, NULL, AT(cron_grace_ms), 0, CONFIG_DRAIN_GRACE_MS_MAX},
    FLAG_OPTION("complete-after-stop", 0, AT(complete_after_stop),
                "complete a command that exits with 0 in that case, instead of requeuing it"),
    {"output-keep", 0, ARG_SIZE, "SIZE", "disk space for the output of finished jobs", "1GiB", NULL,
     AT(output_keep), 0, 0},
    {"forward-output", 0, ARG_TEXT, "stdout|FILE|off",
     "copy jobs' output to stdout or FILE, as JSON lines", "off", NULL, AT(forward_output), 0, 0},
    FLAG_OPTION("keep-jobs", 0, AT(keep_jobs),
                "on SIGTERM, leave jobs running for the next worker with this data directory"),
    FLAG_OPTION("ephemeral", 0, AT(ephemeral),
                "remove the worker when it exits or is lost; it takes no jobs pinned to a host"),
    {"exit-when-idle", 0, ARG_DURATION, "TIME",
     "exit after this long without a job; implies --ephemeral", NULL, NULL, AT(exit_when_idle_ms),
     1, 0},
    {"max-jobs", 0, ARG_UINT, "N", "take at most this many jobs, then exit; implies --ephemeral",
     NULL, NULL, AT(max_jobs), 1, UINT32_MAX},
    STRING_OPTION(
        "queues", 0, "NAME[,NAME...]", AT(queues),
        "run only the jobs of these queues or patterns (default: those of the token, or all)"),
    {"users", 0, ARG_TEXT, "NAME[,NAME...]",
     "users that jobs may run as (\"*\": all except root); requires root", "", NULL, AT(users), 0,
     0},
    {"default-user", 0, ARG_TEXT, "NAME",
     "user for jobs that specify none (default: the worker's user)", "", NULL, AT(default_user), 0,
     0},
    {"scope-users", 0, ARG_TEXT, "PATTERN=NAME[,...]",
     "accounts for the jobs of scoped tokens (default: a separate user id for each scope)", "",
     NULL, AT(scope_users), 0, 0},
    FLAG_OPTION("trusted-jobs", 0, AT(trusted_jobs),
                "run the jobs of all tokens as the default user, so that they can read each other"),
    {"cgroup", 0, ARG_TEXT, "DIR",
     "parent cgroup of jobs with resource limits (default: the service's, if delegated)", "", NULL,
     AT(cgroup), 0, 0},
    {"container-images", 0, ARG_TEXT, "IMAGE[,IMAGE...]",
     "images that container jobs may use; PREFIX/* allows all under PREFIX, and * allows all", "",
     NULL, AT(containers.images), 0, 0},
    {"container-mounts", 0, ARG_TEXT, "DIR[:ro][,...]",
     "host paths that containers may mount; DIR:ro allows reading all under DIR; * allows all", "",
     NULL, AT(containers.mounts), 0, 0},
    {"http-allow", 0, ARG_TEXT, "ADDRESS[/BITS][,...]",
     "private addresses that HTTP jobs may call, such as 10.0.0.0/8", "", NULL, AT(http_allow), 0,
     0},
    {"http-ca", 0, ARG_TEXT, "FILE", "PEM file of CAs for HTTP jobs (default: the system's CAs)",
     "", NULL, AT(http_ca), 0, 0},
    FLAG_OPTION("no-new-privileges", 0, AT(no_new_privileges),
                "prevent jobs from gaining privileges with sudo or other setuid programs"),
    FLAG_OPTION("no-cron-guards", 0, AT(no_cron_guards),
                "let a false guard (test ... &&) or a held flock make a crontab line fail"),
    STRING_OPTION("embedded-in", 0, "DIR", AT(embedded_in),
                  "data directory of the server that has started this worker"),
    STRING_OPTION("parent-fd", 0, "N", AT(parent_fd),
                  "file descriptor of a pipe that closes when the parent process exits"),
    FLAG_OPTION("die-with-parent", 0, AT(die_with_parent),
                "shut down as on SIGTERM when that pipe (default: descriptor 0) closes"),
    {"log-level", 0, ARG_CHOICE, NULL, "minimum level to log", "info", level_names, AT(log_level),
     0, 0},
    {"log-format", 0, ARG_CHOICE, NULL, "format of the log on standard error", "text", format_names,
     AT(log_format), 0, 0},
};

const struct arg_command worker_command = {
    .abbreviates = true,
    .name = "worker",
    .env_prefix = "CHRONOS_WORKER_",
    .last_value_wins = true,
    .summary = "run jobs for a cluster",
    .details =
        "Without a command, starts a worker, which runs the jobs that the cluster assigns to\n"
        "it. The worker connects to one node and switches to another if that node fails;\n"
        "running jobs are not interrupted. Jobs that --keep-jobs leaves running continue\n"
        "until the host shuts down at the latest.\n\n"
        "The options below apply to the worker process, not to the commands. Each can also\n"
        "come from a variable: CHRONOS_WORKER_DATA_DIR sets --data-dir.",
    .examples =
        "  chronos worker --node 10.0.0.1:7400,10.0.0.2:7400 --data-dir /var/lib/chronos/worker\n"
        "  chronos worker --join TOKEN --data-dir /var/lib/chronos/worker\n"
        "  chronos worker --node localhost:7400 --slots 16 --label gpu=true --id gpu1\n"
        "  chronos worker --node localhost:7400 --default-user nobody --users backup,deploy",
    .options = options,
    .options_count = ARRAY_LEN(options),
    .values_bytes = sizeof(struct worker_values),
};
