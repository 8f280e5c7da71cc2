/* Which words may stand where one is being typed on a command line, read from the command tables.
 *
 * What it is: the finding of the command, and of what it takes there. What it is not: it knows no
 * jobs and no schedules; whoever does prints them with args_complete_word.
 * Thread: any; no state. */
#pragma once

#include "lib/args/args.h"

struct arg_completion {
    const struct arg_command *group;   /* the first word's: "job"; the root when there is none */
    const struct arg_command *command; /* the deepest that is named */
    struct arg_option option;          /* is_value: whose value it is */
    bool is_value;
    bool offers_children; /* the word names a subcommand */
    bool is_command_line; /* a program and its arguments: behind "--" */
    char what[64];        /* the place's name in the help, as "ID" or "FILE"; "": no such place */
    const char *typed;    /* of the word; borrowed */
    char lead[64];        /* before it, when the shell counts both as one word: "--queue=" */
};

/* @words  those behind the program's name, the last is being typed
 *
 * False: no word can stand there. */
bool args_complete(const struct arg_command *root, const char *const *words, size_t count,
                   struct arg_completion *ret);

/* Print the words of the tables: commands, options, choices. */
void args_complete_print(const struct arg_completion *c, FILE *out);
/* Print @word, a tab and @help, when it begins as what was typed. */
void args_complete_word(const struct arg_completion *c, const char *word, const char *help,
                        FILE *out);
