/* Reads schedule files and directories, and names their sources. See schedule_source.h.
 *
 * The repository's configuration is read directly, because CI images often lack git, and git
 * rejects a checkout that belongs to another user. */
#include "cli/schedule/schedule_source.h"

#include "cli/call/schedule_calls.h"
#include "cli/must.h"
#include "cli/text.h"
#include "lib/schedule/schedule_owner.h"

#include "chronos/generated/schema_limits.h"

#include <ctype.h>
#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <xxhash.h>

#define HASH_CHARS_MIN 7

#define ENTRIES_MAX 100000
#define LINE_BYTES 4096
#define TEXT(arena, ...) ((char *) must_have(arena_printf(arena, __VA_ARGS__)))

/* ---- the names of sources -------------------------------------------------------------------- */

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
    FILE *f = fopen(TEXT(arena, "%s/%s", dir, name), "re");
    char line[LINE_BYTES] = "", *path = line + strlen(prefix);
    const bool found = f && fgets(line, sizeof(line), f) && strstr(line, prefix) == line;

    if (f)
        (void) fclose(f);
    if (!found)
        return NULL;
    line[strcspn(line, "\r\n")] = '\0';
    return path[0] == '/' ? TEXT(arena, "%s", path) : TEXT(arena, "%s/%s", dir, path);
}

