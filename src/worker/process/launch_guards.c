/* The added text must work with any option and trap of the shell. It therefore does its work in
 * subshells, quotes its expansions, and lets no command fail outside a condition. */
#include "worker/process/launch_guards.h"

#include "lib/job/cron_rules.h"
#include "lib/secrets/masked.h"
#include "worker/keeper/exchange.h"
#include "worker/process/idioms.h"

#include <ctype.h>
#include <errno.h>
#include <limits.h>
#include <mntent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define SKIP(why)                                                                                  \
    "{ echo '" EXCHANGE_SKIP_START why "\"' >|\"${CHRONOS_RESULT-}\"; } 2>/dev/null || :"
/* Exits with 0 if a test is false, without reporting a skip. */
#define ACCEPTED_TEST "{ %.*s || case $? in %s) exit 0;; *) exit \"$?\";; esac; }"
#define NO_MOUNT "the mount " /* starts a cause that is a failure */
#define DELIMITERS " \t\n'\"`=<>;&|()"
#define CONFLICT "213" /* the exit code with which flock reports a held lock to the added text */

/* Returns true if @path, after resolving links, has one of the file names in @list. */
static bool resolves_to(const char *list, const char *path) {
    char real[PATH_MAX];

    return realpath(path, real) &&
           shell_is_one_of(list, strrchr(real, '/') + 1, strchr(real, '\0'));
}

/* Returns the first mount point in the table @path for which @compare returns 0, or NULL. */
static const char *find_mount(const char *path, int (*compare)(const char *dir, const char *text),
                              const char *text, char buffer[PATH_MAX]) {
    FILE *table = setmntent(path, "re");
    const char *found = NULL;

    for (struct mntent e; table && !found && getmntent_r(table, &e, buffer, PATH_MAX);) {
        for (char *end = strchr(e.mnt_dir, '\0'); end > e.mnt_dir && end[-1] == '/';)
            *--end = '\0';
        found = e.mnt_dir[0] == '/' && compare(e.mnt_dir, text) == 0 ? e.mnt_dir : NULL;
    }
    (void) endmntent(table);
    return found;
}

/* Returns 0 if @line names a path at or below @dir, and nothing is mounted on @dir. Links are
 * resolved last, because that can block on a mounted file system. */
static int check_mount(const char *dir, const char *line) {
    char real[PATH_MAX], buffer[PATH_MAX];

    for (const char *p = line; (p = strstr(p, dir)); p++)
        if ((p == line || strchr(DELIMITERS, p[-1])) && strchr("/" DELIMITERS, p[strlen(dir)]))
            return find_mount("/proc/self/mounts", strcmp, dir, buffer) ||
                   (realpath(dir, real) && find_mount("/proc/self/mounts", strcmp, real, buffer));
    return 1;
}

/* Returns the mount point of a missing file system on which @line names a path, or NULL. @line is
 * NULL if file systems may be missing. */
static const char *missing_mount(const char *line, char buffer[PATH_MAX]) {
    return line ? find_mount("/etc/fstab", check_mount, line, buffer) : NULL;
}

/* A test ignores the exit code of a command substitution. If that is one simple command whose
 * failure is an error, *io_test gets a variable in its place, and the result is the text that sets
 * the variable. Otherwise the result is "", or NULL if memory runs out. */
static const char *take_substitution(struct shell_command *io_test, struct arena *arena) {
    const char *start = io_test->start, *open = start + strcspn(start, "`'\\"), *inner = "", *end;
    const char *dollar = strstr(start, "$(");
    struct shell_command parts[SHELL_COMMANDS_MAX];
    size_t n = 0;

    open = dollar && dollar < open ? dollar : open;
    if (open >= io_test->end || !strchr("$`", *open) || open[2] == '(' ||
        shell_has(start, open, "${") || shell_has(start, open, "&&") ||
        shell_has(start, open, "||"))
        return "";
    for (end = open + 1; n == 0 && (end = strchr(end + 1, *open == '`' ? '`' : ')'));) {
        const char *first = open + (*open == '`' ? 1 : 2);

        if (end >= io_test->end)
            return "";
        inner = arena_printf(arena, "%.*s", (int) (end - first), first);
        if (!inner)
            return NULL;
        n = shell_split(inner, true, parts);
    }
    if (n != 1 || parts->next || strstr(inner, "2>") || strstr(inner, "&>") ||
        (*open == '`' && strchr(inner, '\\')) || idiom_is_search(parts))
        return "";
    io_test->start = arena_printf(arena, "%.*s${chronos_text}%.*s", (int) (open - start), start,
                                  (int) (io_test->end - end - 1), end + 1);
    if (!io_test->start)
        return NULL;
    io_test->end = strchr(io_test->start, '\0');
    return arena_printf(arena, "chronos_text=%.*s; chronos_code=$?; ", (int) (end + 1 - open),
                        open);
}

