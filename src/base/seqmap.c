#include "base/seqmap.h"

#include <errno.h>
#include <stdlib.h>

#define PART_PAGES 16 /* consecutive pages in one part */

struct seqmap_page {
    size_t count;
    void *values[SEQMAP_PAGE_KEYS];
};

static size_t part_of(uint64_t key) {
    return key / SEQMAP_PAGE_KEYS / PART_PAGES % SEQMAP_PARTS;
}

static struct seqmap_page *page_of(const struct seqmap *m, uint64_t key) {
    return u64map_get(&m->parts[part_of(key)], key / SEQMAP_PAGE_KEYS);
}

void seqmap_done(struct seqmap *m) {
    for (size_t i = 0; i < SEQMAP_PARTS; i++) {
        struct u64map_slot *s;

        for (size_t pos = 0; (s = u64map_next(&m->parts[i], &pos));)
            free(s->value);
        u64map_done(&m->parts[i]);
    }
    m->count = 0;
}

void *seqmap_get(const struct seqmap *m, uint64_t key) {
    const struct seqmap_page *p = page_of(m, key);

    return p ? p->values[key % SEQMAP_PAGE_KEYS] : NULL;
}

int seqmap_put(struct seqmap *m, uint64_t key, void *value) {
    struct seqmap_page *p = page_of(m, key);
    bool is_new;

    ASSERT(value);
    if (!p) {
        p = calloc(1, sizeof(*p));
        if (!p || u64map_put(&m->parts[part_of(key)], key / SEQMAP_PAGE_KEYS, p) < 0) {
            free(p);
            return -ENOMEM;
        }
    }
    is_new = !p->values[key % SEQMAP_PAGE_KEYS];
    p->values[key % SEQMAP_PAGE_KEYS] = value;
    p->count += is_new;
    m->count += is_new;
    return 0;
}

void *seqmap_del(struct seqmap *m, uint64_t key) {
    struct u64map *part = &m->parts[part_of(key)];
    struct seqmap_page *p = page_of(m, key);
    void *old = p ? TAKE_PTR(p->values[key % SEQMAP_PAGE_KEYS]) : NULL;

    if (!old)
        return NULL;
    m->count--;
    if (--p->count == 0)
        free(u64map_del(part, key / SEQMAP_PAGE_KEYS));
    /* Free the empty table. Keys are sequential, so this part is unlikely to be used again soon. */
    if (part->count == 0)
        u64map_done(part);
    return old;
}

void *seqmap_next(const struct seqmap *m, struct seqmap_pos *pos) {
    while (pos->part < SEQMAP_PARTS) {
        size_t next = pos->slot;
        const struct u64map_slot *s = u64map_next(&m->parts[pos->part], &next);
        const struct seqmap_page *p = s ? s->value : NULL;

        while (p && pos->key < SEQMAP_PAGE_KEYS)
            if (p->values[pos->key++])
                return p->values[pos->key - 1];
        *pos = p ? (struct seqmap_pos){.part = pos->part, .slot = next}
                 : (struct seqmap_pos){.part = pos->part + 1};
    }
    return NULL;
}
