/* See author_scope.h. */
#include "lib/job/author_scope.h"

#include "base/patterns.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <xxhash.h>

#define HASH_BYTES sizeof(",#0123456789abcdef")

/* Removes the first element from *@list, and returns it. */
static struct slice take(struct slice *list, char between) {
    const uint8_t *end = list->len > 0 ? memchr(list->data, between, list->len) : NULL;
    const struct slice first = slice_of(list->data, end ? (size_t) (end - list->data) : list->len);

    *list = end ? slice_of(end + 1, list->len - first.len - 1) : slice_of("", 0);
    return first;
}

static bool precedes(struct slice a, struct slice b) {
    const int order = memcmp(a.data, b.data, MIN(a.len, b.len));

    return order != 0 ? order < 0 : a.len < b.len;
}

/* Returns the smallest pattern of @list that is greater than @last, or an empty slice. */
static struct slice next_in_order(struct slice list, struct slice last) {
    struct slice next = slice_of("", 0);

    while (list.len > 0) {
        const struct slice pattern = take(&list, ' ');

        if (precedes(last, pattern) && (next.len == 0 || precedes(pattern, next)))
            next = pattern;
    }
    return next;
}

void author_scope_of(const char *queues, const char *schedules, char out[AUTHOR_SCOPE_BYTES]) {
    static const char marks[] = {AUTHOR_SCOPE_SCHEDULE, '\0'};
    const bool has_queues = queues[0] != '\0';
    const struct slice list = slice_of_text(has_queues ? queues : schedules[0] ? schedules : "*");
    const char *mark = has_queues || !schedules[0] ? "" : marks;
    const struct slice usual = slice_of_text(SCHEMA_JOB_SPEC_QUEUE_DEFAULT);
    const size_t capacity = AUTHOR_SCOPE_BYTES - HASH_BYTES - usual.len - 1;
    bool is_truncated = false;
    uint64_t hash = 0;
    size_t len = 0;

    for (struct slice p = next_in_order(list, slice_of("", 0)); p.len > 0;
         p = next_in_order(list, p)) {
        hash = XXH3_64bits_withSeed(p.data, p.len, hash + has_queues);
        is_truncated |= len + 2 + p.len > capacity;
        if (!is_truncated)
            len += (size_t) snprintf(out + len, AUTHOR_SCOPE_BYTES - len, "%s%s%.*s",
                                     len > 0 ? "," : "", mark, (int) p.len, (const char *) p.data);
    }
    if (is_truncated)
        (void) snprintf(out + len, AUTHOR_SCOPE_BYTES - len, "%s,#%016" PRIx64,
                        patterns_have(queues, usual) ? "," SCHEMA_JOB_SPEC_QUEUE_DEFAULT : "",
                        hash);
    else
        out[len] = '\0';
}

bool author_scope_covers(struct slice outer, struct slice inner) {
    if (outer.len == 0 || inner.len == 0)
        return outer.len == 0;
    while (inner.len > 0) {
        const struct slice pattern = take(&inner, ',');

        /* A queue pattern such as "*.eu" must not match a pattern for schedules. */
        if (pattern.len > 0 && pattern.data[0] == AUTHOR_SCOPE_SCHEDULE &&
            outer.data[0] != AUTHOR_SCOPE_SCHEDULE)
            return patterns_cover(outer, ',', slice_of_text("*"));
        if (!patterns_cover(outer, ',', pattern))
            return false;
    }
    return true;
}

bool author_scope_is_default(struct slice scope) {
    return author_scope_covers(scope, slice_of_text(SCHEMA_JOB_SPEC_QUEUE_DEFAULT));
}

static struct slice user_of_pattern(const char *map, struct slice pattern) {
    for (struct slice rest = slice_of_text(map); rest.len > 0;) {
        struct slice entry = take(&rest, ',');
        const struct slice key = take(&entry, '=');

        if (key.len > 0 && author_scope_covers(key, pattern))
            return entry;
    }
    return slice_of("", 0);
}

struct slice author_scope_user(const char *map, struct slice scope) {
    const struct slice user = user_of_pattern(map, take(&scope, ','));

    while (user.len > 0 && scope.len > 0)
        if (!slice_equal(user, user_of_pattern(map, take(&scope, ','))))
            return slice_of("", 0);
    return user;
}
