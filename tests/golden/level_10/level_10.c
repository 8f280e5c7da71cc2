/* Writes the entries of the golden state at feature level 10.
 *
 * Each stored field of level 10 is set in at least one record when the level's last entry is
 * applied. */
#include "golden/state_steps.h"

/* The retry of an HTTP job keeps its webhook-id, and holds its unique key against another kind of
 * work. */
static void write_same_work(struct writer *w) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__Unique unique = CHRONOS__V1__UNIQUE__INIT;
    Chronos__V1__Http http = CHRONOS__V1__HTTP__INIT;
    Chronos__V1__Task task = CHRONOS__V1__TASK__INIT;
    uint64_t seq;

    http.url = (char[]){"http://127.0.0.1/charge"};
    unique.key = task.name = (char[]){"charge"};
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_HTTP;
    spec.http = &http;
    spec.unique = &unique;
    seq = put_spec(w, "submit_request", spec);
    put_ok(w, "cancel_request", cmd_cancel(seq, w->now_ms));
    assert_int_equal(job(w, put_job(w, "retry_request", cmd_retry(seq, w->now_ms)))->webhook_seq,
                     seq);
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK;
    spec.task = &task;
    put_expecting(w, "submit_other_task", FSM_UNIQUE_TAKEN, submission(w, spec));
}

void write_level_10(struct writer *w) {
    put_ok(w, "set_node_knows_10", cmd_set_node(1, 0xd1, "", "", 10, w->now_ms));
    put_ok(w, "set_other_node_knows_10", cmd_set_node(3, 0xd3, "", "", 10, w->now_ms));
    put_ok(w, "set_feature_level_10", cmd_set_feature_level(10, w->now_ms));
    write_same_work(w);
    put_ok(w, "drain_without_timeout", cmd_drain(1, "", true, -1, w->now_ms));
    put_ok(w, "submit_script_without_limit",
           cmd_submit("\x12\x03"
                      "a\nb\xc8\x13\x01",
                      "", "", 1, w->now_ms));
    w->now_ms -= 1000;
    put_ok(w, "step_clock_back_at_10", cmd_step_clock(-1000, w->now_ms));
    write_level_10_approvals(w);
}
