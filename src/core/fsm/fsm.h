/* The replicated state machine: jobs, workers, nodes, idempotency keys, the cluster's
 * configuration.
 *
 * What it is: a deterministic function from (state, log entry) to (state, results, events), over
 * base/kv.h. Every node applies the same entries and holds the same state; the digest proves it.
 * What it is not: it has no clock (time is the command's now_ms), no randomness, no I/O of its own,
 * and it decides nothing that depends on hash order or pointers.
 *
 * Where state lives: records (JobRecord, WorkerRecord ...) in the kv store under the keys named in
 * proto/chronos/internal/v1/command.proto. In front of it stands a write-back overlay: records
 * changed since the last write-back, so that a job that lives briefly is written once. What can be
 * rebuilt from the records (ready list, per-worker lists, counters) is memory only and is rebuilt
 * by fsm_open from the non-terminal jobs and the workers. A write-back puts the overlay and the
 * applied index into the kv store as ONE batch, so a crash leaves an exact prefix of the log
 * applied and the rest is replayed, once. Thread: the loop. */
#pragma once

#include "base/arena.h"
#include "base/kv.h"
#include "base/time.h"
#include "core/fsm/access/audit.h"
#include "core/fsm/notify/notices.h"
#include "core/fsm/queues/requirements.h"
#include "core/fsm/jobs/retention.h"
#include "core/fsm/schedules/schedule_health.h"
#include "core/fsm/schedules/schedules.h"
#include "core/fsm/jobs/tally.h"
#include "core/fsm/access/tokens.h"
#include "core/fsm/workers/slot_limit.h"

#include "chronos/internal/v1/command.pb-c.h"

#define FSM_COMMAND_VERSION 1
#define FSM_FEATURE_LEVEL_MAX 5 /* newest level this program knows (SetFeatureLevel) */
#define FSM_ADMISSION_LEVEL 4   /* retries obey all rules, and keys can be scoped */
#define FSM_REOPEN_LEVEL 4      /* apply decides the same whether or not the node was restarted */
#define FSM_WORDING_LEVEL 4     /* stored messages use their current wording */
#define FSM_STALL_LEVEL 4       /* schedules whose due runs do not happen are failing */
#define FSM_CRON_LEVEL 4        /* @reboot, the output event, and renaming schedules */
#define FSM_ISOLATION_LEVEL 4   /* one worker or schedule cannot stop the others (ADR-0058) */
#define FSM_TASKS_LEVEL 4       /* tasks, application workers and results (ADR-0066) */
#define FSM_FOUNDING_LEVEL 5    /* a new cluster need not wait for all members (ADR-0080) */
#define FSM_WHOLE_RUN_LEVEL 5   /* runs of workflows are treated as a whole (ADR-0081) */
#define FSM_BACKSTOP_LEVEL 5    /* no feature excuses failures indefinitely (ADR-0082) */
#define FSM_KEYS_LEVEL 5        /* automatic keys have their own table (ADR-0076) */
#define FSM_INPUTS_LEVEL 5      /* a large input has a record of its own */
#define FSM_HTTP_LEVEL 5        /* HTTP jobs have unique ids and report their results (ADR-0085) */
#define FSM_LOCAL_KEY 'l'       /* first byte of keys that stay on this node (LocalRecord) */
#define FSM_ITEMS_MAX 1000      /* items in one command */
#define FSM_OUTPUT_TAIL_BYTES_MAX (64 * 1024)
#define FSM_RESULT_BYTES_MAX (64 * 1024)
#define FSM_RETRY_AFTER_MS_MAX (365LL * 24 * 3600 * 1000)
#define FSM_TASK_MARGIN_MS 5000LL /* time for the report of a task that has reached its limit */
#define FSM_IDEMPOTENCY_KEEP_MS (24LL * 3600 * 1000)
#define FSM_AUTOMATIC_KEEP_MS (15LL * 60 * 1000)
#define FSM_AUTOMATIC_NEWEST 10000 /* automatic keys that last as long as a user's key */
#define FSM_IDEMPOTENCY_KEY_BYTES_MAX 128
#define FSM_WORKER_ID_BYTES_MAX 64
#define FSM_WORKER_NAME_BYTES_MAX (FSM_WORKER_ID_BYTES_MAX + 21) /* with "~" and a number */
#define FSM_WORKER_SLOTS_MAX 10000
#define FSM_WORKER_FACTS_BYTES_MAX (64 * 1024) /* version and labels of one worker, encoded */
#define FSM_WORKERS_MAX 10000 /* remembered; the longest lost one makes room for a new one */
#define FSM_SPEC_BYTES_MAX (1024 * 1024)
#define FSM_MESSAGE_BYTES_MAX 1024  /* of a report; the excess is cut off */
#define FSM_MAX_ATTEMPTS_DEFAULT 3  /* for a submit that carries 0 */
#define FSM_LIMIT_MARGIN_MS 30000LL /* see patience.c */
#define FSM_ADDRESS_BYTES_MAX 127   /* of a node, as text */
#define FSM_EARLIER_MAX 16          /* attempts that did not end their job, kept in its record */
#define FSM_EARLIER_MESSAGE_BYTES_MAX 200
#define FSM_REFUSALS_MAX 8 /* workers that try in vain to start a job before it fails */
#define FSM_DUE_MAX 256   /* jobs that one DueJobs goes on with; what is left comes with the next */
#define FSM_AFTER_MAX 100 /* jobs that one job follows */
#define FSM_FOLLOWERS_MAX 1000 /* jobs that wait for one; and told by one command that it ended */
#define FSM_EACH_MAX 1000      /* workers that one job can be for */
#define FSM_PINNED_MAX 1000    /* jobs that one command fails because their worker is gone */
#define FSM_REQUIRE_BYTES_MAX 1200 /* what a job asks of labels, with its host */
#define FSM_DRAIN_TIMEOUT_MS_MAX (7LL * 24 * 3600 * 1000)

