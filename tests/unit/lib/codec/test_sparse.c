/* Goal: sparse_size() and sparse_pack() agree with protobuf-c in every byte. Method: both encode
 * random job specifications and log commands, whose fields are filled through their descriptors. */
#include "lib/codec/sparse.h"

#include "base/arena.h"
#include "base/bytes.h"
#include "base/rand.h"

#include "chronos/internal/v1/command.pb-c.h"
#include "chronos/v1/job.pb-c.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#define ROUNDS 3000

struct maker {
    struct rng rng;
    struct arena arena;
    uint32_t set_permille;
};

static ProtobufCMessage *make(struct maker *k, const ProtobufCMessageDescriptor *d);

static void *zeroed(struct maker *k, size_t bytes) {
    void *p = arena_zalloc(&k->arena, bytes);

    assert_non_null(p);
    return p;
}

/* Returns a string whose length is on either side of the sizes of a varint. */
static char *make_text(struct maker *k) {
    static const size_t lengths[] = {0, 1, 7, 120, 127, 128};
    const size_t len =
        rng_chance(&k->rng, 2) ? 16384 : lengths[rng_below(&k->rng, ARRAY_LEN(lengths))];

    return memset(zeroed(k, len + 1), (int) rng_range(&k->rng, 1, 255), len);
}

/* Stores a random value at @at, and returns its size in memory. */
static size_t fill(struct maker *k, const ProtobufCFieldDescriptor *f, void *at) {
    const uint64_t number = rng_next(&k->rng) >> rng_below(&k->rng, 64);

    if (f->type == PROTOBUF_C_TYPE_BYTES) {
        char *text = make_text(k);

        *(ProtobufCBinaryData *) at = (ProtobufCBinaryData){strlen(text), (uint8_t *) text};
        return sizeof(ProtobufCBinaryData);
    }
    if (f->type == PROTOBUF_C_TYPE_STRING) {
        *(char **) at = make_text(k);
    } else if (f->type == PROTOBUF_C_TYPE_MESSAGE) {
        *(ProtobufCMessage **) at = make(k, f->descriptor);
    } else if (f->type == PROTOBUF_C_TYPE_INT64 || f->type == PROTOBUF_C_TYPE_UINT64 ||
               f->type == PROTOBUF_C_TYPE_FIXED64) {
        *(uint64_t *) at = number;
    } else {
        *(uint32_t *) at = (uint32_t) number;
        return 4;
    }
    return 8;
}

static void set_field(struct maker *k, ProtobufCMessage *m, const ProtobufCFieldDescriptor *f) {
    void *at = (char *) m + f->offset, *quantifier = (char *) m + f->quantifier_offset;

    if (f->label == PROTOBUF_C_LABEL_REPEATED) {
        const size_t count = rng_below(&k->rng, 4);
        char *value = *(void **) at = zeroed(k, count * sizeof(ProtobufCBinaryData));

        *(size_t *) quantifier = count;
        for (size_t i = 0; i < count; i++)
            value += fill(k, f, value);
        return;
    }
    (void) fill(k, f, at);
    if (f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF)
        *(uint32_t *) quantifier = f->id;
}

static ProtobufCMessage *make(struct maker *k, const ProtobufCMessageDescriptor *d) {
    static uint8_t data[] = {2, 'h', 'i'};
    static ProtobufCMessageUnknownField unknown = {5000, PROTOBUF_C_WIRE_TYPE_LENGTH_PREFIXED,
                                                   sizeof(data), data};
    ProtobufCMessage *m = zeroed(k, d->sizeof_message);
    const size_t first = rng_next(&k->rng) >> 1; /* any member of a oneof can be the last one set */

    protobuf_c_message_init(d, m);
    for (size_t i = 0; i < d->n_fields; i++)
        if (rng_chance(&k->rng, k->set_permille))
            set_field(k, m, &d->fields[(first + i) % d->n_fields]);
    m->unknown_fields = &unknown;
    m->n_unknown_fields = rng_chance(&k->rng, 50);
    return m;
}

/* Tries a random capacity, and checks that the bytes after it are not written. */
static void check_try_pack(struct maker *k, const ProtobufCMessage *m, struct slice expected) {
    const size_t bytes = expected.len + 64;
    const size_t capacity =
        rng_chance(&k->rng, 500) ? bytes - rng_below(&k->rng, 64) : rng_below(&k->rng, bytes);
    uint8_t *out = zeroed(k, bytes);
    const uint8_t *end = sparse_try_pack(m, out, capacity);

    assert_true(end ? slice_equal(slice_of(out, (size_t) (end - out)), expected)
                    : capacity < expected.len + 15);
    assert_true(memcmp(out + capacity, zeroed(k, bytes), bytes - capacity) == 0);
}

static void compare(const ProtobufCMessageDescriptor *d) {
    struct maker k = {.rng = rng_seed(1), .arena.max_bytes = SIZE_MAX / 2};

    for (unsigned i = 0; i < ROUNDS; i++) {
        k.set_permille = (uint32_t) rng_below(&k.rng, 600);
        const ProtobufCMessage *m = make(&k, d);
        const size_t len = protobuf_c_message_get_packed_size(m);
        uint8_t *expected = zeroed(&k, len), *got = zeroed(&k, len + 1);

        assert_int_equal(protobuf_c_message_pack(m, expected), len);
        assert_int_equal(sparse_size(m), len);
        assert_int_equal(sparse_pack(m, got), len);
        assert_true(memcmp(got, expected, len) == 0 && got[len] == 0);
        check_try_pack(&k, m, slice_of(expected, len));
        arena_clear(&k.arena);
    }
    arena_done(&k.arena);
}

static void test_job_spec(void **state) {
    (void) state;
    compare(&chronos__v1__job_spec__descriptor);
}

static void test_log_command(void **state) {
    (void) state;
    compare(&chronos__internal__v1__log_command__descriptor);
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_job_spec),
                                       cmocka_unit_test(test_log_command)};

    return cmocka_run_group_tests_name("sparse", tests, NULL, NULL);
}
