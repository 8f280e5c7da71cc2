#include "core/fsm/record.h"

#include "core/fsm/item.h"
#include "lib/codec/wire_field.h"

#include <string.h>

#define F(s, m, k) WIRE_FIELD(s, m, WIRE_KIND_##k)
#define NESTED                                                                                     \
    { .kind = WIRE_KIND_NESTED }
#define SHAPE(name, struct_name)                                                                   \
    const struct record_shape record_shape_##name = {                                              \
        .table = name##_fields,                                                                    \
        .len = ARRAY_LEN(name##_fields),                                                           \
        .struct_bytes = sizeof(struct struct_name),                                                \
    }

static const struct wire_desc job_fields[] = {
    [1] = F(record_job, spec, BYTES),
    [2] = F(record_job, state, I32),
    [3] = F(record_job, attempt, U32),
    [4] = F(record_job, max_attempts, U32),
    [5] = F(record_job, worker_id, BYTES),
    [6] = F(record_job, fencing_token, U64),
    [7] = F(record_job, cancel_requested, BOOL),
    [8] = F(record_job, created_at_ms, I64),
    [9] = F(record_job, started_at_ms, I64),
    [10] = F(record_job, finished_at_ms, I64),
    [11] = F(record_job, exit_code, I32),
    [12] = F(record_job, term_signal, I32),
    [13] = F(record_job, failure_reason, I32),
    [14] = F(record_job, failure_message, BYTES),
    [15] = F(record_job, output_tail, BYTES),
    [16] = F(record_job, output_bytes, U64),
    [17] = F(record_job, output_truncated, BOOL),
    [18] = F(record_job, created_index, U64),
    [19] = F(record_job, updated_index, U64),
    [20] = F(record_job, queue, BYTES),
    [21] = F(record_job, lost_attempts, U64),
    [22] = F(record_job, released_attempts, U64),
    [23] = F(record_job, schedule, BYTES),
    [24] = F(record_job, schedule_seq, U64),
    [25] = F(record_job, schedule_generation, U64),
    [26] = F(record_job, tick_s, I64),
    [27] = F(record_job, tick_reason, I32),
    [28] = F(record_job, beside, BOOL),
    [29] = F(record_job, kill, BOOL),
    [30] = F(record_job, lost_after_ms, I64),
    [31] = F(record_job, lost_not_before_ms, I64),
    [32] = F(record_job, earlier, BYTES),
    [33] = F(record_job, wait_until_ms, I64),
    [34] = F(record_job, run_at_ms, I64),
    [35] = F(record_job, failures, U32),
    [36] = F(record_job, queue_until_ms, I64),
    [37] = F(record_job, end_by_ms, I64),
    [38] = F(record_job, retry_of, U64),
    [39] = F(record_job, retried_as, U64),
    [40] = F(record_job, created_steps_ms, I64),
    [41] = F(record_job, submitted_by, BYTES),
    [42] = F(record_job, cancelled_by, BYTES),
    [55] = F(record_job, after, BYTES),
    [56] = F(record_job, after_when, I32),
    [57] = F(record_job, after_met, BOOL),
    [58] = F(record_job, after_untold, BOOL),
    [45] = F(record_job, run, U64),
    [46] = F(record_job, bytes, U64),
    [47] = F(record_job, ended_steps_ms, I64),
    [48] = F(record_job, keyed_ms, I64),
    [49] = F(record_job, run_bytes, U64),
    [50] = F(record_job, ready_ms, I64),
    [60] = F(record_job, began_ms, I64),
    [61] = F(record_job, again_schedule, U64),
    [62] = F(record_job, again_job, U64),
    [63] = F(record_job, scoped_keys, BOOL),
    [64] = F(record_job, retry_origin, U64),
    [65] = F(record_job, open_run, BOOL),
    [66] = F(record_job, awaits_overlap, BOOL),
    [67] = F(record_job, skip_dependents, BOOL),
};
SHAPE(job, record_job);

