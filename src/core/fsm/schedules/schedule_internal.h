/* Declarations that are private to schedules/.
 *
 * One schedule is modified at a time. It is loaded from its record into f->work, changed, and
 * stored. If one of its runs finishes in the meantime (because a pending run is cancelled), the
 * change is made in f->work, so that no decision uses the outdated record.
 *
 * Invariants between commands: open_runs lists exactly the unfinished jobs of the schedule and
 * their retries. A tick is buffered only while a run is open, unless it is a requested tick that a
 * pause holds. Every open run other than the first was allowed to overlap. Thread: the loop. */
#pragma once

#include "core/fsm/fsm_state.h"
#include "core/fsm/jobs/jobs_shared.h"
#include "core/fsm/schedules/schedules_shared.h"
#include "core/fsm/schedules/schedule_follow_internal.h"
#include "lib/schedule/health.h"

#define REASON(x) CHRONOS__V1__TICK_REASON__TICK_REASON_##x
#define OVERLAP(x) CHRONOS__V1__OVERLAP_POLICY__OVERLAP_POLICY_##x
#define OVERLAP_LAST OVERLAP(REPLACE_WAITING)
/* This reason and all later ones explain why a tick did not run. */
#define REASON_NOT_RUN_FIRST REASON(WINDOW)

struct workflow;

struct schedule_wait {
    int64_t tick_s;
    uint64_t trigger; /* as in TickRecord */
    uint64_t ordinal;
    uint64_t lost_after_job; /* as in BufferedTick */
    int32_t cause;           /* Chronos__V1__TickReason, as it was proposed */
    bool keyed, extended;    /* as in BufferedTick, like the next three */
    bool requested, despite_pause;
    int64_t despite_global_ms;
};

/* A range of consecutive ticks that have all created a job, or will create one. */
struct schedule_ran {
    int64_t first_s, last_s;
};
#define SCHEDULE_RAN_MAX 8

/* The open jobs of the schedule that is being modified, counted by worker (schedule_hosts.c). */
struct schedule_hosts {
    struct bytesmap open; /* worker id, borrowed from a job -> count */
    size_t counted;       /* this many elements of schedule_work.open are included */
    bool unpinned;        /* one of those jobs may run on more than one worker */
};

/* The schedule that is being modified. */
struct schedule_work {
    struct fsm_schedule *view;        /* NULL if no schedule is loaded */
    struct fsm_schedule deleted_view; /* the view of a deleted schedule, which is in no list */
    struct overlay_entry *entry;
    struct record_schedule rec; /* slices into the entry, the command or the arena */
    uint64_t trigger;           /* TickRecord.trigger of the tick that is being decided */
    bool rerun;                 /* the tick that is being decided is a rerun (schedule_rerun.c) */
    bool lost;                  /* the tick that is being decided or started is a lost tick */
    bool requested;             /* that tick is a requested tick (schedule_requested.c) */
    bool replacing;             /* the overlap policy is cancelling the open runs */
    bool reissuing;             /* the job being cancelled has a successor (schedule_reissue.c) */
    struct slice once;          /* overrides rec.job for the run being started, unless empty */
    struct slice params;        /* overrides rec.params for that run, unless empty */
    const struct workflow *rerun_steps; /* overrides the steps of that run, unless NULL */
    uint64_t *open;                     /* owned and reused, as are waits and packed */
    size_t open_count, open_cap;
    struct schedule_hosts hosts;
    struct schedule_wait *waits;
    size_t waits_count, waits_cap;
    struct schedule_ran ran[SCHEDULE_RAN_MAX]; /* ascending */
    size_t ran_count;
    struct buf packed;
    uint8_t ran_packed[2 * SCHEDULE_RAN_MAX * 10];
};

/* Returns the job specification of the run that @w is about to start. */
static inline struct slice schedule_job_spec(const struct schedule_work *w) {
    return w->once.len > 0 ? w->once : w->rec.job;
}

/* Returns the encoded RunParams of that run. A rerun never takes the current defaults. */
static inline struct slice schedule_params(const struct schedule_work *w) {
    return w->params.len > 0 || w->rerun_steps ? w->params : w->rec.params;
}

/* The earliest pending run deadline of one schedule (deadlines.c). */
struct deadline_due {
    struct order_node node; /* at: the deadline minus the sum of clock steps; tie: schedule seq */
};

struct deadlines {
    struct u64map by_seq; /* schedule seq -> struct deadline_due, owned */
    struct order_tree due;
};

struct deleted_set {
    struct u64map by_seq; /* seq -> struct fsm_deleted, owned */
    struct order_tree by_age, by_name;
};

