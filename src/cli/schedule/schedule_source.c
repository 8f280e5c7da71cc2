/* See schedule_source.h. */
#include "cli/schedule/schedule_source.h"

#include "cli/call/schedule_calls.h"
#include "cli/must.h"
#include "cli/text.h"
#include "lib/schedule/schedule_owner.h"

#include "chronos/generated/schema_limits.h"

#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <xxhash.h>

#define ENTRIES_MAX 100000
#define TEXT(arena, ...) ((char *) must_have(arena_printf(arena, __VA_ARGS__)))

/* The state of reading one argument. */
struct reading {
    struct arena *arena;
    struct schedule_list *list;
    const char *option; /* the value of --source, or NULL */
    const char *first;  /* the first file that was read, or NULL */
    const char *name;   /* the name of the first file's source, or NULL */
    bool has_key;
};

/* Returns @text with every byte that is not printable ASCII written as %XX. */
static char *escaped(const char *text, struct arena *arena) {
    char *out = must_have(arena_zalloc(arena, 3 * strlen(text) + 1)), *end = out;

    for (const unsigned char *c = (const unsigned char *) text; *c; c++)
        end += snprintf(end, sizeof("%XX"), *c < ' ' || *c > '~' ? "%%%02X" : "%c", *c);
    return out;
}

bool source_path_has(const struct source_path *path, const char *relative) {
    char name[PATH_MAX + SCHEMA_SCHEDULE_SPEC_SOURCE_BYTES_MAX + 1], *end = name;

    if (!path->directory || !relative[0])
        return false;
    (void) snprintf(name, sizeof(name), "%s/%s", path->directory, relative);
    if (access(name, F_OK) == 0)
        return true;
    end += strlen(path->directory);
    for (const char *c = end; (*end = *c); c++, end++) /* Reverses escaped(). */
        if (*c == '%' && strspn(c + 1, "0123456789ABCDEF") >= 2) {
            *end = (char) strtoul((char[]){c[1], c[2], '\0'}, NULL, 16);
            c += 2;
        }
    return access(name, F_OK) == 0;
}

bool source_exists_on_host(const char *source) {
    const char *path = strstr(source, ":/");
    char host[HOST_NAME_MAX + 1] = "";

    (void) gethostname(host, sizeof(host) - 1);
    return path && strstr(source, host) == source && path == source + strlen(host) &&
           source_path_has(&(struct source_path){.directory = ""}, path + strlen(":/"));
}

struct source_root source_old_root(const char *old, const char *source,
                                   const struct source_path *path, struct arena *arena) {
    const char *relative = path->file ? old : source + strlen(path->owner.name);
    const size_t len = strlen(old) - MIN(strlen(old), strlen(relative));

    if (source_has_name(old))
        return (struct source_root){.name = TEXT(arena, "%.*s:", (int) strcspn(old, ":"), old),
                                    .is_prefix = true};
    if (len == 0 || strcmp(old + len, relative) != 0 || !strchr("/:", old[len - 1]))
        return (struct source_root){.name = TEXT(arena, "%s", old)};
    return (struct source_root){
        .name = TEXT(arena, "%.*s", (int) len, old), .is_prefix = true, .is_directory = true};
}

/* Checks that the file @path, whose key `source` is @key or NULL, has the name of the others. If a
 * directory could contain several names, removing the last file of one would go unnoticed. */
static int check_name(struct reading *r, const char *path, const char *key) {
    const char *name = key ? key : r->option;

    if (key && r->option && strcmp(key, r->option) != 0)
        return cli_usage("%s: source: %s differs from --source %s; remove one of them", path, key,
                         r->option);
    if (r->first && strcmp(name ? name : "", r->name ? r->name : "") != 0)
        return cli_usage(
            "%s has %s%s, but %s has %s%s; give all files of a directory the same key \"source\", "
            "or pass each deployment as its own path",
            r->first, r->name ? "the source " : "no source", r->name ? r->name : "", path,
            name ? "the source " : "none", name ? name : "");
    r->first = r->first ? r->first : path;
    r->name = name;
    r->has_key |= key != NULL;
    return 0;
}

