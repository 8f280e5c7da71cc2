/* `chronos calendar`: sets, shows, lists and deletes the calendars that schedules skip. */
#include "cli/commands.h"
#include "cli/must.h"
#include "cli/schedule/cli_schedule.h"
#include "cli/specfile/calendar_file.h"
#include "common/client/login.h"
#include "core/fsm/fsm_limits.h"
#include "lib/cron/civil.h"

#include "chronos/generated/schema_limits.h"
#include "chronos/v1/calendar_service.pb-c.h"

#include <stdlib.h>
#include <string.h>

#define FILES_MAX 100
#define EXPANDED_YEARS 10
#define WEEKDAYS_BYTES 32
#define SHOWN_MAX 20
#define COMPARE_MS 3000
#define WESTMOST_MS (12 * 3600 * 1000LL) /* a date ends this long after it has ended in UTC */
#define LISTED_AGE_DAYS_MAX 366 /* an older date among recurring ones was a one-time event */
#define PLAUSIBLE_DAYS_MAX 30   /* holidays in a year, from Monday to Friday */

/* Formats weekdays as "sat,sun". */
static const char *weekdays_text(const Chronos__V1__Calendar *c, char out[WEEKDAYS_BYTES]) {
    size_t len = 0;

    out[0] = '\0';
    for (size_t i = 0; i < MIN(c->n_weekdays, 7UL); i++)
        len += (size_t) snprintf(out + len, WEEKDAYS_BYTES - len, "%s%.3s", i ? "," : "",
                                 c->weekdays[i]);
    return out;
}

/* Prints the days in the format that `calendar set` reads. */
static void print_days(const void *m) {
    const Chronos__V1__Calendar *c = ((const Chronos__V1__CalendarResponse *) m)->calendar;
    char weekdays[WEEKDAYS_BYTES];

    if (c && c->n_weekdays > 0)
        puts(weekdays_text(c, weekdays));
    for (size_t i = 0; c && i < c->n_days; i++) {
        _cleanup_(freep) char *label = text_line(c->days[i]->label);

        printf("%.10s%s%s\n", c->days[i]->date, label[0] ? "  # " : "", label);
    }
}

/* ---- set ------------------------------------------------------------------------------------- */

struct set_values {
    struct cli_common common;
    const char *until, *complete_until, *encoding;
    uint32_t sharing; /* a CalendarSharing */
    bool observances, utc_days, allow_empty, dry_run, remove_upcoming;
    bool adds; /* the command is `calendar add` */
};

/* Adds the file @path to @file, and prints the notes about it. Returns 0 or the exit code. */
static int read_file(const char *path, bool allow_empty, struct calendar_file *file) {
    const char *shown = strcmp(path, "-") == 0 ? "standard input" : path;
    _cleanup_(freep) char *data = NULL;
    _cleanup_(freep) char *message = NULL;
    struct errtext why = {""};
    size_t len = 0;
    int r = schedule_read_file(path, CALENDAR_FILE_BYTES_MAX, &data, &len);

    if (r != 0)
        return r;
    if (calendar_file_read(file, slice_of(data, len), &why) != 0) {
        message = text_line(why.s);
        return cli_usage("%s: %s", shown, message);
    }
    must_do(buf_append(&file->notes, "", 1));
    message = text_lines((const char *) file->notes.data);
    for (char *rest = message, *note; (note = strsep(&rest, "\n")) && note[0];)
        fprintf(stderr, "%s: %s\n", shown, note);
    /* A cancellation adds no day on purpose. */
    return file->has_days || file->is_cancellation || allow_empty
               ? 0
               : cli_usage("%s: has no days; if that is intended, use --allow-empty", shown);
}

/* Converts @file into @c, whose parts are in the arena of @file. */
static void fill(struct calendar_file *file, Chronos__V1__Calendar *c) {
    c->weekdays = must_have(arena_alloc(&file->arena, 7 * sizeof(*c->weekdays)));
    for (unsigned i = 1; i <= 7; i++)
        if (file->weekdays >> i % 7 & 1) /* serializing does not modify the strings */
            c->weekdays[c->n_weekdays++] = (char *) (uintptr_t) calendar_weekday_names[i % 7];
    c->days = must_have(arena_alloc(&file->arena, (file->days_count + 1) * sizeof(*c->days)));
    for (int32_t day = 0; day <= CALENDAR_DAY_MAX; day++) {
        Chronos__V1__CalendarDay *d;

        if (!file->labels[day])
            continue;
        d = must_have(arena_alloc(&file->arena, sizeof(*d)));
        chronos__v1__calendar_day__init(d);
        d->date =
            calendar_print_date(day, must_have(arena_alloc(&file->arena, CALENDAR_DATE_BYTES)));
        d->label = (char *) (uintptr_t) file->labels[day];
        c->days[c->n_days++] = d;
        c->last_date = d->date;
    }
    c->day_count = (uint32_t) c->n_days;
}

