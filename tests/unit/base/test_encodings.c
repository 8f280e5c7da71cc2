/* Tests the shared encodings against RFC vectors and, for UTF-8, against every code point. Also
 * tests growable arrays. */
#include "base/array.h"
#include "base/base64.h"
#include "base/hex.h"
#include "base/rand.h"
#include "base/utf8.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

/* Encodes @code in exactly @n bytes, even if the result is invalid. */
static void encode_in(uint32_t code, size_t n, uint8_t out[4]) {
    for (size_t i = n - 1; i > 0; i--, code >>= 6)
        out[i] = (uint8_t) (0x80 | (code & 0x3f));
    out[0] = (uint8_t) (n > 1 ? 0xff00U >> n | code : code);
}

static void test_utf8_accepts_only_shortest_forms(void **state) {
    static const uint32_t end[] = {0, 0x80, 0x800, 0x10000, 0x200000};

    (void) state;
    for (size_t n = 1; n <= 4; n++)
        for (uint32_t code = 0; code < end[n]; code++) {
            bool valid = code >= end[n - 1] && code <= 0x10ffff && code >> 11 != 0xd800 >> 11;
            uint32_t got = code;
            uint8_t p[4];

            encode_in(code, n, p);
            if (utf8_decode(p, n, &got) != (valid ? n : 0) || got != code ||
                (n > 1 && utf8_decode(p, n - 1, NULL) != 0))
                fail_msg("U+%04X in %zu bytes", code, n);
        }
    assert_int_equal(utf8_decode((const uint8_t *) "\xe2\x82z", 3, NULL), 0);
    assert_int_equal(utf8_decode((const uint8_t *) "\x80", 1, NULL), 0);
    assert_int_equal(utf8_cut(slice_of_text("a\xe2\x82\xacz"), 3), 1);
    assert_int_equal(utf8_cut(slice_of_text("a\xe2\x82\xacz"), 4), 4);
}

/* Appends a character, or rarely an invalid sequence, to the @len bytes at @text. */
static size_t append_random(struct rng *rng, uint32_t ascii_permille, uint8_t *text, size_t len) {
    static const uint32_t limits[] = {0, 0x80, 0x800, 0x10000, 0x110000};
    static const uint32_t edges[] = {0,      0x7f,   0x7ff,  0xd7ff,   0xd800,
                                     0xdfff, 0xe000, 0xffff, 0x110000, 0x140000};
    const size_t n = rng_chance(rng, ascii_permille) ? 1 : rng_range(rng, 2, 4);
    uint32_t code = (uint32_t) rng_range(rng, limits[n - 1], limits[n] - 1);

    if (rng_chance(rng, 5))
        code = edges[rng_below(rng, ARRAY_LEN(edges))];
    encode_in(code, n, text + len);
    if (rng_chance(rng, 3))
        text[len + rng_below(rng, n)] = (uint8_t) rng_next(rng);
    return len + n;
}

/* Compares the search by blocks with one that decodes each character. */
static void test_utf8_text_bytes(void **state) {
    struct rng rng = rng_seed(1);

    (void) state;
    for (int round = 0; round < 100000; round++) {
        const uint32_t ascii_permille = (uint32_t) rng_below(&rng, 1100);
        const size_t size = rng_range(&rng, 1, 300);
        _cleanup_(freep) uint8_t *exact = malloc(size); /* for the sanitizers */
        size_t expected = 0, n;
        uint8_t text[304] = {};

        for (size_t len = 0; len < size;)
            len = append_random(&rng, ascii_permille, text, len);
        while (expected < size && text[expected] != 0 &&
               (n = utf8_decode(text + expected, size - expected, NULL)) > 0)
            expected += n;
        assert_non_null(exact);
        assert_int_equal(utf8_text_bytes(slice_of(memcpy(exact, text, size), size)), expected);
    }
}

static void test_base64(void **state) {
    static const char *const coded[] = {"", "Zg==", "Zm8=", "Zm9v", "Zm9vYg==", "Zm9vYmE="};
    static const char *const bad[] = {"Zg", "Z===", "====", "Zg=a", "Zm9 ", "-_-_"};
    char text[BASE64_BYTES(6)];
    uint8_t raw[6];

    (void) state;
    for (size_t n = 0; n < ARRAY_LEN(coded); n++) {
        assert_int_equal(base64_encode((const uint8_t *) "foobar", n, text), strlen(coded[n]));
        assert_string_equal(text, coded[n]);
        assert_int_equal(base64_decode(text, strlen(text), raw), n);
        assert_memory_equal(raw, "foobar", n);
    }
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        assert_true(base64_decode(bad[i], strlen(bad[i]), raw) < 0);
    assert_int_equal(base64_encode_url((const uint8_t *) "\xfb\xff", 2, text), 3);
    assert_string_equal(text, "-_8");
    assert_int_equal(base64_decode_url(text, 3, raw), 2);
    assert_memory_equal(raw, "\xfb\xff", 2);
    assert_true(base64_decode_url("+/8", 3, raw) < 0);
}

static void test_hex(void **state) {
    static const char *const bad[] = {"", "0af", "0af90", "0AF9", "0ag9", "0af9 "};
    uint8_t raw[2];
    char text[5];

    (void) state;
    assert_true(hex_decode("0af9", 2, raw));
    assert_memory_equal(raw, "\x0a\xf9", 2);
    assert_string_equal(hex_encode(raw, 2, text), "0af9");
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        assert_false(hex_decode(bad[i], 2, raw));
}

static void test_array_keeps_items(void **state) {
    uint64_t *items = NULL;
    size_t cap = 0;

    (void) state;
    assert_int_equal(array_grow(&items, &cap, 9, sizeof(*items)), 0);
    assert_int_equal(cap, 9);
    items[8] = 42;
    assert_int_equal(ARRAY_RESERVE(items, cap, 10U), 0);
    assert_int_equal(cap, 18);
    assert_int_equal(ARRAY_RESERVE(items, cap, SIZE_MAX / 4), -ENOMEM);
    assert_int_equal(cap, 18);
    assert_int_equal(items[8], 42);
    free(items);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_utf8_accepts_only_shortest_forms),
        cmocka_unit_test(test_utf8_text_bytes),
        cmocka_unit_test(test_base64),
        cmocka_unit_test(test_hex),
        cmocka_unit_test(test_array_keeps_items),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
