/* Writes the entries of level 7 for recorded starts, retries and the retention of batches. */
#include "golden/level_7/level_7.h"

#define POLLER "broker"

static struct bytes *start_report(const struct writer *w,
                                  Chronos__Internal__V1__UpdateJobStatus report) {
    report.outcome = O(STARTED);
    return COMMAND(UPDATE_JOB_STATUS, report, w->now_ms);
}

/* A worker exits with three attempts. Only the one whose own start was recorded fails, and its
 * worker may repeat the report until the job is retried. */
static void write_recorded_starts(struct writer *w) {
    Chronos__Internal__V1__LoseWorkerItem lose = CHRONOS__INTERNAL__V1__LOSE_WORKER_ITEM__INIT;
    Chronos__Internal__V1__UpdateJobStatus started, released, silent, command;
    Chronos__V1__Task task;
    const Chronos__V1__JobSpec spec = task_spec(&task, "charge");

    write_poller(w, POLLER);
    started = write_start(w, put_spec(w, "submit_task", spec), POLLER);
    put_ok(w, "started", start_report(w, started));
    released = write_start(w, put_spec(w, "submit_task", spec), POLLER);
    put_ok(w, "started", start_report(w, released));
    put_ok(w, "release", cmd_release(released.job_seq, released.fencing_token, true, w->now_ms));
    (void) write_start(w, released.job_seq, POLLER);
    assert_false(job(w, released.job_seq)->start_recorded);
    silent = write_start(w, put_spec(w, "submit_task", spec), POLLER);
    lose.worker_id = pb_text(POLLER);
    lose.incarnation = 1;
    lose.exited = true;
    put_ok(w, "lose_exited", COMMAND_OF(LOSE_WORKER, LoseWorker, lose, w->now_ms));
    assert_int_equal(job(w, released.job_seq)->state, S(PENDING));
    assert_int_equal(job(w, silent.job_seq)->state, S(PENDING));
    assert_int_equal(job(w, started.job_seq)->failure_reason, FAILURE_REASON(WORKER_LOST));
    assert_true(job(w, started.job_seq)->start_recorded);
    put_ok(w, "started_again", start_report(w, started));
    (void) put_job(w, "retry_lost", cmd_retry(started.job_seq, w->now_ms));
    put_expecting(w, "started_after_retry", FSM_STALE, start_report(w, started));

    command = write_start(w, put_spec(w, "submit_command", shell_spec()), WORKER);
    put_expecting(w, "started_without_poll", FSM_REFUSED, start_report(w, command));
    write_end(w, command, "");
}

static void write_unrepeatable(struct writer *w) {
    Chronos__Internal__V1__UpdateJobStatus end =
        write_start(w, put_spec(w, "submit_unrepeatable", shell_spec()), WORKER);

    end.unrepeatable = true;
    write_end(w, end, NULL);
    assert_true(job(w, end.job_seq)->unrepeatable);
    put_expecting(w, "retry_unrepeatable", FSM_REFUSED, cmd_retry(end.job_seq, w->now_ms));
}

/* The jitter shortens a delay by more than the default variation of 10% could. */
static void write_jitter(struct writer *w) {
    Chronos__V1__Retry retry = CHRONOS__V1__RETRY__INIT;
    Chronos__V1__JobSpec spec = shell_spec();
    int64_t shortest_ms = INT64_MAX;

    retry.times = 1;
    retry.delay_ms = retry.max_delay_ms = 3600000;
    retry.factor_milli = 1000;
    retry.jitter_milli = 900;
    spec.retry = &retry;
    for (int i = 0; i < 3; i++) {
        const uint64_t seq = put_spec(w, "submit_jitter", spec);
        int64_t delay_ms;

        write_end(w, write_start(w, seq, WORKER), NULL);
        delay_ms = job(w, seq)->wait_until_ms - w->now_ms;
        assert_in_range(delay_ms, retry.delay_ms / 10, retry.delay_ms);
        shortest_ms = MIN(shortest_ms, delay_ms);
    }
    assert_true(shortest_ms < retry.delay_ms * 9 / 10);
}

/* Submits an empty batch with an automatic key, and completes it. Returns the batch. */
static uint64_t write_keyed_batch(struct writer *w, const char *key) {
    Chronos__Internal__V1__SubmitJobItem item = CHRONOS__INTERNAL__V1__SUBMIT_JOB_ITEM__INIT;
    Chronos__Internal__V1__CloseBatch close = CHRONOS__INTERNAL__V1__CLOSE_BATCH__INIT;
    Chronos__V1__Batch batch = CHRONOS__V1__BATCH__INIT;
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    uint8_t packed[64];

    batch.close_timeout_ms = 60000;
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_BATCH;
    spec.batch = &batch;
    item.queue = spec.queue = pb_text(QUEUE);
    item.max_attempts = 1;
    item.idempotency_key = pb_text(key);
    item.request_hash = pb_binary("ffff");
    item.spec.data = packed;
    item.spec.len = chronos__v1__job_spec__pack(&spec, packed);
    close.job_seq =
        put_job(w, "submit_keyed_batch", COMMAND_OF(SUBMIT_JOB, SubmitJob, item, w->now_ms));
    put_ok(w, "close_batch", COMMAND(CLOSE_BATCH, close, w->now_ms));
    write_due(w, 0);
    assert_int_equal(job(w, close.job_seq)->state, S(COMPLETED));
    return close.job_seq;
}

/* A batch is kept as long as its automatic key, although QUEUE keeps jobs for only a second. */
static void write_batch_retention(struct writer *w) {
    const uint64_t seq = write_keyed_batch(w, "~auto:first");

    w->now_ms += FSM_AUTOMATIC_KEEP_MS - 1000;
    put_expecting(w, "remove_batch_too_soon", FSM_REFUSED, cmd_remove(seq, w->now_ms));
    w->now_ms += 2000;
    put_ok(w, "remove_batch", cmd_remove(seq, w->now_ms));
    assert_int_not_equal(job(w, write_keyed_batch(w, "~auto:second"))->keyed_ms, 0);
}

void write_level_7_jobs(struct writer *w) {
    write_batch_retention(w);
    write_recorded_starts(w);
    write_unrepeatable(w);
    write_jitter(w);
}
