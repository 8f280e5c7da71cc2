/* What the files of fsm/ share and nobody else sees: the state, the store in front of the kv, the
 * one setter of a job's state, and the handlers of the commands.
 * Invariants: see fsm_check_invariants. Thread: the loop. */
#pragma once

#include "core/fsm/jobs/after_internal.h"
#include "core/fsm/commands.h"
#include "core/fsm/fsm.h"
#include "core/fsm/jobs/idem.h"
#include "core/fsm/index/job_index_internal.h"
#include "core/fsm/jobs/job_state.h"
#include "core/fsm/overlay.h"
#include "core/fsm/record.h"
#include "core/fsm/schedules/schedule_follow_internal.h"

#include "base/map.h"
#include "base/seqmap.h"

#include "chronos/internal/v1/raft.pb-c.h"

#define S_NONE CHRONOS__V1__JOB_STATE__JOB_STATE_UNSPECIFIED
#define S_PENDING CHRONOS__V1__JOB_STATE__JOB_STATE_PENDING
#define S_RUNNING CHRONOS__V1__JOB_STATE__JOB_STATE_RUNNING
#define S_COMPLETED CHRONOS__V1__JOB_STATE__JOB_STATE_COMPLETED
#define S_FAILED CHRONOS__V1__JOB_STATE__JOB_STATE_FAILED
#define S_CANCELLED CHRONOS__V1__JOB_STATE__JOB_STATE_CANCELLED

#define FSM_RECORD_BYTES_MAX (64UL * 1024 * 1024) /* a record can never come near this */

__extension__ typedef unsigned __int128 fsm_u128;

struct job_slab;
struct schedule_slab;

/* The global pause of schedules, in StateMeta. */
struct schedules_pause {
    bool paused;
    int64_t until_ms;
    int64_t resumed_ms;
    size_t reason_len;
    char reason[FSM_SCHEDULE_REASON_BYTES_MAX + 1];
};

/* The pause of all work, in StateMeta. */
struct work_pause {
    bool paused;
    int64_t since_ms;
    int64_t resumed_ms;
    size_t reason_len;
    char reason[FSM_SCHEDULE_REASON_BYTES_MAX + 1];
};

struct schedule_wait {
    int64_t tick_s;
    uint64_t ordinal;
    int32_t cause; /* Chronos__V1__TickReason, as it was proposed */
};

/* The schedule that is being worked on (schedule_internal.h). */
/* Ticks that made a job, or will, without one between them that did not. */
struct schedule_ran {
    int64_t first_s, last_s;
};
#define SCHEDULE_RAN_MAX 8

struct schedule_work {
    struct fsm_schedule *view; /* NULL: none */
    struct overlay_entry *entry;
    struct record_schedule rec; /* slices into the entry, the command or the arena */
    bool rerun;                 /* the tick that is being decided is a rerun (schedule_rerun.c) */
    struct slice once;          /* the job of the run that is being started; empty: rec.job */
    uint64_t *open;             /* owned, as all three: reused */
    size_t open_count, open_cap;
    struct schedule_wait *waits;
    size_t waits_count, waits_cap;
    struct schedule_ran ran[SCHEDULE_RAN_MAX]; /* ascending */
    size_t ran_count;
    struct buf packed;
    uint8_t ran_packed[2 * SCHEDULE_RAN_MAX * 10];
};

/* What happens to a job by time alone (due.c). */
struct due_item {
    int64_t at_ms; /* less the sum of clock steps */
    struct fsm_job *job;
};

struct due_heap {
    struct due_item *items; /* owned */
    size_t count, cap;
};

/* How long ended jobs stay, in StateMeta (retention.c). */
struct retention {
    struct record_retention rules;
    int64_t unsure_ms; /* 0: never was */
    uint64_t bytes;
    uint64_t keyed_index;
    uint64_t removed;
    uint64_t removed_seq;
};

/* When schedules have a promise to be judged (promises.c). */
struct promises {
    struct u64map by_seq; /* of schedules -> struct promise_due, owned */
    struct order_tree due;
};

/* Who may come in (tokens.c). */
struct tokens {
    enum fsm_access access;
    struct bytesmap by_id;   /* to struct fsm_token, owned */
    struct fsm_token *first; /* by id */
};

/* Figures for metrics (tally.h). */
struct tally {
    uint64_t term; /* whose entries count */
    bool counts;   /* the entry that is being applied is one of them */
    struct bytesmap by_name;
    struct fsm_tally rows[FSM_TALLY_QUEUES_MAX];
    size_t count;
    struct fsm_tally rest;
};

/* Numbers of the audit trail's records, in StateMeta (audit.c). */
struct audit {
    uint64_t removed;  /* all up to here are gone */
    uint64_t last;     /* the newest */
    int64_t oldest_ms; /* of the oldest, less the sum of clock steps */
};

/* Who is told of what (notifiers.c, notices.c). */
struct notify {
    struct fsm_notifier *first; /* owned; by name */
    size_t count;
    struct buf rule;   /* the cluster's */
    struct buf notice; /* a message that is being made */
};

