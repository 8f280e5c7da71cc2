/* `chronos schedule apply`: definitions in files. */
#include "cli/schedule/cli_schedule.h"

#include "cli/call/field_options.h"
#include "cli/must.h"
#include "cli/schedule/schedule_prune.h"
#include "lib/schedule/schedule_owner.h"

#include <errno.h>
#include <inttypes.h>
#include <sys/random.h>
#include <unistd.h>

#define FILES_MAX 1000
#define ROUNDS_MAX 6
#define BACKOFF_US 50000U /* each round doubles this bound of the random wait */

struct apply_values {
    struct cli_common common;
    struct arg_list files, labels;
    const char *source;
    bool dry_run, check, prune, all, take_over, fail_if_left_behind;
};

static int check_options(const struct apply_values *v, size_t paths) {
    if (paths == 0)
        return cli_usage("a file is required: chronos schedule apply -f FILE.yaml, or a directory");
    if ((v->labels.count > 0 || v->all) && !v->prune)
        return cli_usage("--%s requires --prune", v->all ? "all" : "label");
    if (v->fail_if_left_behind && !v->prune && !v->check)
        return cli_usage("--fail-if-left-behind requires --prune or --check");
    if (v->source && !schedule_yaml_is_source_name(v->source))
        return cli_usage("--source: must consist of [A-Za-z0-9._-]");
    return field_options_check_labels(&v->labels);
}

static int read_paths(const struct apply_values *v, char **rest, struct arena *arena,
                      struct claims *c, struct schedule_list *ret) {
    struct source_path *paths = must_have(arena_zalloc(arena, c->count * sizeof(*paths)));
    struct errtext why = {""};

    c->paths = paths;
    for (size_t i = 0; i < c->count; i++) {
        const char *path = i < v->files.count ? v->files.items[i] : rest[i - v->files.count];
        int r = source_read(path, v->source, arena, ret, &paths[i]);

        if (r != 0)
            return r;
    }
    return schedule_list_check_names(ret, arena, &why) != 0 ? cli_usage("%s", why.s) : 0;
}

static uint64_t random_number(void) {
    uint64_t n = 0;

    if (getrandom(&n, sizeof(n), 0) != (ssize_t) sizeof(n))
        must_do(-errno);
    return n;
}

/* Plans and applies the definitions @l once. Returns the exit code. */
static int apply_once(const struct apply_values *v, struct prune *p, const struct schedule_list *l,
                      bool repeats, bool *ret_raced) {
    size_t changes = 0;
    const struct schedule_plan_options o = {.common = &v->common,
                                            .dry_run = v->dry_run || v->check,
                                            .prune = p->claims->prunes,
                                            .may_prune = prune_judge,
                                            .show_left = prune_show_left,
                                            .before_plan = prune_survey,
                                            .after_plan = prune_check_left,
                                            .before_changes = prune_mark_left,
                                            .ret_raced = ret_raced,
                                            .repeats = repeats,
                                            .claim = prune_claim,
                                            .arg = p,
                                            .ret_changes = &changes};
    int r;

    p->wanted = schedule_list_sorted(l, NULL, p->arena);
    for (size_t i = 0; i < l->count; i++) /* A plan modifies the definitions. */
        p->wanted.items[i] = schedule_spec_copy(p->wanted.items[i], p->arena);
    r = schedule_carry_out(&o, &p->wanted, p->arena);
    if (r == 0 && !*ret_raced)
        prune_report(p);
    if (!v->check)
        return r;
    if (r != 0) /* With --check, only drift has the exit code 1. */
        return r == EXIT_CODE_FAILED ? EXIT_CODE_USAGE : r;
    changes += p->left;
    return changes == 0 ? 0
                        : cli_error("drift: %zu schedule%s from the files", changes,
                                    changes == 1 ? " differs" : "s differ");
}

