/* The digest of a set of records, in any order: the sum of the records' own (docs/formats.md).
 * For those who read or change a state that no state machine has open. Pure. */
#pragma once

#include "base/bytes.h"

struct record_digest {
    uint64_t low, high;
};

/* Add the digest of one record, or take it away. @sign +1 or -1. */
void record_digest_add(struct record_digest *d, struct slice key, struct slice value, int sign);
void record_digest_sum(struct record_digest *d, struct record_digest more);
