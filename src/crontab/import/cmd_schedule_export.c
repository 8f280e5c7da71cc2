/* `chronos schedule export`, which writes schedules as YAML, JSON or a crontab. */
#include "crontab/commands.h"

#include "cli/schedule/cli_schedule.h"
#include "crontab/syntax/crontab.h"
#include "lib/secrets/masked.h"

#include <string.h>

#define EXPORT_BYTES_MAX ((size_t) 1024 * 1024 * 1024)
#define NAMES_MAX 1000

struct export_values {
    struct cli_common common;
    struct arg_list labels;
    const char *default_user, *revision, *source;
    bool crontab, user_column;
};

struct export {
    struct arena arena;
    struct schedule_list list;
    bool is_crontab;
    bool values_masked;
};

static int export_one(void *arg, const Chronos__V1__Schedule *s) {
    struct export *x = arg;
    Chronos__V1__ScheduleSpec *spec = schedule_spec_copy(s->spec, &x->arena);
    enum schedule_pause pause = schedule_has_own_pause(s) ? SCHEDULE_PAUSE_ON : SCHEDULE_PAUSE_OFF;
    const int64_t until_ms = s->own_pause ? s->own_pause->until_ms : s->paused_until_ms;

    if (x->is_crontab && cron_entry_is_retired(spec))
        pause = SCHEDULE_PAUSE_ON;
    if (pause == SCHEDULE_PAUSE_ON && until_ms > 0)
        fprintf(stderr, "chronos: %s: the end time of its pause is not exported\n", spec->name);
    x->values_masked = x->values_masked || masked_any_in_schedule(spec);
    schedule_spec_strip(spec);
    spec->source = (char *) (uintptr_t) "";
    schedule_list_add(&x->list, spec, "", pause, &x->arena);
    return 0;
}

/* Prints the export. Returns the exit code. */
static int write_out(const struct export_values *v, struct export *x) {
    struct buf b = {.max = EXPORT_BYTES_MAX};
    size_t left_out = 0;

    if (x->values_masked)
        fprintf(
            stderr,
            "chronos: passwords and values of environment variables are exported as " MASKED_VALUE
            ". The file can update these schedules, which keep their real values, but it "
            "cannot recreate them. For a complete export, use a token that may see values\n");
    if (v->common.output == CLI_JSON) {
        schedule_print_json(&x->list);
        return EXIT_CODE_OK;
    }
    if (v->crontab)
        left_out = crontab_write(&x->list, v->user_column, v->default_user, &x->arena, &b);
    else
        schedule_yaml_write(&x->list, &b);
    cli_print_buf(&b);
    if (v->crontab && left_out < x->list.count)
        fprintf(stderr, "chronos: " CRONTAB_ZONE_NOTE "\n");
    if (left_out == 0)
        return EXIT_CODE_OK;
    return cli_error(
        "%zu of %zu schedules were omitted because a crontab cannot express them, so cron will "
        "not run them; see the comments \"# left out\"",
        left_out, x->list.count);
}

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
    struct export x = {.is_crontab = v->crontab, .list.source = v->source};
    int r = 0;

    if (v->common.output == CLI_JSON && v->crontab)
        return cli_usage("--crontab cannot be combined with --output json");
    if (v->source && v->crontab)
        return cli_usage("--crontab cannot be combined with --source");
    if (v->source && !schedule_yaml_is_source_name(v->source))
        return cli_usage("--source: must consist of [A-Za-z0-9._-]");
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
        r = write_out(v, &x);
    arena_done(&x.arena);
    return r;
}

static const struct arg_option export_options[] = {
    LIST_OPTION("label", 'l', "KEY=VALUE", offsetof(struct export_values, labels),
                "only schedules with this label"),
    STRING_OPTION("revision", 0, "N", offsetof(struct export_values, revision),
                  "export this revision of one schedule"),
    STRING_OPTION("source", 0, "NAME", offsetof(struct export_values, source),
                  "write this name as the file's key \"source\"; it selects no schedules"),
    EDITION_OPTION,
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
        "express is replaced by a comment, and counted on standard error.\n\n"
        "To apply the YAML file, give it a source: pass --source here or to \"schedule apply\".",
    .examples =
        "  chronos schedule export --source billing > schedules.yaml\n"
        "  chronos schedule export --crontab -l team=billing\n"
        "  chronos schedule export report backup",
    ARG_OPTIONS(export_options, struct export_values),
    .rest_max = NAMES_MAX,
    .run = run_export,
};
