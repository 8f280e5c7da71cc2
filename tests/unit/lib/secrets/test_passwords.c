#include "lib/secrets/masked.h"
#include "lib/secrets/passwords.h"

#include "base/rand.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#define ARENA_BYTES (1U << 20)

#define FORTY_BYTES "0123456789012345678901234567890123456789"
#define LONG_WORD FORTY_BYTES FORTY_BYTES FORTY_BYTES FORTY_BYTES FORTY_BYTES

static Chronos__V1__JobSpec shell_job(const char *line) {
    Chronos__V1__JobSpec job = CHRONOS__V1__JOB_SPEC__INIT;

    job.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL;
    job.shell = (char *) (uintptr_t) line;
    return job;
}

/* Goal: the common forms are masked, and references to passwords and similar options are not. */
static void test_forms(void **state) {
    static const char *const cases[][2] = {
        {"mysqldump -u app -ps3cret shop", "mysqldump -u app -p(hidden) shop"},
        {"PGPASSWORD='a b' pg_dump; X_TOKEN=1", "PGPASSWORD='(hidden)' pg_dump; X_TOKEN=(hidden)"},
        {"sync --password s3 --api-key=k", "sync --password (hidden) --api-key=(hidden)"},
        {"wget 'https://ann:pw@db/?token=t&a=1'",
         "wget 'https://ann:(hidden)@db/?token=(hidden)&a=1'"},
        {"wget http://db/?a=1&key=k", "wget http://db/?a=1&key=(hidden)"},
        {"wget http://db/?q=" LONG_WORD "&key=k", "wget http://db/?q=" LONG_WORD "&key=(hidden)"},
        {"wget db/?a=1&&PGPASSWORD='a&b' psql", "wget db/?a=1&&PGPASSWORD='(hidden)' psql"},
        {"curl -fsuann:pw -duser:ann db", "curl -fsuann:(hidden) -duser:ann db"},
        {"curl -uann:pw db; curl -su ann:pw db",
         "curl -uann:(hidden) db; curl -su ann:(hidden) db"},
        {"curl -u ann:pw -H 'Authorization: Bearer t'",
         "curl -u ann:(hidden) -H 'Authorization: Bearer (hidden)'"},
        {"BORG_PASSPHRASE=x borg; redis-cli -a x save",
         "BORG_PASSPHRASE=(hidden) borg; redis-cli -a (hidden) save"},
        {"sshpass -p pw ssh -p 22 db", "sshpass -p (hidden) ssh -p 22 db"},
        {"su pg -c \"PGPASSWORD=\\\"a b\\\" psql\"",
         "su pg -c \"PGPASSWORD=\\\"(hidden)\\\" psql\""},
        {"PGPASSWORD=a\\&b$(echo \"c )\" d)`e f` psql", "PGPASSWORD=(hidden) psql"},
        {"$(which mysql) -pa --token \\\n b", "$(which mysql) -p(hidden) --token \\\n (hidden)"},
        {"X_TOKEN=$'a\\' b'c run", "X_TOKEN=(hidden) run"},
        {"n=$(mysql -e 'a;b' -pa) && run", "n=$(mysql -e 'a;b' -p(hidden)) && run"},
        {"dump -c '--password=a b' 'host=h password=a&b'",
         "dump -c '--password=(hidden)' 'host=h password=(hidden)'"},
        {"# it's\nPGPASSWORD='a b' psql", "# it's\nPGPASSWORD='(hidden)' psql"},
        {"export A='a'\\''b'; eval 'run'", "export A='(hidden)'; eval 'run'"},
        {"export A='a'&&export B='b'; exec 'run'",
         "export A='(hidden)'&&export B='(hidden)'; exec 'run'"},
        {"export A='a'; ssh h 'mysql -p$PW db'; X_TOKEN=\"${T}\" A_PASS=`cat f` run", NULL},
        {"mysql -p$PW; mkdir -pv a; pg_dump --no-password shop", NULL},
        {"run --password-file /etc/pw --token=$(cat t) http://db:8080/a@b", NULL},
    };
    _cleanup_(arena_done) struct arena arena = {0};

    (void) state;
    arena_init(&arena, ARENA_BYTES);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        Chronos__V1__JobSpec job = shell_job(cases[i][0]);

        assert_int_equal(masked_hide(&job, &arena), 0);
        assert_string_equal(job.shell, cases[i][cases[i][1] != NULL]);
        assert_int_equal(masked_any(&job), cases[i][1] != NULL);
    }
}

/* Goal: an argument is recognized by the program and the preceding option. */
static void test_arguments(void **state) {
    const char *argv[] = {"/bin/mysqldump", "-pOne", "--password", "Two", "shop"};
    Chronos__V1__Command command = {.argv = (char **) (uintptr_t) argv, .n_argv = ARRAY_LEN(argv)};
    Chronos__V1__JobSpec job = {.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_COMMAND,
                                .command = &command};
    _cleanup_(arena_done) struct arena arena = {0};

    (void) state;
    arena_init(&arena, ARENA_BYTES);
    assert_int_equal(masked_hide(&job, &arena), 0);
    assert_string_equal(arena_printf(&arena, "%s %s %s", argv[1], argv[3], argv[4]),
                        "-p(hidden) (hidden) shop");
    assert_true(masked_any(&job));
}

/* Goal: any masked command can be written back, and a changed one gets no password. */
static void test_round_trip(void **state) {
    static const char *const parts[] = {" ", "'", "\"", "mysql", " -p", "password=", "://",
                                        ":", "@", "x",  "$",     ";",   "curl -u "};
    struct rng rng = rng_seed(1);
    size_t masked = 0;

    (void) state;
    for (int i = 0; i < 20000; i++) {
        _cleanup_(arena_done) struct arena arena = {0};
        char line[128] = "", *end = line;
        Chronos__V1__JobSpec stored = shell_job(line), job = stored, changed;
        struct errtext why;

        for (int n = 0; n < 10; n++)
            end = stpcpy(end, parts[rng_range(&rng, 0, ARRAY_LEN(parts) - 1)]);
        arena_init(&arena, ARENA_BYTES);
        assert_int_equal(masked_hide(&job, &arena), 0);
        if (job.shell == line)
            continue;
        masked++;
        changed = shell_job(arena_printf(&arena, "echo %s", job.shell));
        if (masked_restore(&changed, &stored, &why) != 1)
            fail_msg("%s was masked as %s", line, job.shell);
        assert_int_equal(masked_restore(&job, &stored, &why), 0);
        assert_string_equal(job.shell, line);
    }
    assert_true(masked > 1000);
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_forms),
                                       cmocka_unit_test(test_arguments),
                                       cmocka_unit_test(test_round_trip)};

    return cmocka_run_group_tests_name("passwords", tests, NULL, NULL);
}
