/* Returns unused memory and disk space to the system after a burst of jobs.
 *
 * The C library keeps freed memory for reuse, and RocksDB keeps its write buffer until it is full.
 * Under load both are wanted. When the load has ended, or a backlog has shrunk by half, they would
 * leave the node at its peak size indefinitely. The files of removed jobs also shrink only after
 * the write buffer, which has the removals, is flushed. Thread: the loop. */
#include "server/server_internal.h"

#include "core/fsm/jobs/retention.h"
#include "platform/os/clock.h"

#include <malloc.h>

#define LOOK_EACH_MS 2000
/* These count the jobs that are submitted, finished or removed. */
#define QUIET_CHANGES 500 /* between two looks */
#define BURST_CHANGES 20000
#define BACKLOG_JOBS 100000
#define REMOVED_JOBS 256 /* RocksDB rewrites the files of this many without further cause */
#define REMOVED_FLUSH_EACH_MS (5ULL * 60 * 1000)

static bool check(struct server *s) {
    struct server_memory *m = &s->memory;
    struct fsm_retention totals;
    uint64_t unfinished, changes;
    const struct fsm *f = replica_fsm(s->replica);
    bool quiet;

    fsm_retention(f, &totals);
    unfinished = fsm_jobs_count(f, CHRONOS__V1__JOB_STATE__JOB_STATE_PENDING) +
                 fsm_jobs_count(f, CHRONOS__V1__JOB_STATE__JOB_STATE_RUNNING);
    changes = 2 * fsm_next_seq(f) - unfinished + totals.removed;
    quiet = changes - m->changes < QUIET_CHANGES;
    m->changes = changes;
    m->unfinished_max = MAX(m->unfinished_max, unfinished);
    if (m->flushed || m->unfinished_max - unfinished > MAX(unfinished, (uint64_t) BACKLOG_JOBS)) {
        (void) malloc_trim(0);
        m->flushed = m->flushed && replica_snapshot_is_running(s->replica);
        m->unfinished_max = unfinished;
    } else if (quiet && (changes - m->flushed_changes >= BURST_CHANGES ||
                         (totals.removed - m->flushed_removed >= REMOVED_JOBS &&
                          mono_reached(clock_mono(), m->removed_flush_at)))) {
        replica_snapshot_now(s->replica); /* it empties the write buffer */
        m->flushed = true;
        m->flushed_changes = changes;
        m->flushed_removed = totals.removed;
        m->removed_flush_at = mono_add_ms(clock_mono(), REMOVED_FLUSH_EACH_MS);
    }
    return false;
}

void server_memory_start(struct server *s) {
    server_add_check(s, check, LOOK_EACH_MS);
}
