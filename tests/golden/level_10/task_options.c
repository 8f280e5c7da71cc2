/* Writes the entries of level 10 for the options and the concurrency that a worker declares. */
#include "golden/state_steps.h"

#include "chronos/v1/worker_service.pb-c.h"

#define POLLER "paying"

static void write_declaring_poller(struct writer *w) {
    Chronos__Internal__V1__RegisterWorkerItem item = registration(POLLER, "");
    Chronos__V1__PollTasksRequest poll = CHRONOS__V1__POLL_TASKS_REQUEST__INIT;
    Chronos__V1__TaskOptions options = CHRONOS__V1__TASK_OPTIONS__INIT, *all[] = {&options};
    Chronos__V1__Retry retry = CHRONOS__V1__RETRY__INIT;
    uint8_t packed[64];

    item.tasks = pb_text("payout");
    retry.times = 4;
    retry.delay_ms = 500;
    options.tasks = &item.tasks;
    options.n_tasks = 1;
    options.run_timeout_ms = 3600000;
    options.kill_grace_ms = 2000;
    options.max_attempts = 1;
    options.lost_after_ms = 90000;
    options.retry = &retry;
    poll.task_options = all;
    poll.n_task_options = 1;
    item.task_options.data = packed;
    item.task_options.len = chronos__v1__poll_tasks_request__pack(&poll, packed);
    item.poll_hash = 1;
    item.slots = 2;
    item.concurrency = 1;
    write_worker(w, item);
}

/* The first job inherits all options. The second one rejects the retries, and is prefetched.
 * The start of that job and of the third one counts late against the rate of their key, and only
 * the third job is still running at the end. */
void write_level_10_task_options(struct writer *w) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__Task task = CHRONOS__V1__TASK__INIT;
    Chronos__Internal__V1__UpdateJobStatus end;
    uint64_t first, second;

    write_declaring_poller(w);
    task.name = pb_text("payout");
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK;
    spec.task = &task;
    spec.inherits_options = true;
    first = put_spec(w, "submit_by_name", spec);
    spec.no_retry = true;
    spec.limit_key = pb_text("prefetched");
    second = put_spec(w, "submit_without_retries", spec);
    (void) write_start(w, first, POLLER);
    end = write_start(w, second, POLLER);
    assert_int_equal(job(w, first)->max_attempts, 1);
    assert_false(job(w, first)->awaits_receipt);
    assert_true(job(w, second)->awaits_receipt);
    assert_true(job(w, second)->inherited_options.len < job(w, first)->inherited_options.len);
    assert_true(fsm_queue_find(w->x.f, QUEUE)->limits.key_rate_starts > 0);
    w->now_ms += 200;
    write_end(w, end, "");
    (void) write_start(w, put_spec(w, "submit_limited", spec), POLLER);
}
