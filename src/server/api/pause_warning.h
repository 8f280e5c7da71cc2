/* The warning for a pause that replaces a longer one. Callers read the local state, because a read
 * barrier would give a pause the error codes of a read. Thread: the event loop. */
#pragma once

#include "base/err.h"

#include <stdint.h>

/* Sets @ret if a pause of @name until @until_ms ends before its current pause, which has @reason
 * and lasts until @was_until_ms. A time of 0 means no end. */
void pause_warning(const char *name, int64_t until_ms, int64_t was_until_ms, const char *reason,
                   struct errtext *ret);
