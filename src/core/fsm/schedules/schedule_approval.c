/* Keeps a schedule healthy while its oldest open run waits for an approval (ADR-0110).
 *
 * The wait is deliberate, and its own timeout bounds it. The ticks that pass in the meantime miss
 * no deadline, and count neither toward a stall nor toward the backstop. The wait is not part of
 * the run's duration for longer_than. The run's own finish deadline still applies, and so do the
 * checks of its other steps. Thread: the loop. */
#include "core/fsm/schedules/schedule_internal.h"

#include "core/fsm/notify/notify_shared.h"
#include "core/fsm/workflows/approval.h"

bool schedule_awaits_approval(const struct fsm *f) {
    const struct schedule_work *w = f->work;
    uint64_t last;

    if (f->approvals.count == 0 || w->open_count == 0)
        return false;
    last = each_last_job(&w->rec, w->open[0]);
    for (size_t i = 0; i < w->open_count && w->open[i] <= last; i++)
        if (fsm_approval_is_open(u64map_get(&f->approvals, w->open[i])))
            return true;
    return false;
}

int schedule_may_replace(struct fsm *f, struct apply *a, int64_t tick_s, int32_t cause) {
    bool has_approval = false;

    for (size_t i = 0; i < f->work->open_count; i++) {
        struct fsm_job *j = seqmap_get(&f->jobs, f->work->open[i]);
        struct overlay_entry *e;
        struct record_job rec;
        int r;

        if (j->holds & FSM_HOLD_AFTER)
            continue;
        if (!fsm_approval_is_open(j))
            return 0;
        r = jobs_load(f, a, j, &rec, &e);
        /* A trigger is the newest request even if the clock has been set back. */
        if (r < 0 || (rec.tick_s > tick_s && cause != (int32_t) REASON(TRIGGER)))
            return r;
        has_approval = true;
    }
    return has_approval;
}

int schedules_approval_opened(struct fsm *f, struct apply *a, const struct record_job *rec,
                              uint64_t job_seq) {
    struct fsm_schedule *s = u64map_get(&f->schedules, rec->schedule_seq);
    struct record_job with_rule = *rec;
    int r;

    ASSERT(!f->work->view);
    if (!s) /* the deleted schedule has left its rule in the record */
        return notices_approval(f, a, job_seq, rec);
    r = schedules_run_began(f, a, rec, job_seq);
    if (r == 0)
        r = schedule_load(f, a, s);
    if (r == 0)
        r = deadlines_extend(f, a, job_seq, fsm_approval_of(rec).timeout_ms);
    if (r < 0)
        return r;
    (void) notices_copy_rule(f, &with_rule);
    r = notices_approval(f, a, job_seq, &with_rule);
    return r < 0 ? r : schedule_store(f, a, FSM_SCHEDULE_STATE);
}

int schedule_approval_closed(struct fsm *f, struct apply *a, const struct record_job *rec,
                             uint64_t job_seq) {
    const int64_t now_ms = a->now_ms - f->clock_steps_ms;
    struct schedule_work *w = f->work;
    /* The decisions of later runs must not excuse an older run that is stuck. */
    const bool is_oldest = w->open_count == 0 || w->open[0] >= rec->run_first;
    int64_t unused_ms;

    ASSERT(w->view);
    if (rec->approval.len == 0 || rec->began_ms == 0)
        return 0;
    if (f->feature_level == FSM_CONTROL_LEVEL && /* for level_9_reruns.c */
        (rec->state == (int32_t) S_COMPLETED || record_job_is_rejected(rec))) {
        w->rec.decided_tick_s = rec->tick_s;
        w->rec.decided_trigger = rec->trigger;
    }
    unused_ms = fsm_approval_of(rec).timeout_ms - MAX(now_ms - rec->began_ms, (int64_t) 0);
    if (is_oldest || w->rec.approval_closed_ms == 0)
        w->rec.approval_closed_ms = now_ms;
    if (is_oldest)
        stall_restart(f, a);
    return deadlines_extend(f, a, job_seq, -unused_ms);
}

int schedule_approval_waited(struct fsm *f, struct apply *a, struct fsm_run *run) {
    int64_t waited_ms = 0, worked_ms = 0;

    for (uint64_t i = 0; f->work->rec.approval_closed_ms != 0 && i < run->jobs; i++) {
        struct record_job job;
        const int r = jobs_read_ended(f, a, run->first_job + i, &job);
        int64_t took_ms;

        if (r != 0 || job.run_first == 0)
            return MIN(r, 0);
        took_ms = job.began_ms != 0 ? job.finished_at_ms - job.ended_steps_ms - job.began_ms : 0;
        if (job.approval.len > 0)
            waited_ms += took_ms;
        else
            worked_ms = MAX(worked_ms, took_ms - job.report_delay_ms);
    }
    /* Another step may have run during the wait. */
    run->waited_ms = MAX(MIN(waited_ms, fsm_run_duration_ms(run) - worked_ms), (int64_t) 0);
    return 0;
}
