/* Goal: a file of variables means what it means to systemd, whoever wrote it, and what cannot be
 * meant is refused with its line and without a word of its content. Method: a table; the values are
 * what systemd 252 reads from the same texts, but that a byte order mark costs no line, and a
 * carriage return at the end of one is left out in quotes, too. */
#include "worker/keeper/env_file.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>
#include <stdlib.h>
#include <string.h>

static void read_well(const char *text, size_t len, struct env_file *f) {
    struct errtext e = {.s = ""};

    if (env_file_parse(text, len, f, &e) != 0)
        fail_msg("%s\n%s", e.s, text);
}

static void test_values(void **state) {
    static const struct {
        const char *text, *var; /* NULL: nothing */
    } cases[] = {
        {"", NULL},
        {"\n\n", NULL},
        {"# A=1\n ; B=2\n", NULL},
        {"A=1", "A=1"},
        {"A=1\n", "A=1"},
        {"A=1\r\n", "A=1"},
        {"\xef\xbb\xbf"
         "A=1\n",
         "A=1"},
        {" A = b c \t\n", "A=b c"},
        {"A=\n", "A="},
        {"A=#no comment\n", "A=#no comment"},
        {"A=a=b\n", "A=a=b"},
        {"A='a b '\n", "A=a b "},
        {"A=' \"$x\\ '\n", "A= \"$x\\ "},
        {"A=\"a\\\"b\\$c\\`d\\\\e\\n\"\n", "A=a\"b$c`d\\e\\n"},
        {"A=\"one\ntwo\"\n", "A=one\ntwo"},
        {"A='one\r\ntwo'\r\n", "A=one\ntwo"},
        {"A=\"a\"'b'c\n", "A=abc"},
        {"A=it's\n", "A=it's"},
        {"A=a\\ \n", "A=a "},
        {"A=a\\b\n", "A=ab"},
        {"A=one\\\ntwo\n", "A=onetwo"},
        {"A=$HOME ${B}\n", "A=$HOME ${B}"},
        {"A=\xc3\xa4\n", "A=\xc3\xa4"},
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct env_file f;

        read_well(cases[i].text, strlen(cases[i].text), &f);
        assert_int_equal(f.count, cases[i].var != NULL);
        if (cases[i].var)
            assert_string_equal(f.memory, cases[i].var);
        env_file_done(&f);
    }
}

static void test_refused(void **state) {
    static const struct {
        const char *text;
        const char *why;
    } cases[] = {
        {"A=1\nsecret\n", "line 2: missing \"=\""},
        {"A=\"x\ny\"\nsecret\n", "line 3: missing \"=\""},
        {"=secret\n", "line 1: invalid variable name"},
        {"local A=secret\n", "line 1: invalid variable name"},
        {"1A=secret\n", "line 1: invalid variable name"},
        {"A-B=secret\n", "line 1: invalid variable name"},
        {"\rexport CHRONOS_X=secret\n", "line 2: names that start with"},
        {"CHRONOS_JOB_ID=secret\n", "line 1: names that start with"},
        {"A=1\n\nB='secret\nC=2\n", "line 3: unterminated quote"},
        {"A=\"secret\\\"\n", "line 1: unterminated quote"},
    };
    static const char nul[] = "A=1\nB=sec\0ret\n";
    struct env_file f;
    struct errtext e;

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        int r = env_file_parse(cases[i].text, strlen(cases[i].text), &f, &e);

        assert_int_equal(r, ENV_FILE_E_REFUSED);
        if (strncmp(e.s, cases[i].why, strlen(cases[i].why)) != 0 || strstr(e.s, "secret"))
            fail_msg("%s\n%s", e.s, cases[i].text);
        assert_null(f.memory);
    }
    assert_int_equal(env_file_parse(nul, sizeof(nul) - 1, &f, &e), ENV_FILE_E_REFUSED);
    assert_int_equal(strncmp(e.s, "line 2: contains a NUL", 22), 0);
}

/* Goal: the bound on variables holds, and random bytes never leave the buffer. Method: one too
 * many; texts of the characters that mean something, under the sanitizers. */
static void test_bounds(void **state) {
    static const char letters[] = "A=\"'\\\n\r #;\t$x";
    char *text = malloc(4 * (ENV_FILE_VARIABLES_MAX + 1) + 1);
    struct env_file f;
    struct errtext e;
    unsigned seed = 7;

    (void) state;
    assert_non_null(text);
    for (size_t i = 0; i <= ENV_FILE_VARIABLES_MAX; i++)
        memcpy(text + 4 * i, "A=1\n", 5);
    read_well(text, 4 * ENV_FILE_VARIABLES_MAX, &f);
    assert_int_equal(f.count, ENV_FILE_VARIABLES_MAX);
    env_file_done(&f);
    assert_int_equal(env_file_parse(text, 4 * (ENV_FILE_VARIABLES_MAX + 1), &f, &e),
                     ENV_FILE_E_REFUSED);
    assert_int_equal(strncmp(e.s, "line 1001: more than", 20), 0);
    for (int round = 0; round < 20000; round++) {
        size_t len = (size_t) (rand_r(&seed) % 24);
        char *exact = malloc(len + 1); /* so that a read behind its end is seen */

        assert_non_null(exact);
        for (size_t i = 0; i < len; i++)
            exact[i] = letters[(size_t) rand_r(&seed) % (sizeof(letters) - 1)];
        if (env_file_parse(exact, len, &f, &e) == 0)
            env_file_done(&f);
        free(exact);
    }
    free(text);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_values),
        cmocka_unit_test(test_refused),
        cmocka_unit_test(test_bounds),
    };

    return cmocka_run_group_tests_name("env_file", tests, NULL, NULL);
}
