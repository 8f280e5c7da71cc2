/* The state that all subjects of the state machine share, and the context of one apply.
 *
 * Each subject (jobs, queues, schedules and so on) is a folder. Its SUBJECT_shared.h declares the
 * functions that other subjects may call. Its *_internal.h headers are visible only to the folder
 * itself and to the files in this directory, which open, check and free the whole state.
 * tests/lint/check_layers.py enforces this. For the invariants, see fsm_check_invariants().
 * Thread: the loop. */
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
#include "lib/cron/calendar.h"
#include "lib/job/bulk_key.h"

#include "chronos/internal/v1/raft.pb-c.h"

#include <errno.h>

#define S_NONE CHRONOS__V1__JOB_STATE__JOB_STATE_UNSPECIFIED
#define S_PENDING CHRONOS__V1__JOB_STATE__JOB_STATE_PENDING
#define S_RUNNING CHRONOS__V1__JOB_STATE__JOB_STATE_RUNNING
#define S_COMPLETED CHRONOS__V1__JOB_STATE__JOB_STATE_COMPLETED
#define S_FAILED CHRONOS__V1__JOB_STATE__JOB_STATE_FAILED
#define S_CANCELLED CHRONOS__V1__JOB_STATE__JOB_STATE_CANCELLED

#define STEP_SKIP(x) ((int32_t) CHRONOS__V1__STEP_SKIP__STEP_SKIP_##x)

#define FSM_RECORD_BYTES_MAX (64UL * 1024 * 1024) /* far above the size of any real record */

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

/* The next timer of a job (jobs/due.c). */
struct due_item {
    int64_t at_ms; /* minus the sum of clock steps */
    struct fsm_job *job;
};

struct due_heap {
    struct due_item *items; /* owned */
    size_t count, cap;
};

/* The job dependency graph (jobs/after.c). A "leader" is an upstream job, and a "follower" is a
 * dependent job. */
struct after {
    struct u64map dependents; /* seq -> struct after_dependent, for waiting dependents */
    struct u64map upstreams;  /* seq -> struct after_upstream, for their upstream jobs */
    struct u64map inputs;     /* seq -> the number of unfinished jobs that depend on it */
    uint64_t *unprocessed;    /* heap of finished upstream jobs that are deferred to DueJobs */
    size_t unprocessed_count, unprocessed_cap;
    uint64_t *ended; /* upstream jobs that finished in this command, in order */
    size_t ended_count, ended_cap;
    struct u64map finished; /* cache for one command: seq -> enum after_outcome */
    size_t room;            /* number of dependents that this command may still process */
};

/* The retention rules and totals of finished jobs, in StateMeta (retention.c). */
struct retention {
    struct record_retention rules;
    int64_t unsure_ms; /* when removal by age was last suspended; 0 if never */
    uint64_t bytes;
    uint64_t keyed_index;
    uint64_t removed;
    uint64_t removed_seq;
    bool has_replaced;
    int64_t shortest_keep_ms;
    int64_t suspended_ms; /* when the last unbroken series of suspensions started; 0 if unknown */
};

/* The idempotency keys of one kind from before FSM_KEY_PAGES_LEVEL (jobs/keys.c). */
struct key_table {
    struct idem order;
    uint64_t count;       /* of records */
    uint64_t last_number; /* of the newest record, or 0 */
};

/* The later keys of one kind (jobs/key_pages.c). The first two fields are in StateMeta. */
struct key_list {
    uint64_t first_page;
    uint64_t last_number;   /* 0 if the list is empty */
    uint64_t cached_number; /* the key to which the following times belong, or 0 */
    int64_t created_ms, displaced_ms;
};

/* The bulk submit whose keys the current command is using (jobs/bulk_keys.c). */
struct bulk_keys {
    uint8_t name[RECORD_NAME_BYTES_MAX];
    size_t name_len; /* 0 if no bulk submit is open */
    struct key_member {
        uint64_t job_seq;
        uint32_t hash; /* of its request */
        uint16_t position, more_jobs;
    } members[BULK_KEY_JOBS_MAX];
    size_t count, stored_count;            /* the record has the first `stored_count` members */
    uint16_t member_at[BULK_KEY_JOBS_MAX]; /* by position; 1-based, and 0 if there is none */
};

