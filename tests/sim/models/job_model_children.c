/* Job model: parent and child jobs. See job_model_children.h.
 *
 * There is no table of keys. The child for a key is found by examining all jobs. */
#include "sim/models/schedule_model.h"

#include <inttypes.h>
#include <string.h>

#define REASON_IS(x) CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_##x
#define DAY_MS (24LL * 3600 * 1000)
#define ANCESTORS_MAX 16

static struct jm_job *existing(const struct job_model *m, uint64_t seq) {
    struct jm_job *j = u64map_get(&m->jobs, seq);

    return j && !j->removed ? j : NULL;
}

static struct jm_job *newest_retry(const struct job_model *m, uint64_t seq) {
    const struct jm_job *j = jm_newest_retry(m, seq);

    return j ? existing(m, j->seq) : NULL;
}

static bool is_live(const struct jm_job *j) {
    return j && j->state < JM_STATE(COMPLETED);
}

uint64_t jm_origin(const struct jm_job *j) {
    return j->origin != 0 ? j->origin : j->seq;
}

uint64_t jm_schedule_of(const struct job_model *m, const struct jm_job *j) {
    if (j->repeated_run != 0)
        j = job_model_find(m, j->repeated_run);
    return j->item_of ? j->item_of->schedule_seq : j->schedule_seq;
}

/* ---- submits --------------------------------------------------------------------------------- */

static bool has_attempt(const struct jm_job *j, uint64_t token) {
    for (size_t i = 0; i < j->versions_count; i++)
        if (j->versions[i].token == token)
            return true;
    return false;
}

/* Returns the first job of the newest submit that had the key, queue and parents of @job. */
static struct jm_job *find_by_key(const struct job_model *m, const struct jm_job *job) {
    for (uint64_t seq = m->next_seq - 1; seq > job->family.parent_origin; seq--) {
        struct jm_job *j = u64map_get(&m->jobs, seq);

        if (j && j->family.token != 0 && j->family.key_hash == job->family.key_hash &&
            j->family.parent_origin == job->family.parent_origin &&
            j->queue_hash == job->queue_hash)
            return j->removed ? NULL : j;
    }
    return NULL;
}

/* Does the same, but ignores a submit from before the last fresh start of the parent. */
static struct jm_job *find_current(const struct job_model *m, const struct jm_job *job) {
    struct jm_job *first = job->family.key_hash != 0 ? find_by_key(m, job) : NULL;

    return first && first->family.token > existing(m, job->family.parent)->family.start_index
               ? first
               : NULL;
}

static bool survives_failure(const struct jm_job *child) {
    const bool has_started = child->attempt > 0 || child->awaits_child || !is_live(child);

    return child->batch || !has_started || (child->attempt > 0 && child->max_attempts == 1);
}

/* J166: returns the child that the attempt @token of @parent receives instead of the new job @job,
 * or FSM_OK if there is none. */
static struct jm_result reuse(struct job_model *m, const struct jm_job *job,
                              const struct jm_job *parent, uint64_t token) {
    const struct jm_family *own = &parent->family;
    struct jm_job *first = find_by_key(m, job), *child;
    bool has_failed;

    if (!first)
        return (struct jm_result){.code = FSM_OK};
    child = first->family.more > 0 ? first : newest_retry(m, first->seq);
    has_failed = first->family.token < own->failure_index && own->failure_index < token;
    if (first->family.token <= own->start_index) {
        m->stats[SIM_STAT_CHILDREN_NEW_AFTER_RESTART]++;
        return (struct jm_result){.code = FSM_OK};
    }
    first->family.is_ambiguous |=
        token == first->family.token || (token < first->family.token && first->family.is_received);
    if (first->family.is_ambiguous) {
        m->stats[SIM_STAT_CHILDREN_AMBIGUOUS]++;
        first->family.token = MAX(first->family.token, token);
        return (struct jm_result){.code = FSM_OK};
    }
    if (!child || (has_failed && !survives_failure(child))) {
        m->stats[SIM_STAT_CHILDREN_NEW_AFTER_FAILURE] += child != NULL;
        return (struct jm_result){.code = FSM_OK};
    }
    m->stats[has_failed ? SIM_STAT_CHILDREN_REUSED_AFTER_FAILURE : SIM_STAT_CHILDREN_REUSED] +=
        first->family.token < token;
    first->family.token = MAX(first->family.token, token);
    first->family.is_received = true;
    if (child->family.parent < parent->seq) {
        child->family.parent = parent->seq;
        child->family.is_returned = false;
    }
    return (struct jm_result){.code = FSM_EXISTING, .seq = child->seq, .more = first->family.more};
}

