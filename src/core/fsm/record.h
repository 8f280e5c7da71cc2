/* The records of the state store as plain structs over borrowed bytes. Items of commands: item.h.
 *
 * The schemas are proto/chronos/internal/v1/command.proto; these tables say where wire.h puts each
 * field. Keys: "j" + big-endian sequence number, "w" + worker id, "n" + big-endian node id, "k" +
 * idempotency key, "s" + big-endian schedule, "i" + schedule's name, "t" + big-endian schedule +
 * big-endian ordinal, "q" + queue, "a" + big-endian number, "pjoin", "o" + big-endian notifier, "x"
 * + big-endian notifier + big-endian number, "m", "l". Slices point into the decoded bytes and live
 * as long as those do. Pure. */
#pragma once

#include "lib/codec/wire.h"

#include "base/buf.h"
#include "base/codec.h"

#define RECORD_JOB_KEY_BYTES 9
#define RECORD_NODE_KEY_BYTES 9
#define RECORD_SCHEDULE_KEY_BYTES 9
#define RECORD_TICK_KEY_BYTES 17
#define RECORD_AUDIT_KEY_BYTES 9
#define RECORD_DISK_BYTES 16
#define RECORD_NAME_BYTES_MAX 145 /* a scoped idempotency key, the longest name in a key */
#define RECORD_KEY_BYTES_MAX (1 + RECORD_NAME_BYTES_MAX)

struct record_job {
    struct slice spec;
    int32_t state; /* Chronos__V1__JobState */
    uint32_t attempt;
    uint32_t max_attempts;
    struct slice worker_id;
    uint64_t fencing_token;
    bool cancel_requested;
    int64_t created_at_ms;
    int64_t started_at_ms;
    int64_t finished_at_ms;
    int32_t exit_code;
    int32_t term_signal;
    int32_t failure_reason; /* Chronos__V1__FailureReason */
    struct slice failure_message;
    struct slice output_tail;
    uint64_t output_bytes;
    bool output_truncated;
    uint64_t created_index;
    uint64_t updated_index;
    struct slice queue;
    uint64_t lost_attempts;     /* attempts that counted against max_attempts and were lost */
    uint64_t released_attempts; /* given back: they count for nothing, but somebody should look */
    struct slice schedule;      /* whose run it is: name, number, generation */
    uint64_t schedule_seq;
    uint64_t schedule_generation;
    int64_t tick_s;
    int32_t tick_reason;        /* Chronos__V1__TickReason */
    bool beside;                /* was allowed to start while other runs were open */
    bool kill;                  /* with cancel_requested: no grace */
    int64_t lost_after_ms;      /* see patience.c */
    int64_t lost_not_before_ms; /* 0: any time; -1: never */
    struct slice earlier;       /* an encoded EarlierAttempts (attempts.c) */
    int64_t wait_until_ms;      /* see due.c */
    int64_t ready_ms;           /* see tally.c */
    int64_t run_at_ms;
    int64_t created_steps_ms; /* the sum of clock steps at its submit */
    struct slice after;       /* an encoded FollowedJobs; see after.c */
    int32_t after_when;       /* Chronos__V1__DependencyRule */
    bool after_met;
    bool after_untold;
    uint32_t failures;
    int64_t queue_until_ms;
    int64_t end_by_ms; /* 0: any time; -1: it is over, and the attempt was asked to end */
    uint64_t retry_of;
    uint64_t retried_as;
    struct slice submitted_by; /* see struct apply */
    struct slice cancelled_by;
    /* See retention.c. */
    uint64_t run;
    uint64_t bytes;
    int64_t ended_steps_ms;
    int64_t keyed_ms;
    uint64_t run_bytes;
    /* See schedule_health.c. */
    int64_t began_ms;
    uint64_t again_schedule, again_job;
    bool scoped_keys;
    /* See retry_job.c. */
    uint64_t retry_origin;
    bool open_run, awaits_overlap, skip_dependents;
    size_t plain_bytes; /* not stored: so much of `spec` is known to hold no option */
};

