/* Goal: under a lasting load, compactions do not rewrite the idempotency keys each time that jobs
 * are removed. Method: the store starts with many keys. Each flush then adds jobs and a key, and
 * deletes the previous jobs. The kernel counts the bytes that the process writes. */
#include "unit/platform/os_test.h"

#include "base/codec.h"
#include "base/rand.h"
#include "platform/rocks/rocks_db.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define KEYS 10000
#define KEY_RECORD_BYTES ((size_t) 2048)
#define FLUSHES 10
#define FLUSH_JOBS 1000

struct store {
    struct rocks_config config;
    rocksdb_t *db;
    struct rng rng;
};

static uint64_t written_bytes(void) {
    FILE *f = fopen("/proc/self/io", "re");
    char line[64] = "";

    assert_non_null(f);
    while (strncmp(line, "wchar: ", 7) != 0)
        assert_non_null(fgets(line, sizeof(line), f));
    assert_int_equal(fclose(f), 0);
    return strtoull(line + 7, NULL, 10);
}

/* Writes a record of @bytes random bytes, or deletes it if @bytes is 0. */
static void put(struct store *s, uint8_t kind, uint64_t number, size_t bytes) {
    uint8_t key[9] = {kind}, value[KEY_RECORD_BYTES];
    char *err = NULL;

    put_be64(key + 1, number);
    for (size_t i = 0; i < bytes; i += 8)
        put_le64(value + i, rng_next(&s->rng));
    if (bytes > 0)
        rocksdb_put(s->db, s->config.write, (char *) key, sizeof(key), (char *) value, bytes, &err);
    else
        rocksdb_delete(s->db, s->config.write, (char *) key, sizeof(key), &err);
    assert_null(err);
}

static bool has(const struct store *s, const char *property) {
    uint64_t value = 0;

    assert_int_equal(rocksdb_property_int(s->db, property, &value), 0);
    return value > 0;
}

static void flush_and_compact(const struct store *s) {
    char *err = NULL;

    rocksdb_flush(s->db, s->config.flush, &err);
    assert_null(err);
    while (has(s, "rocksdb.compaction-pending") || has(s, "rocksdb.num-running-compactions"))
        (void) usleep(1000);
}

static void test_keys_are_not_rewritten(void **state) {
    struct store s = {.rng = rng_seed(1)};
    uint64_t before;
    char dir[64];

    (void) state;
    os_test_dir(dir);
    assert_int_equal(rocks_config_init(&s.config, NULL), 0);
    assert_int_equal(rocks_config_open(&s.config, dir, ROCKS_MAY_CREATE, &s.db, NULL), 0);
    for (unsigned i = 0; i < KEYS; i++)
        put(&s, 'k', rng_next(&s.rng), KEY_RECORD_BYTES);
    rocksdb_compact_range(s.db, NULL, 0, NULL, 0);
    before = written_bytes();
    for (uint64_t seq = FLUSH_JOBS; seq < (uint64_t) FLUSH_JOBS * (FLUSHES + 1); seq++) {
        put(&s, 'j', seq, 64);
        put(&s, 'j', seq - FLUSH_JOBS, 0);
        if ((seq + 1) % FLUSH_JOBS == 0) {
            put(&s, 'k', rng_next(&s.rng), KEY_RECORD_BYTES);
            put(&s, 'm', 0, 64);
            flush_and_compact(&s);
        }
    }
    assert_in_range(written_bytes() - before, 1, KEYS * KEY_RECORD_BYTES / 2);
    rocksdb_close(s.db);
    rocks_config_done(&s.config);
    os_test_rmdir(dir);
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_keys_are_not_rewritten)};

    return cmocka_run_group_tests_name("rocks_db", tests, NULL, NULL);
}
