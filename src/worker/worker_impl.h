/* The worker's insides, shared by worker.c (life), worker_session.c (what nodes say) and
 * worker_attempts.c (what attempts do). Not for anyone else. */
#pragma once

#include "worker/cron/cron_mirror.h"
#include "worker/executor.h"
#include "worker/forward/forward.h"
#include "lib/codec/release.h"
#include "worker/hold_off.h"
#include "worker/journal.h"
#include "worker/logread.h"
#include "worker/reports.h"
#include "worker/retention.h"
#include "worker/seen.h"
#include "worker/session.h"
#include "worker/sweep.h"
#include "worker/worker.h"
#include "worker/cron/worker_cron.h"

#include <limits.h>

/* Starting a process takes up to a millisecond: so many a turn, and heartbeats stay on time. */
#define WORKER_STARTS_PER_TURN 8
#define WORKER_FLUSH_MS 1500
#define WORKER_FORWARD_MS UINT64_C(500)  /* a stopping worker may always forward for this long */
#define WORKER_STALL_MS UINT64_C(300000) /* after a voluntary exit: this long without progress */
/* From when the leader knows that this worker stops until it leaves: what was assigned before comes
 * meanwhile and is given back, instead of being lost with a lease. */
#define WORKER_SETTLE_MS 100
#define WORKER_GOODBYE_MS 250 /* an ephemeral worker repeats its goodbye this often */

enum worker_phase {
    WORKER_RUNNING,
    WORKER_DRAINING,  /* attempts may finish */
    WORKER_RELEASING, /* attempts are being ended */
    WORKER_FLUSHING,  /* reports wait for their acknowledgement */
    /* The session is closed, and the last output is being forwarded. */
    WORKER_FORWARDING,
    WORKER_STOPPED
};

/* An attempt that this worker has in hand, in the order of arrival. */
struct held {
    struct attempt *attempt; /* owned */
    struct spool *spool;     /* owned; NULL unless its inputs are paged */
    bool queued;             /* it has not been started yet */
    bool is_entry;           /* it runs a crontab entry; unknown if it was adopted */
    bool is_drained;         /* a drain has stopped it, even if that drain has ended since */
    struct held *prev;
    struct held *next;
};

struct worker {
    uv_loop_t *loop;
    const struct logger *log;
    struct worker_options o;
    char id[WORKER_ID_BYTES_MAX + 1];
    char *labels; /* owned: keys and values, NUL-terminated, one after the other */
    size_t labels_count;
    uint64_t incarnation;
    uint64_t hellos;           /* said so far, on any stream */
    uint64_t directory, start; /* which start in which data directory this is; never 0 */
    enum worker_phase phase;
    bool leaving;      /* its attempts go on without it */
    bool host_stops;   /* it stops because its host is shutting down */
    bool grace_cut;    /* a further signal has ended the grace period of its attempts */
    bool said_goodbye; /* FLUSHING: it waits for the node to end the stream */
    bool settling;     /* FLUSHING: the timer ends it */
    bool drained;      /* RUNNING: an operator's drain has run out; what still comes is released */
    bool is_cluster_too_old; /* according to the last welcome; the worker then takes no jobs */
    bool is_way_open;        /* worker_open_way() has succeeded */
    bool needs_consent;      /* it is ephemeral, and exits only after NodeGoodbye */
    bool is_rejected;      /* a node has rejected its latest hello, so it cannot get that consent */
    bool left_voluntarily; /* FORWARDING: no signal has asked it to stop */
    const char *failure;   /* see worker_failure() */
    uint32_t jobs_taken;   /* the assignments received, if o.max_jobs is set */

    int data_fd;              /* owned */
    int lock_fd;              /* owned */
    int output_fd;            /* owned */
    int work_fd;              /* owned */
    char data_path[PATH_MAX]; /* absolute, like work_path */
    char work_path[PATH_MAX];
    struct mono
        copy_at; /* when the rejections as a copy become final; 0 unless the last hello had one */
    uint64_t inode; /* of the data directory */
    uint64_t place; /* identifies the data directory in this boot of the kernel */
    char instance[EXECUTOR_INSTANCE_BYTES_MAX]; /* names the data directory in marks */
    struct journal *journal;                    /* owned */
    /* Begun by an earlier process of this worker, with no keeper and no result: owned. Told until a
     * node has taken a hello. */
    struct ref *gone;
    size_t gone_count;
    size_t killed_count; /* the first items of `gone` were still running when the worker started */
    /* The journal has everything that was ever begun here since the host started: what it does not
     * name was never begun. */
    bool knows_all;
    struct forward *forward;   /* owned; NULL unless output is forwarded */
    struct mono forward_until; /* a stopping worker waits for unforwarded output until then */
    struct retention retention;
    bool retention_open;
    struct sweep sweep;
    bool sweep_open;
    /* One page of inputs is requested at a time, which bounds the work of the node. */
    bool awaits_page;
    struct held *paging; /* the attempt of that page, or NULL if it has ended */
    struct logread logread;
    struct hold_off hold_off;
    struct session *session;    /* owned */
    struct cron_mirror *mirror; /* owned; NULL unless the worker runs as root */
    struct worker_cron *cron;   /* owned; the same */
    bool is_unpublished;        /* worker_publish() has failed, and must be repeated */
    char mail_problem[256];     /* why the last message could not be sent, or "" */
    struct mono mail_problem_end;
    bool host_continues; /* the cached result of host_continues() */
    struct mono host_continues_end;
    struct executor_env env;

