#include "server/api/jobs/explain_queue.h"

#include "base/units.h"
#include "base/words.h"
#include "lib/cron/civil.h"

#include <inttypes.h>
#include <stdio.h>

#define AHEAD_MAX 10000 /* counted; "more than" beyond */
#define KEY_SHOWN_BYTES_MAX 64

static void put_ahead(const struct fsm *f, const struct fsm_job *j, char *out, size_t room) {
    size_t ahead = fsm_lines_before(f, j, AHEAD_MAX + 1);

    if (ahead > AHEAD_MAX)
        (void) snprintf(out, room, "; more than %d jobs are in front of it", AHEAD_MAX);
    else if (ahead > 0)
        (void) snprintf(out, room, "; %zu job%s in front of it", ahead,
                        ahead == 1 ? " is" : "s are");
}

static int put_rate(const struct fsm_queue *q, int64_t until_ms, char *out, size_t room) {
    char period[UNITS_TEXT_BYTES_MAX], at[CIVIL_TEXT_BYTES];

    units_print_duration((uint64_t) q->limits.rate_period_ms, period);
    return snprintf(out, room,
                    "is waiting: of queue %s no more than %" PRIu32
                    " start in %s; the next may at %s, or sooner with chronos queue set %s --rate",
                    q->name, q->limits.rate_starts, period, civil_print(until_ms / 1000, "Z", at),
                    q->name);
}

bool explain_queue(const struct fsm *f, const struct fsm_job *j, int64_t now_ms,
                   char ret[EXPLAIN_QUEUE_BYTES_MAX]) {
    const struct fsm_queue *q = j->lane->queue;
    char at[CIVIL_TEXT_BYTES], key[KEY_SHOWN_BYTES_MAX + 1];
    size_t room = EXPLAIN_QUEUE_BYTES_MAX;
    int64_t until_ms;
    int n = 0;

    switch (fsm_queue_waits(f, j, now_ms, &until_ms)) {
    case FSM_QUEUE_OPEN:
        return false;
    case FSM_QUEUE_PAUSED:
        (void) snprintf(ret, room, "is waiting: queue %s is paused%s%s; chronos queue resume %s",
                        q->name, until_ms > 0 ? " until " : "",
                        until_ms > 0 ? civil_print(until_ms / 1000, "Z", at) : "", q->name);
        return true;
    case FSM_QUEUE_MAX_RUNNING:
        n = snprintf(
            ret, room,
            "is waiting: queue %s runs %" PRIu32 " of %" PRIu32
            " jobs; one has to end, or more be allowed: chronos queue set %s --max-running",
            q->name, q->running, q->limits.max_running, q->name);
        break;
    case FSM_QUEUE_MAX_PER_KEY:
        n = snprintf(ret, room,
                     "is waiting: queue %s runs %" PRIu32 " of %" PRIu32
                     " jobs with the limit key %s; one has to end, or more be allowed: chronos "
                     "queue set %s --per-key",
                     q->name, j->lane->running, q->limits.max_running_per_key,
                     words_plain(j->lane->key, key, sizeof(key)), q->name);
        break;
    case FSM_QUEUE_RATE:
        n = put_rate(q, until_ms, ret, room);
        break;
    }
    if (n > 0 && (size_t) n < room)
        put_ahead(f, j, ret + n, room - (size_t) n);
    return true;
}
