/* RemoveJobs: deletes finished jobs and their output.
 *
 * The leader only lists candidates. Each one is checked again here, using the current rules and the
 * entry's timestamp. A rule that changed in the meantime therefore takes effect, and no leader can
 * remove a job that must still be kept. */
#include "core/fsm/jobs/jobs_internal.h"
#include "core/fsm/store.h"

#include <inttypes.h>

static void note_removed(struct fsm *f, uint64_t seq, const struct record_job *rec) {
    struct retention *t = &f->retention;

    ASSERT(f->counts[rec->state] > 0);
    ASSERT(t->bytes >= rec->bytes);
    f->counts[rec->state]--;
    t->bytes -= rec->bytes;
    t->removed++;
    t->removed_seq = MAX(t->removed_seq, seq);
}

int apply_remove_jobs(struct fsm *f, struct apply *a, const void *item, struct slice raw,
                      struct fsm_result *res) {
    const struct item_remove *s = item;
    uint8_t key[RECORD_JOB_KEY_BYTES];
    struct record_job rec;
    struct slice value;
    fsm_u128 digest;
    int64_t due_ms;
    size_t at;
    int r;

    (void) raw;
    if (seqmap_get(&f->jobs, s->job_seq)) {
        refuse(res, "the job has not finished");
        return 0;
    }
    r = store_weigh(f, record_job_key(s->job_seq, key), &value, &digest);
    if (r == STORE_NOT_FOUND)
        res->code = FSM_NOT_FOUND;
    if (r != 0)
        return MIN(r, 0);
    if (record_decode(&record_shape_job, value, &rec, &at) < 0 ||
        !job_state_is_terminal((Chronos__V1__JobState) rec.state)) {
        errtext_set(a->err, "record of job %" PRIu64 ": malformed, or the job has not finished",
                    s->job_seq);
        return ERR_CORRUPT;
    }
    r = retention_due(f, s->job_seq, &rec, a->now_ms, &due_ms);
    if (r < 0)
        return r;
    if (due_ms > a->now_ms - f->clock_steps_ms) {
        refuse(res, "the job's retention period has not expired");
        return 0;
    }
    note_removed(f, s->job_seq, &rec);
    return store_drop(f, slice_of(key, sizeof(key)), value, digest);
}
