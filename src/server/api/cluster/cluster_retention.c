/* ClusterService.SetRetention: how long ended jobs stay.
 * Thread: the loop's. */
#include "server/api/api_impl.h"

#include "server/api/validate/validate_job.h"

#include "chronos/v1/cluster_service.pb-c.h"

/* NULL, or the field of @t that is wrong; *ret_right says what would be right. */
static const char *wrong_field(const Chronos__V1__Retention *t, const char **ret_right) {
    const struct {
        const char *name;
        int64_t value, min, max;
        const char *right;
    } fields[] = {
        {"ended_ms", t->ended_ms, VALIDATE_KEEP_MS_MIN, VALIDATE_KEEP_MS_MAX,
         "a second to 100 years"},
        {"failed_ms", t->failed_ms, VALIDATE_KEEP_MS_MIN, VALIDATE_KEEP_MS_MAX,
         "a second to 100 years"},
        {"runs_ms", t->runs_ms, VALIDATE_KEEP_MS_MIN, VALIDATE_KEEP_MS_MAX,
         "a second to 100 years"},
        {"last_runs", t->last_runs, 1, (int64_t) VALIDATE_KEEP_COUNT_MAX, "a number from 1"},
        {"max_jobs", t->max_jobs, 1, (int64_t) VALIDATE_KEEP_COUNT_MAX, "a number from 1"},
        {"max_bytes", t->max_bytes, 1, (int64_t) VALIDATE_KEEP_COUNT_MAX, "a number from 1"},
    };

    for (size_t i = 0; i < ARRAY_LEN(fields); i++) {
        if (fields[i].value == 0 || fields[i].value == -1 ||
            (fields[i].value >= fields[i].min && fields[i].value <= fields[i].max))
            continue;
        *ret_right = fields[i].right;
        return fields[i].name;
    }
    return NULL;
}

static void on_set(struct api_call *call, const struct replica_proposed *res) {
    Chronos__V1__SetRetentionResponse resp = CHRONOS__V1__SET_RETENTION_RESPONSE__INIT;
    Chronos__V1__Retention rules = CHRONOS__V1__RETENTION__INIT;
    const struct fsm_result *result = api_result(call, res);
    struct fsm_retention t;

    if (!result)
        return;
    if (result->code != FSM_OK) {
        api_fail(call, RPC_INVALID_ARGUMENT, "retention: %s", result->reason);
        return;
    }
    fsm_retention(replica_fsm(call->api->replica), &t);
    rules.ended_ms = t.ended_ms;
    rules.failed_ms = t.failed_ms;
    rules.runs_ms = t.runs_ms;
    rules.last_runs = t.last_runs;
    rules.max_jobs = t.max_jobs;
    rules.max_bytes = t.max_bytes;
    resp.index = res->index;
    resp.changed = result->changed;
    resp.retention = &rules;
    api_answer(call, &resp.base);
}

void cluster_on_retention(struct api_call *call, void *request) {
    const Chronos__V1__SetRetentionRequest *req = request;
    Chronos__Internal__V1__LogCommand cmd = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__SetRetention body = CHRONOS__INTERNAL__V1__SET_RETENTION__INIT;
    const Chronos__V1__Retention *t = req->retention;
    const char *wrong, *right = NULL;

    if (!t) {
        api_fail(call, RPC_INVALID_ARGUMENT, "retention: is missing");
        return;
    }
    wrong = wrong_field(t, &right);
    if (wrong) {
        api_fail(call, RPC_INVALID_ARGUMENT,
                 "retention.%s: must be %s, 0 (unchanged) or -1 (no bound)", wrong, right);
        return;
    }
    body.ended_ms = t->ended_ms;
    body.failed_ms = t->failed_ms;
    body.runs_ms = t->runs_ms;
    body.last_runs = t->last_runs;
    body.max_jobs = t->max_jobs;
    body.max_bytes = t->max_bytes;
    cmd.body_case = CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_SET_RETENTION;
    cmd.set_retention = &body;
    /* Not proposed twice: the second would undo what was told to somebody else in between. */
    api_propose(call, &cmd, 0, on_set);
}
