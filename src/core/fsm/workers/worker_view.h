/* Registered workers, and the jobs that they may run.
 * Pointers are borrowed until the next apply. */
#pragma once

#include "core/fsm/jobs/job_view.h"
#include "core/fsm/workers/slot_limit.h"

/* The node adds this word to the abilities of a worker that runs on another host. */
#define FSM_REMOTE_WORD "remote"
/* It adds this one for a worker of its own host. Nodes before release 0.6.0 add neither. */
#define FSM_LOCAL_WORD "local"
/* It adds this one for a polling worker with PollTasksRequest.confirms_receipt. */
#define FSM_RECEIPT_WORD "confirms_receipt"

struct fsm_worker {
    char *id;
    uint64_t id_hash;
    uint64_t incarnation;
    uint64_t node_id;
    uint32_t slots;
    uint32_t http_slots;   /* if nonzero, HTTP jobs use these instead of `slots` (ADR-0175) */
    uint32_t running;      /* live assignments */
    uint32_t unslotted;    /* those of them that have fsm_job.by_host */
    uint32_t http_running; /* the HTTP jobs among the others, whichever slots they use */
    bool lost;
    bool stopped; /* it is lost because its host was shut down cleanly */
    bool ephemeral;
    uint32_t max_jobs, jobs_taken; /* as in WorkerRecord */
    /* By an operator, itself or through its node: gets no new work. With both the earlier time.
     * What is running then is to be released; 0 when not draining. */
    bool draining;
    bool own_draining; /* the part of it that is the worker's own and stays when its node's ends */
    int64_t drain_until_ms;
    int64_t own_drain_until_ms;
    int64_t resumed_ms;    /* see WorkerRecord */
    uint64_t home_node_id; /* see WorkerRecord */
    uint64_t registered_index;
    uint64_t hello;            /* the newest of this incarnation; 0: it does not count them */
    uint64_t directory;        /* of its process; 0: it did not tell */
    uint64_t start;            /* which one in that directory */
    bool tells_gone;           /* it knows what it has begun, and goes on while it is cut off */
    bool apart;                /* its id is another process's now: it ends what it has, no more */
    int64_t silent_since_ms;   /* while lost; 0: not known */
    struct fsm_job *first_job; /* its running jobs, by sequence number; next: worker_next */
    struct fsm_job *last_job;
    struct fsm_slot_use scheduled; /* those jobs, counted by schedule */
    char *abilities;               /* owned; NULL: none were told (host_requirements.c) */
    char *labels;                  /* owned; as in require.h; NULL: none */
    char *tasks;                   /* owned, separated by spaces; NULL for a command worker */
    char *queues;                  /* owned, separated by spaces; NULL if any queue is allowed */
    uint64_t poll_hash;            /* RegisterWorkerItem.poll_hash; 0 unless the worker polls */
    struct fsm_task_options *task_options; /* owned; NULL if it declares none */
    uint32_t concurrency;                  /* as in PollTasksRequest */
    struct fsm_worker *next;               /* all workers, sorted by id */
};

/* Returns true if @j would use one of the separate slots that @w has for HTTP jobs. */
bool fsm_uses_http_slot(const struct fsm_worker *w, const struct fsm_job *j);
/* These return the number of separate slots for HTTP jobs if @http is true, and otherwise the
 * number of ordinary slots: all of them, and the occupied ones. */
static inline uint32_t fsm_worker_slots(const struct fsm_worker *w, bool http) {
    return http ? w->http_slots : w->slots;
}
static inline uint32_t fsm_worker_slots_used(const struct fsm_worker *w, bool http) {
    const uint32_t separate = w->http_slots > 0 ? w->http_running : 0;

    return http ? separate : w->running - w->unslotted - separate;
}
static inline bool fsm_worker_is_full(const struct fsm_worker *w, bool http) {
    return fsm_worker_slots_used(w, http) >= fsm_worker_slots(w, http);
}
/* Returns true if @w would reach its limit on jobs with @more further assignments. */
static inline bool fsm_worker_is_spent(const struct fsm_worker *w, uint32_t more) {
    return w->max_jobs > 0 && (uint64_t) w->jobs_taken + more >= w->max_jobs;
}
/* Returns true if @w can start crontab entries itself, at the cluster's feature level. */
bool fsm_worker_starts_entries(const struct fsm *f, const struct fsm_worker *w);

