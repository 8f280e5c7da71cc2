/* What the shell completes: the words of the command tables, and names that the cluster knows.
 *
 * `chronos completion SHELL` prints a small script, which asks `chronos completion words` at each
 * tab. A cluster that does not answer at once costs the names, never a message in the middle of
 * what is being typed. Thread: the caller's. */
#pragma once

#include "lib/args/args.h"

/* The script for "bash", "zsh" or "fish". False: there is none for @shell. */
bool complete_script(const char *shell, FILE *out);

/* Lines of a word, a tab and its meaning. ":files" and ":commands" instead have the shell complete
 * files, or programs. @words as for args_complete */
void complete_words(const struct arg_command *root, const char *const *words, size_t count,
                    FILE *out);
