/* How long the silence of a worker is borne for what it runs.
 *
 * An attempt that another may follow is lost when nobody has heard of its worker for lost_after:
 * the worker is told that time and has ended the attempt before it is over, so that nothing runs
 * twice.
 *
 * The last attempt of a job is followed by none. To give it up would only throw away its result, so
 * it is left to its worker, however long that is out of reach, and its result counts when it comes.
 * It is lost only when its time limit must be over as well: then no process of it can be left, and
 * who had a result could have brought it. Without a time limit it is never lost by itself.
 *
 * What holds for an attempt is fixed in the log when the job is assigned. An instant that is kept
 * has the sum of all steps of the clock taken off: setting the clock ends no patience. Pure. */
#include "core/fsm/workers/workers_shared.h"

#include "chronos/generated/schema_limits.h"

/* Without their own; as the worker has them. */
#define LONGEST_MS (1LL << 50) /* no sum of a few of them overflows */

/* Specifications come from checked requests; one that cannot be read has the defaults. */
static struct record_job_spec limits_of(struct slice spec) {
    struct record_job_spec l;
    size_t at;

    if (record_decode(&record_shape_job_spec, spec, &l, &at) < 0)
        l = (struct record_job_spec){0};
    if (l.run_timeout_ms == 0)
        l.run_timeout_ms = SCHEMA_JOB_SPEC_RUN_TIMEOUT_MS_DEFAULT;
    if (l.kill_grace_ms <= 0)
        l.kill_grace_ms = SCHEMA_JOB_SPEC_KILL_GRACE_MS_DEFAULT;
    l.run_timeout_ms = MIN(l.run_timeout_ms, LONGEST_MS);
    l.kill_grace_ms = MIN(l.kill_grace_ms, LONGEST_MS);
    l.lost_after_ms = MIN(l.lost_after_ms, LONGEST_MS);
    return l;
}

/* From its assignment until nothing of it can run any more. The margin is for what comes between:
 * the way to the worker, the end of its processes, clocks that differ. 0: it has no time limit. */
static int64_t longest_life_ms(const struct record_job_spec *l) {
    return l->run_timeout_ms < 0 ? 0 : l->run_timeout_ms + l->kill_grace_ms + FSM_LIMIT_MARGIN_MS;
}

static int64_t not_before(const struct fsm *f, const struct apply *a,
                          const struct record_job_spec *l) {
    int64_t life_ms = longest_life_ms(l);

    return life_ms == 0 ? -1 : MAX(a->now_ms - f->clock_steps_ms + life_ms, 1);
}

void patience_fix(const struct fsm *f, const struct apply *a, const struct item_assign *s,
                  const struct fsm_worker *w, struct record_job *rec) {
    struct record_job_spec l;

    ASSERT((Chronos__V1__JobState) rec->state == S_PENDING);
    rec->lost_after_ms = rec->lost_not_before_ms = 0;
    if (s->lost_after_ms <= 0 || !w->tells_gone) /* of level 1, or a worker that ends all itself */
        return;
    l = limits_of(rec->spec);
    rec->lost_after_ms = l.lost_after_ms > 0 ? l.lost_after_ms : s->lost_after_ms;
    if (rec->lost_attempts + 1 >= rec->max_attempts)
        rec->lost_not_before_ms = not_before(f, a, &l);
    else if (l.lost_after_ms < 0 && longest_life_ms(&l) == 0)
        rec->lost_not_before_ms = -1;
    else if (l.lost_after_ms < 0) /* the worker ends it after 0.9 of that, when it has long ended */
        rec->lost_after_ms = longest_life_ms(&l) / 4 * 5;
    rec->lost_after_ms = MAX(rec->lost_after_ms, s->lease_ms);
}

void patience_renew(const struct fsm *f, const struct apply *a, struct record_job *rec) {
    struct record_job_spec l = limits_of(rec->spec);

    if (rec->lost_not_before_ms > 0)
        rec->lost_not_before_ms = not_before(f, a, &l);
}

int64_t fsm_job_patience_ms(const struct fsm *f, const struct fsm_job *j, int64_t silent_ms,
                            int64_t now_ms) {
    int64_t left_ms = j->lost_after_ms - silent_ms;

    ASSERT(j->state == S_RUNNING);
    if (j->lost_not_before_ms < 0)
        return INT64_MAX;
    if (j->lost_not_before_ms > 0)
        left_ms = MAX(left_ms, j->lost_not_before_ms - (now_ms - f->clock_steps_ms));
    return MAX(left_ms, 0);
}

int64_t fsm_worker_patience_ms(const struct fsm *f, const struct fsm_worker *w, int64_t silent_ms,
                               int64_t now_ms) {
    int64_t least = INT64_MAX;

    ASSERT(w);
    ASSERT(silent_ms >= 0);
    for (const struct fsm_job *j = w->first_job; j && least > 0; j = j->worker_next)
        least = MIN(least, fsm_job_patience_ms(f, j, silent_ms, now_ms));
    return least;
}

int64_t fsm_job_silent_since_ms(const struct fsm *f, uint64_t seq) {
    const struct fsm_job *j = fsm_job_find(f, seq);

    return j && j->worker && j->worker->lost ? j->worker->silent_since_ms : 0;
}

int64_t fsm_job_lost_after_ms(const struct fsm_job *j) {
    ASSERT(j);
    return j->lost_not_before_ms != 0 ? -1 : j->lost_after_ms;
}
