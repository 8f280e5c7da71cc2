/* Computes the digest of a set of records, which is the sum of their individual digests and so does
 * not depend on their order (docs/internals/state-store.md). These functions are for code that
 * reads or changes the stored state without opening a state machine. Pure. */
#pragma once

#include "base/bytes.h"

struct record_digest {
    uint64_t low, high;
};

/* Adds (@sign = 1) or subtracts (@sign = -1) the digest of one record. */
void record_digest_add(struct record_digest *d, struct slice key, struct slice value, int sign);
void record_digest_sum(struct record_digest *d, struct record_digest more);
