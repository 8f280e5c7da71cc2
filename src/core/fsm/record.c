#include "core/fsm/record.h"

#include "chronos/generated/schema_limits.h"

#include "lib/codec/wire_field.h"

#include "chronos/generated/record_shapes.h"
#include "chronos/v1/job.pb-c.h"

#include <string.h>

/* record_params_brief() shortens a longer value, and all values after this many bytes. */
#define BRIEF_VALUE_BYTES_MAX 256
#define BRIEF_VALUES_BYTES_MAX 1000

enum { MAP_KEY = 1, MAP_VALUE = 2 }; /* the field numbers of a map entry */

/* Every node decodes three command items for each job, reads and writes its record at each
 * transition, and reads its specification. The loops over these tables are therefore unrolled. A
 * table is indexed by field number. */
#define TABLE(name) name##_fields, ARRAY_LEN(name##_fields)
static_assert(ARRAY_LEN(record_job_fields) <= 512 && ARRAY_LEN(record_job_spec_fields) <= 512,
              "raise the unroll counts below");

/* Returns the tag at @p, or 0 unless it is complete after one or two bytes. */
WIRE_INLINE unsigned short_tag(const uint8_t *p, const uint8_t *end) {
    if (p[0] < 0x80)
        return p[0];
    return end - p > 1 && p[1] > 0 && p[1] < 0x80 ? (p[0] & 0x7fU) | (unsigned) p[1] << 7 : 0;
}

/* Decodes the first fields of the nonempty @bytes, for as long as they are well-formed varints or
 * bytes in ascending order, as nodes write them. Returns their length. */
WIRE_INLINE size_t decode_ascending(const struct wire_desc *table, size_t table_len,
                                    struct slice bytes, void *out) {
    const uint8_t *p = bytes.data, *end = p + bytes.len;
    unsigned tag = short_tag(p, end);

#ifndef __clang__ /* Clang cannot unroll this loop, and warns about the request. */
#pragma GCC unroll 512
#endif
    for (unsigned i = 1; i < table_len; i++) {
        const unsigned kind = table[i].kind;
        const unsigned expected = i << 3 | (kind == WIRE_KIND_BYTES ? WIRE_LEN : WIRE_VARINT);
        const uint8_t *next;

        if (kind == WIRE_KIND_NONE || kind == WIRE_KIND_NESTED || kind == WIRE_KIND_FIXED64 ||
            tag != expected)
            continue;
        next = wire_field_get(table[i], p + (expected < 0x80 ? 1 : 2), end, out);
        if (!next)
            break;
        p = next;
        if (p == end)
            break;
        tag = short_tag(p, end);
    }
    return (size_t) (p - bytes.data);
}

int record_decode(const struct record_shape *shape, struct slice bytes, void *out,
                  size_t *ret_offset) {
    size_t done = 0, offset = 0;
    int r;

    ASSERT(shape);
    ASSERT(out);
    memset(out, 0, shape->struct_bytes);
    if (bytes.len == 0)
        return 0;
    if (shape == &record_shape_job_spec)
        done = decode_ascending(TABLE(record_job_spec), bytes, out);
    else if (shape == &record_shape_job)
        done = decode_ascending(TABLE(record_job), bytes, out);
    else if (shape == &record_shape_task)
        done = decode_ascending(TABLE(record_task), bytes, out);
    else if (shape == &record_shape_submit)
        done = decode_ascending(TABLE(item_submit), bytes, out);
    else if (shape == &record_shape_assign)
        done = decode_ascending(TABLE(item_assign), bytes, out);
    else if (shape == &record_shape_update)
        done = decode_ascending(TABLE(item_update), bytes, out);
    if (done == bytes.len)
        return 0;
    r = wire_decode(slice_of(bytes.data + done, bytes.len - done), shape->table, shape->len, out,
                    &offset);
    if (r < 0 && ret_offset)
        *ret_offset = done + offset;
    return r;
}

/* Does the same as wire_encode_bytes_max(). */
WIRE_INLINE size_t unrolled_bytes_max(const struct wire_desc *table, size_t table_len,
                                      const void *in) {
    size_t n = 0;

#ifndef __clang__
#pragma GCC unroll 512
#endif
    for (size_t i = 1; i < table_len; i++)
        n += wire_field_bytes_max(table[i], in);
    return n;
}

/* Does the same as wire_encode(). */
WIRE_INLINE uint8_t *unrolled_encode(const struct wire_desc *table, size_t table_len,
                                     const void *in, uint8_t *p) {
#ifndef __clang__
#pragma GCC unroll 512
#endif
    for (size_t i = 1; i < table_len; i++)
        p = wire_field_put(table[i], (uint32_t) i, in, p);
    return p;
}

