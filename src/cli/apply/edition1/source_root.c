/* Compares sources with the paths that are applied. See source_root.h.
 *
 * The similarity of paths is frozen, because scripts rely on it to move without --take-over. Do not
 * extend it: a new version of a deployment and a second deployment can have the same paths.
 *
 * Frozen with edition 1; see by_path.h. */
#include "cli/apply/edition1/source_root.h"

#include "lib/schedule/schedule_owner.h"

#include <ctype.h>
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#define HASH_CHARS_MIN 7

bool source_is_under(const char *source, const struct source_root *root) {
    const size_t len = strlen(root->name);

    if (!root->is_prefix) /* A pipe has no path that could identify its schedules. */
        return strcmp(source, root->name) == 0 && !source_is_pipe(source);
    if (strncmp(source, root->name, len) != 0)
        return false;
    if (!root->is_directory) /* --source does not own the local files of a host of that name. */
        return source[len] != '/';
    /* The files that a directory is read without can be applied separately. */
    return source[len] != '.' && !strstr(source + len, "/.") &&
           source_is_schedule_file(source + len);
}

/* Returns true if @source, without its origin, is missing in @root's host or repository. */
static bool is_gone(const char *source, const struct source_root *root) {
    char path[PATH_MAX];
    struct stat st;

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
    return rest && root->origin && (root->is_prefix ? source_is_schedule_file(rest) : !rest[0]);
}

bool source_is_other_version(const char *source, const struct source_root *root) {
    const size_t len = host_length(root);
    const char *path = root->name + len, *rest = skip_similar(source, root->name, len, is_hash);

    /* The paths in a repository with a remote are the same in every checkout. */
    return root->origin && rest && rest[0] == path[0] && !(root->top[0] && len > 0) &&
           strncmp(rest, path, strlen(path)) != 0 &&
           completes(skip_similar(rest, path, strlen(path), is_version), root);
}

/* Returns true if @source would be under @root but for a host name that is a container's id. */
static bool is_in_other_container(const char *source, const struct source_root *root) {
    return source_is_local(root->name) && strncmp(source, root->name, host_length(root) + 1) != 0 &&
           completes(skip_similar(source, root->name, strlen(root->name), is_hash), root);
}

enum source_relation source_relate(const char *source, const struct source_root *root,
                                   enum source_relation known) {
    if (known == SOURCE_HERE || source_is_under(source, root))
        return SOURCE_HERE;
    if (source_is_other_version(source, root) || is_in_other_container(source, root) ||
        (source_is_pipe(source) && source_is_pipe(root->name)))
        return SOURCE_SIMILAR;
    if (known != SOURCE_UNRELATED || !root->origin || strstr(source, root->origin) != source)
        return known;
    return is_gone(source + strlen(root->origin), root) ? SOURCE_SIMILAR : SOURCE_PRESENT;
}

bool source_roots_overlap(const char *a, const char *b) {
    const size_t len = MIN(strlen(a), strlen(b));

    return len > 0 && strncmp(a, b, len) == 0 &&
           (a[len] == b[len] || (strchr("/:", a[len - 1]) && a[len] != '/' && b[len] != '/'));
}

bool source_is_local(const char *source) {
    return !schedule_source_is_named(source) || strstr(source, ":/");
}