/* The requirements of unfinished jobs (requirements.c). */
struct requirements {
    struct bytesmap by_key; /* to struct fsm_requirement, owned */
    struct order_tree busy, unmatched;
    uint64_t generation; /* increases when the workers change */
    int64_t sweep;       /* increases when a worker gains a free slot */
    uint64_t last_number;
};

struct fsm {
    struct kv *kv; /* borrowed */
    struct fsm_options options;
    bool failed;        /* an apply or write-back returned an error: only fsm_free is legal */
    bool store_damaged; /* see fsm_store_damaged() */

    /* The replicated scalars, all in StateMeta. */
    uint64_t applied_index;
    uint64_t applied_term;
    uint64_t next_seq;
    int64_t last_now_ms;
    int64_t clock_steps_ms; /* sum of all StepClock */
    fsm_u128 digest;        /* sum over all records; see store.c */
    uint64_t counts[JOB_STATE_COUNT];
    struct buf config; /* RaftConfig, encoded; empty before the first */
    uint64_t config_index;
    /* What an apply may write: anything that came with a later level than this is left out, so that
     * nodes of both releases hold the same records while a cluster is upgraded. */
    uint32_t feature_level;
    uint64_t last_schedule_seq;
    struct schedules_pause schedules_pause;
    struct work_pause work_pause;
    uint64_t begun_index; /* see fsm_begun_index() */
    struct retention retention;
    struct audit audit;

    /* LocalRecord: this store's own, not replicated. */
    uint64_t installed_index;
    uint64_t installed_term;

    /* Records not yet in the kv store. */
    struct overlay overlay;
    bool written_behind; /* the store may still work on the last write-back */
    uint64_t written_index;
    struct kv_op *ops; /* owned scratch of write-backs */
    size_t ops_cap;
    struct job_index index;

    /* Derived, memory only. */
    struct seqmap jobs;            /* seq -> struct fsm_job, not ended */
    struct after after;            /* jobs that follow others */
    struct bytesmap queues;        /* name -> struct fsm_queue, owned */
    struct fsm_queue *queues_kept; /* with a record, by name; next: next */
    size_t queues_kept_count;
    struct order_tree queues_open;  /* fsm_queue.node */
    struct order_tree earlier_jobs; /* fsm_job.line; see enum fsm_place */
    struct requirements requirements;
    uint64_t turns;
    struct bytesmap unique; /* key -> struct unique_key, owned */
    struct tally tally;
    uint64_t held; /* PENDING, but in no line */
    struct due_heap due;
    uint64_t oldest_seq;       /* no job before it is unfinished */
    struct job_slab *slabs;    /* owned */
    struct fsm_job *free_jobs; /* linked by worker_next */
    struct bytesmap workers;   /* id -> struct fsm_worker, owned */
    struct fsm_worker *workers_first;
    bool apart_idle; /* one that is apart has nothing left: it goes at the end of the command */
    struct fsm_node *nodes_first; /* each inside a struct node (nodes.c), owned */
    size_t nodes_count;
    struct tokens tokens;
    struct notify notify;
    struct idem keys;
    uint64_t keys_count;       /* "k" records */
    struct u64map schedules;   /* seq -> struct fsm_schedule */
    uint64_t schedules_paused; /* of them, themselves */
    struct fsm_schedule *schedules_first, *schedules_last;
    struct schedule_slab *schedule_slabs; /* owned */
    struct fsm_schedule *free_schedules;  /* linked by next */
    struct follow follow;                 /* schedules that follow others */
    struct promises promises;             /* that wait for a deadline */
    struct u64map unwell;                 /* seq -> struct fsm_schedule; schedule_health.c */
    struct u64map troubled;               /* of those the broken and the late ones */

    /* The shortest time after which a rule of some schedule lets a run go. */
    int64_t shortest_stay_ms;

    /* Reused by each apply. */
    struct arena arena;    /* strings of events */
    struct u64map retried; /* seq -> struct fsm_result, if this command did not retry it */
    struct buf read;       /* a record read from the kv store */
    struct buf weighed;    /* its key and one, by store_weigh() */
    struct buf encode;     /* a record being written */
    struct buf earlier;    /* a part of it: what attempts_keep() made */
    struct fsm_result *results;
    size_t results_cap;
    struct fsm_event *events;
    size_t events_cap;
    struct fsm_schedule_event *schedule_events;
    size_t schedule_events_cap;
    struct fsm_tick *ticks;
    size_t ticks_cap;
    struct schedule_work work;
    struct fsm_output output;
};

/* One apply. */
struct apply {
    uint64_t index;
    int64_t now_ms; /* made monotonic */
    struct errtext *err;
    size_t created_bytes; /* of specifications copied into runs of schedules */
    /* Who asked for it; all empty when a node did, and below level 3. */
    struct item_caller caller;
    struct slice who;   /* a name, or the host where there are none */
    struct slice maker; /* the same, of the jobs that are made */
    bool asked_before;  /* it changes nothing, and is no news */
    uint32_t notices;   /* events of it that somebody is told of */
};

