/* Shell completion for commands, options and the names of objects in the cluster.
 *
 * `chronos completion SHELL` prints a small script that runs `chronos completion words` on each
 * Tab. If the cluster does not respond quickly, its names are omitted without a message, so that
 * the command line is not disturbed. Thread: the caller's. */
#pragma once

#include "lib/args/args.h"

/* Prints the script for "bash", "zsh" or "fish". Returns false for any other @shell. */
bool complete_script(const char *shell, FILE *out);

/* Prints one line per candidate: the word, a tab and a description. The lines ":files" and
 * ":commands" ask the shell to complete file or program names. For @words, see args_complete. */
void complete_words(const struct arg_command *root, const char *const *words, size_t count,
                    FILE *out);
