/* Encodes and decodes one field from its row in a wire table (wire.h).
 *
 * Most of these functions are always inlined. In an unrolled loop over a constant table, an empty
 * field then costs one comparison, and most fields of a job record are empty. Pure. */
#pragma once

#include "base/codec.h"
#include "lib/codec/wire.h"

#include <string.h>

#define WIRE_INLINE static inline __attribute__((always_inline))
#define WIRE_FIELD_OVERHEAD_MAX 15 /* a 5-byte tag and a 10-byte number or length */

struct wire_varint {
    const uint8_t *next; /* NULL if the varint is malformed */
    uint64_t value;
};

/* Reads a varint of any length. It is not defined here, because the unrolled loops would repeat it
 * for each field. */
struct wire_varint wire_long_varint(const uint8_t *p, const uint8_t *end);

/* The readers return the position after the value, or NULL if the value is malformed. */
WIRE_INLINE const uint8_t *wire_read_varint(const uint8_t *p, const uint8_t *end, uint64_t *ret) {
    struct wire_varint v;

    if (p != end && *p < 0x80) { /* most tags, lengths and enums */
        *ret = *p;
        return p + 1;
    }
    v = wire_long_varint(p, end);
    *ret = v.value;
    return v.next;
}

WIRE_INLINE const uint8_t *wire_read_bytes(const uint8_t *p, const uint8_t *end,
                                           struct slice *ret) {
    uint64_t len = 0;

    p = wire_read_varint(p, end, &len);
    if (!p || len > (uint64_t) (end - p))
        return NULL;
    *ret = slice_of(p, (size_t) len);
    return p + len;
}

/* Reads the value at @p into its member of @out. @row must be that of a varint or of bytes. */
WIRE_INLINE const uint8_t *wire_field_get(struct wire_desc row, const uint8_t *p,
                                          const uint8_t *end, void *out) {
    void *at = (char *) out + row.offset;
    uint64_t v = 0;

    if (row.kind == WIRE_KIND_BYTES)
        return wire_read_bytes(p, end, at);
    p = wire_read_varint(p, end, &v);
    if (row.kind == WIRE_KIND_BOOL)
        *(bool *) at = v != 0;
    else if (row.kind == WIRE_KIND_U32 || row.kind == WIRE_KIND_I32)
        *(uint32_t *) at = (uint32_t) v;
    else
        *(uint64_t *) at = v;
    return p;
}

WIRE_INLINE uint8_t *wire_field_tag(uint8_t *p, uint32_t number, enum wire_type type) {
    return wire_put_varint(p, ((uint64_t) number << 3) | (uint64_t) type);
}

/* Returns the field's value as proto3 encodes it, with signed values extended to 64 bits. For
 * bytes, returns the length. A result of 0 means that the field is omitted. */
WIRE_INLINE uint64_t wire_field_load(enum wire_kind kind, const void *at) {
    uint64_t v = 0;
    int32_t i = 0;
    uint32_t u = 0;

    switch (kind) {
    case WIRE_KIND_I32:
        memcpy(&i, at, sizeof(i));
        return (uint64_t) (int64_t) i;
    case WIRE_KIND_U32:
        memcpy(&u, at, sizeof(u));
        return u;
    case WIRE_KIND_U64:
    case WIRE_KIND_I64:
    case WIRE_KIND_FIXED64:
        memcpy(&v, at, sizeof(v));
        return v;
    case WIRE_KIND_BOOL:
        return *(const bool *) at ? 1 : 0;
    case WIRE_KIND_BYTES:
        return ((const struct slice *) at)->len;
    case WIRE_KIND_NONE:
    case WIRE_KIND_NESTED:
        break;
    }
    return 0;
}

WIRE_INLINE size_t wire_field_bytes_max(struct wire_desc row, const void *in) {
    const void *at = (const char *) in + row.offset;

    return WIRE_FIELD_OVERHEAD_MAX +
           (row.kind == WIRE_KIND_BYTES ? ((const struct slice *) at)->len : 0);
}

WIRE_INLINE uint8_t *wire_field_put(struct wire_desc row, uint32_t number, const void *in,
                                    uint8_t *p) {
    const void *at = (const char *) in + row.offset;
    uint64_t v = wire_field_load((enum wire_kind) row.kind, at);

    if (v == 0)
        return p;
    if (row.kind == WIRE_KIND_BYTES)
        return wire_put_bytes(p, number, *(const struct slice *) at);
    if (row.kind != WIRE_KIND_FIXED64)
        return wire_put_varint(wire_field_tag(p, number, WIRE_VARINT), v);
    p = wire_field_tag(p, number, WIRE_FIXED64);
    put_le64(p, v);
    return p + 8;
}
