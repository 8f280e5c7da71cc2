/* Goal: guards and held locks are reported as skipped, and every other line behaves as written.
 * Method: each line of a table runs in each shell, both unchanged and marked. */
#include "worker/process/launch_guards.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/wait.h>
#include <unistd.h>

#define HELD "the lock held was held"
#define FALSE(guard) "the guard `" guard "` was false"
#define MISSING(guard) "the mount check `" guard "` was false"

/* A line and its reason, or "" if it is not skipped. The test holds the lock `held`. */
static const char *const idioms[][2] = {
    {"test -x /none -a \\! -d /none && echo a", FALSE("test -x /none -a ! -d /none")},
    {"[ \"$(echo 'a && b')\" = c ]&&echo a", FALSE("[ $(echo a && b) = c ]")},
    {"[ -d / ] && /usr/bin/test -d /none && echo a | cat", FALSE("/usr/bin/test -d /none")},
    {"[ -d /none ] && { echo a; echo $?; } # it's off", FALSE("[ -d /none ]")},
    {"[ -d /none ] && if true; then echo a; fi;", FALSE("[ -d /none ]")},
    {"[ -d /none ] && for i in 1; do (echo a; echo b); done; exit", FALSE("[ -d /none ]")},
    {"[ -d /none ] && case a in a) echo a;; esac", FALSE("[ -d /none ]")},
    {"command -v none >/dev/null 2>&1 && none", FALSE("command -v none >/dev/null 2>&1")},
    {"cd . && grep -q a held && echo a", FALSE("grep -q a held")},
    {"sleep 0; ! test -d / && echo a", FALSE("! test -d /")},
    {"mountpoint -q . && echo a", MISSING("mountpoint -q .")},
    {"mountpoint -q held/a && echo a", MISSING("mountpoint -q held/a")},
    {"grep -qs ' /none ' /proc/mounts && echo a", FALSE("grep -qs  /none  /proc/mounts")},
    {"mountpoint\t-q . && echo a", MISSING("mountpoint?-q .")},
    {"! mountpoint -q / && echo a", FALSE("! mountpoint -q /")},
    {"mountpoint -q / || echo a", "the guard `mountpoint -q /` was true"},
    {"mountpoint -q /none && echo a", MISSING("mountpoint -q /none")},
    {"[ -d / ] && grep -q a held && echo a", FALSE("grep -q a held")},
    {"[ `echo 1` = 2 ] && echo a", FALSE("[ `echo 1` = 2 ]")},
    {"[ \"$(echo 'f() > 1')\" = c ] && echo a", FALSE("[ $(echo f() > 1) = c ]")},
    {"[ -z \"$(true)\" ] || echo a", "the guard `[ -z $(true) ]` was true"},
    {"exec flock -n held echo a", HELD},
    {"flock -nE0 held echo a", HELD},
    {"flock -n --conflict-exit-code='9' held echo a", HELD},
    {"pgrep -x no-such-name && echo a", FALSE("pgrep -x no-such-name")},
    {"test -d / || { echo a && echo b; }", "the guard `test -d /` was true"},
    {"flock -n held echo a", HELD},
    {"/usr/bin/flock -xn held -c 'echo a; exit 1' >/dev/null 2>&1", HELD},
    {"flock --nonblock --verbose 'held' echo a && echo b", HELD},
    {"flock -w 0.01 held echo a", HELD},
    {"flock -sw0.01 -E 75 held echo a # comment", HELD},
    {"flock --timeout=0 --conflict-exit-code 0 held echo a", HELD},
    {"A=1 nice -n 5 timeout -s KILL 1m flock -n held echo a 2>&1 | cat", HELD},
    {"echo a; cd . && [ -d / ] && flock -n held echo b", HELD},
    {"test -d /none || flock -n held echo a", HELD},
    {"flock -n held echo a >/dev/null 2>&1 || /bin/true", HELD},
    {"flock -n held echo a || echo $?", HELD},
    {"flock -n held echo a || exit 0 # comment", HELD},
    {"flock -n held echo a; exit 0", HELD},
    {"flock -n held echo a 2>&1 | cat || true", HELD},
    {"flock -n held echo a && touch log || true", HELD},

    {"[ -d / ] && false", ""},
    {"[ 1 -eq ] && echo a", ""},
    {"grep -q a /none && echo a", ""},
    {"/sbin/on_ac_power.none && echo a", ""},
    {"mountpoint /none && echo a", ""},
    {"grep -q a held >/none/log && echo a", ""},
    {"cd /none && [ -d /none ] && echo a", ""},
    {"cd /none; [ -d /none ] && echo a", ""},
    {"echo a && test -s held && echo b", ""},
    {"false | grep -q a && echo a", ""},
    {"test -d /none", ""},
    {"test -d / || exit 1", ""},
    {"test -d /none || false", ""},
    {"test -d / || echo a && echo b", ""},
    {"[ -d /none ] && echo a || exit $?", ""},
    {"[ -d /none ] && echo a || exit 3", ""},
    {"[ \"$(no-such-program 2)\" = f ] && echo a", ""},
    {"[ -n \"$(find /none)\" ] && echo a", ""},
    {"[ -z \"$(find /none)\" ] || echo a", ""},
    {"[ \"$(echo 'a  b')\" = 'a  b' ] && echo a", ""},
    {"[ '$(echo a)' != a ] && echo a", ""},
    {"grep -q \"$(find /none)x\" held && echo a", ""},
    {"cd . && [ -n \"$(find /none | cat)\" ] && echo a", ""},
    {"mountpoint -q / >>/none/log 2>&1 && echo a", ""},
    {"grep -q a </none && echo a", ""},
    {"grep root /etc/passwd >log || echo a", ""},
    {"grep root /etc/passwd || echo a", ""},
    {"! grep -q a /none || echo a", ""},
    {"[ -d /none ] && echo a; echo $?", ""},
    {"[ -d /none ] && { echo a; }\necho b", ""},
    {"[ -d /none ] && echo a#b; echo ${none:-c; d}", ""},
    {"pgrep -g 0 -f '[s]kipped.*RESULT' || echo a", ""},
    {"flock -n free false", ""},
    {"flock -n free -c 'echo a; exit 212'", ""},
    {"flock -n free echo a >|log && cat log", ""},
    {"flock -n free none", ""},
    {"flock -n /none/lock echo a", ""},
    {"flock -n free false || true", ""},
    {"flock -n held echo a || exit 1", ""},
    {"flock -n held echo a || touch log", ""},
    {"flock -n held echo a | cat && touch log || true", ""},
    {"flock -n held echo a && echo b || touch log", ""},
    {"flock -n held echo a; echo b; touch log", ""},
    {"flock -n -E 0 held echo a && echo b", ""},
    {"false || flock -n held echo a", ""},
    {"exec 9<held; flock -n 9 2>/dev/null && echo a", ""},
    {"exec flock -n free false", ""},
    {"exec flock -n free true && echo a", ""},
    {"echo flock -n held a", ""},
    {"flock -n free echo a\\", ""},
};

