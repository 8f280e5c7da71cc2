/* Goal: plain_unpack() accepts only what message_check() and protobuf-c accept, and returns the
 * same message. Method: random encodings of several requests, with fields in any order, repeated,
 * unknown, padded or of the wrong type. */
#include "server/api/plain_unpack.h"

#include "base/rand.h"
#include "lib/codec/pack.h"
#include "lib/codec/wire.h"
#include "server/api/message_check.h"

#include "chronos/v1/job_service.pb-c.h"
#include "chronos/v1/schedule_service.pb-c.h"
#include "chronos/v1/worker_service.pb-c.h"

#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

#define ROUNDS 10000
#define ARENA_BYTES ((size_t) 1 << 24)
#define ODD_PERMILLE 15

static void put_varint(struct rng *rng, struct buf *b, uint64_t value) {
    uint8_t bytes[20], *end = wire_put_varint(bytes, value);

    for (uint64_t n = rng_chance(rng, ODD_PERMILLE) ? rng_below(rng, 7) : 0; n > 0; n--) {
        end[-1] |= 0x80;
        *end++ = 0;
    }
    assert_int_equal(buf_append(b, bytes, (size_t) (end - bytes)), 0);
}

static void put_message(struct rng *rng, struct buf *b, const ProtobufCMessageDescriptor *d);

static void put_field(struct rng *rng, struct buf *b, const ProtobufCFieldDescriptor *f) {
    static const char *const texts[] = {"", "a", "gr\xc3\xbc\xc3\x9f", "more than eight bytes"};
    const bool has_length = f->type == PROTOBUF_C_TYPE_STRING || f->type == PROTOBUF_C_TYPE_BYTES ||
                            f->type == PROTOBUF_C_TYPE_MESSAGE;
    const uint64_t tag = (uint64_t) (f->id + rng_chance(rng, ODD_PERMILLE)) << 3;
    _cleanup_(buf_done) struct buf value = {.max = ARENA_BYTES};

    if (has_length == rng_chance(rng, ODD_PERMILLE)) {
        put_varint(rng, b, tag | WIRE_VARINT);
        put_varint(rng, b, rng_next(rng) >> rng_below(rng, 64));
        return;
    }
    if (f->type == PROTOBUF_C_TYPE_MESSAGE)
        put_message(rng, &value, f->descriptor);
    else
        assert_int_equal(buf_append_str(&value, texts[rng_below(rng, ARRAY_LEN(texts))]), 0);
    if (value.len > 0 && rng_chance(rng, ODD_PERMILLE))
        value.data[rng_below(rng, value.len)] = rng_chance(rng, 500) ? 0 : 0xff;
    put_varint(rng, b, tag | WIRE_LEN);
    put_varint(rng, b, value.len);
    assert_int_equal(buf_append(b, value.data, value.len), 0);
}

static void put_message(struct rng *rng, struct buf *b, const ProtobufCMessageDescriptor *d) {
    for (uint64_t n = d->n_fields > 0 ? rng_below(rng, 5) : 0; n > 0; n--) {
        const ProtobufCFieldDescriptor *f = &d->fields[rng_below(rng, d->n_fields)];

        do
            put_field(rng, b, f);
        while (f->label == PROTOBUF_C_LABEL_REPEATED && rng_chance(rng, 600));
    }
}

static void compare(const ProtobufCMessageDescriptor *d) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = ARENA_BYTES};
    _cleanup_(buf_done) struct buf b = {.max = ARENA_BYTES};
    struct rng rng = rng_seed(1);
    unsigned plain = 0;

    for (unsigned i = 0; i < ROUNDS; i++) {
        const ProtobufCMessage *got, *expected;

        arena_clear(&arena);
        buf_clear(&b);
        put_message(&rng, &b, d);
        got = plain_unpack(d, slice_of(b.data, b.len), &arena);
        if (!got)
            continue;
        plain += b.len > 0;
        assert_int_equal(message_check(d, slice_of(b.data, b.len), NULL), 0);
        expected = protobuf_c_message_unpack(d, arena_pb(&arena), b.len, b.data);
        assert_non_null(expected);
        assert_true(slice_equal(pack_slice(got, &arena), pack_slice(expected, &arena)));
    }
    assert_in_range(plain, ROUNDS / 10, ROUNDS * 3 / 4);
}

static void test_same_message(void **state) {
    (void) state;
    compare(&chronos__v1__job_spec__descriptor);
    compare(&chronos__v1__submit_jobs_request__descriptor);
    compare(&chronos__v1__list_jobs_request__descriptor);
    compare(&chronos__v1__poll_tasks_request__descriptor);
    compare(&chronos__v1__create_schedule_request__descriptor);
}

/* Goal: an arena that is too small yields NULL, and never a part of the message. */
static void test_full_arena(void **state) {
    static const char encoded[] = "\x0a\x09\x0a\x01x\x0a\x01y\x0a\x01z"; /* command.argv */
    const Chronos__V1__JobSpec *spec = NULL;
    struct arena arena = {0};

    (void) state;
    for (size_t bytes = 0; !spec; bytes += 8) {
        assert_true(bytes < 4096);
        arena_done(&arena);
        arena_init(&arena, bytes);
        spec = (const Chronos__V1__JobSpec *) plain_unpack(&chronos__v1__job_spec__descriptor,
                                                           slice_of_text(encoded), &arena);
    }
    assert_int_equal(spec->command->n_argv, 3);
    assert_string_equal(spec->command->argv[0], "x");
    assert_string_equal(spec->command->argv[2], "z");
    arena_done(&arena);
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_same_message),
                                       cmocka_unit_test(test_full_arena)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