static const struct wire_desc attempt_fields[] = {
    [1] = F(record_attempt, attempt, U32),        [2] = F(record_attempt, worker_id, BYTES),
    [3] = F(record_attempt, fencing_token, U64),  [4] = F(record_attempt, started_at_ms, I64),
    [5] = F(record_attempt, finished_at_ms, I64), [6] = F(record_attempt, end, I32),
    [7] = F(record_attempt, message, BYTES),      [8] = F(record_attempt, exit_code, I32),
    [9] = F(record_attempt, term_signal, I32),    [10] = F(record_attempt, output_bytes, U64),
    [11] = F(record_attempt, reason, I32),
};
SHAPE(attempt, record_attempt);

static const struct wire_desc worker_fields[] = {
    [1] = F(record_worker, worker_id, BYTES),
    [2] = F(record_worker, incarnation, FIXED64),
    [3] = F(record_worker, slots, U32),
    [4] = F(record_worker, node_id, U64),
    [5] = F(record_worker, version, BYTES),
    [RECORD_WORKER_LABELS] = NESTED,
    [7] = F(record_worker, lost, BOOL),
    [8] = F(record_worker, registered_index, U64),
    [9] = F(record_worker, draining, BOOL),
    [10] = F(record_worker, drain_until_ms, I64),
    [11] = F(record_worker, hello, U64),
    [12] = F(record_worker, directory, FIXED64),
    [13] = F(record_worker, start, U64),
    [14] = F(record_worker, tells_gone, BOOL),
    [15] = F(record_worker, silent_since_ms, I64),
    [16] = F(record_worker, abilities, BYTES),
};
SHAPE(worker, record_worker);

static const struct wire_desc node_fields[] = {
    [1] = F(record_node, node_id, U64),        [2] = F(record_node, disk, BYTES),
    [3] = F(record_node, peer_address, BYTES), [4] = F(record_node, client_address, BYTES),
    [5] = F(record_node, feature_max, U32),    [6] = F(record_node, draining, BOOL),
    [7] = F(record_node, drain_until_ms, I64), [8] = F(record_node, removed, BOOL),
};
SHAPE(node, record_node);

static const struct wire_desc key_fields[] = {
    [1] = F(record_key, request_hash, BYTES), [2] = F(record_key, job_seq, U64),
    [3] = F(record_key, created_at_ms, I64),  [4] = F(record_key, schedule_seq, U64),
    [5] = F(record_key, first_ordinal, U64),  [6] = F(record_key, ordinals, U64),
    [7] = F(record_key, clock_steps_ms, I64), [8] = F(record_key, names_seq, U64),
    [9] = F(record_key, more_jobs, U64),
};
SHAPE(key, record_key);

static const struct wire_desc submit_fields[] = {
    [1] = F(item_submit, spec, BYTES),           [2] = F(item_submit, idempotency_key, BYTES),
    [3] = F(item_submit, request_hash, BYTES),   [4] = F(item_submit, max_attempts, U32),
    [5] = F(item_submit, queue, BYTES),          [6] = F(item_submit, retry_of, U64),
    [7] = F(item_submit, on_each, BOOL),         [8] = F(item_submit, ignore_overlap, BOOL),
    [9] = F(item_submit, skip_dependents, BOOL),
};
SHAPE(submit, item_submit);

static const struct wire_desc assign_fields[] = {
    [1] = F(item_assign, job_seq, U64),
    [2] = F(item_assign, worker_id, BYTES),
    [3] = F(item_assign, worker_incarnation, FIXED64),
    [4] = F(item_assign, lost_after_ms, I64),
    [5] = F(item_assign, lease_ms, I64),
    [6] = F(item_assign, newest, U32),
};
SHAPE(assign, item_assign);

/* The numbers are those of chronos.v1.JobSpec. */
static const struct wire_desc limits_fields[] = {
    [8] = F(record_limits, run_timeout_ms, I64),
    [9] = F(record_limits, kill_grace_ms, I64),
    [13] = F(record_limits, lost_after_ms, I64),
};
SHAPE(limits, record_limits);

static const struct wire_desc wants_fields[] = {
    [14] = F(record_wants, user, BYTES),           [16] = F(record_wants, memory_bytes, U64),
    [17] = F(record_wants, cpu_milli, U32),        [18] = F(record_wants, tasks, U32),
    [19] = F(record_wants, limits_optional, BOOL), [28] = F(record_wants, require, BYTES),
    [29] = F(record_wants, prefer, BYTES),         [30] = F(record_wants, host, BYTES),
};
SHAPE(wants, record_wants);

