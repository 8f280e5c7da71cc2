/* See schedule_files.h. */
#include "cli/apply/schedule_files.h"

#include "cli/call/schedule_calls.h"
#include "cli/must.h"
#include "lib/edition/edition.h"

#include "chronos/generated/schema_limits.h"

#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#define ENTRIES_MAX 100000
#define TEXT(arena, ...) ((char *) must_have(arena_printf(arena, __VA_ARGS__)))

struct reading {
    struct arena *arena;
    const char *option; /* the value of --source, or NULL */
    struct schedule_files files;
    struct schedule_argument *argument; /* the one that is being read */
    struct schedule_file **next_file;   /* the end of its list */
};

bool source_is_schedule_file(const char *name) {
    const char *dot = strrchr(name, '.');

    return dot && (strcasecmp(dot, ".yaml") == 0 || strcasecmp(dot, ".yml") == 0 ||
                   strcasecmp(dot, ".json") == 0);
}

char *source_escape(const char *text, struct arena *arena) {
    char *out = must_have(arena_zalloc(arena, 3 * strlen(text) + 1)), *end = out;

    for (const unsigned char *c = (const unsigned char *) text; *c; c++)
        end += snprintf(end, sizeof("%XX"), *c < ' ' || *c > '~' ? "%%%02X" : "%c", *c);
    return out;
}

int schedule_file_set_source(const struct schedule_file *file, const char *prefix, const char *rest,
                             struct arena *arena) {
    char *source = source_escape(TEXT(arena, "%s%s", prefix, rest), arena);

    if (strlen(source) > SCHEMA_SCHEDULE_SPEC_SOURCE_BYTES_MAX)
        return cli_usage(
            "%s: the name of its source, %s, exceeds %d bytes; use a shorter name in "
            "the key \"source\" or in --source",
            file->path, source, SCHEMA_SCHEDULE_SPEC_SOURCE_BYTES_MAX);
    for (size_t i = 0; i < file->definitions.count; i++)
        file->definitions.items[i]->source = source;
    return 0;
}

/* Checks that @file has the edition of the earlier files, because one plan has one set of rules. */
static int check_edition(struct reading *r, const struct schedule_file *file) {
    const struct schedule_file *first = r->files.arguments[0].first_file;
    const uint32_t edition =
        file->definitions.edition ? file->definitions.edition : EDITION_DEFAULT;

    if (first && edition != r->files.edition)
        return cli_usage("%s has edition %" PRIu32 ", but %s has edition %" PRIu32
                         "; give all files of one command the same key \"edition\"",
                         first->path, r->files.edition, file->path, edition);
    r->files.edition = edition;
    return 0;
}

/* Checks that @file has the name of the argument's earlier files. If a directory could contain
 * several names, removing the last file of one would go unnoticed. */
static int check_name(struct reading *r, const struct schedule_file *file) {
    struct schedule_argument *a = r->argument;
    const char *key = file->definitions.source, *name = key ? key : r->option;

    if (key && r->option && strcmp(key, r->option) != 0)
        return cli_usage("%s: source: %s differs from --source %s; remove one of them", file->path,
                         key, r->option);
    if (a->first_file && strcmp(name ? name : "", a->name ? a->name : "") != 0)
        return cli_usage(
            "%s has %s%s, but %s has %s%s; give all files of a directory the same key \"source\", "
            "or pass each deployment as its own path",
            a->first_file->path, a->name ? "the source " : "no source", a->name ? a->name : "",
            file->path, name ? "the source " : "none", name ? name : "");
    a->name = name;
    a->has_key |= key != NULL;
    return 0;
}

static int read_file(struct reading *r, const char *path, const char *relative) {
    struct schedule_file *file = must_have(arena_zalloc(r->arena, sizeof(*file)));
    _cleanup_(freep) char *text = NULL;
    struct errtext why = {""};
    size_t len = 0;
    int code = schedule_read_file(path, SCHEDULE_YAML_BYTES_MAX, &text, &len);

    file->path = strcmp(path, "-") == 0 ? "standard input" : path;
    file->relative = relative;
    if (code == 0 &&
        schedule_yaml_read(file->path, text, len, r->arena, &file->definitions, &why) != 0)
        code = cli_usage("%s", why.s);
    if (code == 0)
        code = check_edition(r, file);
    if (code == 0)
        code = check_name(r, file);
    if (code == 0 && r->argument->name)
        code = schedule_file_set_source(file, TEXT(r->arena, "%s:", r->argument->name), relative,
                                        r->arena);
    if (code != 0)
        return code;
    schedule_list_join(&r->files.definitions, &file->definitions, r->arena);
    *r->next_file = file;
    r->next_file = &file->next;
    return 0;
}

