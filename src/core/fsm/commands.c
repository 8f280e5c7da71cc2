#include "core/fsm/commands.h"

#include "core/fsm/fsm.h"

#include <inttypes.h>
#include <stdio.h>

#define BODY(x) CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_##x
#define WORKER_SHOWN_BYTES_MAX 64UL
#define NAME_SHOWN_BYTES_MAX 128UL

/* ---- in words -------------------------------------------------------------------------------- */

/* For "%.*s". */
#define SHOWN(s, max) (int) MIN((s).len, (max)), (const char *) (s).data

static void tell_submit(const union record_item *o, char *out, size_t n) {
    (void) snprintf(out, n, "spec of %zu bytes", o->submit.spec.len);
}

static void tell_assign(const union record_item *o, char *out, size_t n) {
    if (o->assign.newest > 0)
        (void) snprintf(out, n, "a new job to worker %.*s",
                        SHOWN(o->assign.worker_id, WORKER_SHOWN_BYTES_MAX));
    else
        (void) snprintf(out, n, "job %" PRIu64 " to worker %.*s", o->assign.job_seq,
                        SHOWN(o->assign.worker_id, WORKER_SHOWN_BYTES_MAX));
}

static void tell_register(const union record_item *o, char *out, size_t n) {
    (void) snprintf(out, n, "worker %.*s slots=%" PRIu32 " node=%" PRIu64,
                    SHOWN(o->reg.worker_id, WORKER_SHOWN_BYTES_MAX), o->reg.slots, o->reg.node_id);
}

static void tell_update(const union record_item *o, char *out, size_t n) {
    (void) snprintf(out, n, "job %" PRIu64 " token=%" PRIu64 " outcome=%" PRId32, o->update.job_seq,
                    o->update.fencing_token, o->update.outcome);
}

/* Like a batch of one. */
static void tell_single_update(const union record_item *o, char *out, size_t n) {
    int head = snprintf(out, n, "items=1 first: ");

    if (head > 0 && (size_t) head < n)
        tell_update(o, out + head, n - (size_t) head);
}

static void tell_cancel(const union record_item *o, char *out, size_t n) {
    (void) snprintf(out, n, "job %" PRIu64, o->cancel.job_seq);
}

static void tell_lose(const union record_item *o, char *out, size_t n) {
    (void) snprintf(out, n, "worker %.*s%s", SHOWN(o->lose.worker_id, WORKER_SHOWN_BYTES_MAX),
                    o->lose.declared ? " declared lost" : "");
}

static void tell_set_node(const union record_item *o, char *out, size_t n) {
    (void) snprintf(out, n, "node=%" PRIu64 " peer=%.*s client=%.*s feature_max=%" PRIu32,
                    o->set_node.node_id, SHOWN(o->set_node.peer_address, NAME_SHOWN_BYTES_MAX),
                    SHOWN(o->set_node.client_address, NAME_SHOWN_BYTES_MAX),
                    o->set_node.feature_max);
}

static void tell_drain(const union record_item *o, char *out, size_t n) {
    const char *on = o->drain.on ? "on" : "off";

    if (o->drain.worker_id.len > 0)
        (void) snprintf(out, n, "%s worker %.*s timeout_ms=%" PRId64, on,
                        SHOWN(o->drain.worker_id, WORKER_SHOWN_BYTES_MAX), o->drain.timeout_ms);
    else
        (void) snprintf(out, n, "%s node=%" PRIu64 " timeout_ms=%" PRId64, on, o->drain.node_id,
                        o->drain.timeout_ms);
}

static void tell_feature_level(const union record_item *o, char *out, size_t n) {
    (void) snprintf(out, n, "level=%" PRIu32, o->set_feature_level.level);
}

/* The schedule of a name, or all. */
static void tell_name(struct slice name, const char *more, char *out, size_t n) {
    if (name.len == 0)
        name = slice_of("all", 3);
    (void) snprintf(out, n, "%.*s%s", SHOWN(name, NAME_SHOWN_BYTES_MAX), more);
}

static void tell_put_schedule(const union record_item *o, char *out, size_t n) {
    tell_name(o->put_schedule.name, "", out, n);
}

static void tell_delete_schedule(const union record_item *o, char *out, size_t n) {
    tell_name(o->delete_schedule.name, "", out, n);
}

static void tell_pause_schedule(const union record_item *o, char *out, size_t n) {
    tell_name(o->pause_schedule.name, o->pause_schedule.on ? " on" : " off", out, n);
}