/* Fields of a JobSpec from this number on are its options: wants, times, its place in the line.
 * Most jobs have none, and their readers need not walk through the rest. */
#define RECORD_OPTIONS_FIELD 14

static inline struct slice record_job_options(const struct record_job *rec) {
    size_t skip = rec->plain_bytes;

    ASSERT(skip <= rec->spec.len);
    return skip == 0 ? rec->spec : slice_of(rec->spec.data + skip, rec->spec.len - skip);
}

/* Returns the first job of the chain of manual retries that job @seq belongs to. */
static inline uint64_t record_job_origin(uint64_t seq, const struct record_job *rec) {
    return rec->retry_origin ? rec->retry_origin : rec->retry_of ? rec->retry_of : seq;
}

/* A chronos.v1.Retention, and the item of SetRetention. */
struct record_retention {
    int64_t ended_ms;
    int64_t failed_ms;
    int64_t runs_ms;
    int64_t last_runs;
    int64_t max_jobs;
    int64_t max_bytes;
};

/* An item of EarlierAttempts. */
struct record_attempt {
    uint32_t attempt;
    struct slice worker_id;
    uint64_t fencing_token;
    int64_t started_at_ms;
    int64_t finished_at_ms;
    int32_t end; /* Chronos__V1__AttemptEnd */
    struct slice message;
    int32_t exit_code;
    int32_t term_signal;
    uint64_t output_bytes;
    int32_t reason; /* Chronos__V1__FailureReason */
};

/* The scalar part of WorkerRecord; version and labels are copied as they came. */
struct record_worker {
    struct slice worker_id;
    uint64_t incarnation;
    uint32_t slots;
    uint64_t node_id;
    struct slice version;
    bool lost;
    uint64_t registered_index;
    bool draining; /* itself; its node's draining is in the node's record */
    int64_t drain_until_ms;
    uint64_t hello;
    uint64_t directory;
    uint64_t start;
    bool tells_gone;
    int64_t silent_since_ms;
    struct slice abilities;
};

struct record_node {
    uint64_t node_id;
    struct slice disk;
    struct slice peer_address;
    struct slice client_address;
    uint32_t feature_max;
    bool draining;
    int64_t drain_until_ms;
    bool removed;
};

struct record_key {
    struct slice request_hash;
    uint64_t job_seq; /* keys are ordered by it */
    int64_t created_at_ms;
    uint64_t schedule_seq; /* the key is of a schedule's command; there is no such job */
    uint64_t first_ordinal;
    uint64_t ordinals;
    int64_t clock_steps_ms;
    uint64_t names_seq; /* the job, when it was there before; job_seq is then none */
    uint64_t more_jobs; /* numbered behind job_seq */
};

struct record_queue {
    uint32_t max_running;
    uint32_t max_running_per_key;
    bool fair;
    uint64_t max_pending;
    uint32_t rate_starts;
    int64_t rate_period_ms;
    bool paused;
    int64_t paused_until_ms;
    struct slice pause_reason;
    int64_t rate_part; /* see queue_rate.c */
    struct slice rate_parts;
    int64_t remove_after_ms; /* see retention.c */
    uint64_t keep_jobs_max;
    uint64_t keep_bytes_max;
    uint64_t counted_index;
    uint64_t ended;
    uint64_t ended_bytes;
    struct slice notify;
};

/* How long the runs of a schedule stay, as it says itself. */
struct record_keep {
    int64_t ms;
    uint64_t runs;
    uint64_t runs_max;
    uint64_t bytes_max;
};

