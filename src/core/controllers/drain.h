/* Drains: what others may ask. Thread: the loop's. */
#pragma once

#include "core/node/replica.h"

/* Of a drain that names none. */
int64_t drain_timeout_ms(const struct replica *r);
