/* Goal: a job can use no more than its limits, nothing of it is left in its control group, and a
 * host that cannot hold a limit says so instead of running the job without it. Method: a fake node
 * and a real worker as in test_worker_jobs.c, in a group made for the test. Which limits can be
 * tried depends on what this machine gives to groups of version 2; what is skipped is said. */
#include "unit/worker/worker_node.h"

#include "platform/process/cgroup.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>
#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define COMPLETED CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_COMPLETED
#define FAILED CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_FAILED
#define BY_START CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_START
#define BY_MEMORY CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_OUT_OF_MEMORY

/* A group of this test's own, below the first that can be written; skips the test without one. */
static void make_base(char base[100]) {
    static const char *const mounts[] = {"/sys/fs/cgroup", "/sys/fs/cgroup/unified"};

    for (size_t i = 0; i < ARRAY_LEN(mounts); i++) {
        char probe[64];

        (void) snprintf(probe, sizeof(probe), "%s/cgroup.controllers", mounts[i]);
        (void) snprintf(base, 100, "%s/chronos-test-%d", mounts[i], (int) getpid());
        if (access(probe, F_OK) == 0 && mkdir(base, 0755) == 0)
            return;
    }
    print_message("SKIPPED: no control group of version 2 can be made here\n");
    skip();
}

static bool gives(const char *base, const char *controller) {
    char list[256];

    assert_int_equal(cgroup_read(base, "cgroup.controllers", list, sizeof(list)), 0);
    return strstr(list, controller);
}

static size_t count_groups(const char *base) {
    DIR *d = opendir(base);
    const struct dirent *e;
    size_t n = 0;

    assert_non_null(d);
    while ((e = readdir(d)) != NULL)
        n += e->d_type == DT_DIR && e->d_name[0] != '.';
    (void) closedir(d);
    return n;
}

static void expect_refused(struct node *n, const char *job, Chronos__V1__JobSpec *spec,
                           const char *why) {
    struct node_report *r;

    node_assign(n, job, 1, 7, spec);
    r = node_wait_report(n, job);
    assert_int_equal(r->outcome, FAILED);
    assert_int_equal(r->reason, BY_START);
    if (!strstr(r->message, why))
        fail_msg("%s", r->message);
}

/* Goal: where no groups can be made a job with a limit does not start, and the reason names the
 * limit and the cure; one whose limits are optional does. Method: a directory that is no group. */
static void test_no_groups(void **state) {
    const char *const more[] = {"--cgroup", "/tmp", NULL};
    Chronos__V1__JobSpec spec;
    struct worker_process p;
    struct node n;

    (void) state;
    node_begin(&n, &p, more);
    node_spec_shell(&spec, "echo ran");
    spec.memory_bytes = 64 << 20;
    expect_refused(&n, "j1", &spec,
                   "memory limit: worker.cgroup /tmp of this worker is not a cgroup");
    spec.memory_bytes = 0;
    spec.cpu_milli = 500;
    expect_refused(&n, "j2", &spec, "CPU limit: ");
    spec.cpu_milli = 0;
    spec.tasks = 5;
    expect_refused(&n, "j3", &spec, "task limit: ");
    spec.limits_optional = true;
    node_assign(&n, "j4", 1, 7, &spec);
    assert_string_equal(node_wait_report(&n, "j4")->tail, "ran\n");
    node_finish(&n, &p);
}

static void run_fenced(struct node *n, const char *job, const char *line) {
    Chronos__V1__JobSpec spec;

    node_spec_shell(&spec, line);
    spec.tasks = 20;
    spec.limits_optional = true;
    node_assign(n, job, 1, 7, &spec);
}

/* Goal: a job that has a group is in it with all that it starts, and when it has ended nothing of
 * it lives and the group is gone; also when its keeper was killed. Method: a daemon that hides in a
 * session of its own with an empty environment. */
static void test_fence(void **state) {
    char base[100], line[500], needle[40];
    const char *const more[] = {"--cgroup", base, NULL};
    struct worker_process p;
    struct node_report *r;
    struct node n;

    (void) state;
    make_base(base);
    node_begin(&n, &p, more);
    (void) snprintf(needle, sizeof(needle), "fence-%d", (int) getpid());
    (void) snprintf(line, sizeof(line),
                    "env -i setsid sh -c 'while :; do /bin/sleep 0.05; done' %s </dev/null "
                    ">/dev/null 2>&1 & grep -c chronos-test /proc/self/cgroup",
                    needle);
    run_fenced(&n, "j1", line);
    r = node_wait_report(&n, "j1");
    assert_int_equal(r->outcome, COMPLETED);
    assert_string_equal(r->tail, "1\n");
    assert_int_equal(worker_count_processes(needle), 0);
    assert_int_equal(count_groups(base), 0);
    (void) stpcpy(line + strlen(line), "; kill -9 $PPID; /bin/sleep 1000");
    run_fenced(&n, "j2", line);
    (void) node_wait_report(&n, "j2");
    assert_int_equal(worker_count_processes(needle), 0);
    assert_int_equal(count_groups(base), 0);
    node_finish(&n, &p);
    assert_int_equal(rmdir(base), 0);
}