    struct bytesmap by_ref; /* struct held by its attempt's ref */
    struct held *first;     /* all of them, oldest first */
    struct held *last;
    struct held **queue; /* owned ring with an entry for each slot: STARTING, not yet spawned */
    size_t queue_cap;
    size_t queue_head;
    size_t queue_count;
    size_t transient_count; /* the attempts that would not survive a restart */
    size_t local_count;     /* the runs that the worker has started itself; they take no slot */
    size_t http_count;      /* the attempts in options.http_slots */
    struct reports reports;
    bool blocked; /* the stream is above its bound: no reports until it is writable */
    struct seen seen;

    uv_prepare_t prepare; /* flush, before the loop blocks */
    uv_idle_t starter;    /* active while the queue is not empty */
    uv_timer_t phase_timer;
    uv_timer_t exit_timer; /* an ephemeral worker asks to leave when it expires */
    uv_poll_t parent;
    bool parent_open;
    unsigned handles_open; /* initialised and not yet closed */
    bool handles_ready;
};

/* worker_attempts.c */
/* Returns true if the leader may consider this worker lost, and may have reassigned its jobs. */
bool worker_is_cut_off(const struct worker *w);
void worker_assign(struct worker *w, const Chronos__V1__Assignment *a);
/* Starts the local run @ref of a crontab entry now. Its result goes to worker_cron_finish(). */
void worker_start_local(struct worker *w, const struct ref *ref, const Chronos__V1__Assignment *a);
void worker_kill(struct worker *w, const struct ref *ref, bool cancelled, bool now);
void worker_acknowledge(struct worker *w, const struct ref *ref);
struct held *worker_find(const struct worker *w, const struct ref *ref);
/* Stops a running attempt. A queued attempt is reported and freed before this returns. */
void worker_stop_attempt(struct worker *w, struct held *h, enum keeper_cause cause,
                         uint64_t grace_ms_max);
/* Stops all attempts, except those that a leaving worker keeps running. */
void worker_stop_all(struct worker *w, enum keeper_cause cause, uint64_t grace_ms_max);
void worker_on_starter(uv_idle_t *h);
/* Requests the next page of inputs, if an attempt needs one and none is awaited. */
void worker_request_page(struct worker *w);
void worker_on_page(struct worker *w, const Chronos__V1__NodeResults *m);
void worker_on_runs(void *arg, struct attempt *a, pid_t pid, uint64_t start_ticks);
void worker_on_ended(void *arg, struct attempt *a);
/* Something of this worker's own failed: no more work until it can again. */
void worker_on_trouble(void *arg, const char *why);
void worker_on_mail(void *arg, const struct attempt *a, const char *problem);
void worker_held_free(struct worker *w, struct held *h);
int worker_on_adopted(void *arg, struct attempt *a) _must_check_;
/* A node knows of what is gone. */
void worker_forget_gone(struct worker *w);

/* worker_session.c */
extern const struct session_callbacks worker_session_callbacks;
extern const struct logread_callbacks worker_logread_callbacks;
/* Writes the file that `chronos cron` reads. */
void worker_publish(struct worker *w);
/* Send what waits, unless the stream says no. */
void worker_flush(struct worker *w);

/* worker_directory.c */
int worker_open_directory(struct worker *w, struct errtext *reterr) _must_check_;
/* Lets other users traverse the data directory and work/ to reach their private directories.
 * Returns 0 or -errno. */
int worker_open_way(struct worker *w) _must_check_;
/* Whether output or private directory @name belong to an attempt in hand. */
bool worker_holds(void *arg, const char *name);
/* Remove the private directories of attempts that nobody runs any more. */
int worker_sweep(struct worker *w) _must_check_;
/* Writes to the data directory, and so blocks while that hangs. Errors are ignored. */
void worker_await_directory(const struct worker *w);
/* Whether a job could be started and its output kept, for hold_off. */
bool worker_able(void *arg, char *why, size_t bytes);

/* worker.c */
/* Something ended or was acknowledged: a stopping worker may be done. */
void worker_advance(struct worker *w);
/* Exits in the next loop iteration, if the worker has said goodbye. */
void worker_on_disconnected(struct worker *w);
/* Restarts the idle time after which an ephemeral worker asks to leave. */
void worker_plan_exit(struct worker *w);
/* Exits, because the cluster has removed this ephemeral worker. */
void worker_on_removed(struct worker *w);
/* There is a report again: it is waited for. */
void worker_unsettle(struct worker *w);
/* An operator drains this worker: what still runs after @timeout_ms is released; or lifts it. */
void worker_drain(struct worker *w, bool on, int64_t timeout_ms);
