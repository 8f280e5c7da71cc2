/* What the files of fsm/ about schedules share.
 *
 * One schedule is worked on at a time: loaded from its record into f->work, changed, stored. A run
 * of it that ends meanwhile (a pending one that is cancelled) is taken off f->work, so that nothing
 * decides on a record that is being rewritten.
 * Invariants, between commands: open_runs are exactly the unfinished jobs of the schedule and their
 * retries; a tick waits only while a run is open; a run other than the first open one was allowed
 * to start beside others. Thread: the loop. */
#pragma once

#include "core/fsm/fsm_state.h"
#include "core/fsm/schedules/schedules_shared.h"
#include "core/fsm/schedules/schedule_follow_internal.h"

#define REASON(x) CHRONOS__V1__TICK_REASON__TICK_REASON_##x
#define OVERLAP(x) CHRONOS__V1__OVERLAP_POLICY__OVERLAP_POLICY_##x
#define REASON_NOT_RUN_FIRST REASON(WINDOW) /* from here on reasons say why a tick did not run */

struct schedule_wait {
    int64_t tick_s;
    uint64_t ordinal;
    int32_t cause; /* Chronos__V1__TickReason, as it was proposed */
};

/* Ticks that made a job, or will, without one between them that did not. */
struct schedule_ran {
    int64_t first_s, last_s;
};
#define SCHEDULE_RAN_MAX 8

/* The schedule that is being worked on. */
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

/* When schedules have a promise to be judged (promises.c). */
struct promise_due {
    struct order_node node; /* at: less the sum of clock steps; tie: of the schedule */
};

struct promises {
    struct u64map by_seq; /* of schedules -> struct promise_due, owned */
    struct order_tree due;
};

/* The schedules in memory, besides the map by number in struct fsm. */
struct schedule_set {
    struct fsm_schedule *first, *last;
    struct schedule_slab *slabs; /* owned */
    struct fsm_schedule *unused; /* linked by next */
    struct follow follow;        /* the dependencies between schedules */
    struct promises promises;    /* the deadlines that are still to be judged */
    struct u64map unwell;        /* seq -> struct fsm_schedule; see schedule_health.c */
    struct u64map troubled;      /* of those, the failing and the late ones */
};

/* The next @count numbers of a packed field. 0, WIRE_END, ERR_PROTO. */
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
void promises_free(struct fsm *f);
/* Returns true if a schedule or a global pause has ever existed. Until then neither is part of the
 * digest, so a state without schedules keeps the digest that it had in the first release. */
bool schedules_ever(const struct fsm *f);
/* A schedule without record, at the end of the list: @seq is the greatest so far. NULL: -ENOMEM. */
struct fsm_schedule *schedules_new(struct fsm *f, uint64_t seq) _must_check_;
void schedules_remove(struct fsm *f, struct fsm_schedule *s);
bool schedules_name_ok(struct slice name);
/* 0 with *ret, STORE_NOT_FOUND, negative. */
int schedules_find(struct fsm *f, struct slice name, struct fsm_schedule **ret,
                   struct errtext *err) _must_check_;
/* The view says what the record says. */
void schedules_view(struct fsm_schedule *s, const struct record_schedule *rec, size_t open_count,
                    const struct schedule_wait *waits, size_t waits_count);
int schedules_emit(struct fsm *f, uint64_t seq, enum fsm_schedule_change change) _must_check_;
/* A run started by hand: neither pause nor max_runs holds it. */
bool schedules_by_hand(int32_t cause);

/* ---- schedule_work.c: a record, loaded and stored -------------------- */

/* Read @s into f->work; fills what the flat decoding of the record leaves. A pause that is over is
 * taken off. */
int schedule_load(struct fsm *f, struct apply *a, struct fsm_schedule *s) _must_check_;
/* A new one: an empty record under @seq. */
int schedule_load_new(struct fsm *f, struct fsm_schedule *s) _must_check_;
/* Write f->work back, refresh the view, tell. f->work is free then. */
int schedule_store(struct fsm *f, struct apply *a, enum fsm_schedule_change change) _must_check_;
/* The open runs and the waiting ticks of @rec, whose whole bytes are @bytes, into @w. False: the
 * bytes are malformed or more than there can be. *ret_r is -ENOMEM or 0. */
bool schedule_read_lists(struct schedule_work *w, struct slice open_runs, struct slice bytes,
                         int *ret_r) _must_check_;
int schedule_add_open(struct schedule_work *w, uint64_t job_seq) _must_check_;
int schedule_add_wait(struct schedule_work *w, struct schedule_wait wait) _must_check_;

/* ---- schedule_ran.c: which ticks of f->work made a job -------------------- */

/* From the packed pairs of a record. False: malformed. */
bool ran_read(struct schedule_work *w, struct slice packed) _must_check_;
/* Into w->rec.ran_s. */
void ran_pack(struct schedule_work *w);
bool ran_has(const struct schedule_work *w, int64_t tick_s);
/* @before_s: the tick before it, when that one is known. */
void ran_add(struct schedule_work *w, int64_t before_s, int64_t tick_s);
/* It comes to nothing after all. */
void ran_remove(struct schedule_work *w, int64_t tick_s);