/* All but the repeated buffered ticks. */
struct record_schedule {
    uint64_t seq;
    struct slice name;
    struct slice spec;
    struct slice job;
    uint64_t version;
    uint64_t generation;
    int64_t created_at_ms;
    int64_t updated_at_ms;
    int64_t watermark_s;
    bool paused;
    int64_t paused_until_ms;
    struct slice pause_reason;
    struct slice open_runs; /* packed numbers */
    uint64_t fired;
    uint64_t skipped;
    uint64_t next_ordinal;
    uint64_t first_ordinal;
    struct slice alarm;
    uint32_t max_attempts;
    struct slice queue;
    int32_t overlap; /* Chronos__V1__OverlapPolicy */
    bool pause_on_failure;
    uint64_t max_runs;
    uint64_t updated_index;
    int64_t resumed_ms;
    uint64_t runs_counted;
    bool pause_ran_out;
    struct slice ran;                 /* packed pairs */
    struct slice follows, open_ticks; /* packed; see schedule_follow.c */
    int64_t gap_first_s, gap_last_s;
    bool on_each;
    struct slice each_open; /* packed; see schedule_each.c */
    struct record_keep keep;
    uint64_t first_run;
    uint64_t run_bytes;
    struct slice created_by, updated_by;
    struct slice runs; /* packed, as each_ended; see schedule_health.c */
    uint64_t consecutive_failures;
    int64_t broken_since_ms;
    uint64_t missed;
    struct slice last_line;
    struct slice each_ended;
    struct slice promised; /* packed; see promises.c */
};

/* What of a ScheduleSpec is promised of its runs. */
struct record_promises {
    int64_t spread_ms, jitter_ms;
    int64_t start_within_ms, finish_within_ms, longer_than_ms;
};

struct record_buffered {
    int64_t tick_s;
    uint64_t ordinal;
    int32_t reason; /* Chronos__V1__TickReason */
};

struct record_name {
    uint64_t seq;
};

struct record_tick {
    int64_t tick_s;
    int64_t last_tick_s;
    uint64_t count;
    bool fired;
    bool waiting;
    int32_t reason; /* Chronos__V1__TickReason */
    uint64_t job_seq;
    int64_t decided_at_ms;
    uint64_t generation;
    int32_t cause; /* Chronos__V1__TickReason */
    int64_t clock_steps_ms;
    struct slice after; /* name */
    uint32_t promises;  /* see promises.c */
    bool alone;         /* later ticks do not join this line */
    bool rerun;         /* see schedule_rerun.c */
};

struct record_audit {
    int64_t at_ms;
    int64_t clock_steps_ms;
    uint64_t index;
    struct slice name, address, method; /* of the caller */
    struct slice kind, object;
    uint64_t more;
    struct slice refused;
    struct slice detail;
};

/* What of a ScheduleSpec says how it follows others; their names are left to the caller. */
struct record_following {
    int64_t start_ms;
    int64_t end_ms;
    int32_t when; /* Chronos__V1__DependencyRule */
};

/* What of a JobSpec says how long an attempt may take. */
struct record_limits {
    int64_t run_timeout_ms;
    int64_t kill_grace_ms;
    int64_t lost_after_ms;
};

/* What of a JobSpec only some hosts can do. */
struct record_wants {
    struct slice user;
    uint64_t memory_bytes;
    uint32_t cpu_milli;
    uint32_t tasks;
    bool limits_optional;
    struct slice require, prefer; /* of the worker's labels; see require.h */
    struct slice host;
};

/* What of a JobSpec says where it stands among others. */
struct record_lining {
    int64_t head_start_ms;
    struct slice unique; /* a record_unique */
    struct slice limit_key;
};

struct record_unique {
    struct slice key;
    int32_t on_conflict; /* Chronos__V1__UniqueConflict */
};

/* What of a JobSpec says whom it follows: the last of them, if any. */
struct record_after {
    struct slice last;
    int32_t when; /* Chronos__V1__DependencyRule */
};

/* What of a JobSpec says when things happen to it. */
struct record_times {
    struct slice retry; /* a record_retry; data is NULL when there is none */
    int64_t queue_timeout_ms;
    int64_t total_timeout_ms;
    int64_t run_at_ms;
    int64_t delay_ms;
};

