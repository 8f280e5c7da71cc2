/* Determines which ticks a schedule has lost to a stop, from its history alone.
 *
 * A tick is lost if it was recorded as paused or held, or if it was skipped or expired because a
 * run could not start, and no record shows that it has run since. ListLostTicks counts these ticks
 * and BackfillSchedule runs them, so both use this file. Thread: the event loop. */
#pragma once

#include "server/api/schedules/schedule_rpc.h"

struct lost_ticks {
    Chronos__V1__LostTicks summary;
    struct lost_tick {
        int64_t at_s;
        bool is_unrecorded;
    } * ticks; /* ascending, without the undecided ones; incomplete if there is an obstacle */
    size_t count;
};

/* Finds the ticks that @s has lost in [@from_ms, @until_ms), in the scratch arena. Returns 0 or a
 * negative error. */
int lost_ticks_find(struct api *a, const struct fsm_schedule *s,
                    const Chronos__Internal__V1__ScheduleRecord *rec,
                    const Chronos__V1__ScheduleSpec *spec, int64_t from_ms, int64_t until_ms,
                    struct lost_ticks *ret) _must_check_;
/* Returns the start of the pause of @rec that has just ended. That time is not stored for every
 * schedule, so this is the first of the newest paused ticks, but not before @earliest_ms. */
int64_t lost_ticks_pause_start_ms(struct api *a, const Chronos__Internal__V1__ScheduleRecord *rec,
                                  int64_t earliest_ms);
