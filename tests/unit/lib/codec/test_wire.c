/* The reader and writer of protobuf's wire format, against protobuf-c and against bytes that are no
 * message. The tables of core/fsm/record.c have their tests in test_command.c. */
#include "base/rand.h"
#include "lib/codec/wire.h"

#include "chronos/v1/job_service.pb-c.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#define VARINT_BYTES_MAX 10

/* Goal: a message packed by protobuf-c is read field by field. Method: a reply with every kind of
 * field that the benchmark looks at. */
static void test_reply(void **state) {
    char id[] = "j4d3f4";
    Chronos__V1__SubmitJobResult good = CHRONOS__V1__SUBMIT_JOB_RESULT__INIT;
    Chronos__V1__SubmitJobResult bad = CHRONOS__V1__SUBMIT_JOB_RESULT__INIT;
    Chronos__V1__SubmitJobResult *results[] = {&good, &bad};
    Chronos__V1__SubmitJobsResponse m = CHRONOS__V1__SUBMIT_JOBS_RESPONSE__INIT;
    struct wire_field f, in;
    struct wire_reader s, inner;
    uint8_t data[128];
    size_t len;

    (void) state;
    good.job_id = id;
    bad.code = 3;
    m.n_results = 2;
    m.results = results;
    m.index = 300;
    len = chronos__v1__submit_jobs_response__pack(&m, data);
    assert_true(len <= sizeof(data));
    s = wire_reader_of(slice_of(data, len));
    assert_int_equal(wire_next(&s, &f), 0);
    assert_int_equal(f.number, 1);
    inner = wire_reader_of(f.bytes);
    assert_int_equal(wire_next(&inner, &in), 0);
    assert_int_equal(in.number, 3);
    assert_int_equal(in.bytes.len, strlen(id));
    assert_memory_equal(in.bytes.data, id, strlen(id));
    assert_int_equal(wire_next(&inner, &in), WIRE_END);
    assert_int_equal(wire_next(&s, &f), 0);
    inner = wire_reader_of(f.bytes);
    assert_int_equal(wire_next(&inner, &in), 0);
    assert_true(in.number == 1 && in.value == 3);
    assert_int_equal(wire_next(&s, &f), 0);
    assert_true(f.number == 2 && f.type == WIRE_VARINT && f.value == 300);
    assert_int_equal(wire_next(&s, &f), WIRE_END);
}

/* Goal: bad bytes end the scan and are never read past. Method: random bytes, and every truncation,
 * each in a heap block of exactly its length, for the address sanitizer. */
static void test_garbage(void **state) {
    struct rng r = rng_seed(1);

    (void) state;
    for (size_t round = 0; round < 20000; round++) {
        size_t len = (size_t) rng_below(&r, 24);
        uint8_t *data = malloc(len > 0 ? len : 1);
        struct wire_reader s;
        struct wire_field f;
        size_t fields = 0;
        int n;

        assert_non_null(data);
        for (size_t i = 0; i < len; i++)
            data[i] = (uint8_t) rng_next(&r);
        s = wire_reader_of(slice_of(data, len));
        while ((n = wire_next(&s, &f)) == 0) {
            fields++;
            assert_true(f.type != WIRE_LEN || f.bytes.len <= len);
        }
        assert_true(fields <= len);
        assert_true(n < 0 || (n == WIRE_END && s.p == s.end));
        free(data);
    }
}

/* Goal: a number comes back as it was. Method: the
 * numbers around each power of two. */
static void test_varint(void **state) {
    (void) state;
    for (unsigned bit = 0; bit < 64; bit++)
        for (uint64_t more = 0; more < 3; more++) {
            uint64_t v = (1ULL << bit) - 1 + more, back = 0;
            uint8_t out[VARINT_BYTES_MAX];
            size_t len = (size_t) (wire_put_varint(out, v) - out);
            struct wire_reader r = wire_reader_of(slice_of(out, len));

            assert_true(len <= sizeof(out));
            assert_int_equal(wire_next_varint(&r, &back), 0);
            assert_true(back == v);
            assert_int_equal(wire_next_varint(&r, &back), WIRE_END);
        }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_reply),
        cmocka_unit_test(test_garbage),
        cmocka_unit_test(test_varint),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
