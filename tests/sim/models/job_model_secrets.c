/* The model of secrets and their data keys (docs/guide/secrets.md).
 *
 * The simulated cipher leaves a value readable after its tag, so the model can follow the values.
 * It finds the users of a secret or a key by examining all schedules and notifiers. */
#include "sim/models/job_model.h"

#include "base/codec.h"
#include "base/env.h"
#include "core/fsm/secrets/secrets.h"
#include "sim/models/schedule_model.h"

#include <stdio.h>
#include <string.h>

#define VALUE_OFFSET (FSM_SEALED_ID_BYTES + ENV_SEAL_BYTES)

const char *const jm_secret_names[JM_SECRETS] = {"db", "api", "tls"};

/* Returns JM_SECRETS if @name is not one of the secrets. */
static unsigned number_of(const char *name) {
    unsigned i = 0;

    while (i < JM_SECRETS && strcmp(jm_secret_names[i], name) != 0)
        i++;
    return i;
}

static uint64_t value_of(ProtobufCBinaryData sealed) {
    ASSERT(sealed.len > VALUE_OFFSET);
    return job_model_hash(sealed.data + VALUE_OFFSET, sealed.len - VALUE_OFFSET);
}

uint64_t jm_key_id_of(ProtobufCBinaryData sealed) {
    return sealed.len > 0 ? get_be64(sealed.data) : 0;
}

static bool has_key(const struct job_model *m, uint64_t id) {
    for (size_t i = 0; i < m->data_keys_count; i++)
        if (m->data_keys[i] == id)
            return true;
    return false;
}

bool jm_can_store(const struct job_model *m, ProtobufCBinaryData sealed) {
    return sealed.len == 0 || has_key(m, jm_key_id_of(sealed));
}

/* ---- uses ------------------------------------------------------------------------------------ */

unsigned jm_secrets_of(const Chronos__V1__JobSpec *s) {
    const Chronos__V1__Http *http =
        s->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_HTTP ? s->http : NULL;
    unsigned used = http && http->sign_with[0] ? 1U << number_of(http->sign_with) : 0;

    for (size_t i = 0; i < s->n_secrets; i++)
        used |= 1U << number_of(s->secrets[i]->value);
    for (size_t i = 0; i < s->n_secret_files; i++)
        used |= 1U << number_of(s->secret_files[i]->value);
    for (size_t i = 0; http && i < http->n_secret_headers; i++)
        used |= 1U << number_of(http->secret_headers[i]->value);
    return used;
}

/* Returns true if one of the space-separated @queues covers the name with the hash @queue_hash. */
static bool lists(const char *queues, uint64_t queue_hash) {
    char copy[JM_SECRET_QUEUES_BYTES], *save = NULL;

    (void) snprintf(copy, sizeof(copy), "%s", queues);
    for (char *q = strtok_r(copy, " ", &save); q; q = strtok_r(NULL, " ", &save))
        if (jm_text_hash(q) == queue_hash ||
            (strcmp(q, JM_DEFAULT_PATTERN) == 0 && jm_text_hash("default") == queue_hash))
            return true;
    return false;
}

static bool allows(const char *queues, uint64_t queue_hash) {
    return strcmp(queues, "*") == 0 || lists(queues, queue_hash);
}

bool jm_secrets_allow(struct job_model *m, unsigned used, uint64_t queue_hash) {
    for (unsigned i = 0; i <= JM_SECRETS; i++) {
        if (used >> i & 1 && (i == JM_SECRETS || !allows(m->secrets[i].queues, queue_hash))) {
            m->stats[SIM_STAT_SECRETS_MISSING]++;
            return false;
        }
    }
    return true;
}

/* Returns the first schedule that could not use the secret if it had @queues, or 0. */
static uint64_t find_dependent(const struct job_model *m, unsigned number, const char *queues) {
    for (const struct model_schedule *s = m->schedules ? m->schedules->first : NULL; s;
         s = s->next) {
        const ProtobufCBinaryData job = {.data = s->job->data, .len = s->job->len};

        if (jm_spec_read(job).wants.secrets >> number & 1 && !allows(queues, s->queue_hash))
            return s->seq;
        for (const struct jm_step *x = s->graph.steps; x < s->graph.steps + s->graph.count; x++)
            if (x->spec.wants.secrets >> number & 1 && !allows(queues, x->queue_hash))
                return s->seq;
    }
    return 0;
}

/* ---- commands -------------------------------------------------------------------------------- */

static bool is_within(const char *queues, const char *scope) {
    char copy[JM_SECRET_QUEUES_BYTES], *save = NULL;

    (void) snprintf(copy, sizeof(copy), "%s", queues);
    for (char *q = strtok_r(copy, " ", &save); q && scope[0]; q = strtok_r(NULL, " ", &save))
        if (!lists(scope, jm_text_hash(q)))
            return false;
    return true;
}

static void replace_value(struct job_model *m, struct jm_secret *s, uint64_t value) {
    if (s->value != 0 && s->value != value &&
        u64map_put(&m->replaced_values, s->value, (void *) (uintptr_t) m->index) < 0)
        m->no_memory = true;
    (void) u64map_del(&m->replaced_values, value);
    s->value = value;
}

