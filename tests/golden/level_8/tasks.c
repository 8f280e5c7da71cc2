/* Writes the entries of level 8 for receipts, checkpoints and stages. */
#include "golden/level_8/level_8.h"

#include "lib/job/job_id.h"

#define POLLER "importer"

static uint64_t put_task(struct writer *w, char *batch) {
    Chronos__V1__Task task;
    Chronos__V1__JobSpec spec = task_spec(&task, "import");

    spec.in_batch = pb_text(batch);
    return put_spec(w, "submit_task", spec);
}

static void write_confirming_poller(struct writer *w, const char *id) {
    Chronos__Internal__V1__RegisterWorkerItem item = registration(id, FSM_RECEIPT_WORD);

    item.tasks = pb_text("import");
    item.poll_hash = 1;
    write_worker(w, item);
}

/* An attempt of @seq confirms its receipt, saves a value and a stage, and fails. */
static void write_saving_failure(struct writer *w, uint64_t seq) {
    const Chronos__Internal__V1__UpdateJobStatus end = write_start(w, seq, POLLER);
    Chronos__Internal__V1__UpdateJobStatus report = end;
    Chronos__V1__Checkpoint checkpoint = CHRONOS__V1__CHECKPOINT__INIT;
    Chronos__V1__Stage stage = CHRONOS__V1__STAGE__INIT, *stages[] = {&stage};
    uint8_t packed[64];

    report.outcome = O(RECEIVED);
    put_ok(w, "received", COMMAND(UPDATE_JOB_STATUS, report, w->now_ms));
    assert_false(job(w, seq)->awaits_receipt);
    stage.name = pb_text("download");
    stage.result = pb_text("[1,2]");
    checkpoint.value = pb_text("{\"row\":17}");
    checkpoint.stages = stages;
    checkpoint.n_stages = 1;
    report.outcome = O(SAVED);
    report.save_number = 1;
    report.checkpoint.data = packed;
    report.checkpoint.len = chronos__v1__checkpoint__pack(&checkpoint, packed);
    put_ok(w, "save", COMMAND(UPDATE_JOB_STATUS, report, w->now_ms));
    write_end(w, end, NULL);
    assert_int_not_equal(job(w, seq)->checkpoint_bytes, 0);
}

static uint64_t put_retry_from_start(struct writer *w, uint64_t seq) {
    Chronos__Internal__V1__SubmitJobItem item = CHRONOS__INTERNAL__V1__SUBMIT_JOB_ITEM__INIT;

    item.retry_of = seq;
    item.from_start = true;
    return put_job(w, "retry_from_start", COMMAND_OF(SUBMIT_JOB, SubmitJob, item, w->now_ms));
}

/* A retry inherits the checkpoint unless it starts over, and a completion deletes it. */
static void write_retries(struct writer *w) {
    uint64_t seq = put_task(w, NULL);

    write_saving_failure(w, seq);
    seq = put_retry_from_start(w, seq);
    assert_int_equal(job(w, seq)->checkpoint_bytes, 0);
    write_saving_failure(w, seq);
    seq = put_job(w, "retry_resumes", cmd_retry(seq, w->now_ms));
    assert_int_not_equal(job(w, seq)->checkpoint_bytes, 0);
    write_end(w, write_start(w, seq, POLLER), "");
    assert_int_equal(job(w, seq)->checkpoint_bytes, 0);
}

static void write_reopened_batch(struct writer *w) {
    Chronos__Internal__V1__CloseBatch close = CHRONOS__INTERNAL__V1__CLOSE_BATCH__INIT;
    Chronos__V1__Batch batch = CHRONOS__V1__BATCH__INIT;
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    char id[JOB_ID_BYTES_MAX];
    uint64_t reopened;

    batch.close_timeout_ms = 60000;
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_BATCH;
    spec.batch = &batch;
    close.job_seq = put_spec(w, "submit_batch", spec);
    job_id_format(close.job_seq, id);
    write_saving_failure(w, put_task(w, id));
    put_ok(w, "close_batch", COMMAND(CLOSE_BATCH, close, w->now_ms));
    write_due(w, 0);
    reopened = put_retry_from_start(w, close.job_seq);
    write_due(w, 0);
    assert_true(job(w, reopened)->batch->from_start);
    assert_int_equal(job(w, reopened + 1)->member_of, reopened);
    assert_int_equal(job(w, reopened + 1)->checkpoint_bytes, 0);
}

/* A lost worker returns the attempt that it has not confirmed. The next one stays unconfirmed. */
static void write_unconfirmed(struct writer *w) {
    const uint64_t seq = put_task(w, NULL);

    write_confirming_poller(w, "crashed");
    (void) write_start(w, seq, "crashed");
    put_ok(w, "lose_unconfirmed", cmd_lose("crashed", 1, w->now_ms));
    assert_int_equal(job(w, seq)->released_attempts, 1);
    (void) write_start(w, seq, POLLER);
    assert_true(job(w, seq)->awaits_receipt);
}

void write_level_8_tasks(struct writer *w) {
    write_confirming_poller(w, POLLER);
    write_retries(w);
    write_reopened_batch(w);
    write_unconfirmed(w);
}
