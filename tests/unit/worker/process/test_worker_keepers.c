/* Goal: jobs outlive their worker, and nothing outlives its time. Method: as in test_worker_jobs.c;
 * workers, keepers and both are killed, stopped and started again. */
#include "unit/worker/worker_node.h"
#include "unit/platform/os_test.h"

#include "worker/keeper/wire.h"
#include "platform/os/files.h"
#include "platform/process/procstat.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#define COMPLETED CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_COMPLETED
#define FAILED CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_FAILED
#define RELEASED CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_RELEASED
#define CANCELLED CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_CANCELLED
#define BY_TIMEOUT CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_TIMEOUT

/* The next worker on the same directory, once the first one is gone. */
static void start_again(struct node *n, struct worker_process *p) {
    char dir[sizeof(p->dir)];

    memcpy(dir, p->dir, sizeof(dir));
    n->hellos = 0;
    n->call = NULL;
    worker_start(p, dir, &n->port, 1, NULL);
    node_wait_active(n);
}

static void kill_worker(struct worker_process *p) {
    assert_int_equal(kill(p->pid, SIGKILL), 0);
    (void) worker_wait(p);
}

static void touch(const char *path) {
    int fd = open(path, O_CREAT | O_WRONLY | O_CLOEXEC, 0600);

    assert_true(fd >= 0);
    (void) close(fd);
}

static bool file_is_there(void *arg) {
    struct stat st;

    return stat((const char *) arg, &st) == 0;
}

struct scene {
    struct node n;
    struct worker_process p;
    char needle[40], ready[100], go[100];
};

static void begin(struct scene *s, const char *const *more, uint32_t lease_ms) {
    static int number;

    memset(s, 0, sizeof(*s));
    node_start(&s->n, uv_default_loop());
    if (lease_ms > 0)
        s->n.lease_ms = lease_ms;
    worker_start(&s->p, NULL, &s->n.port, 1, more);
    node_wait_active(&s->n);
    (void) snprintf(s->needle, sizeof(s->needle), "kept-%d-%d", (int) getpid(), ++number);
    (void) snprintf(s->ready, sizeof(s->ready), "%s/ready", s->p.dir);
    (void) snprintf(s->go, sizeof(s->go), "%s/go", s->p.dir);
}

/* A job with a daemon in a session of its own. It prints a line before and one after it may go on.
 */
static void assign_waiting(struct scene *s, const char *job) {
    char line[600];

    (void) snprintf(
        line, sizeof(line),
        "echo one; (setsid sh -c 'while :; do sleep 0.05; done' %s &) ; echo > %s; until "
        "test -e %s; do sleep 0.02; done; echo two; exit 3 # %s",
        s->needle, s->ready, s->go, s->needle);
    node_assign_shell(&s->n, job, line);
    node_wait(s->n.loop, file_is_there, s->ready, "the job runs");
}

/* Goal: kill -9 of a worker interrupts no job. The next one names it, shows its output so far, and
 * reports how it ended; what had ended before is reported again. */
static void test_goes_on(void **state) {
    struct node_report *r;
    struct scene s;

    (void) state;
    begin(&s, NULL, 0);
    assert_true(s.n.others_gone); /* a directory without a past */
    s.n.ack_reports = false;
    node_assign_shell(&s.n, "j1", "echo kept");
    (void) node_wait_report(&s.n, "j1");
    assign_waiting(&s, "j2");
    kill_worker(&s.p);
    start_again(&s.n, &s.p);
    assert_string_equal(s.n.running, "j2/1 ");
    assert_string_equal(s.n.finished, "j1/1 ");
    assert_string_equal(s.n.gone, "");
    assert_false(s.n.others_gone);
    s.n.ack_reports = true;
    touch(s.go);
    r = node_wait_report(&s.n, "j2");
    assert_int_equal(r->outcome, FAILED);
    assert_int_equal(r->exit_code, 3);
    assert_string_equal(r->tail, "one\ntwo\n");
    assert_int_equal(worker_count_processes(s.needle), 0);
    assign_waiting(&s, "j2"); /* a node that lags behind: it does not run again */
    node_assign_shell(&s.n, "j3", "true");
    (void) node_wait_report(&s.n, "j3");
    assert_int_equal(worker_count_processes(s.needle), 0);
    node_finish(&s.n, &s.p);
}

