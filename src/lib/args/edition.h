/* The key and option `edition`, which the files and scripts of release 0.9.0 contain (ADR-0107). It
 * selects nothing. Thread: any; no state. */
#pragma once

#include "base/err.h"

/* The only valid value. Nodes, workers and join tokens report it, because a program of release
 * 0.9.0 derives its own defaults from theirs. */
#define EDITION 2

/* Returns 0 if @text is EDITION or empty. Otherwise, returns 1 with the problem and its remedy in
 * *reterr, to which the caller adds the place. */
int edition_check(const char *text, struct errtext *reterr) _must_check_;
