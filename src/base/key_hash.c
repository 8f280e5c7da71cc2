#include "base/key_hash.h"

#include "base/codec.h"

#include <xxhash.h>

#define NUMBERED_KEY_BYTES 9
#define RUN_BITS 14
#define GOLDEN_RATIO UINT64_C(0x9e3779b97f4a7c15) /* times 2^64; it scatters the runs */

uint64_t key_hash(struct slice key) {
    uint64_t number, run;

    if (key.len != NUMBERED_KEY_BYTES)
        return XXH3_64bits(key.data, key.len);
    number = get_be64(key.data + 1);
    run = (number >> RUN_BITS << 8 | key.data[0]) * GOLDEN_RATIO;
    return (run >> 32) + number;
}