/* Goal: a result and a time limit do not need a worker. Method: one job ends by itself, one by its
 * limit, while none is there. */
static void test_ends_alone(void **state) {
    Chronos__V1__JobSpec spec;
    struct node_report *r;
    struct scene s;
    char line[100];

    (void) state;
    begin(&s, NULL, 0);
    assign_waiting(&s, "j1");
    (void) snprintf(line, sizeof(line), "sleep 1000 # limited-%s", s.needle);
    node_spec_shell(&spec, line);
    spec.run_timeout_ms = 2000;
    node_assign(&s.n, "j2", 1, 7, &spec);
    (void) snprintf(line, sizeof(line), "limited-%s", s.needle);
    worker_wait_processes(line, 1);
    kill_worker(&s.p);
    touch(s.go);
    worker_wait_processes(s.needle, 0); /* its own name stands in the other's line, too */
    start_again(&s.n, &s.p);
    r = node_wait_report(&s.n, "j1");
    assert_int_equal(r->exit_code, 3);
    assert_string_equal(r->tail, "one\ntwo\n");
    r = node_wait_report(&s.n, "j2");
    assert_int_equal(r->outcome, FAILED);
    assert_int_equal(r->reason, BY_TIMEOUT);
    assert_non_null(strstr(r->message, "limit of 2s"));
    node_finish(&s.n, &s.p);
}

/* The keeper of an attempt has its key as its second argument. */
/* Searches only the children of the worker, because concurrent tests use the same job ids. */
static pid_t keeper_of(const char *job, const struct worker_process *p) {
    char command[200], text[32] = "";
    FILE *f;

    (void) snprintf(command, sizeof(command), "pgrep -P %d -f '^" KEEPER_NAME " %s-1-7$'",
                    (int) p->pid, job);
    f = popen(command, "r");
    assert_non_null(f);
    assert_non_null(fgets(text, sizeof(text), f));
    (void) pclose(f);
    return (pid_t) strtol(text, NULL, 10);
}

/* Goal: when the keeper is killed, nothing of the job goes on, and it is given back as begun. */
static void test_keeper_killed(void **state) {
    struct node_report *r;
    struct scene s;

    (void) state;
    begin(&s, NULL, 0);
    assign_waiting(&s, "keeperless");
    assert_int_equal(kill(keeper_of("keeperless", &s.p), SIGKILL), 0);
    r = node_wait_report(&s.n, "keeperless");
    assert_int_equal(r->outcome, RELEASED);
    assert_true(r->started);
    assert_int_equal(worker_count_processes(s.needle), 0);
    node_finish(&s.n, &s.p);
}

/* Goal: when worker and keeper are killed, the next worker ends what is left before it says hello,
 * and says that the attempt is gone until a node has heard it. */
static void test_both_killed(void **state) {
    struct scene s;
    pid_t keeper;

    (void) state;
    begin(&s, NULL, 0);
    assign_waiting(&s, "alone");
    keeper = keeper_of("alone", &s.p);
    assert_int_equal(kill(s.p.pid, SIGKILL), 0);
    assert_int_equal(kill(keeper, SIGKILL), 0);
    (void) worker_wait(&s.p);
    start_again(&s.n, &s.p);
    assert_int_equal(worker_count_processes(s.needle), 0);
    assert_string_equal(s.n.running, "");
    assert_string_equal(s.n.gone, "alone/1 ");
    assert_false(s.n.others_gone);
    rpc_call_finish(s.n.call, RPC_UNAVAILABLE, "going", NULL, 0);
    s.n.call = NULL;
    s.n.hellos = 0;
    node_wait_active(&s.n);
    assert_string_equal(s.n.gone, "");
    node_finish(&s.n, &s.p);
}

/* Goal: without contact to the cluster a job is dead before its time is over, whether its worker
 * lives, is stopped, or was killed for good; it is then given back. Method: a lease of 1.6 s and a
 * job that ignores SIGTERM. The bound is exact on an idle machine. */
