/* The command line parser, on a small tree of its own. */
#include "lib/args/args.h"
#include "lib/args/args_complete.h"
#include "lib/args/args_man.h"

#include <stdarg.h>
#include <setjmp.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

static const char *const colours[] = {"red", "green", NULL};

struct values {
    bool wait;
    const char *name;
    uint64_t count;
    uint64_t timeout_ms;
    uint64_t limit;
    uint32_t colour;
    struct arg_list env;
    size_t seen_rest; /* written by run */
};

#define AT(field) .offset = offsetof(struct values, field)

static const struct arg_option options[] = {
    {"wait", 'w', ARG_FLAG, NULL, "wait", NULL, NULL, AT(wait), 0, 0},
    {"name", 'n', ARG_STRING, "NAME", "name", "none", NULL, AT(name), 0, 0},
    {"count", 0, ARG_UINT, "N", "count", "3", NULL, AT(count), 1, 10},
    {"timeout", 0, ARG_DURATION, "TIME", "timeout", "10s", NULL, AT(timeout_ms), 1, 0},
    {"limit", 0, ARG_SIZE, "SIZE", "limit", NULL, NULL, AT(limit), 0, 1 << 20},
    {"colour", 0, ARG_CHOICE, NULL, "colour", "green", colours, AT(colour), 0, 0},
    {"env", 'e', ARG_LIST, "K=V", "environment", NULL, NULL, AT(env), 0, 0},
};

static int run_leaf(void *values, char **rest, size_t rest_count) {
    const struct values *v = values;

    (void) rest;
    return v->wait ? 40 + (int) rest_count : (int) rest_count;
}

static const struct arg_command leaf = {
    .name = "submit",
    .summary = "submit a thing",
    .positional = "[CMD...]",
    .options = options,
    .options_count = ARRAY_LEN(options),
    .values_bytes = sizeof(struct values),
    .rest_max = 4,
    .run = run_leaf,
};

static int main_raw(int argc, char **argv) {
    return argc * 10 + (strcmp(argv[0], "raw") == 0);
}

static const struct arg_command raw = {.name = "raw", .summary = "own parser", .main = main_raw};
static const struct arg_command *const job_children[] = {&leaf, NULL};
static const struct arg_command job = {.name = "job", .summary = "jobs", .children = job_children};
static const struct arg_command *const root_children[] = {&job, &raw, NULL};
static const struct arg_command root = {
    .name = "prog", .summary = "a program", .children = root_children};

struct parsed {
    struct values v;
    char **rest;
    size_t rest_count;
    struct errtext why;
    int r;
};

/* Parse a NULL-terminated line by @cmd. */
static void parse(const struct arg_command *cmd, char **argv, struct parsed *p) {
    int argc = 0;

    while (argv[argc])
        argc++;
    memset(p, 0, sizeof(*p));
    args_defaults(&leaf, &p->v);
    p->r = args_parse(cmd, argc, argv, &p->v, &p->rest, &p->rest_count, &p->why);
}

static void release(struct parsed *p) {
    free(p->rest);
    args_values_done(&leaf, &p->v);
}

#define LINE(...) ((char *[]){(char *) "submit", __VA_ARGS__, NULL})

/* Goal: every kind of option in every spelling. Method: one line with all, and the defaults. */
static void test_kinds(void **state) {
    struct parsed p;

    (void) state;
    parse(&leaf, ((char *[]){(char *) "submit", NULL}), &p);
    assert_int_equal(p.r, 0);
    assert_string_equal(p.v.name, "none");
    assert_int_equal(p.v.count, 3);
    assert_int_equal(p.v.timeout_ms, 10000);
    assert_int_equal(p.v.colour, 1);
    assert_false(p.v.wait);
    release(&p);

    parse(&leaf,
          LINE((char *) "-w", (char *) "--name=a=b", (char *) "--count", (char *) "7",
               (char *) "--timeout", (char *) "1h30m", (char *) "--limit=64KiB",
               (char *) "--colour", (char *) "red", (char *) "-eA=1", (char *) "-e", (char *) "B=2",
               (char *) "--env=C=3", (char *) "x", (char *) "--", (char *) "--wait"),
          &p);
    assert_int_equal(p.r, 0);
    assert_true(p.v.wait);
    assert_string_equal(p.v.name, "a=b");
    assert_int_equal(p.v.count, 7);
    assert_int_equal(p.v.timeout_ms, 5400000);
    assert_int_equal(p.v.limit, 65536);
    assert_int_equal(p.v.colour, 0);
    assert_int_equal(p.v.env.count, 3);
    assert_string_equal(p.v.env.items[0], "A=1");
    assert_string_equal(p.v.env.items[2], "C=3");
    assert_int_equal(p.rest_count, 2);
    assert_string_equal(p.rest[1], "--wait");
    release(&p);
}

