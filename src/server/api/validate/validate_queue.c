#include "server/api/validate/validate_queue.h"

#include "core/fsm/fsm.h"

#include <string.h>

#define RUNNING_MAX 1000000000U

static int bad(struct errtext *reterr, const char *field, const char *what) {
    errtext_set(reterr, "%s: %s", field, what);
    return VALIDATE_BAD;
}

int validate_job_line(Chronos__V1__JobSpec *s, struct errtext *reterr) {
    if (s->head_start_ms > FSM_HEAD_START_MS_MAX || s->head_start_ms < -FSM_HEAD_START_MS_MAX)
        return bad(reterr, "spec.head_start_ms",
                   "must be -315,360,000,000 to 315,360,000,000 (10 years)");
    if (strlen(s->limit_key) > FSM_LIMIT_KEY_BYTES_MAX || validate_has_control(s->limit_key))
        return bad(reterr, "spec.limit_key",
                   "must be at most 128 bytes, without control characters");
    if (!s->unique)
        return 0;
    s->unique->base.n_unknown_fields = 0;
    if (s->unique->key[0] == '\0' || strlen(s->unique->key) > FSM_UNIQUE_KEY_BYTES_MAX ||
        validate_has_control(s->unique->key))
        return bad(reterr, "spec.unique.key", "must be 1 to 128 bytes, without control characters");
    if (s->unique->on_conflict != CHRONOS__V1__UNIQUE_CONFLICT__UNIQUE_CONFLICT_EXISTING &&
        s->unique->on_conflict != CHRONOS__V1__UNIQUE_CONFLICT__UNIQUE_CONFLICT_REFUSE)
        return bad(reterr, "spec.unique.on_conflict",
                   "must be UNIQUE_CONFLICT_EXISTING or UNIQUE_CONFLICT_REFUSE");
    return 0;
}

int validate_queue_name(const char *name, struct errtext *reterr) {
    if (name[0] == '\0' || strlen(name) > FSM_QUEUE_BYTES_MAX || !validate_is_word(name, "._-"))
        return bad(reterr, "name", "must be 1 to 128 bytes of [A-Za-z0-9._-]");
    return 0;
}

int validate_queue_settings(const Chronos__V1__QueueSettings *s, struct errtext *reterr) {
    if (s->max_running > RUNNING_MAX)
        return bad(reterr, "settings.max_running", "must be 0 (no limit) to 1,000,000,000");
    if (s->max_running_per_key > RUNNING_MAX)
        return bad(reterr, "settings.max_running_per_key", "must be 0 (no limit) to 1,000,000,000");
    if (s->remove_after_ms != 0 && s->remove_after_ms != -1 &&
        (s->remove_after_ms < VALIDATE_KEEP_MS_MIN || s->remove_after_ms > VALIDATE_KEEP_MS_MAX))
        return bad(reterr, "settings.remove_after_ms",
                   "must be 0 (as the cluster has it), -1 (for ever) or 1,000 (a second) to "
                   "3,162,240,000,000 (100 years)");
    if (s->keep_jobs_max > VALIDATE_KEEP_COUNT_MAX)
        return bad(reterr, "settings.keep_jobs_max",
                   "must be at most 9,007,199,254,740,992; 0 = no limit");
    if (s->keep_bytes_max > VALIDATE_KEEP_COUNT_MAX)
        return bad(reterr, "settings.keep_bytes_max",
                   "must be at most 9,007,199,254,740,992; 0 = no limit");
    if (!s->rate)
        return 0;
    if (s->rate->starts == 0 || s->rate->starts > RUNNING_MAX)
        return bad(reterr, "settings.rate.starts",
                   "must be 1 to 1,000,000,000; leave rate out for no limit");
    if (s->rate->period_ms < 1000 || s->rate->period_ms > FSM_QUEUE_RATE_PERIOD_MS_MAX)
        return bad(reterr, "settings.rate.period_ms", "must be 1,000 (1 s) to 86,400,000 (1 day)");
    return 0;
}
