/* Reissues the waiting runs of a schedule whose edit sends its jobs to other workers.
 *
 * The workers of the old task, queue or host may be gone. Such a run would then wait forever, and
 * its overlap policy would skip all later ticks. If it has never been assigned, a job of the new
 * definition takes its place, as a buffered tick would have run that definition too. A pause
 * or a new generation would have dropped such a tick, unless it was requested, so its job stays.
 *
 * Invariant: the tick's run stays open. It keeps its line and its deadlines, and neither the health
 * nor the dependent schedules see the cancellation of the old job. Thread: the loop. */
#include "core/fsm/schedules/schedule_internal.h"

#include "core/fsm/jobs/jobs_shared.h"

#include "lib/job/job_id.h"

#include <errno.h>

#define RUNS_MAX 100 /* An edit examines this many of the oldest open jobs. */

/* The fields of a JobSpec that select its workers, apart from the queue. */
struct destination {
    struct slice task, host, require;
};

static struct destination destination_of(struct slice encoded) {
    struct record_task task = {0};
    struct record_job_spec spec;

    if (record_decode(&record_shape_job_spec, encoded, &spec, NULL) < 0 ||
        (spec.task.len > 0 && record_decode(&record_shape_task, spec.task, &task, NULL) < 0))
        return (struct destination){0};
    return (struct destination){task.name, spec.host, spec.require};
}

static bool has_other_workers(const struct record_schedule *s, const struct record_job *job) {
    const struct destination a = destination_of(s->job), b = destination_of(job->spec);

    return !slice_equal(s->queue, job->queue) || !slice_equal(a.task, b.task) ||
           !slice_equal(a.host, b.host) || !slice_equal(a.require, b.require);
}

/* Returns true if @job is the only job of a tick, and the definition alone can create it again. A
 * trigger can have its own values, and its caller follows the job's id. */
static bool is_reissuable(const struct record_schedule *s, const struct record_job *job,
                          uint64_t seq) {
    return job->schedule_seq > 0 && job->run_first == 0 && !each_is_open(s, seq) &&
           job->trigger == 0 && job->tick_reason != (int32_t) REASON(TRIGGER) &&
           job->tick_reason != (int32_t) REASON(BOOT) && !jobs_is_entry(job->spec);
}

/* Replaces the job @seq, whose record is @old. Returns 0 or a negative error. */
static int reissue(struct fsm *f, struct apply *a, uint64_t seq, const struct record_job *old) {
    char id[JOB_ID_BYTES_MAX];
    uint64_t new_seq;
    const char *why;
    int r = schedule_create_again(f, a, old, &new_seq);

    if (r < 0 || new_seq == 0)
        return r;
    job_id_format(new_seq, id);
    why = arena_printf(&f->arena, "its schedule was edited before it could start; %s replaces it",
                       id);
    r = why ? history_replace_job(f, a, seq, new_seq) : -ENOMEM;
    if (r == 0)
        r = deadlines_replace_job(f, a, seq, new_seq);
    f->work->reissuing = true;
    if (r == 0)
        r = jobs_supersede(f, a, seqmap_get(&f->jobs, seq), why);
    f->work->reissuing = false;
    return r;
}

int schedule_reissue_runs(struct fsm *f, struct apply *a) {
    const struct schedule_work *w = f->work;
    const bool is_paused = schedule_paused_at(f, &w->rec, a->now_ms);
    const size_t count = MIN(w->open_count, (size_t) RUNS_MAX);
    uint64_t open[RUNS_MAX]; /* w->open changes meanwhile */
    int r = 0;

    if (f->feature_level < FSM_REISSUE_LEVEL || count == 0 || w->rec.workflow || w->rec.on_each ||
        w->rec.params_required || w->rec.boot_worker.len > 0 || jobs_is_entry(w->rec.job))
        return 0;
    memcpy(open, w->open, count * sizeof(open[0]));
    for (size_t i = 0; r == 0 && i < count && a->created_bytes < FSM_CREATED_BYTES_MAX; i++) {
        struct fsm_job *j = seqmap_get(&f->jobs, open[i]);
        struct overlay_entry *e;
        struct record_job job;

        if (j->state != S_PENDING || j->attempt > 0 || j->holds != 0 || fsm_after_needs(f, j->seq))
            continue;
        r = jobs_load(f, a, j, &job, &e);
        if (r == 0 &&
            (job.requested || (!is_paused && job.schedule_generation == w->rec.generation)) &&
            is_reissuable(&w->rec, &job, open[i]) && has_other_workers(&w->rec, &job))
            r = reissue(f, a, open[i], &job);
    }
    return r;
}
