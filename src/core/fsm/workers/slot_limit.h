/* Limits the slots that the jobs of one schedule may occupy on one worker (ADR-0058). Part of
 * core/fsm/fsm.h; include that instead. Thread: the loop. */
#pragma once

#include "base/map.h"

struct fsm;
struct fsm_worker;

/* Counts jobs by schedule. Zeroed memory is empty, and an empty counter holds no memory. The
 * functions ignore jobs without a schedule, whose @schedule_seq is 0. */
struct fsm_slot_use {
    struct u64map by_schedule; /* schedule seq -> count */
};

/* Returns 0 or -ENOMEM. */
int fsm_slot_use_add(struct fsm_slot_use *u, uint64_t schedule_seq) _must_check_;
void fsm_slot_use_remove(struct fsm_slot_use *u, uint64_t schedule_seq);
uint32_t fsm_slot_use_count(const struct fsm_slot_use *u, uint64_t schedule_seq);

/* Returns true if @w may not start another job of the schedule, assuming @more such jobs in
 * addition to the running ones. @http is fsm_uses_http_slot() of the job. Takes constant time. */
bool fsm_slot_limit_reached(const struct fsm *f, const struct fsm_worker *w, uint64_t schedule_seq,
                            bool http, uint32_t more);