struct jm_result jm_child_prepare(struct job_model *m, struct jm_job *job,
                                  const Chronos__Internal__V1__SubmitJobItem *x) {
    const Chronos__Internal__V1__ParentItem *named = x->parent;
    struct jm_job *parent = named ? existing(m, named->job_seq) : NULL;
    struct jm_result r = {.code = FSM_OK};
    const struct jm_job *run;

    if (!named || m->level < JM_CHILDREN_LEVEL)
        return r;
    if (!parent || (named->fencing_token != 0 && !has_attempt(parent, named->fencing_token))) {
        m->stats[SIM_STAT_PARENTS_UNKNOWN]++;
        return (struct jm_result){.code = named->fencing_token != 0 ? FSM_OK : FSM_REFUSED};
    }
    job->family = (struct jm_family){.parent = parent->seq,
                                     .parent_origin = jm_origin(parent),
                                     .in_parent_queue = parent->queue_hash == job->queue_hash};
    run = parent->item_of ? existing(m, parent->item_of->seq) : parent;
    if (job->spec.close_ms > 0 && !named->is_hidden && run && !run->own_values) {
        job->family.schedule = jm_schedule_of(m, parent);
        job->family.tick_s = parent->tick_s;
    }
    if (!named->key[0] || named->fencing_token <= parent->family.start_index ||
        (x->on_each && x->idempotency_key[0] && !jm_key_is_automatic(m, x->idempotency_key)))
        return r;
    job->family.key_hash = jm_text_hash(named->key);
    r = reuse(m, job, parent, named->fencing_token);
    parent->family.has_children |= r.code == FSM_EXISTING && !named->is_hidden;
    return r;
}

bool jm_child_is_owed(const struct job_model *m, const struct jm_job *job) {
    const struct jm_job *first = find_current(m, job);

    return first && first->family.is_ambiguous && first->family.is_received;
}

void jm_child_created(struct job_model *m, const Chronos__Internal__V1__SubmitJobItem *x,
                      const struct jm_result *r) {
    struct jm_job *j = existing(m, r->seq);

    if (!j || j->family.parent == 0)
        return;
    m->stats[SIM_STAT_CHILDREN_CREATED]++;
    existing(m, j->family.parent)->family.has_children |= !x->parent->is_hidden;
    if (j->family.key_hash != 0) {
        const struct jm_job *before = find_current(m, j);

        j->family.token = MAX(x->parent->fencing_token, before ? before->family.token : 0);
        j->family.is_ambiguous = before && before->family.is_ambiguous;
        j->family.more = r->more;
    }
}

/* ---- retries and reruns ---------------------------------------------------------------------- */

