/* `chronos cluster drain, undrain` for a node's workers, and `chronos worker drain, undrain`. */
#include "cli/cluster/cmd_cluster.h"

#include "cli/call/cron_hosts.h"
#include "cli/call/lost_report.h"
#include "cli/cluster/drain_jobs.h"
#include "cli/must.h"
#include "common/config/config.h"
#include "core/fsm/fsm_limits.h"

#include "chronos/v1/cluster_service.pb-c.h"

#include <inttypes.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define WAIT_POLL_MS 200
#define HEARTBEAT_WAIT_MS 15000
#define UNDRAINED_MS 2000 /* a new leader can take this long to show a drain */
#define LAST_WORD_MS 5000 /* before the attempts are ended; half of a shorter drain */
#define REPORT_MS 30000   /* for the last reports of a worker, after its jobs have exited */
#define STUCK_MS 60000    /* without a timeout: for a drain that waits for no reachable job */

struct drain_values {
    struct cli_common common;
    const char *worker;
    uint64_t drain_ms;      /* 0 if the drain has no timeout */
    const char *wait_extra; /* NULL if it was not given */
    bool wait, ignore_daemons;
};

/* Exactly one of node and worker. */
static int target(const struct drain_values *v, char **rest, size_t rest_count,
                  Chronos__V1__SetDrainRequest *req) {
    if ((rest_count == 1) == (v->worker != NULL))
        return cli_usage("specify either a node id or --worker ID");
    if (v->worker) {
        req->worker_id = (char *) (uintptr_t) v->worker;
        return EXIT_CODE_OK;
    }
    return cluster_parse_node(rest[0], &req->node_id);
}

/* Returns the worker id or node id of @req, as the user typed it. */
static const char *target_text(const Chronos__V1__SetDrainRequest *req, char out[32]) {
    (void) snprintf(out, 32, "%" PRIu64, req->node_id);
    return req->node_id > 0 ? out : req->worker_id;
}

static void print_target(const Chronos__V1__SetDrainRequest *req) {
    char id[32];

    printf("%s %s", req->node_id > 0 ? "Node" : "Worker", target_text(req, id));
}

/* Warns about the drained workers that start crontab entries themselves and are unreachable. Unless
 * @since_ms is 0, it waits for a heartbeat after that time, because a lease outlasts the start of a
 * partition. */
static void check_hosts(struct client *c, const Chronos__V1__SetDrainRequest *req,
                        int64_t since_ms) {
    const Chronos__V1__GetClusterStatusRequest ask = CHRONOS__V1__GET_CLUSTER_STATUS_REQUEST__INIT;
    _cleanup_(buf_done) struct buf hosts = {0};

    (void) fflush(stdout);
    if (cron_hosts_list(c, &hosts) != 0 || hosts.len == 0)
        return;
    for (bool is_last = since_ms == 0;;) {
        _cleanup_(cli_reply_freep) Chronos__V1__GetClusterStatusResponse *s = NULL;
        const int64_t elapsed_ms = cli_now_ms() - since_ms;
        bool is_unconfirmed = false, may_confirm = false;

        if (cli_call(c, "drain", &ask.base, &s) != 0)
            return;
        for (size_t i = 0; i < s->n_workers; i++) {
            const Chronos__V1__WorkerStatus *w = s->workers[i];
            const bool is_heard =
                since_ms == 0 || (w->last_heartbeat_ms >= 0 && w->last_heartbeat_ms < elapsed_ms);

            if ((w->is_alive && is_heard) || !drain_covers(req, s, w) ||
                !cron_hosts_contain(&hosts, w->id))
                continue;
            is_unconfirmed = true;
            may_confirm = may_confirm || w->is_alive;
            if (is_last)
                cron_hosts_warn(w->id, "drain");
        }
        if (is_last || !is_unconfirmed)
            return;
        is_last = !may_confirm || elapsed_ms >= HEARTBEAT_WAIT_MS;
        (void) usleep(WAIT_POLL_MS * 1000);
    }
}

/* Sends @req. A node of release 0.9.0 would give a drain without a timeout 30 seconds, so until the
 * cluster is upgraded, such a drain gets the longest timeout. Returns 0 or the exit code. */
