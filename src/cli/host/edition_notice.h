/* Names the edition that `setup`, `cron enable` or `dev` uses. Thread: the caller's. */
#pragma once

#include "lib/edition/edition.h"

#include <stdio.h>

/* Prints the name of @edition. Unless it is the latest, also prints its drawbacks and how to select
 * the latest. @config_dir is the directory of the host's chronos.yaml, or NULL if the user can
 * still repeat the command with another edition. Set @may_be_held if the host's cluster may have
 * to return to a release without editions. */
void edition_notice_print(uint32_t edition, const char *config_dir, bool may_be_held, FILE *out);
/* Does the same in at most two lines of standard output, for the banner of `chronos dev`. */
void edition_notice_print_for_dev(uint32_t edition);
