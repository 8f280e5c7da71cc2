#include "lib/codec/json_tree.h"

#include "base/utf8.h"
#include "lib/codec/json_valid.h"

#include "chronos/v1/job_service.pb-c.h"

#include <errno.h>
#include <string.h>

/* The key of a member, with the result of json_field(). */
struct name {
    const ProtobufCMessageDescriptor *message;
    struct slice text; /* from the opening quote to the value */
    struct slice key;
    const ProtobufCFieldDescriptor *field;
};

/* The text is checked before it is parsed, so the parser can rely on its syntax. */
struct parser {
    bool as_protobuf;
    struct slice text;
    const uint8_t *p, *end;
    struct arena *arena;
    size_t nodes, containers;
    struct errtext *reterr;
    struct name guesses[61];
};

static int fail_at(const struct parser *s, const uint8_t *at, const char *problem) {
    size_t line = 1, column = 1;

    if (!s->reterr)
        return ERR_PROTO;
    for (const uint8_t *p = s->text.data; p < at; p++) {
        line += *p == '\n';
        column = *p == '\n' ? 1 : column + !utf8_is_continuation(*p);
    }
    return errtext_fail(s->reterr, ERR_PROTO,
                        "request body: is not valid JSON: line %zu, column %zu: %s", line, column,
                        problem);
}

/* ---- nodes ----------------------------------------------------------------------------------- */

struct json_node *json_tree_add(struct json_node *parent, const ProtobufCFieldDescriptor *f,
                                enum json_kind kind, struct arena *arena) {
    struct json_node *n = arena_alloc(arena, sizeof(*n));

    if (!n)
        return NULL;
    *n = (struct json_node){.kind = kind, .field = f, .parent = parent};
    if (parent) {
        *(parent->last ? &parent->last->next : &parent->first) = n;
        parent->last = n;
    }
    return n;
}

struct json_node *json_tree_get(const struct json_node *message, const char *name) {
    for (struct json_node *n = message && message->kind == JSON_KIND_OBJECT ? message->first : NULL;
         n; n = n->next)
        if (n->field && n->kind != JSON_KIND_NULL && strcmp(n->field->name, name) == 0)
            return n;
    return NULL;
}

enum json_kind json_kind_of_text(const ProtobufCFieldDescriptor *f, const char *text) {
    const char *digits = text + (text[0] == '-');

    if (f->type == PROTOBUF_C_TYPE_BOOL)
        return strcmp(text, "true") == 0 || strcmp(text, "false") == 0 ? JSON_KIND_BOOL
                                                                       : JSON_KIND_STRING;
    if (json_is_embedded(f))
        return JSON_KIND_OPAQUE;
    if (f->type == PROTOBUF_C_TYPE_STRING || f->type == PROTOBUF_C_TYPE_BYTES)
        return JSON_KIND_STRING;
    return digits[0] != '\0' && digits[strspn(digits, "0123456789")] == '\0' ? JSON_KIND_NUMBER
                                                                             : JSON_KIND_STRING;
}

/* ---- strings --------------------------------------------------------------------------------- */

static uint32_t hex4(const uint8_t *p) {
    uint32_t code = 0;

    for (int i = 0; i < 4; i++)
        code = code << 4 | (p[i] <= '9' ? p[i] & 15U : (p[i] & 7U) + 9);
    return code;
}

static uint8_t *put_utf8(uint8_t *out, uint32_t code) {
    static const uint8_t lead[] = {0, 0xc0, 0xe0, 0xf0};
    int more = (code >= 0x80) + (code >= 0x800) + (code >= 0x10000);

    *out++ = (uint8_t) (lead[more] | code >> 6 * more);
    while (more-- > 0)
        *out++ = (uint8_t) (0x80 | (code >> 6 * more & 0x3f));
    return out;
}

const uint8_t *json_read_escape(const uint8_t *p, uint32_t *ret_code) {
    static const char letters[] = "bfnrt";
    const char *letter = strchr(letters, p[1]);
    uint32_t code, low;

    if (p[1] != 'u') {
        *ret_code = letter ? (uint8_t) "\b\f\n\r\t"[letter - letters] : p[1];
        return p + 2;
    }
    code = hex4(p + 2);
    low = (code & 0xfc00) == 0xd800 && p[6] == '\\' && p[7] == 'u' ? hex4(p + 8) : 0;
    if ((low & 0xfc00) != 0xdc00) {
        *ret_code = code;
        return p + 6;
    }
    *ret_code = 0x10000 + ((code & 0x3ff) << 10 | (low & 0x3ff));
    return p + 12;
}

