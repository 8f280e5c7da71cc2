/* gzip of messages: what is packed comes back, and what strangers send stays within its limit. */
#include "base/rand.h"
#include "net/rpc/gzip.h"
#include "unit/seed.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#define ROUNDS 2000
#define TEXT_BYTES_MAX 20000

static struct rng seeded(void) {
    uint64_t seed = test_seed();

    return rng_seed(seed);
}

static int gzip_unpack(struct slice in, struct buf *out) {
    struct gzip_reader *reader = gzip_reader_new();
    size_t work = 0;
    int r;

    assert_non_null(reader);
    while ((r = gzip_read(reader, in, out, &work)) == GZIP_MORE)
        continue;
    (void) gzip_reader_free(reader);
    return r;
}

/* Goal: any bytes come back; those that cannot be made shorter are not packed.
 * Method: random lengths of few or many different bytes. */
static void test_round(void **state) {
    static uint8_t text[TEXT_BYTES_MAX], packed[TEXT_BYTES_MAX];
    struct rng r = seeded();
    unsigned shorter = 0, not_shorter = 0;

    (void) state;
    for (int i = 0; i < ROUNDS; i++) {
        size_t len = (size_t) rng_below(&r, TEXT_BYTES_MAX), n = 0;
        uint64_t kinds = rng_below(&r, 2) ? 4 : 256;
        _cleanup_(buf_done) struct buf out = {.max = len};

        for (size_t k = 0; k < len; k++)
            text[k] = (uint8_t) rng_below(&r, kinds);
        n = gzip_pack(slice_of(text, len), packed);
        if (n == 0) {
            not_shorter++;
            continue;
        }
        shorter++;
        assert_true(n < len);
        assert_int_equal(gzip_unpack(slice_of(packed, n), &out), 0);
        assert_int_equal(out.len, len);
        assert_memory_equal(out.data, text, len);
    }
    assert_true(shorter > ROUNDS / 4 && not_shorter > ROUNDS / 4);
}

/* Goal: the limit holds to the byte, and no more memory is taken than it says.
 * Method: a million zeros, packed to a thousand bytes, with limits around it. */
static void test_limit(void **state) {
    const size_t len = 1000 * 1000;
    uint8_t *zeros = calloc(1, len), *packed = malloc(len);
    size_t n = 0;

    (void) state;
    assert_true(zeros && packed);
    n = gzip_pack(slice_of(zeros, len), packed);
    assert_in_range(n, 1, len / 100);
    for (size_t max = len - 2; max <= len + 2; max++) {
        _cleanup_(buf_done) struct buf out = {.max = max};

        assert_int_equal(gzip_unpack(slice_of(packed, n), &out), max < len ? ERR_LIMIT : 0);
        assert_int_equal(out.len, MIN(max, len));
        assert_true(out.cap <= max);
    }
    free(zeros);
    free(packed);
}

/* Goal: what is cut or continued is refused, and what is changed is refused or unharmed.
 * Method: every length and every single bit of a small one. No checksum covers the head's time,
 * system and flags, and the bits that fill up the last byte. */
static void test_damage(void **state) {
    static const char text[] = "a job, a job, a job, and another job, and one more job: five jobs";
    uint8_t packed[sizeof(text) + 1], bad[sizeof(packed)];
    size_t n = gzip_pack(slice_of(text, sizeof(text)), packed), unharmed = 0;

    (void) state;
    assert_in_range(n, 20, sizeof(packed) - 1);
    for (size_t len = 0; len < n; len++) {
        _cleanup_(buf_done) struct buf out = {.max = 1000};

        assert_int_equal(gzip_unpack(slice_of(packed, len), &out), ERR_PROTO);
    }
    packed[n] = 0;
    for (size_t bit = 0; bit < 8 * (n + 1); bit++) {
        _cleanup_(buf_done) struct buf out = {.max = 1000};
        size_t len = bit < 8 * n ? n : n + 1; /* the last ones: a byte behind the end */
        int r = 0;

        memcpy(bad, packed, sizeof(bad));
        bad[bit / 8] = (uint8_t) (bad[bit / 8] ^ 1u << bit % 8);
        r = gzip_unpack(slice_of(bad, len), &out);
        if (r == 0 && len == n)
            assert_memory_equal(out.data, text, sizeof(text));
        else
            assert_int_equal(r, ERR_PROTO);
        unharmed += r == 0;
    }
    assert_true(unharmed < 80);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_round),
        cmocka_unit_test(test_limit),
        cmocka_unit_test(test_damage),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