/* The in-memory state of all schedules, except for the map by number in struct fsm. */
struct schedule_set {
    struct fsm_schedule *first, *last;
    struct schedule_slab *slabs; /* owned */
    struct fsm_schedule *unused; /* linked by next */
    struct follow follow;        /* the dependencies between schedules */
    struct deadlines deadlines;  /* the deadlines that have not been evaluated yet */
    struct deleted_set deleted;  /* the schedules that can be restored */
    struct u64map unwell;        /* seq -> struct fsm_schedule; see schedule_health.c */
    struct u64map troubled;      /* the subset of unwell that is failing or late */
    struct u64map at_boot;       /* seq -> struct fsm_schedule, for @reboot schedules */
    struct u64map by_host;       /* the same for the schedules that their hosts start */
    struct u64map deferred;      /* those whose boot or requested ticks wait for a pause */
    struct u64map mixed;         /* seq -> struct fsm_schedule, for those with a mixed step */
    /* The number of schedules with each value of fsm_schedule.counted. */
    uint64_t health_counts[UINT8_MAX + 1];
};

/* Reads the next @count numbers of a packed field. Returns 0, WIRE_END or ERR_PROTO. */
static inline int numbers_next(struct wire_reader *r, uint64_t *ret, size_t count) {
    for (size_t i = 0; i < count; i++) {
        int rc = wire_next_varint(r, &ret[i]);

        if (rc != 0)
            return i == 0 ? rc : ERR_PROTO;
    }
    return 0;
}

/* ---- schedules.c: memory -------------------- */

/* Allocates f->schedule_set and f->work. Returns 0 or -ENOMEM. */
int schedules_init(struct fsm *f) _must_check_;
void schedules_free_all(struct fsm *f);
void schedule_work_done(struct schedule_work *w);
void deadlines_free(struct fsm *f);
/* Adds a schedule to the list without writing a record. Returns NULL if out of memory. */
struct fsm_schedule *schedules_new(struct fsm *f, uint64_t seq) _must_check_;
void schedules_remove(struct fsm *f, struct fsm_schedule *s);
/* Sets the slot limit of @s. If it has changed, the planner examines the waiting jobs again. */
void schedules_set_slot_limit(struct fsm *f, struct fsm_schedule *s,
                              const struct record_schedule *rec);
bool schedules_name_ok(struct slice name);
/* Finds a schedule by name. Returns 0, STORE_NOT_FOUND or a negative error. */
int schedules_find(struct fsm *f, struct slice name, struct fsm_schedule **ret,
                   struct errtext *err) _must_check_;
/* Updates the in-memory view @s from the record @rec. */
void schedules_view(struct fsm_schedule *s, const struct record_schedule *rec, size_t open_count,
                    const struct schedule_wait *waits, size_t waits_count);
/* Updates the sets in struct schedule_set after the view @s has changed. Returns 0 or -ENOMEM. */
int schedules_list(struct fsm *f, struct fsm_schedule *s) _must_check_;
/* schedules_walk() calls `each` for at most `max` schedules in @set for which `wanted` returns
 * true, in the order of their numbers. The schedule is loaded into f->work first, and `each` must
 * store it if it changes anything. */
struct schedules_walk {
    bool (*wanted)(const struct fsm_schedule *s, const void *arg);
    int (*each)(struct fsm *f, struct apply *a, const void *arg);
    const void *arg;
    size_t max;
};
int schedules_walk(struct fsm *f, struct apply *a, const struct u64map *set,
                   const struct schedules_walk *w) _must_check_;
int schedules_emit(struct fsm *f, struct fsm_schedule_event event) _must_check_;
/* Returns true if @cause is a manual run, which is exempt from pauses and max_runs. */
bool schedules_by_hand(int32_t cause);

/* ---- schedule_work.c: loading and storing a record -------------------- */

/* Loads the record of @s into f->work, including its lists, and clears an expired pause. Returns 0
 * or a negative error. */
int schedule_load(struct fsm *f, struct apply *a, struct fsm_schedule *s) _must_check_;
/* Does the same for the schedule @seq, which may be a deleted one. The jobs of a schedule use this
 * to keep its record current. Returns 0, STORE_NOT_FOUND or a negative error. */
int schedule_load_any(struct fsm *f, struct apply *a, uint64_t seq) _must_check_;
/* Does the same for @s with the encoded record @bytes, without setting f->work->entry. */
int schedule_load_bytes(struct fsm *f, struct apply *a, struct fsm_schedule *s,
                        struct slice bytes) _must_check_;
/* Initializes f->work with an empty record for the new schedule @s. */
int schedule_load_new(struct fsm *f, struct fsm_schedule *s) _must_check_;
/* Writes the record in f->work, updates the view and emits the event @change. f->work can then be
 * used for another schedule. Returns 0 or a negative error. */
int schedule_store(struct fsm *f, struct apply *a, enum fsm_schedule_change change) _must_check_;
/* Decodes the packed @open_runs, and the buffered ticks of the encoded record @bytes, into @w.
 * Returns false if they are malformed or exceed their limits. *ret_r is 0 or -ENOMEM. */
bool schedule_read_lists(struct schedule_work *w, struct slice open_runs, struct slice bytes,
                         int *ret_r) _must_check_;
/* Decodes a stored ScheduleSpec. If it is malformed, all fields are unset. */
struct record_schedule_spec schedule_spec_of(struct slice spec);
int schedule_add_open(struct schedule_work *w, uint64_t job_seq) _must_check_;
int schedule_add_wait(struct schedule_work *w, struct schedule_wait wait) _must_check_;

