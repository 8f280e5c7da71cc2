/* The steps that the writers of level 6 and later levels share. */
#include "golden/state_steps.h"

#include "core/fsm/access/audit.h"

void put_expecting(struct writer *w, const char *name, enum fsm_code code, struct bytes *b) {
    put(w, name, false, b);
    if (w->x.out->results[0].code != code)
        fail_msg("%s: the result has the code %d", name, (int) w->x.out->results[0].code);
}

Chronos__Internal__V1__JobRecord *job(struct writer *w, uint64_t seq) {
    return fixture_read_job(&w->x, seq);
}

const struct fsm_worker *worker(struct writer *w, const char *id) {
    return fsm_worker_find(w->x.f, id);
}

Chronos__Internal__V1__ScheduleRecord *schedule(struct writer *w, uint64_t seq) {
    Chronos__Internal__V1__ScheduleRecord *rec;

    assert_int_equal(fsm_read_schedule(w->x.f, seq, &w->x.arena, &rec), 0);
    return rec;
}

Chronos__Internal__V1__TickRecord *last_tick(struct writer *w, uint64_t seq) {
    const uint64_t ordinal = schedule(w, seq)->next_ordinal - 1;
    Chronos__Internal__V1__TickRecord *rec;

    assert_int_equal(fsm_read_tick(w->x.f, seq, ordinal, &w->x.arena, &rec), 0);
    return rec;
}

Chronos__Internal__V1__AuditRecord *put_audited(struct writer *w, const char *name,
                                                const char *method, struct bytes *b) {
    const uint64_t before = fsm_applied_index(w->x.f);
    Chronos__Internal__V1__AuditRecord *rec;
    struct fsm_audit_cursor cursor;
    uint64_t number;

    put_ok(w, name, cmd_asked(b, "root", "10.0.0.7:51000", method, w->now_ms));
    assert_int_equal(fsm_find_audit(w->x.f, 0, before, &cursor), 0);
    assert_int_equal(fsm_next_audit(w->x.f, &cursor, &number), 0);
    assert_int_equal(fsm_read_audit(w->x.f, number, &w->x.arena, &rec), 0);
    assert_int_equal(number > FSM_AUDIT_SESSIONS, strcmp(rec->kind, "session") == 0);
    return rec;
}

void write_deliveries(struct writer *w) {
    const struct fsm_notifier *n;

    while ((n = fsm_notifier_find(w->x.f, NOTIFIER))->waiting > 0)
        put_ok(w, "settle", cmd_settle(n->number, n->first, FSM_NOTICE_DELIVERED, 0, w->now_ms));
}

Chronos__Internal__V1__NoticeRecord *failure_notice(struct writer *w, uint64_t seq) {
    const struct fsm_notifier *n = fsm_notifier_find(w->x.f, NOTIFIER);
    Chronos__Internal__V1__NoticeRecord *rec;

    assert_int_equal(n->waiting, 1);
    assert_int_equal(fsm_read_notice(w->x.f, n->number, n->first, &w->x.arena, &rec), 0);
    assert_int_equal(rec->event, FSM_NOTICE_BROKEN);
    assert_int_equal(rec->job_seq, seq);
    return rec;
}

Chronos__Internal__V1__RegisterWorkerItem registration(const char *id, const char *abilities) {
    Chronos__Internal__V1__RegisterWorkerItem item =
        CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__INIT;

    item.worker_id = pb_text(id);
    item.incarnation = item.node_id = item.directory = item.start = 1;
    item.slots = 8;
    item.tells_gone = true;
    item.abilities = pb_text(abilities);
    return item;
}

void write_worker(struct writer *w, Chronos__Internal__V1__RegisterWorkerItem item) {
    put_ok(w, "register", COMMAND_OF(REGISTER_WORKER, RegisterWorker, item, w->now_ms));
}

struct bytes *submission(const struct writer *w, Chronos__V1__JobSpec spec) {
    Chronos__Internal__V1__SubmitJobItem item = CHRONOS__INTERNAL__V1__SUBMIT_JOB_ITEM__INIT;
    uint8_t packed[256];

    item.queue = spec.queue = pb_text(QUEUE);
    item.max_attempts = spec.max_attempts > 0 ? spec.max_attempts : 3;
    item.spec.data = packed;
    item.spec.len = chronos__v1__job_spec__pack(&spec, packed);
    return COMMAND_OF(SUBMIT_JOB, SubmitJob, item, w->now_ms);
}

