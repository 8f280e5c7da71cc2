/* Checks that a step that needs an approval starts only after a decision with exactly one audit
 * record. From level 10 on, the decision must be about the step's own run, while its workflow was
 * neither paused nor deleted. With second_person, it must be from someone else. Single-threaded. */
#include "sim/checkers/checker_model.h"

#include "lib/job/job_id.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

/* The audit records of the accepted decisions on one step. */
struct trail {
    unsigned count;
    uint64_t approved_index; /* of the last one if it is an approval, and otherwise 0 */
    uint64_t by;
    uint64_t revision;                /* in the last record, or 0 */
    unsigned timeouts, cancellations; /* these records are not in the count */
};

/* Returns false if the trail is unreadable, or has lost records because of their age. */
static bool read_trail(struct world *w, struct fsm *f, const struct jm_job *j, struct trail *ret) {
    char run[JOB_ID_BYTES_MAX];
    struct fsm_audit_cursor at;
    uint64_t number = 1;
    int rc = fsm_find_audit(f, 0, 0, &at);

    if (rc < 0 || fsm_next_audit(f, &at, &number) < 0 || number != 1)
        return false;
    job_id_format(j->run->first, run);
    rc = fsm_find_audit(f, 0, j->created_index, &at);
    while (rc == 0 && (rc = fsm_next_audit(f, &at, &number)) == 0) {
        Chronos__Internal__V1__AuditRecord *rec = NULL;

        arena_clear(&w->arena);
        rc = fsm_read_audit(f, number, &w->arena, &rec);
        if (rc != 0 || rec->refused[0] || strcmp(rec->object, run) != 0 ||
            strcmp(rec->detail, j->step->name) != 0)
            continue;
        if (strstr(rec->values, "\nrevision="))
            ret->revision =
                strtoull(strstr(rec->values, "\nrevision=") + strlen("\nrevision="), NULL, 10);
        if (strcmp(rec->method, "ExpireStep") == 0) {
            ret->timeouts++;
            continue;
        }
        if (strcmp(rec->method, "CancelStep") == 0) {
            ret->cancellations++;
            continue;
        }
        ret->count++;
        ret->approved_index = strcmp(rec->method, "ApproveStep") == 0 ? rec->index : 0;
        ret->by = jm_text_hash(rec->name);
    }
    w->no_memory = w->no_memory || rc == -ENOMEM;
    return rc >= 0;
}

/* Returns the entry at which @j or its items first could run, or 0 if there was none. */
static uint64_t start_index(const struct jm_job *j) {
    for (size_t i = 0; i < j->versions_count; i++)
        if (j->versions[i].state == JM_STATE(RUNNING) ||
            j->versions[i].state == JM_STATE(COMPLETED))
            return j->versions[i].index;
    return 0;
}

/* Checks that the decision @t on @approval was not made by a starter of the run of @j, and that @j
 * is the work that was reviewed. */
static void check_second_person(struct world *w, const struct jm_job *approval,
                                const struct jm_job *j, const struct trail *t) {
    const struct job_model *m = w->checker.model->jobs;
    const struct jm_run *reviewed = approval->run;
    const struct jm_step *was = reviewed->steps;

    sim_count(w, SIM_STAT_STEPS_AFTER_SECOND_PERSON);
    for (const struct jm_run *x = j->run; x;
         x = x->rerun_of ? job_model_find(m, x->rerun_of)->run : NULL) {
        if (x->author.name == t->by || x->author.id == approval->decision.person)
            sim_fail(w, "step %" PRIu64 " has started on the approval of its author", j->seq);
        if (x->is_manual && (x->starter.id == 0 || x->starter.name == t->by ||
                             x->starter.id == approval->decision.person))
            sim_fail(w, "step %" PRIu64 " has started without a second person", j->seq);
    }
    while (was < reviewed->steps + reviewed->count && strcmp(was->name, j->step->name) != 0)
        was++;
    if (approval->decision.person == 0 || was == reviewed->steps + reviewed->count ||
        was->job_hash != j->step->job_hash || t->revision != j->run->revision ||
        reviewed->params_hash != j->run->params_hash)
        sim_fail(w, "step %" PRIu64 " is other work than the second person approved", j->seq);
    for (size_t i = 0; i < reviewed->count; i++) {
        const struct jm_job *up = job_model_find(m, reviewed->steps[i].seq);
        bool is_kept = up->skipped != 0;

        for (size_t k = 0; k < j->run->count; k++)
            is_kept = is_kept || j->run->steps[k].seq == up->seq;
        if (approval->step->after >> i & 1 &&
            (!is_kept || up->ended_index == 0 || up->ended_index > t->approved_index))
            sim_fail(w, "step %" PRIu64 " has other results than the second person saw", j->seq);
    }
}

