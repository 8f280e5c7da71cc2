/* The items of commands as plain structs over borrowed bytes.
 *
 * The schemas are proto/chronos/internal/v1/command.proto. They are read as records are, by the
 * shapes of record.h. Pure. */
#pragma once

#include "core/fsm/record.h"

/* Who asked for a command, or for the change that a configuration begins. */
struct item_caller {
    struct slice name, address, method, object;
    bool scoped;
};

struct item_submit {
    struct slice spec;
    struct slice idempotency_key;
    struct slice request_hash;
    uint32_t max_attempts;
    struct slice queue;
    uint64_t retry_of;
    bool on_each;
    bool ignore_overlap, skip_dependents;
};

struct item_assign {
    uint64_t job_seq;
    struct slice worker_id;
    uint64_t worker_incarnation;
    int64_t lost_after_ms; /* unless the job says it; 0: of an entry that knows nothing of it */
    int64_t lease_ms;
    uint32_t newest; /* an offer: for the n-th newest job, in place of job_seq */
};

struct item_register {
    struct slice worker_id;
    uint64_t incarnation;
    uint32_t slots;
    uint64_t node_id;
    struct slice version;
    uint64_t hello;         /* of the process; 0: not counted */
    uint64_t applied_index; /* its node's at the hello; 0: not told */
    uint64_t directory;     /* of the process; 0: not told */
    uint64_t start;
    bool tells_gone;
    bool others_gone;
    struct slice abilities;
};

struct item_held {
    uint64_t job_seq;
    uint64_t fencing_token;
};

struct item_update {
    uint64_t job_seq;
    uint64_t fencing_token;
    int32_t outcome; /* Chronos__V1__AttemptOutcome */
    int32_t reason;  /* Chronos__V1__FailureReason */
    struct slice message;
    int32_t exit_code;
    int32_t term_signal;
    struct slice output_tail;
    uint64_t output_bytes;
    bool output_truncated;
    bool started;
};

struct item_cancel {
    uint64_t job_seq;
};

struct item_lose {
    struct slice worker_id;
    uint64_t incarnation;
    int64_t silent_ms;
    bool declared;
};

struct item_set_node {
    uint64_t node_id;
    struct slice disk;
    struct slice peer_address;
    struct slice client_address;
    uint32_t feature_max;
};

struct item_drain {
    uint64_t node_id;
    struct slice worker_id;
    bool on;
    int64_t timeout_ms;
};

struct item_set_feature_level {
    uint32_t level;
    bool formed;
};

struct item_handover {
    int64_t at_ms;
    int64_t from_s;
    int64_t watermark_s;
    int64_t first_s;
    int64_t last_s;
    uint64_t count;
    bool keep_waiting;
};

struct item_put_schedule {
    struct slice name;
    struct slice spec;
    struct slice job;
    bool create;
    uint64_t version;
    bool new_generation;
    bool paused;
    struct slice idempotency_key;
    struct slice request_hash;
    uint32_t max_attempts;
    struct slice queue;
    int32_t overlap; /* Chronos__V1__OverlapPolicy */
    bool pause_on_failure;
    uint64_t max_runs;
    struct slice handover; /* an item_handover; empty = none */
    bool on_each;
    struct record_keep keep;
};

struct item_delete_schedule {
    struct slice name;
    uint64_t version;
    bool cancel_open_runs;
};

struct item_pause_schedule {
    struct slice name;
    bool on;
    int64_t until_ms;
    struct slice reason;
};

/* The ticks are left to the caller. */
struct item_ticks {
    uint64_t schedule_seq;
    uint64_t generation;
    int64_t watermark_s;
};

struct item_tick {
    int64_t tick_s;
    int64_t last_tick_s;
    uint64_t count;
    int32_t reason; /* Chronos__V1__TickReason */
};

/* The ticks are left to the caller: packed or not. */
struct item_run_schedule {
    struct slice name;
    int32_t reason; /* Chronos__V1__TickReason */
    bool ignore_overlap;
    struct slice idempotency_key;
    struct slice request_hash;
    struct slice job; /* for this run alone; empty: the schedule's */
    uint64_t version; /* of the schedule that it was made from */
};

struct item_step_clock {
    int64_t by_ms;
};

struct item_rewind {
    uint64_t schedule_seq;
};

struct item_set_queue {
    struct slice name;
    uint32_t fields; /* which of those that follow are to change */
    uint32_t max_running;
    uint32_t max_running_per_key;
    bool fair;
    uint64_t max_pending;
    uint32_t rate_starts;
    int64_t rate_period_ms;
    bool paused;
    int64_t paused_until_ms;
    struct slice pause_reason;
    int64_t remove_after_ms;
    uint64_t keep_jobs_max;
    uint64_t keep_bytes_max;
    struct slice notify;
};

struct item_due {
    uint8_t nothing; /* it has no fields */
};

struct item_schedule_alarm {
    uint64_t schedule_seq;
    struct slice text;
};

struct item_pause_work {
    bool on;
    struct slice reason;
};

struct item_remove {
    uint64_t job_seq;
};

struct item_forget {
    struct slice worker_id;
};

struct item_set_access {
    uint32_t access; /* enum fsm_access */
    struct slice token;
    int64_t ttl_ms;
    struct slice revoke;
};

struct item_put_join_token {
    struct slice hash;
    uint32_t kind; /* enum fsm_join_kind */
    int64_t ttl_ms;
    uint32_t uses;
};

struct item_use_join_token {
    struct slice hash;
    uint32_t kind;
    struct slice key;
    uint64_t node_id;
};

/* The item of SetNotifier. */
struct item_set_notifier {
    struct slice name;
    uint32_t action; /* enum fsm_notifier_action */
    struct slice notifier;
    struct slice rule;
};

struct item_settle {
    uint64_t notifier;
    uint64_t notice;
    int32_t outcome; /* enum fsm_notice_outcome */
    struct slice why;
    int64_t retry_after_ms;
};

union record_item {
    struct item_submit submit;
    struct item_assign assign;
    struct item_register reg;
    struct item_update update;
    struct item_cancel cancel;
    struct item_lose lose;
    struct item_set_node set_node;
    struct item_drain drain;
    struct item_set_feature_level set_feature_level;
    struct item_put_schedule put_schedule;
    struct item_delete_schedule delete_schedule;
    struct item_pause_schedule pause_schedule;
    struct item_ticks ticks;
    struct item_run_schedule run_schedule;
    struct item_schedule_alarm schedule_alarm;
    struct item_pause_work pause_work;
    struct item_step_clock step_clock;
    struct item_rewind rewind;
    struct item_due due;
    struct item_set_queue set_queue;
    struct record_retention set_retention;
    struct item_remove remove;
    struct item_forget forget;
    struct item_set_access set_access;
    struct item_put_join_token put_join_token;
    struct item_use_join_token use_join_token;
    struct item_set_notifier set_notifier;
    struct item_settle settle;
};