/* Memory, an upper bound; a test measures it:
 *   BASE + OVERLAY(overlay_bytes_max) + JOB per job that has not ended + KEY per remembered
 *   idempotency key + WORKER per registered worker + NODE per node that ever was a member +
 *   SCHEDULE per schedule + REFUSED per job that has not ended and that a worker could not start +
 *   DUE per job that something is to happen to by time alone + LANE per limit key and queue of such
 *   jobs, per requirement in such a lane, and per unique key + REQUIREMENT per distinct
 * requirement. A job that has ended costs nothing. OVERLAY holds what is not yet written back; the
 * last command before a write-back (4 MiB at most) comes on top of it, with what it changed. The
 * base is tables and scratch that grow with the largest command and the largest write-back so far.
 */
#define FSM_MEMORY_BASE_BYTES (6UL * 1024 * 1024)
#define FSM_MEMORY_OVERLAY_BYTES(overlay_bytes_max) ((overlay_bytes_max) + (overlay_bytes_max) / 2)
#define FSM_MEMORY_JOB_BYTES 160UL
#define FSM_MEMORY_LANE_BYTES 464UL        /* with the longest key; a circuit adds 144 */
#define FSM_MEMORY_REQUIREMENT_BYTES 640UL /* plus its text */
#define FSM_MEMORY_DUE_BYTES 32UL
#define FSM_MEMORY_KEY_BYTES 176UL /* at the longest keys */
#define FSM_MEMORY_WORKER_BYTES 416UL
#define FSM_MEMORY_NODE_BYTES 384UL
#define FSM_MEMORY_SCHEDULE_BYTES 144UL
#define FSM_MEMORY_REFUSED_BYTES 96UL

/* Join tokens: docs/internals/adr/0037-automatic-certificates.md */
#define FSM_JOIN_HASH_BYTES 32
#define FSM_JOIN_KEY_BYTES 16
#define FSM_JOIN_TOKENS_MAX 32
#define FSM_JOIN_USES_MAX 50
#define FSM_JOIN_TTL_MS_MAX (7LL * 24 * 3600 * 1000)
enum fsm_join_kind { FSM_JOIN_NODE = 1, FSM_JOIN_WORKER = 2 };

struct fsm;

/* ---- memory views: borrowed, valid until the next apply -------------------- */