static const struct wire_desc lining_fields[] = {
    [23] = F(record_lining, head_start_ms, I64),
    [26] = F(record_lining, unique, BYTES),
    [27] = F(record_lining, limit_key, BYTES),
};
SHAPE(lining, record_lining);

static const struct wire_desc unique_fields[] = {
    [1] = F(record_unique, key, BYTES),
    [2] = F(record_unique, on_conflict, I32),
};
SHAPE(unique, record_unique);

static const struct wire_desc queue_fields[] = {
    [3] = F(record_queue, max_running, U32),     [4] = F(record_queue, max_running_per_key, U32),
    [5] = F(record_queue, fair, BOOL),           [6] = F(record_queue, max_pending, U64),
    [7] = F(record_queue, rate_starts, U32),     [8] = F(record_queue, rate_period_ms, I64),
    [9] = F(record_queue, paused, BOOL),         [10] = F(record_queue, paused_until_ms, I64),
    [11] = F(record_queue, pause_reason, BYTES), [12] = F(record_queue, rate_part, I64),
    [13] = F(record_queue, rate_parts, BYTES),   [14] = F(record_queue, remove_after_ms, I64),
    [15] = F(record_queue, keep_jobs_max, U64),  [16] = F(record_queue, keep_bytes_max, U64),
    [17] = F(record_queue, counted_index, U64),  [18] = F(record_queue, ended, U64),
    [19] = F(record_queue, ended_bytes, U64),    [30] = F(record_queue, notify, BYTES),
};
SHAPE(queue, record_queue);

static const struct wire_desc set_queue_fields[] = {
    [1] = F(item_set_queue, name, BYTES),
    [2] = F(item_set_queue, fields, U32),
    [3] = F(item_set_queue, max_running, U32),
    [4] = F(item_set_queue, max_running_per_key, U32),
    [5] = F(item_set_queue, fair, BOOL),
    [6] = F(item_set_queue, max_pending, U64),
    [7] = F(item_set_queue, rate_starts, U32),
    [8] = F(item_set_queue, rate_period_ms, I64),
    [9] = F(item_set_queue, paused, BOOL),
    [10] = F(item_set_queue, paused_until_ms, I64),
    [11] = F(item_set_queue, pause_reason, BYTES),
    [14] = F(item_set_queue, remove_after_ms, I64),
    [15] = F(item_set_queue, keep_jobs_max, U64),
    [16] = F(item_set_queue, keep_bytes_max, U64),
    [30] = F(item_set_queue, notify, BYTES),
};
SHAPE(set_queue, item_set_queue);

static const struct wire_desc times_fields[] = {
    [20] = F(record_times, retry, BYTES),          [21] = F(record_times, queue_timeout_ms, I64),
    [22] = F(record_times, total_timeout_ms, I64), [24] = F(record_times, run_at_ms, I64),
    [25] = F(record_times, delay_ms, I64),
};
SHAPE(times, record_times);

static const struct wire_desc after_fields[] = {
    [32] = F(record_after, last, BYTES),
    [33] = F(record_after, when, I32),
};
SHAPE(after, record_after);

static const struct wire_desc retry_fields[] = {
    [1] = F(record_retry, times, U32),
    [2] = F(record_retry, delay_ms, I64),
    [3] = F(record_retry, factor_milli, U32),
    [4] = F(record_retry, max_delay_ms, I64),
    [5] = F(record_retry, final_exit_codes, BYTES),
};
SHAPE(retry, record_retry);

static const struct wire_desc register_fields[] = {
    [1] = F(item_register, worker_id, BYTES),
    [2] = F(item_register, incarnation, FIXED64),
    [3] = F(item_register, slots, U32),
    [4] = F(item_register, node_id, U64),
    [5] = F(item_register, version, BYTES),
    [RECORD_WORKER_LABELS] = NESTED,
    [ITEM_REGISTER_HELD] = NESTED,
    [8] = F(item_register, hello, U64),
    [9] = F(item_register, applied_index, U64),
    [10] = F(item_register, directory, FIXED64),
    [11] = F(item_register, start, U64),
    [12] = F(item_register, tells_gone, BOOL),
    [ITEM_REGISTER_GONE] = NESTED,
    [14] = F(item_register, others_gone, BOOL),
    [15] = F(item_register, abilities, BYTES),
};
SHAPE(register, item_register);