/* Reads the file @path. Its source is NAME:@relative if it has a name, and otherwise @unnamed. */
static int read_file(struct reading *r, const char *path, const char *relative,
                     const char *unnamed) {
    const char *shown = strcmp(path, "-") == 0 ? "standard input" : path;
    _cleanup_(freep) char *text = NULL;
    struct schedule_list one = {0};
    struct errtext why = {""};
    size_t len = 0;
    char *source;
    int code = schedule_read_file(path, SCHEDULE_YAML_BYTES_MAX, &text, &len);

    if (code == 0 && schedule_yaml_read(shown, text, len, r->arena, &one, &why) != 0)
        code = cli_usage("%s", why.s);
    if (code == 0)
        code = check_name(r, shown, one.source);
    if (code != 0)
        return code;
    source = escaped(r->name ? TEXT(r->arena, "%s:%s", r->name, relative) : unnamed, r->arena);
    if (strlen(source) > SCHEMA_SCHEDULE_SPEC_SOURCE_BYTES_MAX)
        return cli_usage("%s: the name of its source, %s, exceeds %d bytes; use --source NAME",
                         path, source, SCHEMA_SCHEDULE_SPEC_SOURCE_BYTES_MAX);
    for (size_t i = 0; i < one.count; i++)
        one.items[i]->source = source;
    schedule_list_join(r->list, &one, r->arena);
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

static char *without_final_slash(char *path) {
    const size_t len = strlen(path);

    if (len > 0 && path[len - 1] == '/')
        path[len - 1] = '\0';
    return path;
}

/* Any entry that cannot be read is an error, because --prune would delete its schedules. */
static int read_directory(struct reading *r, const char *path, const char *prefix) {
    const char *top = path[1] ? without_final_slash(TEXT(r->arena, "%s", path)) : path;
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
            code = read_file(r, e->path, relative, TEXT(r->arena, "%s%s", prefix, relative));
    }
    if (code == 0 && !r->first)
        return cli_usage(
            "%s: the directory has no .yaml, .yml or .json file; to define no schedules, add a "
            "file that contains \"schedules: []\", and the key \"source\" if its files had one",
            path);
    return code;
}

int source_read(const char *path, const char *option, struct arena *arena, struct schedule_list *io,
                struct source_path *ret) {
    const char *slash = strrchr(path, '/'), *file = slash ? slash + 1 : path, *name = PIPE_SOURCE;
    struct reading r = {.arena = arena, .list = io, .option = option};
    struct source_root root = {0};
    struct stat st = {0};
    char real[PATH_MAX];
    bool is_long;
    int code;

    if (strcmp(path, "-") != 0 && stat(path, &st) < 0)
        return cli_usage("%s: %s", path, strerror(errno));
    root.is_prefix = root.is_directory = S_ISDIR(st.st_mode);
    if (root.is_directory || (S_ISREG(st.st_mode) && strcmp(path, "/dev/stdin") != 0)) {
        /* A file that is a symbolic link keeps its own name, as it does in a directory. */
        if (!realpath(root.is_directory ? path : TEXT(arena, "%.*s.", (int) (file - path), path),
                      real))
            return cli_usage("%s: %s", path, strerror(errno));
        name = TEXT(arena, "%s%s", source_prefix_of(without_final_slash(real), arena, &root),
                    root.is_directory ? "" : file);
    } else {
        file = "";
    }
    root.name = escaped(name, arena);
    is_long = !root.is_directory && strlen(root.name) > SCHEMA_SCHEDULE_SPEC_SOURCE_BYTES_MAX;
    if (is_long)
        root.name = name =
            TEXT(arena, LONG_SOURCE "%016" PRIx64, (uint64_t) XXH3_64bits(name, strlen(name)));
    code = root.is_directory ? read_directory(&r, path, name) : read_file(&r, path, file, name);
    if (code != 0)
        return code;
    if (is_long && !r.name)
        text_warn("%s: the path is too long to protect its schedules; use --source NAME", path);
    *ret = (struct source_path){root, root, root.origin ? TEXT(arena, "%s", real) : NULL,
                                root.is_directory ? NULL : escaped(file, arena)};
    if (r.name)
        ret->owner = (struct source_root){.name = TEXT(arena, "%s:", r.name), .is_prefix = true};
    if (r.name && !r.has_key)
        ret->location = (struct source_root){0};
    return 0;
}
