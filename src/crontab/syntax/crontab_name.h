/* Finds the name of the program that a crontab entry runs. Pure. */
#pragma once

#include "base/arena.h"

/* Returns a name such as "pg-backup" for "cd /srv && nice -n 19 bin/pg-backup.sh --all". It skips
 * tests, wrappers and interpreters. The result is not empty, has at most 40 bytes, and is valid as
 * a schedule name. It contains no part of a password or of an assigned value. */
const char *crontab_program_name(const char *command, struct arena *arena);
