/* Raises an alarm on the leader for each calendar that is in use and is not complete after the
 * next 30 days. Thread: the loop. */
#include "lib/diagnosis/expiry.h"
#include "core/controllers/controllers.h"
#include "core/fsm/calendars/calendars.h"
#include "lib/cron/civil.h"

static void alarms(struct replica *r, const struct alarm_sink *out) {
    const struct calendars *set = fsm_calendars(replica_fsm(r));

    for (size_t i = 0; i < set->count && replica_leads(r); i++) {
        const int64_t limit = (replica_wall(r).ms + expiry_warning_ms(EXPIRY_CALENDAR, 0)) / 1000 /
                              CIVIL_SECONDS_PER_DAY;
        const struct calendar *c = set->items[i];
        char date[CALENDAR_DATE_BYTES];
        struct alarm x;

        if (c->users == 0 || c->days_count == 0 || calendar_complete_day(c) > limit)
            continue;
        alarm_set(&x, ALARM_CALENDAR, c->name, "the calendar %s is in use and has %s after %s",
                  c->name,
                  calendar_has_recurring_tail(c) ? "only the dates of recurring events" : "no date",
                  calendar_print_date(calendar_complete_day(c), date));
        alarm_emit(out, &x);
    }
}

const struct controller calendar_expiry_controller = {.alarms = alarms};
