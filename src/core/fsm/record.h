/* The records of the state store and the items of commands, as flat structs over borrowed bytes.
 *
 * The structs and their shapes are generated from the schemas in proto/chronos/internal/v1 by
 * tools/generate/records.py. The schemas document each field and the key of each record. A slice
 * points into the decoded bytes and is valid as long as they are. Pure. */
#pragma once

#include "lib/codec/wire.h"

#include "base/buf.h"
#include "base/codec.h"

#include "chronos/generated/field_numbers.h"
#include "chronos/v1/job.pb-c.h"

#define RECORD_JOB_KEY_BYTES 9
#define RECORD_NODE_KEY_BYTES 9
#define RECORD_SCHEDULE_KEY_BYTES 9
#define RECORD_TICK_KEY_BYTES 17
#define RECORD_AUDIT_KEY_BYTES 9
#define RECORD_DISK_BYTES 16
#define RECORD_NAME_BYTES_MAX 145 /* a scoped idempotency key, the longest name in a key */
#define RECORD_KEY_BYTES_MAX (1 + RECORD_NAME_BYTES_MAX)

/* The table that maps the fields of a message to the members of its struct. */
struct record_shape {
    const struct wire_desc *table;
    size_t len;
    size_t struct_bytes;
};

#include "chronos/generated/records.h"

/* Fields of a JobSpec from this number on are its options: requirements, times, its place in the
 * line. Most jobs have none, and their readers need not walk through the rest. */
#define RECORD_OPTIONS_FIELD FIELD_JOB_SPEC_USER

static inline struct slice record_job_options(const struct record_job *rec) {
    size_t skip = rec->plain_bytes;

    ASSERT(skip <= rec->spec.len);
    return skip == 0 ? rec->spec : slice_of(rec->spec.data + skip, rec->spec.len - skip);
}

/* Returns JobSpec.resubmission, which is zeroed if it is absent or the job is a manual retry. */
struct record_resubmission record_job_resubmission(const struct record_job *rec);

/* Returns the first job of the chain of manual retries that job @seq belongs to. */
static inline uint64_t record_job_origin(uint64_t seq, const struct record_job *rec) {
    return rec->retry_origin ? rec->retry_origin : rec->retry_of ? rec->retry_of : seq;
}

/* Returns true if the job is an approval step that was rejected. It has failed or is cancelled. */
static inline bool record_job_is_rejected(const struct record_job *rec) {
    return rec->approval.len > 0 &&
           rec->failure_reason == (int32_t) CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_REJECTED;
}

/* Returns true if the job was cancelled because an upstream job did not complete. A cancellation by
 * a client leaves no message. */
static inline bool record_job_lost_upstream(const struct record_job *rec) {
    return rec->state == (int32_t) CHRONOS__V1__JOB_STATE__JOB_STATE_CANCELLED && !rec->after_met &&
           rec->failure_message.len > 0 &&
           rec->after_when == CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ALL_SUCCESS;
}

/* Returns true if the retry of an upstream job also retries this job. A replaced job was cancelled
 * for its successor. A step runs again only in a rerun, which applies the rules of approvals. */
static inline bool record_job_returns_with_upstream(const struct record_job *rec) {
    return record_job_lost_upstream(rec) && rec->after.len > 0 && rec->replaced_by == 0 &&
           rec->step.len == 0;
}

/* Returns true if the job is a batch or an approval step, which are not work for their queue. */
static inline bool record_job_needs_no_worker(const struct record_job *rec) {
    return rec->batch.len + rec->approval.len > 0;
}

/* Returns true if the job has failed, and has not been retried, rerun or dismissed. */
bool record_is_open_failure(const struct record_job *rec);

/* Returns the newest of the job's earlier attempts that has the AttemptEnd @end, or any end if @end
 * is 0. All its fields are 0 if there is none. */
struct record_attempt record_last_attempt(const struct record_job *rec, int32_t end);

/* Returns the schedule of which @rec is a run, the retry of a run or an item, or 0. */
static inline uint64_t record_job_schedule(const struct record_job *rec) {
    return rec->schedule_seq     ? rec->schedule_seq
           : rec->again_schedule ? rec->again_schedule
                                 : rec->item_schedule;
}

/* Returns the first job of the workflow's run of which @rec is a step or an item, or 0. */
static inline uint64_t record_job_run(const struct record_job *rec) {
    return rec->run_first ? rec->run_first : rec->item_run;
}

/* Returns true if the encoded RunParams @params has the values of declared parameters. */
bool record_params_declared(struct slice params);
/* Reads the next encoded map entry from the @fields of a RunParams. Returns false at the end. */
bool record_next_param(struct wire_reader *fields, struct slice *ret_entry);
/* Decodes an entry of a map of strings. */
void record_map_entry(struct slice entry, struct slice *ret_key, struct slice *ret_value);
#define RECORD_PARAMS_BRIEF_BYTES 4096
/* Copies the nonempty values of @params to @out as a RunParams, and returns it. Long values are
 * replaced with "...". The result is empty unless @params are declared, because free variables may
 * be confidential. */
struct slice record_params_brief(struct slice params, uint8_t out[RECORD_PARAMS_BRIEF_BYTES]);

/* Returns the task name in the encoded JobSpec @spec, or an empty slice if it is not a task. */
struct slice record_task_name(struct slice spec);

/* Returns the queue in the encoded JobSpec @spec, or the default queue if it has none. */
struct slice record_spec_queue(struct slice spec);

/* Reads the next step from the fields of an encoded ScheduleSpec. @ret_encoded may be NULL. Returns
 * 0, WIRE_END or ERR_PROTO. */
int record_next_step(struct wire_reader *spec, struct record_step *ret,
                     struct slice *ret_encoded) _must_check_;

/* Zero @out and decode. 0, or ERR_PROTO with *ret_offset. @ret_offset may be NULL. */
int record_decode(const struct record_shape *shape, struct slice bytes, void *out,
                  size_t *ret_offset) _must_check_;
/* Replace the content of @b by the encoding of @in. 0, -ENOMEM, ERR_LIMIT. */
int record_encode(const struct record_shape *shape, const void *in, struct buf *b) _must_check_;

/* Returns the key of 9 bytes that consists of @prefix and @number. */
static inline struct slice record_number_key(char prefix, uint64_t number, uint8_t out[9]) {
    out[0] = (uint8_t) prefix;
    put_be64(out + 1, number);
    return slice_of(out, 9);
}

static inline struct slice record_job_key(uint64_t seq, uint8_t out[RECORD_JOB_KEY_BYTES]) {
    return record_number_key('j', seq, out);
}

static inline struct slice record_node_key(uint64_t id, uint8_t out[RECORD_NODE_KEY_BYTES]) {
    return record_number_key('n', id, out);
}

static inline struct slice record_schedule_key(uint64_t seq,
                                               uint8_t out[RECORD_SCHEDULE_KEY_BYTES]) {
    return record_number_key('s', seq, out);
}

static inline struct slice record_audit_key(uint64_t number, uint8_t out[RECORD_AUDIT_KEY_BYTES]) {
    return record_number_key('a', number, out);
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

/* Returns the name in a key that record_name_key() has built. */
static inline struct slice record_key_name(struct slice key) {
    return slice_of(key.data + 1, key.len - 1);
}

/* Returns the steady time of the job's submit or, for a replacement, of the first replaced job. */
static inline int64_t record_job_first_submit_ms(const struct record_job *rec) {
    return rec->replaces > 0 ? rec->first_submit_ms : rec->created_at_ms - rec->created_steps_ms;
}
