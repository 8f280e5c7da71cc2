/* Job model: dependencies between jobs. See job_model.h.
 *
 * A rule is reevaluated from the states of its upstream jobs ("leaders") each time the end of one
 * of them is processed. One command processes a limited number of dependents ("followers"). The
 * rest are left for the next DueJobs, and their upstream jobs count as unfinished until then. */
#include "sim/models/job_model.h"

#include "lib/job/job_id.h"

#include <stdlib.h>
#include <string.h>

#define RULE(x) CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_##x

enum verdict { WAITS, STARTS, NEVER, NOT_NEEDED };

static bool is_open(const struct jm_job *j) {
    return j->state < (int) JM_STATE(COMPLETED) || j->untold;
}

static bool is_indirect(const struct jm_leaders *l, uint64_t seq) {
    return seq >= l->run_first && seq - l->run_first < JM_STEPS_MAX &&
           l->indirect >> (seq - l->run_first) & 1;
}

/* Only a step distinguishes an upstream step that was not needed from one that was cancelled, and
 * only a step waits for all upstream jobs before it is skipped. */
static enum verdict verdict_of_rule(const struct job_model *m, const struct jm_leaders *l,
                                    bool is_step) {
    size_t open = 0, failed = 0, not_needed = 0;

    for (size_t i = 0; i < l->count; i++) {
        const struct jm_job *j = job_model_find(m, l->seqs[i]);

        if (is_open(j))
            open++;
        else if ((is_step || l->runs_count > 0) && j->skipped == JM_SKIP(NOT_NEEDED))
            not_needed += is_step;
        else if (is_step && jm_is_rejected_outcome(j))
            not_needed++;
        else if (j->state != (int) JM_STATE(COMPLETED))
            failed++;
    }
    for (uint64_t seq = l->run_first; l->indirect && seq < l->run_first + JM_STEPS_MAX; seq++)
        open += is_indirect(l, seq) && is_open(job_model_find(m, seq));
    if ((l->runs_count > 0 || l->waits_for_all) && open > 0)
        return WAITS;
    switch (l->when) {
    case RULE(ANY_FAILED):
        return failed > 0 ? STARTS : open > 0 ? WAITS : NOT_NEEDED;
    case RULE(ALL_DONE):
        return open > 0 ? WAITS : STARTS;
    default:
        if (is_step && open > 0)
            return WAITS;
        return failed > 0 ? NEVER : open > 0 ? WAITS : not_needed > 0 ? NOT_NEEDED : STARTS;
    }
}

/* Returns the verdict of the approval @j, which has finished, on a step that needs it. */
static enum verdict verdict_of_guard(const struct jm_job *j) {
    return j->state == (int) JM_STATE(COMPLETED)                            ? STARTS
           : j->skipped == JM_SKIP(NOT_NEEDED) || jm_is_rejected_outcome(j) ? NOT_NEEDED
                                                                            : NEVER;
}

/* A step also needs its guards, and the approvals that it lists beside other steps. */
static enum verdict verdict_of(const struct job_model *m, const struct jm_leaders *l,
                               bool is_step) {
    const enum verdict v = verdict_of_rule(m, l, is_step);
    size_t approvals = 0, open = 0;
    unsigned listed = 0, seen = 0; /* one bit for each verdict */

    if (v != STARTS || !is_step || m->level < JM_OWN_RUN_LEVEL)
        return v;
    for (size_t i = 0; i < l->count; i++) {
        const struct jm_job *j = job_model_find(m, l->seqs[i]);

        open += is_open(j);
        approvals += j->spec.approval_ms > 0;
        listed |= j->spec.approval_ms > 0 ? 1U << verdict_of_guard(j) : 0;
    }
    if (approvals > 0 && approvals < l->count)
        seen = open > 0 ? 1U << WAITS : listed;
    for (unsigned i = 0; i < JM_STEPS_MAX; i++)
        if (l->guards >> i & 1)
            seen |= 1U << verdict_of_guard(job_model_find(m, l->run_first + i));
    return seen >> WAITS & 1        ? WAITS
           : seen >> NEVER & 1      ? NEVER
           : seen >> NOT_NEEDED & 1 ? NOT_NEEDED
                                    : STARTS;
}

