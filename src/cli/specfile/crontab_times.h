/* The five fields of a crontab's entry in the cron language of Chronos, where the two differ: what
 * cron refuses is refused, and what only cron and its heirs take is written otherwise.
 * Thread: any. */
#pragma once

#include "base/arena.h"
#include "base/buf.h"

/* Append the expression to @out, as far as it is understood. NULL, or what is wrong with its last
 * field. */
const char *crontab_times(const char *const fields[5], struct arena *arena, struct buf *out);
