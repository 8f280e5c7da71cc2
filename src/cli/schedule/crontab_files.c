#include "cli/schedule/crontab_files.h"

#include "base/map.h"
#include "cli/common.h"
#include "cli/specfile/crontab.h"
#include "cli/must.h"

#include <ctype.h>
#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define FILES_MAX 4096

/* Directories of per-user crontabs, in which each file is named after its user. */
static const char *const spools[] = {"/var/spool/cron/crontabs/", "/var/spool/cron/tabs/",
                                     "/var/spool/cron/"};

/* ---- files ----------------------------------------------------------------------------------- */

static const char *user_of(const char *path) {
    for (size_t i = 0; i < ARRAY_LEN(spools); i++) {
        size_t len = strlen(spools[i]);

        if (strncmp(path, spools[i], len) == 0 && !strchr(path + len, '/'))
            return path + len;
    }
    return NULL;
}

static void add(struct crontab_files *f, const char *path, const char *identity,
                struct arena *arena) {
    struct crontab_file *item;

    for (size_t i = 0; i < f->count; i++)
        if (strcmp(f->items[i].identity, identity) == 0)
            return; /* given both directly and through its directory */
    if (f->count == FILES_MAX)
        must_do(ERR_LIMIT);
    item = &f->items[f->count++];
    item->path = must_have(arena_strdup(arena, path));
    item->identity = must_have(arena_strdup(arena, identity));
    item->user = user_of(item->identity);
}

/* Returns true if cron reads a file of this name in /etc/cron.d; see run-parts(8). */
static bool is_read_by_cron(const char *name) {
    for (const char *p = name; *p; p++)
        if (!isalnum((unsigned char) *p) && *p != '_' && *p != '-')
            return false;
    return true;
}

static int by_name(const void *a, const void *b) {
    return strcmp(((const struct crontab_file *) a)->path, ((const struct crontab_file *) b)->path);
}

static int add_directory(struct crontab_files *f, const char *path, const char *identity,
                         struct arena *arena) {
    size_t before = f->count;
    DIR *d = opendir(path);
    const struct dirent *e;

    if (!d)
        return cli_usage("%.256s: %s", path, strerror(errno));
    while ((e = readdir(d)) != NULL) {
        char *full = must_have(arena_printf(arena, "%s/%s", path, e->d_name));
        struct stat st;

        if (e->d_name[0] == '.' || stat(full, &st) < 0 || !S_ISREG(st.st_mode))
            continue;
        if (is_read_by_cron(e->d_name))
            add(f, full, must_have(arena_printf(arena, "%s/%s", identity, e->d_name)), arena);
        else
            fprintf(stderr, "%s: skipped because cron ignores files with such names\n", full);
    }
    (void) closedir(d);
    qsort(f->items + before, f->count - before, sizeof(*f->items), by_name);
    f->directories[f->directories_count++] = must_have(arena_printf(arena, "%s/", identity));
    return 0;
}

/* Returns the file name under which a crontab from standard input is recorded. The input is assumed
 * to be the output of the current user's `crontab -l`. */
static const char *own_crontab(struct arena *arena) {
    const struct passwd *pw = getpwuid(geteuid());

    return pw ? must_have(arena_printf(arena, "crontab of %s", pw->pw_name)) : "standard input";
}

static struct crontab_files files_new(size_t directories_max, struct arena *arena) {
    return (struct crontab_files){
        .items = must_have(arena_zalloc(arena, FILES_MAX * sizeof(struct crontab_file))),
        .directories = must_have(arena_zalloc(arena, (directories_max + 1) * sizeof(char *)))};
}

int crontab_files_find(char *const *paths, size_t count, struct arena *arena,
                       struct crontab_files *ret) {
    int rc = 0;

    *ret = files_new(count, arena);
    for (size_t i = 0; rc == 0 && i < count; i++) {
        char full[PATH_MAX];
        struct stat st;

        if (strcmp(paths[i], "-") == 0)
            add(ret, "-", own_crontab(arena), arena);
        else if (!realpath(paths[i], full) || stat(full, &st) < 0)
            rc = cli_usage("%.256s: %s", paths[i], strerror(errno));
        else if (S_ISDIR(st.st_mode))
            rc = add_directory(ret, paths[i], full, arena);
        else
            add(ret, paths[i], S_ISREG(st.st_mode) ? full : paths[i], arena);
    }
    return rc;
}

