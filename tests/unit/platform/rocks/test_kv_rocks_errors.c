/* What a failed write leaves of the state store, error by error.
 *
 * Method: RocksDB's calls of write(2) come to the one below, because a program's own functions are
 * found before the C library's; it fails those that go to table files, or to any file of a store.
 */
#include "unit/platform/os_test.h"

#include "base/err.h"
#include "platform/rocks/kv_rocks.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdatomic.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>

#define HEALS_S 60
#define STORE_WRITES_MAX 40 /* more than use_store() makes */
#define MET_FULL_DISK 3
#define QUOTA_NEARLY_FULL (8L * 1024 * 1024)

static atomic_int table_error; /* of each write to a table file; 0 = none */
static atomic_long quota_left; /* what may be taken at once */
static atomic_int failed;      /* writes that did */

static atomic_long writes_left = LONG_MAX; /* to any file of a store, before the disk is full */

static bool path_contains(int fd, const char *part) {
    char link[32], path[256];
    ssize_t n;

    (void) snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    n = readlink(link, path, sizeof(path));
    return n > 0 && memmem(path, (size_t) n, part, strlen(part));
}

ssize_t write(int fd, const void *buf, size_t n) {
    int error = path_contains(fd, ".sst") ? atomic_load(&table_error) : 0;

    if (path_contains(fd, "/00000") && atomic_fetch_sub(&writes_left, 1) <= 0)
        error = ENOSPC;
    if (error != 0) {
        atomic_fetch_add(&failed, 1);
        errno = error;
        return -1;
    }
    return syscall(SYS_write, fd, buf, n);
}

int fallocate(int fd, int mode, off_t offset, off_t len) {
    if (len > atomic_load(&quota_left)) {
        errno = EDQUOT;
        return -1;
    }
    return (int) syscall(SYS_fallocate, fd, mode, offset, len);
}

static int put(struct kv *kv, const char *key) {
    struct kv_op op = {.key = slice_of(key, strlen(key)), .value = slice_of("v", 1)};

    return kv->ops->write(kv, &op, 1);
}

/* What a flush says that meets @error, with one record to write. */
static struct kv *failed_store(const char *dir, int error, int *ret_rc) {
    struct kv *kv = NULL;

    assert_int_equal(kv_rocks_open(dir, &kv, NULL), 0);
    assert_int_equal(put(kv, "before"), 0);
    assert_int_equal(kv->ops->flush(kv), 0);
    assert_int_equal(put(kv, "a"), 0);
    atomic_store(&failed, 0);
    atomic_store(&table_error, error);
    if (error == EDQUOT)
        atomic_store(&quota_left, QUOTA_NEARLY_FULL);
    *ret_rc = kv->ops->flush(kv);
    assert_true(atomic_load(&failed) > 0);
    return kv;
}

static void reopens(struct kv *kv, const char *dir) {
    struct buf out;

    kv->ops->close(kv);
    assert_int_equal(kv_rocks_open(dir, &kv, NULL), 0);
    buf_init(&out, 64);
    assert_int_equal(kv->ops->get(kv, slice_of("before", 6), &out), 0);
    buf_done(&out);
    assert_int_equal(put(kv, "b"), 0);
    assert_int_equal(kv->ops->flush(kv), 0);
    kv->ops->close(kv);
}

/* Goal: a full file system is waited out: RocksDB writes again by itself once there is room. */
static void test_full_disk_heals(void **state) {
    time_t end = time(NULL) + HEALS_S;
    struct kv *kv;
    char dir[64];
    int rc = 0;

    (void) state;
    os_test_dir(dir);
    kv = failed_store(dir, ENOSPC, &rc);
    assert_int_equal(rc, -ENOSPC);
    atomic_store(&table_error, 0);
    while ((rc = kv->ops->flush(kv)) == -ENOSPC && time(NULL) < end)
        (void) usleep(10000);
    assert_int_equal(rc, 0);
    reopens(kv, dir);
    os_test_rmdir(dir);
}

/* Opens a store, flushes it and replaces it by a staged one. Stops at the first error. */
static int use_store(const char *dir, struct kv **ret) {
    struct kv_op op = {.key = slice_of("staged", 6), .value = slice_of("v", 1)};
    int r = kv_rocks_open(dir, ret, NULL);
    struct kv *kv = *ret;

    if (r == 0)
        r = put(kv, "a");
    if (r == 0)
        r = kv->ops->flush(kv);
    if (r == 0)
        r = kv->ops->stage_begin(kv);
    if (r == 0)
        r = kv->ops->stage_write(kv, &op, 1);
    if (r == 0)
        r = kv->ops->stage_commit(kv);
    return r == 0 ? kv->ops->stage_adopt(kv) : r;
}

/* The disk becomes full after @writes writes. Returns true if the store met the full disk. */
static bool survive_full_disk(const char *dir, long writes) {
    struct kv *kv = NULL;
    struct errtext error;
    time_t end;
    int r;

    atomic_store(&writes_left, writes);
    r = use_store(dir, &kv);
    ASSERT(r == 0 || r == -ENOSPC);
    for (int i = 0; kv && r == -ENOSPC && i < 3; i++) /* a node retries while the disk is full */
        r = kv->ops->flush(kv);
    ASSERT(r == 0 || r == -ENOSPC);
    atomic_store(&writes_left, LONG_MAX);
    if (!kv)
        ASSERT(kv_rocks_open(dir, &kv, NULL) == 0);
    end = time(NULL) + HEALS_S; /* Under emulation, opening all the stores can take this long. */
    while ((r = put(kv, "b")) == -ENOSPC && time(NULL) < end)
        (void) usleep(10000);
    while (r == 0 && (r = kv->ops->flush(kv)) == -ENOSPC && time(NULL) < end)
        r = usleep(10000);
    kv_rocks_last_error(kv, &error);
    if (r < 0)
        fprintf(stderr, "after %ld writes, error %d remains: %s\n", writes, r, error.s);
    ASSERT(r == 0);
    kv->ops->close(kv);
    return atomic_load(&failed) > 0;
}