/* ---- store.c: records, overlay before kv -------------------- */

enum { STORE_NOT_FOUND = 1 };
/* The bytes of a record, borrowed until the next store call. 0, STORE_NOT_FOUND, negative. */
int store_read(struct fsm *f, struct slice key, struct slice *ret) _must_check_;
/* The record's entry in the overlay, fetched from the kv store when needed; e->exists tells whether
 * there is such a record. */
int store_open(struct fsm *f, struct slice key, struct overlay_entry **ret) _must_check_;
/* The same for a key that cannot exist yet: saves asking the kv store. */
int store_create(struct fsm *f, struct slice key, struct overlay_entry **ret) _must_check_;
/* New content, kept in the digest. @value must not point into the overlay. */
int store_put(struct fsm *f, struct overlay_entry *e, struct slice value) _must_check_;
void store_delete(struct fsm *f, struct overlay_entry *e);
/* @r, which the store returned: damage is remembered. */
int store_seen(struct fsm *f, int r);
/* As store_read, with the record's digest; borrowed until the next store_weigh(). The record goes
 * that was read so: it is not copied, or removing many would fill the overlay. */
int store_weigh(struct fsm *f, struct slice key, struct slice *ret,
                fsm_u128 *ret_digest) _must_check_;
int store_drop(struct fsm *f, struct slice key, struct slice value, fsm_u128 digest) _must_check_;
/* Digest of one record, as it is summed up. @hashed: key, 0x00, value. */
fsm_u128 store_digest(struct slice hashed);
/* A record unpacked into @arena. 0, ERR_CORRUPT, -ENOMEM. */
int store_unpack(const ProtobufCMessageDescriptor *type, struct slice bytes, struct arena *arena,
                 ProtobufCMessage **ret) _must_check_;
/* For readers outside: a record unpacked into @arena. 0, FSM_READ_NOT_FOUND, ERR_CORRUPT, negative.
 */
int store_read_record(struct fsm *f, struct slice key, const ProtobufCMessageDescriptor *type,
                      struct arena *arena, ProtobufCMessage **ret) _must_check_;
/* Room for @n operations in f->ops. */
int store_reserve_ops(struct fsm *f, size_t n) _must_check_;
/* StateMeta as of now into @b. */
int store_encode_meta(struct fsm *f, struct buf *b) _must_check_;

/* ---- jobs.c -------------------- */

/* A job in no list yet, state UNSPECIFIED. NULL: -ENOMEM. */
struct fsm_job *jobs_new(struct fsm *f, uint64_t seq) _must_check_;
void jobs_free_all(struct fsm *f);
/* Decode the record of @j, which has not ended. 0, ERR_CORRUPT (missing, malformed, or of another
 * state than @j has), errors of the store. */
int jobs_load(struct fsm *f, struct apply *a, const struct fsm_job *j, struct record_job *ret,
              struct overlay_entry **ret_entry) _must_check_;
/* The one setter of a job's state: asserts the edge, keeps lists and counters, writes @rec (whose
 * other fields the caller has set) and emits the event. @j is dead when the new state is terminal.
 */
int jobs_transition(struct fsm *f, struct apply *a, struct fsm_job *j, struct record_job *rec,
                    struct overlay_entry *e, enum job_event event) _must_check_;
/* What the specification of a job that is new in memory says of where and when it runs. */
int jobs_read_spec(struct fsm *f, struct fsm_job *j, const struct record_job *rec) _must_check_;
/* Creates a pending job with the next number. @rec has its specification and origin; the rest is
 * filled in here. Only admission.c may call this. */
int jobs_create(struct fsm *f, struct apply *a, struct record_job *rec,
                uint64_t *ret_seq) _must_check_;
/* Applies the item @s, which retries a finished job (retry_job.c). */
int jobs_retry(struct fsm *f, struct apply *a, const struct item_submit *s,
               struct fsm_result *res) _must_check_;
/* Follows the manual retries of *@seq to the newest one, and sets *@seq and *ret_state to it.
 * Returns 0, STORE_NOT_FOUND if a job of the chain has been removed, or a negative error. */
int jobs_latest_retry(struct fsm *f, struct apply *a, uint64_t *seq,
                      Chronos__V1__JobState *ret_state) _must_check_;
/* Ask for its end: a pending one is cancelled at once. Asked before: nothing changes, unless it now
 * is to be killed at once. */
int jobs_cancel(struct fsm *f, struct apply *a, struct fsm_job *j, bool kill) _must_check_;
/* Cancel the pending @j, which is no user's doing: @why goes into its record. */
int jobs_cancel_because(struct fsm *f, struct apply *a, struct fsm_job *j,
                        const char *why) _must_check_;
/* Put @j into the list its state and its holds demand (also for fsm_open). */
void jobs_link(struct fsm *f, struct fsm_job *j);
/* What a pending job waits for, as its record says: FSM_HOLD_... Whoever adds a kind of waiting
 * adds a field to the record and a line here. */