/* Returns the day up to which @file is complete, or 0 if it has only recurring events. */
static int32_t complete_day(const struct calendar_file *file, int32_t today) {
    int32_t last = CALENDAR_DAY_MAX;

    if (file->is_cut)
        return file->last_listed_day >= today - LISTED_AGE_DAYS_MAX ? file->last_listed_day : 0;
    while (last > 0 && !file->labels[last])
        last--;
    return last;
}

/* Prints the dates of the twelve months from @today, with one line for each run of equal labels. */
static void print_next_year(const struct calendar_file *file, int32_t today) {
    const int32_t end = MIN(today + 365, CALENDAR_DAY_MAX + 1);
    char from[CALENDAR_DATE_BYTES], to[CALENDAR_DATE_BYTES];
    size_t shown = 0;

    for (int32_t day = today, last; day < end; day = last + 1) {
        const char *text = file->labels[day];
        _cleanup_(freep) char *label = text ? text_line(text) : NULL;

        last = day;
        while (text && last + 1 < end && file->labels[last + 1] &&
               strcmp(file->labels[last + 1], text) == 0)
            last++;
        if (text && shown++ < SHOWN_MAX)
            printf("%s  %s%s%s%s%s\n", shown == 1 ? "In the next twelve months:\n" : "",
                   calendar_print_date(day, from), last > day ? ".." : "",
                   last > day ? calendar_print_date(last, to) : "", label[0] ? "  " : "", label);
    }
    if (shown > SHOWN_MAX)
        printf("  and %zu more, which \"chronos calendar get NAME\" shows\n", shown - SHOWN_MAX);
}

static void warn_if_implausible(const struct calendar_file *file, int32_t today) {
    size_t count = 0;

    for (int32_t day = today; day < MIN(today + 365, CALENDAR_DAY_MAX + 1); day++)
        count += file->labels[day] && calendar_weekday(day) % 6 != 0;
    (void) fflush(stdout);
    if (count > PLAUSIBLE_DAYS_MAX)
        text_warn(
            "%zu dates in the next twelve months are from Monday to Friday; check for regional "
            "holidays, observances and unintended ranges",
            count);
}

/* Returns true if an option, the environment, a login or a local node provides an address. */
static bool has_address(const struct cli_common *common) {
    const char *given = common->address ? common->address : getenv("CHRONOS_ADDRESS");
    struct login kept;
    const bool found = (given && given[0]) || login_apply(NULL, &kept);

    explicit_bzero(&kept, sizeof(kept));
    return found;
}

/* Warns about the weekdays and upcoming dates of @stored that @file lacks. */
static void warn_about_removals(const Chronos__V1__Calendar *stored,
                                const struct calendar_file *file) {
    const int64_t today = (cli_now_ms() - WESTMOST_MS) / 1000 / CIVIL_SECONDS_PER_DAY;
    _cleanup_(buf_done) struct buf named = {.max = SCHEDULE_ARENA_BYTES};
    size_t count = 0;
    int32_t day;

    for (size_t i = 0; i < stored->n_weekdays; i++)
        for (unsigned k = 0; k < 7; k++)
            if (!(file->weekdays >> k & 1) &&
                strcmp(stored->weekdays[i], calendar_weekday_names[k]) == 0)
                must_print(&named, "%s%s", count++ > 0 ? ", " : "", calendar_weekday_names[k]);
    for (size_t i = 0; i < stored->n_days; i++)
        if (calendar_parse_date(stored->days[i]->date, &day) && day >= today &&
            !file->labels[day] && count++ < SHOWN_MAX)
            must_print(&named, "%s%s", count > 1 ? ", " : "", stored->days[i]->date);
    if (count > SHOWN_MAX)
        must_print(&named, " and %zu more", count - SHOWN_MAX);
    if (count > 0)
        text_warn("these upcoming days would be removed%s: %.*s; to keep them, pass all files",
                  stored->in_use ? ", so schedules would no longer skip them" : "", (int) named.len,
                  (const char *) named.data);
}