/* ---- deleted.c -------------------- */

#define DELETED_KEY 'D' /* first byte of the key of a deleted schedule */

struct slice deleted_key(uint64_t seq, uint8_t out[RECORD_SCHEDULE_KEY_BYTES]);
/* These are the functions of struct record_kind. */
int deleted_load(struct fsm *f, struct slice key, struct slice value) _must_check_;
bool deleted_match(const struct fsm *f, struct slice key, struct slice value);
void deleted_free(struct fsm *f);
/* Returns true if f->work can be restored after a deletion. */
bool deleted_is_kept(const struct fsm *f);
/* Stores f->work as a deleted schedule, and purges an older one if there are too many. */
int deleted_keep(struct fsm *f, struct apply *a, bool pruned) _must_check_;
/* Loads the deleted schedule with the number of the new @view into f->work, as an existing one. */
int deleted_take(struct fsm *f, struct apply *a, struct fsm_schedule *view) _must_check_;

/* ---- schedule_ran.c: the ticks of f->work that created a job -------------------- */

/* Decodes the packed ranges of a record into @w. Returns false if they are malformed. */
bool ran_read(struct schedule_work *w, struct slice packed) _must_check_;
/* Encodes the ranges into w->rec.ran_s. */
void ran_pack(struct schedule_work *w);
bool ran_has(const struct schedule_work *w, int64_t tick_s);
/* Marks @tick_s as run. @before_s is the preceding tick, or -1 if that is unknown. */
void ran_add(struct schedule_work *w, int64_t before_s, int64_t tick_s);
/* Unmarks @tick_s, because it will not run after all. */
void ran_remove(struct schedule_work *w, int64_t tick_s);

/* ---- schedule_history.c: the history lines of f->work -------------------- */

struct outcome {
    int64_t tick_s;
    int64_t last_tick_s;
    uint64_t trigger; /* as in TickRecord */
    uint64_t count;
    int32_t cause;
    int32_t reason;
    bool fired;
    bool waiting;
    uint64_t job_seq;
    struct slice after;       /* name of the upstream schedule; see schedule_follow_internal.h */
    bool apart;               /* do not merge it into the previous history line */
    uint32_t skipped_workers; /* see struct each_survey */
    uint32_t lost_workers, drained_workers;
    struct slice skipped_worker_ids, lost_worker_ids, drained_worker_ids;
    struct slice started_by; /* history_add() sets it */
    uint64_t starter_id;     /* likewise */
    bool by_host;            /* the schedule's host has decided it, or is drained */
    bool quiet;              /* as in RecordHostTicksItem */
    bool drained;            /* as in TickRecord */
    bool awaited_approval;   /* as in TickRecord */
    int64_t host_run;        /* as in TickRecord */
    uint64_t replaces;       /* the ordinal of the line to overwrite, or 0 to add a line */
};

/* Returns the reason under which @o is recorded and reported. It is UNRECORDED if the ticks do not
 * run here, but the first was due before a restore: the earlier cluster may have run them. The
 * schedule's health still follows o->reason, because they may also not have run at all. */
int32_t history_reason(const struct fsm *f, const struct apply *a, const struct outcome *o);
/* Adds @o to the history, as a new line or merged into the newest one. @ret_ordinal may be NULL. */
int history_add(struct fsm *f, struct apply *a, const struct outcome *o,
                uint64_t *ret_ordinal) _must_check_;
/* Records the final outcome of a buffered tick in its line @ordinal. If that line is no longer
 * stored, adds a new one. */
int history_complete(struct fsm *f, struct apply *a, uint64_t ordinal,
                     const struct outcome *o) _must_check_;
/* Withdraws the outcomes of the ticks after @now_s that did not run, and marks those that ran in
 * f->work. *ret_s is the time up to which all ticks still have an outcome. */
int history_rewind(struct fsm *f, struct apply *a, int64_t now_s, int64_t *ret_s) _must_check_;
/* Withdraws the ticks after @after_s that f->work skipped because the upstream schedule @name did
 * not run them. */
int history_unfollow(struct fsm *f, struct apply *a, struct slice name,
                     int64_t after_s) _must_check_;
/* Reads the caller in the line @ordinal, which is empty if that line is no longer stored. */
int history_caller(struct fsm *f, struct apply *a, uint64_t ordinal, struct slice *ret,
                   uint64_t *ret_id) _must_check_;
/* Stores the deadline outcomes @promises in the line @ordinal, if that line is still stored. */
int history_note(struct fsm *f, struct apply *a, uint64_t ordinal, unsigned promises) _must_check_;
/* Reads the line that decided the tick @tick_s and @trigger of the schedule @s: the newest one that
 * ran it, or else the newest one that covers it. The strings are not set in *ret. Returns 0,
 * STORE_NOT_FOUND or a negative error. */
int history_find(struct fsm *f, struct apply *a, const struct record_schedule *s, int64_t tick_s,
                 uint64_t trigger, struct record_tick *ret, uint64_t *ret_ordinal) _must_check_;