static int send_drain(struct client *c, Chronos__V1__SetDrainRequest req,
                      Chronos__V1__SetDrainResponse **ret) {
    uint32_t level = FSM_UNLIMITED_LEVEL;
    struct client_error e;
    char id[32];

    if (req.on && req.timeout_ms == 0 && client_feature_level(c, &level, &e) != 0)
        return cli_fail(target_text(&req, id), &e);
    if (level < FSM_UNLIMITED_LEVEL)
        req.timeout_ms = FSM_DRAIN_TIMEOUT_MS_MAX;
    return cli_call(c, target_text(&req, id), &req.base, ret);
}

/* Starts or ends a drain without waiting for it. */
static int set_drain(const struct drain_values *v, const Chronos__V1__SetDrainRequest *req) {
    _cleanup_(cli_reply_freep) Chronos__V1__SetDrainResponse *res = NULL;
    _cleanup_(client_freep) struct client *c = NULL;
    struct arg_list hosts = {0};
    int r = cli_connect(&v->common, &c);

    if (r == 0)
        r = send_drain(c, *req, &res);
    if (r != 0)
        return r;
    if (v->common.output == CLI_TABLE) {
        print_target(req);
        puts(req->on ? " will get no new jobs." : " can get new jobs again.");
    }
    if (res->stop)
        hosts = (struct arg_list){.items = (void *) res->stop->hosts, .count = res->stop->n_hosts};
    lost_report_stop(c, &v->common, (struct lost_selector){.hosts = &hosts},
                     hosts.count > 0 ? res->stop : NULL, &res->base);
    if (hosts.count > 0)
        lost_report_unpinned(c, &v->common, res->stop);
    if (req->on)
        check_hosts(c, req, 0);
    return EXIT_CODE_OK;
}

/* ---- waiting ------------------------------------------------------------------------------- */

/* Whether another voter could take over from the drained node. */
static bool has_successor(const Chronos__V1__SetDrainRequest *req,
                          const Chronos__V1__GetClusterStatusResponse *s) {
    for (size_t i = 0; i < s->n_nodes; i++) {
        const Chronos__V1__NodeStatus *n = s->nodes[i];

        if (n->id != req->node_id && !n->draining && strcmp(n->membership, "voter") == 0)
            return true;
    }
    return false;
}

/* Returns true if a worker of the drain has attempts other than the ignored daemons. */
static bool has_attempts(const Chronos__V1__SetDrainRequest *req,
                         const Chronos__V1__GetClusterStatusResponse *s,
                         const struct drain_jobs *jobs) {
    for (size_t i = 0; i < s->n_workers; i++)
        if (drain_covers(req, s, s->workers[i]) &&
            s->workers[i]->running > drain_jobs_daemons(jobs, s->workers[i]->id))
            return true;
    return jobs->ignores_daemons && drain_jobs_are_running(jobs);
}

/* Returns the reason why the drain is not complete, or NULL if it is. */
static const char *what_lasts(const Chronos__V1__SetDrainRequest *req,
                              const Chronos__V1__GetClusterStatusResponse *s,
                              const struct drain_jobs *jobs) {
    if (s->leader_id == 0)
        return "the cluster has no leader, so the running jobs are unknown";
    if (has_attempts(req, s, jobs))
        return "attempts are still running; see \"chronos worker list\", or raise --wait-extra";
    if (s->leader_id != req->node_id)
        return NULL;
    if (has_successor(req, s))
        return "the node is still the leader: no other node has taken over";
    fprintf(stderr, "Node %" PRIu64 " remains the leader because no other voter can take over.\n",
            req->node_id);
    return NULL;
}

/* Reports the running jobs once more, shortly before they are stopped. The tasks of a polling
 * worker are reported at the timeout. */
static int last_word(struct drain_jobs *jobs, const Chronos__V1__SetDrainRequest *req,
                     bool *warned) {
    int64_t before = jobs->is_polling ? 0 : MIN((int64_t) LAST_WORD_MS, req->timeout_ms / 2);
    int r;

    if (*warned || cli_now_ms() < jobs->until_ms - before)
        return 0;
    *warned = true;
    r = drain_jobs_look(jobs, req);
    if (r == 0)
        drain_jobs_warn(jobs, /* last= */ true);
    return r;
}

