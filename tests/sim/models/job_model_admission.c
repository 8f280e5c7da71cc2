/* The model of submits and manual retries (docs/guide/jobs.md, "Manual retries").
 *
 * There is no index of unique keys and no counter of pending jobs. Both are found by examining all
 * unfinished jobs. */
#include "sim/models/job_model.h"

#include "sim/models/schedule_model.h"

#include <string.h>

#define SPEC_BYTES_MAX (1024UL * 1024)
#define NAME_BYTES_MAX 128
#define REQUEST_BYTES_MAX 64

static struct jm_result result(int code, uint64_t seq) {
    return (struct jm_result){.code = code, .seq = seq};
}

/* ---- rules for submits and retries ----------------------------------------------------------- */

/* Returns the oldest unfinished job that holds the unique key of @job, or NULL. From
 * JM_SAME_WORK_LEVEL on, the holders in its queue come first. */
static const struct jm_job *holder_of(struct job_model *m, const struct jm_job *job) {
    if (job->spec.unique_hash == 0)
        return NULL;
    for (const struct jm_job *j = m->live; j && m->level >= JM_SAME_WORK_LEVEL; j = j->live_next)
        if (j->spec.unique_hash == job->spec.unique_hash && j->queue_hash == job->queue_hash)
            return j;
    for (const struct jm_job *j = m->live; j; j = j->live_next) {
        if (j->spec.unique_hash != job->spec.unique_hash)
            continue;
        if (!job->scoped || j->queue_hash == job->queue_hash)
            return j;
        m->stats[SIM_STAT_UNIQUE_IN_OTHER_SCOPE]++;
    }
    return NULL;
}

/* The jobs of a paused task count against other tasks only while they wait for other jobs. */
static bool is_exempt(const struct job_model *m, const struct jm_job *j, const struct jm_job *job) {
    return jm_task_paused(m, j) && !jm_task_paused(m, job) && !j->follows && !j->awaits_overlap &&
           !j->awaits_key;
}

static bool queue_has_room(const struct job_model *m, const struct jm_job *job, uint64_t jobs) {
    const uint64_t queue_hash = job->queue_hash;
    const struct jm_queue *q = jm_find_queue(m, queue_hash);

    if (!q || q->max_pending == 0)
        return true;
    for (const struct jm_job *j = m->live; j; j = j->live_next)
        jobs += j->state == JM_STATE(PENDING) && j->queue_hash == queue_hash && !j->batch &&
                j->spec.approval_ms == 0 && !j->awaits_child && !is_exempt(m, j, job);
    return jobs <= q->max_pending;
}

/* Returns FSM_OK if @count jobs like @job may be created. */
static struct jm_result admit(struct job_model *m, const struct jm_job *job, uint64_t count) {
    const struct jm_job *holder = job->replaces || job->awaits_key ? NULL : holder_of(m, job);

    if (holder && job->spec.unique_waits) {
        const struct jm_job *newest = jm_newest_holder(m, job, UINT64_MAX);

        m->stats[SIM_STAT_ORDER_REJECTED] += !newest || newest->spec.unique_replaces;
        if (!newest || newest->spec.unique_replaces)
            return (struct jm_result){.code = FSM_UNIQUE_TAKEN,
                                      .seq = (newest ? newest : holder)->seq,
                                      .unique_held = true};
        holder = NULL;
    }
    if (holder && job->spec.unique_replaces && !job->retry_of) { /* it is in another queue */
        m->stats[SIM_STAT_REPLACE_REJECTED]++;
        return (struct jm_result){
            .code = FSM_UNIQUE_TAKEN, .seq = holder->seq, .unique_held = true};
    }
    if (holder) {
        m->stats[job->retry_of ? SIM_STAT_RETRIES_KEY_HELD : SIM_STAT_UNIQUE_CONFLICTS]++;
        return (struct jm_result){
            .code = job->spec.unique_rejects || jm_is_other_work(m, job, holder) ? FSM_UNIQUE_TAKEN
                                                                                 : FSM_EXISTING,
            .seq = holder->seq,
            .unique_held = true};
    }
    if (!jm_secrets_allow(m, job->spec.wants.secrets, job->queue_hash))
        return result(FSM_REFUSED, job->retry_of);
    if (queue_has_room(m, job, count))
        return result(FSM_OK, 0);
    m->stats[SIM_STAT_REPLACED_IN_FULL_QUEUE] += job->replaces != 0;
    if (job->replaces != 0 || job->awaits_key)
        return result(FSM_OK, 0);
    m->stats[job->retry_of ? SIM_STAT_RETRIES_QUEUE_FULL : SIM_STAT_QUEUES_FULL]++;
    return result(FSM_QUEUE_FULL, job->retry_of);
}