/* Applies @l until no other client has interfered. Returns the exit code. */
static int apply_all(const struct apply_values *v, const struct claims *command,
                     const struct schedule_list *l) {
    for (unsigned round = 1; round <= ROUNDS_MAX; round++) {
        _cleanup_(arena_done) struct arena arena = {.max_bytes = SCHEDULE_ARENA_BYTES};
        struct prune p = {.claims = command, .arena = &arena};
        bool raced = false;
        int r;

        p.pipe = must_have(arena_printf(&arena, PIPE_PREFIX "%016" PRIx64, random_number()));
        r = apply_once(v, &p, l, /* repeats= */ round < ROUNDS_MAX, &raced);
        if (!raced && (r == 0 || round == 1))
            return r;
        if (!raced || round == ROUNDS_MAX)
            break;
        fprintf(stderr, "Another client has changed these schedules meanwhile. Planning again.\n");
        (void) usleep((useconds_t) (random_number() % (BACKOFF_US << round)));
    }
    return cli_error(
        "another client has changed these schedules at the same time, so they may match neither "
        "its files nor these; repeat this command after the other has finished");
}

static int run_apply(void *values, char **rest, size_t rest_count) {
    const struct apply_values *v = values;
    _cleanup_(arena_done) struct arena arena = {.max_bytes = SCHEDULE_ARENA_BYTES};
    struct claims command = {.count = v->files.count + rest_count,
                             .labels = &v->labels,
                             .prune = v->prune,
                             .check = v->check,
                             .prunes = v->prune || v->check,
                             .all = v->all,
                             .take_over = v->take_over,
                             .fail_if_left_behind = v->fail_if_left_behind};
    struct schedule_list l = {0};
    int r = check_options(v, command.count);

    if (r == 0)
        r = read_paths(v, rest, &arena, &command, &l);
    return r == 0 ? apply_all(v, &command, &l) : r;
}

#define AT(field) offsetof(struct apply_values, field)

static const struct arg_option apply_options[] = {
    LIST_OPTION("file", 'f', "FILE", AT(files),
                "YAML file of schedules, like PATH; - reads standard input"),
    FLAG_OPTION("dry-run", 0, AT(dry_run), "show the plan without applying it"),
    FLAG_OPTION("check", 0, AT(check),
                "change nothing, and exit with 1 if the files and their schedules differ"),
    FLAG_OPTION("prune", 0, AT(prune),
                "delete the schedules that this deployment owns and no longer defines"),
    FLAG_OPTION("all", 0, AT(all),
                "with --prune, also delete schedules that no file or application owns"),
    LIST_OPTION("label", 'l', "KEY=VALUE", AT(labels),
                "with --prune, delete only schedules with this label, even if they have no owner"),
    STRING_OPTION("source", 0, "NAME", AT(source),
                  "name of the deployment, like the key \"source\" (default: the git repository "
                  "and the path in it)"),
    FLAG_OPTION("take-over", 0, AT(take_over), "also change schedules that another source owns"),
    FLAG_OPTION("fail-if-left-behind", 0, AT(fail_if_left_behind),
                "reject a prune that keeps schedules which these files may have defined earlier"),
    CLI_COMMON_OPTIONS,
};

const struct arg_command cmd_schedule_apply = {
    .name = "apply",
    .summary = "create, update and delete schedules to match YAML files",
    .positional = "[PATH...]",
    .details =
        "Prints a plan of the schedules to create (+), change (~) and delete (-), with their\n"
        "next runs, and then applies it. If another client changes a schedule at the same\n"
        "time, the command plans again. If that keeps happening, the exit code is 1.\n\n"
        "A PATH is a file, or a directory whose .yaml, .yml and .json files are read\n"
        "recursively. The key \"source: NAME\" in the files names the deployment that owns\n"
        "their schedules. Without that key or --source, their path identifies the deployment.\n\n"
        "\"chronos schedule export\" writes files in this format.",
    .examples =
        "  chronos schedule apply -f schedules.yaml --dry-run\n"
        "  chronos schedule apply schedules/ --prune\n"
        "  chronos schedule apply schedules/ --check",
    ARG_OPTIONS(apply_options, struct apply_values),
    .rest_max = FILES_MAX,
    .run = run_apply,
};