struct record_retry {
    uint32_t times;
    int64_t delay_ms;
    uint32_t factor_milli;
    int64_t max_delay_ms;
    struct slice final_exit_codes; /* packed */
};

struct record_access {
    uint32_t access;
};

struct record_token {
    struct slice id, name;
    uint32_t role;
    uint32_t rights;
    struct slice queues, schedules;
    struct slice secret;
    struct slice created_by;
    int64_t created_ms, expires_ms, revoked_ms;
};

/* Room for the item of any command. */
struct record_notifier {
    uint64_t number;
    struct slice name;
    uint32_t format;
    struct slice address;
    struct slice secret, old_secret;
    int64_t old_until_ms;
    int64_t created_at_ms;
    struct slice created_by;
    uint64_t first, next;
    uint32_t tries;
    int64_t try_ms, asked_ms, tried_ms;
    struct slice error;
    bool off;
    uint64_t delivered, lost;
    int64_t delivered_at_ms;
    bool only_named;
};

struct record_notice {
    int32_t event; /* enum fsm_notice_event */
    int64_t at_ms;
    uint64_t index;
    uint32_t ordinal;
    struct slice schedule, queue;
    uint64_t job_seq;
    struct slice job_name;
    int32_t state; /* Chronos__V1__JobState */
    int64_t tick_s, last_tick_s;
    uint64_t count;
    int32_t tick_reason; /* Chronos__V1__TickReason */
    uint32_t attempt;
    int32_t failure_reason; /* Chronos__V1__FailureReason */
    int32_t exit_code, term_signal;
    struct slice message, output;
    uint64_t failures;
    int64_t broken_since_ms;
    struct slice worker;
    int64_t clock_steps_ms;
};

/* What of a JobSpec is for people. */
struct record_named {
    struct slice name;
};

/* What of a ScheduleSpec says who is told of it. */
struct record_told {
    struct slice notify;
};

/* Field numbers that the register and the worker record share, so that raw fields can be copied. */
enum {
    RECORD_WORKER_LABELS = 6,
    ITEM_REGISTER_HELD = 7,
    ITEM_REGISTER_GONE = 13,
    ITEM_REGISTER_ABILITIES = 15,
};

/* Repeated fields, read one by one. */
enum {
    RECORD_SCHEDULE_BUFFERED = 14,
    ITEM_TICKS_TICK = 4,
    ITEM_RUN_TICK = 2,
    RECORD_FOLLOWING_AFTER = 70,
};

/* A table and its length, for wire_decode and wire_encode. */
struct record_shape {
    const struct wire_desc *table;
    size_t len;
    size_t struct_bytes;
};

