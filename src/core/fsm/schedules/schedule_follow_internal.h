/* Schedules that follow schedules: who follows whom, and what is still to be told.
 *
 * See schedule_follow.c for the rules, schedule_links.c for the links. Thread: the loop. */
#pragma once

#include "base/map.h"
#include "core/fsm/fsm.h"
#include "core/fsm/record.h"

struct apply;
struct outcome;

/* Of one schedule that follows others or is followed. */
struct schedule_links {
    uint64_t before[FSM_SCHEDULE_AFTER_MAX]; /* those that it follows, in the order of its record */
    size_t before_count;
    uint64_t *after; /* those that follow it; owned */
    size_t after_count, after_cap;
};

/* What has become of a tick, or of a span of them, of a schedule that others follow. */
struct follow_event {
    uint64_t seq;
    bool begins;    /* it has the tick */
    bool ends;      /* it is over */
    bool withdrawn; /* what was not run after tick_s is decided again */
    bool joined;    /* it shares a line with the tick before */
    bool completed;
    bool rerun; /* the tick runs, or has ended, a second time (schedule_rerun.c) */
    int32_t cause;
    int64_t tick_s, last_tick_s;
    uint64_t count;
    uint64_t job_seq; /* 0: it was not run */
};

struct follow {
    struct u64map links; /* seq -> struct schedule_links, owned */
    struct follow_event *events;
    size_t events_count, events_cap;
};

/* Whom a definition names. */
struct follow_wants {
    uint64_t seqs[FSM_SCHEDULE_AFTER_MAX];
    size_t count;
    struct slice packed; /* as in the record; in the arena of the apply */
};

/* ---- schedule_links.c -------------------- */

/* NULL: it follows none and is not followed. */
const struct schedule_links *links_of(const struct fsm *f, uint64_t seq);
/* @seq follows these from now on, and no others. 0 or -ENOMEM. */
int links_set(struct fsm *f, uint64_t seq, const uint64_t *before, size_t count) _must_check_;
void links_free(struct fsm *f);
/* From the packed numbers of a record. False: malformed. */
bool links_read(struct slice packed, uint64_t ret[FSM_SCHEDULE_AFTER_MAX], size_t *ret_count);
/* Read whom @spec names, for the schedule @seq (0: it is new) of the name @name. *res is a refusal
 * when it cannot be. 0 or negative. */
int follow_read(struct fsm *f, struct apply *a, uint64_t seq, struct slice name, struct slice spec,
                struct follow_wants *ret, struct fsm_result *res) _must_check_;
/* Whether others follow it: *res is a refusal that names them. 0 or negative. */
int follow_check_delete(struct fsm *f, struct apply *a, uint64_t seq,
                        struct fsm_result *res) _must_check_;
/* The name of a schedule that exists, in the arena. 0 or negative. */
int follow_name(struct fsm *f, struct apply *a, uint64_t seq, struct slice *ret) _must_check_;

/* How the run of a tick ended. */
struct run_end {
    bool whole; /* no job of it is left */
    bool completed;
    uint64_t job_seq; /* whose end it is: of several the first that did not complete */
    /* For schedule_health.c. */
    uint64_t last; /* job that ended */
    uint64_t first, count;
    uint64_t bad;      /* have not completed */
    uint64_t failed;   /* the first that failed; 0: none */
    int64_t began_ms;  /* the first of them, less the sum of clock steps; 0: none did */
    unsigned promises; /* what became of them: promises.c */
};

/* ---- schedule_follow.c -------------------- */

/* Something has become of a tick of f->work, as its history tells. @again: of one that waited. */
int follow_tell(struct fsm *f, const struct outcome *o, bool joined, bool again) _must_check_;
/* The run of a tick of a schedule has ended, with the job of @rec. */
int follow_run_ended(struct fsm *f, struct apply *a, const struct record_job *rec,
                     const struct run_end *end) _must_check_;
/* The retry @job_seq, whose record is @rec, has completed a run of f->work. */
int follow_run_retried(struct fsm *f, struct apply *a, const struct record_job *rec,
                       uint64_t job_seq) _must_check_;
/* What f->work did not run after @after_s is decided again. */
int follow_withdraw(struct fsm *f, int64_t after_s) _must_check_;
/* The command ends: those that follow hear of it. */
int follow_settle(struct fsm *f, struct apply *a) _must_check_;
/* f->work, which is edited, waits for no tick any more. */
int follow_drop_open(struct fsm *f, struct apply *a) _must_check_;
/* Whether two definitions follow in the same way, but for whom. */
bool follow_same_rule(struct slice spec, struct slice other);
/* Whether a record says something possible of its open ticks. */
bool follow_record_ok(const struct record_schedule *rec);