static const struct wire_desc held_fields[] = {
    [1] = F(item_held, job_seq, U64),
    [2] = F(item_held, fencing_token, U64),
};
SHAPE(held, item_held);

static const struct wire_desc update_fields[] = {
    [1] = F(item_update, job_seq, U64),      [2] = F(item_update, fencing_token, U64),
    [3] = F(item_update, outcome, I32),      [4] = F(item_update, reason, I32),
    [5] = F(item_update, message, BYTES),    [6] = F(item_update, exit_code, I32),
    [7] = F(item_update, term_signal, I32),  [8] = F(item_update, output_tail, BYTES),
    [9] = F(item_update, output_bytes, U64), [10] = F(item_update, output_truncated, BOOL),
    [11] = F(item_update, started, BOOL),
};
SHAPE(update, item_update);

static const struct wire_desc cancel_fields[] = {[1] = F(item_cancel, job_seq, U64)};
SHAPE(cancel, item_cancel);

static const struct wire_desc lose_fields[] = {
    [1] = F(item_lose, worker_id, BYTES),
    [2] = F(item_lose, incarnation, FIXED64),
    [3] = F(item_lose, silent_ms, I64),
    [4] = F(item_lose, declared, BOOL),
};
SHAPE(lose, item_lose);

static const struct wire_desc set_node_fields[] = {
    [1] = F(item_set_node, node_id, U64),        [2] = F(item_set_node, disk, BYTES),
    [3] = F(item_set_node, peer_address, BYTES), [4] = F(item_set_node, client_address, BYTES),
    [5] = F(item_set_node, feature_max, U32),
};
SHAPE(set_node, item_set_node);

static const struct wire_desc drain_fields[] = {
    [1] = F(item_drain, node_id, U64),
    [2] = F(item_drain, worker_id, BYTES),
    [3] = F(item_drain, on, BOOL),
    [4] = F(item_drain, timeout_ms, I64),
};
SHAPE(drain, item_drain);

static const struct wire_desc set_feature_level_fields[] = {
    [1] = F(item_set_feature_level, level, U32),
    [2] = F(item_set_feature_level, formed, BOOL),
};
SHAPE(set_feature_level, item_set_feature_level);

static const struct wire_desc schedule_fields[] = {
    [1] = F(record_schedule, seq, U64),
    [2] = F(record_schedule, name, BYTES),
    [3] = F(record_schedule, spec, BYTES),
    [4] = F(record_schedule, job, BYTES),
    [5] = F(record_schedule, version, U64),
    [6] = F(record_schedule, generation, U64),
    [7] = F(record_schedule, created_at_ms, I64),
    [8] = F(record_schedule, updated_at_ms, I64),
    [9] = F(record_schedule, watermark_s, I64),
    [10] = F(record_schedule, paused, BOOL),
    [11] = F(record_schedule, paused_until_ms, I64),
    [12] = F(record_schedule, pause_reason, BYTES),
    [13] = F(record_schedule, open_runs, BYTES),
    [RECORD_SCHEDULE_BUFFERED] = NESTED,
    [15] = F(record_schedule, fired, U64),
    [16] = F(record_schedule, skipped, U64),
    [17] = F(record_schedule, next_ordinal, U64),
    [18] = F(record_schedule, first_ordinal, U64),
    [19] = F(record_schedule, alarm, BYTES),
    [20] = F(record_schedule, max_attempts, U32),
    [21] = F(record_schedule, queue, BYTES),
    [22] = F(record_schedule, overlap, I32),
    [23] = F(record_schedule, pause_on_failure, BOOL),
    [24] = F(record_schedule, max_runs, U64),
    [25] = F(record_schedule, updated_index, U64),
    [26] = F(record_schedule, resumed_ms, I64),
    [27] = F(record_schedule, runs_counted, U64),
    [28] = F(record_schedule, pause_ran_out, BOOL),
    [29] = F(record_schedule, ran, BYTES),
    [30] = F(record_schedule, created_by, BYTES),
    [31] = F(record_schedule, updated_by, BYTES),
    [70] = F(record_schedule, follows, BYTES),
    [71] = F(record_schedule, open_ticks, BYTES),
    [72] = F(record_schedule, gap_first_s, I64),
    [73] = F(record_schedule, gap_last_s, I64),
    [75] = F(record_schedule, on_each, BOOL),
    [76] = F(record_schedule, each_open, BYTES),
    [45] = F(record_schedule, keep.ms, I64),
    [46] = F(record_schedule, keep.runs, U64),
    [47] = F(record_schedule, keep.runs_max, U64),
    [48] = F(record_schedule, keep.bytes_max, U64),
    [49] = F(record_schedule, first_run, U64),
    [50] = F(record_schedule, run_bytes, U64),
    [80] = F(record_schedule, runs, BYTES),
    [81] = F(record_schedule, consecutive_failures, U64),
    [82] = F(record_schedule, broken_since_ms, I64),
    [83] = F(record_schedule, missed, U64),
    [84] = F(record_schedule, last_line, BYTES),
    [85] = F(record_schedule, each_ended, BYTES),
    [86] = F(record_schedule, promised, BYTES),
};
SHAPE(schedule, record_schedule);