/* ---- schedule_history.c: the lines of f->work -------------------- */

struct outcome {
    int64_t tick_s;
    int64_t last_tick_s;
    uint64_t count;
    int32_t cause;
    int32_t reason;
    bool fired;
    bool waiting;
    uint64_t job_seq;
    struct slice after; /* name; see schedule_follow_internal.h */
    bool apart;         /* it shares no line with what came before */
};

/* A new line, or one more tick in the newest. *ret_ordinal may be NULL. */
int history_add(struct fsm *f, struct apply *a, const struct outcome *o,
                uint64_t *ret_ordinal) _must_check_;
/* What has become of a tick that waited; a new line when its own is no longer kept. */
int history_complete(struct fsm *f, struct apply *a, uint64_t ordinal,
                     const struct outcome *o) _must_check_;
/* Withdraw what was decided about ticks after @now_s and not run; note in f->work which ran.
 * *ret_s: the instant up to which every tick has its outcome then. */
int history_rewind(struct fsm *f, struct apply *a, int64_t now_s, int64_t *ret_s) _must_check_;
/* Withdraw what f->work did not run after @after_s because schedule @name did not. */
int history_unfollow(struct fsm *f, struct apply *a, struct slice name,
                     int64_t after_s) _must_check_;
/* What became of promises, in the line @ordinal, unless it is no longer kept. */
int history_note(struct fsm *f, struct apply *a, uint64_t ordinal, unsigned promises) _must_check_;
/* Reads the line that decided @tick_s of the schedule @s: the newest one that ran it, or else the
 * newest one that covers it. *ret has no `after`. Returns 0, STORE_NOT_FOUND or a negative error.
 */
int history_find(struct fsm *f, struct apply *a, const struct record_schedule *s, int64_t tick_s,
                 struct record_tick *ret, uint64_t *ret_ordinal) _must_check_;
/* Sets `rerun` in the line @ordinal of f->work. */
int history_mark_rerun(struct fsm *f, struct apply *a, uint64_t ordinal) _must_check_;
int history_drop_all(struct fsm *f, struct apply *a) _must_check_;

/* ---- schedule_each.c: ticks of f->work that make several jobs -------------------- */

/* @count jobs from @first on are the run of one tick. */
int each_add(struct fsm *f, uint64_t first, uint64_t count) _must_check_;
/* A job of f->work has ended. */
int each_job_ended(struct fsm *f, const struct record_job *rec, uint64_t job_seq,
                   struct run_end *ret) _must_check_;
/* Returns true if @job_seq belongs to an unfinished run of @rec that has several jobs. */
bool each_is_open(const struct record_schedule *rec, uint64_t job_seq);
/* The retry of @job_seq has completed while other jobs of its run are still unfinished. */
int each_mended(struct fsm *f, uint64_t job_seq) _must_check_;
bool each_record_ok(const struct record_schedule *rec);
bool each_ended_ok(const struct record_schedule *rec);
/* When the first of those jobs of the open run @first began that have ended; 0: none had. */
int64_t each_began_ms(const struct fsm *f, uint64_t first);

/* ---- schedule_health.c: whether f->work is well -------------------- */

enum health_kind {
    HEALTH_FAILED,    /* a run has; the first in a row breaks the schedule */
    HEALTH_FIXED,     /* a run has completed, and so it is no longer broken */
    HEALTH_ENDED,     /* a run has completed or was cancelled, which changes nothing else */
    HEALTH_MISSED,    /* ticks were to run and did not */
    HEALTH_LATE,      /* a run has not begun or ended in time */
    HEALTH_LONG,      /* a run takes longer than it should */
    HEALTH_WITHDRAWN, /* of those some are still to come: the clock was ahead */
};

struct health_change {
    enum health_kind kind;
    const struct fsm_run
        *run; /* whose end it is, or which is late; NULL with MISSED and WITHDRAWN, ... */
    const struct outcome *tick; /* ... which has this */
    unsigned broken;            /* with LATE and LONG: which promises were broken just now */
    /* How it is from now on. f->work->rec still says how it was. */
    uint64_t failures; /* in a row */
    int64_t broken_since_ms;
    uint64_t missed;
};

/* The one setter of a schedule's health: every change of it goes through here, once, in the order
 * of the log. f->work is the schedule; its last_line is that of c->run already. */
int schedule_health_set(struct fsm *f, struct apply *a, const struct health_change *c) _must_check_;
/* When the newest of the runs before the last one ended that failed; 0: none is known. */
int64_t health_failed_before(const struct fsm *f);
/* Tell whoever is to hear of it (notices_schedule.c); f->work->rec says how it was. */
int notices_health(struct fsm *f, struct apply *a, const struct health_change *c) _must_check_;
/* The run of a tick of f->work has ended, with the job of @rec. */
int health_run_ended(struct fsm *f, struct apply *a, const struct record_job *rec,
                     const struct run_end *end) _must_check_;
