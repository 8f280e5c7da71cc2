/* This is a heuristic and not a shell parser. Quotes are treated as spaces, so that the program
 * inside `sh -c '...'` is found too. */
#include "crontab/syntax/crontab_name.h"

#include "base/bytes.h"
#include "base/words.h"
#include "cli/must.h"
#include "lib/secrets/passwords.h"

#include <ctype.h>
#include <string.h>

#define NAME_BYTES_MAX 40
#define SPACES " \t\n'\"(){}"
#define SEPARATORS ";|&"

/* A command that starts with one of these only prepares or guards the real one. */
static const char preparations[] =
    ". : [ [[ cd command echo exit export false fi done for mkdir mountpoint pgrep pidof printf "
    "set sleep source test true type ulimit umask unset which";
/* These run the command in their arguments. */
static const char wrappers[] =
    "! bash busybox chronic chrt cronic dash do else env eval exec flock if ionice java ksh nice "
    "node nohup perl php python ruby run-one run-parts runuser setsid sh stdbuf su sudo "
    "systemd-cat taskset then time timeout until while xargs zsh";
/* The first operand of these wrappers is a lock file or a user. */
static const char with_operand[] = "flock su";
/* These options of wrappers take a separate value that is not a number. */
static const char with_value[] = "-g -s -t -u --user";
/* These programs take the name of the actual task as their first operand. */
static const char with_task[] = "artisan console django-admin drush manage occ rails rake wp";
/* These preparations name an entry only if it has no other command. */
static const char least_telling[] = "cd export set source test ulimit umask";
static const char extensions[] = ".bash .jar .js .php .pl .py .rb .sh";

static bool is_in(const char *list, struct slice word) {
    return word.len > 0 && words_have(list, ' ', (const char *) word.data, word.len);
}

/* Returns the end of the word at @p. A command substitution or a redirection such as 2>&1 is part
 * of the word. */
static const char *word_end(const char *p) {
    unsigned depth = 0;
    bool in_backticks = false;

    for (char before = '\0'; *p; before = *p++) {
        if (before == '=' && strchr("'\"", *p) && strchr(p + 1, *p))
            p = strchr(p + 1, *p); /* a quoted value is not a program */
        else if (before == '$' && strchr("({", *p))
            depth++;
        else if (depth > 0 && strchr("(){}", *p))
            depth = strchr("({", *p) ? depth + 1 : depth - 1;
        else if (*p == '`')
            in_backticks = !in_backticks;
        else if (depth == 0 && !in_backticks && strchr(SPACES SEPARATORS, *p) &&
                 (*p != '&' || before != '>'))
            break;
    }
    return p;
}

/* Returns the next word of the current command, or an empty slice at its end. */
static struct slice next_word(const char **p) {
    const char *start = *p + strspn(*p, SPACES);

    *p = word_end(start);
    return slice_of(start, (size_t) (*p - start));
}

static struct slice base_name(struct slice path) {
    const uint8_t *slash;

    while (path.len > 1 && path.data[path.len - 1] == '/')
        path.len--;
    slash = memrchr(path.data, '/', path.len);
    return slash ? slice_of(slash + 1, path.len - (size_t) (slash + 1 - path.data)) : path;
}

/* Removes a version number, as in python3.11. */
static struct slice without_version(struct slice name) {
    while (name.len > 0 && (isdigit(name.data[name.len - 1]) || name.data[name.len - 1] == '.'))
        name.len--;
    return name;
}

static bool is_number(struct slice word) {
    size_t digits = strspn((const char *) word.data, "0123456789.");

    return isdigit(word.data[0]) && digits + 1 >= word.len; /* such as 19 or 30m */
}

static bool is_redirection_or_assignment(struct slice word) {
    return memchr(word.data, '=', word.len) || memchr(word.data, '>', word.len) ||
           word.data[0] == '<';
}

/* Returns the program of the command at *p, or an empty slice if the command is a preparation. Sets
 * *io_fallback to the first word that was skipped, if it has no better one. */
static struct slice program_of_command(const char **p, struct slice *io_fallback) {
    struct slice word, wrapper = {0};
    bool skips_operand = false;

    while ((word = next_word(p)).len > 0) {
        const struct slice name = base_name(word);

        if (slice_is(word, "-e") && !slice_is(wrapper, "flock"))
            break; /* an inline script */
        if (is_in(with_value, word) && !slice_is(wrapper, "flock"))
            (void) next_word(p);
        if (word.data[0] == '-' || is_number(word) || is_redirection_or_assignment(word))
            continue;
        if (skips_operand) {
            skips_operand = false;
            continue;
        }
        if ((io_fallback->len == 0 || is_in(least_telling, *io_fallback)) && isalpha(name.data[0]))
            *io_fallback = name;
        if (is_in(preparations, name))
            break;
        if (!is_in(wrappers, name) && !is_in(wrappers, without_version(name)))
            return name;
        wrapper = name;
        skips_operand = is_in(with_operand, name);
    }
    return (struct slice){0};
}

static const char *clean(struct slice name, struct arena *arena) {
    const uint8_t *dot = name.len > 0 ? memrchr(name.data, '.', name.len) : NULL;
    char *out = must_have(arena_zalloc(arena, NAME_BYTES_MAX + 1));
    size_t used = 0;

    if (dot && is_in(extensions, slice_of(dot, name.len - (size_t) (dot - name.data))))
        name.len = (size_t) (dot - name.data);
    for (size_t i = 0; i < name.len && used < NAME_BYTES_MAX; i++) {
        const char c = (char) name.data[i];

        if (isalnum(name.data[i]) || (used > 0 && strchr("._-", c)))
            out[used++] = c;
        else if (used > 0 && out[used - 1] != '-')
            out[used++] = '-';
    }
    while (used > 0 && !isalnum((unsigned char) out[used - 1]))
        out[--used] = '\0';
    return used > 0 ? out : "entry";
}

/* Appends the task at @p to @program, as in "artisan-queue-prune". */
static const char *with_subcommand(const char *program, const char *p, struct arena *arena) {
    struct slice word;

    if (!is_in(with_task, slice_of_text(program)))
        return program;
    do
        word = next_word(&p);
    while (word.len > 0 && word.data[0] == '-');
    return word.len > 0 && isalpha(word.data[0]) && !is_redirection_or_assignment(word)
               ? must_have(arena_printf(arena, "%s-%s", program, clean(word, arena)))
               : program;
}

/* Overwrites a value and the quotes around it, so that it reads as part of an assignment. */
static void erase_value(void *arg, size_t start, size_t end) {
    char *command = arg;

    while (start > 0 && strchr("'\"\\", command[start - 1]))
        start--;
    end += strspn(command + end, "'\"\\");
    memset(command + start, '=', end - start);
}

const char *crontab_program_name(const char *command, struct arena *arena) {
    char *erased = must_have(arena_strdup(arena, command));
    struct slice fallback = {0};

    (void) passwords_find(&(struct passwords_word){.text = slice_of_text(command)},
                          PASSWORDS_AND_ASSIGNMENTS, erase_value, erased);
    for (const char *p = erased; *p; p += strspn(p, SEPARATORS)) {
        const struct slice name = program_of_command(&p, &fallback);

        if (name.len > 0)
            return with_subcommand(clean(name, arena), p, arena);
        while (next_word(&p).len > 0)
            continue;
    }
    return clean(fallback, arena);
}
