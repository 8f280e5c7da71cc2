#include "unit/platform/os_test.h"

#include "platform/process/descendants.h"
#include "platform/process/procstat.h"
#include "platform/process/spawn.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#define ENV_MARKER "CHRONOS_ATTEMPT_KEY=unit/1"

static const char *const clean_env[] = {"PATH=/usr/bin:/bin", ENV_MARKER, NULL};

#define EXITS_MAX 4096U

/* Every exit seen in a test program's life, in order: reaping takes all children at once, also
 * those that a later line waits for. */
struct exits {
    struct spawn_exit e[EXITS_MAX];
    size_t count;
};

static void on_exit_cb(void *arg, const struct spawn_exit *e) {
    struct exits *x = (struct exits *) arg;

    assert_true(x->count < EXITS_MAX);
    x->e[x->count++] = *e;
}

static uint64_t deadline(void) {
    return uv_hrtime() + (uint64_t) os_test_deadline_ms() * 1000000;
}

static struct spawn_exit wait_for(pid_t pid) {
    static struct exits x;
    uint64_t end = deadline();

    for (;;) {
        siginfo_t info;

        for (size_t i = x.count; i > 0; i--) {
            if (x.e[i - 1].pid == pid) {
                x.e[i - 1].pid = 0; /* the number may come again */
                return x.e[i - 1];
            }
        }
        assert_true(uv_hrtime() < end);
        /* Blocks until some child has ended, without taking it. */
        assert_int_equal(waitid(P_ALL, 0, &info, WEXITED | WNOWAIT), 0);
        (void) spawn_reap(on_exit_cb, &x);
    }
}

static size_t read_all(int fd, char *out, size_t cap) {
    size_t len = 0;

    for (;;) {
        struct pollfd p = {.fd = fd, .events = POLLIN};
        ssize_t n;

        assert_int_equal(poll(&p, 1, os_test_deadline_ms()), 1);
        n = read(fd, out + len, cap - 1 - len);
        assert_true(n >= 0 || errno == EAGAIN);
        if (n == 0)
            break;
        len += n > 0 ? (size_t) n : 0;
        assert_true(len < cap - 1);
    }
    out[len] = '\0';
    return len;
}

static pid_t start_shell(const char *script, int *ret_fd) {
    const char *const argv[] = {"sh", "-c", script, NULL};
    struct spawn_request req = {.argv = argv, .env = clean_env};
    struct spawn_result res;
    enum spawn_step step;

    assert_int_equal(spawn_start(&req, &res, &step), 0);
    *ret_fd = res.output_fd;
    return res.pid;
}

static void run_shell(const char *script, char *out, size_t cap) {
    int fd = -1;
    pid_t pid = start_shell(script, &fd);
    struct spawn_exit e;

    (void) read_all(fd, out, cap);
    assert_int_equal(close(fd), 0);
    e = wait_for(pid);
    assert_int_equal(e.exit_code, 0);
}

/* Signals 32 and 33 belong to the C library, so its own calls refuse them; some programs leave them
 * ignored in what they start all the same. */
static void ignore_library_signals(void) {
    uint64_t ignore[4] = {(uint64_t) (uintptr_t) SIG_IGN}; /* handler, flags, restorer, mask */

    for (long sig = 32; sig <= 33; sig++)
        assert_int_equal(syscall(SYS_rt_sigaction, sig, ignore, NULL, sizeof(uint64_t)), 0);
}

/* Goal: a job may use sudo, and more files than usual when it asks for them, as far as this process
 * may; unless it is forbidden to gain privileges. */
