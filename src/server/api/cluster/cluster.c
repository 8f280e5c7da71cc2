/* ClusterService: the status and the log entries, which the node layer encodes.
 * Thread: the loop's. */
#include "server/api/access/access.h"
#include "lib/codec/wire.h"
#include "server/api/access/redact.h"
#include "server/api/schedules/schedule_rpc.h"

#include "chronos/generated/field_numbers.h"

#include <string.h>

/* Returns false if the call has ended. */
static bool resume(struct api_call *call, enum replica_status status) {
    if (!api_resume(call))
        return false;
    if (status != REPLICA_OK)
        api_fail_status(call, STATUS_READ, status);
    return status == REPLICA_OK;
}

/* Returns the encoded workers in @status. They are adjacent, because every release encodes the
 * fields in the order of their numbers. */
static struct slice find_workers(struct slice status) {
    struct wire_reader r = wire_reader_of(status);
    struct wire_field f;
    size_t start = 0, end = 0;

    while (wire_next(&r, &f) == 0 && f.number <= FIELD_GET_CLUSTER_STATUS_RESPONSE_WORKERS) {
        end = wire_offset(&r);
        if (f.number < FIELD_GET_CLUSTER_STATUS_RESPONSE_WORKERS)
            start = end;
    }
    return slice_of(status.data + start, end - start);
}

/* Decodes @status without its part @skipped. Returns NULL if out of memory. */
static Chronos__V1__GetClusterStatusResponse *
unpack_without(struct slice status, struct slice skipped, struct arena *arena) {
    const size_t before = (size_t) (skipped.data - status.data), len = status.len - skipped.len;
    uint8_t *rest = arena_alloc(arena, len);

    if (!rest)
        return NULL;
    memcpy(mempcpy(rest, status.data, before), skipped.data + skipped.len, len - before);
    return chronos__v1__get_cluster_status_response__unpack(arena_pb(arena), len, rest);
}

/* Returns the encoding of @s followed by @workers, or NULL if out of memory. */
static struct bytes *pack_with(const Chronos__V1__GetClusterStatusResponse *s,
                               struct slice workers) {
    struct bytes *b = bytes_new(protobuf_c_message_get_packed_size(&s->base) + workers.len);

    if (b)
        memcpy(b->data + protobuf_c_message_pack(&s->base, b->data), workers.data, workers.len);
    return b;
}

/* The workers can be most of the status, so they are passed on without being decoded. The verdict
 * is added after the redaction. */
static void on_status(void *arg, enum replica_status status, struct slice bytes) {
    struct api_call *call = arg;
    struct arena *arena = &call->api->scratch;
    Chronos__V1__GetClusterStatusResponse *s;
    struct slice workers;
    struct verdict v;
    bool ok;

    if (!resume(call, status))
        return;
    workers = find_workers(bytes);
    s = unpack_without(bytes, workers, arena);
    ok = s && redact_status(call, s, arena);
    if (ok && call->with_verdict)
        verdict_attach(&v, s);
    if (ok && s->verdict && s->leader_id != 0)
        schedule_rpc_verdict(call->api->replica, access_token(call), &v);
    api_reply(call, ok ? pack_with(s, workers) : NULL);
}

static void on_entries(void *arg, enum replica_status status, struct slice bytes) {
    if (resume(arg, status))
        api_reply(arg, bytes_copy(bytes.data, bytes.len));
}

static void answer_version(struct api_call *call) {
    Chronos__V1__GetClusterStatusResponse s = CHRONOS__V1__GET_CLUSTER_STATUS_RESPONSE__INIT;
    char version[] = CHRONOS_VERSION;

    s.version = version;
    s.feature_level = fsm_feature_level(replica_fsm(call->api->replica));
    s.feature_level_pending = replica_level_is_pending(call->api->replica);
    api_answer(call, &s.base);
}

void handle_get_cluster_status(struct api_call *call, void *request) {
    const Chronos__V1__GetClusterStatusRequest *req = request;
    const unsigned flags = (req->local_only ? REPLICA_VIEW_LOCAL : 0U) |
                           (req->omit_workers ? REPLICA_VIEW_NO_WORKERS : 0U);
    int r;

    if (req->only_version) {
        answer_version(call);
        return;
    }
    call->with_verdict = req->with_verdict;
    r = replica_cluster_status(call->api->replica, flags, call->deadline, on_status,
                               api_wait(call));
    if (r != 0)
        api_fail_unsent(call, STATUS_READ, r);
}

void handle_list_log_entries(struct api_call *call, void *request) {
    const Chronos__V1__ListLogEntriesRequest *req = request;
    int r = replica_log_entries(call->api->replica, req->first_index, req->limit, on_entries,
                                api_wait(call));

    if (r != 0)
        api_fail_unsent(call, STATUS_READ, r);
}
