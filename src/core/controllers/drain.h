/* The public interface of the drain controller. Thread: the loop. */
#pragma once

#include "core/node/replica.h"

/* Returns the timeout for a drain that does not specify one. */
int64_t drain_timeout_ms(const struct replica *r);
