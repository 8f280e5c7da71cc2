/* See digest_history.h. */
#include "core/node/digest_history.h"

#include <string.h>

void digest_history_add(struct digest_history *h, uint64_t index,
                        const uint8_t digest[DIGEST_BYTES]) {
    uint64_t n = index;

    for (size_t level = 0; level < DIGEST_LEVELS; level++, n /= DIGEST_SLOTS) {
        struct digest_sample *s = &h->levels[level][n % DIGEST_SLOTS];

        if (index > s->index) {
            s->index = index;
            memcpy(s->digest, digest, DIGEST_BYTES);
        }
        if (n % DIGEST_SLOTS != 0)
            return;
    }
}

/* Returns the sample at @index from the lowest level that has it, or NULL. @h may be NULL. */
static const struct digest_sample *find(const struct digest_history *h, uint64_t index) {
    uint64_t n = index;

    for (size_t level = 0; h && level < DIGEST_LEVELS; level++, n /= DIGEST_SLOTS)
        if (h->levels[level][n % DIGEST_SLOTS].index == index)
            return &h->levels[level][n % DIGEST_SLOTS];
    return NULL;
}

size_t digest_history_list(const struct digest_history *h,
                           const struct digest_sample *ret[DIGEST_SAMPLES_MAX]) {
    size_t count = 0;

    for (size_t level = 0; level < DIGEST_LEVELS; level++)
        for (size_t slot = 0; slot < DIGEST_SLOTS; slot++) {
            const struct digest_sample *s = &h->levels[level][slot];

            if (s->index != 0 && find(h, s->index) == s)
                ret[count++] = s;
        }
    return count;
}

static bool same(const struct digest_sample *a, const struct digest_sample *b) {
    return a && b && memcmp(a->digest, b->digest, DIGEST_BYTES) == 0;
}

/* Returns a sample whose digest a quorum of the voters shares, or NULL. */
static const struct digest_sample *majority_of(const struct raft_config *config,
                                               const struct digest_sample *const *samples) {
    for (size_t i = 0; i < config->count; i++) {
        uint64_t votes[RAFT_NODES_MAX];

        for (size_t k = 0; k < config->count; k++)
            votes[k] = same(samples[i], samples[k]);
        if (raft_config_quorum_value(config, votes) == 1)
            return samples[i];
    }
    return NULL;
}

static void judge_sample(const struct digest_sample *own, const struct raft_config *config,
                         const struct digest_history *const *members, struct digest_verdict *v) {
    const struct digest_sample *samples[RAFT_NODES_MAX], *majority;

    for (size_t i = 0; i < config->count; i++)
        samples[i] = find(members[i], own->index);
    majority = majority_of(config, samples);
    if (majority) {
        v->index = own->index;
        v->agrees = same(own, majority);
        v->majority_count = 0;
    }
    for (size_t i = 0; i < config->count; i++) {
        if (same(samples[i], majority))
            v->majority[v->majority_count++] = config->members[i].id;
        if (samples[i] && !same(samples[i], own) && raft_member_votes(&config->members[i]) &&
            own->index > v->disputed_index) {
            v->disputed_index = own->index;
            v->disputed_by = config->members[i].id;
        }
    }
}

void digest_history_judge(const struct digest_history *subject, const struct raft_config *config,
                          const struct digest_history *const *members, struct digest_verdict *ret) {
    const struct digest_sample *own[DIGEST_SAMPLES_MAX];
    size_t count = digest_history_list(subject, own);

    *ret = (struct digest_verdict){0};
    for (size_t i = 0; i < count; i++)
        if (own[i]->index > ret->index)
            judge_sample(own[i], config, members, ret);
    if (ret->disputed_index <= ret->index)
        ret->disputed_index = ret->disputed_by = 0;
}