struct keys {
    struct key_table tables[2]; /* the users' keys, and the automatic keys */
    struct key_list lists[2];   /* likewise */
    uint64_t listed_count;      /* the records of keys in those lists */
    struct bulk_keys bulk;
};

/* The access tokens, and whether authentication is on (tokens.c). */
struct tokens {
    enum fsm_access access;
    struct bytesmap by_id;   /* id -> struct fsm_token, owned */
    struct fsm_token *first; /* sorted by id */
};

/* Single sign-on (access/logins.h). */
struct logins {
    struct bytesmap rules;    /* name -> struct fsm_login_rule, owned */
    struct bytesmap sessions; /* id -> struct fsm_session, owned */
};

/* The job counters for metrics (tally.h). */
struct tally {
    uint64_t term; /* only entries of this term are counted */
    bool counts;   /* the entry being applied has that term */
    fsm_observer *observe;
    void *observer;
    struct bytesmap by_name;
    struct fsm_tally rows[FSM_TALLY_QUEUES_MAX];
    size_t count;
    struct fsm_tally rest;
    struct fsm_task_tally tasks[FSM_TALLY_TASKS_MAX + 1]; /* the last is shared */
    uint64_t task_hashes[FSM_TALLY_TASKS_MAX];            /* of the queue and name of each row */
    size_t tasks_count;
    int64_t tasks_busy_until_ms; /* no row can be reused before this time */
};

/* The range of record numbers in the audit trail, in StateMeta (audit.c). */
struct audit {
    uint64_t removed;  /* all records up to this number have been removed */
    uint64_t last;     /* number of the newest record */
    int64_t oldest_ms; /* time of the oldest record, minus the sum of clock steps */
};

/* The notifiers and the notification rule (notifiers.c, notices.c). */
struct notify {
    struct fsm_notifier *first; /* owned; sorted by name */
    size_t count;
    struct buf rule;        /* the cluster-wide rule, encoded */
    struct buf notice;      /* the notification being built */
    struct buf holders;     /* NotifierRecord.holders of the record being changed */
    struct buf queue_rules; /* see fsm_notify_queue_rules() */
    struct fsm_rollup rollups[FSM_ROLLUPS_MAX];
};

/* The secrets and their data keys (secrets/). */
struct secrets {
    struct bytesmap by_name;    /* name -> struct fsm_secret, owned */
    struct fsm_secret *first;   /* sorted by name */
    struct fsm_secret_key *key; /* owned; the list of data keys, newest first */
    size_t keys_count;
};

/* The requirements of unfinished jobs (requirements.c). */
struct requirements {
    struct bytesmap by_key;  /* key -> struct fsm_requirement, owned */
    struct bytesmap limited; /* likewise, for jobs at the slot limit of their schedule */
    struct order_tree busy, unmatched, waitlists[FSM_WAITLISTS];
    struct u64map shares; /* hash of a queue and its workers -> struct fsm_share, owned */
    uint64_t generation;  /* increases when the workers change */
    int64_t sweep;        /* increases when a worker gains a free slot */
    uint64_t last_number;
    size_t http;    /* the requirements in by_key that belong to HTTP jobs */
    struct buf key; /* scratch space */
};

/* The circuits of all queues (circuits.c). */
struct circuits {
    struct order_tree by_age;
    struct order_tree cooling; /* by probe_ms; see ready_queues.c */
    size_t count;
};

/* The recent starts of the limit keys of all queues (key_rates.c). */
struct key_rates {
    struct bytesmap by_key; /* key of the record -> struct key_window, owned */
    struct order_tree by_expiry;
    struct order_tree waking;  /* lanes, by the steady time at which they may start more jobs */
    struct order_tree waiting; /* lanes that have no window, and wait for capacity in `by_key` */
};

