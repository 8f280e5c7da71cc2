/* Goal: a stack overflow in any thread and a failed assertion are reported, and keep their signal.
 * Method: a child process crashes with its standard error on a pipe. */
#include "unit/platform/os_test.h"

#include "platform/os/crash.h"
#include "platform/os/files.h"

#include <pthread.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

static size_t descend(size_t depth) { /* NOLINT(misc-no-recursion) */
    volatile size_t frame[64] = {depth};

    return depth == SIZE_MAX ? 0 : descend(depth + 1) + frame[0];
}

static void *overflow(_unused_ void *arg) {
    return (void *) descend(0);
}

static void *overflow_in_thread(_unused_ void *arg) {
    pthread_t thread;

    if (pthread_create(&thread, NULL, overflow, NULL) == 0)
        (void) pthread_join(thread, NULL);
    return NULL;
}

static void *fail_assertion(void *arg) {
    ASSERT(arg);
    return NULL;
}

static void expect_report(void *(*crash)(void *), int sig) {
    char text[4096] = "", stack[CRASH_STACK_BYTES];
    int ends[2], status;
    pid_t pid;

    assert_int_equal(pipe(ends), 0);
    pid = fork();
    if (pid == 0) {
        (void) setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
        (void) setrlimit(RLIMIT_STACK, &(struct rlimit){1 << 20, 1 << 20});
        (void) dup2(ends[1], STDERR_FILENO);
        (void) signal(sig, SIG_DFL); /* cmocka and the sanitizers have handlers */
        crash_install(NULL, stack);
        _exit(crash(NULL) != NULL);
    }
    files_close(&ends[1]);
    assert_true(files_read_all(ends[0], text, sizeof(text) - 1) > 0);
    files_close(&ends[0]);
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_true(WIFSIGNALED(status));
    assert_int_equal(WTERMSIG(status), sig);
    assert_non_null(strstr(text, "chronos: fatal signal: version="));
    assert_non_null(strstr(text, "\nchronos: stack: 0x"));
}

static void test_overflow(_unused_ void **state) {
    expect_report(overflow, SIGSEGV);
    expect_report(overflow_in_thread, SIGSEGV);
}

static void test_assertion(_unused_ void **state) {
    expect_report(fail_assertion, SIGABRT);
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_overflow),
                                       cmocka_unit_test(test_assertion)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
