/* The file of refused calls: whoever is refused can neither fill the disk, nor write a line of his
 * own, nor have others forgotten by coming often. Method: the real directory, a clock that stands
 * unless it is moved, and slow work that is done at once or when the test says so. */
#include "server/api/access/refused.h"
#include "platform/os/disk_posix.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

struct place {
    char dir[64];
    struct disk_posix *lock;
    struct env env;
    struct mono now;
    struct disk_job *held; /* with `hold`: the job that the other thread is at */
    bool hold;
    struct refused *r;
};

static struct mono read_clock(void *ctx) {
    return ((struct place *) ctx)->now;
}

static void submit(void *ctx, struct disk_job *job) {
    struct place *p = ctx;

    if (p->hold) {
        assert_null(p->held);
        p->held = job;
        return;
    }
    job->run(job);
    job->done(job);
}

static void begin(struct place *p) {
    struct errtext why;

    *p = (struct place){.dir = "/tmp/chronos-refused-XXXXXX", .now = {1}};
    assert_non_null(mkdtemp(p->dir));
    assert_int_equal(disk_posix_open(p->dir, &p->lock, &p->env.disk, &why), 0);
    p->env.clock = (struct env_clock){.mono = read_clock, .ctx = p};
    p->env.bulk_queue = (struct env_disk_queue){.submit = submit, .ctx = p};
    assert_int_equal(refused_new(&p->env, &p->r), 0);
}

static void done(struct place *p) {
    char command[128];

    p->r = refused_free(p->r);
    p->lock = disk_posix_close(p->lock);
    (void) snprintf(command, sizeof(command), "rm -r %s", p->dir);
    assert_int_equal(system(command), 0);
}

static void refuse(struct place *p, const char *name, const char *reason) {
    refused_add(p->r,
                &(struct refused_call){
                    .name = name, .address = "10.0.0.7:1", .method = "GetJob", .reason = reason},
                (struct wall){77});
}

static size_t count(struct slice text, const char *part) {
    char *copy = strndup((const char *) text.data, text.len);
    size_t n = 0;

    assert_non_null(copy);
    for (const char *at = copy; (at = strstr(at, part)); at++)
        n++;
    free(copy);
    return n;
}

static long size_of(const struct place *p, const char *name) {
    char path[128];
    struct stat st;

    (void) snprintf(path, sizeof(path), "%s/%s", p->dir, name);
    return stat(path, &st) == 0 ? (long) st.st_size : -1;
}

/* What a stranger says stays within its quotes; the next run of the node still has it. */
static void test_line(void **state) {
    static const char expected[] =
        "{\"at_ms\": 77, \"name\": \"a\\\"b?\\\\\", \"address\": \"10.0.0.7:1\", "
        "\"method\": \"GetJob\", \"reason\": \"no?\"}\n";
    struct slice text;
    struct place p;

    (void) state;
    begin(&p);
    refuse(&p, "a\"b\n\\", "no\x7f");
    for (int run = 0; run < 2; run++) {
        text = refused_lines(p.r);
        assert_int_equal(text.len, strlen(expected));
        assert_memory_equal(text.data, expected, text.len);
        p.r = refused_free(p.r);
        assert_int_equal(refused_new(&p.env, &p.r), 0);
    }
    assert_int_equal(size_of(&p, "refused.log"), strlen(expected));
    done(&p);
}

/* Of many at once some are only counted. */
static void test_rate(void **state) {
    struct place p;

    (void) state;
    begin(&p);
    for (int i = 0; i < 1000; i++)
        refuse(&p, "", "x");
    assert_int_equal(count(refused_lines(p.r), "GetJob"), 100);
    p.now = mono_add_ms(p.now, 1000);
    for (int i = 0; i < 1000; i++)
        refuse(&p, "", "x");
    assert_int_equal(count(refused_lines(p.r), "GetJob"), 110);
    assert_int_equal(count(refused_lines(p.r), "\"left_out\": 900}"), 1);
    done(&p);
}

/* Two files of 1 MiB and no more, however long it goes on; in memory a quarter of that. */
static void test_size(void **state) {
    struct place p;

    (void) state;
    begin(&p);
    for (int i = 0; i < 40000; i++) {
        p.now = mono_add_ms(p.now, 100);
        refuse(&p, "", "x");
    }
    assert_in_range(size_of(&p, "refused.log"), 1, 1 << 20);
    assert_in_range(size_of(&p, "refused.log.1"), (1 << 20) - 1024, 1 << 20);
    assert_in_range(refused_lines(p.r).len, 1 << 17, 1 << 18);
    assert_int_equal(refused_lines(p.r).data[0], '{');
    done(&p);
}

/* While a disk is stuck nobody waits for it, and what waits has a bound. */
static void test_stuck(void **state) {
    struct place p;

    (void) state;
    begin(&p);
    p.hold = true;
    for (int i = 0; i < 5000; i++) {
        p.now = mono_add_ms(p.now, 100);
        refuse(&p, "", "x");
    }
    assert_int_equal(size_of(&p, "refused.log"), -1);
    p.hold = false;
    p.held->run(p.held);
    p.held->done(p.held);
    assert_in_range(size_of(&p, "refused.log"), 1, (1 << 16) + 1024);
    done(&p);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_line),
        cmocka_unit_test(test_rate),
        cmocka_unit_test(test_size),
        cmocka_unit_test(test_stuck),
    };

    return cmocka_run_group_tests_name("api_refused", tests, NULL, NULL);
}
