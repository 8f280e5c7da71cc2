/* Goal: a rewritten line has the output, the side effects and the exit code of the plain line.
 *
 * Method: each seed draws shell options, guards, a command and an ending. The line runs in dash and
 * in bash, both unchanged and rewritten. The only expected difference is the documented one: a line
 * that ends with a false test at its start exits with 0. Pass a number to run that many seeds. */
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
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#define SEEDS 500
#define TEXT_BYTES 4096
#define PICK(list) (&(list)[(size_t) nrand48(random) % ARRAY_LEN(list)])
#define ONE_IN(n) (nrand48(random) % (n) == 0)

/* The file `exit` receives the status that the trap sees. */
static const char *const options[] = {
    "set -e",
    "set -u",
    "set -eu",
    "set -a",
    "set -C",
    "set -f",
    "set -- a b",
    "IFS=123",
    "set -u; unset CHRONOS_RESULT",
    "set -e; CHRONOS_RESULT=/dev/full",
    "trap 'echo $? >exit; echo leaving $# >&2' EXIT",
    "set -e; trap 'echo $? >exit' EXIT",
};
static const char *const bash_options[] = {
    "set -o pipefail",
    "set -euo pipefail",
    "set -o posix",
    "trap 'echo error $?' ERR",
    "set -Eeo pipefail; trap 'echo error $? >&2' ERR",
    "shopt -s lastpipe inherit_errexit",
};

/* OTHER is a command that is not a test, or a test that has an error. */
static const struct guard {
    const char *text;
    enum { TRUE_TEST, FALSE_TEST, OTHER } kind;
} guards[] = {
    {"[ -d / ]", TRUE_TEST},
    {"command -v sh >/dev/null", TRUE_TEST},
    {"[ \"$(echo a b)\" = 'a b' ]", TRUE_TEST},
    {"test -d /none", FALSE_TEST},
    {"command -v none", FALSE_TEST},
    {"[ `echo a` = b ]", FALSE_TEST},
    {"[ -n \"$(true | cat)\" ]", FALSE_TEST},
    {"[ -d /none ] >>effects", FALSE_TEST},
    {"[ 1 -eq ]", OTHER},
    {"grep -q a held", OTHER},
    {"grep -q a /none", OTHER},
    {"! test -d /", OTHER},
    {"mountpoint -q /", OTHER},
    {"mountpoint -q .", OTHER},
    {"cd .", OTHER},
};

/* The test holds the lock `held`. The program `nice` holds `brief` during its first call only. */
static const char *const commands[] = {
    "work 0",
    "work 3",
    "work 213",
    "work 3 | cat",
    "{ work 0; work 1; }",
    "flock -n free work 0",
    "flock -n free work 1",
    "flock -n free -c 'work 3' | cat",
    "flock -n held work 0",
    "flock -n held work 0 2>&1 | cat",
    "flock -n -E 75 held work 0",
    "flock -nE0 held work 0",
    "flock -n /none/lock work 0",
    "nice flock -n brief work 0",
    "exec flock -n held work 0",
    "exec flock -n free work 0",
    "exec flock -n free work 3",
};

/* With is_last, the shell runs nothing else after a false guard, and exits with its status. */
static const struct ending {
    const char *text;
    bool is_last;
} endings[] = {
    {"", true},
    {"", true},
    {"", true},
    {" # it's a comment", true},
    {" && echo more", true},
    {"; exit", true},
    {" || exit", true},
    {" && cat <<'END'\nit's; text\nEND", true},
    {" && cat <<END\ntext\nEND\necho after", false},
    {" || exit $?", false},
    {" || echo failed ${?}", false},
    {" || exit 0", false},
    {" && work 3 || true", false},
    {" | cat || echo failed $?", false},
    {" | cat && work 0 || true", false},
    {"; echo done $?", false},
    {" || work 213", false},
    {"; . ./status", false},
    {"; work 3", false},
};

struct sample {
    char setup[TEXT_BYTES]; /* runs before the line, as the file in BASH_ENV does */
    char line[TEXT_BYTES];
    bool succeeds;
};

struct outcome {
    int status;
    char output[TEXT_BYTES], effects[TEXT_BYTES], seen[TEXT_BYTES], result[TEXT_BYTES];
};

static void add(char out[TEXT_BYTES], const char *first, const char *second) {
    const size_t len = strlen(out);

    (void) snprintf(out + len, TEXT_BYTES - len, "%s%s", first, second);
}

static struct sample generate(unsigned seed, bool is_bash) {
    unsigned short random[3] = {(unsigned short) (seed * 40503), (unsigned short) seed, is_bash};
    const struct ending *ending = PICK(endings);
    struct sample s = {0};
    bool is_in_line = ONE_IN(4), only_tests = true, is_false = false;

    for (long n = nrand48(random) % 3; n > 0; n--)
        add(is_in_line ? s.line : s.setup,
            is_bash && ONE_IN(2) ? *PICK(bash_options) : *PICK(options), "; ");
    only_tests = !s.line[0];
    for (long n = nrand48(random) % 3; n > 0; n--) {
        const struct guard *g = PICK(guards);
        const bool is_or = !is_false && n == 1 && ONE_IN(4);

        add(s.line, g->text, is_or ? " || " : " && ");
        only_tests = only_tests && !is_or && g->kind != OTHER;
        is_false = is_false || (only_tests && g->kind == FALSE_TEST);
    }
    add(s.line, *PICK(commands), ending->text);
    s.succeeds = is_false && ending->is_last;
    return s;
}

