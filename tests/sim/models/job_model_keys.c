/* The model of idempotency keys (docs/guarantees.md, "Idempotency keys"). */
#include "sim/models/job_model.h"

#include <stdio.h>
#include <stdlib.h>

#define DAY_MS (24LL * 3600 * 1000)
#define NO_POSITION (-1L)
#define BATCH_ANY_SCOPE_LEVEL 10 /* in_any_scope also applies to the keys of a batch */

bool jm_caller_is_scoped(const struct job_model *m) {
    return m->level >= JM_ADMISSION_LEVEL && m->command->caller && m->command->caller->scoped;
}

bool jm_key_is_automatic(const struct job_model *m, const char *key) {
    return m->level >= FSM_TASKS_LEVEL && strncmp(key, "~auto:", strlen("~auto:")) == 0;
}

/* Returns the position in its batch of the job that has the key @use, or NO_POSITION. */
static long position_of(const struct job_model *m, const struct jm_key_use *use) {
    bool automatic = jm_key_is_automatic(m, use->key);
    const char *last = strrchr(use->key, automatic ? '/' : '-');
    long position = last ? strtol(last + 1, NULL, 10) : NO_POSITION;
    char text[24];

    (void) snprintf(text, sizeof(text), "%ld", position);
    if (m->level < JM_KEYS_LEVEL || use->of_schedule || !last || position < 0 || position > 999 ||
        strcmp(last + 1, text) != 0)
        return NO_POSITION;
    return automatic || (strncmp(use->key, "batch-", 6) == 0 && last - use->key == 6 + 32)
               ? position
               : NO_POSITION;
}

static uint64_t name_of(const struct jm_key_use *use, bool scoped, bool of_batch) {
    size_t len = strlen(use->key);
    uint64_t parts[] = {0, of_batch, scoped ? jm_text_hash(use->scope) : 0,
                        scoped ? 1U + use->of_schedule : 0};

    while (of_batch && use->key[len - 1] >= '0' && use->key[len - 1] <= '9')
        len--;
    parts[0] = job_model_hash(use->key, len);
    return job_model_hash(parts, sizeof(parts));
}

static uint64_t request_of(const struct jm_key_use *use) {
    return job_model_hash(use->request.data, use->request.len);
}

static bool is_expired(const struct job_model *m, const struct jm_key *k) {
    int64_t age_ms = m->now_ms - k->created_ms;

    if (k->listed)
        return age_ms >= DAY_MS || (k->displaced_ms != 0 &&
                                    m->now_ms - k->displaced_ms >= m->key_rules.automatic_keep_ms);
    return age_ms >= DAY_MS ||
           (m->level >= JM_KEYS_LEVEL && k->automatic && age_ms >= m->key_rules.automatic_keep_ms &&
            m->automatic_keys_made - k->number >= m->key_rules.automatic_newest);
}

static void drop(struct job_model *m, struct jm_key *k) {
    *(k->prev ? &k->prev->next : &m->keys_first) = k->next;
    *(k->next ? &k->next->prev : &m->keys_last) = k->prev;
    m->keys_count[k->automatic]--;
    (void) u64map_del(&m->keys, k->name_hash);
    for (struct jm_key *next; k; k = next) {
        next = k->sibling;
        free(k);
    }
}

void jm_free_keys(struct job_model *m) {
    while (m->keys_first)
        drop(m, m->keys_first);
    u64map_done(&m->keys);
}

static struct jm_key *get(struct job_model *m, uint64_t name) {
    struct jm_key *k = u64map_get(&m->keys, name);

    if (!k || !is_expired(m, k))
        return k;
    m->stats[SIM_STAT_AUTOMATIC_KEYS_EXPIRED] += m->now_ms - k->created_ms < DAY_MS;
    drop(m, k);
    return NULL;
}

static const struct jm_key *find_single(struct job_model *m, const struct jm_key_use *use) {
    const struct jm_key *global = get(m, name_of(use, false, false)), *own;

    if (!jm_caller_is_scoped(m) && (global || !use->in_any_scope))
        return global;
    own = get(m, name_of(use, true, false));
    if (!jm_caller_is_scoped(m))
        return own && own->request_hash == request_of(use) ? own : NULL;
    /* A request that is repeated across the upgrade must find its first result (ADR-0049). */
    return !own && global && global->request_hash == request_of(use) ? global : own;
}

static const struct jm_key *find_in_batch(struct job_model *m, const struct jm_key_use *use,
                                          bool scoped) {
    const struct jm_key *k = get(m, name_of(use, scoped, true));
    long position = position_of(m, use);

    while (k && k->position != position)
        k = k->sibling;
    return k;
}

