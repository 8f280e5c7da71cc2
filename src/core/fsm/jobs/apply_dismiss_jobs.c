/* DismissJobs: removes failed jobs from the open failures.
 *
 * Only the mark in the record changes. Retention and dependents are not affected, and the job can
 * still be retried. The observer of transitions is notified, for the health of work, and so is the
 * schedule of a run with its own values. Thread: the loop. */
#include "core/fsm/jobs/jobs_internal.h"
#include "core/fsm/schedules/schedules_shared.h"
#include "core/fsm/store.h"

static void tell_observer(struct fsm *f, const struct apply *a, const struct record_job *rec,
                          bool by_newer_job) {
    const struct slice task = record_task_name(rec->spec);
    const struct slice name = text_cut(rec->queue, FSM_QUEUE_BYTES_MAX);
    /* A step with for_each stands for its failed items. */
    const uint32_t count = rec->batch.len > 0 ? fsm_batch_of(rec).failed : 1;
    char queue[FSM_QUEUE_BYTES_MAX + 1] = "";

    if (!f->tally.observe || name.len == 0 || count == 0 || !record_is_open_failure(rec) ||
        (task.len == 0 && (rec->batch.len > 0 || record_job_schedule(rec) != 0)))
        return;
    memcpy(queue, name.data, name.len);
    f->tally.observe(f->tally.observer,
                     &(struct fsm_transition){
                         .index = a->index,
                         .at_ms = rec->finished_at_ms - rec->ended_steps_ms,
                         .backlog = &(struct fsm_backlog){.hash = fsm_backlog_hash(queue, task)},
                         .event = by_newer_job ? JOB_EVENT_SUBMIT : JOB_EVENT_CANCEL,
                         .dismissed = count});
}

int jobs_close_failure(struct fsm *f, struct apply *a, const struct record_job *rec,
                       bool by_newer_job) {
    tell_observer(f, a, rec, by_newer_job);
    return schedules_close_failure(f, a, rec, by_newer_job);
}

int apply_dismiss_jobs(struct fsm *f, struct apply *a, const void *item, struct fsm_result *res) {
    const struct item_dismiss_jobs *s = item;
    struct overlay_entry *e;
    struct record_job rec;
    int r;

    res->job_seq = s->job_seq;
    res->code = FSM_EXISTING;
    if (seqmap_get(&f->jobs, s->job_seq))
        return 0;
    r = jobs_read_ended(f, a, s->job_seq, &rec);
    if (r == STORE_NOT_FOUND)
        res->code = FSM_NOT_FOUND;
    if (r != 0 || !record_is_open_failure(&rec))
        return MIN(r, 0);
    res->code = FSM_OK;
    r = jobs_open_ended(f, a, s->job_seq, &rec, &e);
    if (r == 0)
        r = jobs_close_failure(f, a, &rec, /* by_newer_job= */ false);
    rec.dismissed = true;
    return r < 0 ? r : jobs_put_ended(f, &rec, e);
}
