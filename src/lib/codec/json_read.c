#include "lib/codec/json_read.h"

#include "base/base64.h"
#include "base/utf8.h"
#include "lib/codec/json_valid.h"
#include "lib/codec/wire.h"

#include "chronos/generated/field_numbers.h"
#include "chronos/v1/job.pb-c.h"

#include <errno.h>
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define VARINT_BYTES_MAX ((size_t) 10)
#define KEY_SHOWN_BYTES 60
#define WORD_BYTES_MAX 128 /* for a number or the name of an enum value */

struct reader {
    struct buf *out;
    struct errtext *reterr;
    bool null_is_no_retry;
};

static int message(struct reader *r, const struct json_node *n,
                   const ProtobufCMessageDescriptor *d);

/* ---- errors ---------------------------------------------------------------------------------- */

/* Puts the step from the parent of @n to @n in front of @path. */
static void prepend_step(struct errtext *path, const struct json_node *n) {
    const struct json_node *parent = n->parent;
    int len = (int) utf8_cut(n->key, KEY_SHOWN_BYTES);
    const char *key = len > 0 ? (const char *) n->key.data : "", *dot = parent->parent ? "." : "";
    const struct errtext rest = *path;
    size_t index = 0;

    if (parent->kind == JSON_KIND_ARRAY) {
        for (const struct json_node *other = parent->first; other != n; other = other->next)
            index++;
        errtext_set(path, "[%zu]%s", index, rest.s);
    } else if (n->field) {
        errtext_set(path, "%s%s%s", dot, n->field->name, rest.s);
    } else if (parent->field && json_is_map(parent->field)) {
        errtext_set(path, "[\"%.*s\"]%s", len, key, rest.s);
    } else {
        errtext_set(path, "%s%.*s%s", dot, len, key, rest.s);
    }
}

static int reject(struct reader *r, const struct json_node *n, const char *problem) {
    struct errtext path = {""};

    for (; n->parent; n = n->parent)
        prepend_step(&path, n);
    if (path.s[0] != '\0')
        errtext_set(r->reterr, "%s: %s", path.s, problem);
    else
        errtext_set(r->reterr, "the request %s", problem);
    return ERR_PROTO;
}

/* ---- protobuf's wire format ------------------------------------------------------------------ */

/* Appends the tag of @f and a varint, which is the value or its length. */
static int put_head(struct buf *b, const ProtobufCFieldDescriptor *f, enum wire_type type,
                    uint64_t v) {
    int e = b->cap - b->len >= 2 * VARINT_BYTES_MAX ? 0 : buf_reserve(b, 2 * VARINT_BYTES_MAX);
    uint8_t *p;

    if (e < 0)
        return e;
    p = wire_put_varint(b->data + b->len, (uint64_t) f->id << 3 | type);
    b->len = (size_t) (wire_put_varint(p, v) - b->data);
    return 0;
}

static int put_text(struct buf *b, const ProtobufCFieldDescriptor *f, struct slice text) {
    int e = put_head(b, f, WIRE_LEN, text.len);

    return e == 0 ? buf_append(b, text.data, text.len) : e;
}

/* Replaces the length 0 before offset @at by the number of bytes that were appended since. */
static int fix_length(struct buf *b, size_t at) {
    size_t len = b->len - at, extra = wire_varint_bytes(len) - 1;
    int e = extra > 0 ? buf_reserve(b, extra) : 0;

    if (e < 0)
        return e;
    if (extra > 0)
        memmove(b->data + at + extra, b->data + at, len);
    (void) wire_put_varint(b->data + at - 1, len);
    b->len += extra;
    return 0;
}

/* ---- single values --------------------------------------------------------------------------- */

struct integer {
    bool negative;
    uint64_t magnitude;
};

/* Copies @text to @out as a C string. Returns false if it is too long. */
static bool copy_word(struct slice text, char out[WORD_BYTES_MAX]) {
    if (text.len == 0 || text.len >= WORD_BYTES_MAX)
        return false;
    memcpy(out, text.data, text.len);
    out[text.len] = '\0';
    return true;
}

/* Reads a number with a fraction or an exponent. Returns false if it may have lost digits. */
static bool integer_of_real(struct slice text, struct integer *ret) {
    char word[WORD_BYTES_MAX], *end = NULL;
    double real = copy_word(text, word) ? strtod(word, &end) : 0;
    double size = real < 0 ? -real : real;

    if (!end || end == word || size >= 0x1p53 || islessgreater(size, (double) (uint64_t) size))
        return false;
    *ret = (struct integer){.negative = real < 0, .magnitude = (uint64_t) size};
    return true;
}

