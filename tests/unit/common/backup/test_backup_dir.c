/* Backups that a cluster writes by itself: when they are due, what they are called, what goes. */
#include "common/backup/backup_dir.h"
#include "common/backup/backup_times.h"

#include <setjmp.h>
#include <stdarg.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <cmocka.h>

#define ID "00112233445566778899aabbccddeeff"
#define OTHER_ID "ffeeddccbbaa99887766554433221100"
#define NOON 1797595200 /* 2026-12-18 12:00:00 UTC */
#define HOUR 3600

/* ---- times ---- */

static struct backup_times times(const char *text) {
    struct backup_times t;
    struct errtext why = {""};

    if (backup_times_init(&t, text, &why) != 0)
        fail_msg("%s: %s", text, why.s);
    return t;
}

/* Goal: one backup is due once an instant has passed since the newest, however many have; a newest
 * one from the future does not silence the schedule. */
static void test_due(void **state) {
    struct backup_times t = times("@every 6h");

    (void) state;
    assert_false(backup_times_due(&t, NOON, NOON));
    assert_false(backup_times_due(&t, NOON, NOON + 6 * HOUR - 1));
    assert_true(backup_times_due(&t, NOON, NOON + 6 * HOUR));
    assert_true(backup_times_due(&t, NOON, NOON + 400 * 24 * HOUR));
    assert_true(backup_times_due(&t, NOON + 72 * HOUR, NOON));
    assert_false(backup_times_due(&t, NOON + 30, NOON)); /* clocks differ a little */
    backup_times_done(&t);
}

/* Goal: the age is an alarm at twice the interval, and a weekend without backups is none. */
static void test_overdue(void **state) {
    struct backup_times t = times("@every 6h");

    (void) state;
    assert_int_equal(backup_times_overdue(&t, NOON), NOON + 12 * HOUR);
    assert_int_equal(backup_times_overdue(&t, NOON + HOUR), NOON + 13 * HOUR);
    backup_times_done(&t);
    t = times("0 12 * * mon-fri"); /* NOON is a Friday's */
    assert_int_equal(backup_times_overdue(&t, NOON), NOON + 4 * 24 * HOUR);
    backup_times_done(&t);
}

static void test_schedules_refused(void **state) {
    static const char *const texts[] = {"", "6h", "0 25 * * *", "@manual",
                                        "@at 2027-01-01T00:00:00Z"};

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        struct backup_times t;
        struct errtext why = {""};

        assert_int_equal(backup_times_init(&t, texts[i], &why), ERR_CONFIG);
        assert_true(why.s[0] != '\0');
    }
}

/* ---- names ---- */

static struct backup_name name_of(uint64_t number, const char *id) {
    struct backup_name n = {.cluster = "prod-1", .at_s = NOON, .node_id = 2, .number = number};

    (void) snprintf(n.id, sizeof(n.id), "%s", id);
    return n;
}

static void test_names(void **state) {
    static const char *const others[] = {
        "",
        "a.backup",
        "prod-1-20261218T120000Z-node2-17-" ID,
        "prod-1-20261218T120000Z-node2-17-" ID ".backup.partial",
        "prod-1-20261218T120000Z-node2-017-" ID ".backup",
        "prod-1-20261218T250000Z-node2-17-" ID ".backup",
        "prod-1-20261218T120000Z-node-17-" ID ".backup",
        "20261218T120000Z-node2-17-" ID ".backup",
    };
    struct backup_name n = name_of(17, ID), back;
    char text[BACKUP_NAME_BYTES];

    (void) state;
    backup_name_print(&n, text);
    assert_string_equal(text, "prod-1-20261218T120000Z-node2-17-" ID ".backup");
    assert_true(backup_name_parse(text, &back));
    assert_string_equal(back.cluster, "prod-1");
    assert_string_equal(back.id, ID);
    assert_int_equal(back.at_s, NOON);
    assert_int_equal(back.node_id, 2);
    assert_int_equal(back.number, 17);
    for (size_t i = 0; i < ARRAY_LEN(others); i++)
        assert_false(backup_name_parse(others[i], &back));
}

/* ---- rotation ---- */

static void make(const char *dir, const char *name) {
    char path[1024];
    int fd;

    (void) snprintf(path, sizeof(path), "%s/%s", dir, name);
    fd = open(path, O_CREAT | O_EXCL | O_WRONLY | O_CLOEXEC, 0600);
    assert_true(fd >= 0);
    assert_int_equal(close(fd), 0);
}

static void make_backup(const char *dir, struct backup_name n, const char *suffix) {
    char text[BACKUP_NAME_BYTES], whole[BACKUP_NAME_BYTES + 16];

    backup_name_print(&n, text);
    (void) snprintf(whole, sizeof(whole), "%s%s", text, suffix);
    make(dir, whole);
}