/* Returns the text from @p to @end without passwords, in a form that needs no quoting in SKIP. */
static const char *shown(const char *p, const char *end, struct arena *arena) {
    char *text = arena_printf(arena, "%.*s", (int) (end - p), p), *out;

    text = out = text ? masked_command_line(text, arena) : NULL;
    for (p = text; text && *p && out - text < 200; p++)
        if (!strchr("'\"\\", *p))
            *out++ = *p >= ' ' && *p <= '~' ? *p : '?';
    if (text)
        *out = '\0';
    return text;
}

/* The command under the lock may itself exit with CONFLICT, so a second flock confirms that the
 * lock is held. If the lock is free by then, the cause is unknown, and the line fails with 1. */
static const char *marked_lock(const struct shell_command *c, const char *lock, const char *code,
                               struct arena *arena) {
    static const char format[] =
        "{ %s%.*s-E " CONFLICT " %.*s || (set -- \"$?\"; [ \"$1\" = " CONFLICT
        " ] || exit \"$1\"; "
        "%.*s-n -E " CONFLICT " %.*s /bin/true >/dev/null 2>&1 && exit 1; [ \"$?\" = " CONFLICT
        " ] || exit 1; " SKIP("the lock %s was held") "; exit %.*s)%s; }";
    const char *end = shell_word_end(lock, true), *name = shown(lock, end, arena);
    const bool is_exec = strncmp(c->start, "exec ", 5) == 0;
    const char *start = c->start + (is_exec ? 5 : 0);
    const int head = (int) (lock - start);

    /* No trap runs after exec, and none runs for one command of a pipeline. */
    return name ? arena_printf(arena, format, is_exec ? "trap - EXIT; " : "", head, start,
                               (int) (c->end - lock), lock, head, start, (int) (end - lock), lock,
                               name, (int) strcspn(code, " \t"), code,
                               is_exec || c->next == SHELL_PIPE ? " || exit" : "")
                : NULL;
}

/* Returns the start of the cause to report if the false guard @c ends @line with an error. @line is
 * as for missing_mount(). */
static const char *subject_of(const struct shell_command *c, const char *line,
                              struct arena *arena) {
    char buffer[PATH_MAX];
    const char *dir = missing_mount(line, buffer);

    if (!dir)
        return line && idiom_needs_mount(c) ? NO_MOUNT "check" : "the guard";
    dir = shown(dir, strchr(dir, '\0'), arena);
    return dir ? arena_printf(arena, NO_MOUNT "point %s is not mounted, and the guard", dir) : NULL;
}

/* Returns "" if the outcome of @c is ambiguous. */
static const char *marked_guard(const struct shell_command *c, const char *line, bool succeeds,
                                bool may_substitute, struct arena *arena) {
    static const char if_true[] =
        "{ %s%.*s && { %s" SKIP("the guard `%s` was true") "; exit 0; }; %s}";
    static const char if_false[] = "{ %s%.*s || { (set -- \"$?\"; case $1 in %s) %s" SKIP(
        "%s `%s` was false") "; exit %s;; esac; exit \"$1\"); exit; }; %s}";
    struct shell_command test = *c;
    const char *name = shown(c->start, c->end, arena), *code = succeeds ? "0" : "\"$1\"";
    const char *before = may_substitute && idiom_is_test(c) ? take_substitution(&test, arena) : "";
    const char *subject =
        succeeds || c->next == SHELL_OR ? "the guard" : subject_of(c, line, arena);
    const char *check = "", *after = "";

    if (before && before[0]) {
        /* A program that fails and prints an answer, as diff does, may not have had an error. */
        check = c->next == SHELL_OR ? "[ \"$chronos_code\" = 0 ] || exit 0; "
                                    : arena_printf(arena,
                                                   "case $chronos_code,${chronos_text:+x} in 0,*) "
                                                   ";; *,) exit \"$1\";; *) exit %s;; esac; ",
                                                   code);
        after = "eval \"unset chronos_text chronos_code; (exit $?)\"; ";
    }
    if (!name || !before || !check || !subject)
        return NULL;
    if (!idiom_is_unambiguous(&test))
        return "";
    return c->next == SHELL_OR
               ? arena_printf(arena, if_true, before, (int) (test.end - test.start), test.start,
                              check, name, after)
               : arena_printf(arena, if_false, before, (int) (test.end - test.start), test.start,
                              idiom_false_codes(c), check, subject, name, code, after);
}

/* Returns the text from @start to @end and the values of the variables of @envp that it uses, or
 * NULL. */
static const char *with_values(const char *start, const char *end, char *const *envp,
                               struct arena *arena) {
    const char *line = arena_printf(arena, "%.*s", (int) (end - start), start), *text = line;

    for (char *const *e = envp; text && *e; e++) {
        const size_t len = strcspn(*e, "=");
        const char *p = line;

        while ((p = strchr(p, '$'))) {
            p += 1 + (p[1] == '{');
            if (strncmp(p, *e, len) == 0 && !isalnum((unsigned char) p[len]) && p[len] != '_')
                break;
        }
        if (p)
            text = arena_printf(arena, "%s %s", text, *e + len);
    }
    return text;
}