void jm_child_inherit(struct job_model *m, struct jm_job *job, const struct jm_job *old,
                      struct jm_repeat how) {
    struct jm_family *own = &job->family;

    job->origin = old && m->level >= JM_ADMISSION_LEVEL ? jm_origin(old) : 0;
    job->awaits_child = false;
    *own = (struct jm_family){};
    if (!old || m->level < JM_CHILDREN_LEVEL)
        return;
    *own = (struct jm_family){.parent = old->family.parent,
                              .parent_origin = old->family.parent_origin,
                              .is_returned = old->family.is_returned,
                              .in_parent_queue = old->family.in_parent_queue,
                              .schedule = old->family.schedule,
                              .tick_s = old->family.tick_s,
                              .start_index = old->family.start_index,
                              .failure_index = old->family.failure_index};
    if (how.from_start)
        own->start_index = m->index;
    else if (old->attempt > 0 && old->failure_reason != REASON_IS(WORKER_LOST) &&
             old->failure_reason != REASON_IS(INTERRUPTED))
        own->failure_index = m->index;
    if (!old->awaits_child || old->state == JM_STATE(COMPLETED) || how.from_start ||
        !how.same_inputs || job->spec.unique_replaces)
        return;
    m->stats[old->run || old->item_of ? SIM_STAT_PARENTS_RERUN : SIM_STAT_PARENTS_RETRIED]++;
    job->awaits_child = own->has_children = true;
    own->repairs = !how.keeps_work;
    memcpy(own->returned, old->family.returned, sizeof(own->returned));
}

/* J167 */
void jm_child_retry_parents(struct job_model *m, uint64_t seq, bool skip_dependents) {
    Chronos__Internal__V1__SubmitJobItem x = CHRONOS__INTERNAL__V1__SUBMIT_JOB_ITEM__INIT;

    x.skip_dependents = skip_dependents;
    for (int i = 0; m->level >= JM_CHILDREN_LEVEL && i < ANCESTORS_MAX; i++) {
        const struct jm_job *j = existing(m, seq), *parent;
        struct jm_result r;

        if (j && !j->family.is_returned)
            j = existing(m, j->member_of);
        parent = j && j->family.is_returned ? existing(m, j->family.parent) : NULL;
        if (!parent || parent->failure_reason != REASON_IS(CHILD) || parent->run ||
            parent->item_of || parent->spec.unique_replaces)
            return;
        x.retry_of = parent->seq;
        r = jm_retry(m, &x, /* keeps_work= */ true);
        if (r.code != FSM_OK)
            return;
        m->stats[SIM_STAT_PARENTS_RETRIED_WITH_CHILD]++;
        seq = r.seq;
    }
}

/* ---- returned children ----------------------------------------------------------------------- */

static bool is_blocked_by(const struct jm_job *child, const struct jm_job *j) {
    for (size_t i = 0; child->follows && i < child->leaders->count; i++)
        if (child->leaders->seqs[i] == j->seq)
            return true;
    return child->awaits_key && child->spec.unique_hash == j->spec.unique_hash &&
           child->queue_hash == j->queue_hash;
}

static bool can_await(const struct job_model *m, const struct jm_job *j,
                      const struct jm_job *child) {
    if (!child || child->family.parent_origin != jm_origin(j) || child->spec.unique_replaces)
        return false;
    for (int i = 0; is_live(child) && i < ANCESTORS_MAX; i++) {
        const uint64_t *returned = child->family.returned;
        const struct jm_job *above = j;

        for (int k = 0; is_live(above) && k < ANCESTORS_MAX; k++) {
            if (is_blocked_by(child, above))
                return false;
            above = above->family.is_returned ? existing(m, above->family.parent) : NULL;
        }
        child = jm_child_is_awaited_by(child)
                    ? existing(m, returned[!is_live(existing(m, returned[0]))])
                    : NULL;
    }
    return true;
}

static void adopt(const struct jm_job *j, struct jm_job *child) {
    child->family.parent = j->seq;
    child->family.is_returned = true;
}

