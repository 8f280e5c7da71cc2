/* Splits a shell line into its top-level commands, without expansion. Pure. Thread: any. */
#pragma once

#include "base/defs.h"

#define SHELL_COMMANDS_MAX 64

enum { SHELL_AND = 1, SHELL_OR = 2, SHELL_PIPE = 4, SHELL_SEQUENCE = 8, SHELL_BACKGROUND = 16 };

/* A simple or compound command at the top level of the line. */
struct shell_command {
    const char *start, *end;
    unsigned next;  /* the operator that follows it, or 0 */
    unsigned later; /* that operator and all later ones */
};

/* Splits @p into @ret, as far as its syntax is understood. Returns the number of commands. The
 * last one has an operator only if the rest is not understood. */
size_t shell_split(const char *p, bool is_bash, struct shell_command ret[SHELL_COMMANDS_MAX]);
/* Returns true if the shell exits with the status of @c when that command fails before `&&`. The
 * array of @c ends at @end. */
bool shell_ends_after(const struct shell_command *c, const struct shell_command *end);
/* Returns the end of the word at @p, or NULL if it is incomplete. With @is_bash, `&>` is a
 * redirection. */
const char *shell_word_end(const char *p, bool is_bash);
const char *shell_skip_blanks(const char *p);
/* These return true if the text from @p to @end is a word of @list, or contains @text. */
bool shell_is_one_of(const char *list, const char *p, const char *end);
bool shell_has(const char *p, const char *end, const char *text);