uint8_t jobs_holds(const struct record_job *rec);
/* A client may come back and ask for @j, which has not ended, by a key. */
int jobs_note_key(struct fsm *f, struct apply *a, struct fsm_job *j) _must_check_;
/* The caller has taken something from @rec that the pending @j waited for: write it. When nothing
 * is left @j is ready, and the scheduler wakes. No event. */
int jobs_release(struct fsm *f, struct apply *a, struct fsm_job *j, struct record_job *rec,
                 struct overlay_entry *e) _must_check_;
/* The running attempt of @j is lost with its worker: again, failed or cancelled.
 * @why: static text for a job that fails by it; NULL: the usual one. */
int jobs_lose(struct fsm *f, struct apply *a, struct fsm_job *j, const char *why) _must_check_;
/* The attempt of @j goes on, but is another worker's by name. No event. */
int jobs_move(struct fsm *f, struct apply *a, struct fsm_job *j,
              struct fsm_worker *to) _must_check_;
/* The attempt of @j was never begun, and is now. No event. */
int jobs_start_anew(struct fsm *f, struct apply *a, struct fsm_job *j) _must_check_;
/* The attempt that @rec tells of is the first of a schedule's run, ... */
void jobs_began(const struct fsm *f, struct record_job *rec);
/* ... or would have been: no process of it was started. */
void jobs_began_not(const struct fsm *f, struct record_job *rec);
/* A name (worker id) as a string that lives until the next apply. */
const char *jobs_name(struct fsm *f, struct slice s) _must_check_;
/* The record of a job that has ended, to be changed and put back. 0 or negative. */
int jobs_open_ended(struct fsm *f, struct apply *a, uint64_t seq, struct record_job *ret,
                    struct overlay_entry **ret_entry) _must_check_;
int jobs_put_ended(struct fsm *f, const struct record_job *rec,
                   struct overlay_entry *e) _must_check_;
/* The state of a job that is not in memory: 0 with the record, STORE_NOT_FOUND, negative. */
int jobs_read_ended(struct fsm *f, struct apply *a, uint64_t seq,
                    struct record_job *ret) _must_check_;

/* ---- queues.c -------------------- */

/* A copy with a zero behind it. NULL: -ENOMEM. */
char *queues_text(struct slice s) _must_check_;
/* The queue of this name, made if need be. NULL: -ENOMEM. */
struct fsm_queue *queues_of(struct fsm *f, struct slice name) _must_check_;
/* It may have nothing left that it is in memory for. */
void queues_drop_idle(struct fsm *f, struct fsm_queue *q);
/* A job that is new in memory: its queue and line, as its record says. 0 or -ENOMEM. */
int queues_enter(struct fsm *f, struct fsm_job *j, const struct record_job *rec) _must_check_;
void queues_leave(struct fsm *f, struct fsm_job *j);
/* The state of @j is another one. */
void queues_count(struct fsm *f, struct fsm_job *j, Chronos__V1__JobState from,
                  Chronos__V1__JobState to);
void queues_free_all(struct fsm *f);
/* What keeps @q closed at @now_ms, if @more had started than are applied; see fsm_queue_waits(). */
enum fsm_queue_wait queues_open_at(const struct fsm *f, const struct fsm_queue *q, int64_t now_ms,
                                   uint32_t more, int64_t *ret_until_ms);

/* ---- queue_rate.c: @at_ms is less the sum of clock steps -------------------- */

/* How many may start. 0: *ret_again_ms is when the next one may. */
uint64_t queue_rate_left(const struct fsm_queue *q, int64_t at_ms, int64_t *ret_again_ms);
void queue_rate_add(struct fsm_queue *q, int64_t at_ms);
/* The limits are about to become @to: what has started counts for them as well. */
void queue_rate_change(struct fsm_queue *q, const struct fsm_queue_limits *to, int64_t at_ms);

/* ---- queue_record.c -------------------- */

struct fsm_queue_limits queue_limits_of(const struct record_queue *r);
bool queue_limits_ok(const struct fsm_queue_limits *l);
bool queue_limits_any(const struct fsm_queue_limits *l);
/* The record of @q, all zero when there is none. */
int queue_record_open(struct fsm *f, struct apply *a, const struct fsm_queue *q,
                      struct record_queue *ret, struct overlay_entry **ret_entry) _must_check_;
int queue_record_put(struct fsm *f, const struct fsm_queue *q, struct record_queue *rec,
                     struct overlay_entry *e) _must_check_;
/* It has a record now; it has none any more. */
void queue_keep(struct fsm *f, struct fsm_queue *q);
void queue_unkeep(struct fsm *f, struct fsm_queue *q);
/* For fsm_open: 0, ERR_CORRUPT, -ENOMEM. */
int queues_load(struct fsm *f, struct slice name, const struct record_queue *rec) _must_check_;
bool queues_match(const struct fsm *f, struct slice name, const struct record_queue *rec);
/* An attempt of @q starts: its rate remembers. */
int queues_started(struct fsm *f, struct apply *a, struct fsm_queue *q) _must_check_;
/* @job of @q has ended: it gets its number among those that have, when they are counted. */
int queues_ended(struct fsm *f, struct apply *a, struct fsm_queue *q,
                 struct record_job *job) _must_check_;

