/* Writes the entries of level 7 that pause single tasks. */
#include "golden/level_7/level_7.h"

#include "unit/core/fsm/task_pause_commands.h"

#define POLLER "shop"

static uint64_t put_task(struct writer *w, const char *name) {
    Chronos__V1__Task task;

    return put_spec(w, "submit_task", task_spec(&task, name));
}

static void write_task_pause(struct writer *w, const char *task, int64_t until_ms) {
    struct bytes *b = cmd_pause_task(QUEUE, task, /* paused= */ true, until_ms, 0);

    assert_string_equal(put_audited(w, "pause_task", "PauseTask", b)->detail, task);
}

static void write_task_resume(struct writer *w, const char *task) {
    put_ok(w, "resume_task", cmd_pause_task(QUEUE, task, /* paused= */ false, 0, w->now_ms));
}

/* A speculative assignment is accepted only if no older job is ready. */
static void write_cancellations(struct writer *w) {
    while (fsm_ready_count(w->x.f) > 0)
        for (uint64_t seq = 1; seq < fsm_next_seq(w->x.f); seq++) {
            const struct fsm_job *j = fsm_job_find(w->x.f, seq);

            if (j && j->state == S(PENDING) && j->holds == 0)
                put_ok(w, "cancel_ahead", cmd_cancel(seq, w->now_ms));
        }
}

/* A paused task is not assigned until its pause expires, and does not delay another task. */
static void write_expiring_pause(struct writer *w) {
    const uint64_t paused = put_task(w, "send");
    uint64_t other;

    write_task_pause(w, "send", w->now_ms + 5000);
    put_expecting(w, "assign_paused", FSM_QUEUE_CLOSED, cmd_assign(paused, POLLER, 1, w->now_ms));
    other = put_task(w, "charge");
    put_ok(w, "offer_past_paused", cmd_offer(1, POLLER, 1, w->now_ms));
    assert_int_equal(job(w, other)->state, S(RUNNING));
    write_due(w, 4999);
    assert_int_equal(fsm_queue_find(w->x.f, QUEUE)->paused_tasks, 1);
    write_due(w, 1);
    write_end(w, write_start(w, paused, POLLER), "");
}

static void write_max_pending(struct writer *w, uint64_t max_pending) {
    Chronos__Internal__V1__SetQueue queue = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;

    queue.name = pb_text(QUEUE);
    queue.fields = 1U << FIELD_SET_QUEUE_MAX_PENDING;
    queue.max_pending = max_pending;
    put_ok(w, "set_max_pending", COMMAND(SET_QUEUE, queue, w->now_ms));
}

/* The jobs of a paused task fill the queue only for paused tasks. */
static void write_full_queue(struct writer *w) {
    const uint64_t paused = put_task(w, "send");
    const struct fsm_queue *q = fsm_queue_find(w->x.f, QUEUE);
    Chronos__V1__Task task;

    write_max_pending(w, q->pending - q->batches);
    write_task_pause(w, "send", 0);
    put_expecting(w, "submit_paused_to_full", FSM_QUEUE_FULL,
                  submission(w, task_spec(&task, "send")));
    write_end(w, write_start(w, put_task(w, "charge"), POLLER), "");
    write_max_pending(w, 0);
    write_task_resume(w, "send");
    write_end(w, write_start(w, paused, POLLER), "");
}

/* A schedule does not stall while the task of its run is paused, but does after the resume. */
static void write_paused_run(struct writer *w) {
    Chronos__Internal__V1__PutSchedule m = CHRONOS__INTERNAL__V1__PUT_SCHEDULE__INIT;
    Chronos__V1__ScheduleSpec spec = CHRONOS__V1__SCHEDULE_SPEC__INIT;
    Chronos__V1__Task task;
    uint64_t seq;

    spec.name = pb_text("digest");
    m.overlap = P_(SKIP);
    seq = put_definition(w, m, spec, task_spec(&task, "unserved"));
    write_task_pause(w, "unserved", 0);
    assert_int_not_equal(write_tick(w, seq), 0);
    for (int i = 0; i < 2; i++) {
        write_due(w, 20LL * 60 * 1000);
        assert_int_equal(schedule(w, seq)->stall, 0);
    }
    write_task_resume(w, "unserved");
    write_due(w, 20LL * 60 * 1000);
    assert_int_not_equal(schedule(w, seq)->stall, 0);
}

void write_level_7_task_pauses(struct writer *w) {
    write_poller(w, POLLER);
    write_cancellations(w);
    write_expiring_pause(w);
    write_full_queue(w);
    write_paused_run(w);
    /* These two pauses stay. The second is all that its queue has. */
    write_task_pause(w, "unserved", w->now_ms + 86400000);
    put_ok(w, "pause_task", cmd_pause_task("idle", "send", /* paused= */ true, 0, w->now_ms));
    put_expecting(w, "pause_task_invalid", FSM_REFUSED,
                  cmd_pause_task("idle", "send", /* paused= */ true, -1, w->now_ms));
}
