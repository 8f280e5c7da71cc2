/* Writes the entries of the golden state for the features of level 7, and asserts their effects.
 *
 * Each stored field of level 7 is set in at least one record when the level's last entry is
 * applied. Two rules are absent, because no log entry can restore a state: RUN_ON_EACH includes the
 * workers that a restore awaits, and the ticks before a restore are recorded as UNRECORDED or have
 * TickRecord.confirmed. */
#include "golden/level_7/level_7.h"

#include "chronos/v1/access_service.pb-c.h"

void write_poller(struct writer *w, const char *id) {
    Chronos__Internal__V1__RegisterWorkerItem item = registration(id, "");

    item.tasks = pb_text("charge send");
    item.poll_hash = 1;
    write_worker(w, item);
}

Chronos__V1__JobSpec task_spec(Chronos__V1__Task *task, const char *name) {
    Chronos__V1__JobSpec spec = shell_spec();

    chronos__v1__task__init(task);
    task->name = pb_text(name);
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK;
    spec.task = task;
    return spec;
}

uint64_t put_definition(struct writer *w, Chronos__Internal__V1__PutSchedule m,
                        Chronos__V1__ScheduleSpec spec, Chronos__V1__JobSpec job_spec) {
    uint8_t packed[2][256];

    m.name = spec.name;
    m.queue = job_spec.queue = pb_text(QUEUE);
    m.spec.data = packed[0];
    m.spec.len = chronos__v1__schedule_spec__pack(&spec, packed[0]);
    m.job.data = packed[1];
    m.job.len = chronos__v1__job_spec__pack(&job_spec, packed[1]);
    m.create = true;
    m.max_attempts = 1;
    put_ok(w, "put_schedule", COMMAND(PUT_SCHEDULE, m, w->now_ms));
    return w->x.out->results[0].schedule_seq;
}

uint64_t write_tick(struct writer *w, uint64_t seq) {
    const struct tick_args tick = {w->now_ms / 1000 + 1, 0, 0, R_(ON_TIME)};

    w->now_ms += 1000;
    put_ok(w, "tick", cmd_ticks(seq, 1, tick.tick_s, &tick, 1, w->now_ms));
    return last_tick(w, seq)->job_seq;
}

/* An administrator finalizes a held upgrade. It skips level 7, because only that writes the records
 * of level_6_workflows.c. The golden state of release 0.7.0 has the entries at level 7 itself. The
 * timers that level 6 has left then expire, so that they do not disturb the later entries. */
static void write_finalize(struct writer *w) {
    const Chronos__Internal__V1__AuditRecord *audit;

    put_ok(w, "set_node_knows_8", cmd_set_node(1, 0xd1, "", "", 8, w->now_ms));
    put_ok(w, "set_other_node_knows_8", cmd_set_node(3, 0xd3, "", "", 8, w->now_ms));
    audit = put_audited(w, "set_feature_level_8", "FinalizeUpgrade", cmd_set_feature_level(8, 0));
    assert_string_equal(audit->kind, "feature level");
    while (fsm_due_ms(w->x.f) <= w->now_ms)
        write_due(w, 0);
}

static void write_work_right(struct writer *w) {
    static uint8_t hash[FSM_TOKEN_SECRET_BYTES] = "the hash of a third secret";
    Chronos__Internal__V1__SetAccess access = CHRONOS__INTERNAL__V1__SET_ACCESS__INIT;
    Chronos__Internal__V1__TokenRecord token = CHRONOS__INTERNAL__V1__TOKEN_RECORD__INIT;
    const Chronos__Internal__V1__AuditRecord *audit;

    token.id = pb_text("a7");
    token.name = pb_text("app");
    token.role = FSM_ROLE_SUBMITTER;
    token.rights = 1U << CHRONOS__V1__EXTRA_RIGHT__EXTRA_RIGHT_WORK;
    token.secret = (ProtobufCBinaryData){.data = hash, .len = sizeof(hash)};
    access.token = &token;
    audit = put_audited(w, "create_work_token", "CreateToken", COMMAND(SET_ACCESS, access, 0));
    assert_string_equal(audit->values, "role=submitter\nallow=work\n");
}

/* A worker keeps the drain of its host's node when it moves to another node. */
static void write_drained_move(struct writer *w) {
    Chronos__Internal__V1__RegisterWorkerItem item = registration("mover", FSM_LOCAL_WORD);

    item.node_id = 3;
    write_worker(w, item);
    item = registration("unmarked", ""); /* as a node of release 0.5.0 registers a remote worker */
    item.node_id = 3;
    write_worker(w, item);
    put_ok(w, "drain_other_node", cmd_drain(3, "", true, 3600000, w->now_ms));
    item = registration("unmarked", FSM_REMOTE_WORD);
    item.hello = 2;
    write_worker(w, item);
    assert_false(worker(w, "unmarked")->draining);
    item = registration("mover", FSM_REMOTE_WORD);
    item.hello = 2;
    write_worker(w, item);
    assert_true(worker(w, "mover")->draining);
    assert_int_equal(worker(w, "mover")->home_node_id, 3);
}

void write_level_7(struct writer *w) {
    write_finalize(w);
    write_work_right(w);
    write_level_7_task_pauses(w);
    write_level_7_crontabs(w);
    write_level_7_each(w);
    write_level_7_jobs(w);
    write_level_7_notifications(w);
    write_drained_move(w);
}
