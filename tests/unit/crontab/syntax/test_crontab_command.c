/* Goal: a worker recovers the shell, command, input and variables of an entry from its stored form,
 * and leaves every other script alone. Method: generate the parts, write them as a crontab, read
 * it, and unpack the job; CHRONOS_SEED. */
#include "base/rand.h"
#include "crontab/syntax/crontab.h"
#include "lib/job/cron_command.h"
#include "unit/seed.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#define PICK(rng, list) ((list)[rng_below(rng, ARRAY_LEN(list))])

/* The pieces imitate the stored form. An input can also have several lines. */
static const char *random_text(struct rng *rng, bool is_input, struct arena *arena) {
    static const char *const pieces[] = {
        "x",     " ",    "'",      "\"",         "$A",       "\351",    "\033",
        "'\\''", "\303", "; eval", "CRON_INPUT", "exec <<'", "export ", "'\"$(printf '\\101')\"'"};
    const char *text = "";

    for (uint64_t n = rng_below(rng, 6); n > 0; n--)
        text = arena_printf(arena, "%s%s", text,
                            is_input && rng_below(rng, 3) == 0 ? "\n" : PICK(rng, pieces));
    return text;
}

static const char *value_of(const Chronos__V1__JobSpec *job, const struct cron_command *c,
                            const char *wanted) {
    const char *name = c->variables;

    for (size_t i = 0; i < c->variables_count; i++) {
        const char *value = name + strlen(name) + 1;

        if (strcmp(name, wanted) == 0)
            return value;
        name = value + strlen(value) + 1;
    }
    for (size_t i = 0; i < job->n_env; i++)
        if (strcmp(job->env[i]->key, wanted) == 0)
            return job->env[i]->value;
    return "(unset)";
}

static void check_entry(struct rng *rng, struct arena *arena) {
    static const char *const shells[] = {"/bin/sh", "/bin/bash", "/opt/\351/sh"};
    static const char *const names[] = {"A", "CHRONOS_TOKEN", "CRON_RULES"};
    const struct crontab_options o = {.name = "tab",
                                      .time_zone = "UTC",
                                      .prefix = "",
                                      .dialect = *cron_dialect_find("debian"),
                                      .is_lenient = true};
    const char *shell = PICK(rng, shells), *name = PICK(rng, names);
    const char *value = arena_printf(arena, "v%sv", random_text(rng, false, arena));
    const char *command = arena_printf(arena, "c%sc", random_text(rng, false, arena));
    char *input = arena_strdup(arena, random_text(rng, true, arena));
    char *written = arena_strdup(arena, input);
    _cleanup_(buf_done) struct buf notes = {.max = 1 << 16};
    const size_t len = strlen(input);
    struct schedule_list l;
    struct cron_command c;
    struct errtext why;
    const char *text;

    for (char *p = written; (p = strchr(p, '\n'));)
        *p = '%';
    text = arena_printf(arena, "SHELL=%s\n%s=%s\nB=b\n@daily %s%%%s\n", shell, name, value, command,
                        written);
    if (crontab_read(text, strlen(text), &o, arena, &l, &notes, &why) != 0)
        fail_msg("%s\n%s", why.s, text);
    assert_int_equal(cron_command_unpack(l.items[0]->job, arena, &c), 0);
    assert_string_equal(c.shell, shell);
    assert_string_equal(c.text, command);
    assert_string_equal(value_of(l.items[0]->job, &c, name), value);
    assert_string_equal(value_of(l.items[0]->job, &c, "B"), "b");
    assert_int_equal(c.input != NULL, len > 0);
    if (len > 0 && input[len - 1] == '\n')
        input[len - 1] = '\0';
    if (c.input)
        assert_string_equal(c.input, arena_printf(arena, "%s\n", input));
}

static void test_generated(void **state) {
    struct rng rng = rng_seed(test_seed());

    (void) state;
    for (int i = 0; i < 5000; i++) {
        _cleanup_(arena_done) struct arena arena = {0};

        arena_init(&arena, 1 << 24);
        check_entry(&rng, &arena);
    }
}

static void expect_unchanged(const char *script, bool like_cron) {
    Chronos__V1__JobSpec job = CHRONOS__V1__JOB_SPEC__INIT;
    _cleanup_(arena_done) struct arena arena = {0};
    struct cron_command c;

    arena_init(&arena, 1 << 20);
    job.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL;
    job.shell = arena_strdup(&arena, script);
    job.like_cron = like_cron;
    assert_int_equal(cron_command_unpack(&job, &arena, &c), 0);
    assert_string_equal(c.shell, "/bin/sh");
    assert_string_equal(c.text, script);
    assert_true(!c.input && c.variables_count == 0 && !c.is_escaped);
}

static void test_other_scripts(void **state) {
    static const char *const scripts[] = {
        "eval 'run'",
        "export A='1'; eval 'run'",
        "export CHRONOS_A='1'; export PATH='/opt'; eval 'run'",
        "export CHRONOS_A='1'; eval 'run'; more",
        "export CHRONOS_A='1'; eval 'run' 'it'",
        "export CHRONOS_A='1'$B; eval 'run'",
        "export CHRONOS_A='1'; exec 'run'",
        "export CHRONOS_A='1'; exec 'sh' '-c' 'run'",
        "export CHRONOS_A='1'; exec '/bin/sh' '-c' 'run' 'a' 'b'",
        "eval 'a'\"$(printf '\\012')\"'b'",
        "eval 'a'\"$(printf '\\000')\"'b'",
        "exec <<'CRON_INPUT' >log\na\nCRON_INPUT\ncat",
        "exec <<'CRON_INPUT'x\na\nCRON_INPUT\ncat",
        "exec <<'CRON_INPUT'\nCRON_INPUT\ncat",
        "exec <<'CRON_INPUT'\na\ncat",
        "true; exec <<'CRON_INPUT'\na\nCRON_INPUT\ncat",
    };
    char packed[] = "export CHRONOS_A='a'\\''b'; eval 'c'\"$(printf '\\351')\"'d'";

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(scripts); i++)
        expect_unchanged(scripts[i], true);
    expect_unchanged(packed, false);
    for (size_t len = strlen(packed); len-- > 0;) {
        packed[len] = '\0';
        if (strcmp(packed, "export CHRONOS_A='a'\\''b'; eval 'c'") != 0)
            expect_unchanged(packed, true);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_generated),
                                       cmocka_unit_test(test_other_scripts)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
