/* Writes the entries of level 6 for waiting jobs, unique keys, rates and batches. */
#include "golden/level_6/level_6.h"

#include "lib/job/job_id.h"

static void write_run_now(struct writer *w, uint64_t seq, uint32_t attempt, enum fsm_code code) {
    Chronos__Internal__V1__RunJobsNowItem item = CHRONOS__INTERNAL__V1__RUN_JOBS_NOW_ITEM__INIT;

    item.job_seq = seq;
    item.attempt = attempt;
    item.key = 7;
    put_expecting(w, "run_now", code, COMMAND_OF(RUN_JOBS_NOW, RunJobsNow, item, w->now_ms));
}

/* A scheduled job and a retrying job are run early. With a retry policy, a skip is a failure. */
void write_waiting(struct writer *w) {
    Chronos__V1__Retry retry = CHRONOS__V1__RETRY__INIT;
    Chronos__V1__JobSpec spec = shell_spec();
    char message[301];
    uint64_t seq;

    spec.run_at_ms = w->now_ms + 86400000;
    seq = put_spec(w, "submit_scheduled", spec);
    write_run_now(w, seq, 0, FSM_OK);
    write_attempt(w, seq, NULL);
    seq = put_job(w, "retry_waived", cmd_retry(seq, w->now_ms));
    assert_true(job(w, seq)->start_waived);
    assert_int_equal(job(w, seq)->run_at_ms, 0);

    retry.times = 1;
    retry.delay_ms = retry.max_delay_ms = 3600000;
    retry.factor_milli = 1000;
    spec.run_at_ms = 0;
    spec.retry = &retry;
    seq = put_spec(w, "submit_retrying", spec);
    (void) snprintf(message, sizeof(message), "%0300d", 0);
    write_skip(w, seq, message);
    assert_string_equal(job(w, seq)->earlier->items[0]->message, message);
    write_run_now(w, seq, 0, FSM_EXISTING);
    write_run_now(w, seq, 1, FSM_OK);
    write_end(w, write_start(w, seq, WORKER), NULL);
    write_run_now(w, seq, 2, FSM_EXISTING);
    assert_int_equal(job(w, seq)->state, S(PENDING));
    assert_int_equal(job(w, seq)->extra_retries, 1);
    assert_int_equal(job(w, seq)->run_now_key, 7);
}

/* Three jobs share a unique key. The first finishes, the second runs, and the third waits. */
void write_ordered(struct writer *w) {
    Chronos__V1__Unique unique = CHRONOS__V1__UNIQUE__INIT;
    Chronos__V1__JobSpec spec = shell_spec();
    const uint64_t first = fsm_next_seq(w->x.f);

    unique.key = pb_text("ordered");
    unique.on_conflict = CONFLICT(WAIT);
    spec.unique = &unique;
    for (int i = 0; i < 3; i++)
        (void) put_spec(w, "submit_ordered", spec);
    put_expecting(w, "assign_blocked", FSM_NOT_PENDING,
                  cmd_assign(first + 1, WORKER, 1, w->now_ms));
    w->now_ms += 1000;
    write_attempt(w, first, "");
    (void) write_start(w, first + 1, WORKER);
    assert_int_not_equal(job(w, first + 1)->key_released_ms, 0);
    assert_int_not_equal(job(w, first + 1)->first_start_ms, 0);
    assert_true(job(w, first + 2)->awaits_key);
    unique.on_conflict = CONFLICT(REPLACE);
    put_expecting(w, "replace_ordered", FSM_UNIQUE_TAKEN, submission(w, spec));
}

/* A limit key exhausts its rate, which does not delay another key. After the period, its next start
 * removes the other key's record. */
void write_key_rate(struct writer *w) {
    Chronos__Internal__V1__SetQueue queue = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;
    Chronos__V1__JobSpec spec = shell_spec();
    uint64_t third;

    queue.name = pb_text(QUEUE);
    queue.fields = 1U << FIELD_SET_QUEUE_KEY_RATE_STARTS | 1U << FIELD_SET_QUEUE_SCALE_UP_WITHIN_MS;
    queue.key_rate_starts = 2;
    queue.key_rate_period_ms = 3000;
    queue.scale_up_within_ms = 120000;
    put_ok(w, "set_key_rate", COMMAND(SET_QUEUE, queue, w->now_ms));
    assert_int_equal(fsm_queue_find(w->x.f, QUEUE)->limits.scale_up_within_ms, 120000);
    spec.limit_key = pb_text("tenant-1");
    for (int i = 0; i < 2; i++) {
        write_attempt(w, put_spec(w, "submit_limited", spec), "");
        w->now_ms += 1000;
    }
    third = put_spec(w, "submit_limited", spec);
    put_expecting(w, "assign_over_rate", FSM_QUEUE_CLOSED, cmd_assign(third, WORKER, 1, w->now_ms));
    spec.limit_key = pb_text("tenant-2");
    write_attempt(w, put_spec(w, "submit_other_key", spec), "");
    w->now_ms += 3001;
    write_attempt(w, third, "");
}

/* A batch fails with its member's error. Retention keeps its cancelled callback and the callback's
 * other upstream job, but removes an unrelated job of the same age. */
void write_batch(struct writer *w) {
    Chronos__Internal__V1__CloseBatch close = CHRONOS__INTERNAL__V1__CLOSE_BATCH__INIT;
    Chronos__V1__Batch batch = CHRONOS__V1__BATCH__INIT;
    Chronos__V1__JobSpec spec = shell_spec();
    char ids[2][JOB_ID_BYTES_MAX], *after[] = {ids[0], ids[1]};
    const uint64_t unrelated = put_spec(w, "submit_unrelated", spec);
    const uint64_t upstream = put_spec(w, "submit_upstream", spec);
    uint64_t member, callback;

    batch.close_timeout_ms = 60000;
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_BATCH;
    spec.batch = &batch;
    close.job_seq = put_spec(w, "submit_batch", spec);
    job_id_format(close.job_seq, ids[0]);
    job_id_format(upstream, ids[1]);
    spec = shell_spec();
    spec.in_batch = ids[0];
    member = put_spec(w, "submit_member", spec);
    spec = shell_spec();
    spec.after = after;
    spec.n_after = 2;
    callback = put_spec(w, "submit_callback", spec);
    put_ok(w, "close_batch", COMMAND(CLOSE_BATCH, close, w->now_ms));
    write_attempt(w, unrelated, "");
    write_attempt(w, upstream, "");
    write_attempt(w, member, NULL);
    write_due(w, 0);
    assert_non_null(job(w, close.job_seq)->member_error);
    assert_int_equal(job(w, callback)->state, S(CANCELLED));
    assert_int_equal(job(w, upstream)->needed_by, callback);
    put_ok(w, "set_short_retention", cmd_keep(QUEUE, 1000, 0, 0, w->now_ms));
    w->now_ms += 2000;
    put_ok(w, "remove_unrelated", cmd_remove(unrelated, w->now_ms));
    put_expecting(w, "remove_upstream", FSM_REFUSED, cmd_remove(upstream, w->now_ms));
    put_expecting(w, "remove_callback", FSM_REFUSED, cmd_remove(callback, w->now_ms));
}