bool jm_is_hopeless(const struct job_model *m, const struct jm_leaders *l) {
    return verdict_of(m, l, /* is_step= */ false) >= NEVER;
}

static bool names(const struct jm_leaders *l, uint64_t seq) {
    for (size_t i = 0; l && i < l->count; i++)
        if (l->seqs[i] == seq)
            return true;
    return false;
}

static bool awaits(const struct jm_job *j, uint64_t seq) {
    return names(j->leaders, seq) || is_indirect(j->leaders, seq);
}

static size_t followers_of(const struct job_model *m, uint64_t seq) {
    size_t count = 0;

    for (const struct jm_job *j = m->following; j; j = j->follow_next)
        count += awaits(j, seq);
    return count;
}

bool jm_is_followed(const struct job_model *m, const struct jm_job *j) {
    for (const struct jm_job *o = m->live; o && m->level >= JM_WORKFLOW_LEVEL; o = o->live_next)
        if (names(o->leaders, j->seq))
            return true;
    return j->untold || followers_of(m, j->seq) > 0;
}

/* ---- a new job ------------------------------------------------------------------------------- */

/* Returns the jobs that @text ("j1h" or "#2") refers to. An earlier item of the call may have
 * created several. The job number is 0 if @text is invalid. */
static struct jm_result leaders_of(const struct job_model *m, const char *text) {
    size_t first = m->outputs[m->index].first_result, place;
    const struct jm_result none = {0}, *r;
    uint64_t seq = 0;
    char *end;

    if (job_id_parse(text, &seq) == 0)
        return (struct jm_result){.seq = seq};
    if (text[0] != '#')
        return none;
    place = strtoul(text + 1, &end, 10);
    if (end == text + 1 || *end || first + place >= m->results_count)
        return none;
    r = &m->results[first + place];
    return r->code == FSM_OK || r->code == FSM_EXISTING ? *r : none;
}

int jm_add_leader(const struct job_model *m, struct jm_leaders *l, uint64_t seq) {
    const struct jm_job *j = job_model_find(m, seq);

    if (names(l, seq))
        return FSM_OK;
    if (l->count == FSM_AFTER_MAX || followers_of(m, seq) >= FSM_DEPENDENTS_MAX)
        return FSM_REFUSED;
    if (!j || j->removed)
        return FSM_NOT_FOUND;
    if (j->spec.unique_replaces || j->replaced_by != 0)
        return FSM_REFUSED;
    l->seqs[l->count++] = seq;
    return FSM_OK;
}

struct jm_result jm_add_run(const struct job_model *m, struct jm_leaders *l, uint64_t seq,
                            bool newest) {
    const struct jm_job *j = job_model_find(m, seq);
    struct jm_result res = {.code = FSM_OK, .seq = seq};

    ASSERT(l->runs_count < JM_AFTER_RUN_MAX);
    l->runs[l->runs_count++] = seq;
    while (j && !j->removed && j->run && newest && j->run->rerun_as != 0)
        j = job_model_find(m, j->run->rerun_as);
    if (!j || j->removed || !j->run) {
        res.code = j && !j->removed ? FSM_REFUSED : FSM_NOT_FOUND;
        return res;
    }
    for (size_t i = 0; i < j->run->count && res.code == FSM_OK; i++) {
        res.seq = j->run->steps[i].seq;
        res.code = jm_add_leader(m, l, res.seq);
    }
    l->run_jobs = l->count;
    return res;
}

struct jm_result jm_read_leaders(const struct job_model *m, ProtobufCBinaryData spec,
                                 struct jm_leaders *ret) {
    Chronos__V1__JobSpec *s = chronos__v1__job_spec__unpack(NULL, spec.len, spec.data);
    struct jm_result res = {.code = FSM_OK};

    *ret = (struct jm_leaders){.when = s ? (int) s->when : 0};
    for (size_t i = 0; s && i < s->n_after_run && res.code == FSM_OK; i++)
        res = jm_add_run(m, ret, leaders_of(m, s->after_run[i]).seq, /* newest= */ false);
    for (size_t i = 0; s && m->level >= 2 && i < s->n_after && res.code == FSM_OK; i++) {
        struct jm_result named = leaders_of(m, s->after[i]);

        for (uint64_t k = 0; k <= named.more && res.code == FSM_OK; k++) {
            res.seq = named.seq + k;
            res.code = jm_add_leader(m, ret, res.seq);
        }
    }
    if (s)
        chronos__v1__job_spec__free_unpacked(s, NULL);
    return res;
}

