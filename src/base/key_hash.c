#include "base/key_hash.h"

#include "base/codec.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

#define NUMBERED_KEY_BYTES 9
#define RUN_BITS 14

uint64_t key_hash(struct slice key) {
    uint64_t number, run;

    if (key.len != NUMBERED_KEY_BYTES)
        return XXH3_64bits(key.data, key.len);
    number = get_be64(key.data + 1);
    run = number >> RUN_BITS;
    return XXH3_64bits_withSeed(&run, sizeof(run), key.data[0]) + number;
}