/* Notes in the line @ordinal of f->work that the host has run or held its tick, as @o says. */
int history_note_host_run(struct fsm *f, struct apply *a, uint64_t ordinal,
                          const struct outcome *o) _must_check_;
/* Takes the tick @tick_s out of the line @ordinal, which has recorded it as not run, or with a job
 * that never ran. @following_s is the next tick. Returns 1 if the line has no other tick and must
 * be replaced, 0 if not, or a negative error. */
int history_retract(struct fsm *f, struct apply *a, uint64_t ordinal, int64_t tick_s,
                    int64_t following_s) _must_check_;
/* Makes the line of the job @old_seq name @new_seq, if that line is still stored. */
int history_replace_job(struct fsm *f, struct apply *a, uint64_t old_seq,
                        uint64_t new_seq) _must_check_;
/* Sets `rerun` in the line @ordinal of f->work. */
int history_mark_rerun(struct fsm *f, struct apply *a, uint64_t ordinal) _must_check_;
/* Stores the job that determined the outcome of the run @end in its line, if that line is still
 * stored. This is needed only for a run with several jobs that did not complete. */
int history_note_end(struct fsm *f, struct apply *a, const struct run_end *end) _must_check_;
/* Sets *ret to true if the run whose first job is @first skipped a busy worker. Sets it to false if
 * the run's line is no longer stored. */
int history_skipped_workers(struct fsm *f, struct apply *a, uint64_t first, bool *ret) _must_check_;
int history_drop_all(struct fsm *f, struct apply *a) _must_check_;

/* ---- schedule_each.c: ticks of f->work that create several jobs -------------------- */

/* Records that the @count jobs starting at @first form the run of one tick. */
int each_add(struct fsm *f, uint64_t first, uint64_t count) _must_check_;
/* Notes whether the run of @o has omitted a drained or lost worker, and reports the first such run.
 */
int each_run_started(struct fsm *f, struct apply *a, const struct outcome *o) _must_check_;
/* Returns the last job of the open run with the job @seq, or 0 if the run can no longer succeed. */
uint64_t each_last_job(const struct record_schedule *rec, uint64_t seq);
/* Returns true if a run has a failed step and an open approval, and no newer run has completed. */
bool each_failed_beside_approval(const struct fsm *f);
/* Records that the job @job_seq of f->work has finished, and describes its run in @ret. */
int each_job_ended(struct fsm *f, const struct record_job *rec, uint64_t job_seq,
                   struct run_end *ret) _must_check_;
/* Updates ScheduleRecord.failing_workers after @rec, a job of f->work or a retry, has finished. */
int each_note_worker(struct fsm *f, const struct record_job *rec) _must_check_;
/* Returns true if @job_seq belongs to an unfinished run of @rec that has several jobs. */
bool each_is_open(const struct record_schedule *rec, uint64_t job_seq);
/* Records that the retry of @job_seq has completed while other jobs of its run are unfinished. */
int each_mended(struct fsm *f, uint64_t job_seq) _must_check_;
/* Reports the open failures in the unfinished runs of f->work, which is being deleted. */
int each_report_failures(struct fsm *f, struct apply *a) _must_check_;
bool each_record_ok(const struct record_schedule *rec);
bool each_ended_ok(const struct record_schedule *rec);
/* Returns the earliest start time among the finished jobs of the open run @first, or 0 if none of
 * them had started. */
int64_t each_began_ms(const struct fsm *f, uint64_t first);

/* ---- schedule_hosts.c: the overlap policy of f->work for each worker -------------------- */

struct host_plan {
    bool applies; /* if false, the policy applies to the whole tick, and the rest is not set */
    struct each_overlap overlap;
    struct each_survey survey;
};

/* Evaluates the overlap policy for a new run. @was_buffered is true if its tick has been waiting as
 * a whole. Returns 0 or -ENOMEM. */
int hosts_plan(struct fsm *f, bool was_buffered, struct host_plan *ret) _must_check_;
/* Discards w->hosts. Call this whenever w->open changes, except when a job is appended. */
void hosts_reset(struct schedule_work *w);

/* ---- schedule_health.c: the health of f->work -------------------- */

enum health_kind {
    HEALTH_FAILED,       /* a run failed; the first failure marks the schedule as failing */
    HEALTH_FIXED,        /* a run completed, so the schedule has recovered */
    HEALTH_ENDED,        /* a run completed or was cancelled, and the health is unchanged */
    HEALTH_RETRIED,      /* a retry has finished, or an open failure was closed */
    HEALTH_MISSED,       /* ticks that should have run did not */
    HEALTH_LATE,         /* a run missed its start or finish deadline */
    HEALTH_LONG,         /* a run is taking too long */
    HEALTH_WITHDRAWN,    /* missed ticks lie in the future again, because the clock was ahead */
    HEALTH_NO_SUCCESS,   /* several due ticks have passed without a success (schedule_backstop.c) */
    HEALTH_INCOMPLETE,   /* a run has omitted a drained or lost worker, unlike the previous one */
    HEALTH_STALL,        /* a stall has begun, changed or ended, or has lasted for another tick */
    HEALTH_ACKNOWLEDGED, /* a user has acknowledged the consecutive failures */
};

