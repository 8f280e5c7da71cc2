/* Goal: a job runs as the user that it asks for, where the worker allows that, with that user's
 * rights alone. Method: a fake node and a real worker as in test_worker_jobs.c; the users `daemon`
 * and `nobody`, which every Debian has. Only root can become another user: without it these tests
 * are skipped, and say so. */
#include "unit/worker/worker_node.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>
#include <grp.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define COMPLETED CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_COMPLETED
#define FAILED CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_FAILED
#define CANCELLED CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_CANCELLED
#define BY_START CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_START

static void need_root(void) {
    if (geteuid() == 0)
        return;
    print_message("SKIPPED: only root can run jobs as other users\n");
    skip();
}

static void assign_as(struct node *n, const char *job, const char *user, const char *dir,
                      const char *line) {
    Chronos__V1__JobSpec spec;

    node_spec_shell(&spec, line);
    spec.user = (char *) (uintptr_t) user;
    spec.working_dir = (char *) (uintptr_t) dir;
    node_assign(n, job, 1, 7, &spec);
}

static struct node_report *complete(struct node *n, const char *job) {
    struct node_report *r = node_wait_report(n, job);

    if (r->outcome != COMPLETED)
        fail_msg("%s: exit code %d, %s\n%s", job, r->exit_code, r->message, r->tail);
    return r;
}

static void print_groups(const struct passwd *pw, char *out, size_t bytes) {
    gid_t groups[64];
    int n = 64;
    size_t used = 0;

    assert_true(getgrouplist(pw->pw_name, pw->pw_gid, groups, &n) > 0);
    for (int i = 0; i < n; i++)
        used += (size_t) snprintf(out + used, bytes - used, "%u ", groups[i]);
}

/* Goal: ids, groups, capabilities, environment, umask and limits are the user's, and its private
 * directory, /dev/null and its standard output can be used by their names. Method: the job prints
 * them; golden comparison. */
static void test_is_that_user(void **state) {
    const char *const more[] = {"--users", "daemon", NULL};
    char golden[1000], groups[400];
    struct worker_process p;
    const struct passwd *pw;
    struct node n;

    (void) state;
    need_root();
    pw = getpwnam("daemon");
    assert_non_null(pw);
    print_groups(pw, groups, sizeof(groups));
    node_begin(&n, &p, more);
    assign_as(&n, "j1", "daemon", "",
              "grep -E '^(Uid|Gid|CapInh|CapPrm|CapEff|CapAmb)' /proc/self/status | tr -s '\t' ' ';"
              "echo $(id -G) ''; echo $HOME $USER $LOGNAME $SHELL; umask; ulimit -c; pwd;"
              "echo file > file && cat \"$PWD/file\"; stat -c '%U %a' .;"
              "echo out > /dev/stdout; echo err > /dev/stderr; cat /dev/null; : > /dev/null");
    (void) snprintf(
        golden, sizeof(golden),
        "Uid: %u %u %u %u\nGid: %u %u %u %u\nCapInh: 0000000000000000\n"
        "CapPrm: 0000000000000000\nCapEff: 0000000000000000\nCapAmb: 0000000000000000\n"
        "%s\n%s daemon daemon /bin/sh\n0022\n0\n%s/work/j1-1\nfile\ndaemon 700\nout\nerr\n",
        pw->pw_uid, pw->pw_uid, pw->pw_uid, pw->pw_uid, pw->pw_gid, pw->pw_gid, pw->pw_gid,
        pw->pw_gid, groups, pw->pw_dir, p.dir);
    assert_string_equal(complete(&n, "j1")->tail, golden);
    assign_as(&n, "j2", "daemon", "~", "pwd");
    (void) snprintf(golden, sizeof(golden), "%s\n", pw->pw_dir);
    assert_string_equal(complete(&n, "j2")->tail, golden);
    node_finish(&n, &p);
}

static bool is_there(void *arg) {
    struct stat st;

    return stat((const char *) arg, &st) == 0;
}

/* Goal: a job of another user can read and write nothing of the worker's, and nothing of another
 * job's. Method: it tries every file that there is while the other job runs; root does the same, to
 * show that the files are there to be read. */