static void tell_run_schedule(const union record_item *o, char *out, size_t n) {
    tell_name(o->run_schedule.name, "", out, n);
}

static void tell_ticks(const union record_item *o, char *out, size_t n) {
    (void) snprintf(out, n, "schedule %" PRIu64 " generation=%" PRIu64 " watermark_s=%" PRId64,
                    o->ticks.schedule_seq, o->ticks.generation, o->ticks.watermark_s);
}

static void tell_schedule_alarm(const union record_item *o, char *out, size_t n) {
    (void) snprintf(out, n, "schedule %" PRIu64 " %s", o->schedule_alarm.schedule_seq,
                    o->schedule_alarm.text.len > 0 ? "on" : "off");
}

static void tell_pause_work(const union record_item *o, char *out, size_t n) {
    (void) snprintf(out, n, "%s", o->pause_work.on ? "on" : "off");
}

static void tell_step_clock(const union record_item *o, char *out, size_t n) {
    (void) snprintf(out, n, "by_ms=%" PRId64, o->step_clock.by_ms);
}

static void tell_rewind(const union record_item *o, char *out, size_t n) {
    (void) snprintf(out, n, "schedule %" PRIu64, o->rewind.schedule_seq);
}

static void tell_set_queue(const union record_item *o, char *out, size_t n) {
    tell_name(o->set_queue.name, "", out, n);
}

static void tell_due(const union record_item *o, char *out, size_t n) {
    (void) o;
    (void) snprintf(out, n, "by its time");
}

static void tell_retention(const union record_item *o, char *out, size_t n) {
    const struct record_retention *t = &o->set_retention;

    (void) snprintf(out, n,
                    "ended_ms=%" PRId64 " failed_ms=%" PRId64 " runs_ms=%" PRId64
                    " last_runs=%" PRId64 " max_jobs=%" PRId64 " max_bytes=%" PRId64,
                    t->ended_ms, t->failed_ms, t->runs_ms, t->last_runs, t->max_jobs, t->max_bytes);
}

static void tell_remove(const union record_item *o, char *out, size_t n) {
    (void) snprintf(out, n, "job %" PRIu64, o->remove.job_seq);
}

static void tell_forget(const union record_item *o, char *out, size_t n) {
    (void) snprintf(out, n, "worker %.*s", SHOWN(o->forget.worker_id, WORKER_SHOWN_BYTES_MAX));
}

/* Never what a token is made of. */
static void tell_access(const union record_item *o, char *out, size_t n) {
    const struct item_set_access *s = &o->set_access;
    const char *access = s->access == FSM_ACCESS_OPEN ? "open" : "tokens";

    (void) snprintf(out, n, "%s%s%.*s", s->access ? access : "",
                    s->revoke.len > 0  ? " revoke "
                    : s->token.len > 0 ? " a new token"
                                       : "",
                    SHOWN(s->revoke, NAME_SHOWN_BYTES_MAX));
}

static void tell_join_token(const union record_item *o, char *out, size_t n) {
    (void) snprintf(out, n, "uses=%" PRIu32 " ttl_ms=%" PRId64, o->put_join_token.uses,
                    o->put_join_token.ttl_ms);
}

static void tell_join(const union record_item *o, char *out, size_t n) {
    (void) snprintf(out, n, "by a %s", o->use_join_token.kind == FSM_JOIN_NODE ? "node" : "worker");
}

/* Neither addresses nor secrets. */
static void tell_notifier(const union record_item *o, char *out, size_t n) {
    static const char *const actions[] = {"", "create ", "delete ", "test ", "new secret ", "rule"};
    uint32_t action = o->set_notifier.action;

    (void) snprintf(out, n, "%s%.*s", action < ARRAY_LEN(actions) ? actions[action] : "",
                    SHOWN(o->set_notifier.name, NAME_SHOWN_BYTES_MAX));
}

static void tell_settle(const union record_item *o, char *out, size_t n) {
    (void) snprintf(out, n, "notifier=%" PRIu64 " notice=%" PRIu64 " outcome=%" PRId32,
                    o->settle.notifier, o->settle.notice, o->settle.outcome);
}

/* ---- what a shape leaves to its caller ------------------------------------------------------- */

/* The attempts that a registration names. */
static int check_held(const union record_item *o, struct slice item, struct command_check *c) {
    struct wire_reader r = wire_reader_of(item);
    struct item_held held;
    struct wire_field f;
    int res;

    (void) o;
    while ((res = wire_next(&r, &f)) == 0) {
        c->offset = wire_offset(&r);
        if ((f.number == FIELD_REGISTER_WORKER_ITEM_HELD ||
             f.number == FIELD_REGISTER_WORKER_ITEM_GONE) &&
            record_decode(&record_shape_held, f.bytes, &held, &c->offset) < 0)
            return ERR_PROTO;
    }
    return res < 0 ? res : 0;
}

