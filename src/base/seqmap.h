/* A map for millions of sequentially allocated keys.
 *
 * A single hash table of that size stalls its thread for over 100 ms when it doubles, and each new
 * key misses the cache. This map keeps the values of consecutive keys in pages, which cost 11 bytes
 * for each key of a dense range. It distributes the pages over many small tables, which grow one at
 * a time. Zeroed memory is an empty map. The functions behave like those of map.h. */
#pragma once

#include "base/map.h"

#define SEQMAP_PARTS 256
#define SEQMAP_PAGE_KEYS 16

struct seqmap {
    struct u64map parts[SEQMAP_PARTS];
    size_t count;
};

struct seqmap_pos {
    size_t part, slot, key;
};

void seqmap_done(struct seqmap *m);
void *seqmap_get(const struct seqmap *m, uint64_t key);
int seqmap_put(struct seqmap *m, uint64_t key, void *value) _must_check_;
void *seqmap_del(struct seqmap *m, uint64_t key);
/* Returns the next value, or NULL at the end. Start with a zeroed *@pos. */
void *seqmap_next(const struct seqmap *m, struct seqmap_pos *pos);