static void test_cannot_touch(void **state) {
    const char *const more[] = {"--users", "daemon,nobody", NULL};
    static const char try_all[] =
        "cd / && for f in %s/journal %s/lock %s/keeper %s/output/j0-1 %s/work/j1-1/secret; do "
        "(cat $f || (: >> $f)) >/dev/null 2>&1 && echo touched ${f##*/}; done; "
        "for d in %s %s/output %s/work %s/work/j1-1 %s/keepers; do "
        "ls $d >/dev/null 2>&1 && echo listed ${d##*/}; done; true";
    char line[1500], secret[100];
    struct worker_process p;
    struct node_report *r;
    const char *d;
    struct node n;

    (void) state;
    need_root();
    node_begin(&n, &p, more);
    d = p.dir;
    (void) snprintf(line, sizeof(line), try_all, d, d, d, d, d, d, d, d, d, d);
    (void) snprintf(secret, sizeof(secret), "%s/work/j1-1/secret", d);
    node_assign_shell(&n, "j0", "echo output");
    (void) complete(&n, "j0");
    assign_as(&n, "j1", "nobody", "", "echo x > secret; exec sleep 1000");
    node_wait(n.loop, is_there, secret, "the other job runs");
    assign_as(&n, "j2", "daemon", "", line);
    assert_string_equal(complete(&n, "j2")->tail, "");
    node_assign_shell(&n, "j3", line);
    r = complete(&n, "j3");
    assert_non_null(strstr(r->tail,
                           "touched journal\ntouched lock\ntouched keeper\n"
                           "touched j0-1\ntouched secret\n"));
    assert_non_null(strstr(r->tail, "listed output\nlisted work\nlisted j1-1\nlisted keepers\n"));
    node_kill(&n, "j1", true, true);
    assert_int_equal(node_wait_report(&n, "j1")->outcome, CANCELLED);
    assert_false(is_there(secret));
    node_finish(&n, &p);
}

static void expect_refused(struct node *n, const char *job, const char *user, const char *why) {
    struct node_report *r;

    assign_as(n, job, user, "", "true");
    r = node_wait_report(n, job);
    assert_int_equal(r->outcome, FAILED);
    assert_int_equal(r->reason, BY_START);
    assert_false(r->started);
    if (!strstr(r->message, user) || !strstr(r->message, why))
        fail_msg("%s: %s", user, r->message);
}

/* Goal: whoever is not allowed, or does not exist, is refused in words that name user and cure; "*"
 * is everybody but root. Method: one job each. */
static void test_refusals(void **state) {
    const char *const some[] = {"--users", "daemon,no-such-user", NULL};
    const char *const all[] = {"--users", "*", NULL};
    struct worker_process p;
    struct node n;

    (void) state;
    need_root();
    node_begin(&n, &p, some);
    expect_refused(&n, "j1", "nobody", "worker.users (--users) allows daemon,no-such-user");
    expect_refused(&n, "j2", "root", "worker.users");
    expect_refused(&n, "j3", "no-such-user", "no such user on this worker's host");
    expect_refused(&n, "j4", "daemo", "no such user");
    node_finish(&n, &p);
    node_begin(&n, &p, all);
    expect_refused(&n, "j1", "root", "allows *");
    assign_as(&n, "j2", "nobody", "", "id -un");
    assert_string_equal(complete(&n, "j2")->tail, "nobody\n");
    node_finish(&n, &p);
}

/* Goal: a default user runs what asks for nobody, and then root must be asked for and allowed.
 * Method: both jobs. */
static void test_default_user(void **state) {
    const char *const more[] = {"--default-user", "nobody", NULL};
    struct worker_process p;
    struct node n;

    (void) state;
    need_root();
    node_begin(&n, &p, more);
    node_assign_shell(&n, "j1", "id -un; echo $USER; umask");
    assert_string_equal(complete(&n, "j1")->tail, "nobody\nnobody\n0022\n");
    expect_refused(&n, "j2", "root", "allows no other user");
    assign_as(&n, "j3", "nobody", "/root", "pwd");
    assert_int_equal(node_wait_report(&n, "j3")->reason, BY_START); /* as that user, not as root */
    node_finish(&n, &p);
}