/* There is one per node, so its fields are grouped by subject and not by size. */
/* NOLINTNEXTLINE(clang-analyzer-optin.performance.Padding) */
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
    int64_t clock_steps_ms;  /* sum of all clock steps */
    uint64_t set_back_index; /* of the last step backwards, or 0 */
    fsm_u128 digest;         /* sum over all records; see store.c */
    uint64_t counts[JOB_STATE_COUNT];
    struct buf config; /* encoded RaftConfig; empty until the first is applied */
    uint64_t config_index;
    /* Limits the data that an apply may write. Fields from a later level are omitted, so that old
     * and new nodes hold the same records during an upgrade. */
    uint32_t feature_level;
    uint64_t last_schedule_seq;
    struct schedules_pause schedules_pause;
    struct work_pause work_pause;
    uint64_t begun_index;     /* see fsm_begun_index() */
    uint64_t earlier_cluster; /* as in StateMeta */
    struct retention retention;
    struct audit audit, session_audit;

    /* The fields of LocalRecord, which belongs to this store and is not replicated. */
    uint64_t installed_index;
    uint64_t installed_term;

    /* Records not yet in the kv store. */
    struct overlay overlay;
    bool written_behind; /* the store may still be writing the last write-back */
    uint64_t written_index;
    struct kv_op *ops; /* owned; scratch space for write-backs */
    size_t ops_cap;
    struct job_index index;

    /* Derived from the records, and kept only in memory. */
    struct seqmap jobs;                 /* seq -> struct fsm_job, for unfinished jobs */
    struct after after;                 /* dependencies between jobs */
    struct u64map approvals;            /* the subset of `jobs` that are approval steps */
    struct order_tree approvals_by_seq; /* owned nodes, whose `tie` is a key of `approvals` */
    struct bytesmap queues;             /* name -> struct fsm_queue, owned */
    struct order_tree queues_by_name;   /* fsm_queue.named */
    struct order_tree queues_kept; /* fsm_queue.of_kept: the queues that have a record, by name */
    size_t queues_kept_count;
    struct order_tree queues_open;   /* fsm_queue.node */
    struct order_tree queues_closed; /* fsm_queue.closed */
    struct order_tree earlier_jobs;  /* fsm_job.line; see enum fsm_place */
    struct requirements requirements;
    struct circuits circuits;
    struct key_rates key_rates;
    struct order_tree task_pauses; /* fsm_backlog.pause */
    size_t paused_tasks;
    uint64_t paused_ready; /* the ready jobs of those tasks */
    uint64_t turns;
    struct seqmap head_starts; /* seq -> the head start of an unfinished job, unless it is 0 */
    struct bytesmap unique;    /* key -> struct unique_key, owned */
    struct u64map claims; /* seq -> struct unique_claim, owned, for the jobs with a unique key */
    struct tally tally;
    uint64_t held; /* number of pending jobs that have a hold */
    struct due_heap due;
    uint64_t oldest_seq;     /* no job before it is unfinished */
    struct bytesmap workers; /* id -> struct fsm_worker, owned */
    struct fsm_worker *workers_first;
    bool apart_idle;              /* a worker is disposable; remove it after this command */
    struct fsm_node *nodes_first; /* each inside a struct node (nodes.c), owned */
    size_t nodes_count;
    struct tokens tokens;
    struct logins logins;
    struct bytesmap hosts;    /* worker id -> struct fsm_host, owned */
    struct bytesmap versions; /* record key -> struct fsm_version, owned */
    struct notify notify;
    struct secrets secrets;
    struct calendars calendars; /* its elements are owned */
    struct keys keys;
    uint64_t keys_count;               /* number of idempotency key records ("k") */
    struct u64map schedules;           /* seq -> struct fsm_schedule */
    uint64_t schedules_paused;         /* number of individually paused schedules */
    struct schedule_set *schedule_set; /* owned; private to schedules/ */

    /* The minimum age at which the retention rule of any schedule or queue can remove a job. */
    int64_t shortest_stay_ms;

    struct fsm_item_inputs item_inputs;

    /* Reused by each apply. */
    struct arena arena;         /* strings of events */
    struct u64map retried;      /* seq -> struct fsm_result, if this command did not retry it */
    struct u64map full_batches; /* those for which this command has met a full queue */
    struct buf read;            /* a record read from the kv store */
    struct buf weighed;         /* a key and its record, read by store_weigh() */
    struct buf encode;          /* a record being written */
    struct buf earlier;         /* its list of earlier attempts, built by attempts_keep() */
    struct buf
        requirements_text; /* fsm_job.requirements of a new job, until it has its requirement */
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