/* Reads an integer in any form that protobuf's JSON allows: 100, "100", 100.0 or 1e2. */
static bool integer_of(const struct json_node *n, struct integer *ret) {
    struct integer v = {0};

    if (n->kind != JSON_KIND_NUMBER &&
        (n->kind != JSON_KIND_STRING || !json_is_valid(n->text, NULL)))
        return false;
    v.negative = n->text.data[0] == '-';
    for (size_t i = v.negative; i < n->text.len; i++) {
        unsigned digit = (unsigned) n->text.data[i] - '0';

        if (digit > 9 || __builtin_mul_overflow(v.magnitude, 10, &v.magnitude) ||
            __builtin_add_overflow(v.magnitude, digit, &v.magnitude))
            return integer_of_real(n->text, ret);
    }
    *ret = v;
    return true;
}

/* Returns true if @n is an integer from @min to @max, and stores it in two's complement. */
static bool integer_in(const struct json_node *n, int64_t min, uint64_t max, uint64_t *ret) {
    struct integer v = {0};

    if (!integer_of(n, &v) || v.magnitude > (v.negative ? 0 - (uint64_t) min : max))
        return false;
    *ret = v.negative ? 0 - v.magnitude : v.magnitude;
    return true;
}

static int whole(struct reader *r, const ProtobufCFieldDescriptor *f, const struct json_node *n,
                 int64_t min, uint64_t max) {
    char problem[96];
    uint64_t v = 0;

    if (integer_in(n, min, max, &v))
        return put_head(r->out, f, WIRE_VARINT, v);
    (void) snprintf(problem, sizeof(problem), "must be a whole number from %" PRId64 " to %" PRIu64,
                    min, max);
    return reject(r, n, problem);
}

static int reject_enum(struct reader *r, const ProtobufCEnumDescriptor *d,
                       const struct json_node *n) {
    char problem[400] = "must be one of ";
    size_t len = strlen(problem);

    for (unsigned i = 0; i < d->n_values && len < sizeof(problem); i++)
        len += (size_t) snprintf(problem + len, sizeof(problem) - len, "%s%s", i > 0 ? ", " : "",
                                 d->values[i].name);
    return reject(r, n, problem);
}

static int enum_value(struct reader *r, const ProtobufCFieldDescriptor *f,
                      const struct json_node *n) {
    const ProtobufCEnumValue *v = NULL;
    char word[WORD_BYTES_MAX];
    uint64_t number = 0;

    if (n->kind == JSON_KIND_STRING && copy_word(n->text, word))
        v = protobuf_c_enum_descriptor_get_value_by_name(f->descriptor, word);
    if (!v && integer_in(n, INT32_MIN, INT32_MAX, &number))
        v = protobuf_c_enum_descriptor_get_value(f->descriptor, (int) (int64_t) number);
    return v ? put_head(r->out, f, WIRE_VARINT, (uint64_t) (int64_t) v->value)
             : reject_enum(r, f->descriptor, n);
}

/* Decodes base64 in either alphabet, with or without padding, using @url as working memory. Returns
 * the length, or -1. */
static ptrdiff_t decode_base64(struct slice text, char *url, uint8_t *out) {
    size_t digits = text.len;

    while (digits > 0 && text.data[digits - 1] == '=')
        digits--;
    if (digits < text.len && (text.len % 4 != 0 || text.len - digits > 2))
        return -1;
    for (size_t i = 0; i < digits; i++)
        url[i] = (char) (text.data[i] == '+' ? '-' : text.data[i] == '/' ? '_' : text.data[i]);
    return base64_decode_url(url, digits, out);
}

static int bytes(struct reader *r, const ProtobufCFieldDescriptor *f, const struct json_node *n) {
    _cleanup_(freep) uint8_t *out = calloc(2, n->text.len + 1);
    ptrdiff_t len = -1;

    if (!out)
        return -ENOMEM;
    if (n->kind == JSON_KIND_STRING)
        len = decode_base64(n->text, (char *) out + n->text.len, out);
    return len < 0 ? reject(r, n, "must be a base64 string")
                   : put_text(r->out, f, slice_of(out, (size_t) len));
}

static int string(struct reader *r, const ProtobufCFieldDescriptor *f, const struct json_node *n) {
    size_t at;
    int e;

    if (n->kind != JSON_KIND_STRING && !json_is_embedded(f))
        return reject(r, n, "must be a string");
    /* The text of a parameter has not been checked, so it cannot be compacted yet. */
    if (n->kind == JSON_KIND_STRING || n->is_compact || n->is_parameter)
        return put_text(r->out, f, n->text);
    e = put_head(r->out, f, WIRE_LEN, 0);
    at = r->out->len;
    if (e == 0)
        e = buf_reserve(r->out, n->text.len);
    if (e < 0)
        return e;
    r->out->len += json_compact(n->text, r->out->data + at);
    return fix_length(r->out, at);
}

