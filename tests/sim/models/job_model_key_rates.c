/* The model of the rate for each limit key (docs/guide/queues.md, "A rate for each key").
 *
 * It keeps one list of the starts of all keys, and examines all of them for each decision. */
#include "sim/models/job_model.h"

#include "base/array.h"

#define PREFETCH_WAIT_MS 1000

static bool is_of(const struct jm_key_start *s, uint64_t queue_hash, uint64_t key_hash) {
    return s->queue_hash == queue_hash && s->key_hash == key_hash;
}

/* Returns the last time at which @s counts. */
static int64_t end_ms(const struct job_model *m, const struct jm_key_start *s) {
    return s->at_ms + m->steps_ms + jm_find_queue(m, s->queue_hash)->key_rate_ms;
}

/* Returns the key's latest start before the time @end_ms, or NULL. */
static struct jm_key_start *last_before(const struct job_model *m, uint64_t queue_hash,
                                        uint64_t key_hash, int64_t end_ms) {
    struct jm_key_start *last = NULL;

    for (size_t i = 0; i < m->key_starts_count; i++) {
        struct jm_key_start *s = &m->key_starts[i];

        if (is_of(s, queue_hash, key_hash) && s->at_ms < end_ms &&
            (!last || s->at_ms >= last->at_ms))
            last = s;
    }
    return last;
}

static struct jm_key_start *last_start(const struct job_model *m, uint64_t queue_hash,
                                       uint64_t key_hash) {
    return last_before(m, queue_hash, key_hash, INT64_MAX);
}

/* Returns the last start of the key that expires first, or NULL. *ret_keys counts the keys. */
static const struct jm_key_start *first_to_expire(const struct job_model *m, size_t *ret_keys) {
    const struct jm_key_start *first = NULL;

    *ret_keys = 0;
    for (size_t i = 0; i < m->key_starts_count; i++) {
        const struct jm_key_start *s = &m->key_starts[i];

        if (s != last_start(m, s->queue_hash, s->key_hash))
            continue;
        ++*ret_keys;
        if (!first || end_ms(m, s) < end_ms(m, first) ||
            (end_ms(m, s) == end_ms(m, first) && s->seq < first->seq))
            first = s;
    }
    return first;
}

static bool is_table_full(const struct job_model *m, int64_t now_ms) {
    size_t keys;
    const struct jm_key_start *first = first_to_expire(m, &keys);

    return first && keys == m->key_rules.rate_keys_max && end_ms(m, first) >= now_ms;
}

/* Returns the queue of @j if it limits the rate of the job's key, or else NULL. */
static const struct jm_queue *limiting_queue(const struct job_model *m, const struct jm_job *j) {
    const struct jm_queue *q = jm_find_queue(m, j->queue_hash);

    return q && q->key_rate_starts > 0 && j->spec.place.key_hash != 0 ? q : NULL;
}

/* J20: no period has more starts of one key than the rate allows. */
bool jm_key_rate_holds(const struct job_model *m, const struct jm_job *j, int64_t now_ms) {
    const struct jm_queue *q = limiting_queue(m, j);
    uint32_t starts = 0;

    if (!q)
        return false;
    if (!last_start(m, j->queue_hash, j->spec.place.key_hash))
        return is_table_full(m, now_ms);
    for (size_t i = 0; i < m->key_starts_count; i++)
        starts += is_of(&m->key_starts[i], j->queue_hash, j->spec.place.key_hash) &&
                  end_ms(m, &m->key_starts[i]) >= now_ms;
    return starts >= q->key_rate_starts;
}

static void drop_expired(struct job_model *m, uint64_t queue_hash, uint64_t key_hash) {
    size_t kept = 0;

    for (size_t i = 0; i < m->key_starts_count; i++)
        if (!is_of(&m->key_starts[i], queue_hash, key_hash) ||
            end_ms(m, &m->key_starts[i]) >= m->now_ms)
            m->key_starts[kept++] = m->key_starts[i];
    m->key_starts_count = kept;
}

/* Records @start. The earlier starts in its slot count for as long as it does. */
static void add_start(struct job_model *m, const struct jm_queue *q, struct jm_key_start start) {
    const int64_t slot_ms = (q->key_rate_ms + 30) / 31, slot = start.at_ms / slot_ms;
    const struct jm_key_start *last =
        last_before(m, start.queue_hash, start.key_hash,
                    m->level >= JM_OPTIONS_LEVEL ? (slot + 1) * slot_ms : INT64_MAX);
    const int64_t last_ms = last && last->at_ms / slot_ms >= slot ? last->at_ms : INT64_MIN;

    start.at_ms = MAX(start.at_ms, last_ms);
    for (size_t i = 0; i < m->key_starts_count; i++) {
        struct jm_key_start *s = &m->key_starts[i];

        if (!is_of(s, start.queue_hash, start.key_hash))
            continue;
        s->seq = start.seq;
        if (s->at_ms == last_ms)
            s->at_ms = start.at_ms;
    }
    if (ARRAY_RESERVE(m->key_starts, m->key_starts_cap, m->key_starts_count + 1) < 0)
        m->no_memory = true;
    else
        m->key_starts[m->key_starts_count++] = start;
}

void jm_key_rate_began(struct job_model *m, struct jm_job *j, bool is_prefetched) {
    const struct jm_queue *q = limiting_queue(m, j);
    const struct jm_key_start start = {.queue_hash = j->queue_hash,
                                       .key_hash = j->spec.place.key_hash,
                                       .seq = j->seq,
                                       .at_ms = m->now_ms - m->steps_ms +
                                                (is_prefetched ? PREFETCH_WAIT_MS : 0)};

    j->late_start_ms = q && is_prefetched ? start.at_ms : 0;
    for (int i = 0; i < 2; i++) { /* any start forgets two idle keys */
        size_t keys;
        const struct jm_key_start *first = first_to_expire(m, &keys);

        if (first && end_ms(m, first) < m->now_ms)
            drop_expired(m, first->queue_hash, first->key_hash);
    }
    if (!q)
        return;
    drop_expired(m, start.queue_hash, start.key_hash);
    add_start(m, q, start);
    m->stats[SIM_STAT_KEY_RATES_PREFETCHED] += is_prefetched;
    m->stats[SIM_STAT_KEY_RATES_REACHED] += jm_key_rate_holds(m, j, m->now_ms);
    m->stats[SIM_STAT_KEY_RATES_FULL] += is_table_full(m, m->now_ms);
}

/* If a prefetched attempt ends early, its start counts from that end. If it has not started, its
 * start does not count. */
void jm_key_rate_ended(struct job_model *m, struct jm_job *j, bool has_started) {
    const struct jm_queue *q = limiting_queue(m, j);
    const int64_t now_ms = m->now_ms - m->steps_ms, late_ms = j->late_start_ms;
    struct jm_key_start *own = NULL, moved;

    j->late_start_ms = 0;
    if (!q || late_ms == 0 || late_ms + (has_started ? 0 : q->key_rate_ms) <= now_ms)
        return;
    for (size_t i = 0; i < m->key_starts_count; i++) {
        struct jm_key_start *s = &m->key_starts[i];

        if (is_of(s, j->queue_hash, j->spec.place.key_hash) && s->at_ms >= late_ms &&
            (!own || s->at_ms < own->at_ms))
            own = s;
    }
    if (!own)
        return;
    moved = *own;
    moved.at_ms = now_ms;
    *own = m->key_starts[--m->key_starts_count];
    drop_expired(m, moved.queue_hash, moved.key_hash);
    if (has_started)
        add_start(m, q, moved);
}
