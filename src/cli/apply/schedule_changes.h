/* Prints the differences between two definitions of a schedule. Thread: the caller's. */
#pragma once

#include "cli/specfile/schedule_text.h"

/* Prints "key: old -> new" for each change, indented. */
void schedule_print_changes(const struct schedule_change *first);
/* Appends a JSON object for each change to the list @out. */
void schedule_changes_as_json(const struct schedule_change *first, struct buf *out);
/* Warns if the new definition @spec drops the run of @postponed_tick_ms, which is 0 if the stored
 * schedule has no postponed run. */
void schedule_warn_of_dropped_run(const Chronos__V1__ScheduleSpec *spec, int64_t postponed_tick_ms);
