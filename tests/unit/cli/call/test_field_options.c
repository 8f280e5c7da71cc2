/* The options that the fields of schedules and jobs have. */
#include "cli/call/field_options.h"

#include <stdarg.h>
#include <setjmp.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#define ARENA_BYTES ((size_t) 1024 * 1024)

static const struct arg_group *const of_job[] = {&field_options_job, NULL};
static const struct arg_group *const of_schedule[] = {&field_options_schedule, &field_options_runs,
                                                      NULL};
static const struct arg_command submit = {.name = "submit",
                                          .groups = of_job,
                                          .values_bytes = sizeof(struct field_options),
                                          .rest_max = 9};
static const struct arg_command update = {.name = "update",
                                          .groups = of_schedule,
                                          .values_bytes = sizeof(struct field_options),
                                          .rest_max = 9};

/* Parse a NULL-terminated line and put it into the messages. */
static int apply(const struct arg_command *cmd, const char *const *line,
                 Chronos__V1__ScheduleSpec *s, Chronos__V1__JobSpec *j, struct arena *arena) {
    struct field_options *o = calloc(1, sizeof(*o));
    struct errtext why = {""};
    size_t count = 0;
    char **rest = NULL;
    int argc = 0, r;

    while (line[argc])
        argc++;
    args_defaults(cmd, o);
    if (args_parse(cmd, argc, (char **) (uintptr_t) line, o, &rest, &count, &why) != 0)
        fail_msg("%s", why.s);
    r = field_options_apply(o, s, j, rest, count, arena);
    args_values_done(cmd, o);
    free(rest);
    free(o);
    return r;
}

#define LINE(...) ((const char *[]){"x", __VA_ARGS__, NULL})

/* An option of single jobs may be one of schedules, too, and mean something else. */
static size_t of_schedules(const char *name) {
    size_t found = 0;

    for (size_t i = 0; i < schedule_fields_count; i++)
        found += schedule_fields[i].flag.name && strcmp(schedule_fields[i].flag.name, name) == 0;
    return found;
}

static void expect_options(const struct arg_command *cmd, const struct schedule_field *fields,
                           size_t count, bool in_schedule) {
    for (size_t k = 0; k < count; k++) {
        const char *name =
            in_schedule && fields[k].schedule_flag ? fields[k].schedule_flag : fields[k].flag.name;
        struct arg_option o;
        size_t found = 0;

        for (size_t i = 0; name && args_option(cmd, i, &o); i++)
            found += strcmp(o.name, name) == 0;
        if (name && found != (in_schedule && fields[k].submit_only ? of_schedules(name) : 1))
            fail_msg("%s: --%s is there %zu times", cmd->name, name, found);
        if (!name && strcmp(fields[k].key, "name") != 0)
            fail_msg("%s has no option", fields[k].key);
    }
}

static void expect_distinct(const struct arg_command *cmd) {
    struct arg_option a, b;

    for (size_t i = 0; args_option(cmd, i, &a); i++) {
        for (size_t k = 0; k < i && args_option(cmd, k, &b); k++) {
            if (strcmp(a.name, b.name) == 0 || (a.alias && a.alias == b.alias))
                fail_msg("%s: --%s and --%s are called the same", cmd->name, a.name, b.name);
        }
    }
}

/* Goal: every field can be given, and no option hides another. Method: go through the tables. */
static void test_every_field(void **state) {
    (void) state;
    expect_options(&submit, schedule_job_fields, schedule_job_fields_count, false);
    expect_options(&update, schedule_job_fields, schedule_job_fields_count, true);
    expect_options(&update, schedule_fields, schedule_fields_count, true);
    expect_distinct(&submit);
    expect_distinct(&update);
}

/* Goal: each kind of field arrives in its message, that of the job or that of the schedule. */
static void test_apply(void **state) {
    Chronos__V1__ScheduleSpec s = CHRONOS__V1__SCHEDULE_SPEC__INIT;
    Chronos__V1__JobSpec j = CHRONOS__V1__JOB_SPEC__INIT;
    struct arena arena;

    (void) state;
    arena_init(&arena, ARENA_BYTES);
    assert_int_equal(apply(&update,
                           LINE("--label", "team=a", "--job-label", "kind=b", "--job-name", "n",
                                "--overlap=allow", "--cpus", "1.5", "--limits-optional", "-tnone",
                                "--", "echo", "-n"),
                           &s, &j, &arena),
                     0);
    assert_int_equal(s.n_labels, 1);
    assert_string_equal(s.labels[0]->value, "a");
    assert_string_equal(j.labels[0]->key, "kind");
    assert_string_equal(j.name, "n");
    assert_int_equal(s.overlap, CHRONOS__V1__OVERLAP_POLICY__OVERLAP_POLICY_ALLOW);
    assert_int_equal(j.cpu_milli, 1500);
    assert_true(j.limits_optional);
    assert_int_equal(j.run_timeout_ms, -1);
    assert_int_equal(j.command->n_argv, 2);

    /* A second line changes what it names: a list is replaced, a switch goes off again. */
    assert_int_equal(apply(&update, LINE("--label=x=1", "--label=y=2", "--limits-optional=false"),
                           &s, &j, &arena),
                     0);
    assert_int_equal(s.n_labels, 2);
    assert_false(j.limits_optional);
    assert_int_equal(j.cpu_milli, 1500);

    s.job = &j;
    assert_true(field_options_unset(&s, "cpus"));
    assert_true(field_options_unset(&s, "run_timeout"));
    assert_true(field_options_unset(&s, "label"));
    assert_true(field_options_unset(&s, "job-name"));
    assert_false(field_options_unset(&s, "shell"));
    assert_int_equal(j.cpu_milli, 0);
    assert_int_equal(j.run_timeout_ms, 0);
    assert_int_equal(s.n_labels, 0);
    assert_int_equal(j.n_labels, 1);
    assert_string_equal(j.name, "");
    arena_done(&arena);
}

/* Goal: what contradicts itself or cannot be read is a usage error. */
static void test_refusals(void **state) {
    static const char *const lines[][5] = {
        {"x", "--timeout=5m", "--no-timeout"},
        {"x", "--shell=ls", "ls"},
        {"x", "--env", "A"},
        {"x", "--memory=much"},
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(lines); i++) {
        Chronos__V1__JobSpec j = CHRONOS__V1__JOB_SPEC__INIT;
        struct arena arena;

        arena_init(&arena, ARENA_BYTES);
        assert_int_equal(apply(&submit, lines[i], NULL, &j, &arena), EXIT_CODE_USAGE);
        arena_done(&arena);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_every_field),
        cmocka_unit_test(test_apply),
        cmocka_unit_test(test_refusals),
    };

    return cmocka_run_group_tests_name("field_options", tests, NULL, NULL);
}
