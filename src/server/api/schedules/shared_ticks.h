/* Rejects new upstream schedules that have no tick in common, because their dependent would never
 * run. An edit of an upstream schedule is not checked, because two such schedules can only be moved
 * one after the other. The dependent's health reports that case. Thread: the event loop. */
#pragma once

#include "server/api/schedules/schedule_rpc.h"

/* Returns shared_ticks_pack() of the coming definition of the schedule @name, or an empty slice if
 * the stored one applies. */
typedef struct slice shared_ticks_planned_fn(void *arg, const char *name);

/* Encodes the fields of @spec that the check needs. Its data is NULL if memory is exhausted. */
struct slice shared_ticks_pack(const Chronos__V1__ScheduleSpec *spec, struct arena *arena);
/* Returns true if @spec has several upstream schedules, and @stored, which may be NULL, lacks one.
 */
bool shared_ticks_are_new(const Chronos__V1__ScheduleSpec *spec,
                          const Chronos__V1__ScheduleSpec *stored);
/* Returns 1 with a message in *ret if the @count schedules @after have no tick in common, 0 if they
 * may have one, or a negative error. @planned may be NULL. */
int shared_ticks_find_mistake(struct api_call *call, char *const *after, size_t count,
                              shared_ticks_planned_fn *planned, void *arg,
                              struct errtext *ret) _must_check_;
/* Returns true if @spec may replace @rec, which is NULL for a new schedule. Otherwise the call has
 * failed, or will be restarted. */
bool shared_ticks_check(struct api_call *call, const Chronos__V1__ScheduleSpec *spec,
                        const Chronos__Internal__V1__ScheduleRecord *rec);
/* Returns a warning if the upstream schedules of @rec share no tick. Returns NULL if they do, or if
 * that cannot be determined quickly; the state machine then detects it when the ticks pass. */
char *shared_ticks_warning(struct api *a, const Chronos__Internal__V1__ScheduleRecord *rec,
                           struct arena *arena);
