#include "lib/job/script.h"

#include "lib/job/cron_input.h"

#include <string.h>

#define BLANKS " \t"
#define SPACE " \t\r\n"
/* The directory of the result is private to the attempt, and is removed with it. Some interpreters
 * cannot read a script from a pipe. */
#define SCRIPT_FILE "\"${CHRONOS_RESULT%/*}/.chronos-script\""

struct writer {
    char *out; /* NULL to count only */
    size_t len;
};

static size_t trimmed_length(const char *text, size_t len) {
    while (len > 0 && strchr(SPACE, text[len - 1]))
        len--;
    return len;
}

bool script_has_interpreter(const char *text) {
    return strncmp(text + strspn(text, SPACE), "#!", 2) == 0;
}

bool script_has_several_lines(const char *text) {
    const char *start = text + strspn(text, SPACE);

    return memchr(start, '\n', trimmed_length(start, strlen(start)));
}

bool script_has_windows_line_ends(const char *text) {
    const char *end = strchr(text + strspn(text, SPACE), '\n');

    if (end && script_has_interpreter(text))
        end = strchr(end + 1, '\n');
    return end && end[-1] == '\r';
}

bool script_is_one(const char *text, bool like_cron) {
    if (like_cron || cron_input_skip(text) != text)
        return script_has_several_lines(text) && script_has_interpreter(text);
    return script_has_several_lines(text) || script_has_interpreter(text);
}

static void put(struct writer *w, const char *text) {
    if (w->out)
        memcpy(w->out + w->len, text, strlen(text) + 1);
    w->len += strlen(text);
}

/* Appends a space, and the @len bytes at @text as one quoted word. */
static void put_word(struct writer *w, const char *text, size_t len) {
    put(w, " '");
    for (size_t i = 0; i < len; i++)
        put(w, text[i] == '\'' ? "'\\''" : (const char[]){text[i], '\0'});
    put(w, "'");
}

size_t script_command_line(const char *text, char *out) {
    struct writer w = {.out = out};
    const char *program, *argument;
    size_t argument_len;

    if (!script_has_interpreter(text)) {
        put(&w, "set -e; "); /* on the first line, so that errors have the right line numbers */
        put(&w, text);
        return w.len;
    }
    /* As in Linux, the rest of the first line is a single argument. */
    text += strspn(text, SPACE);
    program = text + 2 + strspn(text + 2, BLANKS);
    argument = program + strcspn(program, SPACE);
    argument += strspn(argument, BLANKS);
    argument_len = trimmed_length(argument, strcspn(argument, "\n"));
    put(&w, "printf %s");
    put_word(&w, text, strlen(text));
    put(&w, " >" SCRIPT_FILE " && exec");
    put_word(&w, program, strcspn(program, SPACE));
    if (argument_len > 0)
        put_word(&w, argument, argument_len);
    put(&w, " " SCRIPT_FILE);
    return w.len;
}