/* Returns true if step @k of @run lists step @i, which is an approval, and an ordinary step. */
static bool lists_both(const struct jm_run *run, size_t k, size_t i) {
    for (size_t n = 0; run->steps[k].after >> i & 1 && n < k; n++)
        if (run->steps[k].after >> n & 1 && run->steps[n].spec.approval_ms == 0)
            return true;
    return false;
}

/* Checks the steps of @run that need step @i to have completed, directly or indirectly. */
static void check_downstream(struct world *w, const struct jm_run *run, size_t i,
                             const struct trail *t) {
    const struct jm_job *approval = job_model_find(w->checker.model->jobs, run->steps[i].seq);
    uint32_t needed = 1U << i;

    for (size_t k = i + 1; k < run->count; k++) {
        const struct jm_job *j = job_model_find(w->checker.model->jobs, run->steps[k].seq);
        const bool needs = run->steps[k].when == 0 ? run->steps[k].after & needed
                                                   : run->own_approvals && lists_both(run, k, i);

        if (!needs || (j->run != run && !run->own_approvals))
            continue;
        needed |= 1U << k;
        if (j->run != run || start_index(j) == 0)
            continue;
        if (run->own_approvals && approval->run != run)
            sim_fail(w, "step %" PRIu64 " has started on the approval of another run", j->seq);
        if (approval->decision.while_stopped && !approval->decision.reject)
            sim_fail(w, "step %" PRIu64 " was approved in a paused or deleted workflow", j->seq);
        sim_count(w, SIM_STAT_STEPS_AFTER_APPROVAL);
        if (t->count != 1 || t->approved_index == 0 || t->approved_index > start_index(j))
            sim_fail(w, "step %" PRIu64 " has started, but its approval has %u audit records",
                     j->seq, t->count);
        if (run->steps[i].spec.second_person)
            check_second_person(w, approval, j, t);
    }
}

void checker_approvals(struct world *w, struct sim_node *n, const struct jm_run *run) {
    for (size_t i = 0; i < run->count && !w->failed; i++) {
        const struct jm_job *j = job_model_find(w->checker.model->jobs, run->steps[i].seq);
        const unsigned has_expired =
            j->failure_reason == CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_APPROVAL_TIMEOUT;
        struct trail t = {0};

        if (j->spec.approval_ms == 0 || !read_trail(w, replica_fsm(n->replica), j, &t))
            continue;
        check_downstream(w, run, i, &t);
        if (t.count != (j->decision.index != 0) || t.by != j->decision.by)
            sim_fail(w,
                     "the decision on step %" PRIu64 " has %u audit records, or the wrong caller",
                     j->seq, t.count);
        /* A run with is_manual is known to have been created at a level that audits timeouts. */
        if (t.timeouts > has_expired || (j->run->is_manual && t.timeouts != has_expired))
            sim_fail(w, "the timeout of step %" PRIu64 " has %u audit records", j->seq, t.timeouts);
        if (t.cancellations > (j->state == JM_STATE(CANCELLED) && j->decision.index == 0))
            sim_fail(w, "step %" PRIu64 " has %u audit records of a cancellation", j->seq,
                     t.cancellations);
    }
}
