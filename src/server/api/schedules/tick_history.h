/* Determines which ticks of a schedule never ran, for ListTicks and BackfillSchedule.
 *
 * The history keeps the record of a skipped tick even if a backfill or a rerun runs the tick later,
 * so the answer depends on all records. Thread: the event loop. */
#pragma once

#include "server/api/schedules/schedule_rpc.h"

/* The retained records of a schedule, oldest first. */
struct tick_history {
    Chronos__Internal__V1__TickRecord **lines; /* the last one is the schedule's newest */
    bool *expired; /* for each line: its run reached a queue timeout without starting */
    size_t count;
    int64_t begin_s; /* the outcomes of earlier ticks are unknown */
};

/* Reads the history of @rec into the scratch arena. Returns 0, or 1 if the call has failed. */
int tick_history_read(struct api_call *call, const Chronos__Internal__V1__ScheduleRecord *rec,
                      struct tick_history *ret) _must_check_;
/* Reads only the newest records, back to the first one that was decided before @since_ms, which is
 * omitted. Returns 0 or a negative error. */
int tick_history_read_since(struct api *a, const Chronos__Internal__V1__ScheduleRecord *rec,
                            int64_t since_ms, struct tick_history *ret) _must_check_;

/* Returns true if a record shows that the tick has run, or is waiting to run. */
bool tick_history_has_run(const struct tick_history *h, int64_t tick_s);
/* Returns true if the tick was skipped or expired, and no record shows that it ran or is waiting to
 * run. */
bool tick_history_was_missed(const struct tick_history *h, int64_t tick_s);

/* Reduces @line, a copy of the record @i, to the ticks that never ran and have no newer record.
 * Returns false if there are none. If @t is NULL or does not reproduce the record's ticks, only the
 * count is reduced, and not the time range. */
bool tick_history_keep_missed(const struct tick_history *h, size_t i, const struct timetable *t,
                              Chronos__Internal__V1__TickRecord *line);
/* Returns true if a pause kept the run of the tick @l from being postponed. */
bool tick_was_dropped_by_pause(const Chronos__Internal__V1__TickRecord *l);