/* Compares @file with the stored calendar @name. A dry run needs no cluster, so a failure is only a
 * warning. */
static void compare_with_stored(struct cli_common common, char *name,
                                const struct calendar_file *file) {
    Chronos__V1__GetCalendarRequest req = CHRONOS__V1__GET_CALENDAR_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__CalendarResponse *res = NULL;
    _cleanup_(client_freep) struct client *c = NULL;
    struct client_error e;

    (void) fflush(stdout);
    req.name = name;
    common.timeout_ms = MIN(common.timeout_ms, (uint64_t) COMPARE_MS);
    if (cli_connect(&common, &c) != 0)
        return;
    if (cli_try(c, &req.base, &res, &e) == 0) {
        if (res->calendar)
            warn_about_removals(res->calendar, file);
    } else if (e.code != RPC_NOT_FOUND) {
        _cleanup_(freep) char *why = text_line(e.message);

        text_warn("cannot check which days would be removed: %s", why);
    }
}

static int add(const struct cli_common *common, const Chronos__V1__Calendar *c) {
    Chronos__V1__AddCalendarDaysRequest req = CHRONOS__V1__ADD_CALENDAR_DAYS_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__CalendarResponse *res = NULL;
    int r;

    req.name = c->name;
    req.weekdays = c->weekdays;
    req.n_weekdays = c->n_weekdays;
    req.days = c->days;
    req.n_days = c->n_days;
    req.complete_until = c->complete_until;
    r = cli_request(common, "calendar add", &req.base, &res);
    if (r == 0 && common->output == CLI_TABLE && res->calendar)
        printf("%s has %zu new upcoming day%s, and now %u date%s%s%.10s\n", c->name, res->n_added,
               res->n_added == 1 ? "" : "s", res->calendar->day_count,
               res->calendar->day_count == 1 ? "" : "s", res->calendar->day_count ? " up to " : "",
               res->calendar->last_date);
    return r;
}

static int store(const struct set_values *v, const Chronos__V1__Calendar *c) {
    const struct cli_common *common = &v->common;
    Chronos__V1__SetCalendarRequest req = CHRONOS__V1__SET_CALENDAR_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__CalendarResponse *res = NULL;
    char weekdays[WEEKDAYS_BYTES];
    int r;

    req.name = c->name;
    req.weekdays = c->weekdays;
    req.n_weekdays = c->n_weekdays;
    req.days = c->days;
    req.n_days = c->n_days;
    req.complete_until = c->complete_until;
    req.version = common->version;
    req.create_only = common->create_only;
    req.remove_upcoming = v->remove_upcoming;
    req.sharing = (Chronos__V1__CalendarSharing) v->sharing;
    r = cli_request(common, "calendar set", &req.base, &res);
    if (r == 0)
        schedule_print_warnings(c->name, res->warnings, res->n_warnings);
    if (r != 0 || common->output == CLI_JSON)
        return r;
    printf("%s is set: ", c->name);
    if (c->n_weekdays > 0)
        printf("every %s%s", weekdays_text(c, weekdays), c->n_days > 0 ? " and " : "\n");
    if (c->n_days > 0)
        printf("%zu date%s up to %s\n", c->n_days, c->n_days == 1 ? "" : "s", c->last_date);
    else if (c->n_weekdays == 0)
        puts("no days");
    return 0;
}

