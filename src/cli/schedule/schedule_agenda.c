/* `chronos schedule preview --day`: lists the runs of many schedules in chronological order,
 * including paused schedules. Declared in cli_schedule.h. */
#include "cli/schedule/cli_schedule.h"
#include "cli/must.h"

#include <stdlib.h>
#include <string.h>

#define DAY_MS (24 * 3600 * 1000LL)
#define RUNS_MAX 1000000
#define FIRST_PAGE 25 /* enough runs for one day of an hourly schedule */
#define PAGE 1000
#define COMMAND_BYTES 1024

struct run {
    int64_t start_ms;
    const char *name, *command;
    bool paused;
};

struct agenda {
    struct client *client;
    struct arena arena;
    struct buf runs; /* array of struct run */
    int64_t from_ms;
};

/* Adds one page of runs after req->from_ms and advances that time. Sets req->count to 0 at the end
 * of the day. Returns 0 or the exit code. */
static int add_page(struct agenda *a, Chronos__V1__PreviewScheduleRequest *req, struct run run) {
    _cleanup_(cli_reply_freep) Chronos__V1__PreviewScheduleResponse *res = NULL;
    int r = cli_call(a->client, req->name, &req->base, &res);

    if (r != 0)
        return r;
    req->count = 0;
    for (size_t i = 0; i < res->n_instants; i++) {
        const Chronos__V1__PreviewInstant *p = res->instants[i];

        if (!p->fires || p->tick_ms <= req->from_ms)
            continue;
        req->count = p->tick_ms < a->from_ms + DAY_MS ? PAGE : 0;
        if (req->count == 0)
            break;
        req->from_ms = p->tick_ms;
        run.start_ms = p->start_ms;
        must_do(buf_append(&a->runs, &run, sizeof(run)));
    }
    if (a->runs.len / sizeof(run) > RUNS_MAX)
        return cli_usage(
            "--day: the day has more than 1,000,000 runs; narrow the selection with --label");
    return 0;
}

static int add_schedule(void *arg, const Chronos__V1__Schedule *s) {
    Chronos__V1__PreviewScheduleRequest req = CHRONOS__V1__PREVIEW_SCHEDULE_REQUEST__INIT;
    struct agenda *a = arg;
    struct run run = {.paused = s->paused};
    char text[COMMAND_BYTES];
    const char *command = schedule_command_text(s->spec, text, sizeof(text));
    int r = 0;

    run.name = must_have(arena_strdup(&a->arena, s->spec->name));
    run.command = must_have(arena_strdup(&a->arena, command));
    req.name = s->spec->name;
    req.from_ms = MAX(a->from_ms - 1, (int64_t) 1);
    req.count = FIRST_PAGE;
    while (r == 0 && req.count > 0)
        r = add_page(a, &req, run);
    return r;
}

static int add_named(struct agenda *a, const char *name) {
    _cleanup_(cli_reply_freep) Chronos__V1__ScheduleResponse *res = NULL;
    struct client_error e;

    if (schedule_try_get(a->client, name, &res, &e) != 0)
        return cli_fail(name, &e);
    return add_schedule(a, res->schedule);
}

static int compare_runs(const void *a, const void *b) {
    const struct run *x = a, *y = b;

    if (x->start_ms != y->start_ms)
        return x->start_ms < y->start_ms ? -1 : 1;
    return strcmp(x->name, y->name);
}

static void print_json(const struct run *runs, size_t count) {
    _cleanup_(buf_done) struct buf list = {0};
    char when[SCHEDULE_INSTANT_BYTES];

    for (size_t i = 0; i < count; i++)
        cli_json_add(&list, AS_STRING("utc", schedule_print_instant(runs[i].start_ms, when)),
                     AS_STRING("schedule", runs[i].name), AS_BOOL("paused", runs[i].paused));
    cli_print_list(&list);
}

static void print_table(const struct run *runs, size_t count) {
    static const struct table_column columns[] = {
        {"TIME", TABLE_LEFT, false},
        {"SCHEDULE", TABLE_LEFT, false},
        {"STATE", TABLE_LEFT, false},
        {"COMMAND", TABLE_LEFT, true},
    };
    _cleanup_(table_done) struct table t = TABLE_OF(columns, /* spare= */ NULL);
    char when[32];

    for (size_t i = 0; i < count; i++) {
        table_add(&t, NULL, "%s", text_time_zoned(runs[i].start_ms, when));
        table_add(&t, NULL, "%s", runs[i].name);
        table_add(&t, NULL, "%s", runs[i].paused ? "paused" : "active");
        table_add(&t, NULL, "%s", runs[i].command);
    }
    table_print(&t, stdout);
}

int schedule_print_agenda(const struct cli_common *common, const char *name,
                          const struct arg_list *labels, int64_t from_ms) {
    const struct schedule_filter f = {.labels = labels};
    struct agenda a = {.from_ms = from_ms};
    struct run *runs;
    size_t count;
    int r = cli_connect(common, &a.client);

    if (r != 0)
        return r;
    arena_init(&a.arena, SCHEDULE_ARENA_BYTES);
    buf_init(&a.runs, SCHEDULE_ARENA_BYTES);
    r = name ? add_named(&a, name) : schedule_each(a.client, &f, add_schedule, &a);
    runs = (void *) a.runs.data;
    count = a.runs.len / sizeof(*runs);
    if (r == 0 && count > 0)
        qsort(runs, count, sizeof(*runs), compare_runs);
    if (r == 0 && common->output == CLI_JSON)
        print_json(runs, count);
    else if (r == 0)
        print_table(runs, count);
    buf_done(&a.runs);
    arena_done(&a.arena);
    a.client = client_free(a.client);
    return r;
}
