/* `chronos schedule apply` and `export`: definitions in files. */
#include "cli/schedule/cli_schedule.h"

#include "base/words.h"
#include "cli/call/field_options.h"
#include "cli/must.h"
#include "cli/specfile/crontab.h"
#include "lib/domain/masked.h"

#include <stdlib.h>
#include <string.h>

#define EXPORT_BYTES_MAX ((size_t) 1024 * 1024 * 1024)
#define FILES_MAX 1000

/* ---- apply ------------------------------------------------------------------------------------
 */

struct apply_values {
    struct cli_common common;
    struct arg_list files;
    bool dry_run, prune, all;
    size_t kept; /* the schedules that --prune skips because no file defined them */
    struct arg_list labels;
};

/* Append the schedules of one file. 0, or the exit code after printing why. */
static int read_yaml(const char *path, struct arena *arena, struct schedule_list *io) {
    _cleanup_(freep) char *text = NULL;
    struct schedule_list one = {0};
    struct errtext why = {""};
    char name[256];
    size_t len = 0;
    int r = schedule_read_file(path, SCHEDULE_YAML_BYTES_MAX, &text, &len);

    if (r != 0)
        return r;
    if (schedule_yaml_read(strcmp(path, "-") == 0 ? "standard input" : path, text, len, arena, &one,
                           &why) != 0)
        return cli_usage("%s", why.s);
    for (size_t i = 0; i < one.count; i++)
        one.items[i]->source = must_have(arena_strdup(
            arena, strcmp(path, "-") == 0 ? "standard input"
                                          : words_plain(basename(path), name, sizeof(name))));
    schedule_list_join(io, &one, arena);
    return 0;
}

static bool may_prune(void *arg, const Chronos__V1__ScheduleSpec *stored, bool knows_sources) {
    struct apply_values *v = arg;
    const bool is_from_file =
        knows_sources ? stored->source[0] : !schedule_spec_label(stored, CRONTAB_FILE_LABEL)[0];

    if (cron_entry_is_mirrored(stored))
        return false;
    v->kept += !is_from_file && !v->all && v->labels.count == 0;
    return is_from_file || v->all || v->labels.count > 0;
}

static int run_apply(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    struct apply_values *v = values;
    const struct schedule_plan_options o = {.common = &v->common,
                                            .dry_run = v->dry_run,
                                            .prune = v->prune,
                                            .labels = &v->labels,
                                            .may_prune = may_prune,
                                            .arg = v};
    struct schedule_list l = {0};
    struct errtext why = {""};
    struct arena arena;
    int r;

    if (v->files.count == 0)
        return cli_usage("a file is required: chronos schedule apply -f FILE.yaml");
    if ((v->labels.count > 0 || v->all) && !v->prune)
        return cli_usage("--%s requires --prune", v->all ? "all" : "label");
    r = field_options_check_labels(&v->labels);
    arena_init(&arena, SCHEDULE_ARENA_BYTES);
    for (size_t i = 0; r == 0 && i < v->files.count; i++)
        r = read_yaml(v->files.items[i], &arena, &l);
    if (r == 0 && schedule_list_check_names(&l, &arena, &why) != 0)
        r = cli_usage("%s", why.s);
    if (r == 0)
        r = schedule_carry_out(&o, &l, &arena);
    if (v->kept > 0)
        fprintf(
            stderr,
            "Kept %zu other schedule%s that no file has defined. To delete %s too, add --all.\n",
            v->kept, v->kept == 1 ? "" : "s", v->kept == 1 ? "it" : "them");
    arena_done(&arena);
    return r;
}

static const struct arg_option apply_options[] = {
    LIST_OPTION("file", 'f', "FILE", offsetof(struct apply_values, files),
                "YAML file of schedules; - reads standard input"),
    FLAG_OPTION("dry-run", 0, offsetof(struct apply_values, dry_run),
                "show the plan without applying it"),
    FLAG_OPTION("prune", 0, offsetof(struct apply_values, prune),
                "delete the schedules that a file once defined and that are not in these files"),
    FLAG_OPTION("all", 0, offsetof(struct apply_values, all),
                "with --prune, also delete schedules that no file defined"),
    LIST_OPTION("label", 'l', "KEY=VALUE", offsetof(struct apply_values, labels),
                "with --prune, delete the schedules with this label, however they were defined"),
    CLI_COMMON_OPTIONS,
};

const struct arg_command cmd_schedule_apply = {
    .name = "apply",
    .summary = "create, update and delete schedules to match a YAML file",
    .details =
        "Prints a plan of the schedules to create (+), change (~) and delete (-), with their\n"
        "next runs, and then applies it. If another client changes a schedule at the same\n"
        "time, that schedule is skipped and the exit code is 1.\n\n"
        "\"chronos schedule export\" writes files in this format.",
    .examples =
        "  chronos schedule apply -f schedules.yaml --dry-run\n"
        "  chronos schedule apply -f team.yaml --prune -l team=billing",
    ARG_OPTIONS(apply_options, struct apply_values),
    .run = run_apply,
};

/* ---- export -----------------------------------------------------------------------------------
 */

struct export_values {
    struct cli_common common;
    struct arg_list labels;
    const char *default_user;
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
    if (r == 0)
        r = cli_connect(&v->common, &c);
    if (r != 0)
        return r;
    arena_init(&x.arena, SCHEDULE_ARENA_BYTES);
    for (size_t i = 0; r == 0 && i < rest_count; i++)
        r = export_named(c, rest[i], &x);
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