/* Goal: an empty value or argument is rejected in every spelling, unless the table allows it. */
static void test_empty(void **state) {
    static const struct arg_option text = {"name", 0,    ARG_TEXT, "TEXT", "name",
                                           NULL,   NULL, AT(name), 0,      0};
    struct arg_command with_text = leaf, with_command = leaf, resetting = leaf;
    const struct {
        const struct arg_command *cmd;
        const char *words[2];
        const char *error; /* NULL: the line is accepted */
    } cases[] = {
        {&leaf, {"--name", ""}, "--name: the value is empty"},
        {&leaf, {"--name=", "x"}, "--name: the value is empty"},
        {&leaf, {"-n=", "x"}, "--name: the value is empty"},
        {&leaf, {"-e", ""}, "--env: the value is empty"},
        {&leaf, {"x", ""}, "argument 2 is empty"},
        {&leaf, {"--", ""}, "argument 1 is empty"},
        {&with_command, {"", "x"}, "argument 1 is empty"},
        {&with_command, {"x", ""}, NULL},
        {&with_text, {"--name", ""}, NULL},
        {&resetting, {"--name", ""}, NULL},
    };

    (void) state;
    with_text.options = &text;
    with_text.options_count = 1;
    with_command.rest_has_command = true;
    resetting.empty_resets = true;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const char *const *words = cases[i].words;
        struct parsed p;

        parse(cases[i].cmd, LINE((char *) (uintptr_t) words[0], (char *) (uintptr_t) words[1]), &p);
        assert_int_equal(p.r, cases[i].error ? 2 : 0);
        assert_true(!cases[i].error || strstr(p.why.s, cases[i].error));
        release(&p);
    }
}

/* Goal: refusals name the option and what would be right. Method: a table of line and text. */
static void test_refusals(void **state) {
    static const struct {
        const char *arg;
        const char *says;
    } cases[] = {
        {"--nam=x", "did you mean --name?"},
        {"--count=11", "1 to 10 is allowed"},
        {"--count=0", "1 to 10 is allowed"},
        {"--count=x", "decimal digits"},
        {"--timeout=5", "units: d, h, m, s"},
        {"--limit=2MiB", "0B to 1MiB is allowed"},
        {"--colour=blue", "red, green"},
        {"--wait=maybe", "neither true nor false"},
        {"--name", "--name needs a value"},
        {"-z", "unknown option -z"},
        {"--zzzzzzzz", "unknown option --zzzzzzzz"},
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct parsed p;

        parse(&leaf, LINE((char *) cases[i].arg), &p);
        assert_int_equal(p.r, 2);
        if (!strstr(p.why.s, cases[i].says))
            fail_msg("%s says \"%s\", not \"%s\"", cases[i].arg, p.why.s, cases[i].says);
        release(&p);
    }
}