static void test_silence(void **state) {
    (void) state;
    for (int how = 0; how < 3; how++) {
        struct node_report *r;
        uint64_t silent_ns;
        struct scene s;
        char line[300];

        begin(&s, NULL, 1600);
        (void) snprintf(line, sizeof(line),
                        "trap '' TERM; echo > %s; while :; do sleep 0.05; done # %s", s.ready,
                        s.needle);
        s.n.ack_heartbeats = false;
        silent_ns = uv_hrtime(); /* the cluster has heard of the worker before */
        node_assign_shell(&s.n, "j1", line);
        node_wait(s.n.loop, file_is_there, s.ready, "the job runs");
        if (how == 1)
            assert_int_equal(kill(s.p.pid, SIGSTOP), 0);
        if (how == 2)
            kill_worker(&s.p);
        worker_wait_processes(s.needle, 0);
        assert_true((uv_hrtime() - silent_ns) / NS_PER_MS < (uint64_t) os_test_scaled_ms(1600));
        s.n.ack_heartbeats = true;
        if (how == 1)
            assert_int_equal(kill(s.p.pid, SIGCONT), 0);
        if (how == 2)
            start_again(&s.n, &s.p);
        if (how == 2) { /* nobody waits for its result any more */
            assert_string_equal(s.n.running, "");
            assert_string_equal(s.n.gone, "j1/1 ");
        } else {
            r = node_wait_report(&s.n, "j1");
            assert_int_equal(r->outcome, RELEASED);
            assert_true(r->started);
        }
        node_finish(&s.n, &s.p);
    }
}

static bool is_over(void *arg) {
    return uv_hrtime() >= *(const uint64_t *) arg;
}

static bool came_back(void *arg) {
    const struct node *n = arg;

    return n->calls == 2 && n->hellos == 1;
}

/* Goal: nothing begins at a worker that the leader may have given up. Method: the node assigns a
 * job when the lease is over; the worker comes with a new hello, and begins it when it is assigned
 * once more. */
static void test_assigned_too_late(void **state) {
    struct worker_process p;
    struct node_report *r;
    uint64_t over_ns;
    struct node n;

    (void) state;
    node_start(&n, uv_default_loop());
    n.lease_ms = 400;
    n.heartbeat_ms = 60000;
    worker_start(&p, NULL, &n.port, 1, NULL);
    node_wait_active(&n);
    over_ns = uv_hrtime() + 400 * NS_PER_MS;
    node_wait(n.loop, is_over, &over_ns, "the lease is over");
    n.lease_ms = 15000;
    node_assign_shell(&n, "j1", "exit 7");
    node_wait(n.loop, came_back, &n, "a new hello");
    assert_string_equal(n.running, "");
    assert_string_equal(n.finished, "");
    assert_string_equal(n.gone, "");
    node_assign_shell(&n, "j1", "exit 7");
    r = node_wait_report(&n, "j1");
    assert_int_equal(r->exit_code, 7);
    assert_int_equal(r->seen, 1);
    node_finish(&n, &p);
}

/* Goal: with --keep-jobs a stopped worker leaves its jobs to the next one, and gives back nothing
 * that runs. */
static void test_keep_jobs(void **state) {
    static const char *const more[] = {"--keep-jobs", NULL};
    struct node_report *r;
    struct scene s;
    int status;

    (void) state;
    begin(&s, more, 0);
    assign_waiting(&s, "j1");
    assert_int_equal(kill(s.p.pid, SIGTERM), 0);
    status = worker_wait(&s.p);
    assert_true(WIFEXITED(status) && WEXITSTATUS(status) == 0);
    assert_null(node_report_of(&s.n, "j1"));
    assert_true(s.n.draining > 0);
    start_again(&s.n, &s.p);
    assert_string_equal(s.n.running, "j1/1 ");
    touch(s.go);
    r = node_wait_report(&s.n, "j1");
    assert_int_equal(r->exit_code, 3);
    node_finish(&s.n, &s.p);
}

static bool is_dead(void *arg) {
    struct procstat_ids ids;

    return procstat_read_ids(*(const pid_t *) arg, &ids) < 0 || ids.state == 'Z';
}

/* Goal: the result of a job that finished without a worker outlasts the lease. Method: the keeper
 * of a second job, which is stopped when the lease expires, shows that the time has passed. */
static void test_result_outlasts_lease(void **state) {
    struct scene s;
    char line[100];
    pid_t keeper;

    (void) state;
    begin(&s, NULL, 5000);
    assign_waiting(&s, "j1");
    (void) snprintf(line, sizeof(line), "sleep 1000 # endless-%s", s.needle);
    node_assign_shell(&s.n, "endless", line);
    worker_wait_processes(strstr(line, "endless-"), 1);
    keeper = keeper_of("endless", &s.p);
    kill_worker(&s.p);
    touch(s.go);
    node_wait(s.n.loop, is_dead, &keeper, "the lease has expired");
    start_again(&s.n, &s.p);
    assert_string_equal(s.n.gone, "endless/1 ");
    assert_int_equal(node_wait_report(&s.n, "j1")->exit_code, 3);
    node_finish(&s.n, &s.p);
}

