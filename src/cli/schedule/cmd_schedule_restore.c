/* `chronos schedule deleted`, `restore` and `purge`: the deleted schedules that can be restored. */
#include "cli/schedule/cli_schedule.h"

#include "chronos/generated/schema_limits.h"

#include <inttypes.h>

#define NAMES_MAX 10000

struct deleted_values {
    struct cli_common common;
    uint64_t id;
    bool paused;
};

#define AT(field) offsetof(struct deleted_values, field)

/* ---- deleted --------------------------------------------------------------------------------- */

static void add_row(struct table *t, const Chronos__V1__DeletedSchedule *d) {
    char when[32];

    table_add(t, NULL, "%s", d->name);
    table_add(t, NULL, "%" PRIu64, d->id);
    table_add(t, NULL, "%s", text_time(d->deleted_at_ms, when));
    table_add(t, NULL, "%s", d->pruned ? "prune" : "delete");
    table_add(t, NULL, "%s", d->paused ? "yes" : "no");
    table_add(t, NULL, "%s", text_time(d->restorable_until_ms, when));
    table_add(t, NULL, "%s", d->deleted_by[0] ? d->deleted_by : "-");
    table_add(t, NULL, "%s", d->owner && d->owner->name[0] ? d->owner->name : "-");
}

static int run_deleted(void *values, char **rest, size_t rest_count) {
    static const struct table_column columns[] = {
        {"NAME", TABLE_LEFT, false},    {"ID", TABLE_RIGHT, false},
        {"DELETED", TABLE_LEFT, false}, {"HOW", TABLE_LEFT, false},
        {"PAUSED", TABLE_LEFT, false},  {"KEPT UNTIL", TABLE_LEFT, false},
        {"BY", TABLE_LEFT, true},       {"OWNER", TABLE_LEFT, true}};
    Chronos__V1__ListDeletedSchedulesRequest req =
        CHRONOS__V1__LIST_DELETED_SCHEDULES_REQUEST__INIT;
    const struct cli_common *common = values;
    _cleanup_(client_freep) struct client *c = NULL;
    _cleanup_(cli_pages_done) struct cli_pages pages = {.what = "deleted schedules",
                                                        .request = &req.base};
    _cleanup_(table_done) struct table t = TABLE_OF(columns, /* spare= */ NULL);
    _cleanup_(buf_done) struct buf json = {0};
    const Chronos__V1__ListDeletedSchedulesResponse *page;
    size_t count = 0;
    const int r = cli_connect(common, &c);

    if (r != 0)
        return r;
    pages.client = c;
    req.page_size = SCHEMA_LIST_DELETED_SCHEDULES_REQUEST_PAGE_SIZE_MAX;
    if (rest_count > 0)
        req.name_prefix = rest[0];
    while ((page = cli_next_page(&pages)))
        for (size_t i = 0; i < page->n_schedules; i++, count++)
            if (common->output == CLI_JSON)
                cli_json_put(&json, AS_MESSAGE(NULL, &page->schedules[i]->base));
            else
                add_row(&t, page->schedules[i]);
    if (pages.exit_code != 0)
        return pages.exit_code;
    if (common->output == CLI_JSON)
        cli_print_object(AS_LIST("schedules", &json));
    else if (count == 0)
        puts("No deleted schedules.");
    else
        table_print(&t, stdout);
    return 0;
}

const struct arg_command cmd_schedule_deleted = {
    .name = "deleted",
    .summary = "list the deleted schedules that can be restored",
    .positional = "[PREFIX]",
    .details = "A deleted schedule is kept for 30 days. The last deletion is listed first.",
    .examples =
        "  chronos schedule deleted\n"
        "  chronos schedule deleted billing-",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_deleted,
};

/* ---- restore and purge ----------------------------------------------------------------------- */

