/* Converts a stored job specification to the one that a command worker receives. Pure. */
#pragma once

#include "base/arena.h"
#include "base/bytes.h"

/* Stores in *ret the specification for a worker that declares the feature level @level. It points
 * into @spec or @arena. Returns 0 or -ENOMEM. */
int assigned_spec(struct slice spec, uint32_t level, struct arena *arena,
                  struct slice *ret) _must_check_;