enum health_report { REPORT_NONE, REPORT_PENDING, REPORT_SENT }; /* ScheduleRecord.report */

struct health_change {
    enum health_kind kind;
    const struct fsm_run *run;  /* the finished or late run; NULL for MISSED, WITHDRAWN and STALL */
    const struct outcome *tick; /* for MISSED and WITHDRAWN: the ticks concerned */
    unsigned broken;            /* for LATE and LONG: the deadlines that were just missed */
    int64_t at_ms, before_ms;   /* for reminders: this failure or tick, and the previous one or 0 */
    int32_t single_run;         /* the notification event that is about this run alone, or 0 */
    bool is_repeated; /* it is one more missed deadline; notices_health() sets this field */
    /* The new health. f->work->rec still has the old values. */
    uint64_t failures; /* consecutive failures */
    int64_t broken_since_ms;
    uint64_t missed;
    Chronos__V1__HealthReason stall;
};

/* Returns a change of @kind that keeps the health of f->work. */
struct health_change health_unchanged(const struct fsm *f, enum health_kind kind);
/* Changes the health of f->work. Every change goes through this function exactly once, in log
 * order. The record's last_line must already be that of c->run. */
int schedule_health_set(struct fsm *f, struct apply *a, const struct health_change *c) _must_check_;
/* Stores the newest failed run of f->work in *ret, ignoring the newest @skip runs. Returns false if
 * there is none. */
bool health_last_failed(const struct fsm *f, size_t skip, struct fsm_run *ret);
/* Queues the notifications for @c (notices_schedule.c). f->work->rec must still have the old
 * health. */
int notices_health(struct fsm *f, struct apply *a, const struct health_change *c) _must_check_;
/* Copies the rule of f->work to its job @rec if it applies. Returns true if @rec has a rule. */
bool notices_copy_rule(const struct fsm *f, struct record_job *rec);
/* Reports the current failure of f->work if that is still pending and its rule now asks for it. */
int notices_unreported(struct fsm *f, struct apply *a) _must_check_;
/* Updates the health of f->work after the job @rec has finished one of its runs. */
int health_run_ended(struct fsm *f, struct apply *a, const struct record_job *rec,
                     struct run_end *end) _must_check_;
/* Updates the health after @rec, a retry of a job of f->work, has completed. *ret_run_completed is
 * true if that completes a finished run. */
int health_retry_completed(struct fsm *f, struct apply *a, const struct record_job *rec,
                           uint64_t job_seq, bool *ret_run_completed) _must_check_;
/* Counts the job @rec of f->work, which has just finished, if it has failed with its own values. */
void health_open_failure(struct fsm *f, const struct record_job *rec);
/* Reports the recovery, now or when it is complete, after a failure was closed without a result. */
int health_report_closed(struct fsm *f, struct apply *a) _must_check_;
/* Reports the end of the retry @rec if it is news that the schedule's state does not reflect. */
int health_report_retry(struct fsm *f, struct apply *a, const struct record_job *rec,
                        uint64_t job_seq) _must_check_;
/* Returns the state of the run of @rec that has the job @job_seq, or S_NONE if that run is not
 * among the newest finished ones. */
Chronos__V1__JobState health_run_state(const struct record_schedule *rec, uint64_t job_seq);
/* Updates the health of f->work for ticks that did not run. */
int health_not_run(struct fsm *f, struct apply *a, const struct outcome *o) _must_check_;
/* Reduces the count of missed ticks when the outcome in @line is withdrawn. */
int health_withdraw(struct fsm *f, struct apply *a, const struct record_tick *line,
                    const struct outcome *o) _must_check_;
/* See fsm_schedule_usual_ms(). */
int64_t health_usual_ms(const struct record_schedule *rec);
/* Returns the number of the newest stored runs that were all cancelled, and not skipped. */
size_t health_cancelled_runs(const struct record_schedule *rec);
/* Returns true if a stored run that is newer than the job @first_job has completed. */
bool health_has_newer_success(const struct record_schedule *rec, uint64_t first_job);
/* Returns when the newest stored run that completed did so, or 0. */
int64_t health_stored_success_ms(const struct record_schedule *rec);
/* Returns the duration of the longest stored run that completed, or 0. */
int64_t health_longest_ms(const struct record_schedule *rec);
/* Returns true if the TickReason @reason means that a tick was missed. */
bool health_is_missed(int32_t reason);
/* Sets the health fields of @s from its record. */
void health_view(struct fsm_schedule *s, const struct record_schedule *rec);
bool health_record_ok(const struct record_schedule *rec);

/* ---- deadlines.c: the deadlines of the runs of f->work -------------------- */

/* Returns the deadline outcomes for ticks that should have run but did not, or 0 if there are
 * none. */
unsigned deadlines_not_run(const struct fsm *f, const struct outcome *o);
/* Starts tracking the deadlines of a tick that runs or is buffered. @ordinal is its history line.
 * @waited_in is the line that it had while it was buffered, or 0 if it was not. */
