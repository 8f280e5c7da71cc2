/* Job model: the checkpoints of tasks (docs/reference/checkpoints.md). See job_model.h. */
#include "sim/models/job_model.h"

uint64_t jm_checkpoint_hash(const void *encoded, size_t len) {
    return len > 0 ? job_model_hash(encoded, len) : 0;
}

void jm_save(struct job_model *m, struct jm_job *j,
             const Chronos__Internal__V1__UpdateJobStatus *x) {
    const uint64_t newest = j->saved_attempt == j->attempt ? j->save_number : 0;

    if (x->save_number <= newest) {
        m->stats[SIM_STAT_SAVES_OUTDATED] += x->save_number > 0 && x->save_number < newest;
        return;
    }
    m->stats[SIM_STAT_SAVES]++;
    j->saved_attempt = j->attempt;
    j->save_number = x->save_number;
    j->checkpoint = jm_checkpoint_hash(x->checkpoint.data, x->checkpoint.len);
}

uint64_t jm_retry_checkpoint(struct job_model *m, const struct jm_job *old, bool from_start) {
    m->stats[from_start ? SIM_STAT_RETRIES_FROM_START : SIM_STAT_RETRIES_RESUMED] +=
        old->checkpoint != 0;
    return from_start ? 0 : old->checkpoint;
}

uint64_t jm_rerun_checkpoint(struct job_model *m, const struct jm_job *old,
                             const struct jm_spec *spec) {
    if (!old || old->spec.task_hash != spec->task_hash)
        return 0;
    m->stats[SIM_STAT_RERUNS_RESUMED] += old->checkpoint != 0;
    return old->checkpoint;
}
