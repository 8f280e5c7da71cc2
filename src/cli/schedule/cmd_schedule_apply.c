/* `chronos schedule apply` and `export`: definitions in files. */
#include "cli/schedule/cli_schedule.h"

#include "cli/call/field_options.h"
#include "cli/must.h"
#include "cli/schedule/schedule_claims.h"
#include "cli/specfile/crontab.h"
#include "lib/secrets/masked.h"

#include <stdlib.h>
#include <string.h>

#define EXPORT_BYTES_MAX ((size_t) 1024 * 1024 * 1024)
#define FILES_MAX 1000

/* ---- apply ------------------------------------------------------------------------------------
 */

struct apply_values {
    struct cli_common common;
    struct arg_list files, labels;
    const char *source;
    bool dry_run, check, prune, all, take_over;
};

static int check_options(const struct apply_values *v, size_t paths) {
    static const char name_chars[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-";

    if (paths == 0)
        return cli_usage("a file is required: chronos schedule apply -f FILE.yaml, or a directory");
    if ((v->labels.count > 0 || v->all) && !v->prune)
        return cli_usage("--%s requires --prune", v->all ? "all" : "label");
    if (v->source && v->source[strspn(v->source, name_chars)] != '\0')
        return cli_usage("--source: must consist of [A-Za-z0-9._-]");
    return field_options_check_labels(&v->labels);
}

static int read_paths(const struct apply_values *v, char **rest, struct claims *c,
                      struct schedule_list *ret) {
    struct source_root *roots = must_have(arena_zalloc(c->arena, c->count * sizeof(*roots)));
    struct errtext why = {""};

    c->roots = roots;
    c->only_files = c->count == v->files.count;
    for (size_t i = 0; i < c->count; i++) {
        const char *path = i < v->files.count ? v->files.items[i] : rest[i - v->files.count];
        int r = source_read(path, v->source, c->arena, ret, &roots[i]);

        if (r != 0)
            return r;
        c->only_files &= !roots[i].is_prefix;
    }
    return schedule_list_check_names(ret, c->arena, &why) != 0 ? cli_usage("%s", why.s) : 0;
}

static int run_apply(void *values, char **rest, size_t rest_count) {
    const struct apply_values *v = values;
    _cleanup_(arena_done) struct arena arena = {0};
    struct claims claims = {.arena = &arena,
                            .count = v->files.count + rest_count,
                            .prune = v->prune,
                            .all = v->all,
                            .has_labels = v->labels.count > 0,
                            .take_over = v->take_over,
                            .has_source = v->source};
    struct schedule_list l = {0};
    size_t changes = 0;
    const struct schedule_plan_options o = {.common = &v->common,
                                            .dry_run = v->dry_run || v->check,
                                            .prune = v->prune || v->check,
                                            .labels = &v->labels,
                                            .may_prune = claims_may_prune,
                                            .before_prune = claims_before_prune,
                                            .after_prune = claims_after_prune,
                                            .claim = claims_claim,
                                            .arg = &claims,
                                            .ret_changes = &changes};
    int r = check_options(v, claims.count);

    arena_init(&arena, SCHEDULE_ARENA_BYTES);
    if (r == 0)
        r = read_paths(v, rest, &claims, &l);
    if (r == 0)
        r = schedule_carry_out(&o, &l, &arena);
    if (r != EXIT_CODE_USAGE)
        claims_print_kept(&claims);
    if (!v->check)
        return r;
    if (r != 0) /* With --check, only drift has the exit code 1. */
        return r == EXIT_CODE_FAILED ? EXIT_CODE_USAGE : r;
    return changes == 0 ? 0
                        : cli_error("drift: %zu schedule%s from the files", changes,
                                    changes == 1 ? " differs" : "s differ");
}

#define AT(field) offsetof(struct apply_values, field)

static const struct arg_option apply_options[] = {
    LIST_OPTION("file", 'f', "FILE", AT(files),
                "YAML file of schedules, like PATH; - reads standard input"),
    FLAG_OPTION("dry-run", 0, AT(dry_run), "show the plan without applying it"),
    FLAG_OPTION("check", 0, AT(check),
                "change nothing, and exit with 1 if the files and their schedules differ"),
    FLAG_OPTION("prune", 0, AT(prune),
                "delete the schedules that these paths own and no longer define"),
    FLAG_OPTION("all", 0, AT(all), "with --prune, also delete schedules that have no owner"),
    LIST_OPTION("label", 'l', "KEY=VALUE", AT(labels),
                "with --prune, delete only schedules with this label, even if they have no owner"),
    STRING_OPTION("source", 0, "NAME", AT(source),
                  "name of the owner (default: the git repository and the path in it)"),
    FLAG_OPTION("take-over", 0, AT(take_over), "also change schedules that another source owns"),
    CLI_COMMON_OPTIONS,
};

const struct arg_command cmd_schedule_apply = {
    .name = "apply",
    .summary = "create, update and delete schedules to match YAML files",
    .positional = "[PATH...]",
    .details =
        "Prints a plan of the schedules to create (+), change (~) and delete (-), with their\n"
        "next runs, and then applies it. If another client changes a schedule at the same\n"
        "time, that schedule is skipped and the exit code is 1.\n\n"
        "A PATH is a file, or a directory whose .yaml, .yml and .json files are read\n"
        "recursively. Each schedule records its file as its owner.\n\n"
        "\"chronos schedule export\" writes files in this format.",
    .examples =
        "  chronos schedule apply -f schedules.yaml --dry-run\n"
        "  chronos schedule apply schedules/ --prune\n"
        "  chronos schedule apply schedules/ --check",
    ARG_OPTIONS(apply_options, struct apply_values),
    .rest_max = FILES_MAX,
    .run = run_apply,
};

/* ---- export -----------------------------------------------------------------------------------
 */

struct export_values {
    struct cli_common common;
    struct arg_list labels;
    const char *default_user, *revision;
    bool crontab, user_column;
};

struct export {
    struct arena arena;
    struct schedule_list list;
    bool is_crontab;
    bool pauses_hidden;
    bool values_masked;
};

static int export_one(void *arg, const Chronos__V1__Schedule *s) {
    struct export *x = arg;
    Chronos__V1__ScheduleSpec *spec = schedule_spec_copy(s->spec, &x->arena);
    enum schedule_pause pause = schedule_own_pause(s);

    if (x->is_crontab && cron_entry_is_retired(spec))
        pause = SCHEDULE_PAUSE_ON;
    if (pause == SCHEDULE_PAUSE_UNSAID)
        x->pauses_hidden = true;
    if (pause == SCHEDULE_PAUSE_ON && s->paused_until_ms > 0)
        fprintf(stderr, "chronos: %s: the end time of its pause is not exported\n", spec->name);
    for (size_t i = 0; schedule_spec_job(spec, i); i++)
        x->values_masked = x->values_masked || masked_any(schedule_spec_job(spec, i));
    schedule_spec_strip(spec);
    spec->source = (char *) (uintptr_t) "";
    schedule_list_add(&x->list, spec, "", pause, &x->arena);
    return 0;
}

static void write_out(const struct export_values *v, struct export *x) {
    struct buf b;
    size_t left_out = 0;

    if (x->pauses_hidden)
        fprintf(stderr,
                "chronos: the whole cluster is paused, so the pauses of individual schedules are "
                "not exported\n");
    if (x->values_masked)
        fprintf(
            stderr,
            "chronos: passwords and values of environment variables are exported as " MASKED_VALUE
            ". The file can update these schedules, which keep their real values, but it "
            "cannot recreate them. For a complete export, use a token that may see values\n");
    if (v->common.output == CLI_JSON) {
        schedule_print_json(&x->list);
        return;
    }
    buf_init(&b, EXPORT_BYTES_MAX);
    if (v->crontab)
        left_out = crontab_write(&x->list, v->user_column, v->default_user, &x->arena, &b);
    else
        schedule_yaml_write(&x->list, &b);
    cli_print_buf(&b);
    if (v->crontab && left_out < x->list.count)
        fprintf(stderr, "chronos: " CRONTAB_ZONE_NOTE "\n");
    if (left_out > 0)
        fprintf(
            stderr,
            "chronos: %zu of %zu schedules were omitted because a crontab cannot express them\n",
            left_out, x->list.count);
}

/* One by name. */
static int export_named(struct client *c, const char *name, struct export *x) {
    _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *res = NULL;
    struct client_error e;

    if (schedule_try_get(c, name, &res, &e) != 0)
        return cli_fail(name, &e);
    return export_one(x, res->schedule);
}

static int export_revision(const struct export_values *v, const char *name, struct export *x) {
    Chronos__V1__Schedule s = CHRONOS__V1__SCHEDULE__INIT;
    int r = schedule_read_revision(&v->common, name, v->revision, &x->arena, &s.spec);

    return r != 0 || !s.spec ? r : export_one(x, &s);
}

static int run_export(void *values, char **rest, size_t rest_count) {
    const struct export_values *v = values;
    struct schedule_filter f = {.labels = &v->labels};
    _cleanup_(client_freep) struct client *c = NULL;
    struct export x = {.is_crontab = v->crontab};
    int r = 0;

    if (v->common.output == CLI_JSON && v->crontab)
        return cli_usage("--crontab cannot be combined with --output json");
    if (v->user_column && !v->crontab)
        r = cli_usage("--user-column requires --crontab");
    if (v->default_user && !v->user_column)
        r = cli_usage("--default-user requires --user-column");
    if (v->default_user && (!v->default_user[0] || strpbrk(v->default_user, " \t\r\n/")))
        r = cli_usage("--default-user: expected the name of a user");
    if (rest_count > 0 && v->labels.count > 0)
        r = cli_usage("schedule names cannot be combined with --label");
    if (v->revision && rest_count != 1)
        r = cli_usage("--revision requires the name of one schedule");
    if (r == 0 && !v->revision)
        r = cli_connect(&v->common, &c);
    if (r != 0)
        return r;
    arena_init(&x.arena, SCHEDULE_ARENA_BYTES);
    for (size_t i = 0; r == 0 && i < rest_count; i++)
        r = v->revision ? export_revision(v, rest[i], &x) : export_named(c, rest[i], &x);
    if (r == 0 && rest_count == 0)
        r = schedule_each(c, &f, export_one, &x);
    if (r == 0)
        write_out(v, &x);
    arena_done(&x.arena);
    return r;
}

static const struct arg_option export_options[] = {
    LIST_OPTION("label", 'l', "KEY=VALUE", offsetof(struct export_values, labels),
                "only schedules with this label"),
    STRING_OPTION("revision", 0, "N", offsetof(struct export_values, revision),
                  "export this revision of one schedule"),
    FLAG_OPTION("crontab", 0, offsetof(struct export_values, crontab),
                "write a crontab instead of YAML"),
    FLAG_OPTION("user-column", 0, offsetof(struct export_values, user_column),
                "with --crontab, include a user column as in /etc/crontab"),
    STRING_OPTION("default-user", 0, "NAME", offsetof(struct export_values, default_user),
                  "with --user-column, the user of jobs that name none"),
    CLI_COMMON_OPTIONS,
};

const struct arg_command cmd_schedule_export = {
    .name = "export",
    .summary = "export schedules as YAML or as a crontab",
    .positional = "[NAME...]",
    .details =
        "Fields that have their default value are omitted. A schedule that a crontab cannot\n"
        "express is replaced by a comment, and counted on standard error.",
    .examples =
        "  chronos schedule export > schedules.yaml\n"
        "  chronos schedule export --crontab -l team=billing",
    ARG_OPTIONS(export_options, struct export_values),
    .rest_max = FILES_MAX,
    .run = run_export,
};
