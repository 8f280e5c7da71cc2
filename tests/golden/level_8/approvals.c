/* Writes the entries of level 8 for approval steps. */
#include "golden/level_8/level_8.h"

#include "chronos/v1/access_service.pb-c.h"

#define TIMEOUT_MS 60000
#define WAIT_MS 5000

static void write_approve_right(struct writer *w) {
    static uint8_t hash[FSM_TOKEN_SECRET_BYTES] = "the hash of a fourth secret";
    Chronos__Internal__V1__SetAccess access = CHRONOS__INTERNAL__V1__SET_ACCESS__INIT;
    Chronos__Internal__V1__TokenRecord token = CHRONOS__INTERNAL__V1__TOKEN_RECORD__INIT;
    const Chronos__Internal__V1__AuditRecord *audit;

    token.id = pb_text("a8");
    token.name = pb_text("approver");
    token.role = FSM_ROLE_VIEWER;
    token.rights = 1U << CHRONOS__V1__EXTRA_RIGHT__EXTRA_RIGHT_APPROVE;
    token.secret = (ProtobufCBinaryData){.data = hash, .len = sizeof(hash)};
    access.token = &token;
    audit = put_audited(w, "create_approve_token", "CreateToken", COMMAND(SET_ACCESS, access, 0));
    assert_string_equal(audit->values, "role=viewer\nallow=approve\n");
}

/* Creates a workflow whose only step is an approval, and returns its number. */
static uint64_t write_workflow(struct writer *w) {
    Chronos__Internal__V1__PutSchedule m = CHRONOS__INTERNAL__V1__PUT_SCHEDULE__INIT;
    Chronos__V1__ScheduleSpec spec = CHRONOS__V1__SCHEDULE_SPEC__INIT;
    Chronos__V1__Step step = CHRONOS__V1__STEP__INIT, *steps[] = {&step};
    Chronos__V1__Approval approval = CHRONOS__V1__APPROVAL__INIT;
    Chronos__V1__JobSpec job_spec = CHRONOS__V1__JOB_SPEC__INIT;

    approval.timeout_ms = TIMEOUT_MS;
    approval.prompt = pb_text("Publish?");
    job_spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_APPROVAL;
    job_spec.approval = &approval;
    job_spec.queue = pb_text(QUEUE);
    step.name = pb_text("gate");
    step.job = &job_spec;
    spec.name = pb_text("release");
    spec.steps = steps;
    spec.n_steps = 1;
    m.overlap = P_(SKIP);
    m.workflow = true;
    return put_definition(w, m, spec, job_spec);
}

static void write_decision(struct writer *w, uint64_t run, bool reject) {
    Chronos__Internal__V1__DecideApproval d = CHRONOS__INTERNAL__V1__DECIDE_APPROVAL__INIT;

    d.job_seq = d.run = run;
    d.step = pb_text("gate");
    d.reject = reject;
    d.value = pb_text(reject ? "" : "{\"limit\":5}");
    d.reason = pb_text("the totals were compared");
    w->now_ms += WAIT_MS;
    (void) put_audited(w, reject ? "reject" : "approve", reject ? "RejectStep" : "ApproveStep",
                       COMMAND(DECIDE_APPROVAL, d, 0));
    assert_string_equal(job(w, run)->approval->decided_by, "root");
}

/* Three runs are approved, rejected and left to expire. The fourth stays open, and so does the
 * notification of its request. A tick passes during that wait. */
void write_level_8_approvals(struct writer *w) {
    const uint64_t seq = write_workflow(w);
    struct fsm_run runs[FSM_SCHEDULE_RUNS_MAX];
    Chronos__Internal__V1__NoticeRecord *notice;
    const struct fsm_notifier *n;
    uint64_t run;

    write_approve_right(w);
    write_decision(w, run = write_tick(w, seq), /* reject= */ false);
    assert_int_equal(job(w, run)->state, S(COMPLETED));
    assert_int_equal(fsm_schedule_runs(schedule(w, seq), runs), 1);
    assert_int_equal(runs[0].waited_ms, WAIT_MS);
    write_decision(w, run = write_tick(w, seq), /* reject= */ true);
    assert_int_equal(job(w, run)->failure_reason, FAILURE_REASON(REJECTED));
    run = write_tick(w, seq);
    w->now_ms += TIMEOUT_MS;
    while (fsm_due_ms(w->x.f) <= w->now_ms)
        write_due(w, 0);
    assert_int_equal(job(w, run)->failure_reason, FAILURE_REASON(APPROVAL_TIMEOUT));

    write_deliveries(w);
    run = write_tick(w, seq);
    n = fsm_notifier_find(w->x.f, NOTIFIER);
    assert_int_equal(fsm_read_notice(w->x.f, n->number, n->first, &w->x.arena, &notice), 0);
    assert_int_equal(notice->expires_ms, w->now_ms + TIMEOUT_MS);
    assert_int_equal(write_tick(w, seq), run);
    assert_true(last_tick(w, seq)->awaited_approval);
    assert_int_not_equal(schedule(w, seq)->approval_closed_ms, 0);
}
