/* Masking does not depend on how the output is split, and hides exactly the bytes of the values.
 *
 * Method: fixed examples, and random text over a small alphabet, where matches often overlap, which
 * is compared with a direct search. */
#include "worker/keeper/mask.h"

#include "base/buf.h"
#include "base/rand.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>
#include <string.h>

#define TEXT_BYTES 10000

static int collect(void *arg, const void *data, size_t len) {
    return buf_append(arg, data, len);
}

/* Masks @text in chunks of up to @chunk_max bytes, compares the result, and frees @m. */
static void expect(struct mask *m, struct slice text, size_t chunk_max, struct slice want) {
    struct rng rng = rng_seed(chunk_max);
    struct buf out;

    buf_init(&out, 1UL << 20);
    for (size_t at = 0, n; at < text.len; at += n) {
        n = (size_t) rng_range(&rng, 1, chunk_max);
        n = MIN(n, text.len - at);
        assert_int_equal(mask_write(m, slice_of(text.data + at, n), false, collect, &out), 0);
    }
    assert_int_equal(mask_write(m, slice_of("", 0), true, collect, &out), 0);
    assert_int_equal(out.len, want.len);
    assert_memory_equal(out.data, want.data, want.len);
    buf_done(&out);
    (void) mask_free(m);
}

static void test_examples(void **state) {
    static const struct {
        const char *value, *text, *want;
    } examples[] = {
        {"password", "a password, passwordpassword, passwor", "a ***, ***, passwor"},
        {"password\n", "[password]", "[***]"},
        {" abcdef ", "[ abcdef ] abcdef", "[***] abcdef"},
        {"ab\ncd\nef\ngh", "ab\ncd\nef\ngh ab", "*** ab"},
        {"{\r\n  first line\r\n  second line\r\n}", "{ second line first line }", "{ *** *** }"},
        {"abababab", "xababababab!", "x***!"},
        {"pa\"ss\\wo\trd", "[\"pa\\\"ss\\\\wo\\trd\"]", "[\"***\"]"},
        {"ab\ncd\nef\ngh", "[\"ab\\ncd\\nef\\ngh\"]", "[\"***\"]"},
        {"a/b+c<d=é", "a/b+c<d=\\u00e9, a\\/b+c<d=\\u00e9, a/b+c\\u003cd=é", "***, ***, ***"},
        {"a/b+c<d=é", "a/b+c\\u003cd\\u003dé, a/b\\u002Bc\\u003Cd=\\u00E9", "***, ***"},
        {"key \xf0\x9f\x94\x91\x01", "[key \\ud83d\\udd11\\u0001]", "[***]"},
        {"pa'ss''word'", "+ x 'pa'\\''ss'\\'''\\''word'\\'''", "+ x '***''"},
        {"pa'ss''word'", "+ x 'pa'\"'\"'ss'\"''\"'word'\"'\"", "+ x '***\""},
        {"päss\\wo\trd", "$'p\\303\\244ss\\\\wo\\trd' $'päss\\\\wo\\trd'", "$'***' $'***'"},
        {"kind: Config\nuser: x", "kind: ConfigMap", "***Map"},
        {"p@ss w/rd!", "p%40ss%20w%2Frd%21 p%40ss%20w/rd%21 p%40ss+w%2Frd%21", "*** *** ***"},
        {"pg://app:S3cr%40t-pw@db/app", "app:S3cr%40t-pw@db S3cr@t-pw", "app:***@db ***"},
        {"postgres://app:postgres@db", "OWNER TO postgres", "OWNER TO postgres"},
        {"Server=db;Password=S3cret-pw;Uid=sa", "db S3cret-pw sa", "db *** sa"},
        {"{\"user\":\"somebody\",\"token\":\"S3cret-pw\"}", "somebody S3cret-pw", "somebody ***"},
        {"{\"private_key\":\"First-Line\\nLast-Line\"}", "First-Line\nLast-Line", "***\n***"},
        {"A=1\nURL=pg://app:S3cret-pw@db", "S3cret-pw", "***"},
        {"Bearer S3cret-pw", "invalid: S3cret-pw", "invalid: ***"},
        {"binary\"\xff", "[binary\"\xff] binary\\\"", "[***] binary\\\""},
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(examples); i++) {
        for (size_t chunk_max = 1; chunk_max <= 40; chunk_max++) {
            struct mask *m = NULL;

            assert_int_equal(mask_add(&m, slice_of_text(examples[i].value)), 0);
            expect(m, slice_of_text(examples[i].text), chunk_max, slice_of_text(examples[i].want));
        }
    }
}

static void test_short_value(void **state) {
    struct mask *m = NULL;

    (void) state;
    assert_int_equal(mask_add(&m, slice_of_text("1234567")), 0);
    assert_null(m);
}

/* Output that cannot start a value is passed on at once, so that following a log shows it. */
static void test_no_delay(void **state) {
    struct mask *m = NULL;
    struct buf out;

    (void) state;
    buf_init(&out, 100);
    assert_int_equal(mask_add(&m, slice_of_text("password")), 0);
    assert_int_equal(mask_write(m, slice_of_text("ready\npass"), false, collect, &out), 0);
    assert_int_equal(out.len, strlen("ready\n"));
    buf_done(&out);
    (void) mask_free(m);
}