static const struct wire_desc audit_fields[] = {
    [1] = F(record_audit, at_ms, I64),     [2] = F(record_audit, clock_steps_ms, I64),
    [3] = F(record_audit, index, U64),     [4] = F(record_audit, name, BYTES),
    [5] = F(record_audit, address, BYTES), [6] = F(record_audit, method, BYTES),
    [7] = F(record_audit, kind, BYTES),    [8] = F(record_audit, object, BYTES),
    [9] = F(record_audit, more, U64),      [10] = F(record_audit, refused, BYTES),
    [11] = F(record_audit, detail, BYTES),
};
SHAPE(audit, record_audit);

static const struct wire_desc caller_fields[] = {
    [1] = F(item_caller, name, BYTES),   [2] = F(item_caller, address, BYTES),
    [3] = F(item_caller, method, BYTES), [4] = F(item_caller, object, BYTES),
    [5] = F(item_caller, scoped, BOOL),
};
SHAPE(caller, item_caller);

static const struct wire_desc buffered_fields[] = {
    [1] = F(record_buffered, tick_s, I64),
    [2] = F(record_buffered, ordinal, U64),
    [3] = F(record_buffered, reason, I32),
};
SHAPE(buffered, record_buffered);

static const struct wire_desc name_fields[] = {
    [1] = F(record_name, seq, U64),
};
SHAPE(name, record_name);

static const struct wire_desc tick_fields[] = {
    [1] = F(record_tick, tick_s, I64),          [2] = F(record_tick, last_tick_s, I64),
    [3] = F(record_tick, count, U64),           [4] = F(record_tick, fired, BOOL),
    [5] = F(record_tick, waiting, BOOL),        [6] = F(record_tick, reason, I32),
    [7] = F(record_tick, job_seq, U64),         [8] = F(record_tick, decided_at_ms, I64),
    [9] = F(record_tick, generation, U64),      [10] = F(record_tick, cause, I32),
    [11] = F(record_tick, clock_steps_ms, I64), [70] = F(record_tick, after, BYTES),
    [80] = F(record_tick, promises, U32),       [81] = F(record_tick, alone, BOOL),
    [82] = F(record_tick, rerun, BOOL),
};
SHAPE(tick, record_tick);

/* The numbers are those of chronos.v1.ScheduleSpec. */
static const struct wire_desc following_fields[] = {
    [7] = F(record_following, start_ms, I64),
    [8] = F(record_following, end_ms, I64),
    [RECORD_FOLLOWING_AFTER] = NESTED,
    [71] = F(record_following, when, I32),
};
SHAPE(following, record_following);

