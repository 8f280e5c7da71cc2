/* A hash for keys of the state store, for tables whose size is a power of two.
 *
 * Most keys are a letter and a big-endian number, and numbers are given out one after the other.
 * Such keys get neighbouring hashes: they do not collide, and their slots share cache lines. */
#pragma once

#include "base/bytes.h"

uint64_t key_hash(struct slice key);