/* ---- lines.c -------------------- */

/* The pending @j is ready. */
void lines_add(struct fsm *f, struct fsm_job *j);
/* Wherever it is. */
void lines_remove(struct fsm *f, struct fsm_job *j);
/* @by 1: an attempt of @j began; -1: it is over. */
void lines_running(struct fsm *f, struct fsm_job *j, int by);
/* Its limits are others, or the clock was set. */
void lines_refresh_queue(struct fsm *f, struct fsm_queue *q);
/* Moves @g, which has ready jobs, to its lane's groups or to a parked tree of its requirement. */
void lines_move_group(struct fsm *f, struct fsm_group *g, struct order_tree *to);
/* Recount; assertion on difference. Returns how many jobs are ready. */
uint64_t lines_check(const struct fsm *f);

/* ---- requirements.c -------------------- */

/* Puts @j into the group of @l for its wants and refusals. Returns 0 or -ENOMEM. */
int requirements_enter(struct fsm *f, struct fsm_job *j, struct fsm_lane *l) _must_check_;
/* Takes one job out of @g, and frees the group and its requirement if they become unused. */
void requirements_leave(struct fsm *f, struct fsm_group *g);
/* Moves the running job @j to another group, because its refusals have changed. */
int requirements_change(struct fsm *f, struct fsm_job *j) _must_check_;
/* Returns NULL if no job of @l has the requirement @q. */
struct fsm_group *requirements_group(const struct fsm_requirement *q, const struct fsm_lane *l);
/* Must be called when a group has left a parked tree of @q. */
void requirements_group_unparked(struct fsm_requirement *q);
/* Invalidates the matches of all requirements. */
void requirements_workers_changed(struct fsm *f);
void requirements_free_all(struct fsm *f);

/* ---- unique.c -------------------- */

/* Returns the unfinished job that holds the unique key of @rec, or NULL. *ret_refuse is true if
 * @rec asks for an error in that case. */
struct fsm_job *unique_find(const struct fsm *f, const struct record_job *rec, bool *ret_refuse);
/* Makes @j, which is in its queue, a holder of the key of @spec. Returns 0 or -ENOMEM. */
int unique_take(struct fsm *f, struct fsm_job *j, struct slice spec) _must_check_;
void unique_release(struct fsm *f, struct fsm_job *j);

/* ---- admission.c -------------------- */

/* A request to create one job, or one for each worker. */
struct admission {
    struct record_job job; /* the specification, queue and origin of the new jobs */
    bool on_each;
    /* The schedule in f->work if this is one of its runs; otherwise NULL. */
    struct record_schedule *run_of;
    /* The dependencies. If NULL, they are read from the specification. */
    struct after_wants *after;
};

/* Creates the jobs if every rule allows it. @res gets FSM_OK with job_seq and more_jobs, or the
 * reason why nothing was created. Returns 0 or a negative error. */
int admission_create(struct fsm *f, struct apply *a, const struct admission *x,
                     struct fsm_result *res) _must_check_;

/* ---- due.c -------------------- */

/* @rec has come to its state from @from, or was released (@from PENDING): set the instants that its
 * specification asks for, and forget those that are over. */
void due_enter(const struct fsm *f, const struct apply *a, struct record_job *rec,
               Chronos__V1__JobState from);
/* So long from now, as it is kept. */
int64_t due_in(const struct fsm *f, const struct apply *a, int64_t ms);
/* The running attempt of @rec ends because total_timeout is over: say so. */
void due_over(struct record_job *rec);
/* @rec is what @j is now: keep the next instant at which something happens to it. 0 or -ENOMEM. */
int due_follow(struct fsm *f, struct fsm_job *j, const struct record_job *rec) _must_check_;
void due_remove(struct fsm *f, struct fsm_job *j);
/* The clock was set: instants of the calendar come earlier or later. */
void due_step(struct fsm *f, int64_t by_ms);
/* Whether the heap says of @j what @rec does, and is one. */
bool due_matches(const struct fsm *f, const struct fsm_job *j, const struct record_job *rec);

/* ---- tally.c -------------------- */

void tally_begin(struct fsm *f);
/* The row of a queue that is new in memory. NULL: -ENOMEM. */
struct fsm_tally *tally_enter(struct fsm *f, struct slice queue) _must_check_;
void tally_leave(struct fsm *f, struct fsm_tally *t);
/* Since when a ready job is so, as its record says: less the sum of clock steps. */
int64_t tally_ready_ms(const struct record_job *rec);
void tally_add_ready(struct fsm_job *j);
void tally_remove_ready(struct fsm_job *j);
/* All jobs are there: in the order in which they became ready. */
void tally_loaded(struct fsm *f);
/* @event has happened to @j. @rec: as it is now, but its state. */
void tally_moved(struct fsm *f, const struct apply *a, const struct fsm_job *j,
                 const struct record_job *rec, enum job_event event);