bool jm_child_return(struct job_model *m, struct jm_job *j,
                     const Chronos__Internal__V1__UpdateJobStatus *x) {
    struct jm_job *const all[] = {existing(m, x->child_seq), existing(m, x->callback_seq)};
    const size_t count = x->callback_seq != 0 ? 2 : 1;
    bool repairs = false;

    for (size_t i = 0; i < count; i++) {
        if (!can_await(m, j, all[i])) {
            m->stats[SIM_STAT_RETURNS_REJECTED]++;
            return false;
        }
        repairs |= all[i]->family.parent != j->seq || jm_origin(all[i]) < j->seq;
    }
    for (size_t i = 0; i < count; i++) {
        j->family.returned[i] = all[i]->seq;
        if (!repairs)
            adopt(j, all[i]);
    }
    j->awaits_child = true;
    j->family.repairs = repairs;
    m->stats[count == 2 ? SIM_STAT_RETURNS_WITH_CALLBACK : SIM_STAT_RETURNS]++;
    m->stats[SIM_STAT_RETURNS_NESTED] += j->family.is_returned;
    m->stats[SIM_STAT_RETURNS_OF_MEMBERS] += j->member_of != 0;
    m->stats[SIM_STAT_RETURNS_OF_RUNS] += jm_schedule_of(m, j) != 0;
    m->stats[SIM_STAT_RETURNS_OF_EARLIER_CHILDREN] += repairs;
    return true;
}

bool jm_child_is_awaited_by(const struct jm_job *j) {
    return is_live(j) && j->awaits_child && j->starts_ms == 0 && !j->follows &&
           !j->awaits_overlap && !j->awaits_key;
}

void jm_child_wake(const struct job_model *m, struct jm_job *j) {
    if (jm_child_is_awaited_by(j))
        j->family.due_ms = m->now_ms;
}

static void fail(struct job_model *m, struct jm_job *j, int reason) {
    j->failure_reason = reason;
    jm_move(m, j, JM_STATE(FAILED), /* by_schedule= */ false);
}

/* J167: @j takes the outcome of its first child that did not complete, or the last one's result. */
static void conclude(struct job_model *m, struct jm_job *j) {
    const struct jm_job *child = existing(m, j->family.returned[0]);
    const struct jm_job *callback = existing(m, j->family.returned[1]);

    if (child->state == JM_STATE(COMPLETED) && callback &&
        (callback->leaders &&
                 callback->leaders->when == CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ANY_FAILED
             ? callback->state == JM_STATE(FAILED)
             : callback->state != JM_STATE(COMPLETED) || callback->seq >= child->seq))
        child = callback;
    if (child->state == JM_STATE(COMPLETED) && child->bad_response) {
        fail(m, j, REASON_IS(CHILD));
    } else if (child->state == JM_STATE(COMPLETED)) {
        m->stats[SIM_STAT_PARENTS_COMPLETED]++;
        (void) snprintf(j->result, sizeof(j->result), "%s",
                        child->result_hash != 0 ? child->result : "null");
        j->result_hash = jm_text_hash(j->result);
        j->result_bytes = child->result_bytes;
        m->batch_bytes += child->result_bytes;
        jm_move(m, j, JM_STATE(COMPLETED), /* by_schedule= */ false);
    } else if (j->over) {
        m->stats[SIM_STAT_PARENTS_TIMED_OUT]++;
        fail(m, j, REASON_IS(TOTAL_TIMEOUT));
    } else if (!j->cancel && (child->state == JM_STATE(FAILED) || child->lost_upstream)) {
        m->stats[SIM_STAT_PARENTS_FAILED]++;
        fail(m, j, REASON_IS(CHILD));
    } else {
        m->stats[j->cancel ? SIM_STAT_PARENTS_CANCELLED : SIM_STAT_PARENTS_CANCELLED_BY_CHILD]++;
        j->cancel = true;
        jm_move(m, j, JM_STATE(CANCELLED), /* by_schedule= */ false);
    }
}

/* J167: follows the retries of the children of @j, and retries the children if @j has yet to do so.
 * Returns false if that is not possible. */
