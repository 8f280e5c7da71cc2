/* Computes the hashed terms under which a job is indexed. Pure. */
#include "core/fsm/index/index_shared.h"

#include "base/patterns.h"
#include "core/fsm/jobs/batch_view.h"
#include "core/fsm/jobs/family_view.h"
#include "core/fsm/jobs/job_state.h"
#include "core/fsm/record.h"
#include "core/fsm/schedules/schedule_cause.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

uint64_t index_term(enum index_kind kind, const void *text, size_t len) {
    return XXH3_64bits_withSeed(text, len, (uint64_t) kind);
}

uint64_t index_label(struct slice key, struct slice value) {
    return XXH3_64bits_withSeed(value.data, value.len, index_term(INDEX_LABEL, key.data, key.len));
}

static uint64_t number_term(enum index_kind kind, uint64_t number) {
    uint8_t bytes[8];

    put_le64(bytes, number);
    return index_term(kind, bytes, sizeof(bytes));
}

uint64_t index_cause(uint64_t cause) {
    return number_term(INDEX_CAUSE, cause);
}

uint64_t index_parent(uint64_t seq) {
    return number_term(INDEX_PARENT, seq);
}

uint64_t index_host_run(uint64_t entry, int64_t run) {
    uint8_t bytes[16];

    put_le64(bytes, entry);
    put_le64(bytes + 8, (uint64_t) run);
    return index_term(INDEX_HOST_RUN, bytes, sizeof(bytes));
}

static void add(struct index_terms *t, uint64_t term) {
    ASSERT(t->count < INDEX_TERMS_MAX);
    t->term[t->count++] = term;
}

static void add_text(struct index_terms *t, enum index_kind kind, struct slice text) {
    if (text.len > 0)
        add(t, index_term(kind, text.data, text.len));
}

/* Adds the terms for the labels in @spec, and returns the name of its task. Specs come from
 * validated requests. Parsing stops at the first malformed field, as it does when a record is
 * matched against a query. */
static struct slice add_labels(struct index_terms *t, struct slice spec) {
    struct wire_reader r = wire_reader_of(spec);
    struct slice task = {0};
    struct wire_field f;
    size_t count = 0;

    while (wire_next(&r, &f) == 0) {
        struct slice key, value;

        if (f.number == FIELD_JOB_SPEC_TASK && f.type == WIRE_LEN)
            task = f.bytes;
        if (f.number != FIELD_JOB_SPEC_LABELS || f.type != WIRE_LEN || count > INDEX_LABELS_MAX)
            continue;
        record_map_entry(f.bytes, &key, &value);
        add(t, count++ < INDEX_LABELS_MAX ? index_label(key, value)
                                          : index_term(INDEX_MANY_LABELS, "", 0));
    }
    return wire_find(task, FIELD_TASK_NAME);
}

size_t index_labels_count(struct slice spec) {
    struct wire_reader r = wire_reader_of(spec);
    struct wire_field f;
    size_t count = 0;

    /* Nodes encode the fields in ascending order, and the count only sizes the overlay. */
    while (count < INDEX_LABELS_MAX && wire_next(&r, &f) == 0 && f.number <= FIELD_JOB_SPEC_LABELS)
        count += f.number == FIELD_JOB_SPEC_LABELS;
    return count;
}

/* Returns the latest failed attempt of @rec, or else the failure for which it was resubmitted. */
static struct record_attempt last_failed_attempt(const struct record_job *rec) {
    const struct record_attempt own =
        record_last_attempt(rec, CHRONOS__V1__ATTEMPT_END__ATTEMPT_END_FAILED);
    const struct record_resubmission prior = record_job_resubmission(rec);

    if (own.end != 0 || !prior.as_retry)
        return own;
    return (struct record_attempt){.finished_at_ms = rec->created_at_ms,
                                   .failure_reason =
                                       CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_ERROR,
                                   .message = prior.error};
}

/* Returns the failure of a failed job, or else the latest failed attempt of a job that has not
 * completed. The message of a cancelled job is not an error, and may name jobs of other scopes. */
static struct record_attempt last_failure(const struct record_job *rec) {
    if (rec->state == CHRONOS__V1__JOB_STATE__JOB_STATE_COMPLETED)
        return (struct record_attempt){0};
    if (rec->state != CHRONOS__V1__JOB_STATE__JOB_STATE_FAILED)
        return last_failed_attempt(rec);
    return (struct record_attempt){.finished_at_ms = rec->finished_at_ms,
                                   .failure_reason = rec->failure_reason,
                                   .exit_code = rec->exit_code,
                                   .term_signal = rec->term_signal,
                                   .message = rec->failure_message,
                                   .output_tail = rec->output_tail};
}

struct error_facts fsm_error_facts(const struct record_job *rec) {
    /* Failed items are reported through their step. Failed batch members are listed themselves. */
    const struct record_attempt x =
        rec->member_error.len > 0 && rec->run_first > 0 ? fsm_member_error(rec) : last_failure(rec);

    return (struct error_facts){x.failure_reason, x.exit_code, x.term_signal, x.message,
                                x.output_tail};
}

static struct fsm_failure failure_of(const struct record_job *rec, struct slice task) {
    const struct error_facts facts = fsm_error_facts(rec);
    const struct slice members = fsm_batch_of(rec).queues; /* they decide who may see a batch */

    return (struct fsm_failure){
        .cause = schedule_cause_of_job(&facts, rec->spec),
        .source = index_label(rec->queue, task) ^
                  (members.len > 0 ? index_term(INDEX_QUEUE, members.data, members.len) : 0) ^
                  index_term(INDEX_SCHEDULE, rec->schedule.data, rec->schedule.len),
        .at_ms = last_failure(rec).finished_at_ms};
}

struct fsm_failure fsm_failure_of(const struct record_job *rec) {
    return failure_of(rec, record_task_name(rec->spec));
}

bool index_is_unfinished(const struct record_job *rec) {
    return !job_state_is_terminal((Chronos__V1__JobState) rec->state) || rec->after_untold;
}

void index_terms(struct slice record, struct index_terms *ret) {
    struct record_job rec;
    struct slice task, queue_keys[PATTERNS_NAME_KEYS_MAX];
    uint8_t state, waiting;

    ret->count = 0;
    ret->unfinished = false;
    ret->failure = (struct fsm_failure){0};
    if (record_decode(&record_shape_job, record, &rec, NULL) < 0)
        return;
    ret->unfinished = index_is_unfinished(&rec);
    state = (uint8_t) rec.state;
    add(ret, index_term(INDEX_STATE, &state, 1));
    waiting = (uint8_t) fsm_wait_reason(&rec);
    if (waiting > WAIT_REASON(QUEUED))
        add(ret, index_term(INDEX_WAITING, &waiting, 1));
    for (size_t i = patterns_name_keys(rec.queue, queue_keys); i > 0; i--)
        add_text(ret, INDEX_QUEUE, queue_keys[i - 1]);
    task = add_labels(ret, rec.spec);
    add_text(ret, INDEX_TASK, task);
    add_text(ret, INDEX_SCHEDULE, rec.schedule);
    add_text(ret, INDEX_WORKER, rec.worker_id);
    if (rec.host_run != 0)
        add(ret, index_host_run(rec.host_entry, rec.host_run));
    if (rec.family.len > 0 && fsm_family_of(&rec).parent > 0)
        add(ret, index_parent(fsm_family_of(&rec).parent));
    if (!record_is_open_failure(&rec))
        return;
    ret->failure = failure_of(&rec, task);
    add(ret, index_cause(0));
    add(ret, index_cause(ret->failure.cause));
}
