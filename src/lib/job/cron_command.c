#include "lib/job/cron_command.h"

#include "lib/job/cron_input.h"
#include "lib/job/cron_rules.h"
#include "lib/job/job_payload.h"

#include <ctype.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define WORDS_MAX 5

/* Decodes a script into a buffer of the same size. */
struct decoder {
    const char *in;
    char *out;
    bool has_escape; /* the last word had a byte that a job cannot store */
};

bool cron_command_is_reserved(const char *name) {
    return strncmp(name, "CHRONOS_", 8) == 0 || strcmp(name, CRON_RULES) == 0;
}

static bool take(struct decoder *d, const char *text) {
    const bool is_next = strncmp(d->in, text, strlen(text)) == 0;

    d->in += is_next ? strlen(text) : 0;
    return is_next;
}

/* Returns the value of the quoted word that comes next, or NULL. */
static char *take_word(struct decoder *d) {
    char *word = d->out;

    d->has_escape = false;
    for (bool is_open = take(d, "'"); is_open && *d->in;) {
        if (take(d, "'\\''")) {
            *d->out++ = '\'';
        } else if (take(d, "'\"$(printf '\\")) {
            const long byte = strspn(d->in, "01234567") == 3 ? strtol(d->in, NULL, 8) : 0;

            d->in += byte ? 3 : 0;
            is_open = byte > 0 && byte < 256 && byte != '\n' && take(d, "')\"'");
            *d->out++ = (char) byte;
            d->has_escape = true;
        } else if (take(d, "'")) {
            *d->out++ = '\0';
            return word;
        } else {
            *d->out++ = *d->in++;
        }
    }
    return NULL;
}

/* Reverses crontab_escape(). Returns the number of the command's words, or 0 for another script. */
static size_t unescape(struct decoder d, struct cron_command *io, char *words[WORDS_MAX]) {
    bool is_needed = false, is_eval;
    size_t count = 0;

    for (io->variables = d.out; take(&d, "export "); io->variables_count++) {
        const char *name = d.out;

        while (isalnum((unsigned char) *d.in) || *d.in == '_')
            *d.out++ = *d.in++;
        *d.out++ = '\0';
        is_needed = name[0] && !isdigit((unsigned char) name[0]) && take(&d, "=") &&
                    take_word(&d) && take(&d, "; ") &&
                    (d.has_escape || cron_command_is_reserved(name));
        if (!is_needed)
            return 0;
    }
    is_eval = take(&d, "eval");
    if (!is_eval && !take(&d, "exec"))
        return 0;
    while (count < WORDS_MAX && take(&d, " ")) {
        words[count] = take_word(&d);
        if (!words[count++])
            return 0;
        is_needed = is_needed || d.has_escape;
    }
    return is_needed && !*d.in && is_eval == (count == 1) ? count : 0;
}

/* Sets the shell, the text and the input of @io from the @count words of a payload. */
static int split(char *const *words, size_t count, bool is_script, struct arena *arena,
                 struct cron_command *io) {
    struct cron_input x;
    const char *rest;

    if (!is_script && (count < 3 || words[0][0] != '/' || strcmp(words[1], "-c") != 0))
        return 1;
    io->shell = is_script ? (char *) (uintptr_t) "/bin/sh" : words[0];
    io->text = words[is_script ? 0 : 2];
    rest = cron_input_skip(io->text);
    if (count <= 3 && (!is_script || rest == io->text || !rest[0]))
        return 0;
    if (!is_script && (count != WORDS_MAX || strcmp(words[0], "/bin/sh") != 0 || rest == io->text ||
                       strcmp(rest, CRON_COMMAND_OTHER_SHELL) != 0))
        return 1;
    (void) cron_input_find(slice_of_text(io->text), &x);
    /* The reader writes nothing after the delimiter, and at least one line of input. */
    if (x.start != x.command - x.end + strlen("exec <<'"))
        return !is_script;
    io->input = arena_printf(arena, "%.*s", (int) (x.end + 1 - x.start), io->text + x.start);
    io->shell = is_script ? io->shell : words[3];
    io->text = is_script ? io->text + x.command : words[4];
    return io->input ? 0 : -ENOMEM;
}

int cron_command_unpack(const Chronos__V1__JobSpec *job, struct arena *arena,
                        struct cron_command *ret) {
    const bool is_script = job->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL;
    char *const *words, *inner[WORDS_MAX], *buffer = NULL;
    const size_t count = job_payload_words(job, &words);
    size_t inner_count = 0;
    int r = 1;

    if (!is_script && job->payload_case != CHRONOS__V1__JOB_SPEC__PAYLOAD_COMMAND)
        return 1;
    *ret = (struct cron_command){.is_escaped = true};
    if (is_script && job->like_cron && !(buffer = arena_alloc(arena, strlen(job->shell) + 1)))
        return -ENOMEM;
    if (buffer)
        inner_count = unescape((struct decoder){.in = job->shell, .out = buffer}, ret, inner);
    if (inner_count > 0)
        r = split(inner, inner_count, inner_count == 1, arena, ret);
    if (r <= 0)
        return r;
    *ret = (struct cron_command){0};
    return split(words, count, is_script, arena, ret);
}