static const struct jm_key *find(struct job_model *m, const struct jm_key_use *use) {
    const struct jm_key *k = find_single(m, use);

    if (position_of(m, use) == NO_POSITION || (k && k->before_upgrade))
        return k;
    k = find_in_batch(m, use, jm_caller_is_scoped(m));
    if (!k && use->in_any_scope && m->level >= BATCH_ANY_SCOPE_LEVEL) {
        k = find_in_batch(m, use, !jm_caller_is_scoped(m));
        k = k && k->request_hash == request_of(use) ? k : NULL;
    }
    m->stats[SIM_STAT_BATCH_KEYS_FOUND] += k != NULL;
    return k;
}

static bool is_full(const struct job_model *m, bool automatic) {
    if (m->level >= FSM_KEY_PAGES_LEVEL) /* J170: no key displaces another */
        return false;
    if (m->level < JM_KEYS_LEVEL)
        return m->keys_count[0] + m->keys_count[1] >= m->key_rules.idempotency_max;
    if (m->rules.max_keys <= 0)
        return m->keys_count[automatic] >= m->key_rules.idempotency_max;
    return m->keys_count[automatic] >= (size_t) m->rules.max_keys &&
           (!automatic || m->keys_count[automatic] >= m->key_rules.idempotency_max);
}

/* J80: from level 5 on, a key displaces only keys of its own kind. */
static void make_space(struct job_model *m, bool automatic) {
    for (struct jm_key *k = m->keys_first, *next; k && is_full(m, automatic); k = next) {
        next = k->next;
        if (m->level >= JM_KEYS_LEVEL && k->automatic != automatic)
            continue;
        m->stats[SIM_STAT_KEYS_DISPLACED] += !is_expired(m, k);
        drop(m, k);
    }
}

struct jm_result jm_key_check(struct job_model *m, const struct jm_key_use *use) {
    const struct jm_key *k = use->key[0] ? find(m, use) : NULL;
    bool same;

    if (!k && use->key[0] && m->level < JM_KEYS_LEVEL)
        make_space(m, false); /* even if the request is then rejected */
    if (!k)
        return (struct jm_result){.code = FSM_OK};
    m->stats[SIM_STAT_KEYS_BEYOND_OLD_LIMIT] +=
        k->listed && m->keys_count[k->automatic] > m->key_rules.idempotency_max;
    same = k->request_hash == request_of(use) && (k->schedule_seq != 0) == use->of_schedule;
    return (struct jm_result){.code = same ? FSM_EXISTING : FSM_KEY_CONFLICT,
                              .seq = k->seq,
                              .more = k->more,
                              .schedule_seq = k->schedule_seq};
}

/* Numbers the new automatic key @k, which starts the last period of an older one. */
static void number_listed(struct job_model *m, struct jm_key *k) {
    k->number = ++m->listed_keys_made;
    if (k->number <= m->key_rules.automatic_newest)
        return;
    for (struct jm_key *x = m->keys_last; x && x->listed; x = x->prev) {
        if (!x->automatic || x->number + m->key_rules.automatic_newest > k->number)
            continue;
        if (x->displaced_ms == 0)
            x->displaced_ms = m->now_ms;
        break;
    }
}

void jm_key_keep(struct job_model *m, const struct jm_key_use *use, const struct jm_result *r) {
    long position = position_of(m, use);
    uint64_t name = name_of(use, jm_caller_is_scoped(m), position != NO_POSITION);
    struct jm_key *k, *batch;

    if (!use->key[0])
        return;
    if (use->of_schedule || r->code == FSM_EXISTING)
        m->next_seq++; /* a key that creates no job of its own uses up a job number */
    m->stats[SIM_STAT_SCOPED_KEYS] += jm_caller_is_scoped(m);
    batch = get(m, name);
    k = malloc(sizeof(*k));
    if (!k || (!batch && u64map_put(&m->keys, name, k) < 0)) {
        free(k);
        m->no_memory = true;
        return;
    }
    *k = (struct jm_key){.name_hash = name,
                         .request_hash = request_of(use),
                         .seq = r->seq,
                         .more = r->more,
                         .schedule_seq = r->schedule_seq,
                         .position = position,
                         .automatic = jm_key_is_automatic(m, use->key) &&
                                      (!use->of_schedule || m->level >= JM_KEYS_LEVEL),
                         .listed = m->level >= FSM_KEY_PAGES_LEVEL,
                         .before_upgrade = m->level < JM_KEYS_LEVEL,
                         .created_ms = m->now_ms};
    if (batch) {
        k->sibling = batch->sibling;
        batch->sibling = k;
        return;
    }
    make_space(m, k->automatic);
    if (k->automatic && k->listed)
        number_listed(m, k);
    else if (k->automatic && !k->before_upgrade)
        k->number = ++m->automatic_keys_made;
    k->prev = m->keys_last;
    *(m->keys_last ? &m->keys_last->next : &m->keys_first) = k;
    m->keys_last = k;
    m->keys_count[k->automatic]++;
}