struct fsm_worker {
    char *id;
    uint64_t id_hash;
    uint64_t incarnation;
    uint64_t node_id;
    uint32_t slots;
    uint32_t running; /* live assignments */
    bool lost;
    /* By an operator, itself or through its node: gets no new work. With both the earlier time.
     * What is running then is to be released; 0 when not draining. */
    bool draining;
    int64_t drain_until_ms;
    bool own_draining; /* the part of it that is the worker's own and stays when its node's ends */
    int64_t own_drain_until_ms;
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
    char *abilities;               /* owned; NULL: none were told (wants.c) */
    char *labels;                  /* owned; as in require.h; NULL: none */
    char *tasks;                   /* owned, separated by spaces; NULL for a command worker */
    char *queues;                  /* owned, separated by spaces; NULL if any queue is allowed */
    uint64_t poll_hash;            /* RegisterWorkerItem.poll_hash; 0 unless the worker polls */
    struct fsm_worker *next;       /* all workers, sorted by id */
};

/* What is agreed about a node: every id that ever was a member has one. */
struct fsm_node {
    uint64_t id;
    uint8_t disk[16]; /* incarnation of its data directory */
    bool bound;       /* disk is known */
    bool removed;     /* was a member once, is none now: the id is used up */
    bool draining;
    int64_t drain_until_ms;
    uint32_t feature_max;
    const char *peer_address; /* "" when unknown */
    const char *client_address;
    struct fsm_node *next; /* all, sorted by id */
};

/* Workers that could not start a job, by the hashes of their ids. */
struct fsm_refusals {
    size_t count;
    uint64_t who[FSM_REFUSALS_MAX];
};

/* What a PENDING job waits for before any worker may have it. With one of these it is held: in no
 * line. */
enum {
    FSM_HOLD_TIME = 1,    /* an instant */
    FSM_HOLD_AFTER = 2,   /* other jobs */
    FSM_HOLD_OVERLAP = 4, /* other open runs of its schedule */
};

/* A job that has not ended. Ended jobs exist only as records. */
struct fsm_job {
    union {
        struct order_node line; /* ready: in its line, or where `place` says. The tie is `seq` */
        struct {
            int64_t lost_not_before_ms; /* RUNNING only, when `line` has no links: see patience.c */
            uint8_t rest_of_line[offsetof(struct order_node, tie) - sizeof(int64_t)];
            uint64_t seq;
        };
    };
    uint64_t fencing_token;
    uint64_t schedule_seq;     /* the schedule whose run it is or retries; 0 if there is none */
    struct fsm_worker *worker; /* RUNNING only */
    uint32_t attempt;
    uint32_t due_pos; /* 1-based place in the heap of due.c; 0 = nothing happens by time alone */
    uint8_t state;    /* Chronos__V1__JobState: PENDING or RUNNING */
    bool cancel_requested;
    bool kill;     /* with cancel_requested: at once, no grace (terminate_other) */
    bool calendar; /* with due_pos: an instant that stays when the clock is set */
    uint8_t holds; /* PENDING: FSM_HOLD_..., as the record says; 0 = ready */
    uint8_t place; /* enum fsm_place */
    union {
        int64_t lost_after_ms; /* RUNNING: see patience.c */
        int64_t ready_ms;      /* ready: since when, less the sum of clock steps */
    };
    struct fsm_refusals *refusals; /* owned; NULL: there are none */
    const char *wants;       /* borrowed from its requirement; NULL: any host will do (wants.c) */
    struct fsm_lane *lane;   /* of its queue and key */
    struct fsm_group *group; /* in that lane */
    /* RUNNING: the worker's list. Ready: that of tally.h. */
    struct fsm_job *worker_prev, *worker_next;
};
STATIC_ASSERT(sizeof(struct fsm_job) <= 136, "a backlog needs this for each job: see sizing.md");

/* ---- what an apply yields -------------------- */