static void test_rights(void **state) {
    const char *const argv[] = {"/bin/sh", "-c",
                                "grep NoNewPrivs /proc/self/status; ulimit -Sn; ulimit -Hn", NULL};
    struct spawn_request req = {.argv = argv, .env = clean_env};
    char out[200], want[200];
    struct rlimit files;

    (void) state;
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &files), 0);
    for (int forbidden = 0; forbidden < 2; forbidden++) {
        struct spawn_result res;
        enum spawn_step step;

        req.no_new_privileges = forbidden;
        assert_int_equal(spawn_start(&req, &res, &step), 0);
        (void) read_all(res.output_fd, out, sizeof(out));
        assert_int_equal(close(res.output_fd), 0);
        assert_int_equal(wait_for(res.pid).exit_code, 0);
        (void) snprintf(want, sizeof(want), "NoNewPrivs:\t%d\n%llu\n%llu\n",
                        forbidden || prctl(PR_GET_NO_NEW_PRIVS, 0UL, 0UL, 0UL, 0UL) == 1,
                        (unsigned long long) MIN(files.rlim_max, (rlim_t) SPAWN_NOFILE_DEFAULT),
                        (unsigned long long) files.rlim_max);
        assert_string_equal(out, want);
    }
}

/* Goal: what a job sees of its surroundings is exactly what the header lists. Method: a shell
 * prints each of them; this process meanwhile has a descriptor without close-on-exec, a blocked and
 * ignored signals, and secrets in its own environment. */
static void test_surroundings(void **state) {
    char out[4096];
    int leak = open("/etc/passwd", O_RDONLY); /* not close-on-exec, on purpose */
    sigset_t block, old;

    (void) state;
    assert_true(leak >= 0);
    assert_int_equal(setenv("CHRONOS_SECRET", "x", 1), 0);
    assert_int_equal(sigemptyset(&block), 0);
    assert_int_equal(sigaddset(&block, SIGUSR1), 0);
    assert_int_equal(sigprocmask(SIG_BLOCK, &block, &old), 0);
    assert_true(signal(SIGPIPE, SIG_IGN) != SIG_ERR);
    ignore_library_signals();
    run_shell("exec ls /proc/self/fd", out, sizeof(out));
    assert_string_equal(out, "0\n1\n2\n3\n"); /* 3 is the directory that ls reads */
    run_shell("exec env", out, sizeof(out));
    assert_non_null(strstr(out, ENV_MARKER));
    assert_null(strstr(out, "SECRET"));
    run_shell("readlink /proc/$$/fd/0; umask; ulimit -c; ulimit -n; cat /proc/$$/oom_score_adj",
              out, sizeof(out));
    assert_string_equal(out, "/dev/null\n0077\n0\n1024\n500\n");
    run_shell("grep -E '^(SigBlk|SigIgn)' /proc/self/status", out, sizeof(out));
    assert_string_equal(out, "SigBlk:\t0000000000000000\nSigIgn:\t0000000000000000\n");
    run_shell("echo out; echo err >&2; cut -d' ' -f5,6,7 /proc/$$/stat; echo $$", out, sizeof(out));
    {
        int pgrp, session, tty, pid;

        assert_int_equal(sscanf(out, "out\nerr\n%d %d %d\n%d", &pgrp, &session, &tty, &pid), 4);
        assert_int_equal(pgrp, pid);
        assert_int_equal(session, pid);
        assert_int_equal(tty, 0);
    }
    assert_int_equal(sigprocmask(SIG_SETMASK, &old, NULL), 0);
    assert_true(signal(SIGPIPE, SIG_DFL) != SIG_ERR);
    assert_int_equal(unsetenv("CHRONOS_SECRET"), 0);
    assert_int_equal(close(leak), 0);
}

/* Goal: a start also works when this process has its own 0, 1 and 2 closed, so that the pipe lands
 * there. Method: a forked child closes them and reports by exit code. */
static void test_closed_stdio(void **state) {
    int status = 0;
    pid_t pid = fork();

    (void) state;
    if (pid == 0) {
        const char *const argv[] = {"sh", "-c", "echo hello; echo world >&2; cat", NULL};
        struct spawn_request req = {.argv = argv, .env = clean_env};
        struct spawn_result res;
        enum spawn_step step;
        char out[64] = {0};

        (void) close(0);
        (void) close(1);
        (void) close(2);
        if (spawn_start(&req, &res, &step) < 0)
            _exit(1);
        if (waitpid(res.pid, &status, 0) != res.pid || status != 0)
            _exit(2);
        if (read(res.output_fd, out, sizeof(out)) != 12 || strcmp(out, "hello\nworld\n") != 0)
            _exit(3);
        _exit(42);
    }
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_int_equal(WEXITSTATUS(status), 42);
}

