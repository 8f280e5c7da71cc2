/* The model of join tokens, which admit a number of machines of one kind until they expire. */
#include "sim/models/job_model.h"

#include <string.h>

static struct jm_join_token *find(struct job_model *m, ProtobufCBinaryData hash) {
    for (size_t i = 0; i < m->joins_count; i++)
        if (m->joins[i].hash == job_model_hash(hash.data, hash.len))
            return &m->joins[i];
    return NULL;
}

static bool has_expired(const struct job_model *m, const struct jm_join_token *t) {
    return m->now_ms - m->steps_ms >= t->ends_ms;
}

/* Drops the oldest token that can no longer be used. Returns false if there is none. */
static bool make_room(struct job_model *m) {
    for (struct jm_join_token *t = m->joins; t < m->joins + m->joins_count; t++)
        if (has_expired(m, t) || t->joined_count == t->uses) {
            m->joins_count--;
            memmove(t, t + 1, (size_t) (m->joins + m->joins_count - t) * sizeof(*t));
            return true;
        }
    return false;
}

int jm_put_join_token(struct job_model *m, const Chronos__Internal__V1__PutJoinToken *x) {
    ASSERT(x->uses <= JM_JOIN_USES_MAX);
    if (x->uses == 0 || x->ttl_ms <= 0)
        return FSM_REFUSED;
    if (find(m, x->hash))
        return FSM_OK;
    if (m->joins_count == ARRAY_LEN(m->joins) && !make_room(m))
        return FSM_REFUSED;
    m->joins[m->joins_count++] =
        (struct jm_join_token){.hash = job_model_hash(x->hash.data, x->hash.len),
                               .kind = x->kind,
                               .uses = x->uses,
                               .ends_ms = m->now_ms - m->steps_ms + x->ttl_ms};
    return FSM_OK;
}

/* An id is taken if a node has had it, or if a remembered token has assigned it. */
static uint64_t next_node_id(const struct job_model *m) {
    uint64_t last = 0;

    for (size_t i = 0; i < m->nodes_count; i++)
        last = MAX(last, m->nodes[i].id);
    for (size_t i = 0; i < m->joins_count; i++)
        for (size_t k = 0; k < m->joins[i].joined_count; k++)
            last = MAX(last, m->joins[i].joined[k].node_id);
    return last + 1;
}

struct jm_result jm_use_join_token(struct job_model *m,
                                   const Chronos__Internal__V1__UseJoinToken *x) {
    uint64_t key = job_model_hash(x->key.data, x->key.len), node_id = 0;
    struct jm_join_token *t = find(m, x->hash);

    if (!t)
        return (struct jm_result){.code = FSM_NOT_FOUND};
    if (has_expired(m, t) || t->kind != x->kind)
        return (struct jm_result){.code = FSM_REFUSED};
    for (size_t i = 0; i < t->joined_count; i++)
        if (t->joined[i].key == key) /* the same machine asks again */
            return (struct jm_result){.node_id = t->joined[i].node_id};
    if (t->joined_count == t->uses)
        return (struct jm_result){.code = FSM_REFUSED};
    if (x->kind == FSM_JOIN_NODE)
        node_id = x->node_id != 0 ? x->node_id : next_node_id(m);
    t->joined[t->joined_count].key = key;
    t->joined[t->joined_count++].node_id = node_id;
    m->stats[SIM_STAT_JOINS_ADMITTED]++;
    return (struct jm_result){.node_id = node_id};
}
