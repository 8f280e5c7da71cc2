/* Finds the git repository or the host that a directory belongs to. See source_root.h.
 *
 * The repository's configuration is read directly, because CI images often lack git, and git
 * rejects a checkout that belongs to another user.
 *
 * Frozen with edition 1; see by_path.h. */
#include "cli/apply/edition1/source_root.h"

#include "cli/must.h"
#include "platform/os/files.h"

#include <ctype.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define LINE_BYTES 4096
#define TEXT(arena, ...) ((char *) must_have(arena_printf(arena, __VA_ARGS__)))

static bool cut_suffix(char *text, const char *suffix) {
    const size_t len = strlen(text), n = strlen(suffix);
    const bool found = len >= n && strcmp(text + len - n, suffix) == 0;

    if (found)
        text[len - n] = '\0';
    return found;
}

/* Returns the path that follows @prefix in the first line of the file @dir/@name, resolved against
 * @dir, or NULL. */
static char *read_link(const char *dir, const char *name, const char *prefix, struct arena *arena) {
    _cleanup_(fclosep) FILE *f = fopen(TEXT(arena, "%s/%s", dir, name), "re");
    char line[LINE_BYTES] = "", *path = line + strlen(prefix);

    if (!f || !fgets(line, sizeof(line), f) || strstr(line, prefix) != line)
        return NULL;
    line[strcspn(line, "\r\n")] = '\0';
    /* cppcheck-suppress resourceLeak; _cleanup_ closes the file */
    return path[0] == '/' ? TEXT(arena, "%s", path) : TEXT(arena, "%s/%s", dir, path);
}

/* Returns the URL of the remote "origin", or else of the first remote, or NULL. */
static char *read_remote(const char *git_dir, struct arena *arena) {
    _cleanup_(fclosep) FILE *f = fopen(TEXT(arena, "%s/config", git_dir), "re");
    char line[LINE_BYTES], value[LINE_BYTES], *url = NULL;
    bool is_wanted = false;

    while (f && fgets(line, sizeof(line), f)) {
        if (sscanf(line, " [%4095[^]]", value) == 1) {
            is_wanted = strcmp(value, "remote \"origin\"") == 0 ||
                        (!url && strstr(value, "remote \"") == value);
        } else if (is_wanted && (sscanf(line, " url = \"%4095[^\"]", value) == 1 ||
                                 sscanf(line, " url = %4095[^#;\r\n]", value) == 1)) {
            for (size_t n = strlen(value); n > 0 && isblank((unsigned char) value[n - 1]); n--)
                value[n - 1] = '\0';
            url = TEXT(arena, "%s", value);
            is_wanted = false;
        }
    }
    return url;
}

/* Reduces the SSH and HTTPS addresses of a repository to the same HOST/PATH, without credentials.
 * The path of a local repository loses only its suffix. Modifies @url. */
static char *repository_name(char *url, struct arena *arena) {
    char *scheme_end = strstr(url, "://"), *host = scheme_end ? scheme_end + strlen("://") : url;
    const char *path;
    char *slash = strchr(host, '/'), *at;

    if (scheme_end && slash && slash != host) /* A query can contain a token. */
        slash[strcspn(slash, "?#")] = '\0';
    (void) cut_suffix(url, "/");
    (void) cut_suffix(url, ".git");
    (void) cut_suffix(url, "/");
    if (host[0] == '/')
        return host;
    at = strrchr(host, '@');
    host = at ? at + 1 : host;
    for (char *c = host; *c; c++)
        *c = (char) tolower((unsigned char) *c);
    path = host + strcspn(host, scheme_end ? "/" : ":/");
    return TEXT(arena, "%.*s/%s", (int) strcspn(host, ":/"), host, path + strspn(path, ":/"));
}

/* Returns the name of the repository whose work tree is @dir, or NULL if there is none. */
static char *repository_at(const char *dir, struct arena *arena) {
    char *linked = read_link(dir, ".git", "gitdir: ", arena); /* a worktree or a submodule */
    char *git_dir = linked ? linked : TEXT(arena, "%s/.git", dir);
    char *common = read_link(git_dir, "commondir", "", arena), *url;
    char real[PATH_MAX];

    if (!realpath(common ? common : git_dir, real))
        return NULL;
    url = read_remote(real, arena);
    return repository_name(url ? url : TEXT(arena, "%s", real), arena);
}

const char *source_prefix_of(const char *dir, struct arena *arena, struct source_root *root) {
    char *top = TEXT(arena, "%s/", dir), host[HOST_NAME_MAX + 1] = "";

    for (char *slash; (slash = strrchr(top, '/'));) {
        const char *repository, *rest = dir + (slash - top);

        *slash = '\0';
        repository = repository_at(top, arena);
        if (repository) {
            root->origin = TEXT(arena, "%s:", repository);
            root->top = TEXT(arena, "%s/", top);
            return TEXT(arena, "%s%s%s", root->origin, rest[0] ? rest + 1 : "", rest[0] ? "/" : "");
        }
    }
    (void) gethostname(host, sizeof(host) - 1);
    root->origin = TEXT(arena, "%s:", host);
    root->top = "";
    return TEXT(arena, "%s%s/", root->origin, dir);
}