/* Returns true if a worker of the drain is alive and still has attempts. */
static bool has_live_attempts(const Chronos__V1__SetDrainRequest *req,
                              const Chronos__V1__GetClusterStatusResponse *s) {
    for (size_t i = 0; i < s->n_workers; i++)
        if (s->workers[i]->is_alive && s->workers[i]->running > 0 &&
            drain_covers(req, s, s->workers[i]))
            return true;
    return false;
}

/* Returns the default of --wait-extra after a timeout, which includes the longest possible cleanup
 * only if an attempt may need it. */
static int64_t default_extra_ms(const Chronos__V1__SetDrainRequest *req,
                                const Chronos__V1__GetClusterStatusResponse *s) {
    return has_live_attempts(req, s) ? CONFIG_DRAIN_GRACE_MS_MAX + REPORT_MS : REPORT_MS;
}

/* Returns true if a worker of the drain accepts jobs, as it does after `undrain`. A cleanup can
 * continue, but the worker is no longer going to be idle. */
static bool is_undrained(const Chronos__V1__SetDrainRequest *req,
                         const Chronos__V1__GetClusterStatusResponse *s) {
    for (size_t i = 0; i < s->n_workers; i++)
        if (drain_covers(req, s, s->workers[i]) && strcmp(s->workers[i]->state, "live") == 0)
            return true;
    return false;
}

/* @extra_ms is the value of --wait-extra, or -1 for its default. */
static int wait_drained(const Chronos__V1__SetDrainRequest *req, struct drain_jobs *jobs,
                        int64_t extra_ms) {
    /* An election hides the workers for a moment, so only an undrain reduces this value. */
    int64_t default_ms = 0;
    int64_t undrained_since_ms = INT64_MAX;
    int64_t from_ms = jobs->started_ms + req->timeout_ms; /* the start of the extra time */
    const struct timespec pause = {.tv_nsec = WAIT_POLL_MS * 1000000L};
    bool warned = false;

    while (true) {
        Chronos__V1__GetClusterStatusRequest ask = CHRONOS__V1__GET_CLUSTER_STATUS_REQUEST__INIT;
        _cleanup_(cli_reply_freep) Chronos__V1__GetClusterStatusResponse *s = NULL;
        const char *lasts;
        int r = cli_call(jobs->client, "drain", &ask.base, &s);

        /* The status only counts the attempts, so the daemons among them must be looked up. */
        if (r == EXIT_CODE_OK && jobs->ignores_daemons && s->leader_id != 0)
            r = drain_jobs_look(jobs, req);
        if (r != EXIT_CODE_OK)
            return r;
        lasts = what_lasts(req, s, jobs);
        undrained_since_ms =
            is_undrained(req, s) ? MIN(undrained_since_ms, cli_now_ms()) : INT64_MAX;
        if (!lasts && undrained_since_ms < cli_now_ms() - UNDRAINED_MS)
            return cli_error("drain: another client has ended the drain, so new jobs can start");
        if (!lasts && undrained_since_ms == INT64_MAX)
            return EXIT_CODE_OK;
        if (!lasts) {
            (void) nanosleep(&pause, NULL);
            continue;
        }
        r = drain_jobs_note_timeout(jobs, req);
        if (r == EXIT_CODE_OK)
            r = last_word(jobs, req, &warned);
        if (r != EXIT_CODE_OK)
            return r;
        if (is_undrained(req, s))
            default_ms = REPORT_MS;
        else if (req->timeout_ms == 0)
            default_ms = STUCK_MS;
        else
            default_ms = MAX(default_ms, default_extra_ms(req, s));
        if (req->timeout_ms == 0 && extra_ms < 0 && has_live_attempts(req, s) &&
            !is_undrained(req, s))
            from_ms = cli_now_ms();
        if (cli_now_ms() >= from_ms + (extra_ms >= 0 ? extra_ms : default_ms)) {
            fprintf(stderr, "chronos: drain: %s\n", lasts);
            return EXIT_CODE_UNAVAILABLE;
        }
        (void) nanosleep(&pause, NULL);
    }
}

