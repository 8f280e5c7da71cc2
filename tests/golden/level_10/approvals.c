/* Writes the entries of level 10 for approvals that cover only their own run. */
#include "golden/level_8/level_8.h"

#define NAME "ship"
#define ANN 10
#define BEN 11

/* The positions of the steps, which are also those of their jobs in a run. */
enum { GATE, CHECK, SHIP, MIXED, STEPS };

/* Writes the command @b as a request of @person, and releases it. Returns its result. */
static struct fsm_result put_by(struct writer *w, const char *method, uint64_t person,
                                struct bytes *b) {
    Chronos__Internal__V1__Caller caller = CHRONOS__INTERNAL__V1__CALLER__INIT;
    Chronos__Internal__V1__LogCommand *c =
        chronos__internal__v1__log_command__unpack(arena_pb(&w->x.arena), b->len, b->data);

    assert_non_null(c);
    caller.name = pb_text(person == ANN ? "ann" : "ben");
    caller.method = pb_text(method);
    caller.person = person;
    c->caller = &caller;
    put(w, "by_person", /* is_config= */ false, fixture_encode(c, w->now_ms));
    (void) bytes_unref(b);
    return w->x.out->results[0];
}

/* Ann defines a chain of two approvals and a job, and a mixed step after the first and the last. */
static void write_workflow(struct writer *w) {
    static const char *const names[STEPS] = {"gate", "check", "ship", "mixed"};
    Chronos__Internal__V1__PutSchedule m = CHRONOS__INTERNAL__V1__PUT_SCHEDULE__INIT;
    Chronos__V1__ScheduleSpec spec = CHRONOS__V1__SCHEDULE_SPEC__INIT;
    Chronos__V1__Approval approval = CHRONOS__V1__APPROVAL__INIT;
    Chronos__V1__JobSpec gate = CHRONOS__V1__JOB_SPEC__INIT, shell = shell_spec();
    char *after[STEPS][2] = {{NULL},
                             {pb_text(names[GATE])},
                             {pb_text(names[CHECK])},
                             {pb_text(names[GATE]), pb_text(names[SHIP])}};
    Chronos__V1__Step steps[STEPS], *pointers[STEPS];
    uint8_t packed[512];

    approval.second_person = true;
    gate.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_APPROVAL;
    gate.approval = &approval;
    m.queue = gate.queue = shell.queue = pb_text(QUEUE);
    for (size_t i = 0; i < STEPS; i++) {
        chronos__v1__step__init(pointers[i] = &steps[i]);
        steps[i].name = pb_text(names[i]);
        steps[i].job = i <= CHECK ? &gate : &shell;
        steps[i].after = after[i];
        steps[i].n_after = i == MIXED ? 2 : i != GATE;
    }
    steps[MIXED].when = CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ALL_DONE;
    m.name = spec.name = pb_text(NAME);
    spec.steps = pointers;
    spec.n_steps = STEPS;
    m.spec.data = packed;
    m.spec.len = chronos__v1__schedule_spec__pack(&spec, packed);
    m.overlap = P_(SKIP);
    m.create = m.workflow = true;
    assert_int_equal(put_by(w, "CreateSchedule", ANN, COMMAND(PUT_SCHEDULE, m, 0)).code, FSM_OK);
}

static enum fsm_code write_decision(struct writer *w, uint64_t run, unsigned step, uint64_t person,
                                    bool reject) {
    Chronos__Internal__V1__DecideApproval d = CHRONOS__INTERNAL__V1__DECIDE_APPROVAL__INIT;

    d.run = run;
    d.job_seq = run + step;
    d.step = pb_text(step == GATE ? "gate" : "check");
    d.reject = reject;
    return put_by(w, reject ? "RejectStep" : "ApproveStep", person, COMMAND(DECIDE_APPROVAL, d, 0))
        .code;
}

static void write_pause(struct writer *w, bool on) {
    Chronos__Internal__V1__PauseSchedule m = CHRONOS__INTERNAL__V1__PAUSE_SCHEDULE__INIT;

    m.name = pb_text(NAME);
    m.on = on;
    put_ok(w, "pause_workflow", COMMAND(PAUSE_SCHEDULE, m, w->now_ms));
}

/* One run is rejected at its first approval and one at its second, whose rerun asks for both. */
void write_level_10_approvals(struct writer *w) {
    Chronos__Internal__V1__RerunWorkflow rerun = CHRONOS__INTERNAL__V1__RERUN_WORKFLOW__INIT;
    uint64_t seq, run;

    write_workflow(w);
    seq = w->x.out->results[0].schedule_seq;
    assert_int_equal(schedule(w, seq)->updater_id, ANN);
    assert_non_null(u64map_get(fsm_mixed_workflows(w->x.f), seq));
    run = write_tick(w, seq);
    assert_int_equal(write_decision(w, run, GATE, ANN, /* reject= */ true), FSM_OK);
    assert_int_equal(job(w, run + MIXED)->state, S(CANCELLED));

    run = write_tick(w, seq);
    assert_int_equal(write_decision(w, run, GATE, ANN, /* reject= */ false), FSM_REFUSED);
    write_pause(w, /* on= */ true);
    assert_int_equal(write_decision(w, run, GATE, BEN, /* reject= */ false), FSM_REFUSED);
    write_pause(w, /* on= */ false);
    assert_int_equal(write_decision(w, run, GATE, BEN, /* reject= */ false), FSM_OK);
    put_ok(w, "cancel_mixed_step", cmd_cancel(run + MIXED, w->now_ms));
    assert_int_equal(write_decision(w, run, CHECK, BEN, /* reject= */ true), FSM_OK);

    rerun.run = run;
    run = put_by(w, "RerunWorkflow", ANN, COMMAND(RERUN_WORKFLOW, rerun, 0)).job_seq;
    assert_string_equal(job(w, run)->step, "gate");
    assert_string_equal(job(w, run)->revised_by, "ann");
    assert_int_equal(job(w, run + SHIP)->guards.len, 1);
}