static unsigned count(const char *dir) {
    DIR *d = opendir(dir);
    unsigned n = 0;

    assert_non_null(d);
    while (readdir(d))
        n++;
    assert_int_equal(closedir(d), 0);
    return n - 2;
}

/* Goal: what goes is decided by number, not by time; what is not this cluster's stays. */
static void test_rotation(void **state) {
    char dir[] = "/tmp/chronos-backup-dir-XXXXXX", path[1024];
    struct backup_name newest = name_of(9, ID), n;
    uint64_t bytes = 1;

    (void) state;
    assert_non_null(mkdtemp(dir));
    assert_int_equal(backup_dir_newest(dir, ID, &n, &bytes), 1);
    for (uint64_t i = 1; i <= 9; i++) {
        n = name_of(i, ID);
        n.at_s += i == 3 ? 1000 * 24 * HOUR : (int64_t) i; /* by a clock that was ahead */
        n.node_id = 1 + i % 3;
        make_backup(dir, n, "");
    }
    make_backup(dir, name_of(1, OTHER_ID), "");
    make(dir, "mine.backup");
    make_backup(dir, name_of(8, ID), ".partial"); /* left by a crash of this node */
    n = name_of(10, ID);
    n.node_id = 3;
    make_backup(dir, n, ".partial"); /* another node is writing it */
    assert_int_equal(backup_dir_newest(dir, ID, &n, &bytes), 0);
    assert_int_equal(n.number, 9);
    assert_int_equal(bytes, 0);

    assert_int_equal(backup_dir_rotate(dir, &newest, 20), 0);
    assert_int_equal(count(dir), 12);
    assert_int_equal(backup_dir_rotate(dir, &newest, 4), 5);
    assert_int_equal(count(dir), 7);
    assert_int_equal(backup_dir_rotate(dir, &newest, 1), 3);
    assert_int_equal(backup_dir_rotate(dir, &newest, 1), 0);
    assert_int_equal(backup_dir_newest(dir, ID, &n, &bytes), 0);
    assert_int_equal(n.number, 9);
    assert_int_equal(backup_dir_newest(dir, OTHER_ID, &n, &bytes), 0);
    backup_dir_clean(dir, ID, 3);
    assert_int_equal(count(dir), 3); /* the newest, the other cluster's, somebody's own */
    (void) snprintf(path, sizeof(path), "rm -r %s", dir);
    assert_int_equal(system(path), 0);
}

/* Goal: an unfinished file that is not whole never gets a backup's name. */
static void test_publish_refuses(void **state) {
    char dir[] = "/tmp/chronos-backup-dir-XXXXXX";
    struct backup_name n = name_of(1, ID), found;
    struct errtext why = {""};
    uint64_t bytes;

    (void) state;
    assert_non_null(mkdtemp(dir));
    assert_int_equal(backup_dir_publish(dir, &n, &why), -ENOENT);
    make_backup(dir, n, ".partial");
    assert_int_equal(backup_dir_publish(dir, &n, &why), ERR_CORRUPT);
    assert_true(why.s[0] != '\0');
    assert_int_equal(backup_dir_newest(dir, ID, &found, &bytes), 1);
    backup_dir_clean(dir, ID, n.node_id);
    assert_int_equal(rmdir(dir), 0);
}

/* Goal: a directory that cannot do is refused with what would be right. */
static void test_directories(void **state) {
    char dir[] = "/tmp/chronos-backup-dir-XXXXXX", data[1024], inside[1100], beside[1100];
    struct errtext why = {""};

    (void) state;
    assert_non_null(mkdtemp(dir));
    (void) snprintf(data, sizeof(data), "%s/data", dir);
    (void) snprintf(inside, sizeof(inside), "%s/backups", data);
    (void) snprintf(beside, sizeof(beside), "%s/data-backups", dir);
    assert_int_equal(mkdir(data, 0700), 0);
    assert_int_equal(mkdir(inside, 0700), 0);
    assert_int_equal(backup_dir_check(beside, data, &why), ERR_CONFIG);
    assert_non_null(strstr(why.s, "create the directory"));
    assert_int_equal(mkdir(beside, 0700), 0);
    assert_int_equal(backup_dir_check(beside, data, &why), 0);
    assert_int_equal(backup_dir_check(inside, data, &why), ERR_CONFIG);
    assert_non_null(strstr(why.s, "inside node.data_dir"));
    assert_int_equal(backup_dir_check(data, data, &why), ERR_CONFIG);
    assert_int_equal(rmdir(inside), 0);
    assert_int_equal(rmdir(data), 0);
    assert_int_equal(rmdir(beside), 0);
    assert_int_equal(rmdir(dir), 0);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_due),
        cmocka_unit_test(test_overdue),
        cmocka_unit_test(test_schedules_refused),
        cmocka_unit_test(test_names),
        cmocka_unit_test(test_rotation),
        cmocka_unit_test(test_publish_refuses),
        cmocka_unit_test(test_directories),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
