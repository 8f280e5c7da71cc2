/* Writes the entries of level 6 for drains, ephemeral workers, lost workers and restarts. */
#include "golden/level_6/level_6.h"

/* The level rises while a node is drained, which releases only the node's remote worker. */
void write_upgrade(struct writer *w) {
    put_ok(w, "set_node_knows_6", cmd_set_node(1, 0xd1, "", "", 6, w->now_ms));
    put_ok(w, "set_other_node_knows_6", cmd_set_node(3, 0xd3, "", "", 6, w->now_ms));
    write_worker(w, registration(WORKER, "params " FSM_REMOTE_WORD));
    put_ok(w, "drain_node", cmd_drain(1, "", true, 30000, w->now_ms));
    assert_true(worker(w, WORKER)->draining);
    put_ok(w, "set_feature_level_6", cmd_set_feature_level(6, w->now_ms));
    assert_true(worker(w, "host")->draining);
    write_attempt(w, put_spec(w, "submit_during_drain", shell_spec()), "");
    put_ok(w, "undrain_node", cmd_drain(1, "", false, 0, w->now_ms));
}

/* Assigns job @seq, and asserts that it gets the cluster's lost-worker timeout. */
static void write_assignment(struct writer *w, uint64_t seq, const char *id) {
    Chronos__Internal__V1__AssignJobItem item = CHRONOS__INTERNAL__V1__ASSIGN_JOB_ITEM__INIT;

    item.job_seq = seq;
    item.worker_id = pb_text(id);
    item.worker_incarnation = 1;
    item.lease_ms = 10000;
    item.lost_after_ms = 300000;
    put_ok(w, "assign_lost_after", COMMAND_OF(ASSIGN_JOB, AssignJob, item, w->now_ms));
    assert_int_equal(job(w, seq)->lost_after_ms, item.lost_after_ms);
}

/* One ephemeral worker leaves no record. Another reaches its limit on jobs. */
void write_ephemeral(struct writer *w) {
    Chronos__Internal__V1__LoseWorkerItem lose = CHRONOS__INTERNAL__V1__LOSE_WORKER_ITEM__INIT;
    Chronos__Internal__V1__RegisterWorkerItem item = registration("spot-1", "");
    Chronos__V1__JobSpec spec = shell_spec();
    uint64_t seq;

    item.ephemeral = true;
    write_worker(w, item);
    put_ok(w, "lose_ephemeral", cmd_lose("spot-1", 1, w->now_ms));
    assert_null(worker(w, "spot-1"));
    item.worker_id = lose.worker_id = pb_text("spot-2");
    item.max_jobs = 2;
    item.jobs_taken = 1;
    write_worker(w, item);
    spec.max_attempts = 1;
    seq = put_spec(w, "submit_once", spec);
    write_assignment(w, seq, "spot-2");
    assert_int_equal(job(w, seq)->lost_not_before_ms, 0);
    assert_int_equal(worker(w, "spot-2")->jobs_taken, 2);
    seq = put_spec(w, "submit_once", spec);
    put_expecting(w, "assign_spent", FSM_WORKER_DRAINING, cmd_assign(seq, "spot-2", 1, w->now_ms));
    lose.incarnation = 1;
    lose.stopped = true;
    put_expecting(w, "stop_busy", FSM_STALE, COMMAND_OF(LOSE_WORKER, LoseWorker, lose, w->now_ms));
}

/* A task's time limit restarts after a late delivery, and is suspended while its worker is lost.
 * The attempt is lost as soon as the worker is known to have exited. */
void write_task(struct writer *w) {
    Chronos__Internal__V1__LoseWorkerItem lose = CHRONOS__INTERNAL__V1__LOSE_WORKER_ITEM__INIT;
    Chronos__Internal__V1__RegisterWorkerItem item = registration("poller", "");
    Chronos__V1__Task task = CHRONOS__V1__TASK__INIT;
    Chronos__V1__JobSpec spec = shell_spec();
    int64_t until_ms;
    uint64_t seq;

    item.tasks = task.name = pb_text("send");
    item.poll_hash = 1;
    write_worker(w, item);
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK;
    spec.task = &task;
    spec.run_timeout_ms = spec.kill_grace_ms = 1000;
    seq = put_spec(w, "submit_task", spec);
    write_assignment(w, seq, "poller");
    until_ms = job(w, seq)->attempt_until_ms;
    w->now_ms += 1000;
    write_worker(w, item);
    assert_int_equal(job(w, seq)->attempt_until_ms, until_ms);
    item.late_token = job(w, seq)->fencing_token;
    write_worker(w, item);
    assert_int_equal(job(w, seq)->attempt_until_ms, until_ms + 1000);
    put_ok(w, "lose_poller", cmd_lose("poller", 1, w->now_ms));
    write_due(w, 8000);
    assert_int_equal(job(w, seq)->state, S(RUNNING));
    assert_int_equal(job(w, seq)->attempt_until_ms, 0);
    item.late_token = 0;
    write_worker(w, item);
    assert_int_equal(job(w, seq)->attempt_until_ms, until_ms + 9000);
    lose.worker_id = item.worker_id;
    lose.incarnation = 1;
    lose.exited = true;
    put_ok(w, "lose_exited", COMMAND_OF(LOSE_WORKER, LoseWorker, lose, w->now_ms));
    assert_int_equal(job(w, seq)->lost_attempts, 1);
}

/* A restart of the worker alone counts as an interruption only if the job may start once. */
void write_restarts(struct writer *w) {
    Chronos__V1__JobSpec spec = shell_spec();

    for (spec.max_attempts = 1; spec.max_attempts <= 2; spec.max_attempts++) {
        const uint64_t seq = put_spec(w, "submit_interrupted", spec);
        Chronos__Internal__V1__UpdateJobStatus end = write_start(w, seq, WORKER);

        end.outcome = O(RELEASED);
        end.reason = FAILURE_REASON(INTERRUPTED);
        end.started = end.host_continues = true;
        put_ok(w, "interrupt", COMMAND(UPDATE_JOB_STATUS, end, w->now_ms));
        assert_int_equal(job(w, seq)->state, spec.max_attempts == 1 ? S(FAILED) : S(PENDING));
        assert_true(spec.max_attempts == 1 || job(w, seq)->interruptions == 0);
    }
}