enum fsm_code {
    FSM_OK = 0,
    FSM_EXISTING,     /* submit: the idempotency key names job_seq, same request; or that one has
                         the unique key and has not ended */
    FSM_KEY_CONFLICT, /* submit: the key was used with another request */
    FSM_NOT_FOUND,    /* no such job, worker or node */
    FSM_TERMINAL,     /* cancel: the job has already ended */
    FSM_NOT_PENDING,  /* assign: no longer pending, or held */
    FSM_WORKER_GONE,  /* assign: worker unknown, lost, of another incarnation, or full; or it could
                         not start the job before, and another one has not tried */
    FSM_STALE,        /* update: the fencing token is not the live one. Register: a newer
                         registration came first. Nothing changed */
    FSM_REFUSED,      /* a value no validated request has; nothing changed. Register: bad id, slots,
                         too many live workers, or a live one with another directory. Submit: too
                         long. Update: no outcome. SetNode, Drain, SetFeatureLevel, LoseWorker by an
                         operator: result.reason says why */
    FSM_WORKER_DRAINING,  /* assign: the worker, or its node, is draining */
    FSM_WORK_PAUSED,      /* assign: all work is paused */
    FSM_QUEUE_CLOSED,     /* assign: its queue is paused, or has all that may run or start now */
    FSM_QUEUE_FULL,       /* submit: as many wait in the queue as may */
    FSM_UNIQUE_TAKEN,     /* submit: job_seq has the unique key and has not ended */
    FSM_NAME_TAKEN,       /* create schedule: there is one of this name; schedule_seq, version */
    FSM_VERSION_MISMATCH, /* update, delete schedule: version tells the present one */
    FSM_PARTIAL, /* ticks: FSM_CREATED_BYTES_MAX reached; what is left can be proposed anew.
                    LoseWorker, ForgetWorkers: FSM_PINNED_MAX reached; propose the command again */
};

/* Of schedules: FSM_EXISTING is given for the same key and request (and schedule_seq, ticks),
 * FSM_STALE for ticks of another generation or none above the watermark, FSM_REFUSED with a reason.
 */
struct fsm_result {
    enum fsm_code code;
    uint64_t job_seq;
    uint64_t more_jobs; /* submit for each worker: made beside job_seq, numbered behind it */
    const char *reason; /* of a refusal by a command for operators or of schedules: borrowed until
                           the next apply; of FSM_NOT_FOUND: the schedule that is not there,
                           when a definition names it; else NULL */
    uint64_t schedule_seq;
    uint64_t version;       /* Put, Delete: the present one; SetNotifier as a test: its notice */
    uint64_t first_ordinal; /* RunSchedule, also FSM_EXISTING: its lines in the history ... */
    uint64_t ordinals;      /* ... one for each tick. PauseSchedule: the ticks that it dropped */
    uint64_t node_id;       /* UseJoinToken by a node: its id */
    uint64_t pinned_jobs;   /* LoseWorker, ForgetWorkers: jobs that jobs_fail_pinned() failed */
    bool changed;           /* PauseSchedule, SetScheduleAlarm, PauseWork: it was not so before;
                               LoseWorker: attempts were lost */
    bool unique_held; /* with FSM_EXISTING: job_seq is another job that holds the unique key */
};

#define FSM_WORKFLOW_LEVEL 4 /* from this feature level on, schedules can have steps */
#define FSM_PARAMS_BYTES_MAX (32UL * 1024) /* the encoded parameters of a run */
#define FSM_TRACE_LEVEL 4 /* from this feature level on, jobs keep their trace context */

/* One transition. The same order on every node. */
struct fsm_event {
    uint64_t job_seq;
    Chronos__V1__JobState from; /* UNSPECIFIED for a new job */
    Chronos__V1__JobState to;
    uint32_t attempt;
    const char *worker_id; /* "" when none; borrowed until the next apply */
    uint64_t fencing_token;
    bool cancel_requested;
    bool kill;
    Chronos__V1__FailureReason failure_reason;
    int32_t exit_code;
    int32_t term_signal;
    /* Attempts given back so far: they count for nothing, so a job could go round for ever. Whoever
     * logs events should raise a growing number. */
    uint64_t released_attempts;
    uint64_t queue_hash; /* fsm_queue_hash() of the job's queue */
};

/* Returns the hash by which events name the queue @name. It is not stored. */
uint64_t fsm_queue_hash(struct slice name);

struct fsm_output {
    Chronos__Internal__V1__LogCommand__BodyCase kind; /* which command it was */
    int64_t now_ms;                                   /* its stamp, made monotonic */
    const struct fsm_result *results;                 /* one per item, in the item order */
    size_t results_count;
    const struct fsm_event *events;
    size_t events_count;
    bool workers_changed;
    bool nodes_changed;                         /* a node record or the configuration */
    const struct fsm_schedule_event *schedules; /* one for each change, in their order */
    size_t schedules_count;
    const struct fsm_tick *ticks; /* every outcome, in the order of decision */
    size_t ticks_count;
    bool schedules_pause_changed; /* the global pause */
    bool work_pause_changed;
    bool jobs_released;     /* jobs that were held are ready, or a slot limit has changed */
    bool retention_changed; /* SetRetention: another rule than before */
    bool access_changed;    /* SetAccess: somebody may do more, or less, than before */
};

