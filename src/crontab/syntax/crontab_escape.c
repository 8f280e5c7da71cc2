#include "crontab/syntax/crontab_escape.h"

#include "base/utf8.h"
#include "cli/must.h"
#include "crontab/syntax/crontab.h"
#include "lib/job/cron_command.h"
#include "lib/job/job_payload.h"

#include <string.h>

/* Returns the length of the character at @text, or 0 if it is invalid or a control character. */
static size_t plain_length(const char *text) {
    if (((unsigned char) *text < ' ' && !strchr("\t\n", *text)) || *text == 0x7f)
        return 0;
    return utf8_decode((const uint8_t *) text, strnlen(text, 4), NULL);
}

bool crontab_is_plain(const char *text) {
    while (*text && plain_length(text) > 0)
        text += plain_length(text);
    return !*text;
}

bool crontab_needs_export(const struct crontab_variable *v) {
    return cron_command_is_reserved(v->name) || !crontab_is_plain(v->value);
}

/* Appends @text as one word of sh that consists of plain text. */
static void append_escaped(struct buf *b, const char *text) {
    must_print(b, "'");
    for (size_t n; *text; text += MAX(n, (size_t) 1)) {
        n = plain_length(text);
        if (n == 0)
            must_print(b, "'\"$(printf '\\%03o')\"'", (unsigned char) *text);
        else
            must_print(b, "%.*s%s", (int) n, text, *text == '\'' ? "\\''" : "");
    }
    must_print(b, "'");
}

void crontab_escape(const struct crontab_variable *variables, size_t variables_count,
                    Chronos__V1__JobSpec *job, struct arena *arena) {
    _cleanup_(buf_done) struct buf script = {.max = 32 * CRONTAB_BYTES_MAX};
    char *const *words;
    const size_t count = job_payload_words(job, &words);
    bool is_needed = false;

    for (const struct crontab_variable *v = variables; v < variables + variables_count; v++) {
        if (!crontab_needs_export(v))
            continue;
        must_print(&script, "export %s=", v->name);
        append_escaped(&script, v->value);
        must_print(&script, "; ");
    }
    for (size_t i = 0; i < count; i++)
        is_needed = is_needed || !crontab_is_plain(words[i]);
    if (!is_needed && script.len == 0)
        return;
    must_print(&script, "%s",
               job->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL ? "eval" : "exec");
    for (size_t i = 0; i < count; i++) {
        must_print(&script, " ");
        append_escaped(&script, words[i]);
    }
    job->shell =
        must_have(arena_printf(arena, "%.*s", (int) script.len, (const char *) script.data));
    job->payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL;
}