/* Recount; assertion on difference. */
void tally_check(const struct fsm *f);

/* ---- retries.c -------------------- */

/* A report ends the attempt of @rec by @event. What becomes of the job: JOB_EVENT_FAIL_RETRY when
 * it is tried again, @rec saying when; JOB_EVENT_FAIL when its time was over. */
enum job_event retries_judge(const struct fsm *f, const struct apply *a, uint64_t seq,
                             const struct item_update *report, struct record_job *rec,
                             enum job_event event);

/* ---- attempts.c -------------------- */

/* The running attempt ends and its job does not: note it in @rec, whose list then lives until the
 * next call. @report: what its worker says; NULL: the worker was lost. */
int attempts_keep(struct fsm *f, const struct apply *a, struct record_job *rec,
                  Chronos__V1__AttemptEnd end, const struct item_update *report) _must_check_;
/* The worker of @j could not start it. *ret_go_on: another one has not tried. */
int attempts_refused(struct fsm *f, struct fsm_job *j, bool *ret_go_on) _must_check_;
/* Who could not start @j, from its record. 0, ERR_CORRUPT, -ENOMEM. */
int attempts_load(struct fsm_job *j, const struct record_job *rec) _must_check_;
bool attempts_match(const struct fsm_job *j, const struct record_job *rec);

/* ---- workers.c -------------------- */

struct fsm_worker *workers_find(const struct fsm *f, struct slice id);
uint64_t workers_id_hash(struct slice id);
/* A worker without record, sorted in. NULL: -ENOMEM. */
struct fsm_worker *workers_new(struct fsm *f, struct slice id) _must_check_;
void workers_remove(struct fsm *f, struct fsm_worker *w);
void workers_free_all(struct fsm *f);
/* Write its record; version and labels are copied from @source, a registration or an old record. */
int workers_put(struct fsm *f, struct apply *a, const struct fsm_worker *w,
                struct slice source) _must_check_;
int workers_open_record(struct fsm *f, struct slice id, struct overlay_entry **ret) _must_check_;

bool workers_is_apart(struct slice id); /* by its name */
/* A lost worker without jobs for those of @w that live on somewhere, while another process gets its
 * id. */
int workers_set_apart(struct fsm *f, struct apply *a, const struct fsm_worker *w,
                      struct fsm_worker **ret) _must_check_;
/* Those that are apart and have nothing left go. */
int workers_sweep(struct fsm *f) _must_check_;
/* Set what follows from its own draining and its node's. */
void workers_refresh_drain(const struct fsm *f, struct fsm_worker *w);
/* Write the record anew, with the facts it has. */
int workers_put_again(struct fsm *f, struct apply *a, const struct fsm_worker *w) _must_check_;

/* Keep what it can do, as a registration or a record tells. 0 or -ENOMEM. */
int workers_set_abilities(struct fsm_worker *w, struct slice abilities) _must_check_;

/* Keep the labels of a registration or a record, both of which have them as field 6. */
int workers_set_labels(struct fsm_worker *w, struct slice source) _must_check_;

/* ---- wants.c -------------------- */

/* Read what a job wants from its specification. 0 or -ENOMEM. */
int wants_load(struct fsm_job *j, struct slice spec) _must_check_;

/* ---- each.c -------------------- */

/* The specifications that one submit stands for; see each_next(). */
struct each {
    struct slice spec;             /* as it was submitted */
    struct fsm_job asks;           /* what it wants, no more */
    const struct fsm_worker *next; /* NULL: nobody fits, or all had their turn */
    size_t count;                  /* workers that fit */
    uint8_t *room;
};

/* 0 or -ENOMEM; then each_end() follows. */
int each_begin(struct fsm *f, struct slice spec, struct each *ret) _must_check_;
/* The one for the next worker, valid until the next call; as it was submitted when nobody fits. */
struct slice each_next(const struct fsm *f, struct each *e);
void each_end(struct each *e);

/* ---- retention.c, retention_state.c -------------------- */

#define RETENTION_LOOK_AGAIN_MS (3600LL * 1000)
#define RETENTION_DIGEST_BYTES 88
/* Append it to what is digested, once there is any of it. */
uint8_t *retention_digest(const struct fsm *f, uint8_t *p);
/* False: there is nothing of it. */
bool retention_encode(const struct retention *t, Chronos__Internal__V1__RetentionState *ret);
/* False: impossible facts. */
bool retention_decode(const Chronos__Internal__V1__StateMeta *m,
                      struct retention *ret) _must_check_;

/* A sum that ends at INT64_MAX. */
int64_t retention_later(int64_t at_ms, int64_t by_ms);
/* The rules of a new cluster. */
void retention_begin(struct fsm *f);
/* No age counts for a day from @now_ms on. */
void retention_unsure(struct fsm *f, int64_t now_ms);
/* What the record of a job needs to tell later: that a key names it, ... */
void retention_note_key(const struct fsm *f, const struct apply *a, struct record_job *rec);
/* ... which run of @s it is, when it is made, ... */
void retention_note_run(const struct fsm *f, struct record_schedule *s, struct record_job *rec);
/* ... and what it counts for from its end on. @j is still in its queue. */
int retention_note_end(struct fsm *f, struct apply *a, const struct fsm_job *j,
                       struct record_job *rec) _must_check_;
