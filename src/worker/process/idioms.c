#include "worker/process/idioms.h"

#include <ctype.h>
#include <string.h>

/* The first words of each guard, and the exit codes that mean "false". Any other is an error. */
static const char *const guards[][2] = {
    {"test", "1"},
    {"[", "1"},
    {"[[", "1"},
    {"command -v", "1|127"},
    {"type", "1|127"},
    {"which", "1"},
    {"mountpoint -q", "1|32"}, /* 1 for a missing directory, and in old versions instead of 32 */
    {"mountpoint", "32"},
    {"grep", "1"},
    {"pgrep", "1"},
    {"pidof", "1"},
    {"on_ac_power", "1"},
    {"systemctl is-active", "3"},
    {"systemctl -q is-active", "3"},
    {"systemctl --quiet is-active", "3"},
};

/* Skips the directory of a system program. */
static const char *skip_directory(const char *p) {
    const char *name = p + (strncmp(p, "/usr", 4) == 0 ? 4 : 0);

    return strncmp(name, "/bin/", 5) == 0    ? name + 5
           : strncmp(name, "/sbin/", 6) == 0 ? name + 6
                                             : p;
}

static const char *name_of(const struct shell_command *c) {
    return skip_directory(shell_skip_blanks(c->start + (strncmp(c->start, "! ", 2) == 0)));
}

static bool has_option(const struct shell_command *c, char letter) {
    for (const char *p = c->start, *end; p < c->end && (end = shell_word_end(p, true)) && end > p;
         p = shell_skip_blanks(end))
        if (*p == '-' && memchr(p, letter, (size_t) (end - p)))
            return true;
    return false;
}

const char *idiom_false_codes(const struct shell_command *c) {
    const char *name = name_of(c);

    for (size_t i = 0; i < ARRAY_LEN(guards); i++)
        if (strncmp(name, guards[i][0], strlen(guards[i][0])) == 0 &&
            strchr(" \t&|", name[strlen(guards[i][0])]))
            return c->start[0] == '!' ? "1" : guards[i][1];
    return NULL;
}

bool idiom_is_test(const struct shell_command *c) {
    return shell_is_one_of("test [ [[ /usr/bin/test", c->start,
                           c->start + strcspn(c->start, " ")) ||
           strncmp(c->start, "command -v ", strlen("command -v ")) == 0;
}

bool idiom_needs_mount(const struct shell_command *c) {
    return *c->start != '!' &&
           shell_is_one_of("mountpoint", name_of(c), strpbrk(name_of(c), " \t&|"));
}

bool idiom_is_search(const struct shell_command *c) {
    return idiom_false_codes(c) ||
           shell_is_one_of("egrep fgrep fuser lsof ps", name_of(c), shell_word_end(c->start, true));
}

bool idiom_is_unambiguous(const struct shell_command *c) {
    const char *name = name_of(c), *p = name[1] == '[' ? strstr(name, " ]]") : name;

    /* Bash returns 1 if it cannot open a file. */
    for (p = p ? p : name; (p += strcspn(p, "<>")) < c->end; p += strspn(p, "<>"))
        if (p[1] != '&' && strncmp(p + strspn(p, "<> "), "/dev/null", 9) != 0)
            return false;
    /* With -f, pgrep would also search the text that is added to the line. */
    if (shell_has(name, c->end, "$(") || shell_has(name, c->end, "`") ||
        (strncmp(name, "pgrep", 5) == 0 && has_option(c, 'f')))
        return false;
    return c->next == SHELL_AND ||
           (c->start[0] != '!' && (strncmp(name, "grep", 4) != 0 || has_option(c, 'q')));
}

bool idiom_prepares(const struct shell_command *c) {
    const char *end = shell_word_end(c->start, true);

    return (c->next == SHELL_AND &&
            shell_is_one_of("cd . source export umask sleep", c->start, end)) ||
           (c->next == SHELL_SEQUENCE && shell_is_one_of("sleep", c->start, end));
}

bool idiom_only_succeeds(const struct shell_command *c) {
    const char *end = shell_word_end(c->start, true);

    if (c->next != 0 || !end)
        return false;
    return shell_is_one_of("true : echo printf logger", skip_directory(c->start), end) ||
           (shell_is_one_of("exit", c->start, end) &&
            shell_is_one_of("0", shell_skip_blanks(end), c->end));
}

const char *idiom_find_lock(const struct shell_command *c, const char **io_code) {
    bool is_flock = false, is_limited = false, is_value = false;
    /* If nothing follows, the line does the same without exec. */
    const char *p =
        shell_skip_blanks(c->start + (!c->later && strncmp(c->start, "exec ", 5) == 0 ? 5 : 0));
    const char *end;

    for (; p < c->end && (end = shell_word_end(p, true)) && end > p; p = shell_skip_blanks(end)) {
        const char *name = skip_directory(p), *letter = p + 1 + strspn(p + 1, "sexoFn");
        const char *key_end = MIN(p + strcspn(p, "="), end);

        if (is_value) {
            is_value = false;
        } else if (!is_flock) { /* these prefixes pass on the exit code */
            is_flock = shell_is_one_of("flock", name, end);
            is_value = shell_is_one_of("-s", p, end);
            if (!is_flock && !shell_is_one_of("nice ionice chrt timeout env nohup", name, end) &&
                !strchr("-0123456789", *p) && !(key_end < end && isupper((unsigned char) *p)))
                return NULL;
        } else if (*p != '-') { /* a number is a file descriptor */
            return is_limited && end < c->end && !strchr("0123456789<>&", *p) ? p : NULL;
        } else if (p[1] == '-') {
            const bool has_value =
                shell_is_one_of("--wait --timeout --conflict-exit-code", p, key_end);

            if (end == p + 2 || (p[2] == 'c' && has_value && c->next == SHELL_AND))
                return NULL;
            is_limited |=
                shell_is_one_of("--nb --nonblock --nonblocking --wait --timeout", p, key_end);
            is_value = has_value && key_end == end;
            if (p[2] == 'c' && has_value)
                *io_code = is_value ? shell_skip_blanks(end) : key_end + 1;
        } else {
            if (*letter == 'E' && c->next == SHELL_AND) /* after -E 0, the line continues */
                return NULL;
            is_limited |= *letter == 'w' || memchr(p, 'n', (size_t) (letter - p));
            is_value = letter + 1 == end;
            if (*letter == 'E')
                *io_code = shell_skip_blanks(letter + 1);
        }
    }
    return NULL;
}