/* Goal: a keeper whose socket was deleted gives up its result, and occupies no slot. */
static void test_socket_deleted(void **state) {
    struct scene s;
    char path[100];
    pid_t keeper;

    (void) state;
    begin(&s, NULL, 600000);
    assign_waiting(&s, "j1");
    keeper = keeper_of("j1", &s.p);
    kill_worker(&s.p);
    touch(s.go);
    (void) snprintf(path, sizeof(path), "%s/" KEEPER_SOCKETS "/j1-1-7", s.p.dir);
    node_wait(s.n.loop, file_is_there, path, "the keeper listens");
    assert_int_equal(unlink(path), 0);
    node_wait(s.n.loop, is_dead, &keeper, "the keeper exits");
    start_again(&s.n, &s.p);
    assert_string_equal(s.n.gone, "j1/1 ");
    node_finish(&s.n, &s.p);
}

static bool is_reaped(void *arg) {
    return kill(*(const pid_t *) arg, 0) < 0;
}

/* Goal: a keeper that holds a result reaps the processes that its job has left running. */
static void test_reaps_after_end(void **state) {
    char line[500], text[32] = "";
    Chronos__V1__JobSpec spec;
    struct scene s;
    pid_t child;

    (void) state;
    begin(&s, NULL, 600000);
    (void) snprintf(line, sizeof(line),
                    "(while kill -0 $$; do sleep 0.02; done; sleep 0.1) & echo $! >pid; mv pid %s; "
                    "until test -e %s; do sleep 0.02; done; exit 3",
                    s.ready, s.go);
    node_spec_shell(&spec, line);
    spec.leave_running = true;
    node_assign(&s.n, "j1", 1, 7, &spec);
    node_wait(s.n.loop, file_is_there, s.ready, "the job runs");
    assert_true(files_read_text(s.ready, text, sizeof(text)) > 0);
    child = (pid_t) strtol(text, NULL, 10);
    kill_worker(&s.p);
    touch(s.go);
    node_wait(s.n.loop, is_reaped, &child, "the child is reaped");
    start_again(&s.n, &s.p);
    assert_int_equal(node_wait_report(&s.n, "j1")->exit_code, 3);
    node_finish(&s.n, &s.p);
}

/* Goal: a keeper that has no worker exits on SIGTERM, whether its job has ended or still runs. */
static void test_terminated_alone(void **state) {
    (void) state;
    for (int has_ended = 0; has_ended <= 1; has_ended++) {
        char line[500], text[32] = "", *rest;
        struct scene s;
        pid_t keeper, job;

        begin(&s, NULL, 600000);
        (void) snprintf(line, sizeof(line),
                        "echo $PPID $$ >pids; mv pids %s; until test -e %s; do sleep 0.02; done",
                        s.ready, s.go);
        node_assign_shell(&s.n, "j1", line);
        node_wait(s.n.loop, file_is_there, s.ready, "the job runs");
        assert_true(files_read_text(s.ready, text, sizeof(text)) > 0);
        keeper = (pid_t) strtol(text, &rest, 10);
        job = (pid_t) strtol(rest, NULL, 10);
        assert_true(keeper > 1 && job > 1);
        kill_worker(&s.p);
        if (has_ended) {
            touch(s.go);
            node_wait(s.n.loop, is_dead, &job, "the job ends");
        }
        assert_int_equal(kill(keeper, SIGTERM), 0);
        node_wait(s.n.loop, is_dead, &keeper, "the keeper exits");
        start_again(&s.n, &s.p);
        assert_string_equal(s.n.gone, "j1/1 ");
        node_finish(&s.n, &s.p);
    }
}

/* It shows no attempt and waits; on a slow machine its time may be over already. */
static bool is_spare_or_dead(void *arg) {
    char path[40], line[sizeof(KEEPER_NAME) + KEEPER_KEY_ROOM + 1] = "";
    struct procstat_ids ids;
    int fd;

    (void) snprintf(path, sizeof(path), "/proc/%d/cmdline", (int) *(const pid_t *) arg);
    fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd >= 0) {
        (void) !read(fd, line, sizeof(line) - 1);
        (void) close(fd);
    }
    return is_dead(arg) || (strcmp(line + sizeof(KEEPER_NAME), "spare") == 0 &&
                            procstat_read_ids(*(const pid_t *) arg, &ids) == 0 && ids.state == 'S');
}

