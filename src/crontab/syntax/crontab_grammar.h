/* The lines that a cron daemon accepts. The dialect must not be CRON_ANY. Pure. Thread: any. */
#pragma once

#include "crontab/syntax/cron_dialect.h"

/* Returns NULL if the daemon accepts @line, which has no newline, and otherwise the fault, such as
 * "has no command". It does not look up the user. */
const char *crontab_grammar_fault(const struct cron_dialect *d, const char *line, bool user_column);
/* Returns true if the daemon takes the line @p, which has no leading blanks, for an assignment. */
bool crontab_grammar_is_assignment(const struct cron_dialect *d, const char *p);
/* Returns the field of a Chronos expression that has the values which the daemon reads from time
 * field @i of an accepted line, or "" if there are none. A member of the list keeps its spelling
 * if it has the same meaning in Chronos. The result starts with `*` only if @text does. */
const char *crontab_grammar_field(const struct cron_dialect *d, const char *text, size_t i,
                                  struct arena *arena);
