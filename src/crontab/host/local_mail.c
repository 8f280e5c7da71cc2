#include "crontab/host/local_mail.h"

#include "base/words.h"
#include "cli/must.h"
#include "platform/os/files.h"

#include <limits.h>
#include <pwd.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#define FILE_BYTES_MAX ((size_t) 4 * 1024 * 1024)
#define NAMES_MAX 64 /* local names that one user's aliases can lead to */
#define BETWEEN ", \t\r\n"

/* Returns the content of the regular file @path without its comments, or "" if it cannot be read.
 */
static char *read_file(const char *path, struct arena *arena) {
    struct stat st;
    const bool is_file = stat(path, &st) == 0 && S_ISREG(st.st_mode);
    const size_t bytes = is_file ? MIN((size_t) st.st_size, FILE_BYTES_MAX) + 1 : 1;
    char *text = must_have(arena_zalloc(arena, bytes));

    if (is_file)
        (void) !files_read_text(path, text, bytes);
    for (char *p = text; (p = strchr(p, '#'));)
        memset(p, ' ', strcspn(p, "\n"));
    return text;
}

const char *local_mail_domain(struct arena *arena) {
    char *name = read_file("/etc/mailname", arena);
    char host[HOST_NAME_MAX + 1] = "";

    if (access("/usr/sbin/sendmail", X_OK) < 0)
        return NULL;
    name[strcspn(name, BETWEEN)] = '\0';
    (void) gethostname(host, sizeof(host) - 1);
    return name[0] ? name : must_have(arena_strdup(arena, host));
}

/* Returns the targets of @name in @aliases, or NULL if it has no alias. A line that starts with a
 * space continues the previous one. */
static char *alias_of(const char *aliases, const char *name, struct arena *arena) {
    for (const char *p = aliases; *p; p += strcspn(p, "\n"), p += *p == '\n') {
        const char *colon, *end;

        if (strncasecmp(p, name, strlen(name)) != 0)
            continue;
        colon = p + strlen(name) + strspn(p + strlen(name), " \t");
        if (*colon != ':')
            continue;
        for (end = colon; *end && (*end != '\n' || end[1] == ' ' || end[1] == '\t');)
            end++;
        return must_have(arena_printf(arena, "%.*s", (int) (end - colon - 1), colon + 1));
    }
    return NULL;
}

/* Returns the targets in the .forward file of the user @name, or NULL if there are none. */
static char *forward_of(const char *name, struct arena *arena) {
    const struct passwd *pw = getpwnam(name);
    char *text =
        pw ? read_file(must_have(arena_printf(arena, "%s/.forward", pw->pw_dir)), arena) : NULL;

    return text && text[strspn(text, BETWEEN)] ? text : NULL;
}

struct expansion {
    struct arena *arena;
    const char *domain;
    const char *result;
    const char *names[NAMES_MAX]; /* the local names that have been reached */
    size_t count;
};

static void add_address(struct expansion *x, const char *address) {
    if (!strchr(address, '@'))
        address = must_have(arena_printf(x->arena, "%s@%s", address, x->domain));
    if (!words_have(x->result, ',', address, strlen(address)))
        x->result = must_have(
            arena_printf(x->arena, "%s%s%s", x->result, x->result[0] ? "," : "", address));
}

static bool is_reached(const struct expansion *x, const char *name) {
    for (size_t i = 0; i < x->count; i++)
        if (strcmp(x->names[i], name) == 0)
            return true;
    return false;
}

static void expand(struct expansion *x, const char *name, char *targets) {
    /* Only the host's own mail server can deliver to a program, a file or a list in a file. */
    if (!targets || (strpbrk(targets, "|/\"<") && !strstr(targets, "/dev/null"))) {
        add_address(x, name);
        return;
    }
    while (targets) {
        const char *word = strsep(&targets, BETWEEN);

        if (word[0] == '\0' || word[0] == '/')
            continue;
        if (word[0] == '\\' || strchr(word, '@') || strcmp(word, name) == 0)
            add_address(x, word + (word[0] == '\\'));
        else if (!is_reached(x, word) && x->count < NAMES_MAX)
            x->names[x->count++] = word;
    }
}

const char *local_mail_addresses(const char *name, const char *domain, bool follows_aliases,
                                 struct arena *arena) {
    const char *aliases = follows_aliases ? read_file("/etc/aliases", arena) : "";
    struct expansion x = {
        .arena = arena, .domain = domain, .result = "", .names = {name}, .count = 1};

    for (size_t i = 0; i < x.count; i++) {
        char *targets = alias_of(aliases, x.names[i], arena);

        expand(&x, x.names[i],
               targets || !follows_aliases ? targets : forward_of(x.names[i], arena));
    }
    return x.result;
}
