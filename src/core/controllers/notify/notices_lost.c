/* Raises an alarm on the leader for a day after a notifier has lost an event. A test notification
 * acknowledges the loss (apply_set_notifier.c). Thread: the loop. */
#include "core/controllers/controllers.h"

#include <inttypes.h>

#define ALARM_FOR_MS (24LL * 3600 * 1000)

struct notices_lost {
    struct alarm alarm;
};

static struct notices_lost *notices_lost_of(const struct replica *r) {
    return controller_state(r, &notices_lost_controller);
}

static void iterate(struct replica *r) {
    struct notices_lost *l = notices_lost_of(r);
    const struct fsm *f = replica_fsm(r);
    const struct fsm_notifier *n = replica_is_leader(r) ? fsm_notifier_first(f) : NULL;

    while (n && (n->lost_ms == 0 ||
                 replica_wall(r).ms - fsm_clock_steps_ms(f) - n->lost_ms >= ALARM_FOR_MS))
        n = n->following;
    alarm_clear(&l->alarm);
    if (n)
        alarm_set(&l->alarm, ALARM_NOTIFY_LOST, n->name,
                  "notifier %s has lost events (%" PRIu64 " since its creation)", n->name, n->lost);
}

static void alarms(struct replica *r, const struct alarm_sink *out) {
    alarm_emit(out, &notices_lost_of(r)->alarm);
}

const struct controller notices_lost_controller = {.state_bytes = sizeof(struct notices_lost),
                                                   .iterate = iterate,
                                                   .led = iterate,
                                                   .alarms = alarms};
