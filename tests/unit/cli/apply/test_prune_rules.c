/* The decisions of `schedule apply` that need no cluster: the guard of a prune, and ownership by
 * source. system.deploy_generated and system.prune test them through the command. */
#include "cli/apply/by_source.h"

#include "cli/apply/source_name.h"
#include "cli/must.h"

#include <stdarg.h>
#include <setjmp.h>
#include <string.h>
#include <cmocka.h>

#define SCOPE(x) CHRONOS__V1__PAUSE_SCOPE__PAUSE_SCOPE_##x
#define ARENA(name) _cleanup_(arena_done) struct arena name = {.max_bytes = SCHEDULE_ARENA_BYTES}

/* Returns a stored schedule with @source, and with the label @key=x unless @key is NULL. */
static Chronos__V1__Schedule *stored(const char *source, const char *key, struct arena *arena) {
    Chronos__V1__Schedule *s = must_have(arena_zalloc(arena, sizeof(*s)));

    chronos__v1__schedule__init(s);
    s->spec = must_have(arena_zalloc(arena, sizeof(*s->spec)));
    chronos__v1__schedule_spec__init(s->spec);
    s->spec->name = must_have(arena_strdup(arena, "nightly"));
    s->spec->source = must_have(arena_strdup(arena, source));
    if (key)
        schedule_field_put(schedule_field_of("labels", /* job= */ false), &s->spec->base, key, "x",
                           arena);
    s->owner = must_have(arena_alloc(arena, sizeof(*s->owner)));
    *s->owner = schedule_owner_derive(s->spec);
    return s;
}

static struct schedule_argument directory = {.path = "-", .name = "shop"};
static const struct schedule_files whole_directory = {.arguments = &directory, .count = 1};

/* Goal: only a name identifies a source, and neither a host nor a longer name counts as that name.
 */
static void test_names(void **state) {
    static const char *const unnamed[] = {"shop:/etc/a.yaml", "shop.example/ops:a.yaml",
                                          "pipe://0123", "standard input", "long path 0123"};

    (void) state;
    assert_true(source_name_is("shop:a.yaml", "shop"));
    assert_true(source_name_is("shop:", "shop"));
    assert_false(source_name_is("shop:a.yaml", "shop-2"));
    assert_false(source_name_is("shop-2:a.yaml", "shop"));
    assert_false(source_name_is("shop:a.yaml", ""));
    assert_false(source_name_is("", ""));
    for (size_t i = 0; i < ARRAY_LEN(unnamed); i++) {
        assert_false(source_name_is(unnamed[i], "shop"));
        assert_true(source_name_is(unnamed[i], ""));
    }
}

/* Goal: a deletion needs permission if the schedule's own pause exists or cannot be seen. */
static void test_paused(void **state) {
    static const struct {
        Chronos__V1__PauseScope scope;
        bool is_risk;
    } cases[] = {{SCOPE(SCHEDULE), true}, {SCOPE(ALL_WORK), true}, {SCOPE(ALL_SCHEDULES), false}};
    ARENA(arena);

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct prune_guard g = {.arena = &arena, .files = &whole_directory};
        Chronos__V1__Schedule *s = stored("shop:a.yaml", NULL, &arena);

        s->paused = true;
        s->pause_scope = cases[i].scope;
        prune_guard_note_defined(&g, s);
        assert_false(prune_guard_rejects(&g));
        prune_guard_note_deleted(&g, s);
        g.permits[PRUNE_RISK_WHOLE_SOURCE] = true;
        assert_int_equal(prune_guard_rejects(&g), cases[i].is_risk);
        g.permits[PRUNE_RISK_PAUSED] = true;
        assert_false(prune_guard_rejects(&g));
    }
}

/* Goal: a deletion needs permission unless the files define a schedule of the same source. */
static void test_whole_source(void **state) {
    static const struct {
        const char *defined, *deleted;
        bool is_risk;
    } cases[] = {
        {"shop:a.yaml", "shop:b.yaml", false},
        {"blog:a.yaml", "shop:a.yaml", true},
        {"shop-2:a.yaml", "shop:a.yaml", true},
        {"web1:/a.yaml", "shop:a.yaml", true},
        {"", "shop:a.yaml", true},
    };
    ARENA(arena);

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct prune_guard g = {
            .arena = &arena, .files = &whole_directory, .permits[PRUNE_RISK_PAUSED] = true};

        prune_guard_note_defined(&g, stored(cases[i].defined, NULL, &arena));
        prune_guard_note_deleted(&g, stored(cases[i].deleted, NULL, &arena));
        assert_int_equal(prune_guard_rejects(&g), cases[i].is_risk);
        g.permits[PRUNE_RISK_WHOLE_SOURCE] = true;
        assert_false(prune_guard_rejects(&g));
    }
}