/* ---- life -------------------- */

struct fsm_options {
    size_t overlay_bytes_max;  /* fsm_wants_write_back() above it; default 8 MiB */
    size_t idempotency_max;    /* keys remembered at most (oldest go first); default 1,000,000.
                                  Part of the state: it must be the same on all nodes */
    int64_t automatic_keep_ms; /* default FSM_AUTOMATIC_KEEP_MS; also part of the state */
    size_t automatic_newest;   /* default FSM_AUTOMATIC_NEWEST; likewise */
    size_t audit_max;          /* records of the audit trail; default FSM_AUDIT_RECORDS_MAX. Part of
                                  the state as well */
    size_t notices_max;        /* default and maximum FSM_NOTICES_MAX; also part of the state */
    uint32_t feature_level_max; /* default FSM_FEATURE_LEVEL_MAX; tests of an upgrade raise it */
};

/* Load from @kv (borrowed for the fsm's life). 0; ERR_CORRUPT / ERR_VERSION with a reason (refuse
 * to start); -ENOMEM; a kv error. */
int fsm_open(struct kv *kv, const struct fsm_options *o, struct fsm **ret,
             struct errtext *reterr) _must_check_;
struct fsm *fsm_free(struct fsm *f); /* the overlay is dropped: the log replays it */
DEFINE_CLEANUP(struct fsm *, fsm_free);

/* Apply entry @index (must be applied + 1). @command: the data of a COMMAND entry; empty for a
 * no-op. *ret is borrowed until the next apply.
 * 0; ERR_VERSION (a command this program does not know: stop loudly); ERR_PROTO (bytes that do not
 * decode); -ENOMEM; kv errors. After a negative result the fsm may only be freed. */
int fsm_apply(struct fsm *f, uint64_t index, uint64_t term, struct slice command,
              const struct fsm_output **ret, struct errtext *reterr) _must_check_;

/* Apply the CONFIG entry @index: keeps the encoded RaftConfig and makes a node record for every new
 * member; who is no longer a member is marked removed, for an id is used once. A member's peer
 * address is taken from @config when it is new there or differs from the configuration before: an
 * address that SetNode brought is not undone by a later change of somebody else.
 * Results as fsm_apply; *ret has no results and no events. */
int fsm_apply_config(struct fsm *f, uint64_t index, uint64_t term, struct slice config,
                     const struct fsm_output **ret, struct errtext *reterr) _must_check_;

uint64_t fsm_applied_index(const struct fsm *f);
uint64_t fsm_applied_term(const struct fsm *f);
/* 128-bit digest of all records and counters at the applied index; equal on all nodes. */
void fsm_digest(const struct fsm *f, uint8_t ret[16]);
int64_t fsm_last_now_ms(const struct fsm *f);

bool fsm_wants_write_back(const struct fsm *f);
/* Overlay + applied index into the kv store as one batch (volatile until the store flushes).
 * 0; -ENOSPC, -EDQUOT: the store takes nothing while the disk is full, nothing has changed and the
 * log still has all of it: try again; ERR_CORRUPT: nothing has changed, and fsm_store_damaged() is
 * true; other errors: the state machine is of no use any more. */
int fsm_write_back(struct fsm *f) _must_check_;
/* The same without waiting for the store (write_behind in base/kv.h). A flush of the store needs
 * fsm_write_back() first. */
int fsm_write_behind(struct fsm *f) _must_check_;
/* Returns true while a write-back or a scan would wait for the last fsm_write_behind(). */
bool fsm_store_is_busy(const struct fsm *f);
/* The applied index contained in the last write-back. */
uint64_t fsm_written_index(const struct fsm *f);

/* ---- looking in -------------------- */

const struct fsm_job *fsm_job_find(const struct fsm *f, uint64_t seq); /* NULL: ended or unknown */
/* Sum of all steps of the clock: what records keep less it. */
int64_t fsm_clock_steps_ms(const struct fsm *f);
/* When DueJobs has something to do, by the clock as it is set now; INT64_MAX: nothing waits. */
int64_t fsm_due_ms(const struct fsm *f);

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
/* Returns true if @w takes jobs of @j's kind, task name and queue. No other worker ever gets @j. */
bool fsm_admits(const struct fsm_worker *w, const struct fsm_job *j);
/* Does the same for a job that is not in the state yet. @spec is its encoded JobSpec. */
bool fsm_admits_spec(const struct fsm_worker *w, struct slice spec);
/* Returns bytes in @out that two specs share only if the same workers admit both. They differ from
 * every fsm_requirement_key(). */
