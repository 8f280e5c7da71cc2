#include "lib/cron/tz.h"

#include "base/rand.h"
#include "unit/seed.h"

#include <ftw.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include <cmocka.h>

#define ZONES "/usr/share/zoneinfo"
#define FROM (-2208988800LL) /* 1900 */
#define TO 4102444800LL      /* 2100 */

static uint8_t file_bytes[TZ_FILE_BYTES_MAX];

static struct slice read_zone(const char *path) {
    FILE *f = fopen(path, "rb");
    size_t n;

    assert_non_null(f);
    n = fread(file_bytes, 1, sizeof(file_bytes), f);
    (void) fclose(f);
    return slice_of(file_bytes, n);
}

static struct tz *parse_ok(struct slice data) {
    struct errtext why = {0};
    struct tz *z = NULL;

    if (tz_parse(data, &z, &why) != 0)
        fail_msg("%s", why.s);
    return z;
}

static void compare(const struct tz *z, const char *name, int64_t utc) {
    const struct tz_change *c = &z->changes[tz_find(z, utc)];
    time_t t = (time_t) utc;
    struct tm tm;

    assert_non_null(localtime_r(&t, &tm));
    if (tm.tm_gmtoff != c->offset || strcmp(tm.tm_zone, c->abbrev) != 0)
        fail_msg("%s at %lld: libc %ld %s, here %d %s", name, (long long) utc, tm.tm_gmtoff,
                 tm.tm_zone, c->offset, c->abbrev);
}

static unsigned zones, instants;
static struct rng rng;

static int one_zone(const char *path, const struct stat *st, int type, struct FTW *ftw) {
    const char *name = path + strlen(ZONES) + 1;
    struct tz *z;
    FILE *f;
    char magic[4] = "";

    (void) st;
    (void) ftw;
    if (type != FTW_F || strncmp(name, "right/", 6) == 0 || strncmp(name, "posix/", 6) == 0)
        return 0;
    f = fopen(path, "rb");
    assert_non_null(f);
    if (fread(magic, 1, 4, f) != 4 || memcmp(magic, "TZif", 4) != 0) {
        (void) fclose(f);
        return 0; /* a table, no zone */
    }
    (void) fclose(f);
    z = parse_ok(read_zone(path));
    assert_true(tz_name_ok(name));
    assert_int_equal(setenv("TZ", name, 1), 0);
    tzset();
    zones++;
    for (size_t i = 1; i < z->count; i++) {
        assert_true(z->changes[i].at > z->changes[i - 1].at);
        for (int64_t d = -1; d <= 1; d++) {
            int64_t at = z->changes[i].at + d;

            if (at >= FROM && at < TO) {
                compare(z, name, at);
                instants++;
            }
        }
    }
    for (int i = 0; i < 1000; i++)
        compare(z, name, FROM + (int64_t) (rng_below(&rng, (uint64_t) (TO - FROM))));
    instants += 1000;
    (void) tz_free(z);
    return 0;
}

/* Goal: the same answer as libc for every zone of tzdata, 1900-2100.
 * Method: every change of each zone, a second around it, and 1,000 random instants. */
static void test_every_zone_against_libc(void **state) {
    uint64_t seed = test_seed();

    (void) state;
    rng = rng_seed(seed);
    assert_int_equal(nftw(ZONES, one_zone, 16, FTW_PHYS), 0);
    printf("%u zones, %u instants\n", zones, instants);
    assert_true(zones > 200);
}

static struct tz *posix_zone(const char *rule) {
    struct tz *z = calloc(1, sizeof(*z));
    struct errtext why = {0};
    size_t cap = 0;
    const struct tz_change first = {.at = INT64_MIN, .abbrev = "LMT"};

    assert_non_null(z);
    assert_int_equal(tz_append(z, &cap, &first), 0);
    if (tz_posix_append(z, &cap, slice_of(rule, strlen(rule)), 0, &why) != 0)
        fail_msg("%s", why.s);
    return z;
}

/* Goal: every form of rule, also those tzdata does not use today.
 * Method: libc with the same rule as TZ, from 1971 on, hourly over some years and at all changes.
 */