static bool has_optional_mounts(char *const *envp) {
    for (char *const *e = envp; *e; e++)
        if (strcmp(*e, CRON_MOUNTS "=optional") == 0)
            return true;
    return false;
}

/* Returns true if the line can do further work after @c has failed. Its commands end at @end. */
static bool works_without(const struct shell_command *c, const struct shell_command *end) {
    /* A pipeline can succeed although @c has failed, so `&&` after it can run its command. */
    const unsigned passed = c->next == SHELL_AND ? SHELL_AND | SHELL_PIPE : SHELL_PIPE;

    while (c->next & passed && c + 1 < end)
        c++;
    if (c->next & (SHELL_OR | SHELL_SEQUENCE))
        return c + 1 == end || !idiom_only_succeeds(c + 1);
    return c->next != 0;
}

int launch_guards_mark(char **argv, char *const *envp, bool was_packed, struct arena *arena) {
    const char *shell = strrchr(argv[0], '/'), *line = "", *copied, *paths;
    struct shell_command commands[SHELL_COMMANDS_MAX];
    bool has_worked = false, only_tests = true, accepts_tests;
    size_t n;

    if (!shell || !shell_is_one_of("/sh /bash /dash /zsh", shell, strchr(shell, '\0')) ||
        !argv[1] || strcmp(argv[1], "-c") != 0 || !argv[2] || argv[3])
        return 0;
    copied = argv[2];
    paths = with_values(copied, strchr(copied, '\0'), envp, arena);
    if (!paths)
        return -ENOMEM;
    if (has_optional_mounts(envp))
        paths = NULL;
    /* In these lines, release 0.5.0 accepted any false test at the start. */
    accepts_tests = strcmp(shell, "/zsh") != 0 && !was_packed && !strstr(copied, "$?");
    n = shell_split(copied, resolves_to("bash zsh", argv[0]), commands);
    for (const struct shell_command *c = commands; c < commands + n; c++) {
        const char *codes = has_worked ? NULL : idiom_false_codes(c), *text = "";
        const char *conflict_code = "1", *lock = idiom_find_lock(c, &conflict_code);
        /* The shell runs nothing else if the first operator short-circuits. */
        const bool decides =
            c->next & (SHELL_AND | SHELL_OR) && (c->later & ~(unsigned) SHELL_PIPE) == c->next;
        const char *named = paths;
        char buffer[PATH_MAX];
        bool succeeds;

        only_tests = only_tests && idiom_is_test(c) && c->next == SHELL_AND;
        /* Only the paths of a leading test count, because the command may mount its own disk. */
        if (only_tests && paths && !(named = with_values(c->start, c->end, envp, arena)))
            return -ENOMEM;
        succeeds = only_tests && !missing_mount(named, buffer);
        /* `TEST || exit 1` is a check, and has done its work if the test is true. */
        if (codes && decides && (c->next == SHELL_AND || strncmp(c[1].start, "exit ", 5) != 0))
            text = marked_guard(c, named, succeeds, accepts_tests, arena);
        else if (lock && !works_without(c, commands + n) &&
                 resolves_to("flock", "/usr/bin/flock")) /* that of BusyBox lacks -E */
            text = marked_lock(c, lock, conflict_code, arena);
        if (text && !text[0] && codes && succeeds && accepts_tests &&
            shell_ends_after(c, commands + n))
            text = arena_printf(arena, ACCEPTED_TEST, (int) (c->end - c->start), c->start, codes);
        if (text && text[0]) {
            line = arena_printf(arena, "%s%.*s%s", line, (int) (c->start - copied), copied, text);
            copied = c->end;
        }
        if (!text || !line)
            return -ENOMEM;
        if (!codes && c->next == SHELL_OR) /* the rest handles a failure */
            break;
        /* The guard after an ambiguous `||` may run because of an error. */
        has_worked |= !(codes && (c->next == SHELL_AND || (c->next == SHELL_OR && text[0]))) &&
                      !idiom_prepares(c);
    }
    argv[2] = arena_printf(arena, "%s%s", line, copied);
    return argv[2] ? 0 : -ENOMEM;
}

enum launch_skip launch_guards_reason(struct slice result, char *out, size_t bytes) {
    const size_t start = strlen(EXCHANGE_SKIP_START);

    if (result.len <= start || memcmp(result.data, EXCHANGE_SKIP_START, start) != 0)
        return LAUNCH_SKIP_NONE;
    (void) snprintf(out, bytes, "%.*s", (int) (result.len - start - 1), result.data + start);
    return strncmp(out, NO_MOUNT, strlen(NO_MOUNT)) == 0 ? LAUNCH_SKIP_NO_MOUNT
                                                         : LAUNCH_SKIP_INTENDED;
}