/* An element of a list of approval steps. It is in the arena. */
struct listed_approval {
    uint64_t seq;
    struct listed_approval *next;
};

struct approval_list {
    struct listed_approval *first, *last;
};

/* The context for applying one log entry. */
struct apply {
    uint64_t index;
    int64_t now_ms; /* the entry's timestamp, adjusted so that it does not decrease */
    struct errtext *err;
    struct slice encoded_item;      /* the item of the command that is being applied */
    size_t created_bytes;           /* total size of the specs copied into new jobs */
    uint32_t batch_slots;           /* slots that were filled or cancelled */
    bool may_hold_batch;            /* batch_hold() may defer its write to the next item */
    struct batch *held;             /* see batch_hold() */
    struct approval_list ready;     /* see approvals_note_ready() */
    struct approval_list cancelled; /* see approvals_ended() */
    /* The client that requested the command. These fields are empty if a node proposed it, and
     * below feature level 3. */
    struct item_caller caller;
    struct slice who;   /* the caller's name or, if it has none, its host */
    struct slice maker; /* the submitter to record in new jobs */
    uint64_t maker_id;  /* Caller.person of that submitter, or 0 */
    bool asked_before;  /* the command repeats an earlier request and is not audited */
    bool keeps_runs;    /* the command has a key that keeps its runs from being removed */
    uint32_t notices;   /* number of this entry's events that have caused notifications */
};

/* ---- fsm_apply.c -------------------- */

void apply_begin(struct fsm *f, uint64_t index, uint64_t term);
/* Finishes the apply that apply_begin() started. @result is 0 or the error from applying the entry,
 * and is returned. On success, *ret is the output. */
int apply_end(struct fsm *f, const struct apply *a, uint64_t term, int result,
              const struct fsm_output **ret) _must_check_;

/* ---- helpers for the commands -------------------- */

/* Returns the age of the timestamp @at_ms, which was taken when the sum of clock steps was
 * @steps_ms. Clock steps do not affect the result. */
static inline int64_t age_ms(const struct fsm *f, const struct apply *a, int64_t at_ms,
                             int64_t steps_ms) {
    return (a->now_ms - f->clock_steps_ms) - (at_ms - steps_ms);
}

/* Returns true if @s has @min to @max bytes and no NUL. */
static inline bool text_fits(struct slice s, size_t min, size_t max) {
    return s.len >= min && s.len <= max && (s.len == 0 || !memchr(s.data, 0, s.len));
}

/* Copies @s and a NUL to *@at, advances *@at, and returns the copy. */
static inline const char *text_place(char **at, struct slice s) {
    char *text = *at;

    if (s.len > 0)
        memcpy(text, s.data, s.len);
    text[s.len] = '\0';
    *at += s.len + 1;
    return text;
}

/* Returns @s truncated at its first zero byte, and to at most @max bytes. Readers of the stored
 * text would treat a zero byte as its end. */
static inline struct slice text_cut(struct slice s, size_t max) {
    const void *zero = s.len > 0 ? memchr(s.data, 0, s.len) : NULL;

    if (zero)
        s.len = (size_t) ((const uint8_t *) zero - s.data);
    return slice_of(s.data, utf8_cut(s, max));
}

/* Copies @s into the arena, because the next read of the store may overwrite it. Returns 0 or
 * -ENOMEM. */
static inline int fsm_detach(struct fsm *f, struct slice *s) {
    s->data = s->len > 0 ? arena_memdup(&f->arena, s->data, s->len) : NULL;
    return s->len > 0 && !s->data ? -ENOMEM : 0;
}

/* Removes the first word from the space-separated, nonempty @list, and returns it. */
static inline struct slice text_take_word(struct slice *list) {
    const uint8_t *space = memchr(list->data, ' ', list->len);
    struct slice word = slice_of(list->data, space ? (size_t) (space - list->data) : list->len);
    size_t used = word.len + (space != NULL);

    *list = slice_of(list->data + used, list->len - used);
    return word;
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

/* Rejects the item without changing anything. @reason may be stored; see STORED_TEXT().
 * Returns 0, because a rejection is no error of apply. */
static inline int refuse(struct fsm_result *res, const char *reason) {
    ASSERT(reason);
    res->code = FSM_REFUSED;
    res->reason = reason;
    return 0;
}