/* Returns true if @n is null, 0 or an empty array. */
static bool is_unset(const struct json_node *n) {
    uint64_t zero;

    return n->kind == JSON_KIND_NULL || (n->kind == JSON_KIND_ARRAY && !n->first) ||
           integer_in(n, 0, 0, &zero);
}

/* Returns the member "times" of the retry policy @n if it is 0, or else NULL. */
static const struct json_node *zero_retries(const struct json_node *n) {
    uint64_t zero;

    for (const struct json_node *member = n->first; member; member = member->next)
        if (member->field && json_is_retry_times(member->field) && integer_in(member, 0, 0, &zero))
            return member;
    return NULL;
}

/* Writes no_retry if @f is the retry policy of a job, which the request has set to none. */
static int put_no_retry(struct reader *r, const ProtobufCFieldDescriptor *f) {
    const ProtobufCMessageDescriptor *job = &chronos__v1__job_spec__descriptor;

    if (f->id != FIELD_JOB_SPEC_RETRY || f != protobuf_c_message_descriptor_get_field(job, f->id))
        return 0;
    return put_head(r->out, protobuf_c_message_descriptor_get_field(job, FIELD_JOB_SPEC_NO_RETRY),
                    WIRE_VARINT, 1);
}

/* In protobuf, 0 retries would select the default, so the policy @n of the field @f is omitted
 * instead. */
static int omit_policy(struct reader *r, const ProtobufCFieldDescriptor *f,
                       const struct json_node *n, const struct json_node *times) {
    for (const struct json_node *member = n->first; member; member = member->next)
        if (!member->field || !is_unset(member))
            return reject(r, times,
                          "0 disables retries, so the policy can have no other field; remove "
                          "those, or omit times to use its default");
    return put_no_retry(r, f);
}

static int nested(struct reader *r, const ProtobufCFieldDescriptor *f, const struct json_node *n) {
    const struct json_node *times = zero_retries(n);
    size_t at;
    int e;

    if (times)
        return omit_policy(r, f, n, times);
    e = put_head(r->out, f, WIRE_LEN, 0);
    at = r->out->len;
    if (e == 0)
        e = message(r, n, f->descriptor);
    return e == 0 ? fix_length(r->out, at) : e;
}

/* Reads one value. Requests over HTTP have no floating-point or fixed-width fields. */
static int value(struct reader *r, const ProtobufCFieldDescriptor *f, const struct json_node *n) {
    switch (f->type) {
    case PROTOBUF_C_TYPE_INT32:
        return whole(r, f, n, INT32_MIN, INT32_MAX);
    case PROTOBUF_C_TYPE_INT64:
        return whole(r, f, n, INT64_MIN, INT64_MAX);
    case PROTOBUF_C_TYPE_UINT32:
        return whole(r, f, n, 0, UINT32_MAX);
    case PROTOBUF_C_TYPE_UINT64:
        return whole(r, f, n, 0, UINT64_MAX);
    case PROTOBUF_C_TYPE_BOOL:
        return n->kind == JSON_KIND_BOOL ? put_head(r->out, f, WIRE_VARINT, n->text.data[0] == 't')
                                         : reject(r, n, "must be true or false");
    case PROTOBUF_C_TYPE_ENUM:
        return enum_value(r, f, n);
    case PROTOBUF_C_TYPE_STRING:
        return string(r, f, n);
    case PROTOBUF_C_TYPE_BYTES:
        return bytes(r, f, n);
    case PROTOBUF_C_TYPE_MESSAGE:
        return nested(r, f, n);
    case PROTOBUF_C_TYPE_SINT32:
    case PROTOBUF_C_TYPE_SFIXED32:
    case PROTOBUF_C_TYPE_SINT64:
    case PROTOBUF_C_TYPE_SFIXED64:
    case PROTOBUF_C_TYPE_FIXED32:
    case PROTOBUF_C_TYPE_FIXED64:
    case PROTOBUF_C_TYPE_FLOAT:
    case PROTOBUF_C_TYPE_DOUBLE:
        break;
    }
    return reject(r, n, "cannot be given as JSON");
}

/* ---- arrays and maps ------------------------------------------------------------------------- */

static int array(struct reader *r, const ProtobufCFieldDescriptor *f, const struct json_node *n) {
    int e = n->kind == JSON_KIND_ARRAY ? 0 : reject(r, n, "must be an array");

    for (const struct json_node *item = n->first; e == 0 && item; item = item->next)
        e = value(r, f, item);
    return e;
}

