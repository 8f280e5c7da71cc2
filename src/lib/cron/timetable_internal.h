/* Shared by the timetable*.c files only; the contract is timetable.h. */
#pragma once

#include "lib/cron/timetable.h"

struct timetable {
    uint32_t refs;
    struct zones *zones;
    /* From here on the bytes of timetable_bytes(): no padding that is not zero. */
    struct zone *zone; /* held; NULL = UTC */
    int64_t start_s;   /* first second that may tick */
    int64_t end_s;     /* first that may not */
    int64_t spread_ms, jitter_ms;
    uint32_t dst;           /* enum cron_dst */
    uint16_t whole_minutes; /* bit i: exclusion i names minutes, not seconds */
    uint8_t times_count, excludes_count;
    struct cron_times times[]; /* expressions, then exclusions */
};

/* timetable.c */
/* timetable_next() by single searches only: what is counted singly. */
struct timetable_instant timetable_search(const struct timetable *t, int64_t after_s,
                                          uint32_t *io_steps);

/* timetable_count.c */
/* Over hours and days without a tick: the last second after @after_s up to which there is none, as
 * far as it came before *io_steps reached @steps_max. */
int64_t timetable_skip(const struct timetable *t, int64_t after_s, uint32_t steps_max,
                       uint32_t *io_steps);
