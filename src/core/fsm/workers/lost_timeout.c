/* Computes how long a worker may be unreachable before each of its attempts is declared lost.
 *
 * If a job has attempts left, its current attempt is lost when the worker has missed heartbeats for
 * lost_after. The worker knows this timeout and kills the attempt before it expires, so two
 * attempts never run at once.
 *
 * A job's last attempt has no successor, so declaring it lost would only discard its result. The
 * worker keeps running it, and a late result is accepted. It is declared lost only when its time
 * limit must also have expired, because by then none of its processes can remain and any result
 * could have been delivered. If it has no time limit, it is never declared lost automatically.
 * On an ephemeral worker, which is not expected to return, the last attempt is like any other.
 *
 * An application worker has no keeper, and a process that crashed never returns under the same id.
 * Even its last attempt is therefore lost after lost_after, although the worker keeps running it in
 * case the whole cluster is down. The cluster itself ends an attempt that outlasts its time limit,
 * unless the worker is unreachable. Below feature level 6, a task's default timeout is the lease.
 *
 * The timeouts of an attempt are recorded when the job is assigned. Times are stored minus the sum
 * of all clock steps, so setting the clock does not expire a timeout. Pure. */
#include "core/fsm/workers/workers_shared.h"

#include "chronos/generated/schema_limits.h"

#define LONGEST_MS (1LL << 50) /* small enough that adding a few cannot overflow */

bool fsm_spec_is_unlimited(const struct record_job_spec *spec) {
    return spec->run_timeout_ms == 0 &&
           spec->command.len + spec->shell.len + spec->container.len > 0;
}

bool fsm_job_is_unlimited(const struct record_job *rec) {
    struct record_job_spec spec;

    return record_decode(&record_shape_job_spec, rec->spec, &spec, NULL) >= 0 &&
           fsm_spec_is_unlimited(&spec);
}

struct limits {
    int64_t run_timeout_ms, kill_grace_ms, lost_after_ms;
};

/* Returns the time limits of @rec. Specs come from validated requests; an undecodable one gets the
 * defaults. */
static struct limits limits_of(const struct fsm *f, const struct record_job *rec) {
    const struct record_job_spec spec = fsm_job_spec(rec);
    struct limits l = {.run_timeout_ms = spec.run_timeout_ms,
                       .kill_grace_ms = spec.kill_grace_ms,
                       .lost_after_ms = spec.lost_after_ms};

    if (f->feature_level >= FSM_UNLIMITED_LEVEL && fsm_spec_is_unlimited(&spec))
        l.run_timeout_ms = -1;
    if (l.run_timeout_ms == 0)
        l.run_timeout_ms = SCHEMA_JOB_SPEC_RUN_TIMEOUT_MS_DEFAULT;
    if (l.kill_grace_ms <= 0)
        l.kill_grace_ms = SCHEMA_JOB_SPEC_KILL_GRACE_MS_DEFAULT;
    l.run_timeout_ms = MIN(l.run_timeout_ms, LONGEST_MS);
    l.kill_grace_ms = MIN(l.kill_grace_ms, LONGEST_MS);
    l.lost_after_ms = MIN(l.lost_after_ms, LONGEST_MS);
    return l;
}

/* Returns the maximum time from assignment until all processes of the attempt are gone, or 0 if
 * there is no time limit. The margin covers delivery to the worker, process termination and clock
 * differences. */
static int64_t longest_life_ms(const struct limits *l) {
    return l->run_timeout_ms < 0 ? 0 : l->run_timeout_ms + l->kill_grace_ms + FSM_LIMIT_MARGIN_MS;
}

static int64_t not_before(const struct fsm *f, const struct apply *a, const struct limits *l) {
    int64_t life_ms = longest_life_ms(l);

    return life_ms == 0 ? -1 : MAX(a->now_ms - f->clock_steps_ms + life_ms, 1);
}

static int64_t deadline_of(const struct fsm *f, const struct apply *a, const struct record_job *rec,
                           const struct limits *l) {
    int64_t stop_ms = MAX(a->now_ms - f->clock_steps_ms + l->kill_grace_ms + FSM_TASK_MARGIN_MS, 1);

    if (!rec->cancel_requested)
        return l->run_timeout_ms < 0 ? 0 : stop_ms + l->run_timeout_ms;
    return rec->attempt_until_ms == 0 ? stop_ms : MIN(stop_ms, rec->attempt_until_ms);
}

