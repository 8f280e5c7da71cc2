/* Goal: passwords are masked in displayed text, ordinary text is unchanged, and the time is linear.
 * Method: tables of examples, and large texts that repeat the start of each form. */
#include "lib/secrets/masked.h"
#include "lib/secrets/text_mask.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#define LARGE_BYTES ((size_t) 2 * 1024 * 1024)

static void assert_masks(const struct text_mask *m, const char *text, const char *expected) {
    char out[200] = "";

    assert_int_equal(text_mask_apply(m, slice_of_text(text), (uint8_t *) out), expected != NULL);
    assert_string_equal(out, expected ? expected : text);
}

static void test_forms(void **state) {
    static const char *const cases[][2] = {
        {"GET https://a/?key=SECRET-KEY&b=1 200", "GET https://a/?key=**********&b=1 200"},
        {"redis://:hunter2@x@db:6379/0", "redis://:*********@db:6379/0"},
        {"{'password': 'two words'}", "{'password': '*********'}"},
        {"\"{\\\"apiKey\\\":\\\"abcdefgh\\\"}\"", "\"{\\\"apiKey\\\":\\\"********\\\"}\""},
        {"> Authorization: Bearer abcdefgh", "> Authorization: Bearer ********"},
        {"https://hooks.slack.com/services/T1/B2/aB3d.",
         "https://hooks.slack.com/services/**********."},
        {"https://api.telegram.org/bot12:aB3-d_e/send",
         "https://api.telegram.org/bot**********/send"},
        {"http://chat/hooks/k3x9q1w7e5r2t8y4u6i0o1p3as",
         "http://chat/hooks/**************************"},
        {"https://example.com/hooks/chronos", NULL},
        {"https://example.com/services/T1/B2/aB3d", NULL},
        {"Unexpected token: identifier", NULL},
        {"token=short password=/etc/shop/password", NULL},
        {"{\"next_page_token\":\"0123456789\",\"token\":1234567890}", NULL},
        {"http://db:8080/a@bcdefghij 12:30:45", NULL},
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        assert_masks(&(struct text_mask){0}, cases[i][0], cases[i][1]);
}

static void test_settings(void **state) {
    static const char *const cases[][4] = {
        {"DB_PASSWORD", "correct-horse", "with correct-horse.", "with *************."},
        {"DB_PASSWORD", "correct-horse", "cut correct-h", "cut *********"},
        {"PGPASSWORD", "a\"b'c", "a\\\"b'c a\"b'\\''c a%22b%27c", "****** ******** *********"},
        {"DB", "pg://app:hunter22@db/shop", "app hunter22 db/shop", "app ******** db/shop"},
        {"WEBHOOK_URL", "https://chat/T1/abcdef", "https://chat/T1/abcdef",
         "https://chat**********"},
        {"STAGE", "production", "production", NULL},
        {"USE_TOKEN", "true", "true", NULL},
        {"PASSWORD_FILE", "/etc/password", "/etc/password", NULL},
        {"SORT_KEY", "created_at", "created_at", NULL},
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        _cleanup_(text_mask_done) struct text_mask m = {0};

        text_mask_add_setting(&m, slice_of_text(cases[i][0]), slice_of_text(cases[i][1]));
        assert_masks(&m, cases[i][2], cases[i][3]);
    }
}

static void test_json_stays_valid(void **state) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = LARGE_BYTES};

    (void) state;
    assert_string_equal(masked_text("{\"password\":\"a\\\"b\",\"n\":1}", &arena),
                        "{\"password\":\"(hidden)\",\"n\":1}");
    assert_string_equal(masked_text("[\"password=\",1]", &arena), "[\"password=\",1]");
    assert_string_equal(masked_text("[\"password='a\",1]", &arena), MASKED_JSON);
}

/* A definition with a masked URL can be stored again, and keeps its key. */
static void test_chat_urls(void **state) {
    char line[] =
        "curl https://discord.com/api/webhooks/12/aB3-d; "
        "curl https://discord.com/api/webhooks/$KEY";
    _cleanup_(arena_done) struct arena arena = {.max_bytes = LARGE_BYTES};
    Chronos__V1__JobSpec stored = CHRONOS__V1__JOB_SPEC__INIT, shown;
    struct errtext why;

    (void) state;
    stored.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL;
    stored.shell = line;
    shown = stored;
    assert_int_equal(masked_hide(&shown, &arena), 0);
    assert_string_equal(shown.shell,
                        "curl https://discord.com/api/webhooks/(hidden); "
                        "curl https://discord.com/api/webhooks/$KEY");
    assert_true(masked_any(&shown));
    assert_int_equal(masked_restore(&shown, &stored, &why), 0);
    assert_string_equal(shown.shell, line);
}

/* With quadratic time, this would take hours. */
static void test_time_is_linear(void **state) {
    static const char *const units[] = {":", "://a", "token:", "token: a", "token=\"", "\\", "a"};
    _cleanup_(freep) uint8_t *text = malloc(LARGE_BYTES), *out = malloc(LARGE_BYTES);
    _cleanup_(text_mask_done) struct text_mask m = {0};

    (void) state;
    assert_true(text && out);
    text_mask_add_setting(&m, slice_of_text("PASSWORD"), slice_of_text("aaaaaaaaaaaaaaab"));
    for (size_t i = 0; i < ARRAY_LEN(units); i++) {
        for (size_t at = 0; at < LARGE_BYTES; at++)
            text[at] = (uint8_t) units[i][at % strlen(units[i])];
        (void) text_mask_apply(&m, slice_of(text, LARGE_BYTES), out);
    }
    assert_int_equal(out[LARGE_BYTES - 1], '*');
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_forms), cmocka_unit_test(test_settings),
        cmocka_unit_test(test_chat_urls), cmocka_unit_test(test_json_stays_valid),
        cmocka_unit_test(test_time_is_linear)};

    return cmocka_run_group_tests_name("text_mask", tests, NULL, NULL);
}
