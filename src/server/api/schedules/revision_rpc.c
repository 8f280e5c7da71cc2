/* ListRevisions. Thread: the loop. */
#include "server/api/schedules/schedule_rpc.h"

#include "lib/job/command_defaults.h"
#include "server/api/access/access.h"
#include "server/api/access/redact.h"

/* A response ends with the revision that brings its definitions to this size. */
#define RESPONSE_BYTES ((size_t) 1024 * 1024)

/* Describes the definition in @rec as the caller may see it. Returns 0, ERR_CORRUPT or -ENOMEM. */
static int view(struct api_call *call, const Chronos__Internal__V1__ScheduleRecord *rec,
                Chronos__V1__Revision *out) {
    struct arena *arena = &call->api->scratch;

    out->created_at_ms = rec->updated_at_ms;
    out->created_by = rec->updated_by;
    if (!access_sees_schedule(access_token(call), rec))
        return 0;
    out->spec = validate_schedule_stored(rec, arena);
    command_defaults_describe(out->spec);
    if (!out->spec)
        return ERR_CORRUPT;
    out->spec->source = (char *) (uintptr_t) ""; /* so that a rollback keeps the current owner */
    return redact_definition(call, out->spec, arena);
}

void handle_list_revisions(struct api_call *call, void *request) {
    Chronos__V1__ListRevisionsResponse resp = CHRONOS__V1__LIST_REVISIONS_RESPONSE__INIT;
    Chronos__V1__Revision items[FSM_REVISIONS_MAX], *pointers[FSM_REVISIONS_MAX];
    const Chronos__V1__ListRevisionsRequest *req = request;
    struct fsm *f = replica_fsm(call->api->replica);
    Chronos__Internal__V1__ScheduleRecord *current;
    const struct fsm_schedule *s;
    uint64_t n, oldest;
    size_t bytes = 0;

    if (schedule_rpc_find(call, req->name, &s, &current) != 0)
        return;
    oldest = fsm_oldest_revision(current->earlier_revisions);
    n = MIN(current->earlier_revisions + 1, req->before > 0 ? req->before - 1 : UINT64_MAX);
    for (; n >= oldest && bytes < RESPONSE_BYTES; n--) {
        Chronos__V1__Revision *out = pointers[resp.n_revisions] = &items[resp.n_revisions];
        Chronos__Internal__V1__ScheduleRecord *rec = current;
        int r = n > current->earlier_revisions
                    ? 0
                    : fsm_read_revision(f, s->seq, n, &call->api->scratch, &rec);

        chronos__v1__revision__init(out);
        out->revision = n;
        if (r == 0)
            r = view(call, rec, out);
        if (r != 0) {
            schedule_rpc_fail_read(call, "a revision", r);
            return;
        }
        bytes += rec->spec.len + rec->job.len;
        resp.n_revisions++;
    }
    resp.revisions = pointers;
    resp.next_before = n >= oldest ? n + 1 : 0;
    resp.index = call->index;
    api_answer(call, &resp.base);
}