static void print_drained(const struct drain_values *v, const Chronos__V1__SetDrainRequest *req,
                          const Chronos__V1__SetDrainResponse *res, const struct drain_jobs *jobs,
                          bool alone) {
    _cleanup_(buf_done) struct buf list = {0}, daemons = {0};
    struct buf b = {0};

    if (v->common.output != CLI_JSON) {
        print_target(req);
        printf(" is drained.\n");
        drain_jobs_print(jobs);
        return;
    }
    drain_jobs_json(jobs, &list, &daemons);
    cli_json_put(&b, AS_MESSAGE(NULL, &res->base));
    b.len--; /* reopen the object */
    cli_json_put(&b, AS_BOOL("all_ended_by_themselves", alone), AS_LIST("jobs", &list));
    if (v->ignore_daemons)
        cli_json_put(&b, AS_LIST("daemons", &daemons));
    must_do(buf_append_str(&b, "}"));
    cli_print_json(&b);
}

/* The jobs are looked at on both sides of the order: before it some may still begin there, and
 * after it a short drain may be over. */
static int drain_and_wait(const struct drain_values *v, const Chronos__V1__SetDrainRequest *req,
                          int64_t extra_ms) {
    _cleanup_(client_freep) struct client *c = NULL;
    _cleanup_(cli_reply_freep) Chronos__V1__SetDrainResponse *res = NULL;
    struct drain_jobs jobs = {.ignores_daemons = v->ignore_daemons};
    bool alone = true;
    int r = cli_connect(&v->common, &c);

    jobs.client = c;
    if (r == EXIT_CODE_OK)
        r = drain_jobs_look(&jobs, req);
    if (r == EXIT_CODE_OK)
        r = send_drain(c, *req, &res);
    jobs.started_ms = cli_now_ms();
    jobs.until_ms = req->timeout_ms > 0 ? jobs.started_ms + req->timeout_ms : DRAIN_JOBS_NEVER;
    jobs.has_started = true;
    if (r == EXIT_CODE_OK)
        r = drain_jobs_look(&jobs, req);
    if (r == EXIT_CODE_OK)
        drain_jobs_warn(&jobs, /* last= */ false);
    if (r == EXIT_CODE_OK)
        r = wait_drained(req, &jobs, extra_ms);
    if (r == EXIT_CODE_OK)
        r = drain_jobs_look(&jobs, req);
    if (r == EXIT_CODE_OK)
        r = drain_jobs_settle(&jobs, &alone);
    if (r == EXIT_CODE_OK) {
        check_hosts(c, req, jobs.started_ms);
        print_drained(v, req, res, &jobs, alone);
    }
    drain_jobs_done(&jobs);
    return r == EXIT_CODE_OK && !alone ? EXIT_CODE_FAILED : r;
}

/* ---- commands ------------------------------------------------------------------------------ */

static int run_drain(void *values, char **rest, size_t rest_count) {
    const struct drain_values *v = values;
    Chronos__V1__SetDrainRequest req = CHRONOS__V1__SET_DRAIN_REQUEST__INIT;
    const struct arg_option duration = {.kind = ARG_DURATION, .max = 24ULL * 3600 * 1000};
    uint64_t extra_ms = 0;
    struct errtext why;
    int r = target(v, rest, rest_count, &req);

    if (r != EXIT_CODE_OK)
        return r;
    if (v->wait_extra && args_set(&duration, v->wait_extra, &extra_ms, &why) != 0)
        return cli_usage("drain: --wait-extra: %s", why.s);
    if (v->ignore_daemons && !v->wait)
        return cli_usage("drain: --ignore-daemons requires --wait");
    req.on = true;
    req.timeout_ms = (int64_t) v->drain_ms;
    return v->wait ? drain_and_wait(v, &req, v->wait_extra ? (int64_t) extra_ms : -1)
                   : set_drain(v, &req);
}

static int run_undrain(void *values, char **rest, size_t rest_count) {
    const struct drain_values *v = values;
    Chronos__V1__SetDrainRequest req = CHRONOS__V1__SET_DRAIN_REQUEST__INIT;
    int r = target(v, rest, rest_count, &req);

    return r == EXIT_CODE_OK ? set_drain(v, &req) : r;
}

static int run_worker_drain(void *values, char **rest, _unused_ size_t rest_count) {
    ((struct drain_values *) values)->worker = rest[0];
    return run_drain(values, NULL, 0);
}