/* ---- submits --------------------------------------------------------------------------------- */

static uint64_t count_workers(const struct job_model *m, const struct jm_wants *wants) {
    uint64_t count = 0;

    for (const struct jm_worker *w = m->workers; (w = jm_next_able(m, w, wants)); w = w->next)
        count++;
    return count;
}

struct jm_result jm_create_all(struct job_model *m, const struct jm_job *template,
                               const ProtobufCBinaryData *each, const struct jm_leaders *leaders) {
    const struct jm_wants *wants = &template->spec.wants;
    struct jm_result r = result(FSM_OK, m->next_seq);
    struct jm_job job = *template;

    if (!each || m->level < 2 || count_workers(m, wants) == 0) {
        (void) jm_create(m, template, leaders);
        return r;
    }
    for (const struct jm_worker *w = m->workers; (w = jm_next_able(m, w, wants)); w = w->next) {
        enum jm_host_action action =
            template->per_host ? model_host_action(m->schedules, template, w->id) : JM_HOST_STARTS;

        if (action == JM_HOST_SKIPPED)
            continue;
        job.awaits_overlap = action == JM_HOST_WAITS;
        m->stats[SIM_STAT_HOSTS_BUFFERED] += job.awaits_overlap;
        job.spec = jm_spec_for_host(m, *each, w->id);
        job.same_run = m->next_seq > r.seq;
        if (!jm_create(m, &job, leaders))
            return r;
    }
    r.more = m->next_seq - r.seq - 1;
    m->stats[SIM_STAT_FOR_EACH] += r.more;
    return r;
}

static bool is_well_formed(const Chronos__Internal__V1__SubmitJobItem *x) {
    return x->spec.len <= SPEC_BYTES_MAX && strlen(x->queue) <= NAME_BYTES_MAX &&
           strlen(x->idempotency_key) <= NAME_BYTES_MAX && x->request_hash.len <= REQUEST_BYTES_MAX;
}

static struct jm_result create_new(struct job_model *m, struct jm_job job,
                                   const Chronos__Internal__V1__SubmitJobItem *x) {
    const uint64_t count = x->on_each ? count_workers(m, &job.spec.wants) : 1;
    struct jm_result r = result(jm_batch_admits(m, &job), 0);
    struct jm_leaders leaders;

    if (r.code == FSM_OK)
        r = jm_replace_plan(m, &job);
    if (r.code == FSM_OK)
        r = admit(m, &job, MAX(count, 1UL));
    if (r.code == FSM_QUEUE_FULL)
        jm_batch_note_full(m, &job);
    if (r.code == FSM_OK)
        r = jm_read_leaders(m, x->spec, &leaders);
    if (r.code != FSM_OK)
        return r;
    jm_batch_enter(m, &job);
    r = jm_create_all(m, &job, x->on_each ? &x->spec : NULL, &leaders);
    jm_child_created(m, x, &r);
    for (uint64_t i = 0; i <= r.more && !m->no_memory; i++)
        jm_follow_judge(m, u64map_get(&m->jobs, r.seq + i));
    return r;
}