static void write_file(const char *path, const char *text, mode_t mode) {
    FILE *f = fopen(path, "we");

    assert_non_null(f);
    assert_true(fputs(text, f) >= 0);
    assert_int_equal(fclose(f), 0);
    assert_int_equal(chmod(path, mode), 0);
}

static struct node_report *run_with_file(struct node *n, const char *job, const char *user,
                                         const char *file) {
    Chronos__V1__JobSpec__EnvEntry entry = CHRONOS__V1__JOB_SPEC__ENV_ENTRY__INIT, *env = &entry;
    Chronos__V1__JobSpec spec;
    char key[] = "LEVEL", value[] = "of the job";

    node_spec_shell(&spec, "echo \"$PASSWORD,$LEVEL,$PATH\"");
    entry.key = key;
    entry.value = value;
    spec.env = &env;
    spec.n_env = 1;
    spec.user = (char *) (uintptr_t) user;
    spec.env_file = (char *) (uintptr_t) file;
    node_assign(n, job, 1, 7, &spec);
    return node_wait_report(n, job);
}

/* Goal: variables of a file reach the job, above its own; a file that is missing, wrong or closed
 * to the job's user fails the attempt with its name, and the worker goes on. Method: one job each.
 */
static void test_env_file(void **state) {
    const char *const more[] = {"--users", "daemon", NULL};
    struct worker_process p;
    struct node_report *r;
    char path[100];
    struct node n;

    (void) state;
    node_begin(&n, &p, geteuid() == 0 ? more : NULL);
    (void) snprintf(path, sizeof(path), "%s/variables", p.dir);
    r = run_with_file(&n, "j1", "", path);
    assert_int_equal(r->reason, BY_START);
    assert_false(r->started);
    assert_non_null(strstr(r->message, path));
    assert_non_null(strstr(r->message, "No such file"));
    assert_int_equal(r->tail_bytes, 0);
    write_file(path, "PASSWORD='a b'\nLEVEL=of the file\nPATH=/bin\n", 0600);
    assert_string_equal(run_with_file(&n, "j2", "", path)->tail, "a b,of the file,/bin\n");
    write_file(path, "PASSWORD=x\nhunter2\n", 0644);
    r = run_with_file(&n, "j3", "", path);
    assert_int_equal(r->reason, BY_START);
    assert_non_null(strstr(r->message, "line 2: missing \"=\""));
    assert_null(strstr(r->message, "hunter2"));
    r = run_with_file(&n, "j4", "", "/dev/null");
    assert_non_null(strstr(r->message, "not a regular file"));
    if (geteuid() == 0) {
        write_file(path, "PASSWORD=y\n", 0600);
        r = run_with_file(&n, "j5", "daemon", path);
        assert_int_equal(r->reason, BY_START);
        assert_non_null(strstr(r->message, "Permission denied"));
        assert_int_equal(chown(path, 1, 0), 0);
        assert_int_equal(strncmp(run_with_file(&n, "j6", "daemon", path)->tail, "y,of", 4), 0);
    }
    assert_string_equal(n.trouble, "");
    node_finish(&n, &p);
}

/* Goal: a worker without root says what it cannot do. Method: the process itself, as nobody. */
static void test_without_root(void **state) {
    char command[300], out[600] = "";
    FILE *f;

    (void) state;
    (void) snprintf(command, sizeof(command),
                    "%s /proc/%d/exe worker --node localhost:1 --users a,b 2>&1; echo $?",
                    geteuid() == 0 ? "setpriv --reuid=nobody --clear-groups --" : "",
                    (int) getpid());
    f = popen(command, "re");
    assert_non_null(f);
    assert_true(fread(out, 1, sizeof(out) - 1, f) > 0);
    (void) pclose(f);
    if (!strstr(out, "users \"a,b\": only a worker that runs as root") || !strstr(out, "\n2\n"))
        fail_msg("%s", out);
}

int main(int argc, char **argv) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_is_that_user), cmocka_unit_test(test_cannot_touch),
        cmocka_unit_test(test_refusals),     cmocka_unit_test(test_default_user),
        cmocka_unit_test(test_without_root), cmocka_unit_test(test_env_file),
    };

    return worker_tests_main(argc, argv, tests, ARRAY_LEN(tests));
}
