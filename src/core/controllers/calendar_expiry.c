/* Raises an alarm on the leader if a calendar that is in use has no date after the next 30 days.
 * A node reports only one alarm for each controller, so the cluster status and the notifications
 * list the calendars from the state. Thread: the loop. */
#include "core/controllers/calendar_expiry.h"

#include "core/controllers/duties.h"
#include "core/fsm/calendars/calendars.h"
#include "lib/cron/civil.h"

#include <string.h>

#define WARN_DAYS 30
#define LOOK_EACH_MS 1000

struct calendar_expiry {
    struct mono look_at;
    struct alarm alarm;
};

static struct calendar_expiry *expiry_of(const struct replica *r) {
    return replica_duty_state(r, &calendar_expiry_duty);
}

bool calendar_expiry_next(struct replica *r, size_t *io_pos, struct alarm *ret) {
    const struct calendars *set = fsm_calendars(replica_fsm(r));
    const int64_t limit = replica_wall(r).ms / 1000 / CIVIL_SECONDS_PER_DAY + WARN_DAYS;
    char date[CALENDAR_DATE_BYTES];

    while (*io_pos < set->count) {
        const struct calendar *c = set->items[(*io_pos)++];

        if (c->users == 0 || c->days_count == 0 || c->days[c->days_count - 1] > limit)
            continue;
        alarm_set(ret, ALARM_CALENDAR, c->name,
                  "the calendar %s is in use and has no date after %s", c->name,
                  calendar_print_date(c->days[c->days_count - 1], date));
        return true;
    }
    return false;
}

/* It needs no deadline, because a node wakes every second to send its status. */
static void turn(struct replica *r) {
    struct calendar_expiry *x = expiry_of(r);
    size_t pos = 0;

    if (!replica_leads(r) || !mono_reached(replica_turn_at(r), x->look_at))
        return;
    x->look_at = mono_add_ms(replica_turn_at(r), LOOK_EACH_MS);
    if (!calendar_expiry_next(r, &pos, &x->alarm))
        alarm_clear(&x->alarm);
}

/* Replaces the leader's single alarm in @s with one for each calendar. */
static bool status(struct replica *r, struct arena *a, Chronos__V1__GetClusterStatusResponse *s) {
    struct alarm alarm;
    uint64_t node_id = 0;
    size_t kept = 0;

    for (size_t i = 0; i < s->n_active_alarms; i++) {
        if (strcmp(s->active_alarms[i]->name, alarm_kind_name(ALARM_CALENDAR)) == 0)
            node_id = s->active_alarms[i]->node_id;
        else
            s->active_alarms[kept++] = s->active_alarms[i];
    }
    s->n_active_alarms = kept;
    for (size_t pos = 0; node_id != 0 && calendar_expiry_next(r, &pos, &alarm);)
        if (!alarms_add(s, &alarm, node_id, a))
            return false;
    return true;
}

static void led(struct replica *r) {
    memset(expiry_of(r), 0, sizeof(struct calendar_expiry));
}

static const struct alarm *alarm_of(const struct replica *r) {
    return &expiry_of(r)->alarm;
}

const struct replica_duty calendar_expiry_duty = {.state_bytes = sizeof(struct calendar_expiry),
                                                  .turn = turn,
                                                  .led = led,
                                                  .alarm = alarm_of,
                                                  .status = status};