/* So are these. */
static const struct wire_desc promises_fields[] = {
    [14] = F(record_promises, spread_ms, I64),
    [15] = F(record_promises, jitter_ms, I64),
    [80] = F(record_promises, start_within_ms, I64),
    [81] = F(record_promises, finish_within_ms, I64),
    [82] = F(record_promises, longer_than_ms, I64),
};
SHAPE(promises, record_promises);

static const struct wire_desc put_schedule_fields[] = {
    [1] = F(item_put_schedule, name, BYTES),
    [2] = F(item_put_schedule, spec, BYTES),
    [3] = F(item_put_schedule, job, BYTES),
    [4] = F(item_put_schedule, create, BOOL),
    [5] = F(item_put_schedule, version, U64),
    [6] = F(item_put_schedule, new_generation, BOOL),
    [7] = F(item_put_schedule, paused, BOOL),
    [8] = F(item_put_schedule, idempotency_key, BYTES),
    [9] = F(item_put_schedule, request_hash, BYTES),
    [10] = F(item_put_schedule, max_attempts, U32),
    [11] = F(item_put_schedule, queue, BYTES),
    [12] = F(item_put_schedule, overlap, I32),
    [13] = F(item_put_schedule, pause_on_failure, BOOL),
    [14] = F(item_put_schedule, max_runs, U64),
    [16] = F(item_put_schedule, handover, BYTES),
    [75] = F(item_put_schedule, on_each, BOOL),
    [45] = F(item_put_schedule, keep.ms, I64),
    [46] = F(item_put_schedule, keep.runs, U64),
    [47] = F(item_put_schedule, keep.runs_max, U64),
    [48] = F(item_put_schedule, keep.bytes_max, U64),
};
SHAPE(put_schedule, item_put_schedule);

static const struct wire_desc handover_fields[] = {
    [1] = F(item_handover, at_ms, I64),         [2] = F(item_handover, from_s, I64),
    [3] = F(item_handover, watermark_s, I64),   [4] = F(item_handover, first_s, I64),
    [5] = F(item_handover, last_s, I64),        [6] = F(item_handover, count, U64),
    [7] = F(item_handover, keep_waiting, BOOL),
};
SHAPE(handover, item_handover);

static const struct wire_desc delete_schedule_fields[] = {
    [1] = F(item_delete_schedule, name, BYTES),
    [2] = F(item_delete_schedule, version, U64),
    [3] = F(item_delete_schedule, cancel_open_runs, BOOL),
};
SHAPE(delete_schedule, item_delete_schedule);

static const struct wire_desc pause_schedule_fields[] = {
    [1] = F(item_pause_schedule, name, BYTES),
    [2] = F(item_pause_schedule, on, BOOL),
    [3] = F(item_pause_schedule, until_ms, I64),
    [4] = F(item_pause_schedule, reason, BYTES),
};
SHAPE(pause_schedule, item_pause_schedule);

static const struct wire_desc ticks_fields[] = {
    [1] = F(item_ticks, schedule_seq, U64),
    [2] = F(item_ticks, generation, U64),
    [3] = F(item_ticks, watermark_s, I64),
    [ITEM_TICKS_TICK] = NESTED,
};
SHAPE(ticks, item_ticks);

static const struct wire_desc item_tick_fields[] = {
    [1] = F(item_tick, tick_s, I64),
    [2] = F(item_tick, last_tick_s, I64),
    [3] = F(item_tick, count, U64),
    [4] = F(item_tick, reason, I32),
};
SHAPE(item_tick, item_tick);

static const struct wire_desc run_schedule_fields[] = {
    [1] = F(item_run_schedule, name, BYTES),
    [3] = F(item_run_schedule, reason, I32),
    [4] = F(item_run_schedule, ignore_overlap, BOOL),
    [5] = F(item_run_schedule, idempotency_key, BYTES),
    [6] = F(item_run_schedule, request_hash, BYTES),
    [7] = F(item_run_schedule, job, BYTES),
    [8] = F(item_run_schedule, version, U64),
};
SHAPE(run_schedule, item_run_schedule);

static const struct wire_desc schedule_alarm_fields[] = {
    [1] = F(item_schedule_alarm, schedule_seq, U64),
    [2] = F(item_schedule_alarm, text, BYTES),
};
SHAPE(schedule_alarm, item_schedule_alarm);

