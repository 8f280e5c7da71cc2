#include "base/seqmap.h"

static size_t part_of(uint64_t key) {
    return key / SEQMAP_RUN_KEYS % SEQMAP_PARTS;
}

void seqmap_done(struct seqmap *m) {
    for (size_t i = 0; i < SEQMAP_PARTS; i++)
        u64map_done(&m->parts[i]);
    m->count = 0;
}

void *seqmap_get(const struct seqmap *m, uint64_t key) {
    return u64map_get(&m->parts[part_of(key)], key);
}

int seqmap_put(struct seqmap *m, uint64_t key, void *value) {
    struct u64map *part = &m->parts[part_of(key)];
    size_t before = part->count;
    int r = u64map_put(part, key, value);

    m->count += part->count - before;
    return r;
}

void *seqmap_del(struct seqmap *m, uint64_t key) {
    struct u64map *part = &m->parts[part_of(key)];
    void *old = u64map_del(part, key);

    m->count -= old != NULL;
    /* Free the empty table. Keys are sequential, so this part is unlikely to be used again soon. */
    if (part->count == 0)
        u64map_done(part);
    return old;
}

void *seqmap_next(const struct seqmap *m, struct seqmap_pos *pos) {
    for (; pos->part < SEQMAP_PARTS; pos->part++, pos->slot = 0) {
        const struct u64map_slot *s = u64map_next(&m->parts[pos->part], &pos->slot);

        if (s)
            return s->value;
    }
    return NULL;
}