static int parse_string(struct parser *s, struct slice *ret) {
    const uint8_t *start = s->p + 1, *end = json_skip_string(s->p) - 1;
    uint8_t *copy, *out;

    s->p = end + 1;
    if (!memchr(start, '\\', (size_t) (end - start))) {
        *ret = slice_of(start, (size_t) (end - start));
        return 0;
    }
    copy = out = arena_alloc(s->arena, (size_t) (end - start));
    if (!copy)
        return -ENOMEM;
    for (const uint8_t *p = start; p < end;) {
        const uint8_t *escape = p;
        uint32_t code;

        if (*p != '\\') {
            *out++ = *p++;
            continue;
        }
        p = json_read_escape(p, &code);
        if (code == 0)
            return errtext_fail(s->reterr, ERR_PROTO,
                                "request body: must not contain the NUL character (\\u0000)");
        if (code >= 0xd800 && code <= 0xdfff)
            return fail_at(s, escape, "unpaired surrogate");
        out = put_utf8(out, code);
    }
    *ret = slice_of(copy, (size_t) (out - copy));
    return 0;
}

int json_read_string(struct slice text, struct arena *arena, struct slice *ret) {
    struct parser s = {.text = text, .p = text.data, .end = text.data + text.len, .arena = arena};

    return json_is_valid(text, NULL) && text.data[0] == '"' ? parse_string(&s, ret) : ERR_PROTO;
}

/* ---- values ---------------------------------------------------------------------------------- */

static inline void skip_space(struct parser *s) {
    while (s->p < s->end && json_is_space(*s->p))
        s->p++;
}

/* Moves past the value at the current position, and stores its text in @n. */
static void take_value(struct parser *s, struct json_node *n) {
    const uint8_t *p = s->p;
    bool is_compact = true;
    size_t depth = 0;

    if (*p != '"' && *p != '{' && *p != '[') {
        while (s->end > p && *p > ' ' && *p != ',' && *p != '}' && *p != ']')
            p++;
    } else {
        do {
            const uint8_t c = *p;

            p = c == '"' ? json_skip_string(p) : p + 1;
            depth += c == '{' || c == '[';
            depth -= c == '}' || c == ']';
            is_compact &= c > ' ';
        } while (depth > 0);
    }
    n->text = slice_of(s->p, (size_t) (p - s->p));
    n->is_compact = is_compact;
    s->p = p;
}

/* Moves past the bracket or comma before the next child of a container, and returns true. If there
 * is none, moves past the container and returns false. */
static inline bool next_child(struct parser *s) {
    skip_space(s);
    if (*s->p != '}' && *s->p != ']') {
        s->p++;
        skip_space(s);
    }
    if (*s->p != '}' && *s->p != ']')
        return true;
    s->p++;
    return false;
}

static int parse_key(struct parser *s, struct slice *ret) {
    int e = parse_string(s, ret);

    skip_space(s);
    s->p++;
    skip_space(s);
    return e;
}

static int add_child(struct parser *s, struct json_node *parent, struct json_node **ret) {
    if (++s->nodes > JSON_TREE_NODES_MAX)
        return ERR_LIMIT;
    *ret = json_tree_add(parent, NULL, JSON_KIND_NULL, s->arena);
    return *ret ? 0 : -ENOMEM;
}

static int parse_leaf(struct parser *s, struct json_node *n, bool is_embedded) {
    uint8_t c = *s->p;

    if (c == '"' && (!is_embedded || s->as_protobuf)) {
        n->kind = JSON_KIND_STRING;
        return parse_string(s, &n->text);
    }
    n->kind = c == 'n'                              ? JSON_KIND_NULL
              : is_embedded || c == '{' || c == '[' ? JSON_KIND_OPAQUE
              : c == 't' || c == 'f'                ? JSON_KIND_BOOL
                                                    : JSON_KIND_NUMBER;
    take_value(s, n);
    return 0;
}

static int parse_message(struct parser *s, struct json_node *n,
                         const ProtobufCMessageDescriptor *d);

/* Parses a singular field, an element of a list or a value of a map. */
static int parse_value(struct parser *s, struct json_node *n, const ProtobufCFieldDescriptor *f) {
    if (f->type == PROTOBUF_C_TYPE_MESSAGE)
        return parse_message(s, n, f->descriptor);
    return parse_leaf(s, n, json_is_embedded(f));
}

/* Parses a job of a batch. If that fails, the job becomes an opaque value, so that the caller can
 * reject it alone. */
static int parse_job(struct parser *s, struct json_node *n, const ProtobufCFieldDescriptor *f) {
    struct errtext *reterr = TAKE_PTR(s->reterr);
    const uint8_t *start = s->p;
    int e = parse_value(s, n, f);

    s->reterr = reterr;
    if (e != ERR_PROTO)
        return e;
    s->p = start;
    n->kind = JSON_KIND_OPAQUE;
    take_value(s, n);
    n->first = n->last = NULL;
    return 0;
}

