/* The calendars, as the rest of the node sees them (ADR-0098).
 *
 * Invariant: every calendar that a schedule names exists. Thread: the loop. */
#pragma once

#include "core/fsm/fsm.h"
#include "lib/cron/calendar.h"

/* Returns all calendars. The set lives as long as @f, and its elements until the next apply. */
const struct calendars *fsm_calendars(const struct fsm *f);
/* Unpacks the record of @c into @arena. Returns 0 or a negative error. */
int fsm_read_calendar(struct fsm *f, const struct calendar *c, struct arena *arena,
                      Chronos__Internal__V1__CalendarRecord **ret) _must_check_;
/* Returns a nonzero hash of these fields of a CalendarRecord. */
uint64_t fsm_calendar_digest(uint32_t weekdays, struct slice days, struct slice labels);
/* Returns true if the encoded ScheduleSpec @spec names the calendar @name. */
bool fsm_spec_names_calendar(struct slice spec, const char *name);
