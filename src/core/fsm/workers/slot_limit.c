/* The slot limit of schedules. See slot_limit.h. Thread: the loop. */
#include "core/fsm/workers/workers_shared.h"

#define RESERVED_FRACTION 4 /* by default, a schedule leaves one slot in this many to others */

uint32_t fsm_slot_use_count(const struct fsm_slot_use *u, uint64_t schedule_seq) {
    return schedule_seq == 0 ? 0 : (uint32_t) (uintptr_t) u64map_get(&u->by_schedule, schedule_seq);
}

int fsm_slot_use_add(struct fsm_slot_use *u, uint64_t schedule_seq) {
    uintptr_t count = fsm_slot_use_count(u, schedule_seq);

    return schedule_seq == 0 ? 0 : u64map_put(&u->by_schedule, schedule_seq, (void *) (count + 1));
}

void fsm_slot_use_remove(struct fsm_slot_use *u, uint64_t schedule_seq) {
    uintptr_t count;

    if (schedule_seq == 0)
        return;
    count = (uintptr_t) u64map_del(&u->by_schedule, schedule_seq);
    ASSERT(count > 0);
    if (count > 1) { /* the deletion has made space, so this does not allocate */
        int r = u64map_put(&u->by_schedule, schedule_seq, (void *) (count - 1));

        ASSERT(r == 0);
    } else if (u->by_schedule.count == 0) {
        u64map_done(&u->by_schedule);
    }
}

/* The jobs of a deleted schedule have the default limit. */
static uint32_t limit_of(const struct fsm *f, const struct fsm_worker *w, uint64_t schedule_seq,
                         bool http) {
    const struct fsm_schedule *s = u64map_get(&f->schedules, schedule_seq);
    const uint32_t slots = fsm_worker_slots(w, http);

    if (s && s->max_per_worker > 0)
        return s->max_per_worker;
    if (s && s->workflow && f->feature_level >= FSM_APPS_LEVEL)
        return w->slots + w->http_slots;
    return slots == 1 ? 1 : slots - MAX(slots / RESERVED_FRACTION, 1U);
}

bool fsm_slot_limit_reached(const struct fsm *f, const struct fsm_worker *w, uint64_t schedule_seq,
                            bool http, uint32_t more) {
    return schedule_seq > 0 && f->feature_level >= FSM_ISOLATION_LEVEL &&
           fsm_slot_use_count(&w->scheduled, schedule_seq) + more >=
               limit_of(f, w, schedule_seq, http);
}
