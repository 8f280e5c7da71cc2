#include "core/fsm/record_digest.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

/* Computes the same digest as store_digest() does for the key, a zero byte and the value. */
static struct record_digest digest_of(struct slice key, struct slice value) {
    static const uint8_t zero;
    XXH128_hash_t sum;
    XXH3_state_t h;

    (void) XXH3_128bits_reset(&h);
    (void) XXH3_128bits_update(&h, key.data, key.len);
    (void) XXH3_128bits_update(&h, &zero, 1);
    (void) XXH3_128bits_update(&h, value.data, value.len);
    sum = XXH3_128bits_digest(&h);
    return (struct record_digest){.low = sum.low64, .high = sum.high64};
}

void record_digest_sum(struct record_digest *d, struct record_digest more) {
    d->low += more.low;
    d->high += more.high + (d->low < more.low);
}

void record_digest_add(struct record_digest *d, struct slice key, struct slice value, int sign) {
    struct record_digest one = digest_of(key, value);

    ASSERT(sign == 1 || sign == -1);
    if (sign < 0) /* negate it; the sum is modulo 2^128 */
        one = (struct record_digest){.low = 0 - one.low, .high = ~one.high + (one.low == 0)};
    record_digest_sum(d, one);
}
