/* Reads the options of a command from environment variables. args_parse() calls these functions
 * for a command that has an env_prefix.
 *
 * A variable's name is the prefix followed by the option's name in upper case, with underscores in
 * place of dots and hyphens. An empty variable counts as unset. Thread: any, while no other thread
 * changes the environment. */
#pragma once

#include "lib/args/args.h"

#define ARGS_ENV_NAME_BYTES 96

/* Writes the name of the variable for @option to @out, and returns @out. */
const char *args_env_name(const struct arg_command *cmd, const char *option,
                          char out[ARGS_ENV_NAME_BYTES]);
/* Returns the value of the variable for @option, or NULL if it is unset or empty. */
const char *args_env_value(const struct arg_command *cmd, const char *option);

/* Stores the variables of all options except lists in @values. Call it before the command line is
 * parsed, so that flags take precedence. Returns 0, or 1 with *reterr if a value is invalid. */
int args_env_read_values(const struct arg_command *cmd, void *values,
                         struct errtext *reterr) _must_check_;
/* Fills each list that is still empty from its variable. Items are separated by newlines, or by
 * spaces if the value has no newline. Nothing may be appended afterwards. Returns 0 or -ENOMEM. */
int args_env_read_lists(const struct arg_command *cmd, void *values) _must_check_;

/* Prints a warning for each variable that has the command's prefix but matches no option. This is
 * not an error, because other software may set such variables. @path is the command's full name. */
void args_env_warn_unknown(const struct arg_command *cmd, const char *path, FILE *out);
