/* The command line as tables: subcommands, options, help, suggestions, completion.
 *
 * What it is: a parser driven by constant tables. A command has options, each with the offset of
 * its field in the command's own values structure; parsing fills that structure. The configuration
 * reuses the same option type for its settings, so that a setting reads the same from a file and
 * from a flag.
 * What it is not: it knows no command of Chronos.
 * Invariants: strings that land in values structures are borrowed from argv (or from whoever called
 * args_set) and must outlive them. An empty option value or argument usually comes from an unset
 * shell variable, so args_parse rejects it unless the table allows it.
 * Thread: any; no state. */
#pragma once

#include "base/err.h"
#include "base/exit_code.h"

#include <stdio.h>

enum arg_kind {
    ARG_FLAG,     /* bool; given alone or as =true / =false */
    ARG_SWITCH,   /* the same as const char *: "true", "false", or NULL when it was not given */
    ARG_STRING,   /* const char * */
    ARG_TEXT,     /* const char *; the only kind whose value may be empty */
    ARG_UINT,     /* uint64_t, within [min, max] */
    ARG_DURATION, /* uint64_t milliseconds, within [min, max] */
    ARG_SIZE,     /* uint64_t bytes, within [min, max] */
    ARG_CHOICE,   /* uint32_t or an enum: index into choices[] */
    ARG_EDITION,  /* has no field; the value must pass edition_check() */
    ARG_LIST      /* struct arg_list: the option may be repeated */
};

struct arg_list {
    const char **items; /* owned array of borrowed strings; freed by args_values_free */
    size_t count;
};

#define ARG_LIST_ITEMS_MAX 4096

struct arg_option {
    const char *name; /* without the dashes; may contain dots */
    char alias;       /* one letter, 0 = none */
    enum arg_kind kind;
    const char *value_name; /* for help: "FILE"; NULL for flags */
    const char *help; /* one line, no period; NULL if the option is accepted but never listed */
    const char *def;  /* default as text, or NULL = zero */
    const char *const *choices; /* ARG_CHOICE: NULL-terminated; ARG_STRING: for help only */
    size_t offset;              /* of the field in the values structure */
    uint64_t min;
    /* 0 = no upper bound. An ARG_FLAG with a max selects that index in the field of an ARG_CHOICE.
     */
    uint64_t max;
};

/* Rows for options without a default. */
#define PLAIN_OPTION(kind, name, alias, value_name, offset, help)                                  \
    { name, alias, kind, value_name, help, NULL, NULL, offset, 0, 0 }
#define FLAG_OPTION(name, alias, ...) PLAIN_OPTION(ARG_FLAG, name, alias, NULL, __VA_ARGS__)
#define STRING_OPTION(...) PLAIN_OPTION(ARG_STRING, __VA_ARGS__)
#define LIST_OPTION(...) PLAIN_OPTION(ARG_LIST, __VA_ARGS__)
#define EDITION_OPTION PLAIN_OPTION(ARG_EDITION, "edition", 0, "N", 0, NULL)

/* Options that are made of another table, such as that of a job's fields. */
struct arg_group {
    const char *title; /* above them in --help */
    /* Fill *ret with option @i; false = there are no more. */
    bool (*option)(const void *table, size_t i, struct arg_option *ret);
    const void *table;
};

/* Another name of a command. Help and completion omit it unless the parent lists it as common. */
struct arg_alias {
    const char *name;
    const struct arg_command *command;
};

