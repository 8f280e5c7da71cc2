/* Job model: the circuit breaker (docs/guide/circuit-breaker.md). See job_model.h.
 *
 * The worlds use few keys, so the model omits the limit on the number of circuits. */
#include "sim/models/job_model.h"

/* Returns the circuit of @j, or NULL if its queue has no breaker. */
static struct jm_circuit *circuit_of(const struct job_model *m, const struct jm_job *j) {
    struct jm_queue *q = (struct jm_queue *) (uintptr_t) jm_find_queue(m, j->queue_hash);
    struct jm_circuit *c;

    if (!q || q->breaker_failures == 0)
        return NULL;
    for (c = q->circuits; c->used && c->key_hash != j->spec.place.key_hash; c++)
        ASSERT(c + 1 < q->circuits + ARRAY_LEN(q->circuits));
    c->used = true;
    c->key_hash = j->spec.place.key_hash;
    return c;
}

static bool is_probe(const struct jm_circuit *c, const struct jm_job *j) {
    return c->opened_index != 0 && j->state == JM_STATE(RUNNING) && j->token > c->opened_index;
}

bool jm_circuit_open(const struct job_model *m, const struct jm_job *j) {
    const struct jm_circuit *c = circuit_of(m, j);

    return c && c->opened_index != 0;
}

bool jm_circuit_probing(const struct job_model *m, const struct jm_job *j) {
    const struct jm_circuit *c = circuit_of(m, j);

    for (const struct jm_job *o = m->live; c && o; o = o->live_next)
        if (o->queue_hash == j->queue_hash && o->spec.place.key_hash == c->key_hash &&
            is_probe(c, o))
            return true;
    return false;
}

bool jm_circuit_holds(const struct job_model *m, const struct jm_job *j, int64_t now_ms) {
    return jm_circuit_open(m, j) &&
           (jm_circuit_probing(m, j) || now_ms - m->steps_ms < circuit_of(m, j)->probe_ms);
}

uint64_t jm_circuit_key(uint64_t queue_hash, uint64_t key_hash) {
    const uint64_t parts[] = {queue_hash, key_hash};

    return job_model_hash(parts, sizeof(parts));
}

static void notify(struct job_model *m, const struct jm_job *j, unsigned event) {
    const struct jm_rule rule = jm_rule_for(m, (struct jm_rule){0}, j->queue_hash);

    jm_notify(m, &rule, event, jm_circuit_key(j->queue_hash, j->spec.place.key_hash));
}

void jm_circuit_note(struct job_model *m, struct jm_job *j, bool failed) {
    const struct jm_queue *q = jm_find_queue(m, j->queue_hash);
    struct jm_circuit *c = circuit_of(m, j);
    int64_t now_ms = m->now_ms - m->steps_ms;

    if (!c || (c->opened_index != 0 && !is_probe(c, j)))
        return;
    if (!failed) {
        if (c->opened_index != 0) {
            notify(m, j, JM_EVENT(FIXED));
            m->stats[SIM_STAT_CIRCUITS_CLOSED]++;
        }
        c->failures = c->opened_index = 0;
        return;
    }
    c->probe_ms = now_ms + q->breaker_cooldown_ms;
    if (c->opened_index != 0) {
        j->line_ms = MAX(j->line_ms, now_ms);
        m->stats[SIM_STAT_PROBES_FAILED]++;
    } else if (++c->failures >= q->breaker_failures) {
        c->opened_index = m->index;
        notify(m, j, JM_EVENT(BROKEN));
    }
}