static struct jm_result submit_new(struct job_model *m,
                                   const Chronos__Internal__V1__SubmitJobItem *x) {
    struct jm_job job = {.spec = jm_spec_read(x->spec),
                         .max_attempts = x->max_attempts,
                         .queue_hash = jm_text_hash(x->queue),
                         .rollup_hash = jm_rollup_hash(m, x->spec),
                         .scoped = jm_caller_is_scoped(m)};
    const struct jm_result r = jm_child_prepare(m, &job, x);

    if (r.code != FSM_OK)
        return r;
    if (jm_child_is_owed(m, &job) && job.max_attempts != 1 && !job.spec.unique_rejects)
        m->stats[SIM_STAT_CHILDREN_MADE_UP] += create_new(m, job, x).code == FSM_OK;
    return create_new(m, job, x);
}

static struct jm_result submit(struct job_model *m, const Chronos__Internal__V1__SubmitJobItem *x) {
    const struct jm_key_use use = {.key = x->idempotency_key,
                                   .scope = x->queue,
                                   .in_any_scope =
                                       x->key_in_any_scope && m->level >= JM_ANY_SCOPE_LEVEL,
                                   .request = x->request_hash};
    struct jm_result r;

    if (!is_well_formed(x))
        return result(FSM_REFUSED, 0);
    r = jm_key_check(m, &use);
    if (r.code != FSM_OK)
        return r;
    r = submit_new(m, x);
    if (!use.key[0] || m->no_memory || (r.code != FSM_OK && r.code != FSM_EXISTING))
        return r;
    jm_key_keep(m, &use, &r);
    if (jm_key_is_automatic(m, use.key)) {
        struct jm_job *j = u64map_get(&m->jobs, r.seq);

        if (r.code == FSM_OK && j->batch && m->level >= JM_CALLBACK_LEVEL)
            jm_note_automatic_key(m, j);
        return r;
    }
    for (uint64_t i = 0; i <= r.more; i++)
        jm_note_key(m, u64map_get(&m->jobs, r.seq + i));
    return r;
}

/* ---- manual retries -------------------------------------------------------------------------- */

const struct jm_job *jm_newest_retry(const struct job_model *m, uint64_t seq) {
    const struct jm_job *j = job_model_find(m, seq);

    while (j && !j->removed && j->retried_as != 0)
        j = job_model_find(m, j->retried_as);
    return j && !j->removed ? j : NULL;
}

static bool needs_retry(const struct jm_job *j) {
    return j->state == JM_STATE(FAILED) || j->state == JM_STATE(CANCELLED);
}

/* The API promises that upstream jobs may be listed in any order. It sorts by the first job of each
 * chain of retries, which is not exact for the holder of a unique key or for an old retry. */
static void check_sorted(struct job_model *m, const struct jm_job *old,
                         const struct jm_job *upstream) {
    const Chronos__Internal__V1__SubmitJob *all = m->command->submit_job;
    const size_t current = m->results_count - m->outputs[m->index].first_result;

    /* The API does not list a job that is retried with its parent or child. */
    if (m->command->body_case != CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_SUBMIT_JOB ||
        all->items[current]->retry_of != old->seq || upstream->spec.unique_hash != 0 ||
        upstream->old_retry)
        return;
    for (size_t i = current; i < all->n_items; i++)
        if (all->items[i]->retry_of == upstream->seq)
            jm_wrong(m, "job %llu is retried before its upstream job %llu in the same command",
                     (unsigned long long) old->seq, (unsigned long long) upstream->seq);
}

/* Returns true if @j can never be retried. Its dependents are then judged only by their rule. */
static bool rules_out_retry(const struct job_model *m, const struct jm_job *j) {
    return j->replaced_by != 0 || j->unrepeatable ||
           (m->level >= FSM_REPLACE_LEVEL && j->spec.unique_replaces && !j->has_last_input &&
            j->retried_as == 0);
}

