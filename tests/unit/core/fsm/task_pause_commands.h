/* Builds the commands and jobs that the tests of paused tasks share. The caller owns each command.
 */
#pragma once

#include "unit/core/fsm/fsm_fixture.h"

static inline struct bytes *cmd_pause_task(const char *queue, const char *task, bool paused,
                                           int64_t until_ms, int64_t now_ms) {
    Chronos__Internal__V1__SetQueue body = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;

    body.name = pb_text(queue);
    body.task = pb_text(task);
    body.paused = paused;
    body.paused_until_ms = until_ms;
    body.pause_reason = pb_text(paused ? "a bad template" : "");
    return COMMAND(SET_QUEUE, body, now_ms);
}

/* Submits @spec as a job of the task @name in the queue "default". */
static inline struct bytes *cmd_submit_task(const char *name, Chronos__V1__JobSpec spec,
                                            int64_t now_ms) {
    Chronos__V1__Task task = CHRONOS__V1__TASK__INIT;

    task.name = pb_text(name);
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK;
    spec.task = &task;
    spec.queue = pb_text("default");
    return cmd_submit_spec(&spec, 100, now_ms);
}

/* Registers the application worker "app" in incarnation 1, with the tasks "charge" and "send". */
static inline struct bytes *cmd_register_app(uint64_t applied_index, int64_t now_ms) {
    Chronos__Internal__V1__RegisterWorkerItem item =
        CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__INIT;

    item.worker_id = pb_text("app");
    item.incarnation = item.directory = item.poll_hash = 1;
    item.tells_gone = true;
    item.slots = 100;
    item.tasks = pb_text("charge send");
    item.applied_index = applied_index;
    return COMMAND_OF(REGISTER_WORKER, RegisterWorker, item, now_ms);
}