static void test_long_values(void **state) {
    static uint8_t text[65538];
    struct rng rng = rng_seed(1);

    (void) state;
    for (size_t len = 250; len <= 65536; len += len < 530 ? 1 : 65536 - 530) {
        struct mask *m = NULL;

        for (size_t i = 1; i <= len; i++)
            text[i] = (uint8_t) rng_range(&rng, 'A', 'z');
        text[0] = '<';
        text[len + 1] = '>';
        assert_int_equal(mask_add(&m, slice_of(text + 1, len)), 0);
        expect(m, slice_of(text, len + 2), len, slice_of_text("<***>"));
    }
}

static void test_against_search(void **state) {
    static uint8_t text[TEXT_BYTES], want[TEXT_BYTES];
    struct rng rng = rng_seed(2);

    (void) state;
    for (unsigned round = 0; round < 100; round++) {
        bool hidden[TEXT_BYTES] = {false};
        struct mask *m = NULL;
        size_t len = 0;

        for (size_t i = 0; i < TEXT_BYTES; i++)
            text[i] = (uint8_t) rng_below(&rng, 2); /* includes NUL, which pads a short head */
        for (unsigned k = 0; k < 5; k++) {
            struct slice value = {.data = text + rng_below(&rng, TEXT_BYTES - 16)};

            value.len = rng_range(&rng, MASK_BYTES_MIN, 16);
            assert_int_equal(mask_add(&m, value), 0);
            for (size_t i = 0; i + value.len <= TEXT_BYTES; i++)
                if (memcmp(text + i, value.data, value.len) == 0)
                    memset(hidden + i, true, value.len);
        }
        for (size_t i = 0; i < TEXT_BYTES; i++) {
            if (!hidden[i])
                want[len++] = text[i];
            for (unsigned k = 0; k < 3 && hidden[i] && (i == 0 || !hidden[i - 1]); k++)
                want[len++] = '*';
        }
        expect(m, slice_of(text, TEXT_BYTES), 1 + round * round, slice_of(want, len));
    }
}

/* mask_finds() ignores an incomplete value, and leaves the bytes that the stream holds back. */
static void test_finds(void **state) {
    struct mask *m = NULL;

    (void) state;
    assert_int_equal(mask_add(&m, slice_of_text("pass\"word")), 0);
    assert_int_equal(mask_add(&m, slice_of_text("db://app:Shop-2027@db")), 0);
    assert_int_equal(mask_write(m, slice_of_text("pass"), false, collect, NULL), 0);
    assert_true(mask_finds(m, slice_of_text("pass\"word")));
    assert_true(mask_finds(m, slice_of_text("[\"a pass\\\"word\"]")));
    assert_false(mask_finds(m, slice_of_text("a pass\"wor")));
    assert_false(mask_finds(m, slice_of_text("\"word")));
    assert_false(mask_finds(m, slice_of_text("Shop-2027")));
    expect(m, slice_of_text("\"word!"), 1, slice_of_text("***!"));
}

/* The lines that a file shares with other files do not count as its value. */
static void test_finds_lines(void **state) {
    static const char *const lines[] = {
        "apiVersion: v1", "kind: Config", "-----BEGIN CERTIFICATE-----", "[production]",
        "region = eu-west-1", "contexts:", "\"type\": \"service_account\",",
        /* These may be credentials. */
        "password: correcthorse", "pin=abcd1234", "data: QmFzZXNpeHRyZmVyZGF0", "second-line",
        "URL=db://me:pw@host", "DB_PW=Tr0ub4d&or-3x!", "LOGIN=correct-horse-battery-staple",
        "PIN=123456", "DSN=Server=db;Uid=sa;P=x9!Kq#2z$Lm", "- 4f9a-77c1-b2e0-91dd",
        "host=db password=x", "QmFzZXNpeA==", "[\"a1b2\", \"c3d4\"]"};
    struct mask *m = NULL;
    struct buf all;

    (void) state;
    buf_init(&all, 1000);
    for (size_t i = 0; i < ARRAY_LEN(lines); i++)
        assert_int_equal(buf_printf(&all, "%s\n", lines[i]), 0);
    assert_int_equal(mask_add(&m, slice_of(all.data, all.len)), 0);
    assert_int_equal(mask_add(&m, slice_of_text("name: one\ntype: two")), 0);
    for (size_t i = 0; i < ARRAY_LEN(lines); i++)
        assert_int_equal(mask_finds(m, slice_of_text(lines[i])), i >= 7);
    assert_true(mask_finds(m, slice_of_text("{\"password\":\"correcthorse\"}")));
    assert_true(mask_finds(m, slice_of_text("\"name: one\\ntype: two\"")));
    buf_done(&all);
    (void) mask_free(m);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_examples),       cmocka_unit_test(test_short_value),
        cmocka_unit_test(test_no_delay),       cmocka_unit_test(test_long_values),
        cmocka_unit_test(test_against_search), cmocka_unit_test(test_finds),
        cmocka_unit_test(test_finds_lines),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
