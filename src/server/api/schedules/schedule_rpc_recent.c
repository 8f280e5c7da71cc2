/* Adds the description and the recent ticks that did not run to a Schedule message. Thread: the
 * event loop. */
#include "server/api/schedules/schedule_rpc.h"

#include <errno.h>

#define RECENT_TICKS 20

int schedule_rpc_view_recent(struct api_call *call,
                             const Chronos__Internal__V1__ScheduleRecord *rec, struct arena *arena,
                             Chronos__V1__Schedule *out) {
    uint64_t end = rec->next_ordinal;
    uint64_t first = MAX(rec->first_ordinal, end > RECENT_TICKS ? end - RECENT_TICKS : 0);

    out->in_words = schedule_rpc_in_words(out->spec, arena);
    out->recent_not_run = arena_alloc(arena, RECENT_TICKS * sizeof(*out->recent_not_run));
    if (!out->in_words || !out->recent_not_run)
        return -ENOMEM;
    /* Most schedules never skip a tick, and then no history is read. */
    for (uint64_t at = end; rec->skipped > 0 && at > first; at--) {
        Chronos__Internal__V1__TickRecord *tick;
        int r = fsm_read_tick(replica_fsm(call->api->replica), rec->seq, at - 1, arena, &tick);

        if (r < 0)
            return r;
        if (r > 0 || tick->fired)
            continue;
        out->recent_not_run[out->n_recent_not_run] =
            schedule_rpc_outcome(call, tick, at - 1, arena);
        if (!out->recent_not_run[out->n_recent_not_run])
            return -ENOMEM;
        out->n_recent_not_run++;
    }
    return 0;
}