/* Goal: the disk may become full at any write, to any of RocksDB's files. The process survives,
 * and the store accepts writes again when there is free space. Method: one child process for each
 * write, all at once, because RocksDB checks for free space only every five seconds. This test
 * must run first: RocksDB's threads do not survive fork(). */
static void test_full_at_every_write(void **state) {
    pid_t children[STORE_WRITES_MAX];
    char dirs[STORE_WRITES_MAX][64];
    int status[STORE_WRITES_MAX];

    (void) state;
    for (long n = 0; n < STORE_WRITES_MAX; n++) {
        os_test_dir(dirs[n]);
        children[n] = fork();
        assert_true(children[n] >= 0);
        if (children[n] == 0)
            _exit(survive_full_disk(dirs[n], n) ? MET_FULL_DISK : 0);
    }
    for (size_t n = 0; n < STORE_WRITES_MAX; n++) {
        assert_int_equal(waitpid(children[n], &status[n], 0), children[n]);
        os_test_rmdir(dirs[n]);
    }
    for (size_t n = 0; n < STORE_WRITES_MAX; n++) {
        if (status[n] != 0 && status[n] != W_EXITCODE(MET_FULL_DISK, 0))
            fail_msg("disk full after %zu writes: wait status %#x", n, (unsigned) status[n]);
    }
    assert_int_not_equal(status[0], 0);
    assert_int_equal(status[STORE_WRITES_MAX - 1], 0); /* so every write was covered */
}

/* Goal: nothing is written into a quota that is full, so it is waited out as well. */
static void test_full_quota_heals(void **state) {
    struct kv *kv = NULL;
    char dir[64];

    (void) state;
    os_test_dir(dir);
    assert_int_equal(kv_rocks_open(dir, &kv, NULL), 0);
    assert_int_equal(put(kv, "before"), 0);
    atomic_store(&quota_left, 0);
    atomic_store(&failed, 0);
    atomic_store(&table_error, EDQUOT);
    assert_int_equal(kv->ops->flush(kv), -EDQUOT);
    assert_int_equal(put(kv, "a"), 0);
    assert_int_equal(kv->ops->flush(kv), -EDQUOT);
    assert_int_equal(atomic_load(&failed), 0);
    atomic_store(&table_error, 0);
    atomic_store(&quota_left, LONG_MAX);
    assert_int_equal(kv->ops->flush(kv), 0);
    reopens(kv, dir);
    os_test_rmdir(dir);
}

/* Goal: a store that met the end of the quota in the middle of a write stays stopped. While it is
 * full that is "no space", which a node lives with; once there is room it is an error that ends the
 * node, with words, because only a store that is opened anew writes again. */
static void test_full_quota_ends(void **state) {
    time_t end = time(NULL) + HEALS_S;
    struct errtext said;
    struct kv *kv;
    char dir[64];
    int rc = 0;

    (void) state;
    os_test_dir(dir);
    kv = failed_store(dir, EDQUOT, &rc);
    assert_int_equal(rc, -EDQUOT);
    assert_int_equal(put(kv, "b"), -EDQUOT);
    assert_int_equal(kv->ops->flush(kv), -EDQUOT);
    atomic_store(&table_error, 0);
    atomic_store(&quota_left, LONG_MAX);
    while ((rc = kv->ops->flush(kv)) == -EDQUOT && time(NULL) < end)
        (void) usleep(10000); /* it looks for room once a second */
    assert_int_equal(rc, -EIO);
    kv_rocks_last_error(kv, &said);
    assert_non_null(strstr(said.s, "quota"));
    assert_non_null(strstr(said.s, "is restarted"));
    reopens(kv, dir);
    os_test_rmdir(dir);
}

/* Goal: no store is opened into a full quota, of which RocksDB would die; the words name it. */
static void test_open_into_quota(void **state) {
    struct errtext why;
    struct kv *kv = NULL;
    char dir[64];

    (void) state;
    os_test_dir(dir);
    atomic_store(&quota_left, 0);
    assert_int_equal(kv_rocks_open(dir, &kv, &why), -EDQUOT);
    atomic_store(&quota_left, LONG_MAX);
    assert_non_null(strstr(why.s, "quota"));
    os_test_rmdir(dir);
}

/* Goal: every other error is one that ends the node at once, and the next start goes on. */
static void test_others_end(void **state) {
    static const int errors[] = {EIO, EFBIG, EROFS};

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(errors); i++) {
        struct kv *kv;
        char dir[64];
        int rc = 0;

        os_test_dir(dir);
        kv = failed_store(dir, errors[i], &rc);
        assert_int_equal(rc, -EIO);
        atomic_store(&table_error, 0);
        assert_int_equal(put(kv, "b"), -EIO);
        assert_int_equal(kv->ops->flush(kv), -EIO);
        reopens(kv, dir);
        os_test_rmdir(dir);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_full_at_every_write), cmocka_unit_test(test_full_disk_heals),
        cmocka_unit_test(test_full_quota_heals),    cmocka_unit_test(test_full_quota_ends),
        cmocka_unit_test(test_open_into_quota),     cmocka_unit_test(test_others_end),
    };

    atomic_store(&quota_left, LONG_MAX);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
