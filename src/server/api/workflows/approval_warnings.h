/* Warns the people who define and operate a workflow about its approval steps. The texts are in the
 * scratch arena. Each function returns NULL if it has no warning or memory runs out.
 * Thread: the event loop. */
#pragma once

#include "server/api/api_impl.h"

#include "chronos/v1/schedule.pb-c.h"

/* Returns a warning if @spec has approval steps whose decision keeps no step from starting. */
char *approval_warnings_unused(struct api *a, const Chronos__V1__ScheduleSpec *spec);
/* Returns a warning if a token or login rule covers all steps of @spec except approval steps. */
char *approval_warnings_hidden(struct api *a, const Chronos__V1__ScheduleSpec *spec);
/* Returns a warning if @spec, as the successor of @old, lets a step do without a second person.
 * @old may be NULL. */
char *approval_warnings_weakened(struct api *a, const Chronos__V1__ScheduleSpec *old,
                                 const Chronos__V1__ScheduleSpec *spec);
/* Returns a warning if @spec makes a step need a second person that did not in @old, and the
 * schedule @seq has undecided runs, which keep their steps. @old may be NULL. */
char *approval_warnings_tightened(struct api_call *call, uint64_t seq,
                                  const Chronos__V1__ScheduleSpec *old,
                                  const Chronos__V1__ScheduleSpec *spec);

/* Returns a warning that names the runs whose undecided approval steps are not stopped by @change,
 * such as "pause". It covers the steps in the caller's scope that belong to the schedule
 * @schedule_seq, unless that is 0, and are in @queue, unless that is NULL. */
char *approval_warnings_undecided(struct api_call *call, const char *change, uint64_t schedule_seq,
                                  const char *queue);
