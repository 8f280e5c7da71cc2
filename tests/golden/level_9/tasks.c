/* Writes the entries of level 9 for keys in any scope and for the details of stages. */
#include "golden/level_7/level_7.h"

#define POLLER "stager"

/* Returns a command that submits a job with a fixed key to @queue. @hash identifies its request. */
static struct bytes *keyed(const struct writer *w, const char *queue, const char *hash) {
    Chronos__Internal__V1__SubmitJobItem item = CHRONOS__INTERNAL__V1__SUBMIT_JOB_ITEM__INIT;
    Chronos__V1__JobSpec spec = shell_spec();
    uint8_t packed[64];

    item.queue = spec.queue = pb_text(queue);
    item.max_attempts = 1;
    item.spec = (ProtobufCBinaryData){chronos__v1__job_spec__pack(&spec, packed), packed};
    item.idempotency_key = pb_text("row-1");
    item.request_hash = (ProtobufCBinaryData){strlen(hash), (uint8_t *) pb_text(hash)};
    item.key_in_any_scope = true;
    return COMMAND_OF(SUBMIT_JOB, SubmitJob, item, w->now_ms);
}

/* Only an unscoped caller finds the key of another scope, and only for the same request. */
static void write_any_scope(struct writer *w) {
    (void) put_job(w, "submit_row_scoped", from_scoped_token(keyed(w, QUEUE, "aaaa"), w->now_ms));
    put_expecting(w, "repeat_row_unscoped", FSM_EXISTING, keyed(w, QUEUE, "aaaa"));
    put_expecting(w, "submit_row_in_other_scope", FSM_OK,
                  from_scoped_token(keyed(w, "team-b", "aaaa"), w->now_ms));
    put_expecting(w, "submit_other_row_unscoped", FSM_OK, keyed(w, QUEUE, "bbbb"));
}

/* A failed job keeps a stage that is nested and has a duration. */
static void write_nested_stage(struct writer *w) {
    Chronos__V1__Checkpoint checkpoint = CHRONOS__V1__CHECKPOINT__INIT;
    Chronos__V1__Stage stage = CHRONOS__V1__STAGE__INIT, *stages[] = {&stage};
    Chronos__Internal__V1__UpdateJobStatus end, report;
    Chronos__V1__Task task;
    uint8_t packed[64];
    uint64_t seq;

    write_poller(w, POLLER);
    seq = put_spec(w, "submit_staged", task_spec(&task, "charge"));
    report = end = write_start(w, seq, POLLER);
    stage.name = pb_text("inner");
    stage.timing_case = CHRONOS__V1__STAGE__TIMING_DURATION_MS;
    stage.duration_ms = 1500;
    stage.nesting_case = CHRONOS__V1__STAGE__NESTING_NESTED;
    stage.nested = true;
    checkpoint.stages = stages;
    checkpoint.n_stages = 1;
    report.outcome = O(SAVED);
    report.save_number = 1;
    report.checkpoint.data = packed;
    report.checkpoint.len = chronos__v1__checkpoint__pack(&checkpoint, packed);
    put_ok(w, "save_nested", COMMAND(UPDATE_JOB_STATUS, report, w->now_ms));
    write_end(w, end, NULL);
    assert_int_not_equal(job(w, seq)->checkpoint_bytes, 0);
}

void write_level_9_tasks(struct writer *w) {
    write_any_scope(w);
    write_nested_stage(w);
}
