/* Commands of the log, encoded as the state machine and replica_propose() take them. */
#pragma once

#include "core/fsm/command.h"

#include <string.h>

/* The structures of protobuf-c have no const; packing reads only. */
_unused_ static char *pb_text(const char *s) {
    return (char *) (uintptr_t) (s ? s : "");
}

_unused_ static ProtobufCBinaryData pb_binary(const char *s) {
    return (ProtobufCBinaryData){.len = s ? strlen(s) : 0, .data = (uint8_t *) pb_text(s)};
}

_unused_ static struct bytes *log_command(Chronos__Internal__V1__LogCommand__BodyCase kind,
                                          ProtobufCMessage *body, int64_t now_ms) {
    Chronos__Internal__V1__LogCommand c = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    struct bytes *b = NULL;
    int r;

    c.body_case = kind;
    c.submit_job = (Chronos__Internal__V1__SubmitJob *) body; /* a union of pointers to bodies */
    r = command_encode(&c, &b);
    ASSERT(r == 0);
    command_stamp(b, (struct wall){.ms = now_ms});
    return b;
}

/* The command of a kind, such as DRAIN, with its @body, a variable; stamped with @now_ms, which a
 * leader replaces. The caller owns it. */
#define COMMAND(kind, body, now_ms)                                                                \
    log_command(CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_##kind, &(body).base, now_ms)

/* The same where the body is a list of items, with the variable @item as the only one. */
#define COMMAND_OF(kind, type, item, now_ms)                                                       \
    __extension__({                                                                                \
        Chronos__Internal__V1__##type body_ = CHRONOS__INTERNAL__V1__##kind##__INIT;               \
        Chronos__Internal__V1__##type##Item *items_[] = {&(item)};                                 \
                                                                                                   \
        body_.items = items_;                                                                      \
        body_.n_items = 1;                                                                         \
        COMMAND(kind, body_, now_ms);                                                              \
    })

/* One job, its specification taken as it is; @key "": none. */
_unused_ static struct bytes *log_submit_for(struct slice spec, const char *key,
                                             uint32_t max_attempts) {
    Chronos__Internal__V1__SubmitJobItem item = CHRONOS__INTERNAL__V1__SUBMIT_JOB_ITEM__INIT;

    item.spec.data = (uint8_t *) (uintptr_t) spec.data; /* protobuf-c has no const */
    item.spec.len = spec.len;
    item.idempotency_key = pb_text(key);
    item.max_attempts = max_attempts;
    item.queue = pb_text("default");
    return COMMAND_OF(SUBMIT_JOB, SubmitJob, item, 0);
}

/* The same with three attempts at most. */
_unused_ static struct bytes *log_submit(struct slice spec, const char *key) {
    return log_submit_for(spec, key, 3);
}

_unused_ static struct bytes *log_cancel(uint64_t job_seq) {
    Chronos__Internal__V1__CancelJobItem item = CHRONOS__INTERNAL__V1__CANCEL_JOB_ITEM__INIT;

    item.job_seq = job_seq;
    return COMMAND_OF(CANCEL_JOB, CancelJob, item, 0);
}

/* Of node @node_id, or with 0 of @worker. */
_unused_ static struct bytes *log_drain(uint64_t node_id, const char *worker, bool on,
                                        int64_t timeout_ms) {
    Chronos__Internal__V1__Drain body = CHRONOS__INTERNAL__V1__DRAIN__INIT;

    body.node_id = node_id;
    body.worker_id = pb_text(worker);
    body.on = on;
    body.timeout_ms = timeout_ms;
    return COMMAND(DRAIN, body, 0);
}
