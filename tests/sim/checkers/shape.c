#include "sim/checkers/shape.h"

#include "base/buf.h"
#include "base/map.h"

#include <inttypes.h>
#include <string.h>

/* The functions here recurse once for each level of nesting in the tables. */

static bool prefix_path(struct comparison *c, const char *prefix) {
    struct errtext rest = c->path;

    errtext_set(&c->path, "%.150s%.350s", prefix, rest.s);
    return false;
}

bool shape_differs_at(struct comparison *c, uint64_t key) {
    struct errtext text;

    errtext_set(&text, "[%" PRIu64 "]", key);
    return prefix_path(c, text.s);
}

static bool u64maps_equal(struct comparison *c, const struct shape *s, const struct u64map *live,
                          const struct u64map *rebuilt) {
    const struct u64map_slot *x;

    for (size_t pos = 0; (x = u64map_next(live, &pos));) {
        const void *other = u64map_get(rebuilt, x->key);

        if (!other || !shape_equal(c, s, x->value, other))
            return shape_differs_at(c, x->key);
    }
    return live->count == rebuilt->count;
}

static bool bytesmaps_equal(struct comparison *c, const struct shape *s,
                            const struct bytesmap *live, const struct bytesmap *rebuilt) {
    const struct bytesmap_slot *x;

    for (size_t pos = 0; (x = bytesmap_next(live, &pos));) {
        const void *other = bytesmap_get(rebuilt, x->key);
        struct errtext text;

        if (other && shape_equal(c, s, x->value, other))
            continue;
        errtext_set(&text, "[%.*s]", (int) x->key.len, (const char *) x->key.data);
        return prefix_path(c, text.s);
    }
    return live->count == rebuilt->count;
}

static bool bufs_equal(const struct buf *a, const struct buf *b) {
    return a->len == b->len && (a->len == 0 || memcmp(a->data, b->data, a->len) == 0);
}

static bool pointers_equal(struct comparison *c, const struct field *f, const void *const *a,
                           const void *const *b) {
    if (!*a || !*b)
        return *a == *b;
    return f->shape ? shape_equal(c, f->shape, *a, *b) : strcmp(*a, *b) == 0;
}

static bool field_equal(struct comparison *c, const struct field *f, const void *live,
                        const void *rebuilt) {
    const void *a = (const char *) live + f->offset, *b = (const char *) rebuilt + f->offset;

    switch (f->rule) {
    case RULE_BYTES:
        return memcmp(a, b, f->bytes) == 0;
    case RULE_CHARS:
        return strncmp(a, b, f->bytes) == 0;
    case RULE_TEXT:
    case RULE_POINTER:
        return pointers_equal(c, f, a, b);
    case RULE_BUF:
        return bufs_equal(a, b);
    case RULE_STRUCT:
        return shape_equal(c, f->shape, a, b);
    case RULE_U64MAP:
        return u64maps_equal(c, f->shape, a, b);
    case RULE_BYTESMAP:
        return bytesmaps_equal(c, f->shape, a, b);
    case RULE_CUSTOM:
        return f->compare(c, live, rebuilt);
    case RULE_LOCAL:
        break;
    }
    return true;
}

bool shape_equal(struct comparison *c, const struct shape *s, const void *live,
                 const void *rebuilt) {
    for (const struct field *f = s->fields; f < s->fields + s->fields_count; f++) {
        if (!field_equal(c, f, live, rebuilt)) {
            (void) prefix_path(c, f->name);
            return prefix_path(c, ".");
        }
    }
    return true;
}