static void stop_waiting(struct job_model *m, struct jm_job *j) {
    struct jm_job **at = &m->following;

    while (*at != j)
        at = &(*at)->follow_next;
    *at = j->follow_next;
    j->follow_next = NULL;
    j->follows = false;
}

/* Reevaluates the rule of @j after one of its upstream jobs has finished. */
static void decide(struct job_model *m, struct jm_job *j) {
    enum verdict v = verdict_of(m, j->leaders, j->run != NULL);

    m->stats[SIM_STAT_STEPS_HELD_BY_GUARD] += v != verdict_of_rule(m, j->leaders, j->run != NULL);
    if (v == STARTS) {
        stop_waiting(m, j);
        j->rule_met = true;
        jm_release(m, j);
        m->stats[SIM_STAT_FOLLOWERS_RELEASED]++;
        m->stats[SIM_STAT_AFTER_RUN_RELEASED] += j->leaders->runs_count > 0;
        m->stats[SIM_STAT_STEPS_AFTER_FAILURE] += j->run && j->leaders->when == RULE(ANY_FAILED);
    } else if (v != WAITS) {
        if (j->run) {
            j->skipped = v == NEVER ? JM_SKIP(UPSTREAM_FAILED) : JM_SKIP(NOT_NEEDED);
            m->stats[v == NEVER ? SIM_STAT_STEPS_UPSTREAM_FAILED : SIM_STAT_STEPS_NOT_NEEDED]++;
        }
        jm_batch_note_dependent(m, j);
        j->lost_upstream = !j->run && j->leaders->when == RULE(ALL_SUCCESS);
        j->cancel = true;
        jm_move(m, j, JM_STATE(CANCELLED), false);
        m->stats[SIM_STAT_FOLLOWERS_CANCELLED]++;
    }
}

void jm_follow(struct job_model *m, struct jm_job *j, const struct jm_leaders *l) {
    struct jm_job **last = &m->following;

    if (l->count == 0)
        return;
    j->leaders = malloc(sizeof(*l));
    if (!j->leaders) {
        m->no_memory = true;
        return;
    }
    *j->leaders = *l;
    j->rule_met = verdict_of(m, l, j->run != NULL) == STARTS;
    if (j->rule_met)
        return;
    while (*last)
        last = &(*last)->follow_next;
    *last = j;
    j->follows = true;
}

void jm_follow_judge(struct job_model *m, struct jm_job *j) {
    if (j->follows)
        decide(m, j);
}

/* ---- when a job finishes --------------------------------------------------------------------- */

static void tell_later(struct job_model *m, struct jm_job *j, size_t followers) {
    m->followers_room -= followers;
    m->told[m->told_count++] = j->seq;
}

void jm_follow_moved(struct job_model *m, struct jm_job *j) {
    size_t count;

    if (j->follows && j->state != (int) JM_STATE(PENDING))
        stop_waiting(m, j);
    if (j->state < (int) JM_STATE(COMPLETED) || (count = followers_of(m, j->seq)) == 0)
        return;
    j->untold = true;
    if (count > m->followers_room)
        m->untold++;
    else
        tell_later(m, j, count);
}

void jm_follow_resume(struct job_model *m) {
    for (uint64_t seq = 1; m->untold > 0 && seq < m->next_seq; seq++) {
        struct jm_job *j = u64map_get(&m->jobs, seq);

        if (!j || !j->untold)
            continue;
        if (followers_of(m, seq) > m->followers_room)
            return;
        m->untold--;
        tell_later(m, j, followers_of(m, seq));
    }
}

void jm_follow_tell(struct job_model *m) {
    for (size_t i = 0; i < m->told_count; i++) {
        struct jm_job *leader = u64map_get(&m->jobs, m->told[i]), *next;

        leader->untold = false;
        for (struct jm_job *j = m->following; j; j = next) {
            next = j->follow_next;
            if (!awaits(j, leader->seq))
                continue;
            decide(m, j);
            m->stats[SIM_STAT_STEPS_AFTER_INDIRECT] +=
                j->rule_met && is_indirect(j->leaders, leader->seq);
        }
    }
    m->told_count = 0;
}
