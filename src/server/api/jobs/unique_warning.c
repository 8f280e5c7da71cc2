#include "server/api/jobs/unique_warning.h"

#include "base/units.h"
#include "server/api/access/access.h"

#include <xxhash.h>

#define ARENA_BYTES (8UL << 20)

/* All jobs that are not tasks have the empty name. */
static uint32_t hash_of(struct slice task) {
    return (uint32_t) XXH3_64bits(task.data, task.len) | 1;
}

struct unique_note unique_note_of(const Chronos__V1__JobSpec *spec) {
    const bool is_task = spec->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK;

    if (!spec->unique)
        return (struct unique_note){0};
    return (struct unique_note){.task_hash =
                                    hash_of(slice_of_text(is_task ? spec->task->name : "")),
                                .replaces = spec->unique->on_conflict ==
                                            CHRONOS__V1__UNIQUE_CONFLICT__UNIQUE_CONFLICT_REPLACE};
}

/* Returns a warning if the new job @rec has inherited a deadline that is over half used up. */
static char *deadline_warning(struct api_call *call, const struct record_job *rec) {
    const int64_t left_ms =
        rec->end_by_ms + fsm_clock_steps_ms(replica_fsm(call->api->replica)) - rec->created_at_ms;
    char left[UNITS_TEXT_BYTES_MAX];
    struct record_job_spec spec;

    if (rec->replaces == 0 || rec->end_by_ms <= 0 ||
        record_decode(&record_shape_job_spec, rec->spec, &spec, NULL) < 0 ||
        left_ms >= spec.total_timeout_ms / 2)
        return NULL;
    return arena_printf(
        &call->api->scratch,
        "only %s of the total timeout remain, because a replacement keeps the "
        "deadline of the waiting job; to limit only the attempts, use a run timeout",
        units_print_duration((uint64_t) MAX(left_ms, (int64_t) 0), left));
}

char *unique_warning(struct api_call *call, struct unique_note note, const struct fsm_result *res) {
    struct fsm *f = replica_fsm(call->api->replica);
    _cleanup_(arena_done) struct arena arena = {.max_bytes = ARENA_BYTES};
    const char *effect = "no job was created";
    struct record_task task = {0};
    uint64_t holder = res->job_seq;
    struct record_job_spec spec;
    struct record_job rec;
    char *otherwise = NULL;

    if (note.task_hash == 0 || (res->code != FSM_EXISTING && !note.replaces))
        return NULL;
    if (note.replaces) {
        const struct fsm_job *j = fsm_job_find(f, res->job_seq);

        if (fsm_read_job_flat(f, res->job_seq, &arena, &rec) != 0)
            return NULL;
        otherwise = deadline_warning(call, &rec);
        holder = j && (j->holds & FSM_HOLD_KEY) ? fsm_unique_oldest(f, j) : 0;
        holder = rec.replaces > 0 ? rec.replaces : holder;
        effect = rec.replaces > 0 ? "that job was cancelled" : "the new job waits for it";
    }
    /* From FSM_SAME_WORK_LEVEL on, the state machine rejects a job of another task. */
    if (holder == 0 || fsm_feature_level(f) >= FSM_SAME_WORK_LEVEL ||
        fsm_read_job_flat(f, holder, &arena, &rec) != 0 ||
        record_decode(&record_shape_job_spec, rec.spec, &spec, NULL) < 0 ||
        (spec.task.data && record_decode(&record_shape_task, spec.task, &task, NULL) < 0) ||
        hash_of(task.name) == note.task_hash ||
        !access_sees_number(call->api, access_token(call), holder))
        return otherwise;
    return arena_printf(&call->api->scratch,
                        "the unique key was held by a job %s%.*s, so %s; unless that is intended, "
                        "include the task's name in the key",
                        task.name.len > 0 ? "of the task " : "that is not a task",
                        (int) task.name.len, task.name.len > 0 ? (const char *) task.name.data : "",
                        effect);
}
