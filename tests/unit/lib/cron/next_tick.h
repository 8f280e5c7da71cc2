/* A search for the next tick without a limit on its steps, for tests. */
#pragma once

#include "lib/cron/timetable.h"

/* Returns the first tick after @after_s, or CRON_NEVER if there is none up to @until_s. */
static inline int64_t timetable_next_tick(const struct timetable *t, int64_t after_s,
                                          int64_t until_s) {
    uint32_t steps = 0;

    for (;;) {
        struct timetable_instant i = timetable_next(t, after_s, &steps);

        if (i.at_s > until_s)
            return CRON_NEVER;
        if (i.is_tick)
            return i.at_s;
        after_s = i.at_s;
    }
}