/* Takes note of a schedule's retention rules. Returns false if they are invalid. */
bool retention_learn(struct fsm *f, int64_t remove_after_ms, uint64_t runs_max,
                     uint64_t bytes_max) _must_check_;
void retention_learn_queue(struct fsm *f, const struct fsm_queue_limits *l);
bool retention_rules_ok(const struct record_retention *r);
/* Somebody needs the ended job @seq: it stays. Whatever keeps numbers of jobs says so here. */
bool retention_is_needed(const struct fsm *f, uint64_t seq);
/* When the ended job @seq may go: at or before @now_ms, now; INT64_MAX: never by itself. Less the
 * steps of the clock, as are the results of the other functions here. 0, ERR_CORRUPT, negative. */
int retention_due(struct fsm *f, uint64_t seq, const struct record_job *rec, int64_t now_ms,
                  int64_t *ret_due_ms) _must_check_;

/* ---- patience.c -------------------- */

/* @rec is being assigned to @w by @s: fix what silence is borne for it. */
void patience_fix(const struct fsm *f, const struct apply *a, const struct item_assign *s,
                  const struct fsm_worker *w, struct record_job *rec);
/* Its attempt begins only now. */
void patience_renew(const struct fsm *f, const struct apply *a, struct record_job *rec);

/* ---- nodes.c -------------------- */

struct fsm_node *nodes_find(const struct fsm *f, uint64_t id);
/* A node without record, sorted in. NULL: -ENOMEM. */
struct fsm_node *nodes_new(struct fsm *f, uint64_t id) _must_check_;
void nodes_free_all(struct fsm *f);
/* Copies; at most FSM_ADDRESS_BYTES_MAX bytes, none of them zero (nodes_address_ok). */
void nodes_set_peer_address(struct fsm_node *n, struct slice address);
void nodes_set_client_address(struct fsm_node *n, struct slice address);
bool nodes_address_ok(struct slice address);
/* Write its record and say so in the output. */
int nodes_put(struct fsm *f, const struct fsm_node *n) _must_check_;

/* ---- tokens.c -------------------- */

#define TOKENS_KEY 'u' /* of their records: first byte */
bool tokens_record_ok(const struct record_token *rec);
/* Write the record, and have it in memory. 0 or negative. */
int tokens_put(struct fsm *f, const struct record_token *rec) _must_check_;
int tokens_set_access(struct fsm *f, enum fsm_access access) _must_check_;
void tokens_free_all(struct fsm *f);
/* A record for fsm_open: 0, ERR_CORRUPT, -ENOMEM. */
int tokens_load(struct fsm *f, struct slice id, struct slice value) _must_check_;
/* Whether memory has what the record says. */
bool tokens_match(const struct fsm *f, struct slice id, struct slice value);

/* ---- notifiers.c, notices.c -------------------- */

void notifiers_free_all(struct fsm *f);
/* Records whose keys begin with 'o', for fsm_open: 0, ERR_CORRUPT, -ENOMEM. */
int notifiers_load(struct fsm *f, struct slice key, struct slice value) _must_check_;
/* Whether memory has what the record says; whether such a message is awaited; how many are. */
bool notifiers_match(const struct fsm *f, struct slice key, struct slice value);
bool notices_match(const struct fsm *f, struct slice key);
uint64_t notices_count(const struct fsm *f);
/* Something has happened that can be told as one of @events, bits 1 << enum fsm_notice_event; @x
 * says what, but for event, stamp and id. @schedule_rule: NotifyRule of the schedule that it is
 * about; else empty. @before_ms: of one that is broken still, when it failed before; else 0.
 * Whoever is to be told gets the first of @events that he wants to hear of. */
int notices_add(struct fsm *f, struct apply *a, struct record_notice *x, unsigned events,
                struct slice schedule_rule, int64_t before_ms) _must_check_;
/* The job of @rec, which is no schedule's, ends. */
int notices_job_ended(struct fsm *f, struct apply *a, uint64_t seq,
                      const struct record_job *rec) _must_check_;

/* ---- fsm_config.c -------------------- */

/* Unpack a RaftConfig into @arena. 0, ERR_PROTO, ERR_VERSION with a text, -ENOMEM. */
int config_unpack(struct slice bytes, struct arena *arena, Chronos__Internal__V1__RaftConfig **ret,
                  struct errtext *reterr) _must_check_;

/* ---- fsm_apply.c -------------------- */

void apply_begin(struct fsm *f, uint64_t index, uint64_t term);
/* @result: of what was applied in between; it is returned. */
int apply_end(struct fsm *f, const struct apply *a, uint64_t term, int result,
              const struct fsm_output **ret) _must_check_;

/* ---- audit.c -------------------- */