#define FSM_ADMISSION_KEY_BYTES_MAX 512
struct slice fsm_admission_key(struct slice spec, char out[FSM_ADMISSION_KEY_BYTES_MAX]);
/* Returns true if @w has registered with this cluster, and is neither lost nor superseded. */
bool fsm_worker_is_connected(const struct fsm *f, const struct fsm_worker *w);
/* Returns what a worker must offer to be given @j, as words such as "task:NAME" or "http" that are
 * separated by spaces. The slice is empty for a plain command. */
struct slice fsm_job_needs(const struct fsm_job *j);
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

/* Returns the number of unfinished jobs that @seq waits for, and stores the first in *ret_first.
 * Indirect upstream steps count only when the direct ones have finished. */
size_t fsm_after_open(const struct fsm *f, uint64_t seq, uint64_t *ret_first);
/* Returns the next direct dependent that waits for the job @seq and can start after its success, or
 * 0 if there are no more. A job that waits for a whole run is omitted, because it must not affect
 * that run. *@pos must initially be 0. */
uint64_t fsm_after_next_dependent(const struct fsm *f, uint64_t seq, size_t *pos);
/* The jobs of all steps of a workflow's run, including the reused ones, in dependency order. */
struct fsm_run_jobs {
    uint64_t seqs[FSM_AFTER_MAX];
    size_t count; /* 0 if the job is not a step */
    uint64_t rerun_as;
};
/* Reads the run that created the job @seq. Returns 0, FSM_READ_NOT_FOUND or a negative error. */
int fsm_read_run_jobs(struct fsm *f, uint64_t seq, struct fsm_run_jobs *ret) _must_check_;
/* Returns true if the job specification @spec has a unique key. */
bool fsm_spec_is_unique(struct slice spec);
/* Returns true if a waiting job depends on @seq or, from feature level 4 on, any unfinished job. */
bool fsm_after_needs(const struct fsm *f, uint64_t seq);

const struct fsm_worker *fsm_worker_first(const struct fsm *f); /* then ->next */
const struct fsm_worker *fsm_worker_find(const struct fsm *f, const char *id);
const struct fsm_node *fsm_node_first(const struct fsm *f); /* then ->next */
const struct fsm_node *fsm_node_find(const struct fsm *f, uint64_t id);
/* The process of @directory that had the id @id before its present holder; NULL: none. */
const struct fsm_worker *fsm_worker_apart(const struct fsm *f, const char *id, uint64_t directory);
/* A worker is silent for @silent_ms now, at @now_ms: in how many ms, at the earliest, it costs it
 * an attempt. 0: now; INT64_MAX: never by itself. Cost: its jobs. */
int64_t fsm_worker_patience_ms(const struct fsm *f, const struct fsm_worker *w, int64_t silent_ms,
                               int64_t now_ms);
/* Since when nobody has heard of the worker that runs job @seq; 0: it is in touch, or none does. */
int64_t fsm_job_silent_since_ms(const struct fsm *f, uint64_t seq);
/* The same for one job that runs. */
int64_t fsm_job_patience_ms(const struct fsm *f, const struct fsm_job *j, int64_t silent_ms,
                            int64_t now_ms);
/* How long its worker may be out of reach until it must have ended the attempt of @j, as
 * Assignment.lost_after_ms says it: 0 = its lease, -1 = as long as it likes. */
int64_t fsm_job_lost_after_ms(const struct fsm_job *j);
/* The RaftConfig of the last applied CONFIG entry, encoded; empty when none was. Borrowed until the
 * next apply. */
struct slice fsm_config(const struct fsm *f, uint64_t *ret_index);
uint32_t fsm_feature_level(const struct fsm *f); /* >= 1 */
/* The snapshot this store was installed from: 0, 0 when it grew from the log alone. */
void fsm_installed(const struct fsm *f, uint64_t *ret_index, uint64_t *ret_term);
/* The last entry before this cluster's own, when it was made from an older state (a restore, a
 * recovery); else 0. A worker that registered before it has not yet come to this cluster. */