/* @rec, a retry of a job of f->work, has completed. *ret_run_completed is true if that completes a
 * finished run. */
int health_retry_completed(struct fsm *f, struct apply *a, const struct record_job *rec,
                           uint64_t job_seq, bool *ret_run_completed) _must_check_;
/* Returns the state of the run of @rec that has the job @job_seq, or S_NONE if that run is not
 * among the newest finished ones. */
Chronos__V1__JobState health_run_state(const struct record_schedule *rec, uint64_t job_seq);
/* Ticks of f->work came to nothing. */
int health_not_run(struct fsm *f, struct apply *a, const struct outcome *o) _must_check_;
/* The outcome in @line is withdrawn. */
int health_withdraw(struct fsm *f, struct apply *a, const struct record_tick *line,
                    const struct outcome *o) _must_check_;
/* See fsm_schedule_usual_ms(). */
int64_t health_usual_ms(const struct record_schedule *rec);
bool health_record_ok(const struct record_schedule *rec);
/* Keep @s, whose view is new, among those that are unwell or not. 0 or -ENOMEM. */
int health_list(struct fsm *f, struct fsm_schedule *s) _must_check_;

/* ---- promises.c: what f->work promises of its runs -------------------- */

/* The outcomes of promises for ticks that were to run and did not; 0: there are none. */
unsigned promises_not_run(const struct fsm *f, const struct outcome *o);
/* A tick runs, or is to: its line is @ordinal. @waited_in: the line that it had while it waited; 0:
 * it did not. */
int promises_open(struct fsm *f, struct apply *a, const struct outcome *o, uint64_t ordinal,
                  uint64_t waited_in) _must_check_;
/* One that waited comes to nothing. */
int promises_dropped(struct fsm *f, struct apply *a, uint64_t ordinal) _must_check_;
/* A run is over: judge what is left, and say so in @end. */
int promises_run_ended(struct fsm *f, struct apply *a, struct run_end *end) _must_check_;
bool promises_record_ok(const struct record_schedule *rec);
/* Some run that has not ended has broken one. */
bool promises_are_late(struct slice packed);
/* The record of @seq has these open ones. 0 or -ENOMEM. */
int promises_follow(struct fsm *f, uint64_t seq, struct slice packed) _must_check_;
bool promises_match(const struct fsm *f, uint64_t seq, struct slice packed);
void promises_forget(struct fsm *f, uint64_t seq);

/* ---- schedule_run.c: what becomes of a tick of f->work -------------------- */

/* Decide one tick that may run: start, wait, or skip. */
int schedule_decide(struct fsm *f, struct apply *a, int64_t tick_s, int32_t cause,
                    bool ignore_overlap) _must_check_;
/* Start what waits and may start now. */
int schedule_settle(struct fsm *f, struct apply *a) _must_check_;
/* All waiting ticks come to nothing, for @reason. */
int schedule_drop_waits(struct fsm *f, struct apply *a, int32_t reason) _must_check_;
/* Ask all open runs to stop; with @kill at once. */
int schedule_cancel_runs(struct fsm *f, struct apply *a, bool kill) _must_check_;
/* Whether the state says that a tick at @at_ms does not run. */
bool schedule_paused_at(const struct fsm *f, const struct record_schedule *rec, int64_t at_ms);

int schedule_remove_open(struct schedule_work *w, struct apply *a, uint64_t job_seq) _must_check_;

/* ---- schedule_retry.c: manual retries of the runs of f->work -------------------- */

/* Releases the retries that no longer overlap another open run. */
int retries_release(struct fsm *f, struct apply *a) _must_check_;
/* Cancels the retries that still wait, because the schedule is being deleted. */
int retries_cancel_waiting(struct fsm *f, struct apply *a) _must_check_;

/* ---- schedule_rerun.c -------------------- */

/* What became of one tick of an upstream schedule. */
struct tick_outcome {
    bool over; /* its run has finished, or it was not run */
    bool ran;
    bool completed;
    bool rerun;
};
/* Returns 0, STORE_NOT_FOUND if the schedule @seq has no such tick in its history, or an error. */
int rerun_outcome(struct fsm *f, struct apply *a, uint64_t seq, int64_t tick_s,
                  struct tick_outcome *ret) _must_check_;

/* ---- fsm_check_schedules.c -------------------- */

struct schedules_recount {
    uint64_t schedules, names, lines; /* records */
    uint64_t open_jobs;               /* jobs of schedules there are that have not ended */
};
/* One record. @value must not be read again from the store meanwhile. */
void schedules_check_record(const struct fsm *f, struct schedules_recount *c, struct slice key,
                            struct slice value);
void schedules_check_job(const struct fsm *f, struct schedules_recount *c,
                         const struct record_job *rec);
/* All of them together, once all records were seen. */
void schedules_check_all(struct fsm *f, const struct schedules_recount *c);