static bool find_children(struct job_model *m, struct jm_job *j) {
    Chronos__Internal__V1__SubmitJobItem x = CHRONOS__INTERNAL__V1__SUBMIT_JOB_ITEM__INIT;
    struct jm_result r = {.code = FSM_OK};

    for (size_t i = 0; r.code == FSM_OK && i < 2 && j->family.returned[i] != 0; i++) {
        const struct jm_job *last = job_model_find(m, j->family.returned[i]);
        struct jm_job *child = newest_retry(m, last->seq);

        if (last->removed && last->family.parent == j->seq && last->family.is_returned)
            jm_wrong(m, "job %" PRIu64 " waits for a child that was removed", j->seq);
        if (!child)
            return false;
        if (j->family.repairs && !j->cancel && child->state > JM_STATE(COMPLETED)) {
            x.retry_of = child->seq;
            r = jm_retry(m, &x, /* keeps_work= */ false);
            m->stats[r.code == FSM_OK ? SIM_STAT_CHILDREN_RETRIED_BY_PARENT
                                      : SIM_STAT_CHILDREN_NOT_RETRIED]++;
            child = r.code == FSM_OK && !m->no_memory ? existing(m, r.seq) : child;
        }
        j->family.returned[i] = child->seq;
        adopt(j, child);
    }
    return r.code == FSM_OK;
}

void jm_child_advance(struct job_model *m, struct jm_job *j) {
    const bool is_found = find_children(m, j);
    const uint64_t *seqs = j->family.returned;

    j->family.repairs = false;
    j->family.due_ms = 0;
    if (!is_found) {
        fail(m, j, REASON_IS(CHILD));
        return;
    }
    if (j->started_ms == 0) {
        j->started_ms = m->now_ms;
        j->ends_ms = j->spec.times.total_ms > 0 ? m->now_ms + j->spec.times.total_ms : 0;
    }
    if (j->ends_ms != 0 && j->ends_ms <= m->now_ms && !j->cancel)
        j->over = j->cancel = true;
    if (!is_live(existing(m, seqs[0])) && !is_live(existing(m, seqs[1]))) {
        conclude(m, j);
        return;
    }
    j->updated_index = m->index;
    jm_note_version(m, j);
    for (size_t i = 2; j->cancel && i-- > 0;)
        if (is_live(existing(m, seqs[i])))
            jm_cancel_member(m, existing(m, seqs[i]), j->kill);
}

/* ---- finished children ----------------------------------------------------------------------- */

static struct jm_job *waiting_parent(const struct job_model *m, const struct jm_job *j) {
    struct jm_job *parent = j->family.is_returned ? existing(m, j->family.parent) : NULL;

    return parent && jm_child_is_awaited_by(parent) ? parent : NULL;
}

/* J166: returns the schedule for which the end of @j counts like a failed run, or NULL. */
static struct model_schedule *failing_schedule(struct job_model *m, const struct jm_job *j) {
    return j->family.schedule != 0 && j->state == JM_STATE(FAILED) && j->retry_of == 0 &&
                   !j->family.is_returned
               ? schedule_model_find(m->schedules, j->family.schedule)
               : NULL;
}

bool jm_child_is_reported(struct job_model *m, const struct jm_job *j) {
    return j->family.in_parent_queue && (waiting_parent(m, j) || failing_schedule(m, j));
}

void jm_child_ended(struct job_model *m, const struct jm_job *j) {
    struct model_schedule *s = failing_schedule(m, j);
    struct jm_job *parent = waiting_parent(m, j);

    if (s)
        model_health_batch_failed(m->schedules, s, j);
    else if (j->family.schedule != 0 && j->state == JM_STATE(COMPLETED) && j->retry_of != 0)
        model_health_batch_repaired(m->schedules, j);
    if (parent)
        jm_child_wake(m, parent);
}

/* J166 */
bool jm_child_is_kept(struct job_model *m, const struct jm_job *j) {
    const struct jm_job *parent = existing(m, j->family.parent);

    if (is_live(parent))
        return j->family.is_returned ||
               (j->family.key_hash != 0 && m->now_ms - m->steps_ms - j->made_ms < DAY_MS);
    return parent && j->family.is_returned && !parent->family.is_returned &&
           (parent->checkpoint != 0 ||
            (parent->awaits_child && parent->state != JM_STATE(COMPLETED)));
}
