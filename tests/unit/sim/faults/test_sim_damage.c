/* Damage says where it is.
 * Goal: the first and the last byte that are told are the first and the last that changed, also
 * when a whole block was replaced by one that begins alike: the atlas decides by them what a
 * cluster bears. Method: blocks of zeros over a file that is half zeros, and all kinds that leave a
 * file as long as it was, against a copy; the seeds are fixed. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "sim/faults/damage.h"

#define FILE_BYTES 16384U
#define WRITTEN 5000U /* in the midst of a sector */
#define ROUNDS 400

static void test_place(void **state) {
    static const enum damage_kind kinds[] = {DAMAGE_BIT_ROT, DAMAGE_ZERO_SECTOR,
                                             DAMAGE_MISDIRECTED};
    static uint8_t content[FILE_BYTES];
    struct rng rng = rng_seed(11);
    unsigned within = 0;

    (void) state;
    for (size_t i = 0; i < WRITTEN; i++) /* records begin with zeros, some sectors wholly */
        content[i] = i / 300 % 2 ? (uint8_t) (i * 7 | 1) : 0;
    for (unsigned i = 0; i < ROUNDS; i++) {
        struct damage_copy none = {0};
        struct sim_disk *d = NULL;
        struct damage dmg;
        const uint8_t *now;
        uint64_t len = 0, first = 0, end;

        assert_int_equal(sim_disk_new(&d), 0);
        assert_true(sim_disk_put(d, "wal-1.log", content, sizeof(content)));
        assert_true(damage_draw(d, &rng, kinds[i % ARRAY_LEN(kinds)], &none, false, &dmg));
        if (damage_do(d, &rng, &none, &dmg)) {
            now = sim_disk_bytes(d, "wal-1.log", &len);
            assert_int_equal(len, end = sizeof(content));
            while (now[first] == content[first])
                first++;
            while (now[end - 1] == content[end - 1])
                end--;
            assert_int_equal(dmg.offset, first);
            assert_int_equal(dmg.end, end);
            within += dmg.kind != DAMAGE_BIT_ROT && first % 512 != 0;
        }
        d = sim_disk_free(d);
    }
    assert_true(within > 0); /* some block was alike at its beginning */
}

/* Goal: damage never begins in the padding of a record, which nothing reads. Method: rot in a
 * segment whose records have one byte of data and seven of padding. */
static void test_not_in_padding(void **state) {
    enum { FIRST = 4096, RECORD = 48, USED = 41 };
    static uint8_t content[FIRST + 100 * RECORD];
    struct rng rng = rng_seed(12);
    unsigned struck = 0;

    (void) state;
    for (size_t at = FIRST; at < sizeof(content); at += RECORD)
        content[at] = content[at + USED - 1] = 1;
    for (unsigned i = 0; i < ROUNDS; i++) {
        struct damage_copy none = {0};
        struct sim_disk *d = NULL;
        struct damage dmg;

        assert_int_equal(sim_disk_new(&d), 0);
        assert_true(sim_disk_put(d, "wal-1.log", content, sizeof(content)));
        assert_true(damage_draw(d, &rng, DAMAGE_BIT_ROT, &none, false, &dmg));
        if (damage_do(d, &rng, &none, &dmg) && dmg.offset >= FIRST) {
            assert_true((dmg.offset - FIRST) % RECORD < USED);
            struck++;
        }
        d = sim_disk_free(d);
    }
    assert_true(struck > ROUNDS / 4);
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_place),
                                       cmocka_unit_test(test_not_in_padding)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
