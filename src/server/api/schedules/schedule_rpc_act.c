/* DeleteSchedule, PauseSchedule, ResumeSchedule.
 * Thread: the loop's. */
#include "server/api/schedules/schedule_rpc.h"

#include "lib/codec/wire.h"
#include "server/api/access/access.h"
#include "server/api/pause_warning.h"

#include <stdlib.h>
#include <string.h>

#define FIELD_NAME 1 /* of PauseScheduleRequest and ResumeScheduleRequest */

/* ---- delete ---------------------------------------------------------------------------------- */

static void on_deleted(struct api_call *call, const struct replica_proposed *res) {
    Chronos__V1__DeleteScheduleResponse resp = CHRONOS__V1__DELETE_SCHEDULE_RESPONSE__INIT;

    if (!schedule_rpc_result(call, res, "name"))
        return;
    resp.index = res->index;
    api_answer(call, &resp.base);
}

void handle_delete_schedule(struct api_call *call, void *request) {
    const Chronos__V1__DeleteScheduleRequest *req = request;
    Chronos__Internal__V1__DeleteSchedule body = CHRONOS__INTERNAL__V1__DELETE_SCHEDULE__INIT;
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(DELETE_SCHEDULE, delete_schedule, &body);
    struct fsm *f = replica_fsm(call->api->replica);
    Chronos__Internal__V1__ScheduleRecord *rec;
    const struct fsm_schedule *s;

    if (old_cli_is_caller(call) &&
        (api_look_again(call) || schedule_rpc_find(call, req->name, &s, &rec) != 0 ||
         !old_cli_allows(call, NULL, rec)))
        return;
    if (fsm_schedule_find(f, slice_of_text(req->name), &s) == 0 &&
        fsm_read_schedule(f, s->seq, &call->api->scratch, &rec) == 0 &&
        memmem(rec->spec.data, rec->spec.len, CRONTAB_ENTRY_LABEL, strlen(CRONTAB_ENTRY_LABEL)) &&
        (api_look_again(call) || !cron_rpc_allows(call, NULL, rec)))
        return;
    body.name = req->name;
    body.version = req->version;
    body.cancel_open_runs = req->cancel_open_runs;
    /* Not proposed twice: the second would find nothing, or another schedule of the same name. */
    api_propose(call, &cmd, 0, on_deleted);
}

/* ---- pause and resume ------------------------------------------------------------------------ */

static void on_paused(struct api_call *call, const struct replica_proposed *res) {
    Chronos__V1__PauseScheduleResponse resp = CHRONOS__V1__PAUSE_SCHEDULE_RESPONSE__INIT;
    const struct fsm_result *result = schedule_rpc_result(call, res, "name");
    struct errtext *shortened = call->data;
    char *warning = shortened && shortened->s[0] ? shortened->s : NULL;

    if (!result)
        return;
    resp.warnings = &warning;
    resp.n_warnings = warning != NULL;
    resp.index = res->index;
    resp.changed = result->changed;
    resp.dropped_ticks = (uint32_t) result->ordinals;
    api_answer(call, &resp.base);
}

static void propose_pause(struct api_call *call, Chronos__Internal__V1__PauseSchedule *body) {
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(PAUSE_SCHEDULE, pause_schedule, body);

    /* Not proposed twice: the second would undo what was told to somebody else in between. */
    api_propose(call, &cmd, 0, on_paused);
}

/* Checks the name of a pause or resume. A request without a name applies to all schedules. JSON
 * and URLs distinguish an empty name from a missing one, so over HTTP an empty name is an error.
 * Protobuf does not make that distinction. Returns 0, or 1 if the call was failed. */
static int check_target(struct api_call *call, const char *name) {
    struct wire_reader fields = wire_reader_of(call->request);
    struct wire_field field;

    if (name[0] != '\0')
        return 0;
    while (call->web && wire_next(&fields, &field) == 0) {
        if (field.number == FIELD_NAME) {
            api_fail(call, RPC_INVALID_ARGUMENT,
                     "name: is empty; name a schedule, or omit the field to select all schedules");
            return 1;
        }
    }
    return 0;
}

/* Sets @ret if @req shortens the current pause. */
static void note_shortened(struct api_call *call, const Chronos__V1__PauseScheduleRequest *req,
                           struct errtext *ret) {
    struct fsm *f = replica_fsm(call->api->replica);
    Chronos__Internal__V1__ScheduleRecord *rec;
    const struct fsm_schedule *s;
    struct fsm_schedules_pause all;

    fsm_schedules_pause(f, &all);
    if (!req->name[0] && all.paused)
        pause_warning("every schedule", req->until_ms, all.until_ms, all.reason, ret);
    else if (req->name[0] && fsm_schedule_find(f, slice_of_text(req->name), &s) == 0 && s->paused &&
             fsm_read_schedule(f, s->seq, &call->api->scratch, &rec) == 0 &&
             access_sees_schedule(access_token(call), rec))
        pause_warning(req->name, req->until_ms, s->paused_until_ms, rec->pause_reason, ret);
}

void handle_pause_schedule(struct api_call *call, void *request) {
    const Chronos__V1__PauseScheduleRequest *req = request;
    Chronos__Internal__V1__PauseSchedule body = CHRONOS__INTERNAL__V1__PAUSE_SCHEDULE__INIT;

    if (check_target(call, req->name) != 0)
        return;
    if (req->until_ms != 0 && req->until_ms <= replica_wall(call->api->replica).ms) {
        api_fail(call, RPC_INVALID_ARGUMENT,
                 "until_ms: must be in the future, or 0 to pause until resumed");
        return;
    }
    if (req->drop_buffered && req->name[0] == '\0') {
        api_fail(call, RPC_INVALID_ARGUMENT, "drop_buffered: requires the name of a schedule");
        return;
    }
    call->data = calloc(1, sizeof(struct errtext));
    call->data_free = free;
    if (!call->data) {
        api_fail_memory(call);
        return;
    }
    note_shortened(call, req, call->data);
    body.name = req->name;
    body.on = true;
    body.drop_buffered = req->drop_buffered;
    body.until_ms = req->until_ms;
    body.reason = req->reason;
    propose_pause(call, &body);
}

void handle_resume_schedule(struct api_call *call, void *request) {
    const Chronos__V1__ResumeScheduleRequest *req = request;
    Chronos__Internal__V1__PauseSchedule body = CHRONOS__INTERNAL__V1__PAUSE_SCHEDULE__INIT;

    if (check_target(call, req->name) != 0)
        return;
    body.name = req->name;
    propose_pause(call, &body);
}