/* Goal: a deletion needs permission if no argument can be the file of the schedule. */
static void test_whole_file(void **state) {
    static const struct {
        const char *passed, *defined, *deleted;
        bool is_risk;
    } cases[] = {
        {"a.yaml", "shop:a.yaml", "shop:b.yaml", true},
        {"a.yaml", "shop:a.yaml", "shop:sub/a.yaml", true},
        {"a.yaml", "shop:a.yaml", "shop:a.yaml", false},
        {"new.yaml", "shop:old.yaml", "shop:old.yaml", true},
        {"b.yaml", "shop:a.yaml", "shop:sub/b.yaml", false},
        {"a.yaml", "shop:a.yaml", "shop:", false},
        {NULL, "shop:a.yaml", "shop:b.yaml", false},
    };
    ARENA(arena);

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct schedule_argument arguments[] = {
            {.path = "-", .name = "blog"}, {.path = "-", .name = "shop", .file = cases[i].passed}};
        const struct schedule_files files = {.arguments = arguments, .count = ARRAY_LEN(arguments)};
        struct prune_guard g = {.arena = &arena, .files = &files};

        prune_guard_note_defined(&g, stored(cases[i].defined, NULL, &arena));
        prune_guard_note_deleted(&g, stored(cases[i].deleted, NULL, &arena));
        assert_int_equal(prune_guard_rejects(&g), cases[i].is_risk);
        g.permits[PRUNE_RISK_WHOLE_FILE] = true;
        assert_false(prune_guard_rejects(&g));
    }
}

/* Goal: a permitted risk does not hide a later one that is not permitted. */
static void test_several_risks(void **state) {
    ARENA(arena);
    struct prune_guard g = {
        .arena = &arena, .files = &whole_directory, .permits[PRUNE_RISK_WHOLE_SOURCE] = true};

    (void) state;
    prune_guard_note_deleted(&g, stored("shop:a.yaml", NULL, &arena));
    assert_false(prune_guard_rejects(&g));
    prune_guard_note_left(&g, stored("blog:a.yaml", NULL, &arena));
    assert_true(prune_guard_rejects(&g));
}

/* A command with the two sources "shop" and "search". */
struct command {
    struct schedule_argument arguments[2];
    struct arg_list labels;
    struct apply_request request;
    struct prune_guard guard;
    struct apply_round round;
};

static const struct schedule_plan_options *start(struct command *c, struct arena *arena) {
    *c = (struct command){
        .arguments = {{.name = "shop"}, {.name = "search"}},
        .request = {.files = {.arguments = c->arguments, .count = 2}, .labels = &c->labels},
        .round = {.request = &c->request, .arena = arena, .plan.guard = &c->guard}};
    by_source_start(&c->round);
    return &c->round.plan;
}

/* Goal: each kind of owner gives the claim and the deletion that the manual states. */
static void test_owners(void **state) {
    static const struct {
        const char *source, *label;
        enum schedule_claim claim;
        bool is_pruned;
    } cases[] = {
        {"shop:elsewhere/b.yaml", NULL, SCHEDULE_CLAIM_OWN, true},
        {"shop:", APP_LABEL, SCHEDULE_CLAIM_OWN, true},
        {"search:a.yaml", NULL, SCHEDULE_CLAIM_NONE, true},
        {"blog:a.yaml", NULL, SCHEDULE_CLAIM_NONE, false},
        {"shop:/a.yaml", NULL, SCHEDULE_CLAIM_NONE, false},
        {"pipe://0123", NULL, SCHEDULE_CLAIM_NONE, false},
        {"", APP_LABEL, SCHEDULE_CLAIM_NONE, false},
        {"", CRONTAB_FILE_LABEL, SCHEDULE_CLAIM_OWN, false},
        {"", NULL, SCHEDULE_CLAIM_OWN, false},
    };
    ARENA(arena);
    struct command c;
    const struct schedule_plan_options *o = start(&c, &arena);

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const Chronos__V1__Schedule *s = stored(cases[i].source, cases[i].label, &arena);
        const bool is_foreign = cases[i].claim == SCHEDULE_CLAIM_NONE;

        c.request.take_over = false;
        assert_int_equal(o->claim(o->arg, s, "shop:a.yaml"), cases[i].claim);
        assert_int_equal(o->may_prune(o->arg, s), cases[i].is_pruned);
        c.request.take_over = true;
        assert_int_equal(o->claim(o->arg, s, "shop:a.yaml"),
                         is_foreign ? SCHEDULE_CLAIM_TAKE_OVER : cases[i].claim);
        assert_int_equal(o->may_prune(o->arg, s), cases[i].is_pruned);
    }
}

/* Goal: --label only narrows a prune. */
static void test_label(void **state) {
    const char *label = "team=x";
    ARENA(arena);
    struct command c;
    const struct schedule_plan_options *o = start(&c, &arena);

    (void) state;
    c.labels = (struct arg_list){.items = &label, .count = 1};
    assert_true(o->may_prune(o->arg, stored("shop:a.yaml", "team", &arena)));
    assert_false(o->may_prune(o->arg, stored("shop:a.yaml", "site", &arena)));
    assert_false(o->may_prune(o->arg, stored("", "team", &arena)));
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_names),        cmocka_unit_test(test_paused),
        cmocka_unit_test(test_whole_source), cmocka_unit_test(test_several_risks),
        cmocka_unit_test(test_owners),       cmocka_unit_test(test_label),
        cmocka_unit_test(test_whole_file),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