static const struct wire_desc pause_work_fields[] = {
    [1] = F(item_pause_work, on, BOOL),
    [2] = F(item_pause_work, reason, BYTES),
};
SHAPE(pause_work, item_pause_work);
static const struct wire_desc step_clock_fields[] = {[1] = F(item_step_clock, by_ms, I64)};
SHAPE(step_clock, item_step_clock);

static const struct wire_desc rewind_fields[] = {[1] = F(item_rewind, schedule_seq, U64)};
SHAPE(rewind, item_rewind);

static const struct wire_desc due_fields[] = {{.kind = WIRE_KIND_NONE}};
SHAPE(due, item_due);

static const struct wire_desc retention_fields[] = {
    [1] = F(record_retention, ended_ms, I64), [2] = F(record_retention, failed_ms, I64),
    [3] = F(record_retention, runs_ms, I64),  [4] = F(record_retention, last_runs, I64),
    [5] = F(record_retention, max_jobs, I64), [6] = F(record_retention, max_bytes, I64),
};
SHAPE(retention, record_retention);

static const struct wire_desc remove_fields[] = {[1] = F(item_remove, job_seq, U64)};
SHAPE(remove, item_remove);

static const struct wire_desc forget_fields[] = {[1] = F(item_forget, worker_id, BYTES)};
SHAPE(forget, item_forget);

static const struct wire_desc set_access_fields[] = {
    [1] = F(item_set_access, access, U32),
    [2] = F(item_set_access, token, BYTES),
    [3] = F(item_set_access, ttl_ms, I64),
    [4] = F(item_set_access, revoke, BYTES),
};
SHAPE(set_access, item_set_access);

static const struct wire_desc access_fields[] = {[1] = F(record_access, access, U32)};
SHAPE(access, record_access);

static const struct wire_desc token_fields[] = {
    [1] = F(record_token, id, BYTES),        [2] = F(record_token, name, BYTES),
    [3] = F(record_token, role, U32),        [4] = F(record_token, rights, U32),
    [5] = F(record_token, queues, BYTES),    [6] = F(record_token, schedules, BYTES),
    [7] = F(record_token, secret, BYTES),    [8] = F(record_token, created_by, BYTES),
    [9] = F(record_token, created_ms, I64),  [10] = F(record_token, expires_ms, I64),
    [11] = F(record_token, revoked_ms, I64),
};
SHAPE(token, record_token);

static const struct wire_desc put_join_token_fields[] = {
    [1] = F(item_put_join_token, hash, BYTES),
    [2] = F(item_put_join_token, kind, U32),
    [3] = F(item_put_join_token, ttl_ms, I64),
    [4] = F(item_put_join_token, uses, U32),
};
SHAPE(put_join_token, item_put_join_token);

static const struct wire_desc use_join_token_fields[] = {
    [1] = F(item_use_join_token, hash, BYTES),
    [2] = F(item_use_join_token, kind, U32),
    [3] = F(item_use_join_token, key, BYTES),
    [4] = F(item_use_join_token, node_id, U64),
};
SHAPE(use_join_token, item_use_join_token);

static const struct wire_desc set_notifier_fields[] = {
    [1] = F(item_set_notifier, name, BYTES),
    [2] = F(item_set_notifier, action, U32),
    [3] = F(item_set_notifier, notifier, BYTES),
    [4] = F(item_set_notifier, rule, BYTES),
};
SHAPE(set_notifier, item_set_notifier);

static const struct wire_desc settle_fields[] = {
    [1] = F(item_settle, notifier, U64),       [2] = F(item_settle, notice, U64),
    [3] = F(item_settle, outcome, I32),        [4] = F(item_settle, why, BYTES),
    [5] = F(item_settle, retry_after_ms, I64),
};
SHAPE(settle, item_settle);