/* Fills in the upstream jobs of the retry of @old. Returns false if the retry is rejected. */
static bool find_upstream(struct job_model *m, const struct jm_job *old, struct jm_leaders *ret) {
    for (size_t i = 0; old->leaders && i < old->leaders->runs_count; i++)
        if (jm_add_run(m, ret, old->leaders->runs[i], /* newest= */ true).code != FSM_OK)
            return false;
    for (size_t i = old->leaders ? old->leaders->run_jobs : 0;
         old->leaders && i < old->leaders->count; i++) {
        const struct jm_job *upstream = jm_newest_retry(m, old->leaders->seqs[i]);
        bool was_tried;

        if (!upstream && (!old->rule_met || job_model_find(m, old->leaders->seqs[i])->batch))
            return false;
        if (!upstream && ret->when == CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ANY_FAILED) {
            ret->count = 0;
            return true;
        }
        if (!upstream)
            continue;
        check_sorted(m, old, upstream);
        was_tried = upstream->tried_index == m->index && needs_retry(upstream) &&
                    (upstream->run || !rules_out_retry(m, upstream));
        if (was_tried && upstream->tried_code != FSM_EXISTING)
            return false;
        if (jm_add_leader(m, ret, was_tried ? upstream->tried_seq : upstream->seq) != FSM_OK)
            return false;
    }
    return ret->count == 0 || !jm_is_hopeless(m, ret);
}

static struct jm_job retry_template(const struct job_model *m, const struct jm_job *old,
                                    const Chronos__Internal__V1__SubmitJobItem *x) {
    struct jm_job job = {.spec = old->spec,
                         .params_hash = old->params_hash,
                         .own_values = old->own_values,
                         .start_waived = old->start_waived,
                         .max_attempts = old->max_attempts,
                         .queue_hash = old->queue_hash,
                         .rollup_hash = old->rollup_hash,
                         .schedule_rule = old->schedule_rule,
                         .scoped = old->scoped || jm_caller_is_scoped(m),
                         .tick_s = old->tick_s,
                         .tick_reason = old->tick_reason,
                         .retry_of = old->seq,
                         .old_retry = old->old_retry || m->level < JM_ADMISSION_LEVEL,
                         .skip_dependents = x->skip_dependents && m->level >= JM_ADMISSION_LEVEL};

    jm_options_forget(&job, old);
    if (m->level >= 3)
        job.repeated_run = old->schedule_seq != 0 ? old->seq : old->repeated_run;
    return job;
}

/* J90: reopens the batch of the member @old for its retry @job, if that batch has finished. */
/* NOLINTNEXTLINE(misc-no-recursion): a batch is not a member */
static struct jm_result reopen_batch(struct job_model *m, const struct jm_job *old,
                                     const struct jm_job *job) {
    Chronos__Internal__V1__SubmitJobItem x = CHRONOS__INTERNAL__V1__SUBMIT_JOB_ITEM__INIT;
    const struct jm_job *batch = jm_batch_for_retry(m, old);
    struct jm_result r = result(FSM_OK, 0);

    if (m->level < JM_CHILDREN_LEVEL || !batch || batch->state < JM_STATE(COMPLETED))
        return r;
    r = admit(m, job, 1);
    x.retry_of = batch->seq;
    if (r.code == FSM_OK)
        r = jm_retry(m, &x, /* keeps_work= */ true);
    m->stats[SIM_STAT_BATCHES_REOPENED_FOR_MEMBER] += r.code == FSM_OK;
    return r;
}

