#include "lib/domain/delay.h"

/* FNV-1a with a final mix, as for H in expressions. */
static uint64_t mix(uint64_t h) {
    h ^= h >> 33;
    h *= 0xff51afd7ed558ccdULL;
    h ^= h >> 33;
    h *= 0xc4ceb9fe1a85ec53ULL;
    return h ^ (h >> 33);
}

uint64_t delay_name_hash(struct slice name) {
    uint64_t h = 14695981039346656037ULL;

    for (size_t i = 0; i < name.len; i++)
        h = (h ^ name.data[i]) * 1099511628211ULL;
    return mix(h);
}

int64_t delay_ms(int64_t spread_ms, int64_t jitter_ms, uint64_t name_hash, int64_t tick_s) {
    int64_t delay = 0;

    if (spread_ms > 0)
        delay += (int64_t) (name_hash % (uint64_t) spread_ms);
    if (jitter_ms > 0)
        delay += (int64_t) (mix(name_hash + mix((uint64_t) tick_s)) % (uint64_t) jitter_ms);
    return delay;
}
