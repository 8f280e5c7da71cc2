/* Reads and writes flat protobuf messages in place, without allocating or copying.
 *
 * This is the protobuf wire format for the few messages that every job transition touches: command
 * items, job records and Raft messages. A table indexed by field number maps each field to a member
 * of a plain struct. Bytes and strings become slices that point into the input.
 *
 * It is not a general protobuf library: rare and nested messages use protobuf-c. Both produce the
 * same bytes, which a test checks in both directions. This code exists because unpacking with
 * protobuf-c copies the job's specification, which costs several times as much as the rest of a
 * transition, on every node and for every item. Pure. */
#pragma once

#include "base/bytes.h"
#include "base/err.h"

enum wire_type {
    WIRE_VARINT = 0,
    WIRE_FIXED64 = 1,
    WIRE_LEN = 2,
    WIRE_FIXED32 = 5,
};

struct wire_reader {
    const uint8_t *begin;
    const uint8_t *p;
    const uint8_t *end;
};

struct wire_field {
    uint32_t number;
    enum wire_type type;
    uint64_t value;     /* for WIRE_VARINT, WIRE_FIXED64 and WIRE_FIXED32 */
    struct slice bytes; /* for WIRE_LEN; points into the input */
};

enum { WIRE_END = 1 };

static inline struct wire_reader wire_reader_of(struct slice s) {
    const uint8_t *end = s.len > 0 ? s.data + s.len : s.data; /* s.data may be NULL */

    return (struct wire_reader){.begin = s.data, .p = s.data, .end = end};
}

/* Reads a varint that has no tag, as in a packed field. Returns 0, WIRE_END or ERR_PROTO. */
int wire_next_varint(struct wire_reader *r, uint64_t *ret) _must_check_;
/* Reads the next field. Returns 0, WIRE_END or ERR_PROTO. After ERR_PROTO, the reader stays at the
 * start of the malformed field. */
int wire_next(struct wire_reader *r, struct wire_field *ret) _must_check_;
/* Like wire_next(), but skips to the next string or message with the field @number. */
int wire_next_bytes(struct wire_reader *r, uint32_t number, struct slice *ret) _must_check_;
/* Returns the last string or message with the field @number in @msg, or an empty slice. */
struct slice wire_find(struct slice msg, uint32_t number);
static inline size_t wire_offset(const struct wire_reader *r) {
    return (size_t) (r->p - r->begin);
}

/* Returns the length of the longest prefix of @msg that consists of well-formed fields with numbers
 * below @number. */
size_t wire_bytes_below(struct slice msg, uint32_t number);

enum wire_kind {
    WIRE_KIND_NONE = 0, /* not a field of this message: skipped when read */
    WIRE_KIND_U32,      /* varint -> uint32_t */
    WIRE_KIND_I32,      /* varint -> int32_t, also enums */
    WIRE_KIND_U64,      /* varint -> uint64_t */
    WIRE_KIND_I64,      /* varint -> int64_t */
    WIRE_KIND_BOOL,     /* varint -> bool */
    WIRE_KIND_FIXED64,  /* fixed64 -> uint64_t */
    WIRE_KIND_BYTES,    /* len -> struct slice */
    WIRE_KIND_NESTED,   /* len; only the wire type is checked, and the caller decodes it */
};

struct wire_desc {
    uint8_t kind; /* enum wire_kind */
    uint16_t offset;
};

#define WIRE_FIELD(struct_name, member, kind_)                                                     \
    { .kind = (kind_), .offset = (uint16_t) offsetof(struct struct_name, member) }

/* Decodes @msg into the zeroed struct @out, using @table, which is indexed by field number. If a
 * field occurs several times, the last occurrence wins. Unknown fields are skipped. Returns 0, or
 * ERR_PROTO with the offset of the malformed field in *ret_offset. */
int wire_decode(struct slice msg, const struct wire_desc *table, size_t table_len, void *out,
                size_t *ret_offset) _must_check_;

/* wire_encode_bytes_max() returns an upper bound for the encoded size of the struct @in.
 * wire_encode() encodes @in at @p, which must have that much space, and returns the end of the
 * output. Fields are written in ascending order, and zero values are omitted, as in proto3. */
size_t wire_encode_bytes_max(const struct wire_desc *table, size_t table_len, const void *in);
uint8_t *wire_encode(const struct wire_desc *table, size_t table_len, const void *in, uint8_t *p);

/* Writes the tag, length and content of a length-delimited field, and returns the end of the
 * output. @p must have space for 15 + s.len bytes. */
uint8_t *wire_put_bytes(uint8_t *p, uint32_t number, struct slice s);

static inline uint8_t *wire_put_varint(uint8_t *p, uint64_t v) {
    for (; v >= 0x80; v >>= 7)
        *p++ = (uint8_t) (v | 0x80);
    *p++ = (uint8_t) v;
    return p;
}

static inline size_t wire_varint_bytes(uint64_t v) {
    size_t n = 1;

    for (; v >= 0x80; v >>= 7)
        n++;
    return n;
}