uint64_t fsm_begun_index(const struct fsm *f);
/* Returns StateMeta.earlier_cluster. */
uint64_t fsm_earlier_cluster(const struct fsm *f);

/* Whether no job is assigned and no schedule fires (PauseWork). */
struct fsm_work_pause {
    bool paused;
    int64_t since_ms;
    const char *reason; /* "" = none was given; borrowed until the next apply */
};
void fsm_work_pause(const struct fsm *f, struct fsm_work_pause *ret);

uint64_t fsm_jobs_count(const struct fsm *f, Chronos__V1__JobState state);
uint64_t fsm_next_seq(const struct fsm *f);
/* Records of jobs and idempotency keys: nearly all there are. For showing progress. */
uint64_t fsm_records_count(const struct fsm *f);

/* The table of the users' idempotency keys, or that of the automatic ones. Below FSM_KEYS_LEVEL,
 * both are the same. */
struct fsm_keys {
    uint64_t count, max;
    int64_t
        oldest_ms; /* when the oldest key was stored, by the current clock; 0 if there is none */
};
void fsm_keys(const struct fsm *f, bool automatic, struct fsm_keys *ret);
/* Returns 1 if a job was submitted with the unexpired @key, 0 if not, or a negative error. @queue
 * is the job's queue if the caller's token is scoped, and empty otherwise. */
int fsm_job_key_is_stored(struct fsm *f, struct slice key, struct slice queue,
                          struct arena *arena) _must_check_;

enum { FSM_READ_NOT_FOUND = 1 };
/* The record of any job, unpacked into @arena. 0, FSM_READ_NOT_FOUND, ERR_CORRUPT, -ENOMEM, kv. */
int fsm_read_job(struct fsm *f, uint64_t seq, struct arena *arena,
                 Chronos__Internal__V1__JobRecord **ret) _must_check_;
/* The same as a plain struct (core/fsm/record.h) over a copy in @arena, which is several times
 * quicker.
 */
struct record_job;
int fsm_read_job_flat(struct fsm *f, uint64_t seq, struct arena *arena,
                      struct record_job *ret) _must_check_;
int fsm_read_queue(struct fsm *f, const char *name, struct arena *arena,
                   Chronos__Internal__V1__QueueRecord **ret) _must_check_;
int fsm_read_worker(struct fsm *f, const char *id, struct arena *arena,
                    Chronos__Internal__V1__WorkerRecord **ret) _must_check_;
/* A machine that wants to come in; see UseJoinToken. */
struct fsm_join {
    const uint8_t *hash; /* FSM_JOIN_HASH_BYTES */
    enum fsm_join_kind kind;
    const uint8_t *key; /* FSM_JOIN_KEY_BYTES; NULL: not known yet */
};
/* Whether UseJoinToken would let @j in, so that who is refused is not in the log. The time that it
 * takes tells nothing of the tokens there are. 0: *ret_why = NULL, or why not; FSM_READ_NOT_FOUND:
 * there is no such token; errors as of fsm_read_job. */
int fsm_check_join(struct fsm *f, const struct fsm_join *j, int64_t now_ms, struct arena *arena,
                   const char **ret_why) _must_check_;
typedef int fsm_job_visitor(void *arg, uint64_t seq, const struct record_job *rec);
/* Visit records in the order of sequence numbers from @from_seq (inclusive), upwards or downwards,
 * until @each returns non-zero (then returned when negative, 0 when positive). The arena is cleared
 * before each record. Does a write-back first. */
int fsm_scan_jobs(struct fsm *f, uint64_t from_seq, bool ascending, struct arena *arena,
                  fsm_job_visitor *each, void *arg) _must_check_;

/* A read found that the store does not give back what was written to it (its checksums; the read
 * returned ERR_CORRUPT): the disk of this node. Stays true. The caller ends the node, whose place
 * another one takes; a record that is merely malformed is the same on all nodes, and does not count
 * (stopping for it would stop them all, one by one). */
bool fsm_store_damaged(const struct fsm *f);

/* Recount everything that is derived (lists, counters, digest) from the records and compare:
 * assertion on difference. For tests and the simulator; costs a full scan. */
void fsm_check_invariants(struct fsm *f);

/* One-line summary of an encoded command for logs and ListLogEntries; never prints payloads. */
void fsm_command_describe(struct slice command, char *out, size_t out_bytes, int64_t *ret_now_ms);