static int compare_keys(const void *a, const void *b) {
    const struct json_node *x = *(const struct json_node *const *) a;
    const struct json_node *y = *(const struct json_node *const *) b;

    if (x->key.len != y->key.len)
        return x->key.len < y->key.len ? -1 : 1;
    return memcmp(x->key.data, y->key.data, x->key.len);
}

/* Rejects a key that occurs twice in the map @n, unless a parameter repeats the same value. */
static int check_keys(struct reader *r, const struct json_node *n) {
    _cleanup_(freep) const struct json_node **sorted = NULL;
    size_t count = 0, i = 0;

    for (const struct json_node *entry = n->first; entry; entry = entry->next)
        count++;
    if (count < 2)
        return 0;
    sorted = calloc(count, sizeof(void *));
    if (!sorted)
        return -ENOMEM;
    for (const struct json_node *entry = n->first; entry; entry = entry->next)
        sorted[i++] = entry;
    qsort(sorted, count, sizeof(void *), compare_keys);
    for (i = 1; i < count; i++) {
        const struct json_node *a = sorted[i - 1], *b = sorted[i];

        if (!slice_equal(a->key, b->key))
            continue;
        if (!a->is_parameter && !b->is_parameter)
            return reject(r, b, "is given twice");
        if (!slice_equal(a->text, b->text))
            return reject(r, b, "is given twice with different values");
    }
    return 0;
}

static int map(struct reader *r, const ProtobufCFieldDescriptor *f, const struct json_node *n) {
    const ProtobufCMessageDescriptor *d = f->descriptor;
    int e = n->kind == JSON_KIND_OBJECT ? check_keys(r, n) : reject(r, n, "must be an object");

    for (const struct json_node *entry = n->first; e == 0 && entry; entry = entry->next) {
        size_t at;

        e = put_head(r->out, f, WIRE_LEN, 0);
        at = r->out->len;
        if (e == 0)
            e = put_text(r->out, &d->fields[0], entry->key);
        if (e == 0)
            e = value(r, &d->fields[1], entry);
        if (e == 0)
            e = fix_length(r->out, at);
    }
    return e;
}

/* ---- messages -------------------------------------------------------------------------------- */

static int reject_name(struct reader *r, const ProtobufCMessageDescriptor *d,
                       const struct json_node *n) {
    char problem[400];
    size_t len = (size_t) snprintf(problem, sizeof(problem), "is not a field of %s, which has ",
                                   d->short_name);

    for (unsigned i = 0; i < d->n_fields && len < sizeof(problem); i++)
        len += (size_t) snprintf(problem + len, sizeof(problem) - len, "%s%s", i > 0 ? ", " : "",
                                 d->fields[i].name);
    return reject(r, n, d->n_fields > 0 ? problem : "is not allowed: the request has no fields");
}

/* Rejects the member @n if another field of the same oneof is also set. */
static int check_choice(struct reader *r, const struct json_node *n) {
    char problem[160];

    for (const struct json_node *other = n->next; other; other = other->next) {
        if (other->kind == JSON_KIND_NULL || !other->field ||
            !(other->field->flags & PROTOBUF_C_FIELD_FLAG_ONEOF) ||
            other->field->quantifier_offset != n->field->quantifier_offset)
            continue;
        (void) snprintf(problem, sizeof(problem), "cannot be given together with %s",
                        other->field->name);
        return reject(r, n, problem);
    }
    return 0;
}

/* Reads a message. The recursion is bounded, because no message in the schemas contains itself. */
static int message(struct reader *r, const struct json_node *n,
                   const ProtobufCMessageDescriptor *d) {
    int e = n->kind == JSON_KIND_OBJECT ? 0 : reject(r, n, "must be an object");

    for (const struct json_node *member = n->first; e == 0 && member; member = member->next) {
        const ProtobufCFieldDescriptor *f = member->field;

        if (!f)
            return reject_name(r, d, member);
        if (member->kind == JSON_KIND_NULL) {
            e = r->null_is_no_retry ? put_no_retry(r, f) : 0;
            continue;
        }
        if (f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF)
            e = check_choice(r, member);
        if (e == 0)
            e = f->label != PROTOBUF_C_LABEL_REPEATED ? value(r, f, member)
                : json_is_map(f)                      ? map(r, f, member)
                                                      : array(r, f, member);
    }
    return e;
}

int json_to_message(const struct json_node *root, const ProtobufCMessageDescriptor *d,
                    bool null_is_no_retry, struct buf *out, struct errtext *reterr) {
    struct reader r = {.out = out, .reterr = reterr, .null_is_no_retry = null_is_no_retry};

    return message(&r, root, d);
}
