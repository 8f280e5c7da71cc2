/* Schedule model: the revisions of a schedule. See schedule_model.h. */
#include "sim/checkers/checker_model.h"
#include "sim/models/schedule_model.h"
#include "core/fsm/schedules/schedules.h"

#include <string.h>

#define REVISIONS_LEVEL 5

uint64_t model_definition_hash(struct world *w, ProtobufCBinaryData spec, ProtobufCBinaryData job) {
    Chronos__V1__ScheduleSpec *x =
        chronos__v1__schedule_spec__unpack(arena_pb(&w->arena), spec.len, spec.data);
    uint8_t *bytes = arena_alloc(&w->arena, spec.len + 1);

    if (!x || !bytes) {
        w->no_memory = true;
        return 0;
    }
    x->source = (char *) (uintptr_t) "";
    x->n_after = 0;
    return 31 * job_model_hash(bytes, chronos__v1__schedule_spec__pack(x, bytes)) +
           job_model_hash(job.data, job.len);
}

void model_revise(struct schedule_model *m, struct model_schedule *s, uint64_t hash,
                  bool has_other_upstreams) {
    s->revised = true;
    if (s->revision == 0 || m->job_model->level >= REVISIONS_LEVEL) {
        if (s->revision > 0 && !has_other_upstreams &&
            s->revisions[s->revision % MODEL_REVISIONS].hash == hash)
            return;
        s->revision++;
    }
    s->author = jm_caller(m->job_model);
    if (m->job_model->level < JM_OWN_RUN_LEVEL)
        s->author.id = 0;
    s->revisions[s->revision % MODEL_REVISIONS] = (struct model_revision){hash, m->now_ms};
}

uint64_t model_run_revision(const struct schedule_model *m, const struct model_schedule *s) {
    return m->job_model->level >= REVISIONS_LEVEL ? s->revision : 0;
}

void checker_revisions(struct schedule_model *m, struct sim_node *n, struct model_schedule *s) {
    struct fsm *f = replica_fsm(n->replica);
    struct world *w = m->world;

    s->revised = false;
    for (uint64_t age = 0; age <= MODEL_REVISIONS && age < s->revision && !w->failed; age++) {
        const uint64_t number = s->revision - age;
        const struct model_revision *x = &s->revisions[number % MODEL_REVISIONS];
        Chronos__Internal__V1__ScheduleRecord *rec = NULL;
        bool agrees;
        int rc;

        arena_clear(&w->arena);
        rc = age == 0 ? fsm_read_schedule(f, s->seq, &w->arena, &rec)
                      : fsm_read_revision(f, s->seq, number, &w->arena, &rec);
        if (age == MODEL_REVISIONS && rc == FSM_READ_NOT_FOUND)
            return;
        if (atlas_answers_loss(n, rc))
            return;
        agrees = rc == 0 && age < MODEL_REVISIONS && rec->updated_at_ms == x->at_ms &&
                 (age > 0 || rec->earlier_revisions + 1 == number) &&
                 model_definition_hash(w, rec->spec, rec->job) == x->hash;
        if (!agrees && !w->no_memory)
            sim_fail(w, "node %u: schedule %s: revision %llu of %llu differs from the model",
                     n->slot + 1, s->name, (unsigned long long) number,
                     (unsigned long long) s->revision);
    }
}

/* ---- the waiting runs that get the new revision (J5) ----------------------------------------- */

#define REISSUED_MAX 100

static bool is_waiting_tick(const struct model_job *j, const struct jm_job *job) {
    return j && !j->many && !job->run && !job->awaits_overlap && !job->spec.is_entry &&
           job->state == CHRONOS__V1__JOB_STATE__JOB_STATE_PENDING && job->attempt == 0 &&
           j->trigger == 0 && j->reason != TICK_REASON(TRIGGER) && j->reason != TICK_REASON(BOOT);
}

static bool has_same_workers(const struct jm_wants *a, const struct jm_wants *b) {
    return strcmp(a->task, b->task) == 0 && strcmp(a->host, b->host) == 0 &&
           strcmp(a->require, b->require) == 0;
}

void model_reissue(struct schedule_model *m, struct model_schedule *s) {
    const size_t count = MIN(s->open_count, (size_t) REISSUED_MAX);
    uint64_t open[REISSUED_MAX];
    struct jm_spec spec;

    if (m->level < MODEL_REISSUE_LEVEL || count == 0 || s->graph.count > 0 || s->on_each ||
        s->params_required || s->boot_worker != 0 || m->world->no_memory)
        return;
    spec = jm_spec_read(model_job_spec(m, s));
    memcpy(open, s->open, count * sizeof(open[0]));
    for (size_t i = 0; i < count && !spec.is_entry && !m->world->no_memory; i++) {
        const struct model_job *j = u64map_get(&m->jobs, open[i]);
        const struct jm_job *job = job_model_find(m->job_model, open[i]);
        struct model_line *line = model_line_of_run(s, open[i]);
        uint64_t seq;

        if (!is_waiting_tick(j, job) || jm_is_followed(m->job_model, job) ||
            (!j->requested && (j->generation != s->generation || model_paused(m, s, m->now_ms))) ||
            (job->queue_hash == s->queue_hash && has_same_workers(&job->spec.wants, &spec.wants)))
            continue;
        m->reissuing = true;
        seq = model_create_again(m, s, j);
        jm_supersede_run(m->job_model, open[i]);
        m->reissuing = false;
        if (line) {
            line->job_seq = seq;
            line->news = true;
        }
        sim_count(m->world, SIM_STAT_RUNS_REISSUED);
    }
}