/* NOLINTNEXTLINE(misc-no-recursion): see reopen_batch() */
static struct jm_result create_retry(struct job_model *m, struct jm_job *old,
                                     const Chronos__Internal__V1__SubmitJobItem *x,
                                     bool keeps_work) {
    struct jm_repeat how = {.from_start = x->from_start, .keeps_work = keeps_work};
    struct jm_leaders leaders = {.when = old->leaders ? old->leaders->when : 0};
    struct jm_job template = retry_template(m, old, x), *j;

    if (m->level >= JM_ADMISSION_LEVEL) {
        struct jm_result r;

        if (!find_upstream(m, old, &leaders)) {
            m->stats[SIM_STAT_RETRIES_UPSTREAM_FAILED]++;
            return result(FSM_REFUSED, old->seq);
        }
        r = reopen_batch(m, old, &template);
        if (r.code != FSM_OK)
            return r;
        if (!jm_batch_allows_retry(m, old))
            return result(FSM_REFUSED, old->seq);
        r = admit(m, &template, 1);
        if (r.code != FSM_OK)
            return r;
        if (template.repeated_run != 0)
            model_retry_prepare(m->schedules, &template, x->ignore_overlap);
    }
    jm_batch_enter(m, &template);
    how.same_inputs = jm_retry_checkpoint(m, &template, &leaders, old, x->from_start);
    jm_child_inherit(m, &template, old, how);
    if (template.batch) {
        template.batch->from_start = x->from_start;
        template.batch->keeps_members = keeps_work;
    }
    j = jm_create(m, &template, &leaders);
    if (!j)
        return result(FSM_OK, 0);
    if (j->open_run)
        model_retry_opened(m->schedules, j);
    m->stats[SIM_STAT_RETRIES_CREATED]++;
    m->stats[SIM_STAT_AFTER_RUN_RETRIED] += leaders.runs_count > 0;
    m->stats[SIM_STAT_RETRIES_AWAIT_UPSTREAM] += j->follows;
    m->stats[SIM_STAT_RETRIES_BELOW_LEVEL_4] += m->level < JM_ADMISSION_LEVEL;
    model_close_failure(m->schedules, old, /* by_newer_job= */ true);
    old->retried_as = j->seq;
    jm_note_key(m, old); /* a repeated request must find both */
    jm_note_key(m, j);
    return result(FSM_OK, j->seq);
}

/* NOLINTNEXTLINE(misc-no-recursion): see reopen_batch() */
struct jm_result jm_retry(struct job_model *m, const Chronos__Internal__V1__SubmitJobItem *x,
                          bool keeps_work) {
    struct jm_job *old = u64map_get(&m->jobs, x->retry_of);
    struct jm_result r;

    if (m->level < 2)
        return result(FSM_REFUSED, x->retry_of);
    if (!old || old->removed)
        return result(FSM_NOT_FOUND, x->retry_of);
    m->stats[SIM_STAT_REJECTED_STEP_RETRIES] += old->run && needs_retry(old);
    if (!needs_retry(old) || old->run || old->item_of || rules_out_retry(m, old))
        r = result(FSM_REFUSED, old->seq);
    else if (old->retried_as != 0)
        r = result(FSM_EXISTING, old->retried_as);
    else
        r = create_retry(m, old, x, keeps_work);
    old->tried_index = needs_retry(old) ? m->index : 0;
    old->tried_code = r.code;
    old->tried_seq = r.seq;
    return r;
}

struct jm_result jm_submit(struct job_model *m, const Chronos__Internal__V1__SubmitJobItem *x) {
    const struct jm_result r =
        x->retry_of != 0 ? jm_retry(m, x, /* keeps_work= */ false) : submit(m, x);

    if (x->retry_of != 0 && r.code == FSM_OK)
        jm_child_retry_parents(m, r.seq, x->skip_dependents);
    return r;
}

bool jm_is_open_failure(const struct jm_job *j) {
    return j->state == JM_STATE(FAILED) && !j->removed && j->retried_as == 0 && !j->dismissed &&
           !j->item_of && !(j->run && j->run->marks_steps);
}

struct jm_result jm_dismiss(struct job_model *m, uint64_t seq) {
    struct jm_job *j = u64map_get(&m->jobs, seq);

    if (!j || j->removed)
        return result(FSM_NOT_FOUND, seq);
    if (!jm_is_open_failure(j))
        return result(FSM_EXISTING, seq);
    model_close_failure(m->schedules, j, /* by_newer_job= */ false);
    j->dismissed = true;
    m->stats[SIM_STAT_FAILURES_DISMISSED]++;
    return result(FSM_OK, seq);
}
