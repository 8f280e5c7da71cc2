#include "lib/codec/wire.h"

#include "base/codec.h"
#include "lib/codec/wire_field.h"

#include <string.h>

/* This is an external definition, which is also inlined in this file. */
__attribute__((always_inline)) extern inline struct wire_varint
wire_long_varint(const uint8_t *p, const uint8_t *end) {
    const size_t len = (size_t) (end - p);
    uint64_t v = 0;

#pragma GCC unroll 10
    for (size_t i = 0; i < 10; i++) {
        if (i == len || (i == 9 && p[i] > 1)) /* it is truncated, or exceeds 64 bits */
            break;
        /* Subtracting 1 removes the continuation bit of the previous byte. */
        v += ((uint64_t) p[i] - (i > 0)) << 7 * i;
        if (p[i] < 0x80)
            return (struct wire_varint){.next = p + i + 1, .value = v};
    }
    return (struct wire_varint){0};
}

WIRE_INLINE const uint8_t *read_field(const uint8_t *p, const uint8_t *end, struct wire_field *f) {
    uint64_t tag = 0;

    p = wire_read_varint(p, end, &tag);
    if (!p || tag >> 3 == 0 || tag >> 3 > 0x1fffffff)
        return NULL;
    f->number = (uint32_t) (tag >> 3);
    f->type = (enum wire_type)(tag & 7);
    if (f->type == WIRE_VARINT)
        return wire_read_varint(p, end, &f->value);
    if (f->type == WIRE_LEN)
        return wire_read_bytes(p, end, &f->bytes);
    if (f->type == WIRE_FIXED64 && end - p >= 8) {
        f->value = get_le64(p);
        return p + 8;
    }
    if (f->type == WIRE_FIXED32 && end - p >= 4) {
        f->value = get_le32(p);
        return p + 4;
    }
    return NULL; /* cut short, a group, or a type that does not exist */
}

static int move_to(struct wire_reader *r, const uint8_t *p) {
    if (!p)
        return ERR_PROTO;
    r->p = p;
    return 0;
}

int wire_next_varint(struct wire_reader *r, uint64_t *ret) {
    ASSERT(r->p <= r->end);
    return r->p == r->end ? WIRE_END : move_to(r, wire_read_varint(r->p, r->end, ret));
}

int wire_next(struct wire_reader *r, struct wire_field *ret) {
    ASSERT(r->p <= r->end);
    return r->p == r->end ? WIRE_END : move_to(r, read_field(r->p, r->end, ret));
}

int wire_next_bytes(struct wire_reader *r, uint32_t number, struct slice *ret) {
    struct wire_field f = {0};
    int rc;

    while ((rc = wire_next(r, &f)) == 0)
        if (f.number == number && f.type == WIRE_LEN) {
            *ret = f.bytes;
            break;
        }
    return rc;
}

/* False: @f has another wire type than @kind needs. That is another schema, not a detail. */
WIRE_INLINE bool store(enum wire_kind kind, const struct wire_field *f, void *at) {
    uint32_t low = (uint32_t) f->value;

    if (f->type == WIRE_VARINT && (kind == WIRE_KIND_U64 || kind == WIRE_KIND_I64))
        *(uint64_t *) at = f->value;
    else if (f->type == WIRE_VARINT && (kind == WIRE_KIND_U32 || kind == WIRE_KIND_I32))
        memcpy(at, &low, sizeof(low));
    else if (f->type == WIRE_LEN && kind == WIRE_KIND_BYTES)
        *(struct slice *) at = f->bytes;
    else if (f->type == WIRE_VARINT && kind == WIRE_KIND_BOOL)
        *(bool *) at = f->value != 0;
    else if (f->type == WIRE_FIXED64 && kind == WIRE_KIND_FIXED64)
        *(uint64_t *) at = f->value;
    else
        return kind == WIRE_KIND_NONE || (f->type == WIRE_LEN && kind == WIRE_KIND_NESTED);
    return true;
}

int wire_decode(struct slice msg, const struct wire_desc *table, size_t table_len, void *out,
                size_t *ret_offset) {
    struct wire_reader r = wire_reader_of(msg);
    struct wire_field f = {0};

    ASSERT(table);
    ASSERT(out);
    while (r.p != r.end) {
        const uint8_t *next = read_field(r.p, r.end, &f);

        if (!next || (f.number < table_len && !store((enum wire_kind) table[f.number].kind, &f,
                                                     (char *) out + table[f.number].offset))) {
            *ret_offset = wire_offset(&r);
            return ERR_PROTO;
        }
        r.p = next;
    }
    return 0;
}

uint8_t *wire_put_bytes(uint8_t *p, uint32_t number, struct slice s) {
    p = wire_field_tag(p, number, WIRE_LEN);
    p = wire_put_varint(p, s.len);
    if (s.len > 0)
        memcpy(p, s.data, s.len);
    return p + s.len;
}

size_t wire_encode_bytes_max(const struct wire_desc *table, size_t table_len, const void *in) {
    size_t n = 0;

    for (size_t i = 1; i < table_len; i++)
        n += wire_field_bytes_max(table[i], in);
    return n;
}

uint8_t *wire_encode(const struct wire_desc *table, size_t table_len, const void *in, uint8_t *p) {
    ASSERT(table);
    ASSERT(p);
    for (size_t i = 1; i < table_len; i++)
        p = wire_field_put(table[i], (uint32_t) i, in, p);
    return p;
}

size_t wire_bytes_below(struct slice msg, uint32_t number) {
    struct wire_reader r = wire_reader_of(msg);
    struct wire_field f;
    const uint8_t *next;

    while (r.p != r.end && (next = read_field(r.p, r.end, &f)) && f.number < number)
        r.p = next;
    return wire_offset(&r);
}

struct slice wire_find(struct slice msg, uint32_t number) {
    struct slice found = slice_of("", 0);
    struct wire_reader r = wire_reader_of(msg);
    struct wire_field f = {0};

    while (r.p != r.end && (r.p = read_field(r.p, r.end, &f)))
        if (f.number == number && f.type == WIRE_LEN)
            found = f.bytes;
    return found;
}