int record_encode(const struct record_shape *shape, const void *in, struct buf *b) {
    const bool is_job = shape == &record_shape_job, is_key = shape == &record_shape_key;
    const size_t room = is_job   ? unrolled_bytes_max(TABLE(record_job), in)
                        : is_key ? unrolled_bytes_max(TABLE(record_key), in)
                                 : wire_encode_bytes_max(shape->table, shape->len, in);
    uint8_t *end;
    int r;

    ASSERT(in);
    ASSERT(b);
    buf_clear(b);
    r = buf_reserve(b, room);
    if (r < 0)
        return r;
    end = is_job   ? unrolled_encode(TABLE(record_job), in, b->data)
          : is_key ? unrolled_encode(TABLE(record_key), in, b->data)
                   : wire_encode(shape->table, shape->len, in, b->data);
    b->len = (size_t) (end - b->data);
    ASSERT(b->len <= room);
    return 0;
}

bool record_is_open_failure(const struct record_job *rec) {
    return rec->state == CHRONOS__V1__JOB_STATE__JOB_STATE_FAILED && rec->retried_as == 0 &&
           !rec->rerun && !rec->dismissed && rec->item_run == 0; /* an item's step stands for it */
}

struct record_attempt record_last_attempt(const struct record_job *rec, int32_t end) {
    struct wire_reader items = wire_reader_of(rec->earlier);
    struct record_attempt x, last = {0};
    struct wire_field item;

    while (wire_next(&items, &item) == 0)
        if (item.type == WIRE_LEN &&
            record_decode(&record_shape_attempt, item.bytes, &x, NULL) == 0 &&
            (end == 0 || x.end == end))
            last = x;
    return last;
}

struct slice record_task_name(struct slice spec) {
    return wire_find(wire_find(spec, FIELD_JOB_SPEC_TASK), FIELD_TASK_NAME);
}

struct record_resubmission record_job_resubmission(const struct record_job *rec) {
    const struct slice bytes = wire_find(record_job_options(rec), FIELD_JOB_SPEC_RESUBMISSION);
    struct record_resubmission x;

    if (bytes.len == 0 || rec->retry_of != 0 ||
        record_decode(&record_shape_resubmission, bytes, &x, NULL) < 0)
        return (struct record_resubmission){0};
    return x;
}

struct slice record_spec_queue(struct slice spec) {
    struct record_job_spec s;

    return record_decode(&record_shape_job_spec, spec, &s, NULL) == 0 && s.queue.len > 0
               ? s.queue
               : slice_of_text(SCHEMA_JOB_SPEC_QUEUE_DEFAULT);
}

int record_next_step(struct wire_reader *spec, struct record_step *ret, struct slice *ret_encoded) {
    struct wire_field field;
    int r;

    do
        r = wire_next(spec, &field);
    while (r == 0 && field.number != FIELD_SCHEDULE_SPEC_STEPS);
    if (r != 0)
        return r;
    if (ret_encoded)
        *ret_encoded = field.bytes;
    return field.type == WIRE_LEN ? record_decode(&record_shape_step, field.bytes, ret, NULL)
                                  : ERR_PROTO;
}

bool record_params_declared(struct slice params) {
    struct wire_reader fields = wire_reader_of(params);
    struct wire_field f;

    while (params.len > 0 && wire_next(&fields, &f) == 0)
        if (f.number == FIELD_RUN_PARAMS_DECLARED && f.type == WIRE_VARINT)
            return f.value != 0;
    return false;
}

bool record_next_param(struct wire_reader *fields, struct slice *ret_entry) {
    return wire_next_bytes(fields, FIELD_RUN_PARAMS_PARAMS, ret_entry) == 0;
}

void record_map_entry(struct slice entry, struct slice *ret_key, struct slice *ret_value) {
    *ret_key = wire_find(entry, MAP_KEY);
    *ret_value = wire_find(entry, MAP_VALUE);
}

struct slice record_params_brief(struct slice params, uint8_t out[RECORD_PARAMS_BRIEF_BYTES]) {
    struct wire_reader fields = wire_reader_of(params);
    struct slice entry, name, value;
    uint8_t *end = out;

    for (bool more = record_params_declared(params); more && record_next_param(&fields, &entry);) {
        uint8_t one[2 * BRIEF_VALUE_BYTES_MAX + 16], *p;

        record_map_entry(entry, &name, &value);
        if (value.len == 0 || name.len > BRIEF_VALUE_BYTES_MAX)
            continue;
        if (value.len > BRIEF_VALUE_BYTES_MAX || end - out > BRIEF_VALUES_BYTES_MAX)
            value = slice_of_text("...");
        p = wire_put_bytes(wire_put_bytes(one, MAP_KEY, name), MAP_VALUE, value);
        end = wire_put_bytes(end, FIELD_RUN_PARAMS_PARAMS, slice_of(one, (size_t) (p - one)));
        more = (size_t) (end - out) + sizeof(one) < RECORD_PARAMS_BRIEF_BYTES;
    }
    return slice_of(out, (size_t) (end - out));
}