struct arg_command {
    const char *name;
    const char *summary;    /* one line for the parent's list */
    const char *positional; /* "ID [NAME...]" or NULL; words without brackets are required */
    const char *details;    /* paragraphs for --help, or NULL */
    const char *examples;   /* lines for --help, of which -h shows three; or NULL */
    /* The options and subcommands that -h describes, separated by spaces. NULL = as many as fit. */
    const char *common;
    /* Pairs of a heading and the options or subcommands below it. A name also stands for those that
     * continue it after a dot or a hyphen. Ends with NULL, or is NULL. Requires `common`. */
    const char *const (*topics)[2];
    const struct arg_option *options;
    size_t options_count;
    const struct arg_group *const *groups; /* more options; NULL-terminated, or NULL */
    size_t values_bytes;
    size_t rest_max;        /* for a list, such as "ID..."; if 0, `positional` gives the number */
    size_t rest_dashed_max; /* more positionals, only behind "--" */
    bool rest_after_first;  /* the first positional ends the options, as in `job submit echo -n` */
    bool rest_has_command;  /* positionals after the first may be empty: a job's arguments */
    bool name_before_command; /* the first positional is a name, and a command follows it */
    bool empty_resets;        /* every option accepts an empty value; the command validates it */
    int usage_code;           /* what a wrong command line ends with; 0 = EXIT_CODE_USAGE */
    /* The beginning of a long option will do when no other begins so: it was released like that. */
    bool abbreviates;
    /* If true, a repeated option overrides its earlier value, so that an operator's options can
     * follow those of a service file. Otherwise, two different values are an error. */
    bool last_value_wins;
    const char *env_prefix; /* if set, options can also come from variables; see args_env.h */
    const struct arg_command *const *children; /* NULL-terminated, or NULL */
    const struct arg_alias *aliases; /* more children; ends with a NULL name, or is NULL */
    /* For the root: pairs of unknown words, separated by commas, and the command or option to
     * suggest for them. A suggestion of one word applies in each command that has it. For a longer
     * one, the unknown words start with the name of their command, unless that is the root. Ends
     * with NULL. */
    const char *const (*synonyms)[2];
    /* A command has children, run or main. If it has both children and run, run is called when no
     * subcommand is given. */
    int (*run)(void *values, char **rest, size_t rest_count);
    int (*main)(int argc, char **argv); /* parses its own options; argv[0] is its name */
};

/* Initializes the options of a struct arg_command from an array and its values structure. */
#define ARG_OPTIONS(array, type)                                                                   \
    .options = (array), .options_count = ARRAY_LEN(array), .values_bytes = sizeof(type)

/* Find the subcommand, parse its options and run it. @argv[0] is the program. The options of
 * @root may precede the subcommand, and are passed to it. Help goes to stdout, and usage errors to
 * stderr. Returns the exit code. */
int args_dispatch(const struct arg_command *root, int argc, char **argv);

/* Returns the subcommand of @cmd that has the name or alias @name, or NULL. */
const struct arg_command *args_child(const struct arg_command *cmd, const char *name);

/* Parse @argv[1..argc) by @cmd's options into @values (already filled by args_defaults).
 * @ret_rest  owned array of borrowed strings, release with free()
 * Returns 0; 1 = help was requested (args_help_as_asked); 2 = refused, *reterr says why; -ENOMEM.
 */
int args_parse(const struct arg_command *cmd, int argc, char **argv, void *values, char ***ret_rest,
               size_t *ret_rest_count, struct errtext *reterr) _must_check_;

/* Prints a warning for each option in @argv that a later one overrides; see last_value_wins. @path
 * is the command's full name. */
void args_warn_overridden(const struct arg_command *cmd, const char *path, int argc, char **argv,
                          FILE *out);

/* Option @i of the command: those of its groups, then its own. False = there are no more. */
bool args_option(const struct arg_command *cmd, size_t i, struct arg_option *ret);
/* Like args_option(), but counts only the options that help, completion and suggestions show. */
bool args_listed_option(const struct arg_command *cmd, size_t i, struct arg_option *ret);
/* Finds the option whose name is the @len bytes at @name. */
bool args_find_option(const struct arg_command *cmd, const char *name, size_t len,
                      struct arg_option *ret);
/* Finds the option for a @word such as "--name=value" or "-n". Returns how many words it takes, or
 * 0 if there is none. */
int args_option_words(const struct arg_command *cmd, const char *word, struct arg_option *ret);

static inline bool args_takes_no_value(const struct arg_option *o) {
    return o->kind == ARG_FLAG || o->kind == ARG_SWITCH;
}

/* Whether its value is called DIR or FILE. Such a value is refused when it begins with ~. */
bool args_is_path(const struct arg_option *opt);

/* Zero @values and store every default. A default that does not parse is a programmer error. */
void args_defaults(const struct arg_command *cmd, void *values);

/* Store @text into the option's field. Returns 0; 1 = refused, *reterr says what would be right
 * (without naming the option); -ENOMEM. A list appends. */
int args_set(const struct arg_option *opt, const char *text, void *values,
             struct errtext *reterr) _must_check_;

/* Free what args_set allocated in @values. */
void args_values_done(const struct arg_command *cmd, void *values);

/* @path is the words typed so far, "chronos job submit". */
void args_help(const struct arg_command *cmd, const char *path, FILE *out);
/* Like args_help() if @argv asks for the full help. Otherwise prints a summary of one screen. */
void args_help_as_asked(const struct arg_command *cmd, const char *path, int argc, char **argv,
                        FILE *out);
size_t args_terminal_columns(FILE *out); /* 0 = not a terminal */

/* The nearest of @names to @word, or NULL when none is near enough to suggest. */
const char *args_suggest(const char *word, const char *const *names, size_t count);