int deadlines_open(struct fsm *f, struct apply *a, const struct outcome *o, uint64_t ordinal,
                   uint64_t waited_in) _must_check_;
/* Stops tracking a buffered tick that will not run. */
int deadlines_dropped(struct fsm *f, struct apply *a, uint64_t ordinal) _must_check_;
/* Passes the deadlines of the run whose only job is @old_seq to the job @new_seq. */
int deadlines_replace_job(struct fsm *f, struct apply *a, uint64_t old_seq,
                          uint64_t new_seq) _must_check_;
/* Evaluates the remaining deadlines of a finished run, and stores the outcomes in @end. */
int deadlines_run_ended(struct fsm *f, struct apply *a, struct run_end *end) _must_check_;
/* Adds @by_ms, which may be negative, to the duration that the run of the job @job_seq may take. */
int deadlines_extend(struct fsm *f, struct apply *a, uint64_t job_seq, int64_t by_ms) _must_check_;
bool deadlines_record_ok(const struct record_schedule *rec);
/* Returns the DEADLINE_BROKEN bits of all unfinished runs in @packed. */
unsigned deadlines_broken(struct slice packed);
/* Updates the timer of the schedule @rec, which covers its deadlines and its stall check. Returns 0
 * or -ENOMEM. */
int deadlines_follow(struct fsm *f, const struct record_schedule *rec) _must_check_;
bool deadlines_match(const struct fsm *f, const struct record_schedule *rec);
void deadlines_forget(struct fsm *f, uint64_t seq);

/* ---- schedule_stall.c: due runs of f->work that do not succeed -------------------- */

/* Notes a tick that has been added to the history. */
int stall_tick_decided(struct fsm *f, struct apply *a, const struct outcome *o) _must_check_;
/* Notes a finished run, or one that a manual retry has completed. Returns the new stall reason. */
Chronos__V1__HealthReason stall_run_ended(struct fsm *f, const struct apply *a,
                                          const struct fsm_run *run, bool is_retry);
int stall_alarm_changed(struct fsm *f, struct apply *a) _must_check_;
int stall_ticks_withdrawn(struct fsm *f, struct apply *a) _must_check_;
/* Notes that @tick_s is due in an upstream schedule. */
int stall_tick_announced(struct fsm *f, struct apply *a, int64_t tick_s) _must_check_;
/* Notes that an upstream schedule is failing and has no ticks to pass on. */
int stall_upstream_blocked(struct fsm *f, struct apply *a) _must_check_;
/* Notes that the tick @o is skipped because of the upstream schedule @by. */
int stall_tick_held_up(struct fsm *f, struct apply *a, const struct outcome *o,
                       uint64_t by) _must_check_;
/* Notes that ticks of the @upstreams, a bit mask, were not shared by the other upstream schedules.
 */
int stall_ticks_unshared(struct fsm *f, struct apply *a, uint32_t upstreams) _must_check_;
/* Ends the expectation, and starts a new one if runs are still open or waiting. */
void stall_restart(struct fsm *f, const struct apply *a);
/* Checks the expectation if that is due, and sets the time of the next check. */
int stall_review(struct fsm *f, struct apply *a) _must_check_;

/* Returns true if a tick with the outcome @o was due, as opposed to paused or withdrawn. */
bool stall_tick_was_due(const struct outcome *o);
/* Returns how long a run of @rec may normally take. Its deadlines for finishing count only if
 * @is_working is true. */
int64_t stall_normal_run_ms(const struct record_schedule *rec, bool is_working);

/* ---- schedule_backstop.c: due ticks of f->work without a success -------------------- */

/* Returns true if @rec has had no success for several due ticks. */
bool backstop_is_reached(const struct record_schedule *rec);
/* Counts a tick that has been added to the history. */
int backstop_tick_decided(struct fsm *f, struct apply *a, const struct outcome *o) _must_check_;
/* Counts the tick @o, which is skipped because of the upstream schedule @by. */
int backstop_tick_held_up(struct fsm *f, struct apply *a, const struct outcome *o,
                          uint64_t by) _must_check_;
/* Returns true if no run of @rec has ever succeeded. Its guard may always be false, so a skipped
 * run must end the problems that are only about runs that did not happen. */
bool backstop_expects_no_success(const struct record_schedule *rec);
/* Sets *ret to true if the oldest open run seems to hang. It has then probably caused the skip of a
 * later run, with its lock or through a guard that looks for its process. */
int backstop_find_hanging_run(struct fsm *f, struct apply *a, bool *ret) _must_check_;
/* These note that a run has completed, was skipped, or was cancelled. @is_blocked is the result of
 * backstop_find_hanging_run(). */
void backstop_run_completed(struct fsm *f, int64_t ended_ms);
int backstop_run_skipped(struct fsm *f, struct apply *a, int64_t ended_ms,
                         bool is_blocked) _must_check_;
int backstop_run_cancelled(struct fsm *f, struct apply *a) _must_check_;

/* ---- schedule_approval.c: runs of f->work that wait for a decision -------------------- */

