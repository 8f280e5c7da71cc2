/* One piece of a set of jobs, in memory and encoded. Pure. */
#pragma once

#include "core/fsm/index/find.h"

#define INDEX_SET_WORDS (FIND_SET_JOBS / 64)
#define INDEX_SET_BYTES_MAX (FIND_SET_JOBS / 8)

struct index_set {
    uint64_t word[INDEX_SET_WORDS];
};

/* Adds the members encoded in @bytes to @s. Returns false if @bytes is malformed. */
bool index_set_decode(struct slice bytes, struct index_set *s) _must_check_;
/* Encodes @s in the shorter format. Returns the length, which is 0 for an empty set. */
size_t index_set_encode(const struct index_set *s, uint8_t ret[INDEX_SET_BYTES_MAX]);