void lost_timeout_set(const struct fsm *f, const struct apply *a, const struct item_assign *s,
                      const struct fsm_worker *w, struct record_job *rec) {
    const struct limits l = limits_of(f, rec);

    ASSERT((Chronos__V1__JobState) rec->state == S_PENDING);
    if (w->tasks)
        rec->attempt_until_ms = deadline_of(f, a, rec, &l);
    rec->lost_after_ms = rec->lost_not_before_ms = 0;
    /* The attempt gets no timeout of its own if the assignment specifies none (feature level 1), or
     * if the worker kills its jobs when it is disconnected. */
    if (s->lost_after_ms <= 0 || !w->tells_gone)
        return;
    if (l.lost_after_ms > 0)
        rec->lost_after_ms = l.lost_after_ms;
    else if (!w->tasks || f->feature_level >= FSM_COMPAT_LEVEL)
        rec->lost_after_ms = s->lost_after_ms;
    if (rec->lost_attempts + 1 >= rec->max_attempts && !w->tasks && !w->ephemeral)
        rec->lost_not_before_ms = not_before(f, a, &l);
    else if (l.lost_after_ms < 0 && longest_life_ms(&l) == 0)
        rec->lost_not_before_ms = -1;
    /* Use 125% of the longest possible run time. An unreachable worker kills the attempt at 90% of
     * lost_after_ms, which is then still later than the attempt's own time limit. */
    else if (l.lost_after_ms < 0)
        rec->lost_after_ms = longest_life_ms(&l) / 4 * 5;
    rec->lost_after_ms = MAX(rec->lost_after_ms, s->lease_ms);
}

int64_t task_deadline(const struct fsm *f, const struct apply *a, const struct record_job *rec) {
    const struct limits l = limits_of(f, rec);

    return deadline_of(f, a, rec, &l);
}

void lost_timeout_renew(const struct fsm *f, const struct apply *a, struct record_job *rec) {
    const struct limits l = limits_of(f, rec);

    if (rec->lost_not_before_ms > 0)
        rec->lost_not_before_ms = not_before(f, a, &l);
}

int64_t fsm_job_lost_in_ms(const struct fsm *f, const struct fsm_job *j, int64_t silent_ms,
                           int64_t now_ms) {
    int64_t left_ms = j->lost_after_ms - silent_ms;

    ASSERT(j->state == S_RUNNING);
    if (j->lost_not_before_ms < 0)
        return INT64_MAX;
    if (j->lost_not_before_ms > 0)
        left_ms = MAX(left_ms, j->lost_not_before_ms - (now_ms - f->clock_steps_ms));
    return MAX(left_ms, 0);
}

int64_t fsm_worker_next_loss_ms(const struct fsm *f, const struct fsm_worker *w, int64_t silent_ms,
                                int64_t now_ms) {
    int64_t least = INT64_MAX;

    ASSERT(w);
    ASSERT(silent_ms >= 0);
    for (const struct fsm_job *j = w->first_job; j && least > 0; j = j->worker_next)
        least = MIN(least, fsm_job_lost_in_ms(f, j, silent_ms, now_ms));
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

int64_t fsm_job_stop_after_ms(const struct fsm_job *j, const struct record_job *rec) {
    const int64_t lost_after_ms = fsm_job_lost_after_ms(j);
    const bool is_last = rec->lost_attempts + 1 >= rec->max_attempts;

    return j->worker->tasks && lost_after_ms > 0 && is_last ? -1 : lost_after_ms;
}

bool fsm_task_is_late(const struct fsm *f, const struct record_job *rec, int64_t now_ms) {
    const struct limits l = limits_of(f, rec);
    const int64_t needed_ms = l.run_timeout_ms + l.kill_grace_ms + FSM_TASK_MARGIN_MS / 2;

    return f->feature_level >= FSM_COMPAT_LEVEL && rec->attempt_until_ms != 0 &&
           !rec->cancel_requested && rec->attempt_until_ms < now_ms - f->clock_steps_ms + needed_ms;
}