static int run_set(void *values, char **rest, size_t rest_count) {
    const struct set_values *v = values;
    Chronos__V1__CalendarResponse parsed = CHRONOS__V1__CALENDAR_RESPONSE__INIT;
    Chronos__V1__Calendar c = CHRONOS__V1__CALENDAR__INIT;
    _cleanup_(calendar_file_done) struct calendar_file file = {0};
    int32_t until_day =
        (int32_t) MIN(civil_days(civil_of(cli_now_ms() / 1000).year + EXPANDED_YEARS, 12, 31),
                      (int64_t) CALENDAR_DAY_MAX);
    const int32_t today = (int32_t) (cli_now_ms() / 1000 / CIVIL_SECONDS_PER_DAY);
    char date[CALENDAR_DATE_BYTES];
    int32_t day = 0;
    int r = 0;

    if (v->complete_until && !calendar_parse_date(v->complete_until, &day))
        return cli_usage("--complete-until: must be a date from 1970 to 2199, such as 2030-12-31");
    if (v->until && !calendar_parse_date(v->until, &until_day))
        return cli_usage("--until: must be a date from 1970 to 2199, such as 2030-12-31");
    calendar_file_init(&file, until_day);
    file.encoding = v->encoding;
    file.with_observances = v->observances;
    file.with_utc_days = v->utc_days;
    for (size_t i = 1; r == 0 && i < rest_count; i++)
        r = read_file(rest[i], v->allow_empty, &file);
    if (r != 0)
        return r;
    c.name = rest[0];
    fill(&file, &c);
    c.complete_until =
        calendar_print_date(v->complete_until ? day : complete_day(&file, today), date);
    parsed.calendar = &c;
    if (!v->dry_run)
        r = v->adds ? add(&v->common, &c) : store(v, &c);
    else if (v->common.output == CLI_JSON)
        r = cli_print_message(&parsed.base);
    else
        print_days(&parsed);
    if (r == 0 && !v->dry_run && v->common.output != CLI_JSON)
        print_next_year(&file, today);
    if (r == 0 && v->dry_run && !v->adds && has_address(&v->common))
        compare_with_stored(v->common, c.name, &file);
    if (r == 0)
        warn_if_implausible(&file, today);
    return r;
}

static int run_add(void *values, char **rest, size_t rest_count) {
    ((struct set_values *) values)->adds = true;
    return run_set(values, rest, rest_count);
}

#define AT(field) offsetof(struct set_values, field)

static const char *const sharing_names[] = {"unchanged", "shared", "private", NULL};

static const struct arg_option set_options[] = {
    {"sharing", 0, ARG_CHOICE, NULL, "whether other teams may use the calendar", "unchanged",
     sharing_names, AT(sharing), 0, 0},
    FLAG_OPTION("remove-upcoming", 0, AT(remove_upcoming),
                "allow the removal of upcoming days from a calendar in use"),
    CLI_VERSION_OPTION,
    CLI_CREATE_ONLY_OPTION,
    STRING_OPTION(
        "encoding", 0, "NAME", AT(encoding),
        "encoding of files without a byte order mark, such as windows-1252 (default UTF-8)"),
    STRING_OPTION("complete-until", 0, "DATE", AT(complete_until),
                  "raise the alarm before this date (default: the last date that does not recur)"),
    STRING_OPTION(
        "until", 0, "DATE", AT(until),
        "expand recurring events up to this date (default: end of the tenth year from now)"),
    FLAG_OPTION("observances", 0, AT(observances),
                "include the observances of a public holiday calendar"),
    FLAG_OPTION("utc-days", 0, AT(utc_days),
                "include events that last whole days but start at a time such as 23:00 UTC"),
    FLAG_OPTION("allow-empty", 0, AT(allow_empty), "accept files without any day"),
    FLAG_OPTION("dry-run", 0, AT(dry_run), "print the days and store nothing; needs no cluster"),
    CLI_COMMON_OPTIONS,
};

static const struct arg_command cmd_calendar_set = {
    .name = "set",
    .summary = "create a calendar or replace its days, from text, CSV or .ics files",
    .positional = "NAME FILE...",
    .details =
        "Each line of a text file has a date (2027-12-25), a range (2027-12-24..2027-12-31) or\n"
        "weekdays (sat, sun). From an .ics file, the all-day events are read. The calendar gets\n"
        "the days of all files. If FILE is -, standard input is read. Days that the files\n"
        "lack are removed. To add another year and keep them, use \"chronos calendar add\".",
    .examples =
        "  chronos calendar set holidays holidays.ics\n"
        "  chronos calendar set holidays 2027.csv 2028.csv --dry-run\n"
        "  echo 'sat, sun' | chronos calendar set weekends -",
    ARG_OPTIONS(set_options, struct set_values),
    .rest_max = 1 + FILES_MAX,
    .run = run_set,
};

static const struct arg_command cmd_calendar_add = {
    .name = "add",
    .summary = "add days to a calendar, and keep its other days",
    .positional = "NAME FILE...",
    .details = "The calendar must exist. The files are those of \"chronos calendar set\".",
    .examples = "  echo '2028-12-25 Christmas' | chronos calendar add holidays -",
    .options = set_options + 4, /* the first four apply only to a replacement */
    .options_count = ARRAY_LEN(set_options) - 4,
    .values_bytes = sizeof(struct set_values),
    .rest_max = 1 + FILES_MAX,
    .run = run_add,
};