static int set_secret(struct job_model *m, const Chronos__Internal__V1__SetSecret *x,
                      uint64_t *ret_schedule) {
    struct jm_secret *s = &m->secrets[number_of(x->name)];
    const bool exists = s->version != 0;
    char queues[JM_SECRET_QUEUES_BYTES] = "";

    ASSERT(number_of(x->name) < JM_SECRETS && strlen(x->queues) < sizeof(queues));
    if (!x->remove)
        (void) snprintf(queues, sizeof(queues), "%s",
                        x->queues[0] ? x->queues
                        : exists     ? s->queues
                                     : "default");
    if (!exists && (x->remove || x->sealed.len == 0))
        return FSM_NOT_FOUND;
    if (!is_within(s->queues, x->caller_queues) || !is_within(queues, x->caller_queues) ||
        !jm_can_store(m, x->sealed))
        return FSM_REFUSED;
    *ret_schedule = find_dependent(m, number_of(x->name), queues);
    if (*ret_schedule != 0) {
        m->stats[SIM_STAT_SECRETS_IN_USE]++;
        return FSM_REFUSED;
    }
    if (strcmp(queues, s->queues) == 0 &&
        (x->sealed.len == 0 ||
         (value_of(x->sealed) == s->value && jm_key_id_of(x->sealed) == s->key_id)))
        return FSM_OK;
    if (!exists || s->is_short)
        s->maskable_since = m->level >= FSM_SECRETS_MASKABLE_LEVEL ? m->index : 0;
    if (x->remove || x->sealed.len > 0) {
        s->is_short = x->sealed.len < VALUE_OFFSET + 8;
        replace_value(m, s, x->remove ? 0 : value_of(x->sealed));
        s->key_id = jm_key_id_of(x->sealed);
    }
    memcpy(s->queues, queues, sizeof(queues));
    s->version = x->remove ? 0 : m->index;
    return FSM_OK;
}

struct jm_result jm_set_secret(struct job_model *m, const Chronos__Internal__V1__SetSecret *x) {
    struct jm_result r = {0};

    r.code = set_secret(m, x, &r.schedule_seq);
    return r;
}

static bool is_used(const struct job_model *m, uint64_t id) {
    for (unsigned i = 0; i < JM_SECRETS; i++)
        if (m->secrets[i].version != 0 && m->secrets[i].key_id == id)
            return true;
    for (const struct jm_notifier *n = m->notifiers; n < m->notifiers + JM_NOTIFIERS; n++)
        if (n->created_index != 0 && (n->url_key == id || n->secret_key == id || n->old_key == id))
            return true;
    return false;
}

int jm_set_secret_key(struct job_model *m, const Chronos__Internal__V1__SetSecretKey *x) {
    size_t kept = 0;

    if (x->action == FSM_SECRET_KEY_RETIRE) {
        for (size_t i = 0; i < m->data_keys_count; i++)
            if (i + 1 == m->data_keys_count || is_used(m, m->data_keys[i]))
                m->data_keys[kept++] = m->data_keys[i];
        m->stats[SIM_STAT_DATA_KEYS_RETIRED] += m->data_keys_count - kept;
        m->data_keys_count = kept;
        return FSM_OK;
    }
    if (has_key(m, x->id) || (x->action == FSM_SECRET_KEY_FIRST && m->data_keys_count > 0))
        return FSM_OK;
    if (m->data_keys_count == ARRAY_LEN(m->data_keys))
        return FSM_REFUSED;
    m->data_keys[m->data_keys_count++] = x->id;
    return FSM_OK;
}

static int reseal_notifier(struct job_model *m, const Chronos__Internal__V1__ResealItem *x) {
    struct jm_notifier *n = &m->notifiers[strcmp(x->name, jm_notifier_names[0]) != 0];

    if (n->created_index == 0 || n->sealed_index != x->version)
        return FSM_STALE;
    n->url_key = jm_key_id_of(x->sealed);
    n->secret_key = jm_key_id_of(x->sealed_secret);
    n->old_key = jm_key_id_of(x->sealed_old_secret);
    if (n->signs != (n->secret_key != 0))
        jm_wrong(m, "resealing adds or drops the signing secret of %s", x->name);
    return FSM_OK;
}

int jm_reseal(struct job_model *m, const Chronos__Internal__V1__ResealItem *x) {
    struct jm_secret *s;

    if (!jm_can_store(m, x->sealed))
        return FSM_REFUSED;
    if (x->notifier)
        return reseal_notifier(m, x);
    s = &m->secrets[number_of(x->name)];
    if (s->version != x->version) {
        m->stats[SIM_STAT_RESEALS_STALE]++;
        return FSM_STALE;
    }
    if (value_of(x->sealed) != s->value)
        jm_wrong(m, "resealing changes the value of the secret %s", x->name);
    s->key_id = jm_key_id_of(x->sealed);
    return FSM_OK;
}

/* ---- comparing ------------------------------------------------------------------------------- */

const char *job_model_secrets_differ(const struct job_model *m, const struct fsm *f) {
    const struct fsm_secret_key *k = fsm_secret_key_current(f);

    for (unsigned i = 0; i < JM_SECRETS; i++) {
        const struct fsm_secret *x = fsm_secret_find(f, slice_of_text(jm_secret_names[i]));
        const struct jm_secret *s = &m->secrets[i];

        if (x ? x->version != s->version || x->key_id != s->key_id ||
                    x->maskable_since != s->maskable_since || strcmp(x->queues, s->queues) != 0
              : s->version != 0)
            return "a secret differs";
    }
    for (size_t i = m->data_keys_count; i > 0; i--, k = k->earlier)
        if (!k || k->id != m->data_keys[i - 1])
            return "a data key is missing";
    return k ? "an unused data key remains" : NULL;
}