/* Returns the URL of the remote "origin", or else of the first remote, or NULL. */
static char *read_remote(const char *git_dir, struct arena *arena) {
    FILE *f = fopen(TEXT(arena, "%s/config", git_dir), "re");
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
    if (f)
        (void) fclose(f);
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

/* Returns the prefix of the sources in the directory @dir, which is absolute and has no final
 * slash. Sets the origin and the top of @root. */
static const char *prefix_of(const char *dir, struct arena *arena, struct source_root *root) {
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

/* Returns @text with every byte that is not printable ASCII written as %XX. */
static char *escaped(const char *text, struct arena *arena) {
    char *out = must_have(arena_zalloc(arena, 3 * strlen(text) + 1)), *end = out;

    for (const unsigned char *c = (const unsigned char *) text; *c; c++)
        end += snprintf(end, sizeof("%XX"), *c < ' ' || *c > '~' ? "%%%02X" : "%c", *c);
    return out;
}

static bool is_schedule_file(const char *name) {
    const char *dot = strrchr(name, '.');

    return dot && (strcasecmp(dot, ".yaml") == 0 || strcasecmp(dot, ".yml") == 0 ||
                   strcasecmp(dot, ".json") == 0);
}

bool source_is_under(const char *source, const struct source_root *root) {
    const size_t len = strlen(root->name);

    if (!root->is_prefix)
        return strcmp(source, root->name) == 0;
    if (strncmp(source, root->name, len) != 0)
        return false;
    if (!root->is_directory) /* --source does not own the local files of a host of that name. */
        return source[len] != '/';
    /* The files that a directory is read without can be applied separately. */
    return source[len] != '.' && !strstr(source + len, "/.") && is_schedule_file(source + len);
}

bool source_is_gone(const char *source, const struct source_root *root) {
    char path[PATH_MAX];
    struct stat st;

    if (!root->origin || strstr(source, root->origin) != source)
        return false;
    source += strlen(root->origin);
    /* A name with % may be escaped, and --source may have the name of the host. */
    if (strchr(source, '%') || (!root->top[0] && source[0] != '/') ||
        snprintf(path, sizeof(path), "%s%s", root->top, source) >= (int) sizeof(path))
        return false;
    return lstat(path, &st) < 0 && errno == ENOENT;
}

static size_t word_length(const char *text) {
    size_t len = 0;

    while (isalnum((unsigned char) text[len]))
        len++;
    return len;
}

static bool is_hash(const char *word) {
    const size_t len = word_length(word);

    return len >= HASH_CHARS_MIN && strspn(word, "0123456789abcdef") == len;
}

/* Returns true if the number at @word is a date, or belongs to a dotted number of two or three
 * parts. Other numbers can name a tenant, a region or a host. @word is not at the start of its
 * path. */
static bool is_version_number(const char *word) {
    const size_t len = word_length(word);
    size_t dots = 0;

    if ((len == strlen("20260101") || len == strlen("20260101120000")) &&
        strncmp(word, "20", 2) == 0)
        return true;
    while (word[-1] == '.' || isdigit((unsigned char) word[-1]))
        word--;
    for (; *word == '.' || isdigit((unsigned char) *word); word++)
        dots +=
            *word == '.' && isdigit((unsigned char) word[-1]) && isdigit((unsigned char) word[1]);
    return dots == 1 || dots == 2;
}

static bool is_version(const char *word) {
    static const char *const prefixes[] = {"v", "r", "rel", "release", "build", "version"};

    if (word_length(word) > 0 && strspn(word, "0123456789") == word_length(word))
        return is_version_number(word);
    /* Services such as api-v1 and api-v2 can be deployed at the same time. */
    if (word[0] == 'v' && word[-1] != '/' &&
        !(word[word_length(word)] == '.' && isdigit((unsigned char) word[word_length(word) + 1])))
        return false;
    for (size_t i = 0; i < ARRAY_LEN(prefixes); i++)
        if (strncasecmp(word, prefixes[i], strlen(prefixes[i])) == 0 &&
            isdigit((unsigned char) word[strlen(prefixes[i])]))
            return true;
    return is_hash(word);
}

/* Returns the rest of @text after a start that equals the first @len bytes of @pattern, or NULL.
 * Any two words for which @is_variable holds count as equal. */
static const char *skip_similar(const char *text, const char *pattern, size_t len,
                                bool (*is_variable)(const char *word)) {
    for (const char *end = pattern + len; pattern < end;) {
        const size_t a = MAX(word_length(text), (size_t) 1);
        const size_t b = MAX(word_length(pattern), (size_t) 1);

        if ((a != b || strncmp(text, pattern, a) != 0) &&
            !(is_variable(text) && is_variable(pattern)))
            return NULL;
        text += a;
        pattern += b;
    }
    return text;
}

/* Returns the length of the host or remote that @root starts with. The name of a repository without
 * a remote is a path, and does not count. */
static size_t host_length(const struct source_root *root) {
    return root->name[0] == '/' ? 0 : strcspn(root->name, ":");
}

/* Returns true if @rest, which may be NULL, is what a source has after the name of @root. */
static bool completes(const char *rest, const struct source_root *root) {
    return rest && root->origin && (root->is_prefix ? is_schedule_file(rest) : !rest[0]);
}

bool source_is_other_version(const char *source, const struct source_root *root) {
    const size_t len = host_length(root);
    const char *path = root->name + len, *rest = skip_similar(source, root->name, len, is_hash);

    /* The paths in a repository with a remote are the same in every checkout. */
    return root->origin && rest && rest[0] == path[0] && !(root->top[0] && len > 0) &&
           strncmp(rest, path, strlen(path)) != 0 &&
           completes(skip_similar(rest, path, strlen(path), is_version), root);
}

static bool is_number(const char *word) {
    return isdigit((unsigned char) word[0]);
}

bool source_is_renumbered(const char *source, const struct source_root *root) {
    return source_is_local(root->name) &&
           completes(skip_similar(source, root->name, strlen(root->name), is_number), root);
}

bool source_is_in_other_container(const char *source, const struct source_root *root) {
    return source_is_local(root->name) && strncmp(source, root->name, host_length(root) + 1) != 0 &&
           completes(skip_similar(source, root->name, strlen(root->name), is_hash), root);
}

/* Returns the length of @source without the name of its file. */
static size_t directory_length(const char *source) {
    size_t len = strlen(source);

    while (len > 0 && source[len - 1] != '/' && source[len - 1] != ':')
        len--;
    return len;
}

static bool are_beside(const char *a, const char *b) {
    const size_t len = directory_length(a);

    return len > 0 && len == directory_length(b) && strncmp(a, b, len) == 0;
}

bool source_has_same_directory(const char *source, const struct source_root *root) {
    return !root->is_prefix && are_beside(source, root->name);
}

bool source_has_same_file_name(const char *source, const struct source_root *root) {
    return !root->is_prefix && strcmp(source + directory_length(source),
                                      root->name + directory_length(root->name)) == 0;
}

const char *source_move(const char *source, const char *from, const char *to, struct arena *arena) {
    const char *name = from + directory_length(from);

    /* A file with another name may be a temporary one, whose neighbors are unrelated. */
    if (!are_beside(source, from) || are_beside(from, to) ||
        strcmp(name, to + directory_length(to)) != 0)
        return NULL;
    return TEXT(arena, "%.*s%s", (int) directory_length(to), to, source + (name - from));
}

bool source_is_local(const char *source) {
    return !schedule_source_is_named(source) || strstr(source, ":/");
}

/* ---- reading --------------------------------------------------------------------------------- */

static int read_file(const char *path, const char *source, struct arena *arena,
                     struct schedule_list *io) {
    char *name = escaped(source, arena);
    _cleanup_(freep) char *text = NULL;
    struct schedule_list one = {0};
    struct errtext why = {""};
    size_t len = 0;
    int r = schedule_read_file(path, SCHEDULE_YAML_BYTES_MAX, &text, &len);

    if (r != 0)
        return r;
    if (strlen(name) > SCHEMA_SCHEDULE_SPEC_SOURCE_BYTES_MAX)
        return cli_usage("%s: the name of its source, %s, exceeds %d bytes; use --source NAME",
                         path, name, SCHEMA_SCHEDULE_SPEC_SOURCE_BYTES_MAX);
    if (schedule_yaml_read(strcmp(path, "-") == 0 ? "standard input" : path, text, len, arena, &one,
                           &why) != 0)
        return cli_usage("%s", why.s);
    for (size_t i = 0; i < one.count; i++)
        one.items[i]->source = name;
    schedule_list_join(io, &one, arena);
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
static int read_directory(const char *path, const char *prefix, struct arena *arena,
                          struct schedule_list *io) {
    char *top = TEXT(arena, "%s", path);
    struct entry first = {.path = top};
    size_t count = 0, files = 0;
    int r;

    if (strlen(top) > 1)
        (void) cut_suffix(top, "/");
    r = expand(&first, arena, &count);
    for (struct entry *e = first.next; r == 0 && e; e = e->next) {
        struct stat st;

        if (stat(e->path, &st) < 0) {
            r = cli_usage("%s: %s", e->path, strerror(errno));
        } else if (S_ISDIR(st.st_mode)) {
            r = expand(e, arena, &count);
        } else if (S_ISREG(st.st_mode) && is_schedule_file(e->path)) {
            files++;
            r = read_file(e->path, TEXT(arena, "%s%s", prefix, e->path + strlen(top) + 1), arena,
                          io);
        }
    }
    if (r == 0 && files == 0)
        return cli_usage(
            "%s: the directory has no .yaml, .yml or .json file; to define no schedules, add a "
            "file that contains \"schedules: []\"",
            path);
    return r;
}

int source_read(const char *path, const char *origin, struct arena *arena, struct schedule_list *io,
                struct source_root *ret) {
    const char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path, *prefix = "";
    struct source_root root = {0};
    struct stat st = {0};
    char real[PATH_MAX];
    bool is_pipe;

    if (strcmp(path, "-") != 0 && stat(path, &st) < 0)
        return cli_usage("%s: %s", path, strerror(errno));
    is_pipe = !S_ISDIR(st.st_mode) && (!S_ISREG(st.st_mode) || strcmp(path, "/dev/stdin") == 0);
    if (origin) {
        prefix = TEXT(arena, "%s:", origin);
    } else if (!is_pipe) {
        /* A file that is a symbolic link keeps its own name, as it does in a directory. */
        if (!realpath(S_ISDIR(st.st_mode) ? path : TEXT(arena, "%.*s.", (int) (name - path), path),
                      real))
            return cli_usage("%s: %s", path, strerror(errno));
        (void) cut_suffix(real, "/");
        prefix = prefix_of(real, arena, &root);
    }
    name = TEXT(arena, "%s%s", prefix, !is_pipe ? name : origin ? "" : PIPE_SOURCE);
    root.is_prefix = origin || S_ISDIR(st.st_mode);
    root.is_directory = !origin && S_ISDIR(st.st_mode);
    root.name = escaped(root.is_prefix ? prefix : name, arena);
    if (!root.is_prefix && strlen(root.name) > SCHEMA_SCHEDULE_SPEC_SOURCE_BYTES_MAX) {
        text_warn("%s: the path is too long to protect its schedules; use --source NAME", path);
        root.name = name =
            TEXT(arena, LONG_SOURCE "%016" PRIx64, (uint64_t) XXH3_64bits(name, strlen(name)));
    }
    *ret = root;
    return S_ISDIR(st.st_mode) ? read_directory(path, prefix, arena, io)
                               : read_file(path, name, arena, io);
}