/* Returns the id of the node whose drain applies to @w, or 0. */
uint64_t fsm_worker_home_node_id(const struct fsm *f, const struct fsm_worker *w);
const struct fsm_worker *fsm_worker_first(const struct fsm *f); /* then ->next */
const struct fsm_worker *fsm_worker_find(const struct fsm *f, const char *id);
/* The process of @directory that had the id @id before its present holder; NULL: none. */
const struct fsm_worker *fsm_worker_apart(const struct fsm *f, const char *id, uint64_t directory);
/* A worker is silent for @silent_ms now, at @now_ms: in how many ms, at the earliest, it costs it
 * an attempt. 0: now; INT64_MAX: never by itself. Cost: its jobs. */
int64_t fsm_worker_next_loss_ms(const struct fsm *f, const struct fsm_worker *w, int64_t silent_ms,
                                int64_t now_ms);
/* Since when nobody has heard of the worker that runs job @seq; 0: it is in touch, or none does. */
int64_t fsm_job_silent_since_ms(const struct fsm *f, uint64_t seq);
/* The same for one job that runs. */
int64_t fsm_job_lost_in_ms(const struct fsm *f, const struct fsm_job *j, int64_t silent_ms,
                           int64_t now_ms);
/* How long its worker may be out of reach until it must have ended the attempt of @j, as
 * Assignment.lost_after_ms says it: 0 = its lease, -1 = as long as it likes. */
int64_t fsm_job_lost_after_ms(const struct fsm_job *j);
/* Returns the value to send in the assignment of @j, whose record is @rec. It differs from the one
 * above only for the last attempt of a task, which no other attempt follows. */
struct record_job;
int64_t fsm_job_stop_after_ms(const struct fsm_job *j, const struct record_job *rec);
/* Returns RegisterWorkerItem.task_options of @w. */
struct slice fsm_worker_task_options(const struct fsm_worker *w);
/* Returns the decoded spec of @rec with its inherited options. It is zeroed if it is malformed. */
struct record_job_spec fsm_job_spec(const struct record_job *rec);
/* Appends JobRecord.inherited_options to the encoded *@io_spec. Returns 0 or -ENOMEM. */
struct arena;
int fsm_spec_add_inherited(struct slice *io_spec, struct slice inherited,
                           struct arena *arena) _must_check_;
/* Returns true if a loss of the next or current attempt of the task @rec counts toward its
 * max_attempts, even if other attempts are lost with it. */
bool fsm_task_loss_counts(const struct record_job *rec);
/* Returns true if an attempt of @rec has failed, was lost, or was started by its host. */
bool fsm_job_is_repeated(const struct record_job *rec);
/* Returns the delay after which the policy of the running job @rec retries a failure of its
 * attempt, or -1 if the job has no retries left. */
int64_t fsm_retry_delay_ms(uint64_t seq, const struct record_job *rec);
/* Returns true if the cluster could end the running task @rec before the time limit of a handler
 * that starts at @now_ms. RegisterWorkerItem.late_token restarts the cluster's timer. */
bool fsm_task_is_late(const struct fsm *f, const struct record_job *rec, int64_t now_ms);

/* Workers that may get work as far as all agree: neither lost nor draining. No more than it takes
 * to answer fsm_untried(): of so many one has not tried. */
struct fsm_able {
    const struct fsm_worker *workers[FSM_REFUSALS_MAX + 1];
    size_t count;
};
/* Only the workers that admit @j are included. */
void fsm_able(const struct fsm *f, const struct fsm_job *j, struct fsm_able *ret);
/* Whether one of @able has not yet tried to start @j: then it must not go to one that could not. */
bool fsm_untried(const struct fsm_able *able, const struct fsm_job *j);
bool fsm_refused_by(const struct fsm_job *j, const struct fsm_worker *w);
/* Returns true if @w takes jobs of @j's kind, task name and queue. No other worker ever gets @j. An
 * ephemeral worker takes no pinned job. */
