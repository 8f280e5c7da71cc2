/* See host_permit.h. */
#include "lib/host_cron/host_permit.h"

#include "base/defs.h"

/* An event that is further in the future than this happened before the clock went back. */
#define AHEAD_MS_MAX 300000

int64_t host_permit_resumed_ms(const Chronos__V1__CronStart *start, int64_t now_ms) {
    const int64_t ends_ms[] = {start->last_pause_end_ms, start->cluster_resumed_ms,
                               start->host_resumed_ms};
    int64_t last_ms = 0;

    for (size_t i = 0; i < ARRAY_LEN(ends_ms); i++)
        if (ends_ms[i] <= now_ms + AHEAD_MS_MAX)
            last_ms = MAX(last_ms, ends_ms[i]);
    return last_ms;
}

static bool follows_tick(const struct host_facts *f, int64_t at_ms) {
    return f->tick_ms != 0 && f->tick_ms < at_ms &&
           at_ms <= f->now_ms + (f->is_unwatched ? AHEAD_MS_MAX : 0);
}

enum host_permit host_permit(const struct host_facts *f) {
    const int64_t until_ms = f->start ? f->start->paused_until_ms : 0;

    ASSERT(f->tick_ms != 0 || !f->is_unwatched);
    if (until_ms < 0 || (f->tick_ms != 0 ? f->tick_ms : f->now_ms) < until_ms)
        return HOST_PAUSED;
    if (f->is_drained || (f->start && f->start->drained))
        return HOST_DRAINED;
    if (f->is_held || follows_tick(f, f->released_ms))
        return HOST_HELD;
    if (follows_tick(f, f->cron_ran_ms))
        return HOST_CRON_RAN;
    if (f->tick_ms != 0 && f->tick_ms < f->cron_ran_ms && f->cron_ran_ms <= f->now_ms + f->back_ms)
        return HOST_CRON_RAN; /* before the clock went back */
    if (follows_tick(f, f->resumed_ms) ||
        (f->is_unwatched && f->start &&
         follows_tick(f, host_permit_resumed_ms(f->start, f->now_ms))))
        return HOST_WAS_STOPPED;
    return follows_tick(f, f->edited_ms) ? HOST_WAS_EDITED : HOST_PERMITTED;
}

const char *host_permit_because(enum host_permit p) {
    static const char *const clauses[] = {
        [HOST_PERMITTED] = "",
        [HOST_PAUSED] = "its schedule, its queue or the cluster is paused",
        [HOST_DRAINED] = "its worker is drained, which \"undrain\" ends",
        [HOST_HELD] = "of \"chronos cron hold\" on its host, which \"chronos cron release\" ends",
        [HOST_WAS_STOPPED] = "a stop has ended since the tick, or its host has booted",
        [HOST_WAS_EDITED] = "its crontab has changed since the tick",
        [HOST_CRON_RAN] = "a cron daemon may have run the tick",
    };

    ASSERT((size_t) p < ARRAY_LEN(clauses));
    return clauses[p];
}
