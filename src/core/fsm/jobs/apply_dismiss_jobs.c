/* DismissJobs: removes failed jobs from the open failures.
 *
 * Only the mark in the record changes. Retention, dependents and the health of schedules are not
 * affected, and the job can still be retried. Thread: the loop. */
#include "core/fsm/jobs/jobs_internal.h"
#include "core/fsm/store.h"

int apply_dismiss_jobs(struct fsm *f, struct apply *a, const void *item, struct slice raw,
                       struct fsm_result *res) {
    const struct item_dismiss_jobs *s = item;
    struct overlay_entry *e;
    struct record_job rec;
    int r;

    (void) raw;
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
    rec.dismissed = true;
    return r < 0 ? r : jobs_put_ended(f, &rec, e);
}
