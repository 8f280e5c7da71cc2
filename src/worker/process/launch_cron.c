/* The parts of a launch that jobs from crontabs need: mail, and guards such as `test -x FILE &&`.
 */
#include "worker/process/launch.h"

#include "base/utf8.h"
#include "base/words.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#define GUARDS_MAX 8
#define FIELD_BYTES_MAX 700 /* a header line may have 998 */

/* ---- mail ------------------------------------------------------------------------------------ */

static const char *variable(const Chronos__V1__JobSpec *spec, const char *name,
                            const char *fallback) {
    for (size_t i = 0; i < spec->n_env; i++)
        if (strcmp(spec->env[i]->key, name) == 0 && spec->env[i]->value[0])
            return spec->env[i]->value;
    return fallback;
}

/* Returns the start of @text without control characters, which could begin another header field. */
static const char *one_line(struct launch *l, const char *text) {
    char *line =
        arena_printf(&l->arena, "%.*s", (int) utf8_cut(slice_of_text(text), FIELD_BYTES_MAX), text);

    for (char *p = line; p && *p; p++)
        if ((unsigned char) *p < ' ' || *p == 0x7f)
            *p = ' ';
    return line ? line : "";
}

static bool is_shell_line(char *const *argv) {
    return argv[1] && strcmp(argv[1], "-c") == 0 && argv[2] && !argv[3];
}

/* The subject and the sender are those of cron, because mail filters rely on them. */
int launch_set_mail(struct launch *l, const char *home, const struct ref *ref,
                    const Chronos__V1__Assignment *a) {
    const Chronos__V1__JobSpec *spec = a->spec;
    char host[HOST_NAME_MAX + 1] = "";

    (void) gethostname(host, sizeof(host) - 1);
    l->mail_is_optional = !strchr(spec->mail_to, '@');
    l->mail_home = arena_printf(&l->arena, "HOME=%s", home);
    l->mail_header = arena_printf(
        &l->arena,
        "From: %s (Cron Daemon)\nTo: %s\nSubject: Cron <%s@%.*s> %s\nMIME-Version: "
        "1.0\nContent-Type: %s\n"
        "Content-Transfer-Encoding: %s\nAuto-Submitted: auto-generated\nX-Chronos-Job: %s\n\n",
        one_line(l, variable(spec, "MAILFROM", "root")), one_line(l, spec->mail_to),
        l->as.name ? l->as.name : "chronos", (int) strcspn(host, "."), host,
        one_line(l, l->argv[is_shell_line(l->argv) ? 2 : 0]),
        one_line(l, variable(spec, "CONTENT_TYPE", "text/plain; charset=UTF-8")),
        one_line(l, variable(spec, "CONTENT_TRANSFER_ENCODING", "8bit")), ref->job_id);
    return l->mail_home && l->mail_header ? 0 : -ENOMEM;
}

/* ---- guards ---------------------------------------------------------------------------------- */

/* Returns the end of the simple command at @p, or NULL if its syntax is not understood. */
static const char *command_end(const char *p) {
    char open[16]; /* the characters that close the enclosing quotes and substitutions */
    size_t depth = 0;

    for (const char *start = p; *p && depth < sizeof(open); p++) {
        const char closer = depth > 0 ? open[depth - 1] : '\0';

        if (*p == closer)
            depth--;
        else if (closer == '\'')
            continue;
        else if (*p == '\\' && p[1])
            p++;
        else if (*p == '`' || (closer != '"' && strchr("'\"", *p)))
            open[depth++] = *p;
        else if (*p == '(' && (closer != '"' || p[-1] == '$'))
            open[depth++] = ')';
        else if (depth == 0 && strchr(";|#\n&", *p) && !(*p == '&' && p > start && p[-1] == '>'))
            return p;
    }
    return NULL;
}

/* If @p starts with a guard and `&&`, returns the position of that operator. Otherwise NULL. */
static const char *guard_end(const char *p) {
    static const char *const guards[] = {"test ", "[ ", "[[ ", "command -v ", "/usr/bin/test "};

    p += strspn(p, " \t");
    for (size_t i = 0; i < ARRAY_LEN(guards); i++) {
        if (strncmp(p, guards[i], strlen(guards[i])) != 0)
            continue;
        p = p[1] == '[' ? strstr(p, " ]]") : p;
        p = p ? command_end(p) : NULL;
        return p && strncmp(p, "&&", 2) == 0 ? p : NULL;
    }
    return NULL;
}

/* A false guard gets the status 213, and the shell exits with 0 if that is still the last status.
 * The rest of the line thus keeps its meaning, as in `test -f A && B || C`, unless it uses the
 * status. */
int launch_accept_guards(struct launch *l) {
    const char *shell = strrchr(l->argv[0], '/'), *rest, *end, *guards = "";

    if (!is_shell_line(l->argv) || !shell ||
        !words_have("/sh /bash /dash", ' ', shell, strlen(shell)) || strstr(l->argv[2], "$?") ||
        !guard_end(l->argv[2]))
        return 0;
    rest = l->argv[2];
    for (int i = 0; i < GUARDS_MAX && guards && (end = guard_end(rest)); i++, rest = end + 2)
        guards = arena_printf(&l->arena,
                              "%s{ %.*s|| case $? in %s) trap '[ $? != 213 ] || exit 0' EXIT; "
                              "(exit 213);; *) (exit $?);; esac; } &&",
                              guards, (int) (end - rest), rest,
                              rest[strspn(rest, " \t")] == 'c' ? "1|127" : "1");
    l->argv[2] = guards ? arena_printf(&l->arena, "%s%s", guards, rest) : NULL;
    return l->argv[2] ? 0 : -ENOMEM;
}