/* These lines are not reported as skipped, but exit with 0, as in release 0.5.0. */
static const char *const accepted[] = {
    "[ -d /none ] && cat <<END\nit's\nEND",
    "[ -d /none ] && cat <<END\na\nEND",
    "[ -n \"$(true | cat)\" ] && echo a",
    "[ -n \"$(grep a held)\" ] && echo a",
    "[ -n \"$(ls /none 2>/dev/null)\" ] && echo a",
    "[ -z \"$(cmp /bin/true /bin/false)\" ] && echo a",
    "[ $(($(echo 3) % 2)) = 0 ] && echo a",
    "command -v none >>log && none",
};

struct outcome {
    int status;
    char output[512];
};

/* Reads and removes the file at @path, which may be missing. */
static const char *take_file(const char *path, char out[512]) {
    FILE *f = fopen(path, "r");

    out[f ? fread(out, 1, 511, f) : 0] = '\0';
    if (f)
        assert_int_equal(fclose(f) | unlink(path), 0);
    return out;
}

static struct outcome run(char **argv) {
    struct outcome o;
    const pid_t pid = fork();

    if (pid == 0) {
        const int fd = open("output", O_WRONLY | O_CREAT | O_CLOEXEC, 0600);

        if (dup2(fd, 1) == 1 && dup2(fd, 2) == 2)
            execv(argv[0], argv);
        _exit(99);
    }
    assert_int_equal(waitpid(pid, &o.status, 0), pid);
    (void) take_file("output", o.output);
    return o;
}