static void test_posix_rules(void **state) {
    static const char *const rules[] = {
        "CET-1CEST,M3.5.0,M10.5.0/3",
        "NZST-12NZDT,M9.5.0,M4.1.0/3",
        "<+0330>-3:30",
        "<-03>3<-02>,M3.5.0/-2,M10.5.0/-1",
        "IST-1GMT0,M10.5.0,M3.5.0/1",
        "EST5EDT,J60/4,J300/1:30:30",
        "AAA-3BBB,59/1,300",
        "XXX3YYY,M1.1.1/100,M11.5.6/-100",
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(rules); i++) {
        struct tz *z = posix_zone(rules[i]);

        assert_int_equal(setenv("TZ", rules[i], 1), 0);
        tzset();
        for (size_t k = 1; k < z->count; k++)
            for (int64_t d = -1; d <= 1; d++)
                if (z->changes[k].at + d > 86400LL * 366 && z->changes[k].at < TO)
                    compare(z, rules[i], z->changes[k].at + d);
        for (int64_t t = 86400LL * 366; t < 86400LL * 366 * 6; t += 3600)
            compare(z, rules[i], t);
        (void) tz_free(z);
    }
}

/* Goal: a rule that says "daylight saving for ever" has no gap at new year. */
static void test_permanent_daylight_saving(void **state) {
    struct tz *z = posix_zone("XXX3<+YYY>2,0/0,J365/25");

    (void) state;
    for (int64_t t = 86400LL * 366; t < TO; t += 1800)
        assert_int_equal(z->changes[tz_find(z, t)].offset, -7200);
    (void) tz_free(z);
}

/* Goal: a rule whose summer ends after the next one began is refused, not unrolled out of order.
 * Method: found by the fuzzer as a failed assertion. */
static void test_overlapping_rule(void **state) {
    static const char rule[] = "EST5EDT,0/0,J365/85";
    struct tz z = {0};
    struct errtext why = {0};
    size_t cap = 0;

    (void) state;
    assert_int_equal(tz_posix_append(&z, &cap, slice_of(rule, strlen(rule)), 0, &why), ERR_PROTO);
    assert_non_null(strstr(why.s, rule));
    free(z.changes);
}

/* Goal: damaged files are refused with an offset, never crash.
 * Method: every truncation of a real file; every byte of it set to 0, 0xff and flipped. */
static void test_damaged(void **state) {
    struct slice whole = read_zone(ZONES "/Europe/Berlin");
    uint8_t *copy = malloc(whole.len);
    unsigned refused = 0;

    (void) state;
    assert_non_null(copy);
    for (size_t n = 1; n < whole.len; n++) {
        struct errtext why = {0};
        struct tz *z = NULL;
        uint8_t *cut = malloc(n); /* so that a read beyond it is seen */

        assert_non_null(cut);
        memcpy(cut, whole.data, n);
        assert_int_equal(tz_parse(slice_of(cut, n), &z, &why), ERR_PROTO);
        assert_non_null(strstr(why.s, "offset"));
        free(cut);
    }
    for (size_t i = 0; i < whole.len; i++)
        for (int k = 0; k < 3; k++) {
            struct errtext why = {0};
            struct tz *z = NULL;
            int rc;

            memcpy(copy, whole.data, whole.len);
            copy[i] = k == 0 ? 0 : k == 1 ? 0xff : (uint8_t) (copy[i] ^ 0x21);
            rc = tz_parse(slice_of(copy, whole.len), &z, &why);
            assert_true(rc == 0 || (rc == ERR_PROTO && why.s[0]));
            refused += rc != 0;
            (void) tz_free(z);
        }
    assert_true(refused > 1000);
    free(copy);
}

static void test_names(void **state) {
    static const char *const good[] = {
        "UTC",        "Europe/Berlin",          "America/Argentina/Ushuaia",
        "Etc/GMT+12", "America/Port-au-Prince", "GB-Eire"};
    static const char *const bad[] = {"",     "/etc/passwd", "../x",           "Europe/",
                                      "a//b", "Europe/../x", "Europe/Ber lin", "Europe/Ber\nlin",
                                      "./x",  "x/."};

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(good); i++)
        assert_true(tz_name_ok(good[i]));
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        assert_false(tz_name_ok(bad[i]));
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_every_zone_against_libc),
        cmocka_unit_test(test_posix_rules),
        cmocka_unit_test(test_permanent_daylight_saving),
        cmocka_unit_test(test_overlapping_rule),
        cmocka_unit_test(test_damaged),
        cmocka_unit_test(test_names),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
