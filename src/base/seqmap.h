/* A map for millions of keys that are given out one after the other.
 *
 * One hash table stops its thread for 100 ms and more when it doubles at that size, and each new
 * key misses the cache. Here runs of keys take turns among many small tables: they grow one by one,
 * and the newest keys lie together. Zeroed memory is an empty map. The functions are those of
 * map.h. */
#pragma once

#include "base/map.h"

#define SEQMAP_PARTS 256
#define SEQMAP_RUN_KEYS 256

struct seqmap {
    struct u64map parts[SEQMAP_PARTS];
    size_t count;
};

struct seqmap_pos {
    size_t part, slot;
};

void seqmap_done(struct seqmap *m);
void *seqmap_get(const struct seqmap *m, uint64_t key);
int seqmap_put(struct seqmap *m, uint64_t key, void *value) _must_check_;
void *seqmap_del(struct seqmap *m, uint64_t key);
/* The next value, from a zeroed *@pos on; NULL at the end. */
void *seqmap_next(const struct seqmap *m, struct seqmap_pos *pos);