/* Goal: failures name their step and errno, leave no child and no descriptor. */
static void test_failures(void **state) {
    static const char *const missing[] = {"no-such-program", NULL};
    static const char *const missing_path[] = {"/no/such/program", NULL};
    static const char *const not_exec[] = {"/etc/passwd", NULL};
    static const char *const good[] = {"true", NULL};
    static const char *const empty[] = {"", NULL};
    static const char *const no_path[] = {"A=b", NULL};
    static const char *const rel_path[] = {"PATH=.:bin:", NULL};
    const struct {
        struct spawn_request req;
        int error;
        enum spawn_step step;
    } cases[] = {
        {{.argv = missing, .env = clean_env}, -ENOENT, SPAWN_STEP_EXEC},
        {{.argv = missing_path, .env = clean_env}, -ENOENT, SPAWN_STEP_EXEC},
        {{.argv = not_exec, .env = clean_env}, -EACCES, SPAWN_STEP_EXEC},
        {{.argv = good, .env = no_path}, -ENOENT, SPAWN_STEP_EXEC},
        {{.argv = good, .env = rel_path, .cwd = "/usr"}, -ENOENT, SPAWN_STEP_EXEC},
        {{.argv = empty, .env = clean_env}, -ENOENT, SPAWN_STEP_EXEC},
        {{.argv = good, .env = clean_env, .cwd = "/no/such/dir"}, -ENOENT, SPAWN_STEP_CWD},
    };
    int next_fd = dup(0);

    (void) state;
    assert_int_equal(close(next_fd), 0);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct spawn_result res = {.pid = -7};
        enum spawn_step step = SPAWN_STEP_NONE;
        int fd;

        assert_int_equal(spawn_start(&cases[i].req, &res, &step), cases[i].error);
        assert_int_equal(step, cases[i].step);
        assert_true(strlen(spawn_step_to_string(step)) > 0);
        assert_int_equal(res.pid, -7);
        assert_int_equal(waitpid(-1, NULL, WNOHANG), -1);
        assert_int_equal(errno, ECHILD);
        fd = dup(0);
        assert_int_equal(fd, next_fd);
        assert_int_equal(close(fd), 0);
    }
}

/* Goal: exit codes, signals, CPU time and limits arrive. */
static void test_exits(void **state) {
    const char *const argv[] = {"sh", "-c",
                                "ulimit -n; i=0; while [ $i -lt 100000 ]; do i=$((i+1)); "
                                "done; exit 37",
                                NULL};
    struct spawn_settings settings = {.umask = 022};
    struct spawn_request req = {.argv = argv, .env = clean_env, .cwd = "/", .settings = &settings};
    struct spawn_result res;
    enum spawn_step step;
    struct spawn_exit e;
    char out[64];
    int fd;

    (void) state;
    for (__rlimit_resource_t i = 0; i < RLIM_NLIMITS; i++)
        assert_int_equal(getrlimit(i, &settings.limits[i]), 0);
    settings.limits[RLIMIT_NOFILE] =
        (struct rlimit){64, RLIM_INFINITY}; /* no process may have it */
    assert_int_equal(spawn_start(&req, &res, &step), 0);
    (void) read_all(res.output_fd, out, sizeof(out));
    assert_string_equal(out, "64\n");
    assert_int_equal(close(res.output_fd), 0);
    e = wait_for(res.pid);
    assert_int_equal(e.exit_code, 37);
    assert_int_equal(e.term_signal, 0);
    assert_true(e.cpu_us > 1000);
    assert_true(e.rss_peak_bytes > 100000);
    e = wait_for(start_shell("kill -SEGV $$", &fd));
    assert_int_equal(e.exit_code, -1);
    assert_int_equal(e.term_signal, SIGSEGV);
    assert_false(e.core_dumped);
    assert_int_equal(close(fd), 0);
}