/* A path that is still to be visited. */
struct entry {
    struct entry *next;
    const char *path;
};

/* Inserts the entries of the directory @dir after it, ordered by name. */
static int expand(struct entry *dir, struct arena *arena, size_t *count) {
    struct dirent **names = NULL;
    int n = scandir(dir->path, &names, NULL, alphasort);

    if (n < 0)
        return cli_usage("%s: %s", dir->path, strerror(errno));
    *count += (size_t) n;
    while (n-- > 0) {
        const struct entry e = {dir->next, TEXT(arena, "%s/%s", dir->path, names[n]->d_name)};

        if (names[n]->d_name[0] != '.')
            dir->next = must_have(arena_memdup(arena, &e, sizeof(e)));
        free(names[n]);
    }
    free((void *) names);
    return *count <= ENTRIES_MAX
               ? 0
               : cli_usage("%s: more than 100,000 files; name a smaller directory", dir->path);
}

/* Any entry that cannot be read is an error, because --prune would delete its schedules. */
static int read_directory(struct reading *r, const char *path) {
    const size_t len = strlen(path);
    const char *top = TEXT(r->arena, "%.*s", (int) len - (len > 1 && path[len - 1] == '/'), path);
    struct entry first = {.path = top};
    size_t count = 0;
    int code = expand(&first, r->arena, &count);

    for (struct entry *e = first.next; code == 0 && e; e = e->next) {
        const char *relative = e->path + strlen(top) + 1;
        struct stat st;

        if (stat(e->path, &st) < 0)
            code = cli_usage("%s: %s", e->path, strerror(errno));
        else if (S_ISDIR(st.st_mode))
            code = expand(e, r->arena, &count);
        else if (S_ISREG(st.st_mode) && source_is_schedule_file(e->path))
            code = read_file(r, e->path, relative);
    }
    if (code == 0 && !r->argument->first_file)
        return cli_usage(
            "%s: the directory has no .yaml, .yml or .json file; to define no schedules, add a "
            "file that contains \"schedules: []\", and the keys \"source\" and \"edition\" if its "
            "files had them",
            path);
    return code;
}

static int read_argument(struct reading *r, struct schedule_argument *a) {
    const char *slash = strrchr(a->path, '/');
    struct stat st = {0};

    r->argument = a;
    r->next_file = &a->first_file;
    if (strcmp(a->path, "-") != 0 && stat(a->path, &st) < 0)
        return cli_usage("%s: %s", a->path, strerror(errno));
    if (S_ISDIR(st.st_mode)) {
        a->kind = ARGUMENT_DIRECTORY;
        return read_directory(r, a->path);
    }
    if (S_ISREG(st.st_mode) && strcmp(a->path, "/dev/stdin") != 0) {
        a->kind = ARGUMENT_FILE;
        return read_file(r, a->path, slash ? slash + 1 : a->path);
    }
    a->kind = ARGUMENT_PIPE;
    return read_file(r, a->path, "");
}

int schedule_files_read(const char *const *paths, size_t count, const char *option,
                        struct arena *arena, struct schedule_files *ret) {
    struct schedule_argument *all = must_have(arena_zalloc(arena, count * sizeof(*all)));
    struct reading r = {
        .arena = arena, .option = option, .files = {.arguments = all, .count = count}};
    struct errtext why = {""};

    ASSERT(count > 0);
    for (size_t i = 0; i < count; i++) {
        int code;

        all[i].path = paths[i];
        code = read_argument(&r, &all[i]);
        if (code != 0)
            return code;
        ASSERT(all[i].first_file);
    }
    if (schedule_list_check_names(&r.files.definitions, arena, &why) != 0)
        return cli_usage("%s", why.s);
    *ret = r.files;
    return 0;
}