/* Returns true if the oldest open run has an open approval step, and can still succeed. */
bool schedule_awaits_approval(const struct fsm *f);
/* Returns 1 if the tick may replace the open runs, because they only wait for approvals and are not
 * newer. Otherwise returns 0 or a negative error. */
int schedule_may_replace(struct fsm *f, struct apply *a, int64_t tick_s,
                         int32_t cause) _must_check_;
/* Handles the end of the job @rec if it is an approval step that had opened. */
int schedule_approval_closed(struct fsm *f, struct apply *a, const struct record_job *rec,
                             uint64_t job_seq) _must_check_;
/* Sets waited_ms in @run, which has just finished. Returns 0 or a negative error. */
int schedule_approval_waited(struct fsm *f, struct apply *a, struct fsm_run *run) _must_check_;

/* ---- completed_ticks.c: the ticks of f->work whose periods are covered -------------------- */

/* Sets last_completed_s and covers in @job, the template for the run of the tick @o. @plan is NULL
 * unless the overlap policy applies to each worker. Returns 0 or a negative error. */
int completed_ticks_begin(struct fsm *f, const struct apply *a, const struct outcome *o,
                          const struct host_plan *plan, struct record_job *job) _must_check_;
/* Returns the newest completed tick, or 0 if there is none. */
int64_t completed_ticks_newest_s(const struct fsm *f);
/* Records the tick of a run that its job, or the manual retry, @rec has completed. */
int completed_ticks_add(struct fsm *f, const struct record_job *rec) _must_check_;

/* ---- schedule_run.c: deciding the ticks of f->work -------------------- */

/* Decides whether a tick that is eligible to run is started, buffered or skipped. */
int schedule_decide(struct fsm *f, struct apply *a, int64_t tick_s, uint64_t trigger, int32_t cause,
                    bool ignore_overlap) _must_check_;
/* Like schedule_decide() for a backfilled tick, which waits for its turn under every overlap policy
 * unless @ignore_overlap is true. Below FSM_REQUESTED_LEVEL, this is only for lost ticks. */
int schedule_decide_backfill(struct fsm *f, struct apply *a, int64_t tick_s,
                             bool ignore_overlap) _must_check_;
/* Returns true if a job of the loaded schedule is pending. */
bool schedule_has_pending_job(const struct fsm *f);
/* Creates the job of the tick @o, which its host has started. Sets o->job_seq, unless the schedule
 * has too many open runs. */
int schedule_record_start(struct fsm *f, struct apply *a, struct outcome *o) _must_check_;
/* Creates another job for the tick of the open job @old, from the current definition. *ret_seq is
 * 0 if the schedule has too many open runs. */
int schedule_create_again(struct fsm *f, struct apply *a, const struct record_job *old,
                          uint64_t *ret_seq) _must_check_;
/* Starts the buffered ticks that may run now. */
int schedule_settle(struct fsm *f, struct apply *a) _must_check_;
/* Drops all buffered ticks, and records them as not run for @reason. */
int schedule_drop_waits(struct fsm *f, struct apply *a, int32_t reason) _must_check_;
/* Drops the buffered ticks that are requested, and records them as cancelled. */
int schedule_cancel_requested(struct fsm *f, struct apply *a) _must_check_;
/* Drops the buffered ticks that belong to the times of a replaced definition. */
int schedule_drop_outdated_waits(struct fsm *f, struct apply *a) _must_check_;
/* Asks all open runs to stop. If @kill is true, they are killed at once. Otherwise the steps with
 * run_if_cancelled are left to run. */
int schedule_cancel_runs(struct fsm *f, struct apply *a, bool kill) _must_check_;
/* Returns true if the schedule, all schedules or all work were paused at @at_ms. */
bool schedule_paused_at(const struct fsm *f, const struct record_schedule *rec, int64_t at_ms);

int schedule_remove_open(struct schedule_work *w, struct apply *a, uint64_t job_seq) _must_check_;

/* ---- schedule_requested.c: the order of the buffered ticks of f->work -------------------- */

bool requested_wait(const struct fsm *f, const struct schedule_wait *wait);
size_t requested_waits_count(const struct fsm *f);
/* Returns true if a tick with @cause is requested because the schedule catches up on all ticks. */
bool requested_catch_up(const struct fsm *f, int32_t cause);
/* Returns 1 if the tick that is being decided for @cause certainly follows a backfilled run, 0 if
 * it does not or could also follow a late one, or a negative error. */
int requested_follows_backfill(struct fsm *f, int32_t cause) _must_check_;
bool requested_run_is_open(const struct schedule_work *w);
/* Returns true if the requested tick @tick_s is waiting, or is the newest run and still open. */
bool requested_is_unfinished(const struct fsm *f, int64_t tick_s);
/* Returns true if regular ticks run after the older requested ticks. */
bool requested_keeps_time_order(const struct schedule_work *w);
/* Exempts @wait from the pauses that are in force at @now_ms. */
void requested_exempt(const struct fsm *f, int64_t now_ms, struct schedule_wait *wait);
/* Makes the schedule's own pause hold all its requested ticks. Returns true if one was exempt. */
bool requested_end_exemptions(struct schedule_work *w);
/* Call this before the loaded schedule is paused. If the pause interrupts the requested ticks of an
 * upstream schedule, or is caused by a failure, it will hold the requested ticks that arrive during
 * it. Returns 0 or a negative error. */