static void try_memory(struct node *n, const char *base) {
    Chronos__V1__JobSpec spec;
    struct node_report *r;

    node_spec_shell(&spec, "head -c 300000000 /dev/zero | tail -c 299999999 | wc -c");
    spec.memory_bytes = 32 << 20;
    if (!gives(base, "memory")) {
        print_message("SKIPPED: this machine has no memory limit for groups of version 2\n");
        expect_refused(n, "j1", &spec, "memory limit: the cgroup controller");
        return;
    }
    node_assign(n, "j1", 1, 7, &spec);
    r = node_wait_report(n, "j1");
    assert_int_equal(r->reason, BY_MEMORY);
    assert_string_equal(r->message, "exceeded its memory limit of 32MiB (--memory)");
    node_spec_shell(&spec, "echo $((1 + 1))");
    spec.memory_bytes = 32 << 20;
    node_assign(n, "j2", 1, 7, &spec);
    assert_string_equal(node_wait_report(n, "j2")->tail, "2\n");
}

static void try_cpu(struct node *n, const char *base) {
    Chronos__V1__JobSpec spec;

    node_spec_shell(&spec, "cat /sys/fs/cgroup$(sed -n 's/^0:://p' /proc/self/cgroup)/cpu.max");
    spec.cpu_milli = 250;
    if (!gives(base, "cpu")) {
        print_message("SKIPPED: this machine has no processor limit for groups of version 2\n");
        expect_refused(n, "j3", &spec, "CPU limit: the cgroup controller");
        return;
    }
    node_assign(n, "j3", 1, 7, &spec);
    assert_string_equal(node_wait_report(n, "j3")->tail, "25000 100000\n");
}

static void try_tasks(struct node *n, const char *base) {
    Chronos__V1__JobSpec spec;
    struct node_report *r;

    node_spec_shell(&spec, "for i in 1 2 3 4 5 6 7 8; do sleep 10 & done; echo all");
    spec.tasks = 4;
    if (!gives(base, "pids")) {
        print_message("SKIPPED: this machine has no limit of tasks for groups of version 2\n");
        expect_refused(n, "j4", &spec, "task limit: the cgroup controller");
        return;
    }
    node_assign(n, "j4", 1, 7, &spec);
    r = node_wait_report(n, "j4");
    assert_int_equal(r->outcome, FAILED);
    assert_non_null(strstr(r->tail, "annot fork"));
}

/* Goal: each limit holds, and reaching that of memory is a reason of its own; a controller that the
 * machine does not give is a refusal. */
static void test_limits(void **state) {
    char base[100];
    const char *const more[] = {"--cgroup", base, NULL};
    struct worker_process p;
    struct node n;

    (void) state;
    make_base(base);
    node_begin(&n, &p, more);
    try_memory(&n, base);
    try_cpu(&n, base);
    try_tasks(&n, base);
    assert_int_equal(count_groups(base), 0);
    node_finish(&n, &p);
    assert_int_equal(rmdir(base), 0);
}

static void make_file(const char *dir, const char *name, const char *text) {
    char path[100];
    FILE *f;

    (void) snprintf(path, sizeof(path), "%s/%s", dir, name);
    f = fopen(path, "we");
    assert_non_null(f);
    assert_true(fputs(text, f) >= 0);
    assert_int_equal(fclose(f), 0);
}

static void remove_file(const char *dir, const char *name) {
    char path[100];

    (void) snprintf(path, sizeof(path), "%s/%s", dir, name);
    assert_int_equal(unlink(path), 0);
}

/* Goal: what is written to a group is what was asked for. Method: a directory with files of the
 * same names, as no machine is sure to give every controller. */
static void test_values(void **state) {
    const struct cgroup_limits all = {.memory_bytes = 1 << 20, .cpu_milli = 1500, .tasks = 7};
    static const char *const files[][2] = {{"memory.max", "1048576"},
                                           {"memory.swap.max", "0"},
                                           {"memory.oom.group", "1"},
                                           {"cpu.max", "150000 100000"},
                                           {"pids.max", "7"}};
    char dir[] = "/tmp/chronos-cgroup-XXXXXX", text[100];
    struct errtext e;

    (void) state;
    assert_non_null(mkdtemp(dir));
    assert_true(cgroup_make(dir, &all, &e) < 0);
    assert_non_null(strstr(e.s, "memory limit: this host's cgroups do not support it"));
    assert_int_equal(mkdir(dir, 0700), 0); /* a group that could not be set up is taken back */
    for (size_t i = 0; i < ARRAY_LEN(files); i++)
        make_file(dir, files[i][0], "");
    assert_int_equal(cgroup_make(dir, &all, &e), 0);
    for (size_t i = 0; i < ARRAY_LEN(files); i++) {
        assert_int_equal(cgroup_read(dir, files[i][0], text, sizeof(text)), 0);
        assert_string_equal(text, files[i][1]);
        remove_file(dir, files[i][0]);
    }
    make_file(dir, "memory.events", "low 0\noom 3\noom_kill 0\n");
    assert_false(cgroup_ran_out_of_memory(dir));
    make_file(dir, "memory.events", "low 0\noom 3\noom_kill 2\n");
    assert_true(cgroup_ran_out_of_memory(dir));
    make_file(dir, "cgroup.events", "populated 1\nfrozen 0\n");
    assert_false(cgroup_is_empty(dir));
    remove_file(dir, "memory.events");
    remove_file(dir, "cgroup.events");
    assert_int_equal(cgroup_remove(dir), 0);
    assert_int_equal(cgroup_remove(dir), 0);
    assert_true(cgroup_is_empty(dir));
}

int main(int argc, char **argv) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_values),
        cmocka_unit_test(test_no_groups),
        cmocka_unit_test(test_fence),
        cmocka_unit_test(test_limits),
    };

    return worker_tests_main(argc, argv, tests, ARRAY_LEN(tests));
}
