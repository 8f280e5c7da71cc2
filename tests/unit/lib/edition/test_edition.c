/* Editions: the syntax, the precedence of explicit options, and the agreement of the table with the
 * manual. */
#include "lib/edition/edition.h"

#include <stdarg.h>
#include <setjmp.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#define PAGE "docs/reference/editions.md"

/* Goal: a missing edition is edition 1, and an unknown one is an error that names the remedy. */
static void test_parse(void **state) {
    static const char *const unknown[] = {"0", "3", "22", "02", "2.0", " 2", "two", "-1"};
    struct errtext why = {""};
    uint32_t edition = 0;

    (void) state;
    assert_int_equal(edition_parse(NULL, &edition, &why), 0);
    assert_int_equal(edition, 1);
    assert_int_equal(edition_parse("2", &edition, &why), 0);
    assert_int_equal(edition, 2);
    for (size_t i = 0; i < ARRAY_LEN(unknown); i++) {
        assert_int_equal(edition_parse(unknown[i], &edition, &why), 1);
        assert_non_null(strstr(why.s, "use a number from 1 to 2, or upgrade Chronos"));
        assert_int_equal(edition, 2);
    }
}

/* Goal: an explicit option overrides every edition. */
static void test_flag(void **state) {
    (void) state;
    assert_false(edition_flag(1, "dev --private", NULL));
    assert_true(edition_flag(2, "dev --private", NULL));
    assert_true(edition_flag(1, "dev --private", "true"));
    assert_false(edition_flag(2, "dev --private", "false"));
}

/* Goal: each row has a unique name, and is a difference. */
static void test_rows(void **state) {
    (void) state;
    for (size_t i = 0; i < edition_differences_count; i++) {
        const struct edition_difference *d = &edition_differences[i];

        assert_string_not_equal(d->values[0], d->values[EDITION_LATEST - 1]);
        for (size_t j = 0; j < i; j++)
            assert_string_not_equal(d->option, edition_differences[j].option);
    }
}

static const char *heading_of(enum edition_declarer declarer) {
    switch (declarer) {
    case EDITION_OF_HOST:
        return "## Hosts\n";
    case EDITION_OF_SCHEDULE_FILE:
        return "## Schedule files\n";
    }
    return "";
}

/* Returns the index of the difference that @line describes below @heading, or the count. */
static size_t find_row(const char *heading, const char *line) {
    for (size_t i = 0; i < edition_differences_count; i++) {
        const struct edition_difference *d = &edition_differences[i];
        char cells[256];
        int len = snprintf(cells, sizeof(cells), "| `%s` |", d->option);

        for (size_t e = 0; e < EDITION_LATEST; e++)
            len += snprintf(cells + len, sizeof(cells) - (size_t) len, " `%s` |", d->values[e]);
        if (strcmp(heading, heading_of(d->declarer)) == 0 &&
            strncmp(line, cells, (size_t) len) == 0)
            return i;
    }
    return edition_differences_count;
}

/* Goal: the tables of the manual with the column "Edition 1" have exactly the rows of the table.
 * Each SDK and the Celery transport have a table and a test of their own. */
static void test_manual(void **state) {
    FILE *f = fopen(CHRONOS_SOURCE_DIR "/" PAGE, "re");
    char line[2048], heading[sizeof(line)] = "";
    unsigned seen[64] = {0};
    bool in_table = false;

    (void) state;
    assert_non_null(f);
    assert_true(edition_differences_count <= ARRAY_LEN(seen));
    while (fgets(line, sizeof(line), f)) {
        if (strncmp(line, "## ", 3) == 0)
            memcpy(heading, line, sizeof(heading));
        if (strstr(heading, " SDK\n") || strcmp(heading, "## Celery\n") == 0)
            continue;
        if (line[0] != '|' || strstr(line, "| Edition 1 |"))
            in_table = line[0] == '|';
        else if (in_table && line[1] != '-' && find_row(heading, line) < edition_differences_count)
            seen[find_row(heading, line)]++;
        else if (in_table && line[1] != '-')
            fail_msg(PAGE ": this row is not in edition.c, or is in the wrong section: %s", line);
    }
    assert_int_equal(fclose(f), 0);
    for (size_t i = 0; i < edition_differences_count; i++)
        if (seen[i] != 1)
            fail_msg(PAGE ": %s must have one row", edition_differences[i].option);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_parse),
        cmocka_unit_test(test_flag),
        cmocka_unit_test(test_rows),
        cmocka_unit_test(test_manual),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
