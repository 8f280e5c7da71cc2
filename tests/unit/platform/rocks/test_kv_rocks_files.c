/* The state store keeps its table files open, as far as the limit on open files allows. */
#include "unit/platform/os_test.h"

#include "base/codec.h"
#include "platform/os/open_files.h"
#include "platform/rocks/kv_rocks.h"

#include <glob.h>
#include <sys/resource.h>

#define FILES 100

/* Lowers the hard limit too, so each call must pass at most the previous limit. */
static void set_limit(rlim_t files) {
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &(struct rlimit){files, files}), 0);
}

static size_t count_open_tables(void) {
    size_t count = 0;
    glob_t fds;

    assert_int_equal(glob("/proc/self/fd/*", 0, NULL, &fds), 0);
    for (size_t i = 0; i < fds.gl_pathc; i++) {
        char target[256] = "";

        count +=
            readlink(fds.gl_pathv[i], target, sizeof(target) - 1) > 0 && strstr(target, ".sst");
    }
    globfree(&fds);
    return count;
}

/* Goal: under a low limit, the store leaves all but its minimum to connections. */
static void test_limit(void **state) {
    static const struct {
        uint32_t limit, wanted, connections, tables;
    } cases[] = {{4096, 3000, 3000, 128}, {4096, 16384, 3872, 128}, {1024, 16384, 800, 128}};

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        uint32_t connections = 0;

        set_limit(cases[i].limit);
        assert_int_equal(open_files_raise(cases[i].wanted, &connections, NULL), 0);
        assert_int_equal(connections, cases[i].connections);
        assert_int_equal(open_files_tables(), cases[i].tables);
    }
}

/* Goal: no file is closed while fewer than the minimum are open. Method: each flush makes a file
 * with one key. The files do not overlap, so compaction only moves them. */
static void test_files_stay_open(void **state) {
    _cleanup_(buf_done) struct buf out = {.max = 4096};
    uint8_t key[8];
    const struct kv_op op = {.key = slice_of(key, sizeof(key)), .value = slice_of("x", 1)};
    struct kv *kv = NULL;
    char dir[64];

    (void) state;
    set_limit(1024);
    os_test_dir(dir);
    assert_int_equal(kv_rocks_open(dir, &kv, NULL), 0);
    for (uint32_t i = 0; i < FILES; i++) {
        put_be64(key, i);
        assert_int_equal(kv->ops->write(kv, &op, 1), 0);
        assert_int_equal(kv->ops->flush(kv), 0);
    }
    kv->ops->close(kv);
    assert_int_equal(kv_rocks_open(dir, &kv, NULL), 0);
    for (uint32_t i = 0; i < FILES; i++) {
        put_be64(key, i);
        assert_int_equal(kv->ops->get(kv, op.key, &out), 0);
    }
    assert_int_equal(count_open_tables(), FILES);
    kv->ops->close(kv);
    os_test_rmdir(dir);
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_limit),
                                       cmocka_unit_test(test_files_stay_open)};

    return cmocka_run_group_tests_name("kv_rocks_files", tests, NULL, NULL);
}
