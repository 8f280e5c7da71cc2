/* Raises an alarm on the leader for each stored workflow with a mixed step, which the API no longer
 * accepts (step_graph_is_mixed). Thread: the loop. */
#include "core/controllers/controllers.h"
#include "core/fsm/schedules/schedules.h"

#define ALARMS_MAX 20 /* each reads a record; the others appear as these are corrected */
#define ARENA_BYTES ((size_t) 16 * 1024 * 1024)

static void alarms(struct replica *r, const struct alarm_sink *out) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = ARENA_BYTES};
    struct fsm *f = replica_fsm(r);
    const struct u64map_slot *slot;
    size_t pos = 0;

    if (!replica_leads(r) || fsm_feature_level(f) < FSM_OWN_RUN_LEVEL)
        return;
    for (size_t n = 0; n < ALARMS_MAX && (slot = u64map_next(fsm_mixed_workflows(f), &pos)); n++) {
        Chronos__Internal__V1__ScheduleRecord *rec;
        struct alarm x;

        arena_clear(&arena);
        if (fsm_read_schedule(f, slot->key, &arena, &rec) != 0)
            continue;
        alarm_set(&x, ALARM_MIXED_STEP, rec->name,
                  "a step of the workflow %s has the rule all_done or any_failed, and lists an "
                  "approval beside other steps, so it starts only after that approval",
                  rec->name);
        alarm_emit(out, &x);
    }
}

const struct controller mixed_steps_controller = {.alarms = alarms};