/* Run a job that leaves a file and a daemon, and finds no file. Returns its keeper. */
static pid_t leave_spare(struct scene *s, const char *job) {
    const struct node_report *r;
    char line[200], *rest = NULL;
    pid_t keeper;

    (void) snprintf(line, sizeof(line),
                    "echo $PPID; ls; touch left; (setsid sh -c 'sleep 1000; :' %s &)", s->needle);
    node_assign_shell(&s->n, job, line);
    r = node_wait_report(&s->n, job);
    assert_int_equal(r->outcome, COMPLETED);
    keeper = (pid_t) strtol(r->tail, &rest, 10);
    assert_true(keeper > 1);
    assert_string_equal(rest, "\n");
    assert_int_equal(worker_count_processes(s->needle), 0);
    node_wait(s->n.loop, is_spare_or_dead, &keeper, "the keeper is a spare");
    return keeper;
}

/* Goal: a keeper holds one attempt after the other, and nothing of one reaches the next. A spare
 * that gets a signal costs no attempt, and one without work goes. */
static void test_spares(void **state) {
    pid_t keeper = 0;
    int again = 0;
    struct scene s;

    (void) state;
    begin(&s, NULL, 0);
    for (int i = 0; i < 10; i++) {
        pid_t before = keeper;
        char job[16];

        (void) snprintf(job, sizeof(job), "s%d", i);
        keeper = leave_spare(&s, job);
        again += keeper == before;
    }
    assert_true(again > 0);
    (void) kill(keeper, SIGTERM);
    keeper = leave_spare(&s, "signalled");
    (void) kill(keeper, SIGKILL);
    node_wait(s.n.loop, is_dead, &keeper, "the spare is killed");
    keeper = leave_spare(&s, "after");
    node_wait(s.n.loop, is_dead, &keeper, "the spare goes");
    node_finish(&s.n, &s.p);
}

/* The worker is killed while a stopped spare has not read the plan of the job "unread". */
static pid_t leave_unread_plan(struct scene *s) {
    pid_t keeper = leave_spare(s, "first");
    char line[200];

    (void) kill(keeper, SIGSTOP);
    (void) snprintf(line, sizeof(line), "until test -e %s; do sleep 0.02; done; exit 3", s->go);
    node_assign_shell(&s->n, "unread", line);
    node_assign_shell(&s->n, "behind", "true");
    (void) node_wait_report(&s->n, "behind");
    kill_worker(&s->p);
    return keeper;
}

/* Goal: a plan that was sent is run although its worker has died, and the next worker has the job.
 */
static void test_unread_plan_runs(void **state) {
    struct scene s;

    (void) state;
    begin(&s, NULL, 0);
    (void) kill(leave_unread_plan(&s), SIGCONT);
    start_again(&s.n, &s.p);
    assert_string_equal(s.n.running, "unread/1 ");
    touch(s.go);
    assert_int_equal(node_wait_report(&s.n, "unread")->exit_code, 3);
    node_finish(&s.n, &s.p);
}

/* Goal: a spare that stays stopped cannot begin an attempt which the next worker has called gone.
 */
static void test_unread_plan_is_ended(void **state) {
    struct scene s;
    pid_t keeper;

    (void) state;
    begin(&s, NULL, 0);
    keeper = leave_unread_plan(&s);
    start_again(&s.n, &s.p);
    node_wait(s.n.loop, is_dead, &keeper, "the spare is killed");
    touch(s.go); /* on a slow machine the spare's time was over, and a new keeper has the job */
    assert_string_equal(s.n.running[0] ? s.n.running : s.n.gone, "unread/1 ");
    node_finish(&s.n, &s.p);
}

/* Programs that hide from whoever wants to end them: %s is the file that says they run, and their
 * needle. */