static int parse_repeated(struct parser *s, struct json_node *n,
                          const ProtobufCFieldDescriptor *f) {
    const bool is_batch = f->descriptor == &chronos__v1__submit_job_request__descriptor;
    const ProtobufCMessageDescriptor *entry = json_is_map(f) ? f->descriptor : NULL;
    int e;

    if (*s->p != (entry ? '{' : '['))
        return parse_leaf(s, n, false);
    n->kind = entry ? JSON_KIND_OBJECT : JSON_KIND_ARRAY;
    e = ++s->containers > JSON_TREE_CONTAINERS_MAX ? ERR_LIMIT : 0;
    while (e == 0 && next_child(s)) {
        struct json_node *child = NULL;

        e = add_child(s, n, &child);
        if (e == 0 && entry)
            e = parse_key(s, &child->key);
        if (e == 0)
            e = is_batch ? parse_job(s, child, f)
                         : parse_value(s, child, entry ? &entry->fields[1] : f);
    }
    return e;
}

/* Rejects the member @n, whose key is at @at, if its field has occurred before. A null may occur
 * under the field's other name. */
static int check_repetition(struct parser *s, const struct json_node *n, const uint8_t *at) {
    for (const struct json_node *old = n->parent->first; old != n; old = old->next) {
        struct slice other;

        if (old->field != n->field)
            continue;
        if (slice_equal(old->key, n->key))
            return fail_at(s, at, "duplicate object key");
        if (old->kind == JSON_KIND_NULL || n->kind == JSON_KIND_NULL)
            continue;
        other = old->key.len < n->key.len ? old->key : n->key;
        return errtext_fail(s->reterr, ERR_PROTO, "%s: is also given as %.*s; keep one of them",
                            n->field->name, (int) other.len, (const char *) other.data);
    }
    return 0;
}

/* Parses the key of the next member of the object @n, and finds its field. The elements of a list
 * tend to have the same members in the same order, so the text that came next the last time is
 * tried first. */
static int parse_name(struct parser *s, const struct json_node *n,
                      const ProtobufCMessageDescriptor *d, struct name *ret) {
    const void *previous = n->last ? (const void *) n->last->field : (const void *) d;
    struct name *g = &s->guesses[(uintptr_t) previous / sizeof(void *) % ARRAY_LEN(s->guesses)];

    if (g->message == d && g->text.len < (size_t) (s->end - s->p) &&
        memcmp(s->p, g->text.data, g->text.len) == 0) {
        s->p += g->text.len;
    } else {
        const uint8_t *start = s->p;
        struct slice key = {0};
        int e = parse_key(s, &key);

        if (e != 0)
            return e;
        *g = (struct name){.message = d,
                           .text = slice_of(start, (size_t) (s->p - start)),
                           .key = key,
                           .field = json_field(d, key)};
    }
    skip_space(s);
    *ret = *g;
    return 0;
}

static int parse_message(struct parser *s, struct json_node *n,
                         const ProtobufCMessageDescriptor *d) {
    unsigned unknown = 0;
    int e;

    if (*s->p != '{')
        return parse_leaf(s, n, false);
    n->kind = JSON_KIND_OBJECT;
    e = ++s->containers > JSON_TREE_CONTAINERS_MAX ? ERR_LIMIT : 0;
    while (e == 0 && next_child(s)) {
        const ProtobufCFieldDescriptor *f;
        struct json_node *child = NULL;
        const uint8_t *at = s->p;
        struct name name = {0};

        e = parse_name(s, n, d, &name);
        f = name.field;
        /* Two unknown members are enough for any error, and searches stay short. */
        if (e == 0 && !f && ++unknown > 2) {
            take_value(s, &(struct json_node){});
            continue;
        }
        if (e == 0)
            e = add_child(s, n, &child);
        if (e != 0)
            return e;
        child->field = f;
        child->key = name.key;
        e = !f                                      ? parse_leaf(s, child, false)
            : f->label == PROTOBUF_C_LABEL_REPEATED ? parse_repeated(s, child, f)
                                                    : parse_value(s, child, f);
        if (e == 0 && f)
            e = check_repetition(s, child, at);
    }
    return e;
}

int json_tree_parse(struct slice text, const ProtobufCMessageDescriptor *d, bool as_protobuf,
                    struct arena *arena, struct json_node **ret, struct errtext *reterr) {
    struct parser s = {.as_protobuf = as_protobuf,
                       .text = text,
                       .p = text.data,
                       .end = text.data + text.len,
                       .arena = arena,
                       .reterr = reterr};
    /* Any depth is accepted here. A @json field that is too deep fails its own validation, so that
     * one such result does not reject a batch of reports. */
    size_t stack_bytes = text.len / 8 + 1, offset = 0;
    uint8_t *stack = arena_alloc(arena, stack_bytes);
    const char *problem = stack ? json_problem_deep(text, stack, stack_bytes, &offset) : NULL;
    struct json_node *root = NULL;
    int e = stack ? add_child(&s, NULL, &root) : -ENOMEM;

    if (problem)
        return fail_at(&s, text.data + offset, problem);
    skip_space(&s);
    if (e == 0)
        e = parse_message(&s, root, d);
    if (e == 0)
        *ret = root;
    return e;
}