/* For fsm_open: 0, ERR_CORRUPT, errors of the store. */
int audit_load(struct fsm *f, uint64_t removed, uint64_t last) _must_check_;
/* What is applied was asked for by @caller, encoded; empty: by a node. 0 or ERR_PROTO. */
int audit_begin(const struct fsm *f, struct apply *a, struct slice caller) _must_check_;
/* The items of @v have their results: one record, if there is anything to tell. */
int audit_command(struct fsm *f, const struct apply *a, const struct command_view *v) _must_check_;
/* The same of a configuration that begins a change of members. */
int audit_config(struct fsm *f, const struct apply *a) _must_check_;
/* A few of the records go that are too old or too many. */
int audit_purge(struct fsm *f, const struct apply *a) _must_check_;

/* ---- keys.c: idempotency -------------------- */

/* A client's idempotency key, and the queue or schedule that the request is about. */
struct key_name {
    struct slice key; /* empty if the request has none */
    struct slice scope;
    bool is_schedule;
};
/* Returns the name under which the key is stored: with its scope if @scoped and the feature level
 * allows it, otherwise as the client sent it. */
struct slice keys_stored_name(const struct fsm *f, const struct key_name *k, bool scoped,
                              uint8_t out[RECORD_NAME_BYTES_MAX]);
/* @rec->created_at_ms is now; @rec->job_seq is greater than that of every key before. */
int keys_remember(struct fsm *f, const struct apply *a, const struct key_name *k,
                  struct record_key *rec) _must_check_;
/* Looks up the key of a command that creates something. *ret_code is FSM_OK if the key is unused
 * or absent. Otherwise it is FSM_EXISTING or FSM_KEY_CONFLICT, and *ret is the key's record. */
int keys_check(struct fsm *f, struct apply *a, const struct key_name *k, struct slice request_hash,
               struct record_key *ret, enum fsm_code *ret_code) _must_check_;
/* Forget up to @budget keys that have expired, or for which there would be no room if @wanted more
 * were remembered. */
int keys_purge(struct fsm *f, struct apply *a, uint64_t wanted, unsigned budget) _must_check_;

/* ---- schedule_run.c -------------------- */

/* The run @rec of a schedule has ended: what waited for it may start. Nothing when the schedule is
 * gone. */
int schedules_run_ended(struct fsm *f, struct apply *a, const struct record_job *rec,
                        uint64_t job_seq) _must_check_;
/* Admits @x, the retry of a run of the schedule @s, under that schedule's overlap policy
 * (schedule_retry.c). */
int schedules_admit_retry(struct fsm *f, struct apply *a, struct fsm_schedule *s,
                          struct admission *x, bool ignore_overlap,
                          struct fsm_result *res) _must_check_;
/* @rec, the retry of a schedule's run, has finished (schedule_retry.c). */
int schedules_again_ended(struct fsm *f, struct apply *a, const struct record_job *rec,
                          uint64_t job_seq) _must_check_;
/* An attempt of the run @rec has begun (promises.c). */
int schedules_run_began(struct fsm *f, struct apply *a, const struct record_job *rec,
                        uint64_t job_seq) _must_check_;
void promises_free(struct fsm *f);
void schedules_free_all(struct fsm *f);
void schedule_work_done(struct schedule_work *w);
/* Whether there ever was a schedule or a pause of all: else neither is in the digest, so that a
 * state without schedules has the digest it always had. */
bool schedules_ever(const struct fsm *f);

/* ---- for the commands, one file each -------------------- */

/* How long ago @at_ms was, stamped when the clock had been set by @steps_ms in all: what happens to
 * the clock makes nothing older or younger. */
static inline int64_t age_ms(const struct fsm *f, const struct apply *a, int64_t at_ms,
                             int64_t steps_ms) {
    return (a->now_ms - f->clock_steps_ms) - (at_ms - steps_ms);
}

/* How much of @s fits into @max bytes without cutting a character of UTF-8. */
static inline size_t utf8_cut(struct slice s, size_t max) {
    size_t n = s.len;

    if (n <= max)
        return n;
    n = max;
    for (int i = 0; i < 3 && n > 0 && (s.data[n] & 0xc0) == 0x80; i++)
        n--;
    return n;
}

/* A text without zero bytes, at most @max long: what reads it back takes them for its end. */
static inline struct slice text_cut(struct slice s, size_t max) {
    const void *zero = s.len > 0 ? memchr(s.data, 0, s.len) : NULL;

    if (zero)
        s.len = (size_t) ((const uint8_t *) zero - s.data);
    return slice_of(s.data, utf8_cut(s, max));
}

/* Returns true if the caller's unique and idempotency keys apply only within one queue. */
static inline bool keys_are_scoped(const struct fsm *f, const struct apply *a) {
    return a->caller.scoped && f->feature_level >= FSM_ADMISSION_LEVEL;
}

/* Nothing changed, and why: static text. */
static inline void refuse(struct fsm_result *res, const char *reason) {
    ASSERT(reason);
    res->code = FSM_REFUSED;
    res->reason = reason;
}
