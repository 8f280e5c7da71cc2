/* Computes shell completions from the command tables.
 *
 * args_complete() finds the command and determines which kind of word is expected. The caller
 * supplies dynamic candidates, such as job ids and schedule names, through args_complete_word().
 * Thread: any; no state. */
#pragma once

#include "lib/args/args.h"

struct arg_completion {
    const struct arg_command *group;   /* the top-level command, such as "job", or the root */
    const struct arg_command *command; /* the deepest command named so far */
    struct arg_option option;          /* if is_value: the option that takes the value */
    bool is_value;
    bool offers_children; /* the word names a subcommand */
    bool is_command_line; /* the word is part of a job's command line, as after "--" */
    char what[64];        /* the argument's name in the help, such as "ID"; may be "" */
    const char *typed;    /* the prefix typed so far; borrowed */
    char lead[64];        /* text before `typed` in the same shell word: "--queue=" */
};

/* Analyzes @words, the arguments after the program name. The last one is being completed. Returns
 * false if no word is valid there. */
bool args_complete(const struct arg_command *root, const char *const *words, size_t count,
                   struct arg_completion *ret);

/* Prints the candidates that the tables provide: commands, options and choices. */
void args_complete_print(const struct arg_completion *c, FILE *out);
/* Prints @word, a tab and @help, if @word starts with the typed prefix. */
void args_complete_word(const struct arg_completion *c, const char *word, const char *help,
                        FILE *out);
