#include "lib/schedule/delay.h"

#include "base/rand.h"

/* Computes FNV-1a with a final mixing step, like the hash behind "H" in cron expressions. */
uint64_t delay_name_hash(struct slice name) {
    uint64_t h = 14695981039346656037ULL;

    for (size_t i = 0; i < name.len; i++)
        h = (h ^ name.data[i]) * 1099511628211ULL;
    return rng_mix(h);
}

int64_t delay_ms(int64_t spread_ms, int64_t jitter_ms, uint64_t name_hash, int64_t tick_s) {
    int64_t delay = 0;

    if (spread_ms > 0)
        delay += (int64_t) (name_hash % (uint64_t) spread_ms);
    if (jitter_ms > 0)
        delay += (int64_t) (rng_mix(name_hash + rng_mix((uint64_t) tick_s)) % (uint64_t) jitter_ms);
    return delay;
}