bool fsm_admits(const struct fsm_worker *w, const struct fsm_job *j);
/* Does the same for a job that is not in the state yet. @spec is its encoded JobSpec. */
bool fsm_admits_spec(const struct fsm_worker *w, struct slice spec);
/* Returns bytes in @out that two specs share only if the same workers admit both. They differ from
 * every fsm_requirement_key(). */
#define FSM_ADMISSION_KEY_BYTES_MAX 640
struct slice fsm_admission_key(struct slice spec, char out[FSM_ADMISSION_KEY_BYTES_MAX]);
/* Returns true if the fsm_admission_key() @key belongs to an HTTP job. */
bool fsm_admission_is_http(struct slice key);
/* Returns true if @w has registered with this cluster, and is neither lost nor superseded. */
bool fsm_worker_is_connected(const struct fsm *f, const struct fsm_worker *w);
/* Returns what a worker must offer to be given @j, as words such as "task:NAME" or "http" that are
 * separated by spaces. The slice is empty for a plain command. */
struct slice fsm_job_eligibility(const struct fsm_job *j);
/* Returns the name of @j's task, or an empty slice if it is not a task. */
struct slice fsm_job_task(const struct fsm_job *j);
bool fsm_job_is_http(const struct fsm_job *j);
/* Whether the host of @w has what @j wants of it: a user, limits. */
bool fsm_can(const struct fsm_worker *w, const struct fsm_job *j);
/* fsm_fits() returns true if @w admits @j and has the labels that it requires. fsm_is_preferred()
 * returns true if @w has the labels that @j prefers, if any. */
bool fsm_fits(const struct fsm_worker *w, const struct fsm_job *j);
bool fsm_is_preferred(const struct fsm_worker *w, const struct fsm_job *j);
/* It asks for labels: where nobody has them it waits. */
bool fsm_is_picky(const struct fsm_job *j);
/* Returns true if no connected worker fits @j, and then describes what is missing in @out. */
bool fsm_nobody_fits(const struct fsm *f, const struct fsm_job *j, char *out, size_t out_bytes);
/* Describes the worker that @j needs, such as "a worker for task add in queue mail". Returns
 * @out. */
const char *fsm_needed_worker(const struct fsm_job *j, char *out, size_t out_bytes);
/* Which ones, as require.h reads it; NULL: it asks for none. */
const char *fsm_requires(const struct fsm_job *j, char out[FSM_REQUIRE_BYTES_MAX]);
/* Returns the id of the only worker that @j may run on, or an empty slice if it names none. */
struct slice fsm_job_host(const struct fsm_job *j);
/* Returns true if @j names its worker, or is a RUN_ON_EACH job that no worker matched. */
bool fsm_job_is_pinned(const struct fsm_job *j);
/* Returns JobSpec.quiet of @j. */
bool fsm_job_is_quiet(const struct fsm_job *j);
/* Returns true if @j asks for anything but a permanent worker. */
bool fsm_job_has_requirements(const struct fsm_job *j);
/* Whether there is a worker that can and has not failed to start @j, busy perhaps, or away when
 * none has failed yet. Then @j waits for one. Cost: as many as there are. */
bool fsm_somebody_can(const struct fsm *f, const struct fsm_job *j);

/* The test that decides which workers may be given a job. */
enum fsm_suitability {
    FSM_SUITS_ABLE,    /* has all that the job asks for, and has not failed to start it */
    FSM_SUITS_LABELS,  /* no worker is able, so any with the labels may try and fail the job */
    FSM_SUITS_UNTRIED, /* has not failed to start it */
    FSM_SUITS_ANY,
};
/* Takes time linear in the number of workers. */
enum fsm_suitability fsm_suitability_of(const struct fsm *f, const struct fsm_job *j);
bool fsm_is_suitable(enum fsm_suitability rule, const struct fsm_worker *w,
                     const struct fsm_job *j);
