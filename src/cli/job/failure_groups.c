/* `chronos job list --group-by error`: adds up the groups of all pages, and prints them. */
#include "base/arena.h"
#include "base/array.h"
#include "cli/job/cli_job.h"
#include "cli/must.h"

#include "chronos/generated/schema_limits.h"

#include <inttypes.h>
#include <stdlib.h>

#define TEXTS_BYTES_MAX (1UL << 30)

struct groups {
    Chronos__V1__FailureGroup *items; /* owned; their strings are in @texts */
    size_t count, cap;
    struct arena texts;
};

static const struct table_column columns[] = {
    {"CAUSE", TABLE_LEFT, false}, {"COUNT", TABLE_RIGHT, false},  {"FIRST", TABLE_LEFT, false},
    {"LAST", TABLE_LEFT, false},  {"EXAMPLE", TABLE_LEFT, false}, {"SOURCE", TABLE_LEFT, true},
    {"ERROR", TABLE_LEFT, true},
};

static void add_group(struct groups *all, Chronos__V1__FailureGroup g) {
    char **texts[] = {&g.cause, &g.job_id, &g.error, &g.queue, &g.task, &g.schedule};

    for (size_t i = 0; i < ARRAY_LEN(texts); i++)
        *texts[i] = must_have(arena_strdup(&all->texts, *texts[i]));
    must_do(ARRAY_RESERVE(all->items, all->cap, all->count + 1));
    all->items[all->count++] = g;
}

/* Orders by cause, and then puts the latest example first. */
static int by_cause(const void *a, const void *b) {
    const Chronos__V1__FailureGroup *x = a, *y = b;
    const int order = strcmp(x->cause, y->cause);

    if (order != 0 || x->last_failed_at_ms == y->last_failed_at_ms)
        return order != 0 ? order : strcmp(y->job_id, x->job_id);
    return x->last_failed_at_ms > y->last_failed_at_ms ? -1 : 1;
}

static int by_count(const void *a, const void *b) {
    const Chronos__V1__FailureGroup *x = a, *y = b;

    return x->count == y->count ? strcmp(y->job_id, x->job_id) : x->count > y->count ? -1 : 1;
}

/* Merges the groups that have the same cause, and sorts them by size. */
static void merge(struct groups *all) {
    size_t last = 0;

    if (all->count == 0)
        return;
    qsort(all->items, all->count, sizeof(*all->items), by_cause);
    for (size_t i = 1; i < all->count; i++) {
        Chronos__V1__FailureGroup *to = &all->items[last], *g = &all->items[i];

        if (strcmp(to->cause, g->cause) != 0) {
            all->items[++last] = *g;
            continue;
        }
        to->count += g->count;
        to->first_failed_at_ms = MIN(to->first_failed_at_ms, g->first_failed_at_ms);
        to->mixed = to->mixed || g->mixed || strcmp(to->queue, g->queue) != 0 ||
                    strcmp(to->task, g->task) != 0 || strcmp(to->schedule, g->schedule) != 0;
    }
    all->count = last + 1;
    qsort(all->items, all->count, sizeof(*all->items), by_count);
}

static void print_table(const struct groups *all, uint64_t others) {
    struct table t = TABLE_OF(columns, "FIRST,SOURCE,LAST");
    char when[32];

    t.flexible_min = 30;
    for (size_t i = 0; i < all->count; i++) {
        const Chronos__V1__FailureGroup *g = &all->items[i];
        const char *name = g->schedule[0] ? g->schedule : g->task;

        table_add(&t, NULL, "%s", g->cause);
        table_add(&t, NULL, "%" PRIu64, g->count);
        table_add(&t, NULL, "%s", text_time(g->first_failed_at_ms, when));
        table_add(&t, NULL, "%s", text_time(g->last_failed_at_ms, when));
        table_add(&t, NULL, "%s", g->job_id[0] ? g->job_id : "-");
        table_add(&t, NULL, "%s%s", name[0] ? name : g->queue, g->mixed ? ",..." : "");
        table_add(&t, NULL, "%s", g->error);
    }
    table_print(&t, stdout);
    table_done(&t);
    (void) fflush(stdout);
    if (others > 0)
        fprintf(stderr,
                "Other groups have %" PRIu64
                " more failure%s; use --limit N or more filters to see them.\n",
                others, others == 1 ? "" : "s");
}

int cli_job_list_groups(struct client *c, Chronos__V1__ListJobsRequest *req, uint64_t limit,
                        uint32_t output) {
    _cleanup_(cli_pages_done) struct cli_pages pages = {
        .client = c, .what = "list", .request = &req->base};
    _cleanup_(buf_done) struct buf json = {0};
    const Chronos__V1__ListJobsResponse *res;
    struct groups all = {0};
    uint64_t others = 0, pages_count = 0;

    arena_init(&all.texts, TEXTS_BYTES_MAX);
    req->page_size = SCHEMA_LIST_JOBS_REQUEST_PAGE_SIZE_MAX;
    while ((res = cli_next_page(&pages))) {
        pages_count++;
        others += res->other_failures;
        for (size_t i = 0; i < res->n_groups; i++)
            add_group(&all, *res->groups[i]);
    }
    merge(&all);
    if (pages_count > 1 && others > 0) /* a group may be among the others of some page */
        fputs(
            "There are too many causes to count exactly. Small groups may have more jobs than "
            "shown.\n",
            stderr);
    while (all.count > limit)
        others += all.items[--all.count].count;
    for (size_t i = 0; output == CLI_JSON && i < all.count; i++)
        cli_json_put(&json, AS_MESSAGE(NULL, &all.items[i].base));
    if (pages.exit_code == 0 && output == CLI_JSON)
        cli_print_object(AS_LIST("groups", &json), AS_NUMBER("other_failures", others));
    else if (pages.exit_code == 0)
        print_table(&all, others);
    free(all.items);
    arena_done(&all.texts);
    return pages.exit_code;
}