/* Returns true if @line starts with a false test, apart from its input. It then exits with 0. */
static bool succeeds(const char *line, const char *reason) {
    for (size_t i = 0; i < ARRAY_LEN(accepted); i++)
        if (line == accepted[i])
            return true;
    return strchr("[tce", line[0]) && strncmp(line, "cd ", 3) != 0 && strstr(reason, "was false") &&
           !strstr(reason, "grep");
}

static void check(const char *shell, const char *line, const char *expected) {
    _cleanup_(arena_done) struct arena arena = {0};
    char *argv[4] = {NULL}, result[512], reason[512] = "";
    struct outcome plain, marked;

    arena_init(&arena, 1 << 20);
    argv[0] = arena_strdup(&arena, shell);
    argv[1] = arena_strdup(&arena, "-c");
    argv[2] = arena_strdup(&arena, line);
    plain = run(argv);
    assert_int_equal(launch_guards_mark(argv, (char *[]){NULL}, /* was_packed= */ false, &arena),
                     0);
    marked = run(argv);
    (void) take_file("result", result);
    (void) launch_guards_reason(slice_of(result, strcspn(result, "\n")), reason, sizeof(reason));
    if (strcmp(reason, expected) != 0 || strcmp(marked.output, plain.output) != 0 ||
        marked.status != (succeeds(line, expected) ? 0 : plain.status))
        fail_msg("%s -c %s\nreason \"%s\", status %#x (was %#x), output \"%s\" (was \"%s\")", shell,
                 argv[2], reason, marked.status, plain.status, marked.output, plain.output);
}

static void test_idioms(void **state) {
    char dir[] = "/tmp/chronos-guards-XXXXXX";
    int held;

    (void) state;
    assert_int_equal(chdir(mkdtemp(dir)), 0);
    assert_int_equal(setenv("CHRONOS_RESULT", "result", 1), 0);
    held = open("held", O_RDONLY | O_CREAT | O_CLOEXEC, 0600);
    assert_int_equal(flock(held, LOCK_EX), 0);
    for (size_t i = 0; i < ARRAY_LEN(idioms); i++) {
        check("/bin/sh", idioms[i][0], idioms[i][1]);
        check("/bin/bash", idioms[i][0], idioms[i][1]);
        if (access("/bin/zsh", X_OK) == 0 && !strstr(idioms[i][0], "$(") &&
            !strchr(idioms[i][0], '`'))
            check("/bin/zsh", idioms[i][0], idioms[i][1]);
    }
    for (size_t i = 0; i < ARRAY_LEN(accepted); i++) {
        check("/bin/sh", accepted[i], "");
        check("/bin/bash", accepted[i], "");
    }
    check("/bin/bash", "[[ b > a && -d /none ]] && echo a", FALSE("[[ b > a && -d /none ]]"));
    check("/bin/bash", "[ -d /none ] && echo a |& cat", FALSE("[ -d /none ]"));
    check("/bin/bash", "flock -n held echo a &>/dev/null", HELD);
    /* As on a full disk, the reason cannot be written. The line must not succeed. */
    assert_int_equal(setenv("CHRONOS_RESULT", "/dev/full", 1), 0);
    check("/bin/sh", "flock -n held echo a", "");
    check("/bin/sh", "mountpoint -q . && echo a", "");
    assert_int_equal(close(held) | unlink("held") | unlink("free") | unlink("log") | rmdir(dir), 0);
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_idioms)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
