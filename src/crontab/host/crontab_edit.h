/* Disables the entries of a crontab for cron, and enables them again.
 *
 * A disabled line stays in its file as a comment that starts with CRONTAB_MIGRATED. `crontab -l`
 * thus still shows it, a package that owns the file is not surprised, and cron keeps running any
 * entry that is added later. Thread: the caller's. */
#pragma once

#include "crontab/host/crontab_files.h"

/* Returns @text without the active lines that repeat a disabled one, as configuration management
 * adds them. A line is kept if it has its own name, or if a variable distinguishes it. With
 * @keeps_numbers, an empty line replaces each repeat. */
const char *crontab_without_repeats(const char *text, bool keeps_numbers, struct arena *arena);
/* Returns @text with all entries disabled or, if @disable is false, enabled. Enabling restores the
 * original text exactly, except that repeats are removed in both directions. */
const char *crontab_edit(const char *text, bool disable, struct arena *arena);
/* Replaces the content of the crontab @path atomically and durably, and keeps its owner and mode.
 * Fails if its content is no longer @before. Returns 0, or 1 with *reterr filled. */
int crontab_replace(const char *path, const char *before, const char *after,
                    struct errtext *reterr) _must_check_;