static const char *const menu[] = {
    /* ignores SIGTERM */
    "trap '' TERM; echo > %s; while :; do sleep 0.05; done # %s",
    /* a session of its own */
    "setsid sh -c 'trap \"\" TERM; echo > %s; while :; do sleep 0.05; done' %s & wait",
    /* forked twice, and the wrapper has gone */
    "(setsid sh -c 'trap \"\" TERM; (trap \"\" TERM; echo > %s; while :; do sleep 0.05; done)' "
    "%s &); sleep 1000",
    /* no environment, a session of its own, a wrapper that dies at SIGTERM */
    "setsid env -i /bin/sh -c 'trap : TERM; echo > %s; while :; do /bin/sleep 0.05; done' %s & "
    "wait",
    /* starts new ones all the time, each in a session of its own */
    "trap '' TERM; echo > %s; while :; do setsid sleep 0.2 & sleep 0.01; done # %s",
};

/* How often each is tried: CHRONOS_MENU_REPEATS, else @usual. */
static size_t menu_repeats(size_t usual) {
    const char *text = getenv("CHRONOS_MENU_REPEATS");

    return text ? (size_t) strtoul(text, NULL, 10) : usual;
}

/* Begin the program @which of the menu as @job, and wait until it runs. */
static void assign_hiding(struct scene *s, size_t which, const char *job) {
    Chronos__V1__JobSpec spec;
    char line[400];

    (void) unlink(s->ready);
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wformat-nonliteral"
    (void) snprintf(line, sizeof(line), menu[which], s->ready, s->needle);
#pragma GCC diagnostic pop
    node_spec_shell(&spec, line);
    spec.kill_grace_ms = 50;
    node_assign(&s->n, job, 1, 7, &spec);
    node_wait(s->n.loop, file_is_there, s->ready, job);
}

/* Goal: what a job started is found however it hides, and a cancelled attempt leaves nothing.
 * Method: each program of the menu is cancelled with a short grace. */
static void test_menu_cancelled(void **state) {
    struct scene s;

    (void) state;
    begin(&s, NULL, 0);
    for (size_t i = 0; i < ARRAY_LEN(menu) * menu_repeats(3); i++) {
        char job[24];

        (void) snprintf(job, sizeof(job), "m%zu", i);
        assign_hiding(&s, i % ARRAY_LEN(menu), job);
        node_kill(&s.n, job, true, false);
        assert_int_equal(node_wait_report(&s.n, job)->outcome, CANCELLED);
        assert_int_equal(worker_count_processes(s.needle), 0);
    }
    node_finish(&s.n, &s.p);
}

/* Goal: when a worker is killed for good, no hidden program is left at the moment from which the
 * cluster may begin another attempt. Method: the whole menu at once; the cluster counts from the
 * last sign of life that it answered. */
static void test_menu_worker_gone(void **state) {
    static const char *const more[] = {"--slots", "5", NULL};

    (void) state;
    for (size_t i = 0; i < menu_repeats(1); i++) {
        uint64_t over_ns;
        struct scene s;

        begin(&s, more, 2000);
        for (size_t k = 0; k < ARRAY_LEN(menu); k++) {
            char job[24];

            (void) snprintf(job, sizeof(job), "g%zu", k);
            assign_hiding(&s, k, job);
        }
        s.n.ack_heartbeats = false;
        over_ns = uv_hrtime() + 2000 * NS_PER_MS;
        assert_true(worker_count_processes(s.needle) >= (int) ARRAY_LEN(menu));
        kill_worker(&s.p);
        node_wait(s.n.loop, is_over, &over_ns, "the lease is over");
        assert_int_equal(worker_count_processes(s.needle), 0);
        start_again(&s.n, &s.p);
        node_finish(&s.n, &s.p);
    }
}

int main(int argc, char **argv) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_goes_on),          cmocka_unit_test(test_ends_alone),
        cmocka_unit_test(test_keeper_killed),    cmocka_unit_test(test_both_killed),
        cmocka_unit_test(test_silence),          cmocka_unit_test(test_assigned_too_late),
        cmocka_unit_test(test_keep_jobs),        cmocka_unit_test(test_result_outlasts_lease),
        cmocka_unit_test(test_terminated_alone), cmocka_unit_test(test_menu_cancelled),
        cmocka_unit_test(test_menu_worker_gone), cmocka_unit_test(test_spares),
        cmocka_unit_test(test_unread_plan_runs), cmocka_unit_test(test_unread_plan_is_ended),
        cmocka_unit_test(test_socket_deleted),   cmocka_unit_test(test_reaps_after_end),
    };

    return worker_tests_main(argc, argv, tests, ARRAY_LEN(tests));
}
