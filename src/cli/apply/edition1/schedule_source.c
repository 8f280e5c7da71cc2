/* See schedule_source.h.
 *
 * Frozen with edition 1; see by_path.h. */
#include "cli/apply/edition1/schedule_source.h"

#include "cli/call/common.h"
#include "cli/must.h"
#include "lib/schedule/schedule_owner.h"

#include "chronos/generated/schema_limits.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <xxhash.h>

#define TEXT(arena, ...) ((char *) must_have(arena_printf(arena, __VA_ARGS__)))

bool source_path_has(const struct source_path *path, const char *relative) {
    char name[PATH_MAX + SCHEMA_SCHEDULE_SPEC_SOURCE_BYTES_MAX + 1], *end = name;

    if (!path->directory || !relative[0])
        return false;
    (void) snprintf(name, sizeof(name), "%s/%s", path->directory, relative);
    if (access(name, F_OK) == 0)
        return true;
    end += strlen(path->directory);
    for (const char *c = end; (*end = *c); c++, end++) /* Reverses source_escape(). */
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

int source_locate(const struct schedule_argument *a, struct arena *arena, struct source_path *ret) {
    const bool is_directory = a->kind == ARGUMENT_DIRECTORY;
    const char *file = is_directory ? "" : a->first_file->relative, *name = PIPE_SOURCE;
    struct source_root root = {.is_prefix = is_directory, .is_directory = is_directory};
    char real[PATH_MAX];
    bool is_long;
    int code = 0;

    if (a->kind != ARGUMENT_PIPE) {
        /* A file that is a symbolic link keeps its own name, as it does in a directory. */
        const int len = (int) (strlen(a->path) - strlen(file));

        if (!realpath(is_directory ? a->path : TEXT(arena, "%.*s.", len, a->path), real))
            return cli_usage("%s: %s", a->path, strerror(errno));
        if (strcmp(real, "/") == 0)
            real[0] = '\0';
        name = TEXT(arena, "%s%s", source_prefix_of(real, arena, &root), file);
    }
    root.name = source_escape(name, arena);
    is_long = !is_directory && strlen(root.name) > SCHEMA_SCHEDULE_SPEC_SOURCE_BYTES_MAX;
    if (is_long)
        root.name = name =
            TEXT(arena, LONG_SOURCE "%016" PRIx64, (uint64_t) XXH3_64bits(name, strlen(name)));
    for (const struct schedule_file *f = a->first_file; code == 0 && f && !a->name; f = f->next)
        code = schedule_file_set_source(f, name, is_directory ? f->relative : "", arena);
    if (code != 0)
        return code;
    if (is_long && !a->name)
        text_warn("%s: the path is too long to protect its schedules; use --source NAME", a->path);
    *ret = (struct source_path){root, root, root.origin ? TEXT(arena, "%s", real) : NULL,
                                is_directory ? NULL : source_escape(file, arena)};
    if (a->name)
        ret->owner = (struct source_root){.name = TEXT(arena, "%s:", a->name), .is_prefix = true};
    if (a->name && !a->has_key)
        ret->location = (struct source_root){0};
    return 0;
}
