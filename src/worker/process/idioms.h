/* Recognizes guards and locks among the commands of a shell line. Pure. Thread: any. */
#pragma once

#include "worker/process/shell_line.h"

/* Returns the exit codes with which @c is false, or NULL if it is not a guard. */
const char *idiom_false_codes(const struct shell_command *c);
/* Returns true if @c is a test. If a line starts with tests and `&&`, a false one is a success. */
bool idiom_is_test(const struct shell_command *c);
/* Returns true if the guard @c runs mountpoint. If that is false, the line has failed. */
bool idiom_needs_mount(const struct shell_command *c);
/* Returns true if @c is a guard or another search, which also fails if it finds nothing. */
bool idiom_is_search(const struct shell_command *c);
/* Returns true if the outcome of the guard @c can be neither an error nor the entry's work. */
bool idiom_is_unambiguous(const struct shell_command *c);
/* Returns true if @c only prepares the next command. After any other command, a test may be
 * checking that command's work, and is not a guard. */
bool idiom_prepares(const struct shell_command *c);
/* Returns true if @c ends its line with a success and does no work, as in `... || true`. */
bool idiom_only_succeeds(const struct shell_command *c);
/* If @c runs a command under flock with a limited wait, returns the position of the lock's name.
 * If it has the option -E, *io_code becomes the position of its value. */
const char *idiom_find_lock(const struct shell_command *c, const char **io_code);