static void put_file(const char *path, const char *text) {
    FILE *f = fopen(path, "w");

    assert_true(f && fputs(text, f) >= 0 && fclose(f) == 0 && chmod(path, 0700) == 0);
}

/* Reads and removes the file at @path, which may be missing. */
static void take_file(const char *path, char out[TEXT_BYTES]) {
    FILE *f = fopen(path, "r");

    out[f ? fread(out, 1, TEXT_BYTES - 1, f) : 0] = '\0';
    if (f)
        assert_int_equal(fclose(f) | unlink(path), 0);
}

static struct outcome run(const char *shell, const char *setup, const char *line) {
    char text[2 * TEXT_BYTES];
    struct outcome o;
    pid_t pid;

    (void) snprintf(text, sizeof(text), "%s%s", setup, line);
    pid = fork();
    if (pid == 0) {
        const int fd = open("output", O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);

        if (dup2(fd, 1) == 1 && dup2(fd, 2) == 2)
            execl(shell, shell, "-c", text, NULL);
        _exit(99);
    }
    assert_int_equal(waitpid(pid, &o.status, 0), pid);
    take_file("output", o.output);
    take_file("effects", o.effects);
    take_file("exit", o.seen);
    take_file("result", o.result);
    (void) unlink("called");
    return o;
}

/* Returns the first difference between the outcomes, or NULL. */
static const char *difference(const struct sample *s, const struct outcome *plain,
                              const struct outcome *marked) {
    if (marked->status != (s->succeeds ? 0 : plain->status))
        return WEXITSTATUS(marked->status) == 213 ? "internal exit code" : "exit code";
    if (strcmp(marked->seen, s->succeeds && plain->seen[0] ? "0\n" : plain->seen) != 0)
        return "EXIT trap";
    if (strcmp(marked->output, plain->output) != 0)
        return strstr(marked->output, "213") ? "internal code in the output" : "output";
    if (strcmp(marked->effects, plain->effects) != 0)
        return "side effects";
    return marked->result[0] && marked->effects[0] ? "skipped although it ran" : NULL;
}

/* Returns true if the line of @seed behaves as written. Counts it in *io_skipped if it skips. */
static bool check(unsigned seed, const char *shell, unsigned *io_skipped) {
    _cleanup_(arena_done) struct arena arena = {0};
    struct sample s = generate(seed, strstr(shell, "bash"));
    char *argv[4] = {NULL};
    struct outcome plain, marked;
    const char *problem;

    arena_init(&arena, 1 << 20);
    argv[0] = arena_strdup(&arena, shell);
    argv[1] = arena_strdup(&arena, "-c");
    argv[2] = s.line;
    assert_int_equal(launch_guards_mark(argv, (char *[]){NULL}, /* was_packed= */ false, &arena),
                     0);
    if (strcmp(argv[2], s.line) == 0 && !s.succeeds)
        return true;
    plain = run(shell, s.setup, s.line);
    marked = run(shell, s.setup, argv[2]);
    *io_skipped += marked.result[0] != '\0';
    problem = difference(&s, &plain, &marked);
    if (problem)
        printf("%s: seed %u, %s: %s%s\n  status %#x (was %#x), output \"%s\" (was \"%s\")\n",
               problem, seed, shell, s.setup, s.line, marked.status, plain.status, marked.output,
               plain.output);
    return !problem;
}

static void test_lines(void **state) {
    const unsigned seeds = *(const unsigned *) *state;
    char dir[] = "/tmp/chronos-guards-XXXXXX", path[TEXT_BYTES];
    unsigned failed = 0, skipped = 0;
    int held;

    assert_int_equal(chdir(mkdtemp(dir)), 0);
    (void) snprintf(path, sizeof(path), "%s:/usr/bin:/bin", dir);
    assert_int_equal(setenv("PATH", path, 1) | setenv("CHRONOS_RESULT", "result", 1), 0);
    put_file("work", "#!/bin/sh\necho $1 $chronos_text $chronos_code >>effects; echo a; exit $1\n");
    put_file("nice",
             "#!/bin/sh\n[ -e called ] && exec \"$@\"; : >called; exec flock brief \"$@\"\n");
    put_file("status", "echo status $?\n");
    held = open("held", O_RDONLY | O_CREAT | O_CLOEXEC, 0600);
    assert_int_equal(flock(held, LOCK_EX), 0);
    for (unsigned seed = 1; seed <= seeds; seed++)
        failed += (unsigned) !check(seed, "/bin/dash", &skipped) +
                  (unsigned) !check(seed, "/bin/bash", &skipped);
    printf("%u lines, %u skipped, %u differ\n", 2 * seeds, skipped, failed);
    (void) (unlink("free") | unlink("brief"));
    assert_int_equal(close(held) | unlink("held") | unlink("work") | unlink("nice") |
                         unlink("status") | rmdir(dir),
                     0);
    assert_int_equal(failed, 0);
    assert_true(skipped > seeds / 10);
}

int main(int argc, char **argv) {
    unsigned seeds = argc > 1 ? (unsigned) strtoul(argv[1], NULL, 10) : SEEDS;
    const struct CMUnitTest tests[] = {cmocka_unit_test_prestate(test_lines, &seeds)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