static bool is_gone(pid_t pid) {
    struct procstat_ids ids;

    return procstat_read_ids(pid, &ids) < 0 || ids.state == 'Z' || ids.state == 'X';
}

/* Read decimal numbers, one a line, until @n have come. */
static void read_pids(int fd, pid_t *pids, size_t n) {
    char out[256] = {0};
    size_t len = 0, lines = 0;

    while (lines < n) {
        struct pollfd p = {.fd = fd, .events = POLLIN};
        ssize_t got;

        assert_int_equal(poll(&p, 1, os_test_deadline_ms()), 1);
        got = read(fd, out + len, sizeof(out) - 1 - len);
        assert_true(got > 0);
        len += (size_t) got;
        lines = 0;
        for (size_t i = 0; i < len; i++)
            lines += out[i] == '\n';
    }
    lines = 0;
    for (char *p = out; lines < n; lines++)
        pids[lines] = (pid_t) strtol(p, &p, 10);
}

static void check_all_gone(const pid_t *pids, size_t n) {
    uint64_t end = deadline();

    for (size_t i = 0; i < n; i++) {
        while (!is_gone(pids[i])) {
            assert_true(uv_hrtime() < end);
            (void) sched_yield();
        }
    }
}

/* Until all of @pids are gone: a process whose parent ends while the list is read may be missed by
 * one signal, so whoever wants them gone repeats it. */
static void kill_all(pid_t spared, const pid_t *pids, size_t n) {
    uint64_t end = deadline();

    for (size_t i = 0; i < n; i++) {
        while (!is_gone(pids[i])) {
            assert_true(uv_hrtime() < end);
            (void) !descendants_signal(SIGKILL, spared);
        }
    }
}

/* Goal: a signal reaches all that a job started, wherever it went: a background job, and daemons
 * that forked twice into sessions of their own and cleared their environment. The group that has it
 * already is spared, and "nothing left" is said only when it is true. Method: the script prints its
 * pids; with the root alive, then with the root already waited for. */
static void test_descendants(void **state) {
    static const char script[] =
        "sleep 1000 & echo $!; "
        "setsid env -i sh -c '/bin/sleep 1000 & echo $!; setsid sh -c \"setsid sleep 1000 & echo "
        "\\$!\" & wait' & ";
    struct exits x = {.count = 0};
    uint64_t end = deadline();

    (void) state;
    assert_true(descendants_none());
    for (int reaped = 0; reaped < 2; reaped++) {
        char text[1024];
        pid_t pids[3], root;
        int fd = -1;

        (void) snprintf(text, sizeof(text), "%s %s", script, reaped ? "exit 0" : "wait");
        root = start_shell(text, &fd);
        read_pids(fd, pids, 3);
        if (reaped)
            assert_int_equal(wait_for(root).exit_code, 0);
        assert_false(descendants_none());
        if (!reaped) {
            assert_true(descendants_signal(SIGKILL, root) >= 4);
            kill_all(root, pids + 1, 2);
            assert_false(is_gone(pids[0]));
            assert_false(is_gone(root));
        }
        assert_true(descendants_signal(SIGKILL, 0) >= 1);
        kill_all(0, pids, 3);
        while (!descendants_none()) {
            assert_true(uv_hrtime() < end);
            (void) spawn_reap(on_exit_cb, &x);
        }
        assert_int_equal(descendants_signal(SIGKILL, 0), 0);
        assert_int_equal(close(fd), 0);
    }
}

