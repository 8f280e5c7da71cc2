/* A Bloom filter of the names in a schedule, which lets a search skip the schedules of other teams
 * and apps without reading them. It has the schedule's calendars, the name of its app, and the keys
 * of its queue (patterns_name_keys()). Apply does not use it. Pure. Thread: any. */
#pragma once

#include "core/fsm/record.h"
#include "core/fsm/schedules/schedules.h"

/* Returns the bits that stand for @name in the filter. */
uint64_t schedule_name_bits(struct slice name);

/* Returns false if @s does not have the name with these @bits. */
static inline bool schedule_may_name(const struct fsm_schedule *s, uint64_t bits) {
    return (s->names & bits) == bits;
}

/* Sets s->names and s->has_after from @rec. */
void schedule_names_view(struct fsm_schedule *s, const struct record_schedule *rec);