static int run_worker_undrain(void *values, char **rest, _unused_ size_t rest_count) {
    ((struct drain_values *) values)->worker = rest[0];
    return run_undrain(values, NULL, 0);
}

#define WORKER_OPTION                                                                              \
    {                                                                                              \
        "worker", 0, ARG_STRING, "ID", "act on this worker instead of a node", NULL, NULL,         \
            offsetof(struct drain_values, worker), 0, 0                                            \
    }

/* The time limit of the call is called otherwise: here --timeout is the drain's. At least 1 ms: 0
 * means that there is none. */
static const struct arg_option drain_options[] = {
    WORKER_OPTION,
    {"timeout", 0, ARG_DURATION, "TIME",
     "stop the attempts that still run after this time (default: let them finish)", NULL, NULL,
     offsetof(struct drain_values, drain_ms), 1, 24ULL * 3600 * 1000},
    FLAG_OPTION("wait", 0, offsetof(struct drain_values, wait), "wait until the drain is complete"),
    FLAG_OPTION(
        "ignore-daemons", 0, offsetof(struct drain_values, ignore_daemons),
        "do not wait for the @reboot entries of mirrored crontabs; the drain still stops them"),
    STRING_OPTION("wait-extra", 0, "TIME", offsetof(struct drain_values, wait_extra),
                  "how long --wait continues after --timeout, or in total without it (default: "
                  "while jobs run)"),
    CLI_COMMON_OPTIONS_TIMEOUT("call-timeout"),
};

#define DRAIN_DETAILS                                                                              \
    "Running jobs may finish. The @reboot entries of mirrored crontabs are stopped after\n"        \
    "the other jobs. The drain lasts until undrain, even across restarts.\n\n"                     \
    "With --timeout, attempts that do not finish in time are stopped and requeued; this does\n"    \
    "not count against --max-attempts. A job with --max-attempts 1 fails instead.\n\n"             \
    "With --wait, the command lists the running jobs and then reports the outcome of each.\n"      \
    "It exits with code 1 if the drain had to stop a job."

const struct arg_command cmd_cluster_drain = {
    .name = "drain",
    .summary = "prepare a node and its host for maintenance",
    .positional = "[NODE]",
    .details =
        "The node transfers leadership, and the workers of its host receive no new jobs. The\n"
        "workers of other hosts move to another node, and their jobs keep "
        "running.\n\n" DRAIN_DETAILS,
    .examples =
        "  chronos cluster drain 2 --wait\n"
        "  chronos cluster drain 2 --timeout 5m\n"
        "  chronos cluster drain 2",
    ARG_OPTIONS(drain_options, struct drain_values),
    .run = run_drain,
};

static const struct arg_option undrain_options[] = {WORKER_OPTION, CLI_COMMON_OPTIONS};

const struct arg_command cmd_cluster_undrain = {
    .name = "undrain",
    .summary = "assign jobs to the workers of a drained node again",
    .positional = "[NODE]",
    .examples =
        "  chronos cluster undrain 2\n"
        "  chronos cluster undrain 2 --json",
    ARG_OPTIONS(undrain_options, struct drain_values),
    .run = run_undrain,
};

const struct arg_command cmd_worker_drain = {
    .name = "drain",
    .summary = "stop assigning jobs to a worker",
    .positional = "WORKER",
    .details = DRAIN_DETAILS
    "\n\nThe tasks of an SDK or Celery worker are never stopped. A task with stages can be\n"
    "requeued before its next stage, and --wait waits for the others.",
    .examples =
        "  chronos worker drain gpu-7 --timeout 5m --wait\n"
        "  chronos worker drain gpu-7\n"
        "  chronos worker undrain gpu-7",
    .options = drain_options + 1, /* without --worker */
    .options_count = ARRAY_LEN(drain_options) - 1,
    .values_bytes = sizeof(struct drain_values),
    .run = run_worker_drain,
};

const struct arg_command cmd_worker_undrain = {
    .name = "undrain",
    .summary = "assign jobs to a drained worker again",
    .positional = "WORKER",
    .examples = "  chronos worker undrain gpu-7",
    ARG_OPTIONS(cli_common_options, struct drain_values),
    .run = run_worker_undrain,
};
