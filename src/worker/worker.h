/* A worker: takes assignments from a node, runs them, reports.
 *
 * What it is: the owner of the attempts, the journal, the reports and the one session. It is the
 * same beside a node and on another host. It never runs inside the server process.
 * What it is not: a scheduler; it takes what it is given up to its slots.
 *
 * Order that must hold:
 *   - the journal has the attempt before its process is started, and its end before the report
 *     leaves;
 *   - a keeper hears of each contact to the cluster: without it the attempt ends by the keeper's
 * own clock before another worker may have the job;
 *   - reports of one loop turn leave as one message, just before the loop blocks.
 * Thread: the loop. */
#pragma once

#include "base/err.h"
#include "base/log.h"
#include "worker/run_as.h"

#include "chronos/generated/schema_limits.h"

#include <uv.h>

#define WORKER_ID_BYTES_MAX SCHEMA_WORKER_HELLO_WORKER_ID_BYTES_MAX
#define WORKER_SLOTS_MAX SCHEMA_WORKER_HELLO_SLOTS_MAX
#define WORKER_LABELS_MAX SCHEMA_WORKER_HELLO_LABELS_ITEMS_MAX

struct worker_label {
    const char *key;
    const char *value;
};

/* The allow lists for container jobs, separated by commas. NULL is the same as an empty list. */
struct worker_containers {
    const char *images; /* containers are disabled if this list is empty */
    const char *mounts;
};

struct certificate;

struct worker_options {
    const char *id;     /* at most 64 bytes of [A-Za-z0-9._-] */
    bool id_is_default; /* it comes from identity_default(), and is to be recorded */
    uint32_t slots;     /* 1 to WORKER_SLOTS_MAX */
    /* Separate slots for HTTP jobs, or 0 if they use `slots`. Below feature level 10, the cluster
     * assigns up to `slots` HTTP jobs, so a nonzero value is at least that. */
    uint32_t http_slots;
    const struct worker_label *labels;
    size_t labels_count;
    const char *queues;       /* "a,b"; NULL allows all. It outlives the worker */
    const char *const *nodes; /* "host:port"; at least one */
    size_t nodes_count;
    const char *token_file;    /* see session_set_token_file(); NULL: none */
    const char *node_dir;      /* see session_set_node_dir(); NULL: none */
    const char *nodes_file;    /* see session_set_nodes_file(); NULL: none */
    const char *data_dir;      /* created when missing */
    uint64_t drain_ms;         /* how long running attempts may go on after worker_stop */
    uint64_t drain_grace_ms;   /* limits the kill_grace of the attempts that a drain stops */
    uint64_t cron_grace_ms;    /* within that limit, a crontab entry has at least this long */
    bool complete_after_stop;  /* such an attempt completes if it exits with 0 */
    uint64_t output_bytes_max; /* old outputs on disk; 0 = 1 GiB */
    size_t output_count_max;   /* 0 = 10,000 */
    const char *embedded_in;   /* the data directory of the server that runs it, or NULL */
    int parent_fd;             /* -1, or a pipe whose end means that the parent is gone */
    bool die_with_parent;      /* then stop as by worker_stop; else only note it */
    bool keep_jobs;            /* worker_stop leaves them running, for the next worker */
    bool no_cron_guards;       /* the default for jobs without the variable CRON_GUARDS */
    bool no_new_privileges;    /* jobs cannot gain any by set-user-id programs */
    const char *cgroup;        /* directory for control groups; "" = the worker's own */
    const char *http_allow;    /* non-public addresses that HTTP jobs may call; may be NULL */
    const char *http_ca;       /* the CAs for HTTP jobs; NULL or "" selects the system's */
    struct run_as_rules users; /* as whom jobs may run; its texts, none NULL, outlive the worker */
    struct worker_containers containers; /* the strings outlive the worker */
    const struct logger *log;            /* borrowed; may be NULL */
    bool ephemeral;                      /* see WorkerHello.ephemeral; the next two require it */
    uint64_t exit_when_idle_ms;          /* 0 means never */
    uint32_t max_jobs;                   /* 0 means no limit */
    /* See forward/sink.h. The string outlives the worker. */
    const char *forward_output;
    /* The drain is over; call worker_free. */
    void (*on_stopped)(void *arg);
    /* Receives one line about the connection whenever that changes. May be NULL. */
    void (*on_status)(void *arg, const char *status);
    struct certificate *certificate; /* borrowed until on_stopped; may be NULL */
    void *arg;
};

struct worker;

/* Open the data directory, go on with what an earlier worker left running there, and start
 * connecting.
 * @o is copied where needed. 0; -errno, -ENOMEM, ERR_CONFIG (an option is wrong): *reterr says why.
 */
int worker_new(uv_loop_t *loop, const struct worker_options *o, struct worker **ret,
               struct errtext *reterr) _must_check_;
/* Take no more work; let attempts finish for drain_ms; then end them and report RELEASED; wait a
 * bounded time for the acknowledgements. A second call skips what is left of the drain, and a
 * further one ends a raised grace period. With keep_jobs attempts are left running instead, unless
 * the host stops. */
void worker_stop(struct worker *w);
/* Its handles close asynchronously: run the loop until it is empty. NULL allowed; returns NULL. */
/* The node that it is connected to, or tries next: "host:port". */
const char *worker_node(const struct worker *w);
/* Returns a static string that describes why the stopped worker has failed, or NULL. */
const char *worker_failure(const struct worker *w);
struct worker *worker_free(struct worker *w);
