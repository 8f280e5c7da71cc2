/* Hashes a key of the state store, for tables whose size is a power of two.
 *
 * Most keys are a letter followed by a big-endian sequence number. Consecutive keys get consecutive
 * hashes, so they do not collide and their slots share cache lines. */
#pragma once

#include "base/bytes.h"

uint64_t key_hash(struct slice key);
