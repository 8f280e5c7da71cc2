/* Schedules fire: what others may ask of it. Thread: the loop's. */
#pragma once

#include "core/node/replica.h"
#include "lib/cron/zones.h"

/* The time zones as this node reads them; zones_find() and timetable_new() take them. What they
 * lend is valid until the next turn. */
struct zones *ticks_zones(const struct replica *r);
/* What looking for due ticks has cost so far, in searches. */
uint64_t ticks_steps(const struct replica *r);
