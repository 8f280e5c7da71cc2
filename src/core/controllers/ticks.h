/* The public interface of the controller that fires schedules. Thread: the loop. */
#pragma once

#include "core/node/replica.h"
#include "lib/cron/zones.h"

/* Returns this node's time zone cache, for zones_find() and timetable_new(). Data borrowed from it
 * is valid until the next event-loop iteration. */
struct zones *ticks_zones(const struct replica *r);
/* Returns a lower bound for the next run of @s, as ticker_earliest_ms() does. */
int64_t ticks_earliest_ms(const struct replica *r, const struct fsm_schedule *s, size_t *io_hint);
/* Returns the number of searches for due ticks so far. The simulator uses it as a measure of
 * work. */
uint64_t ticks_steps(const struct replica *r);