/* Decoded as a part of its own when it is applied. */
static int check_handover(const union record_item *o, struct slice item, struct command_check *c) {
    struct item_handover h;

    (void) item;
    return record_decode(&record_shape_handover, o->put_schedule.handover, &h, &c->offset);
}

static int check_ticks(const union record_item *o, struct slice item, struct command_check *c) {
    struct wire_reader r = wire_reader_of(item);
    struct item_tick tick;
    struct wire_field f;
    int res;

    (void) o;
    while ((res = wire_next(&r, &f)) == 0) {
        c->offset = wire_offset(&r);
        if (f.number != FIELD_SCHEDULE_TICKS_TICKS)
            continue;
        if (f.type != WIRE_LEN)
            return ERR_PROTO;
        if (++c->ticks > FSM_TICKS_MAX) {
            errtext_set(c->err, "ProcessTicks with more than %d ticks", FSM_TICKS_MAX);
            c->told = true;
            return ERR_PROTO;
        }
        if (record_decode(&record_shape_item_tick, f.bytes, &tick, &c->offset) < 0)
            return ERR_PROTO;
    }
    return res < 0 ? res : 0;
}

/* The instants of a run by hand: packed numbers, or one by one. */
static int check_instants(const union record_item *o, struct slice item, struct command_check *c) {
    struct wire_reader r = wire_reader_of(item);
    struct wire_field f;
    uint64_t v;
    int res;

    (void) o;
    while ((res = wire_next(&r, &f)) == 0) {
        struct wire_reader numbers;

        c->offset = wire_offset(&r);
        if (f.number != FIELD_RUN_SCHEDULE_TICK_S || f.type == WIRE_VARINT)
            continue;
        if (f.type != WIRE_LEN)
            return ERR_PROTO;
        numbers = wire_reader_of(f.bytes);
        while ((res = wire_next_varint(&numbers, &v)) == 0)
            ;
        if (res < 0)
            return res;
    }
    return res < 0 ? res : 0;
}

/* Decoded as a part of its own when it is applied. */
static int check_token(const union record_item *o, struct slice item, struct command_check *c) {
    struct record_token t;

    (void) item;
    return record_decode(&record_shape_token, o->set_access.token, &t, &c->offset);
}

/* Likewise. */
static int check_notifier(const union record_item *o, struct slice item, struct command_check *c) {
    struct record_notifier n;

    (void) item;
    return record_decode(&record_shape_notifier, o->set_notifier.notifier, &n, &c->offset);
}

static int check_level(const union record_item *o, struct slice item, struct command_check *c) {
    (void) item;
    if (o->set_feature_level.level <= FSM_FEATURE_LEVEL_MAX)
        return 0;
    errtext_set(c->err, "SetFeatureLevel %" PRIu32 ": this program knows levels up to %d",
                o->set_feature_level.level, FSM_FEATURE_LEVEL_MAX);
    c->told = true;
    return ERR_VERSION;
}

/* ---- the table ------------------------------------------------------------------------------- */