/* Goal: the beginning of an option will do where that was released, when only one begins so. */
static void test_beginnings(void **state) {
    struct arg_command c = leaf;
    char texts[][8] = {"submit", "--cou", "7", "--co=7"};
    char *argv[] = {texts[0], texts[1], texts[2], NULL}, *unclear[] = {texts[0], texts[3], NULL};
    struct values v;
    struct errtext e;
    char **rest = NULL;
    size_t n;

    (void) state;
    assert_int_equal(args_parse(&c, 3, argv, &v, &rest, &n, &e), 2);
    c.abbreviates = true;
    assert_int_equal(args_parse(&c, 3, argv, &v, &rest, &n, &e), 0);
    assert_int_equal(v.count, 7);
    free(rest);
    assert_int_equal(args_parse(&c, 2, unclear, &v, &rest, &n, &e), 2); /* count, colour */
}

/* Goal: bounds on positionals, --help, and a first positional that ends the options. */
static void test_positionals(void **state) {
    struct arg_command strict = leaf;
    struct parsed p;

    (void) state;
    strict.positional = "CMD...";
    strict.rest_after_first = true;
    parse(&strict, ((char *[]){(char *) "submit", NULL}), &p);
    assert_int_equal(p.r, 2);
    assert_non_null(strstr(p.why.s, "missing argument: CMD..."));
    release(&p);
    parse(&strict, LINE((char *) "echo", (char *) "-w", (char *) "--bogus"), &p);
    assert_int_equal(p.r, 0);
    assert_false(p.v.wait);
    assert_int_equal(p.rest_count, 3);
    release(&p);
    parse(&strict, LINE((char *) "1", (char *) "2", (char *) "3", (char *) "4", (char *) "5"), &p);
    assert_int_equal(p.r, 2);
    assert_non_null(strstr(p.why.s, "\"5\""));
    release(&p);
    parse(&strict, LINE((char *) "--help"), &p);
    assert_int_equal(p.r, 1);
    release(&p);
}

/* Goal: words choose the command, exit codes come back, unknown words are usage errors. */
static void test_dispatch(void **state) {
    char *ok[] = {(char *) "prog", (char *) "job", (char *) "submit",
                  (char *) "-w",   (char *) "a",   NULL};
    char *raw_line[] = {(char *) "prog", (char *) "raw", (char *) "--x", NULL};
    char *unknown[] = {(char *) "prog", (char *) "jbo", NULL};
    char *none[] = {(char *) "prog", NULL};
    char *bad[] = {(char *) "prog", (char *) "job", (char *) "submit", (char *) "--count=x", NULL};

    (void) state;
    assert_int_equal(args_dispatch(&root, 5, ok), 41);
    assert_int_equal(args_dispatch(&root, 3, raw_line), 21);
    assert_int_equal(args_dispatch(&root, 2, unknown), EXIT_CODE_USAGE);
    assert_int_equal(args_dispatch(&root, 1, none), EXIT_CODE_USAGE);
    assert_int_equal(args_dispatch(&root, 4, bad), EXIT_CODE_USAGE);
}

/* Goal: suggestions are near or absent. */
static void test_suggest(void **state) {
    static const char *const names[] = {"submit", "list", "cancel", "node.listen"};

    (void) state;
    assert_string_equal(args_suggest("sumbit", names, 4), "submit");
    assert_string_equal(args_suggest("lst", names, 4), "list");
    assert_string_equal(args_suggest("listen", names, 4), "list");
    assert_string_equal(args_suggest("node.lisen", names, 4), "node.listen");
    assert_null(args_suggest("xyz", names, 4));
    /* Two letters that were swapped are one mistake. */
    assert_string_equal(args_suggest("wiat", (const char *const[]){"at", "wait"}, 2), "wait");
}

static void expect_in(const char *text, const char *part) {
    if (!strstr(text, part))
        fail_msg("\"%s\" is missing in:\n%s", part, text);
}

/* Goal: help holds every command, option and default of the tables. */
static void test_help(void **state) {
    char *text = NULL;
    size_t len = 0;
    FILE *f = open_memstream(&text, &len);

    (void) state;
    assert_non_null(f);
    args_help(&leaf, "prog job submit", f);
    args_help(&root, "prog", f);
    assert_int_equal(fclose(f), 0);
    expect_in(text, "prog job submit [options] [CMD...]");
    expect_in(text, "-n, --name NAME");
    expect_in(text, "red|green");
    expect_in(text, "(default 10s)");
    expect_in(text, "job          jobs");
    free(text);
}