/* Calls @act for each of the @count @names. Returns 0 or the exit code. */
static int each_name(const struct deleted_values *v, char **names, size_t count,
                     int (*act)(struct client *c, const struct deleted_values *v, char *name)) {
    _cleanup_(client_freep) struct client *c = NULL;
    int worst;

    if (v->id != 0 && count > 1)
        return cli_usage("--id can be used with only one schedule");
    worst = cli_connect(&v->common, &c);
    for (size_t i = 0; c && i < count && worst != EXIT_CODE_UNAVAILABLE; i++)
        worst = cli_combine(worst, act(c, v, names[i]));
    return worst;
}

static int restore_one(struct client *c, const struct deleted_values *v, char *name) {
    Chronos__V1__RestoreScheduleRequest req = CHRONOS__V1__RESTORE_SCHEDULE_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *res = NULL;
    char next[SCHEDULE_AFTER_BYTES];
    const Chronos__V1__Schedule *s;
    int r;

    req.name = name;
    req.id = v->id;
    req.paused = v->paused;
    r = cli_call(c, name, &req.base, &res);
    if (r != 0)
        return r;
    s = res->schedule;
    schedule_print_warnings(name, res->warnings, res->n_warnings);
    if (s->owner && (s->owner->kind == OWNER_KIND(FILE) || s->owner->kind == OWNER_KIND(APP)))
        text_warn("%s belongs to %s, whose next prune deletes it again unless it is declared there",
                  name, s->owner->name);
    if (v->common.output == CLI_JSON)
        return cli_print_message(&s->base);
    if (schedule_has_own_pause(s))
        printf("%s restored; it is paused\n", name);
    else
        printf("%s restored; next run %s\n", name, schedule_next_text(s, next, sizeof(next)));
    return 0;
}

static int run_restore(void *values, char **rest, size_t rest_count) {
    return each_name(values, rest, rest_count, restore_one);
}

static const struct arg_option restore_options[] = {
    {"id", 0, ARG_UINT, "N", "select one of several deleted schedules of this name", NULL, NULL,
     AT(id), 1, 0},
    FLAG_OPTION("paused", 0, AT(paused), "restore it paused, even if it was not"),
    CLI_COMMON_OPTIONS,
};

const struct arg_command cmd_schedule_restore = {
    .name = "restore",
    .summary = "restore deleted schedules",
    .positional = "NAME...",
    .details =
        "A schedule returns with its definition, revisions, history, pause and last completed\n"
        "tick. The ticks since its deletion do not run. Name an upstream schedule before the\n"
        "schedules that depend on it.",
    .examples =
        "  chronos schedule restore report\n"
        "  chronos schedule restore report --id 17 --paused",
    ARG_OPTIONS(restore_options, struct deleted_values),
    .rest_max = NAMES_MAX,
    .run = run_restore,
};

static int purge_one(struct client *c, const struct deleted_values *v, char *name) {
    Chronos__V1__PurgeScheduleRequest req = CHRONOS__V1__PURGE_SCHEDULE_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__PurgeScheduleResponse *res = NULL;
    int r;

    req.name = name;
    req.id = v->id;
    r = cli_call(c, name, &req.base, &res);
    if (r == 0 && v->common.output == CLI_JSON)
        cli_print_object(AS_STRING("purged", name));
    else if (r == 0)
        printf("%s purged\n", name);
    return r;
}

static int run_purge(void *values, char **rest, size_t rest_count) {
    return each_name(values, rest, rest_count, purge_one);
}

static const struct arg_option purge_options[] = {
    {"id", 0, ARG_UINT, "N", "remove only this one of the deleted schedules of the name", NULL,
     NULL, AT(id), 1, 0},
    CLI_COMMON_OPTIONS,
};

const struct arg_command cmd_schedule_purge = {
    .name = "purge",
    .summary = "remove deleted schedules permanently",
    .positional = "NAME...",
    .details =
        "A purged schedule cannot be restored, and starts afresh if its owner declares it again.\n"
        "The command never affects an existing schedule.",
    .examples = "  chronos schedule purge report",
    ARG_OPTIONS(purge_options, struct deleted_values),
    .rest_max = NAMES_MAX,
    .run = run_purge,
};
