/* gRPC's own encodings: what is written reads back, what strangers send is refused or harmless. */
#include "base/rand.h"
#include "base/time.h"
#include "base/utf8.h"
#include "net/rpc/rpc_wire.h"
#include "unit/seed.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#define ROUNDS 20000

static struct rng seeded(void) {
    uint64_t seed = test_seed();

    return rng_seed(seed);
}

/* Goal: any text arrives unharmed, and HTTP/2 can carry it.
 * Method: random bytes, with many of those that are special. */
static void test_messages(void **state) {
    static const char special[] = " %\n\t~\x7f\"4aF";
    struct rng r = seeded();

    (void) state;
    for (int i = 0; i < ROUNDS; i++) {
        _cleanup_(buf_done) struct buf b = {.max = 1000};
        size_t len = (size_t) rng_below(&r, 30);
        char text[31] = "", back[100];

        for (size_t k = 0; k < len; k++)
            text[k] = rng_below(&r, 2) ? special[rng_below(&r, sizeof(special) - 1)]
                                       : (char) (1 + rng_below(&r, 255));
        text[len] = '\0';
        assert_int_equal(rpc_wire_encode_message(&b, text), 0);
        for (size_t k = 0; k < b.len; k++)
            assert_true(b.data[k] >= ' ' && b.data[k] < 0x7f);
        assert_false(b.len > 0 && (b.data[0] == ' ' || b.data[b.len - 1] == ' '));
        assert_true(b.len < sizeof(back));
        rpc_wire_decode_message(slice_of(b.data, b.len), back);
        utf8_repair(text, len);
        assert_string_equal(back, text);
    }
}

/* Goal: what is no good code stays as it is, and nobody can end a text early. */
static void test_bad_messages(void **state) {
    static const char *const rows[][2] = {
        {"100% sure", "100% sure"}, {"%", "%"},         {"%4", "%4"}, {"%zz", "%zz"},
        {"a%00b", "a%00b"},         {"%41%6a%", "Aj%"}, {"", ""},     {"%C3%BC", "\xc3\xbc"}};
    char out[32];

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        rpc_wire_decode_message(slice_of(rows[i][0], strlen(rows[i][0])), out);
        assert_string_equal(out, rows[i][1]);
    }
}

static int parse_timeout(const char *text, uint64_t *ret) {
    return rpc_wire_parse_timeout(slice_of(text, strlen(text)), ret);
}

/* Goal: the units of the specification; a printed timeout is never shorter than what was asked. */
static void test_timeouts(void **state) {
    static const struct {
        const char *text;
        uint64_t ns;
    } good[] = {{"1n", 1},
                {"5u", 5000},
                {"250m", 250 * NS_PER_MS},
                {"99999999S", 99999999 * NS_PER_S},
                {"2M", 120 * NS_PER_S},
                {"1H", 3600 * NS_PER_S},
                {"99999999H", UINT64_MAX}};
    static const char *const bad[] = {"",    "5",  "m",   "123456789m", "-1m",
                                      "1 m", "1x", "1mm", "0x1m"};
    struct rng r = seeded();

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(good); i++) {
        uint64_t ns = 0;

        assert_int_equal(parse_timeout(good[i].text, &ns), 0);
        assert_true(ns == good[i].ns);
    }
    for (size_t i = 0; i < ARRAY_LEN(bad); i++) {
        uint64_t ns = 7;

        assert_int_equal(parse_timeout(bad[i], &ns), ERR_PROTO);
        assert_int_equal(ns, 7);
    }
    for (int i = 0; i < ROUNDS; i++) {
        uint64_t ms = rng_below(&r, 1ULL << (1 + rng_below(&r, 36))), ns = 0;
        char text[RPC_WIRE_TIMEOUT_CHARS_MAX];

        rpc_wire_print_timeout(ms, text);
        assert_int_equal(parse_timeout(text, &ns), 0);
        assert_true(ns >= ms * NS_PER_MS);
        assert_true(ns <= (ms + 1000) * NS_PER_MS);
    }
}

/* Goal: a message is taken when it is complete, and refused as soon as its length is known.
 * Method: every length of the beginning of one. */
static void test_frames(void **state) {
    uint8_t bytes[RPC_WIRE_PREFIX_BYTES + 300 + 3];
    struct slice m;
    size_t claimed = 0;

    (void) state;
    memset(bytes, 'x', sizeof(bytes));
    rpc_wire_put_prefix(bytes, 300);
    for (size_t n = 0; n <= sizeof(bytes); n++) {
        int r = rpc_wire_message(slice_of(bytes, n), 300, &m, &claimed);

        assert_int_equal(r, n < RPC_WIRE_PREFIX_BYTES + 300 ? RPC_WIRE_MORE : 0);
        assert_int_equal(rpc_wire_message(slice_of(bytes, n), 299, &m, &claimed),
                         n < RPC_WIRE_PREFIX_BYTES ? RPC_WIRE_MORE : RPC_WIRE_TOO_LARGE);
    }
    assert_int_equal(m.len, 300);
    assert_ptr_equal(m.data, bytes + RPC_WIRE_PREFIX_BYTES);
    assert_int_equal(claimed, 300);
    bytes[0] = 1;
    assert_int_equal(rpc_wire_message(slice_of(bytes, sizeof(bytes)), 300, &m, &claimed),
                     RPC_WIRE_COMPRESSED);
}

/* Goal: pairs come back in order; a NUL inside cannot shift them. */
static void test_pairs(void **state) {
    _cleanup_(buf_done) struct buf b = {.max = 64};
    struct rpc_metadata md;
    size_t pos = 0;

    (void) state;
    assert_int_equal(rpc_wire_add_pair(&b, slice_of("a", 1), slice_of("1", 1)), 0);
    assert_int_equal(rpc_wire_add_pair(&b, slice_of("a\0b", 3), slice_of("2", 1)), ERR_PROTO);
    assert_int_equal(rpc_wire_add_pair(&b, slice_of("b", 1), slice_of(NULL, 0)), 0);
    assert_true(rpc_wire_next_pair(&b, &pos, &md));
    assert_string_equal(md.key, "a");
    assert_string_equal(md.value, "1");
    assert_true(rpc_wire_next_pair(&b, &pos, &md));
    assert_string_equal(md.key, "b");
    assert_string_equal(md.value, "");
    assert_false(rpc_wire_next_pair(&b, &pos, &md));
    assert_null(rpc_wire_find_pair(&b, "1"));
    assert_int_equal(rpc_wire_add_pair(&b, slice_of("c", 1), slice_of(b.data, 64)), ERR_PROTO);
    assert_true(rpc_wire_value_ok("a b") && !rpc_wire_value_ok("a ") && !rpc_wire_value_ok("\n"));
    assert_true(rpc_wire_key_ok("a-b.c_1") && !rpc_wire_key_ok("A") && !rpc_wire_key_ok(""));
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_messages), cmocka_unit_test(test_bad_messages),
        cmocka_unit_test(test_timeouts), cmocka_unit_test(test_frames),
        cmocka_unit_test(test_pairs),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
