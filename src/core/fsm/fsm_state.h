/* The state that all subjects of the state machine share, and the context of one apply.
 *
 * Each subject (jobs, queues, schedules and so on) is a folder. Its SUBJECT_shared.h declares the
 * functions that other subjects may call. Its *_internal.h headers are visible only to the folder
 * itself and to the files beside this one, which open, check and free the whole state.
 * tests/lint/check_layers.py enforces this. Invariants: see fsm_check_invariants. Thread: the loop.
 */
#pragma once

#include "core/fsm/commands.h"
#include "core/fsm/fsm.h"
#include "core/fsm/jobs/idem.h"
#include "core/fsm/index/index_shared.h"
#include "core/fsm/jobs/job_state.h"
#include "core/fsm/overlay.h"
#include "core/fsm/record.h"
#include "base/utf8.h"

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

/* What happens to a job by time alone (due.c). */
struct due_item {
    int64_t at_ms; /* less the sum of clock steps */
    struct fsm_job *job;
};

struct due_heap {
    struct due_item *items; /* owned */
    size_t count, cap;
};

/* Which jobs wait for which (jobs/after.c). */
struct after {
    struct u64map followers; /* seq -> struct after_follower: pending jobs that wait */
    struct u64map leaders;   /* seq -> struct after_leader: what they wait for */
    uint64_t *untold;        /* heap of leaders that ended; their followers come with DueJobs */
    size_t untold_count, untold_cap;
    uint64_t *ended; /* leaders that end with this command, in that order */
    size_t ended_count, ended_cap;
    struct u64map finished; /* cache for one command: seq -> bool, true if the job completed */
    size_t room; /* followers that this command may still decide about */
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
    uint64_t keys_count;               /* "k" records */
    struct u64map schedules;           /* seq -> struct fsm_schedule */
    uint64_t schedules_paused;         /* of them, themselves */
    struct schedule_set *schedule_set; /* owned; private to schedules/ */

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
    struct schedule_work *work; /* owned; private to schedules/ */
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

/* ---- fsm_apply.c -------------------- */

void apply_begin(struct fsm *f, uint64_t index, uint64_t term);
/* @result: of what was applied in between; it is returned. */
int apply_end(struct fsm *f, const struct apply *a, uint64_t term, int result,
              const struct fsm_output **ret) _must_check_;

/* ---- helpers for the commands -------------------- */

/* How long ago @at_ms was, stamped when the clock had been set by @steps_ms in all: what happens to
 * the clock makes nothing older or younger. */
static inline int64_t age_ms(const struct fsm *f, const struct apply *a, int64_t at_ms,
                             int64_t steps_ms) {
    return (a->now_ms - f->clock_steps_ms) - (at_ms - steps_ms);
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

/* Selects the wording of a text that is stored in the state: a job's failure message, or the reason
 * for rejecting a command that the audit trail records. Stored text is part of the digest, so all
 * nodes must write the same bytes. Rewording such a text therefore needs a feature level. */
#define STORED_TEXT(f, before_level_4, text)                                                       \
    ((f)->feature_level < FSM_WORDING_LEVEL ? (before_level_4) : (text))

/* Rejects the item without changing anything. @reason may be stored; see STORED_TEXT(). */
static inline void refuse(struct fsm_result *res, const char *reason) {
    ASSERT(reason);
    res->code = FSM_REFUSED;
    res->reason = reason;
}
