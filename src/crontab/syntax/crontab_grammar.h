/* The lines that a cron daemon accepts. The dialect must not be CRON_ANY. Pure. Thread: any. */
#pragma once

#include "crontab/syntax/cron_dialect.h"

/* Returns NULL if the daemon accepts @line, which has no newline, and otherwise the fault, such as
 * "has no command". It does not look up the user. */
const char *crontab_grammar_fault(const struct cron_dialect *d, const char *line, bool user_column);
/* Returns time field @i of an accepted line as the daemon understands it: without reversed ranges,
 * which match nothing, without the characters that it skips, and without values that a step cannot
 * reach. The result may be "". */
const char *crontab_grammar_field(const struct cron_dialect *d, const char *text, size_t i,
                                  struct arena *arena);