uint64_t put_spec(struct writer *w, const char *name, Chronos__V1__JobSpec spec) {
    return put_job(w, name, submission(w, spec));
}

void write_attempt(struct writer *w, uint64_t seq, const char *result) {
    write_end(w, write_start(w, seq, WORKER), result);
    assert_int_equal(job(w, seq)->state, result ? S(COMPLETED) : S(FAILED));
}

void write_skip(struct writer *w, uint64_t seq, const char *message) {
    Chronos__Internal__V1__UpdateJobStatus end = write_start(w, seq, WORKER);

    end.outcome = O(FAILED);
    end.reason = FAILURE_REASON(EXIT_CODE);
    end.exit_code = 1;
    end.message = pb_text(message);
    end.skipped = true;
    put_ok(w, "skip", COMMAND(UPDATE_JOB_STATUS, end, w->now_ms));
}

void write_due(struct writer *w, int64_t after_ms) {
    w->now_ms += after_ms;
    put_ok(w, "due", cmd_due(w->now_ms));
}

uint64_t write_schedule(struct writer *w, const char *name, const char *params, bool on_each) {
    Chronos__Internal__V1__PutSchedule m = CHRONOS__INTERNAL__V1__PUT_SCHEDULE__INIT;
    Chronos__V1__ScheduleSpec spec = CHRONOS__V1__SCHEDULE_SPEC__INIT;
    uint8_t packed[64];

    m.name = spec.name = pb_text(name);
    m.spec.data = packed;
    m.spec.len = chronos__v1__schedule_spec__pack(&spec, packed);
    m.job = pb_binary("\x12\x04true");
    m.params = pb_binary(params);
    m.create = true;
    m.max_attempts = 1;
    m.queue = pb_text(QUEUE);
    m.overlap = P_(BUFFER_ALL);
    m.on_each = on_each;
    put_ok(w, "put_schedule", COMMAND(PUT_SCHEDULE, m, w->now_ms));
    return w->x.out->results[0].schedule_seq;
}

Chronos__Internal__V1__AuditRecord *write_trigger(struct writer *w, uint64_t seq,
                                                  const char *params) {
    Chronos__Internal__V1__RunSchedule run = CHRONOS__INTERNAL__V1__RUN_SCHEDULE__INIT;

    run.name = schedule(w, seq)->name;
    run.reason = R_(TRIGGER);
    run.version = schedule(w, seq)->version;
    run.params = pb_binary(params);
    return put_audited(w, "trigger", "TriggerSchedule", COMMAND(RUN_SCHEDULE, run, 0));
}

Chronos__Internal__V1__RecordHostTicksItem
host_report(struct writer *w, uint64_t seq, uint32_t count, Chronos__V1__TickReason reason) {
    Chronos__Internal__V1__RecordHostTicksItem item =
        CHRONOS__INTERNAL__V1__RECORD_HOST_TICKS_ITEM__INIT;

    w->now_ms += 1000LL * count;
    item.worker_id = pb_text("cron");
    item.registered_index = worker(w, "cron")->registered_index;
    item.schedule_seq = seq;
    item.version = schedule(w, seq)->version;
    item.from_s = schedule(w, seq)->watermark_s;
    item.watermark_s = w->now_ms / 1000;
    item.next_s = item.watermark_s + 1;
    item.by_host = count == 0;
    if (count == 0)
        return item;
    item.count = count;
    item.tick_s = item.next_s - count;
    item.last_tick_s = item.watermark_s;
    item.following_s = item.next_s;
    item.reason = reason;
    item.entry = 0xe1;
    item.run = reason == R_(ON_TIME) ? w->now_ms : 0;
    return item;
}

uint64_t put_report(struct writer *w, const char *name,
                    Chronos__Internal__V1__RecordHostTicksItem item) {
    put_ok(w, name, COMMAND_OF(RECORD_HOST_TICKS, RecordHostTicks, item, w->now_ms));
    return w->x.out->results[0].job_seq;
}

uint64_t write_pinned_failure(struct writer *w, uint64_t seq, const char *id) {
    const struct fsm_job *j;

    while (!(j = fsm_job_find(w->x.f, seq)) || !slice_is(fsm_job_host(j), id))
        assert_true(++seq < fsm_next_seq(w->x.f));
    write_end(w, write_start(w, seq, id), NULL);
    return seq;
}
