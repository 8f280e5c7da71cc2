#include "lib/job/container_rules.h"

#include <string.h>

#define ALNUM "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"

/* If *@s ends with @suffix, removes it and returns true. */
static bool strip(struct slice *s, const char *suffix) {
    size_t n = strlen(suffix);

    if (s->len < n || memcmp(s->data + s->len - n, suffix, n) != 0)
        return false;
    s->len -= n;
    return true;
}

bool container_list_next(const char **list, struct slice *ret) {
    if (**list == '\0')
        return false;
    *ret = slice_of(*list, strcspn(*list, ","));
    *list += ret->len + ((*list)[ret->len] == ',');
    return true;
}

/* ---- images ---------------------------------------------------------------------------------- */

const char *container_image_problem(struct slice image) {
    /* With these prefixes, Podman reads the image from a file or a daemon on the host. */
    static const char *const transports[] = {
        "dir:",    "oci:", "oci-archive:", "docker-archive:", "docker-daemon:",
        "atomic:", "sif:", "ostree:",      "tarball:",        "containers-storage:"};
    bool valid = image.len > 0 && strchr(ALNUM, image.data[0]) && !slice_contains(image, "..") &&
                 !slice_contains(image, ":/");

    for (size_t i = 0; valid && i < image.len; i++)
        valid = strchr(ALNUM "._-/:@", image.data[i]);
    for (size_t i = 0; valid && i < ARRAY_LEN(transports); i++)
        valid = !slice_starts_with(image, transports[i]);
    return valid ? NULL : "must name an image in a registry, such as docker.io/library/debian:12";
}

const char *container_pattern_problem(struct slice pattern) {
    if (slice_is(pattern, "*"))
        return NULL;
    /* Without the separator, "example.com*" would also match example.com.evil.org. */
    (void) strip(&pattern, "/*");
    return container_image_problem(pattern)
               ? "must be an image, a prefix such as registry.example.com/team/*, or *"
               : NULL;
}

static bool has_tag(struct slice image) {
    size_t end = image.len;

    while (end > 0 && !strchr(":/", image.data[end - 1]))
        end--;
    return end > 0 && image.data[end - 1] == ':';
}

struct slice container_image_repository(const char *image) {
    struct slice name = slice_of(image, strcspn(image, "@"));

    if (has_tag(name))
        name.len = (size_t) ((const char *) memrchr(image, ':', name.len) - image);
    return name;
}

bool container_image_is_latest(const char *image) {
    struct slice name = slice_of_text(image);

    return !strchr(image, '@') && (!has_tag(name) || strip(&name, ":latest"));
}

static bool matches(struct slice pattern, const char *image) {
    bool is_prefix = strip(&pattern, "*");
    const char *rest;

    if (strlen(image) < pattern.len || memcmp(image, pattern.data, pattern.len) != 0)
        return false;
    rest = image + pattern.len;
    if (is_prefix || rest[0] == '\0')
        return true;
    /* If a slash follows, the colon starts the port of a registry instead of a tag. A digest must
     * not follow the pattern's own tag, because it would take precedence. */
    return strchr(":@", rest[0]) && !strchr(rest, '/') && !has_tag(pattern);
}

bool container_image_allowed(const char *patterns, const char *image) {
    struct slice pattern;

    while (container_list_next(&patterns, &pattern))
        if (matches(pattern, image))
            return true;
    return false;
}

/* ---- mounts ---------------------------------------------------------------------------------- */

static bool is_plain_path(struct slice path) {
    return slice_starts_with(path, "/") && !slice_contains(path, ":") &&
           !slice_contains(path, ",") && !slice_contains(path, "/../") && !strip(&path, "/..");
}

static struct container_mount without_mode(struct slice text) {
    bool read_only = strip(&text, ":ro");

    if (!read_only)
        (void) strip(&text, ":rw");
    return (struct container_mount){.source = text, .read_only = read_only};
}

const char *container_mount_parse(struct slice text, struct container_mount *ret) {
    struct container_mount m = without_mode(text);
    const uint8_t *colon = m.source.len > 0 ? memchr(m.source.data, ':', m.source.len) : NULL;

    if (colon) {
        size_t at = (size_t) (colon - m.source.data);

        m.target = slice_of(colon + 1, m.source.len - at - 1);
        m.source.len = at;
    }
    if (!is_plain_path(m.source) || !is_plain_path(m.target))
        return "must be HOST_PATH:CONTAINER_PATH or HOST_PATH:CONTAINER_PATH:ro, with absolute "
               "paths that contain no \"..\", colon or comma";
    while (m.target.len > 1 && strip(&m.target, "/"))
        continue;
    *ret = m;
    return NULL;
}

const char *container_source_parse(struct slice text, struct container_mount *ret) {
    struct container_mount m = without_mode(text);

    if (!is_plain_path(m.source))
        return "must be an absolute path without \"..\", optionally followed by :ro";
    *ret = m;
    return NULL;
}