/* ---- get and list ---------------------------------------------------------------------------- */

static int run_get(void *values, char **rest, _unused_ size_t rest_count) {
    Chronos__V1__GetCalendarRequest req = CHRONOS__V1__GET_CALENDAR_REQUEST__INIT;

    req.name = rest[0];
    return cli_query(values, "calendar get", &req.base, print_days);
}

static const struct arg_command cmd_calendar_get = {
    .name = "get",
    .summary = "print the days of a calendar, in the format that set reads",
    .positional = "NAME",
    .examples =
        "  chronos calendar get holidays > holidays.txt\n"
        "  chronos calendar get holidays | grep ^2027\n"
        "  chronos calendar get holidays --json",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_get,
};

static void print_list(const void *m) {
    static const struct table_column columns[] = {
        {"NAME", TABLE_LEFT, false},      {"WEEKDAYS", TABLE_LEFT, false},
        {"DATES", TABLE_RIGHT, false},    {"LAST DATE", TABLE_LEFT, false},
        {"IN USE", TABLE_LEFT, false},    {"UPDATED", TABLE_LEFT, false},
        {"UPDATED BY", TABLE_LEFT, false}};
    const Chronos__V1__ListCalendarsResponse *res = m;
    _cleanup_(table_done) struct table t = TABLE_OF(columns, "UPDATED BY,UPDATED");
    char weekdays[WEEKDAYS_BYTES], when[32];

    for (size_t i = 0; i < res->n_calendars; i++) {
        const Chronos__V1__Calendar *c = res->calendars[i];

        table_add(&t, NULL, "%s", c->name);
        table_add(&t, NULL, "%s", c->n_weekdays > 0 ? weekdays_text(c, weekdays) : "-");
        table_add(&t, NULL, "%u", c->day_count);
        table_add(&t, NULL, "%s", c->last_date[0] ? c->last_date : "-");
        table_add(&t, NULL, "%s", c->in_use ? "yes" : "no");
        table_add(&t, NULL, "%s", text_time(c->updated_at_ms, when));
        table_add(&t, NULL, "%s", c->updated_by[0] ? c->updated_by : "-");
    }
    table_print(&t, stdout);
}

static int run_list(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    const Chronos__V1__ListCalendarsRequest req = CHRONOS__V1__LIST_CALENDARS_REQUEST__INIT;

    return cli_query(values, "calendar list", &req.base, print_list);
}

static const struct arg_command cmd_calendar_list = {
    .name = "list",
    .summary = "list the calendars",
    .examples = "  chronos calendar list",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_list,
};

/* ---- delete ---------------------------------------------------------------------------------- */

static int run_delete(void *values, char **rest, _unused_ size_t rest_count) {
    const Chronos__V1__DeleteCalendarResponse done = CHRONOS__V1__DELETE_CALENDAR_RESPONSE__INIT;
    Chronos__V1__DeleteCalendarRequest req = CHRONOS__V1__DELETE_CALENDAR_REQUEST__INIT;

    req.name = rest[0];
    req.version = ((const struct cli_common *) values)->version;
    return cli_delete(values, "calendar delete", req.name, &req.base, &done.base);
}

static const struct arg_command cmd_calendar_delete = {
    .name = "delete",
    .summary = "delete a calendar that no schedule uses",
    .positional = "NAME",
    .examples = "  chronos calendar delete holidays",
    ARG_OPTIONS(cli_version_options, struct cli_common),
    .run = run_delete,
};

static const struct arg_command *const children[] = {&cmd_calendar_set,    &cmd_calendar_add,
                                                     &cmd_calendar_get,    &cmd_calendar_list,
                                                     &cmd_calendar_delete, NULL};

const struct arg_command cmd_calendar = {
    .name = "calendar",
    .summary = "manage the holidays and other days that schedules skip",
    .details =
        "A schedule uses a calendar with --skip-days, and reads its dates in its own time zone.",
    .examples =
        "  chronos calendar set holidays holidays.ics\n"
        "  chronos schedule update report --skip-days holidays\n"
        "  chronos calendar list",
    .children = children,
};