static const struct wire_desc notifier_fields[] = {
    [1] = F(record_notifier, number, U64),       [2] = F(record_notifier, name, BYTES),
    [3] = F(record_notifier, format, U32),       [4] = F(record_notifier, address, BYTES),
    [5] = F(record_notifier, secret, BYTES),     [6] = F(record_notifier, old_secret, BYTES),
    [7] = F(record_notifier, old_until_ms, I64), [8] = F(record_notifier, created_at_ms, I64),
    [9] = F(record_notifier, created_by, BYTES), [10] = F(record_notifier, first, U64),
    [11] = F(record_notifier, next, U64),        [12] = F(record_notifier, tries, U32),
    [13] = F(record_notifier, try_ms, I64),      [14] = F(record_notifier, asked_ms, I64),
    [15] = F(record_notifier, tried_ms, I64),    [16] = F(record_notifier, error, BYTES),
    [17] = F(record_notifier, off, BOOL),        [18] = F(record_notifier, delivered, U64),
    [19] = F(record_notifier, lost, U64),        [20] = F(record_notifier, delivered_at_ms, I64),
    [21] = F(record_notifier, only_named, BOOL),
};
SHAPE(notifier, record_notifier);

static const struct wire_desc notice_fields[] = {
    [1] = F(record_notice, event, I32),
    [2] = F(record_notice, at_ms, I64),
    [3] = F(record_notice, index, U64),
    [4] = F(record_notice, ordinal, U32),
    [5] = F(record_notice, schedule, BYTES),
    [6] = F(record_notice, queue, BYTES),
    [7] = F(record_notice, job_seq, U64),
    [8] = F(record_notice, job_name, BYTES),
    [9] = F(record_notice, state, I32),
    [10] = F(record_notice, tick_s, I64),
    [11] = F(record_notice, last_tick_s, I64),
    [12] = F(record_notice, count, U64),
    [13] = F(record_notice, tick_reason, I32),
    [14] = F(record_notice, attempt, U32),
    [15] = F(record_notice, failure_reason, I32),
    [16] = F(record_notice, exit_code, I32),
    [17] = F(record_notice, term_signal, I32),
    [18] = F(record_notice, message, BYTES),
    [19] = F(record_notice, output, BYTES),
    [20] = F(record_notice, failures, U64),
    [21] = F(record_notice, broken_since_ms, I64),
    [22] = F(record_notice, worker, BYTES),
    [23] = F(record_notice, clock_steps_ms, I64),
};
SHAPE(notice, record_notice);

/* The number is that of chronos.v1.JobSpec. */
static const struct wire_desc named_fields[] = {[12] = F(record_named, name, BYTES)};
SHAPE(named, record_named);

/* The number is that of chronos.v1.ScheduleSpec. */
static const struct wire_desc told_fields[] = {[120] = F(record_told, notify, BYTES)};
SHAPE(told, record_told);

int record_decode(const struct record_shape *shape, struct slice bytes, void *out,
                  size_t *ret_offset) {
    ASSERT(shape);
    ASSERT(out);
    memset(out, 0, shape->struct_bytes);
    return wire_decode(bytes, shape->table, shape->len, out, ret_offset);
}

/* Every node writes a job's record at each transition, so its loops are unrolled. */
static size_t job_bytes_max(const void *in) {
    size_t n = 0;

#pragma GCC unroll 128
    for (size_t i = 1; i < ARRAY_LEN(job_fields); i++)
        n += wire_field_bytes_max(job_fields[i], in);
    return n;
}

static uint8_t *job_put(const void *in, uint8_t *p) {
#pragma GCC unroll 128
    for (size_t i = 1; i < ARRAY_LEN(job_fields); i++)
        p = wire_field_put(job_fields[i], (uint32_t) i, in, p);
    return p;
}

int record_encode(const struct record_shape *shape, const void *in, struct buf *b) {
    bool is_job = shape == &record_shape_job;
    size_t room = is_job ? job_bytes_max(in) : wire_encode_bytes_max(shape->table, shape->len, in);
    uint8_t *end;
    int r;

    ASSERT(in);
    ASSERT(b);
    buf_clear(b);
    r = buf_reserve(b, room);
    if (r < 0)
        return r;
    end = is_job ? job_put(in, b->data) : wire_encode(shape->table, shape->len, in, b->data);
    b->len = (size_t) (end - b->data);
    ASSERT(b->len <= room);
    return 0;
}