/* Goal: the manual page has what the help has, and no text of ours is taken for a word of man's.
 * Method: a command whose texts begin with a dot, a quote and a backslash. */
static void test_man(void **state) {
    struct arg_command c = leaf;
    const struct arg_command *const children[] = {&c, NULL};
    const struct arg_command above = {.name = "job", .summary = "jobs", .children = children};
    char *text = NULL;
    size_t len = 0;
    FILE *f = open_memstream(&text, &len);

    (void) state;
    assert_non_null(f);
    c.details = "First\n.second\n\n  kept as it is";
    c.examples = "  a\\b\n'c' -d";
    args_man(&above, "prog job", "1.2.3", "prog(1)", f);
    assert_int_equal(fclose(f), 0);
    expect_in(text, ".TH PROG-JOB 1 \"\" \"Chronos 1.2.3\"");
    expect_in(text, "prog\\-job \\- jobs\n");
    expect_in(text, ".SS prog job submit\n");
    expect_in(text, "\\fB\\-n\\fR, \\fB\\-\\-name\\fR \\fINAME\\fR\nname (default none)\n");
    expect_in(text, "\\-\\-colour\\fR red|green\n");
    expect_in(text, "First\n\\&.second\n.PP\n.nf\n  kept as it is\n.fi\n");
    expect_in(text, "  a\\eb\n\\&'c' \\-d\n");
    expect_in(text, ".SH SEE ALSO\nprog(1)\n");
    free(text);
}

/* What may stand where the last of @words is typed: "WORD ...|what", or "-" for nothing. */
static const char *completed(const char *const *words, char out[256]) {
    struct arg_completion c;
    size_t count = 0, len = 0;
    char line[256];
    FILE *f = tmpfile();

    assert_non_null(f);
    while (words[count])
        count++;
    out[0] = '\0';
    if (!args_complete(&root, words, count, &c)) {
        (void) fclose(f);
        return "-";
    }
    args_complete_print(&c, f);
    rewind(f);
    while (fgets(line, sizeof(line), f))
        len += (size_t) snprintf(out + len, 256 - len, "%.*s ", (int) strcspn(line, "\t"), line);
    (void) snprintf(out + len, 256 - len, "|%s%s", c.what, c.is_command_line ? "--" : "");
    (void) fclose(f);
    return out;
}

/* Goal: commands, options, choices and places are known wherever a word is typed, also as bash and
 * others cut words at "=". Method: a table of lines and answers. */
static void test_complete(void **state) {
    static const struct {
        const char *words[8];
        const char *want;
    } cases[] = {
        {{""}, "job raw |"},
        {{"j"}, "job |"},
        {{"job", ""}, "submit |"},
        {{"bogus", ""}, "-"},
        {{"job", "submit", ""}, "|CMD"},
        {{"job", "submit", "--col"}, "--colour |CMD"},
        {{"job", "submit", "--colour", ""}, "red green |"},
        {{"job", "submit", "--colour", "=", "g"}, "green |"},
        {{"job", "submit", "--colour=r"}, "--colour=red |"},
        {{"job", "submit", "--name", ""}, "|NAME"},
        {{"job", "submit", "-n", "x", "--wait", ""}, "|CMD"},
        {{"job", "submit", "a", "b", ""}, "|CMD"},
        {{"job", "submit", "--", "--col"}, "|--"},
    };
    char out[256];

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        assert_string_equal(completed(cases[i].words, out), cases[i].want);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_kinds),       cmocka_unit_test(test_refusals),
        cmocka_unit_test(test_empty),       cmocka_unit_test(test_beginnings),
        cmocka_unit_test(test_positionals), cmocka_unit_test(test_dispatch),
        cmocka_unit_test(test_suggest),     cmocka_unit_test(test_help),
        cmocka_unit_test(test_man),         cmocka_unit_test(test_complete),
    };

    return cmocka_run_group_tests_name("args", tests, NULL, NULL);
}
