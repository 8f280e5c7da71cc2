/* Writes the entries of level 10 for parents, children and large results. */
#include "golden/state_steps.h"

#define LARGE_BYTES ((size_t) 65 * 1024)
#define POLLER "planning"

/* Registers POLLER, and submits a task for it. */
static uint64_t write_parent(struct writer *w) {
    Chronos__Internal__V1__RegisterWorkerItem item = registration(POLLER, "");
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__Task task = CHRONOS__V1__TASK__INIT;

    item.tasks = task.name = pb_text("plan");
    item.poll_hash = 1;
    write_worker(w, item);
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK;
    spec.task = &task;
    return put_spec(w, "submit_parent", spec);
}

/* Submits a job as a child of the attempt @parent. */
static struct bytes *child_of(const struct writer *w,
                              const Chronos__Internal__V1__UpdateJobStatus *parent) {
    Chronos__Internal__V1__SubmitJobItem item = CHRONOS__INTERNAL__V1__SUBMIT_JOB_ITEM__INIT;
    Chronos__Internal__V1__ParentItem named = CHRONOS__INTERNAL__V1__PARENT_ITEM__INIT;

    named.job_seq = parent->job_seq;
    named.fencing_token = parent->fencing_token;
    named.key = pb_text("0123456789abcdef");
    item.queue = pb_text(QUEUE);
    item.max_attempts = 3;
    item.spec = pb_binary("\x12\x04true");
    item.parent = &named;
    return COMMAND_OF(SUBMIT_JOB, SubmitJob, item, w->now_ms);
}

static const char *large_result(void) {
    static char text[LARGE_BYTES + 1];

    memset(text, 'r', LARGE_BYTES);
    text[0] = text[LARGE_BYTES - 1] = '"';
    return text;
}

/* A parent fails with its returned child. The child's retry completes both, with a large result. */
void write_level_10_children(struct writer *w) {
    const uint64_t parent = write_parent(w);
    Chronos__Internal__V1__UpdateJobStatus end = write_start(w, parent, POLLER);
    uint64_t retry;

    write_attempt(w, put_job(w, "submit_child", child_of(w, &end)), "1");
    end.outcome = O(RELEASED);
    end.started = true;
    put_ok(w, "release_parent", COMMAND(UPDATE_JOB_STATUS, end, w->now_ms));
    end = write_start(w, parent, POLLER);
    put_expecting(w, "repeat_child", FSM_EXISTING, child_of(w, &end));
    /* The first of the two new jobs is for the previous submit. */
    write_attempt(w, put_job(w, "equal_child", child_of(w, &end)), "2");
    end.child_seq = fsm_next_seq(w->x.f) - 1;
    put_ok(w, "return_child", COMMAND(UPDATE_JOB_STATUS, end, w->now_ms));
    write_attempt(w, end.child_seq, NULL);
    write_due(w, 0);
    assert_int_equal(job(w, parent)->family->quoted_job, end.child_seq);
    retry = put_job(w, "retry_child", cmd_retry(end.child_seq, w->now_ms));
    write_due(w, 0);
    write_attempt(w, retry, large_result());
    write_due(w, 0);
    assert_int_equal(job(w, job(w, parent)->retried_as)->result_bytes, LARGE_BYTES);
}