extern const struct record_shape record_shape_job;
extern const struct record_shape record_shape_attempt;
extern const struct record_shape record_shape_worker;
extern const struct record_shape record_shape_node;
extern const struct record_shape record_shape_key;
extern const struct record_shape record_shape_submit;
extern const struct record_shape record_shape_assign;
extern const struct record_shape record_shape_limits;
extern const struct record_shape record_shape_wants;
extern const struct record_shape record_shape_times;
extern const struct record_shape record_shape_lining;
extern const struct record_shape record_shape_unique;
extern const struct record_shape record_shape_queue;
extern const struct record_shape record_shape_set_queue;
extern const struct record_shape record_shape_after;
extern const struct record_shape record_shape_retry;
extern const struct record_shape record_shape_register;
extern const struct record_shape record_shape_held;
extern const struct record_shape record_shape_update;
extern const struct record_shape record_shape_cancel;
extern const struct record_shape record_shape_lose;
extern const struct record_shape record_shape_set_node;
extern const struct record_shape record_shape_drain;
extern const struct record_shape record_shape_set_feature_level;
extern const struct record_shape record_shape_schedule;
extern const struct record_shape record_shape_buffered;
extern const struct record_shape record_shape_name;
extern const struct record_shape record_shape_tick;
extern const struct record_shape record_shape_following;
extern const struct record_shape record_shape_promises;
extern const struct record_shape record_shape_put_schedule;
extern const struct record_shape record_shape_handover;
extern const struct record_shape record_shape_delete_schedule;
extern const struct record_shape record_shape_pause_schedule;
extern const struct record_shape record_shape_ticks;
extern const struct record_shape record_shape_item_tick;
extern const struct record_shape record_shape_step_clock;
extern const struct record_shape record_shape_rewind;
extern const struct record_shape record_shape_due;
extern const struct record_shape record_shape_retention;
extern const struct record_shape record_shape_remove;
extern const struct record_shape record_shape_forget;
extern const struct record_shape record_shape_set_access;
extern const struct record_shape record_shape_access;
extern const struct record_shape record_shape_token;
extern const struct record_shape record_shape_put_join_token;
extern const struct record_shape record_shape_use_join_token;
extern const struct record_shape record_shape_set_notifier;
extern const struct record_shape record_shape_settle;
extern const struct record_shape record_shape_notifier;
extern const struct record_shape record_shape_notice;
extern const struct record_shape record_shape_told;
extern const struct record_shape record_shape_named;
extern const struct record_shape record_shape_audit;
extern const struct record_shape record_shape_caller;
extern const struct record_shape record_shape_run_schedule;
extern const struct record_shape record_shape_schedule_alarm;
extern const struct record_shape record_shape_pause_work;

/* Zero @out and decode. 0, or ERR_PROTO with *ret_offset. */
int record_decode(const struct record_shape *shape, struct slice bytes, void *out,
                  size_t *ret_offset) _must_check_;
/* Replace the content of @b by the encoding of @in. 0, -ENOMEM, ERR_LIMIT. */
int record_encode(const struct record_shape *shape, const void *in, struct buf *b) _must_check_;

static inline struct slice record_job_key(uint64_t seq, uint8_t out[RECORD_JOB_KEY_BYTES]) {
    out[0] = 'j';
    put_be64(out + 1, seq);
    return slice_of(out, RECORD_JOB_KEY_BYTES);
}

static inline struct slice record_node_key(uint64_t id, uint8_t out[RECORD_NODE_KEY_BYTES]) {
    out[0] = 'n';
    put_be64(out + 1, id);
    return slice_of(out, RECORD_NODE_KEY_BYTES);
}

static inline struct slice record_schedule_key(uint64_t seq,
                                               uint8_t out[RECORD_SCHEDULE_KEY_BYTES]) {
    out[0] = 's';
    put_be64(out + 1, seq);
    return slice_of(out, RECORD_SCHEDULE_KEY_BYTES);
}

static inline struct slice record_audit_key(uint64_t number, uint8_t out[RECORD_AUDIT_KEY_BYTES]) {
    out[0] = 'a';
    put_be64(out + 1, number);
    return slice_of(out, RECORD_AUDIT_KEY_BYTES);
}

static inline struct slice record_tick_key(uint64_t schedule_seq, uint64_t ordinal,
                                           uint8_t out[RECORD_TICK_KEY_BYTES]) {
    out[0] = 't';
    put_be64(out + 1, schedule_seq);
    put_be64(out + 9, ordinal);
    return slice_of(out, RECORD_TICK_KEY_BYTES);
}

/* @prefix is 'w', 'k', 'i' or 'u'; @name at most RECORD_NAME_BYTES_MAX. */
static inline struct slice record_name_key(char prefix, struct slice name,
                                           uint8_t out[RECORD_KEY_BYTES_MAX]) {
    ASSERT(name.len <= RECORD_NAME_BYTES_MAX);
    out[0] = (uint8_t) prefix;
    if (name.len > 0)
        memcpy(out + 1, name.data, name.len);
    return slice_of(out, 1 + name.len);
}
