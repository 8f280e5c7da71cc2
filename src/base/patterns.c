/* See patterns.h. */
#include "base/patterns.h"

#include <stdint.h>
#include <string.h>

static bool matches(struct slice pattern, struct slice text) {
    size_t at = 0, star = SIZE_MAX, from = 0, i = 0;

    while (i < text.len) {
        if (at < pattern.len && pattern.data[at] == '*') {
            star = at++;
            from = i;
        } else if (at < pattern.len && pattern.data[at] == text.data[i]) {
            at++;
            i++;
        } else if (star != SIZE_MAX) {
            at = star + 1;
            i = ++from;
        } else {
            return false;
        }
    }
    while (at < pattern.len && pattern.data[at] == '*')
        at++;
    return at == pattern.len;
}

/* Removes the first pattern from *@list, which must not be empty, and returns it. */
static struct slice take(struct slice *list, char between) {
    const uint8_t *end = memchr(list->data, between, list->len);
    const struct slice first = slice_of(list->data, end ? (size_t) (end - list->data) : list->len);
    const size_t used = first.len + (end != NULL);

    *list = slice_of(list->data + used, list->len - used);
    return first;
}

bool patterns_cover(struct slice list, char between, struct slice name) {
    while (list.len > 0)
        if (matches(take(&list, between), name))
            return true;
    return false;
}

/* Compares like strcmp(). */
static int compare(struct slice a, struct slice b) {
    const int order = MIN(a.len, b.len) > 0 ? memcmp(a.data, b.data, MIN(a.len, b.len)) : 0;

    return order != 0 ? order : (a.len > b.len) - (a.len < b.len);
}

struct slice patterns_longest(const char *list, struct slice name, struct slice best) {
    for (struct slice rest = slice_of_text(list); rest.len > 0;) {
        const struct slice x = take(&rest, ' ');

        if ((x.len != best.len ? x.len > best.len : compare(x, best) > 0) && matches(x, name))
            best = x;
    }
    return best;
}

bool patterns_skip(const char *list, struct slice name, struct slice *ret) {
    struct slice next = {0};

    for (struct slice rest = slice_of_text(list); rest.len > 0;) {
        const struct slice pattern = take(&rest, ' ');
        const uint8_t *star = memchr(pattern.data, '*', pattern.len);
        const struct slice prefix =
            star ? slice_of(pattern.data, (size_t) (star - pattern.data)) : pattern;

        if (star && name.len >= prefix.len &&
            compare(prefix, slice_of(name.data, prefix.len)) == 0) {
            *ret = (struct slice){0};
            return true;
        }
        if (compare(prefix, name) > 0 && (next.len == 0 || compare(prefix, next) < 0))
            next = prefix;
    }
    *ret = next;
    return next.len > 0;
}

size_t patterns_name_keys(struct slice name, struct slice ret[PATTERNS_NAME_KEYS_MAX]) {
    size_t count = 0;

    for (size_t len = 1; len < name.len && count < PATTERNS_NAME_KEYS_MAX - 1; len++)
        if (name.data[len - 1] == '.' || name.data[len - 1] == '-' || name.data[len - 1] == '_')
            ret[count++] = slice_of(name.data, len);
    if (name.len > 0)
        ret[count++] = name;
    return count;
}

struct pattern_keys patterns_list_keys(const char *list) {
    struct pattern_keys keys = {0};

    for (struct slice rest = slice_of_text(list); rest.len > 0;) {
        const struct slice pattern = take(&rest, ' ');
        const uint8_t *star = memchr(pattern.data, '*', pattern.len);
        const size_t len = star ? (size_t) (star - pattern.data) + 1 : pattern.len;
        struct slice own[PATTERNS_NAME_KEYS_MAX];
        /* The last key includes the "*", so only the prefixes before it are of use. */
        const size_t count = patterns_name_keys(slice_of(pattern.data, len), own) - (star != NULL);

        if (count == 0 || keys.count == PATTERNS_LIST_KEYS_MAX)
            return (struct pattern_keys){0};
        keys.items[keys.count++] = own[count - 1];
    }
    return keys;
}

bool patterns_within(const char *inner, const char *outer) {
    struct slice rest = slice_of_text(inner && inner[0] != '\0' ? inner : "*");

    while (outer[0] != '\0' && rest.len > 0)
        if (!patterns_have(outer, take(&rest, ' ')))
            return false;
    return true;
}

/* If both patterns have a "*", it absorbs the middle of the other one. They therefore overlap
 * unless they differ before the first "*" or after the last. */
static bool overlap(struct slice a, struct slice b) {
    if (a.len == 0 || b.len == 0 || !memchr(a.data, '*', a.len) || !memchr(b.data, '*', b.len))
        return matches(a, b) || matches(b, a);
    for (size_t i = 0; a.data[i] != '*' && b.data[i] != '*'; i++)
        if (a.data[i] != b.data[i])
            return false;
    for (size_t i = 1; a.data[a.len - i] != '*' && b.data[b.len - i] != '*'; i++)
        if (a.data[a.len - i] != b.data[b.len - i])
            return false;
    return true;
}

bool patterns_overlap(struct slice list, struct slice pattern) {
    while (list.len > 0)
        if (overlap(take(&list, ' '), pattern))
            return true;
    return false;
}
