/* The hand-written functions of the command table, which is otherwise generated from command.proto.
 * A command annotated with "@summary custom" has a function summarize_NAME here, and one annotated
 * with "@check" has check_NAME. Pure. */
#include "core/fsm/commands.h"

#include "core/fsm/fsm.h"

#include <inttypes.h>
#include <stdio.h>

/* The arguments for printing a name with "%.*s". */
#define SHOWN(s) (int) MIN((s).len, 128UL), (const char *) (s).data

/* ---- summaries ------------------------------------------------------------------------------- */

static void summarize_assign_job(const union record_item *o, char *out, size_t n) {
    if (o->assign.newest > 0)
        (void) snprintf(out, n, "a new job to worker %.*s", SHOWN(o->assign.worker_id));
    else
        (void) snprintf(out, n, "job %" PRIu64 " to worker %.*s", o->assign.job_seq,
                        SHOWN(o->assign.worker_id));
}

static void summarize_lose_worker(const union record_item *o, char *out, size_t n) {
    (void) snprintf(out, n, "worker %.*s%s", SHOWN(o->lose.worker_id),
                    o->lose.declared ? " declared lost" : "");
}

static void summarize_drain(const union record_item *o, char *out, size_t n) {
    const char *on = o->drain.on ? "on" : "off";

    if (o->drain.worker_id.len > 0)
        (void) snprintf(out, n, "%s worker %.*s timeout_ms=%" PRId64, on, SHOWN(o->drain.worker_id),
                        o->drain.timeout_ms);
    else
        (void) snprintf(out, n, "%s node=%" PRIu64 " timeout_ms=%" PRId64, on, o->drain.node_id,
                        o->drain.timeout_ms);
}

static void summarize_pause_schedule(const union record_item *o, char *out, size_t n) {
    struct slice name =
        o->pause_schedule.name.len > 0 ? o->pause_schedule.name : slice_of("all", 3);

    (void) snprintf(out, n, "%.*s %s", SHOWN(name), o->pause_schedule.on ? "on" : "off");
}

static void summarize_set_schedule_alarm(const union record_item *o, char *out, size_t n) {
    (void) snprintf(out, n, "schedule %" PRIu64 " %s", o->schedule_alarm.schedule_seq,
                    o->schedule_alarm.text.len > 0 ? "on" : "off");
}

/* Describes a SetAccess item without revealing the hash of a new token. */
static void summarize_set_access(const union record_item *o, char *out, size_t n) {
    const struct item_set_access *s = &o->set_access;
    const char *access = s->access == FSM_ACCESS_OPEN ? "open" : "tokens";

    (void) snprintf(out, n, "%s%s%.*s", s->access ? access : "",
                    s->revoke.len > 0  ? " revoke "
                    : s->token.len > 0 ? " a new token"
                                       : "",
                    SHOWN(s->revoke));
}

static void summarize_use_join_token(const union record_item *o, char *out, size_t n) {
    (void) snprintf(out, n, "by a %s", o->use_join_token.kind == FSM_JOIN_NODE ? "node" : "worker");
}

/* Describes a SetNotifier item without revealing addresses or secrets. */
static void summarize_set_notifier(const union record_item *o, char *out, size_t n) {
    static const char *const actions[] = {"", "create ", "delete ", "test ", "new secret ", "rule"};
    uint32_t action = o->set_notifier.action;

    (void) snprintf(out, n, "%s%.*s", action < ARRAY_LEN(actions) ? actions[action] : "",
                    SHOWN(o->set_notifier.name));
}

/* ---- checks of nested fields ----------------------------------------------------------------- */

/* Checks that the attempts listed in a worker's registration can be decoded. */
static int check_register_worker(_unused_ const union record_item *o, struct slice item,
                                 struct command_check *c) {
    struct wire_reader r = wire_reader_of(item);
    struct item_held held;
    struct wire_field f;
    int res;

    while ((res = wire_next(&r, &f)) == 0) {
        c->offset = wire_offset(&r);
        if ((f.number == FIELD_REGISTER_WORKER_ITEM_HELD ||
             f.number == FIELD_REGISTER_WORKER_ITEM_GONE) &&
            record_decode(&record_shape_held, f.bytes, &held, &c->offset) < 0)
            return ERR_PROTO;
    }
    return res < 0 ? res : 0;
}

static int check_put_schedule(const union record_item *o, _unused_ struct slice item,
                              struct command_check *c) {
    struct item_handover h;

    return record_decode(&record_shape_handover, o->put_schedule.handover, &h, &c->offset);
}

static int check_process_ticks(_unused_ const union record_item *o, struct slice item,
                               struct command_check *c) {
    struct wire_reader r = wire_reader_of(item);
    struct item_tick tick;
    struct wire_field f;
    int res;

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

/* Checks the encoding of the tick times of a manual run. Protobuf allows a repeated number to be
 * either packed or unpacked, so both forms are accepted. */
static int check_run_schedule(_unused_ const union record_item *o, struct slice item,
                              struct command_check *c) {
    struct wire_reader r = wire_reader_of(item);
    struct wire_field f;
    uint64_t v;
    int res;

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

static int check_record_host_ticks(const union record_item *o, _unused_ struct slice item,
                                   struct command_check *c) {
    struct item_update result;

    return record_decode(&record_shape_update, o->record_host_ticks.result, &result, &c->offset);
}

static int check_set_access(const union record_item *o, _unused_ struct slice item,
                            struct command_check *c) {
    struct record_token t;

    return record_decode(&record_shape_token, o->set_access.token, &t, &c->offset);
}

static int check_set_notifier(const union record_item *o, _unused_ struct slice item,
                              struct command_check *c) {
    struct record_notifier n;

    return record_decode(&record_shape_notifier, o->set_notifier.notifier, &n, &c->offset);
}

#define check_set_first_level check_set_feature_level
static int check_set_feature_level(const union record_item *o, _unused_ struct slice item,
                                   struct command_check *c) {
    if (o->set_feature_level.level <= FSM_FEATURE_LEVEL_MAX)
        return 0;
    errtext_set(c->err, "SetFeatureLevel %" PRIu32 ": this program supports levels up to %d",
                o->set_feature_level.level, FSM_FEATURE_LEVEL_MAX);
    c->told = true;
    return ERR_VERSION;
}

/* ---- the table ------------------------------------------------------------------------------- */

#include "chronos/generated/command_table.h"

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