/* A forked process starts a job and is killed. */
static void check_parent_death(const struct spawn_user *user) {
    int fds[2];
    char c;
    pid_t worker;

    assert_int_equal(pipe2(fds, O_CLOEXEC), 0);
    worker = fork();
    if (worker == 0) {
        static const char *const argv[] = {"sleep", "1000", NULL};
        struct spawn_request req = {.argv = argv, .env = clean_env, .user = user};
        struct spawn_result res;
        enum spawn_step step;

        if (spawn_start(&req, &res, &step) < 0)
            _exit(1);
        (void) !write(fds[1], &res.pid, sizeof(res.pid));
        for (;;)
            (void) pause();
    }
    assert_int_equal(close(fds[1]), 0);
    {
        pid_t job = 0;

        assert_int_equal(read(fds[0], &job, sizeof(job)), sizeof(job));
        assert_false(is_gone(job));
        assert_int_equal(kill(worker, SIGKILL), 0);
        assert_int_equal(read(fds[0], &c, 1), 0); /* the worker's copy is closed */
        check_all_gone(&job, 1);
    }
    assert_int_equal(close(fds[0]), 0);
    (void) wait_for(worker);
}

/* Goal: a job dies with who started it, even by kill -9, also when it runs as another user: a
 * change of user takes the death signal back. */
static void test_parent_death(void **state) {
    const struct spawn_user nobody = {.uid = 65534, .gid = 65534};

    (void) state;
    check_parent_death(NULL);
    if (geteuid() == 0)
        check_parent_death(&nobody);
    else
        print_message("SKIPPED for another user: only root can start as one\n");
}

/* Goal: who may not become another user starts nothing at all. Method: this process as nobody. */
static void test_user_is_refused(void **state) {
    static const char *const argv[] = {"true", NULL};
    const struct spawn_user root = {.uid = 0, .gid = 0};
    struct spawn_request req = {.argv = argv, .env = clean_env, .user = &root};
    pid_t pid = fork();

    (void) state;
    if (pid == 0) {
        struct spawn_result res;
        enum spawn_step step;

        if (geteuid() == 0 && setresuid(65534, 65534, 65534) < 0)
            _exit(1);
        _exit(spawn_start(&req, &res, &step) == -EPERM && step == SPAWN_STEP_USER ? 0 : 2);
    }
    assert_int_equal(wait_for(pid).exit_code, 0);
}

/* Goal: a start costs the same however large the process is. Method: a start that copied this
 * process's page tables would make each page of 256 MiB be faulted in again when it is written
 * next; the kernel counts faults. */
static void test_large_process(void **state) {
    static const char *const argv[] = {"/bin/true", NULL};
    struct spawn_request req = {.argv = argv, .env = clean_env};
    const size_t size = (size_t) 256 << 20, page = (size_t) sysconf(_SC_PAGESIZE);
    volatile char *mem =
        mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    struct rusage before, after;
    struct spawn_result res;
    enum spawn_step step;

    (void) state;
    assert_ptr_not_equal(mem, MAP_FAILED);
    (void) madvise((void *) (uintptr_t) mem, size, MADV_NOHUGEPAGE); /* each page counts */
    for (size_t at = 0; at < size; at += page)
        mem[at] = 1;
    assert_int_equal(getrusage(RUSAGE_SELF, &before), 0);
    assert_int_equal(spawn_start(&req, &res, &step), 0);
    for (size_t at = 0; at < size; at += page)
        mem[at] = 2;
    assert_int_equal(getrusage(RUSAGE_SELF, &after), 0);
    assert_true((size_t) (after.ru_minflt - before.ru_minflt) < size / page / 10);
    assert_int_equal(wait_for(res.pid).exit_code, 0);
    assert_int_equal(close(res.output_fd), 0);
    assert_int_equal(munmap((void *) (uintptr_t) mem, size), 0);
}

static int set_up(void **state) {
    (void) state;
    return spawn_init_reaper();
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_surroundings),    cmocka_unit_test(test_rights),
        cmocka_unit_test(test_closed_stdio),    cmocka_unit_test(test_failures),
        cmocka_unit_test(test_exits),           cmocka_unit_test(test_descendants),
        cmocka_unit_test(test_parent_death),    cmocka_unit_test(test_large_process),
        cmocka_unit_test(test_user_is_refused),
    };

    return cmocka_run_group_tests_name("spawn", tests, set_up, NULL);
}