/* clang-format off */
static const struct command_kind kinds[COMMAND_BODY_MAX + 1] = {
    /* name, shape of an item, a list of them, since level, apply, describe, check */
    [BODY(SUBMIT_JOB)] = {"SubmitJob", &record_shape_submit, true, 1,
                          apply_submit_job, tell_submit, NULL},
    [BODY(ASSIGN_JOB)] = {"AssignJob", &record_shape_assign, true, 1,
                          apply_assign_job, tell_assign, NULL},
    [BODY(REGISTER_WORKER)] = {"RegisterWorker", &record_shape_register, true, 1,
                               apply_register_worker, tell_register, check_held},
    [BODY(UPDATE_JOB_STATUS)] = {"UpdateJobStatus", &record_shape_update, false, 1,
                                 apply_update_job_status, tell_single_update, NULL},
    [BODY(BATCH_UPDATE_JOB_STATUS)] = {"BatchUpdateJobStatus", &record_shape_update, true, 1,
                                       apply_update_job_status, tell_update, NULL},
    [BODY(CANCEL_JOB)] = {"CancelJob", &record_shape_cancel, true, 1,
                          apply_cancel_job, tell_cancel, NULL},
    [BODY(LOSE_WORKER)] = {"LoseWorker", &record_shape_lose, true, 1,
                           apply_lose_worker, tell_lose, NULL},
    [BODY(SET_NODE)] = {"SetNode", &record_shape_set_node, false, 1,
                        apply_set_node, tell_set_node, NULL},
    [BODY(DRAIN)] = {"Drain", &record_shape_drain, false, 1,
                     apply_drain, tell_drain, NULL},
    [BODY(SET_FEATURE_LEVEL)] = {"SetFeatureLevel", &record_shape_set_feature_level, false, 1,
                                 apply_set_feature_level, tell_feature_level, check_level},
    [BODY(PUT_SCHEDULE)] = {"PutSchedule", &record_shape_put_schedule, false, 1,
                            apply_put_schedule, tell_put_schedule, check_handover},
    [BODY(DELETE_SCHEDULE)] = {"DeleteSchedule", &record_shape_delete_schedule, false, 1,
                               apply_delete_schedule, tell_delete_schedule, NULL},
    [BODY(PAUSE_SCHEDULE)] = {"PauseSchedule", &record_shape_pause_schedule, false, 1,
                              apply_pause_schedule, tell_pause_schedule, NULL},
    [BODY(PROCESS_TICKS)] = {"ProcessTicks", &record_shape_ticks, true, 1,
                             apply_process_ticks, tell_ticks, check_ticks},
    [BODY(RUN_SCHEDULE)] = {"RunSchedule", &record_shape_run_schedule, false, 1,
                            apply_run_schedule, tell_run_schedule, check_instants},
    [BODY(SET_SCHEDULE_ALARM)] = {"SetScheduleAlarm", &record_shape_schedule_alarm, false, 1,
                                  apply_set_schedule_alarm, tell_schedule_alarm, NULL},
    [BODY(PAUSE_WORK)] = {"PauseWork", &record_shape_pause_work, false, 2,
                          apply_pause_work, tell_pause_work, NULL},
    [BODY(STEP_CLOCK)] = {"StepClock", &record_shape_step_clock, false, 2,
                          apply_step_clock, tell_step_clock, NULL},
    [BODY(REWIND_SCHEDULES)] = {"RewindSchedules", &record_shape_rewind, true, 2,
                                apply_rewind_schedules, tell_rewind, NULL},
    [BODY(DUE_JOBS)] = {"DueJobs", &record_shape_due, false, 2,
                        apply_due_jobs, tell_due, NULL},
    [BODY(SET_QUEUE)] = {"SetQueue", &record_shape_set_queue, false, 2,
                         apply_set_queue, tell_set_queue, NULL},
    [BODY(SET_RETENTION)] = {"SetRetention", &record_shape_retention, false, 2,
                             apply_set_retention, tell_retention, NULL},
    [BODY(REMOVE_JOBS)] = {"RemoveJobs", &record_shape_remove, true, 2,
                           apply_remove_jobs, tell_remove, NULL},
    [BODY(FORGET_WORKERS)] = {"ForgetWorkers", &record_shape_forget, true, 2,
                              apply_forget_workers, tell_forget, NULL},
    [BODY(SET_ACCESS)] = {"SetAccess", &record_shape_set_access, false, 3,
                          apply_set_access, tell_access, check_token},
    [BODY(PUT_JOIN_TOKEN)] = {"PutJoinToken", &record_shape_put_join_token, false, 3,
                              apply_put_join_token, tell_join_token, NULL},
    [BODY(USE_JOIN_TOKEN)] = {"UseJoinToken", &record_shape_use_join_token, false, 3,
                              apply_use_join_token, tell_join, NULL},
    [BODY(SET_NOTIFIER)] = {"SetNotifier", &record_shape_set_notifier, false, 3,
                            apply_set_notifier, tell_notifier, check_notifier},
    [BODY(SETTLE_NOTICES)] = {"SettleNotices", &record_shape_settle, true, 3,
                              apply_settle_notices, tell_settle, NULL},
};
/* clang-format on */

const struct command_kind *command_kind_of(Chronos__Internal__V1__LogCommand__BodyCase kind) {
    ASSERT(kind <= COMMAND_BODY_MAX);
    ASSERT(kinds[kind].name);
    return &kinds[kind];
}

const char *command_name_of(Chronos__Internal__V1__LogCommand__BodyCase kind) {
    return command_kind_of(kind)->name;
}

uint32_t command_level_of(Chronos__Internal__V1__LogCommand__BodyCase kind) {
    return kind <= COMMAND_BODY_MAX && kinds[kind].name ? kinds[kind].level : UINT32_MAX;
}