static bool is_in_directory(const char *identity, const char *directory) {
    size_t len = strlen(directory);

    return strncmp(identity, directory, len) == 0 && !strchr(identity + len, '/');
}

bool crontab_files_have(const struct crontab_files *files, const char *identity) {
    for (size_t i = 0; i < files->count; i++)
        if (strcmp(files->items[i].identity, identity) == 0)
            return true;
    for (size_t i = 0; i < files->directories_count; i++)
        if (is_in_directory(identity, files->directories[i]))
            return true;
    return false;
}

struct crontab_files crontab_files_empty_directories(const struct crontab_files *files,
                                                     struct arena *arena) {
    struct crontab_files empty = files_new(files->directories_count, arena);

    for (size_t i = 0; i < files->directories_count; i++) {
        bool has_file = false;

        for (size_t k = 0; k < files->count && !has_file; k++)
            has_file = is_in_directory(files->items[k].identity, files->directories[i]);
        if (!has_file)
            empty.directories[empty.directories_count++] = files->directories[i];
    }
    return empty;
}

/* ---- the user column ------------------------------------------------------------------------- */

static bool could_be_user(const char *word) {
    return !word[strspn(word, "abcdefghijklmnopqrstuvwxyz0123456789_-")] && word[0] != '-';
}

/* Returns true if @word is a shell keyword, a common program or a program on this machine. */
static bool is_program(const char *word) {
    static const char *const known[] = {"cd",     "command", "eval",   "exec",   "export", "for",
                                        "if",     "set",     "source", "time",   "ulimit", "umask",
                                        "unset",  "while",   "curl",   "docker", "java",   "php",
                                        "python", "python3", "ruby",   "sudo",   "wget"};
    static const char *const places[] = {"/usr/bin", "/usr/sbin", "/usr/local/bin", "/bin"};
    char path[PATH_MAX];

    for (size_t i = 0; i < ARRAY_LEN(known); i++)
        if (strcmp(word, known[i]) == 0)
            return true;
    for (size_t i = 0; i < ARRAY_LEN(places); i++) {
        (void) snprintf(path, sizeof(path), "%s/%.255s", places[i], word);
        if (access(path, X_OK) == 0)
            return true;
    }
    return false;
}

int crontab_files_column(const struct crontab_file *f, const char *text, const char *said,
                         struct arena *arena, bool *ret, struct errtext *reterr) {
    _cleanup_(bytesmap_done) struct bytesmap seen = {0};
    bool noted = false;
    char *copy, *line;
    unsigned number = 0;

    *ret = said ? strcmp(said, "true") == 0
                : strcmp(f->identity, "/etc/crontab") == 0 ||
                      strncmp(f->identity, "/etc/cron.d/", strlen("/etc/cron.d/")) == 0;
    if (said || *ret || f->user)
        return 0;
    copy = must_have(arena_strdup(arena, text + (strncmp(text, "\xef\xbb\xbf", 3) == 0 ? 3 : 0)));
    while ((line = strsep(&copy, "\n")) != NULL) {
        const char *next = "", *word = crontab_sixth_word(line, arena, &next);

        number++;
        if (!word || strchr(word, '/') || bytesmap_get(&seen, slice_of(word, strlen(word))))
            continue;
        must_do(bytesmap_put(&seen, slice_of(word, strlen(word)), line));
        if (strcmp(word, "root") != 0 && !getpwnam(word)) {
            if (!could_be_user(word) || is_program(word))
                continue;
            /* The word is not a local user, but it may be a user on another machine. Treat it as
             * ambiguous only if the next word looks like a command. */
            if (!strpbrk(next, "/$(") && !is_program(next)) {
                if (!noted)
                    fprintf(stderr,
                            "%s:%u: \"%.64s\" was read as the command; if it is a user name, "
                            "specify --user-column\n",
                            f->path, number, word);
                noted = true;
                continue;
            }
        }
        errtext_set(reterr,
                    "%.256s:%u: \"%.64s\" could be a user name or the command; specify "
                    "--user-column for a file like /etc/crontab, or --user-column=false",
                    f->path, number, word);
        return 1;
    }
    return 0;
}
