/* Translates the five time fields of a crontab entry into a Chronos cron expression, if no dialect
 * has read them (crontab_grammar.h). Syntax that cron rejects is rejected, and cron-specific syntax
 * is rewritten. Thread: any. */
#pragma once

#include "base/arena.h"
#include "base/buf.h"

/* Appends the expression to @out and returns NULL. If a field is invalid, stops after that field
 * and returns an error message. */
const char *crontab_times(const char *const fields[5], struct arena *arena, struct buf *out);