int requested_note_pause(struct fsm *f, int64_t now_ms, bool by_failure) _must_check_;
/* Returns true if the dependent schedule's own pause skips the requested tick @tick_s, because the
 * pause started before the request or before the tick was due. */
bool requested_is_excluded(const struct schedule_work *w, int64_t tick_s);
/* Returns the index of the buffered tick that starts next, or SIZE_MAX if there is none. */
size_t requested_next_wait(const struct fsm *f, int64_t now_ms);

/* ---- schedule_inherited.c: the values that upstream triggers pass to f->work ---------------- */

/* Stores the DependentValues of the encoded RunSchedule @raw in their schedules. No schedule may be
 * loaded. Returns 0 or a negative error. */
int inherited_store(struct fsm *f, struct apply *a, struct slice raw) _must_check_;
/* Returns false if the tick of @trigger must not run in @rec. Otherwise *ret is the RunParams of
 * its run, which is empty if the defaults apply. */
bool inherited_find(const struct record_schedule *rec, uint64_t trigger, struct slice *ret);

/* ---- schedule_retry.c: manual retries of the runs of f->work -------------------- */

/* Releases the retries, and the jobs of RUN_ON_EACH runs, that no longer overlap another job. */
int retries_release(struct fsm *f, struct apply *a) _must_check_;
/* Cancels the jobs that still wait for that, because the schedule is being deleted. */
int retries_cancel_waiting(struct fsm *f, struct apply *a) _must_check_;

/* ---- schedule_reissue.c -------------------- */

/* Replaces the waiting jobs of f->work that its new definition would send to other workers. */
int schedule_reissue_runs(struct fsm *f, struct apply *a) _must_check_;

/* ---- schedule_boot.c -------------------- */

/* Returns 1 if a pause only defers the boot of the loaded @reboot schedule, 0 if it skips the boot,
 * or -ENOMEM. */
int schedule_boot_survives_pause(struct fsm *f) _must_check_;
/* Returns true if the pause of @rec means that cron has the entry, or that its line is disabled. */
bool schedule_is_left_to_cron(const struct record_schedule *rec);

/* ---- schedule_host_start.c: f->work if its host starts it -------------------- */

/* Expects the host to report the tick @next_s, which is 0 if there is none. */
void host_start_expect(struct fsm *f, const struct apply *a, int64_t next_s);
/* Marks the schedule as not reported if that report is overdue. */
void host_start_review(struct fsm *f, const struct apply *a);
/* Returns the ticks to the cluster. */
void host_start_end(struct fsm *f, const struct apply *a);

/* ---- schedule_rename.c -------------------- */

/* Replaces the name @from with @to in the specs of the schedules that depend on the schedule @seq.
 * No schedule may be loaded. */
int rename_in_dependents(struct fsm *f, struct apply *a, uint64_t seq, struct slice from,
                         struct slice to) _must_check_;

/* ---- schedule_revisions.c -------------------- */

#define REVISIONS_KEY 'V' /* first byte of the key of an earlier revision */

/* Starts a new revision of f->work, with its author and time, if the definition that it is about to
 * get differs from the current one. Does nothing below FSM_REVISIONS_LEVEL. */
int revisions_add(struct fsm *f, struct apply *a, struct slice spec, struct slice job) _must_check_;
/* Returns true if two encoded ScheduleSpecs differ at most in their source. */
bool revisions_same_spec(struct slice a, struct slice b);
/* Records the time and the caller of the current command as those of the current revision. */
void revisions_sign(struct fsm *f, const struct apply *a);
int revisions_drop_all(struct fsm *f, struct apply *a) _must_check_;

/* ---- schedule_rerun.c -------------------- */

/* The outcome of one tick of an upstream schedule. */
struct tick_outcome {
    bool over; /* its run has finished, or it was not run */
    bool ran;
    bool completed;
    bool rerun;
};
/* Returns 0, STORE_NOT_FOUND if the schedule @seq has no such tick in its history, or an error. */
int rerun_outcome(struct fsm *f, struct apply *a, uint64_t seq, int64_t tick_s, uint64_t trigger,
                  struct tick_outcome *ret) _must_check_;

/* ---- fsm_check_schedules.c -------------------- */

struct schedules_recount {
    uint64_t schedules, names, lines, revisions; /* number of records of each kind */
    uint64_t open_jobs;                          /* unfinished jobs of existing schedules */
};
/* Checks and counts one record. The caller must not read the store while @value is in use. */
void schedules_check_record(const struct fsm *f, struct schedules_recount *c, struct slice key,
                            struct slice value);
void schedules_check_job(const struct fsm *f, struct schedules_recount *c,
                         const struct record_job *rec);
/* Checks the totals, after all records have been counted. */
void schedules_check_all(struct fsm *f, const struct schedules_recount *c);
