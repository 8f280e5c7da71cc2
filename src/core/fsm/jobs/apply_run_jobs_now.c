/* RunJobsNow: ends the wait of a job that waits only for a time.
 *
 * The job becomes ready as if its timer had expired, so all limits of its queue apply. A retrying
 * job gets an extra retry: if the early attempt fails, the job waits for the same retry again.
 * Thread: the loop. */
#include "core/fsm/jobs/jobs_internal.h"

int apply_run_jobs_now(struct fsm *f, struct apply *a, const void *item, struct fsm_result *res) {
    const struct item_run_jobs_now *s = item;
    struct fsm_job *j = seqmap_get(&f->jobs, s->job_seq);
    struct overlay_entry *e;
    struct record_job rec;
    int r;

    res->job_seq = s->job_seq;
    res->code = FSM_EXISTING;
    if (!j || (j->holds & ~FSM_HOLD_RETRY) != FSM_HOLD_TIME || j->attempt != s->attempt)
        return 0;
    r = jobs_load(f, a, j, &rec, &e);
    if (r < 0 || (s->key != 0 && s->key == rec.run_now_key))
        return r;
    res->code = FSM_OK;
    rec.extra_retries += (j->holds & FSM_HOLD_RETRY) && rec.extra_retries < rec.failures;
    rec.run_now_key = s->key != 0 ? s->key : rec.run_now_key;
    rec.start_waived = rec.start_waived || rec.run_at_ms != 0;
    rec.wait_until_ms = rec.run_at_ms = 0;
    return jobs_release(f, a, j, &rec, e);
}
