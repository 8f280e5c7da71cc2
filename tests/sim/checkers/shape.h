/* Compares two instances of a struct, a live and a rebuilt one, by a table of its fields.
 *
 * A table must list every field, including those that are not compared; tests/lint/check_shapes.py
 * enforces this. Thread: one. */
#pragma once

#include "base/err.h"

struct fsm;
struct shape;

struct comparison {
    struct fsm *live, *rebuilt;
    struct errtext path; /* of the first difference */
};

/* Compares a field. The arguments point to the two structs that contain it. */
typedef bool field_comparer(struct comparison *c, const void *live, const void *rebuilt);

enum field_rule {
    RULE_BYTES,    /* a number, or an array of numbers */
    RULE_TEXT,     /* a pointer to a string, or NULL */
    RULE_CHARS,    /* an array that holds a string */
    RULE_BUF,      /* a struct buf */
    RULE_STRUCT,   /* a nested struct */
    RULE_POINTER,  /* a pointer to a struct, or NULL */
    RULE_U64MAP,   /* the same keys, and equal structs as values */
    RULE_BYTESMAP, /* likewise */
    RULE_CUSTOM,
    RULE_LOCAL, /* not compared; a comment in the table gives the reason */
};

struct field {
    const char *name;
    size_t offset, bytes;
    enum field_rule rule;
    const struct shape *shape; /* of the struct that it contains or refers to */
    field_comparer *compare;   /* for RULE_CUSTOM */
};

struct shape {
    const struct field *fields;
    size_t fields_count;
};

/* The macros for a table. SHAPE_TYPE must be defined as the type that the table describes. */
#define FIELD_WITH(member, ...)                                                                    \
    { .name = #member, .offset = offsetof(SHAPE_TYPE, member), __VA_ARGS__ }
#define FIELD_BYTES(member) sizeof(((SHAPE_TYPE *) 0)->member)
#define SAME(member) FIELD_WITH(member, .rule = RULE_BYTES, .bytes = FIELD_BYTES(member))
#define CHARS(member) FIELD_WITH(member, .rule = RULE_CHARS, .bytes = FIELD_BYTES(member))
#define TEXT(member) FIELD_WITH(member, .rule = RULE_TEXT)
#define BUF(member) FIELD_WITH(member, .rule = RULE_BUF)
#define STRUCT(member, of) FIELD_WITH(member, .rule = RULE_STRUCT, .shape = &(of))
#define POINTER(member, to) FIELD_WITH(member, .rule = RULE_POINTER, .shape = &(to))
#define U64MAP(member, of) FIELD_WITH(member, .rule = RULE_U64MAP, .shape = &(of))
#define BYTESMAP(member, of) FIELD_WITH(member, .rule = RULE_BYTESMAP, .shape = &(of))
#define CUSTOM(member, function) FIELD_WITH(member, .rule = RULE_CUSTOM, .compare = (function))
#define LOCAL(member) FIELD_WITH(member, .rule = RULE_LOCAL)

#define SHAPE(shape_name, ...)                                                                     \
    static const struct field shape_name##_fields[] = {__VA_ARGS__};                               \
    static const struct shape shape_name = {shape_name##_fields, ARRAY_LEN(shape_name##_fields)}

/* Returns true if the two structs are equal. Otherwise c->path names the first difference. */
bool shape_equal(struct comparison *c, const struct shape *s, const void *live,
                 const void *rebuilt);
/* Puts an element's key in front of c->path, and returns false. */
bool shape_differs_at(struct comparison *c, uint64_t key);
