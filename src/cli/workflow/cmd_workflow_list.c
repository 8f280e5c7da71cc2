/* `chronos workflow list`. */
#include "cli/workflow/cli_workflow.h"

#include "cli/view/job_view.h"
#include "cli/view/run_view.h"

#include "chronos/generated/schema_limits.h"

#include <stdlib.h>

struct list_values {
    struct cli_common common;
    uint32_t state; /* a JobState */
    uint64_t limit;
    bool all;
};

struct listing {
    Chronos__V1__ListRunsRequest req;
    struct table table;
    bool json;
    struct buf runs; /* owned; only for JSON output */
    uint64_t count;
    char *token; /* owned; NULL after the last page */
};

static const struct table_column columns[] = {
    {"RUN", TABLE_LEFT, false},  {"WORKFLOW", TABLE_LEFT, true}, {"STATE", TABLE_LEFT, false},
    {"TICK", TABLE_LEFT, false}, {"TOOK", TABLE_RIGHT, false},   {"CAUSE", TABLE_LEFT, false},
    {"STEPS", TABLE_LEFT, true},
};

static void add_row(struct table *t, const Chronos__V1__Run *run) {
    char text[RUN_COUNTS_BYTES];

    table_add(t, NULL, "%s", run->id);
    table_add(t, NULL, "%s", run->schedule);
    table_add(t, cli_job_state_colour(run->state), "%s", job_state_label(run->state));
    table_add(t, NULL, "%s", text_time(run->tick_ms, text));
    table_add(t, NULL, "%s", run->started_at_ms > 0 ? text_elapsed(run->duration_ms, text) : "-");
    table_add(t, NULL, "%s%s%s", tick_reason_label(run->reason), run->rerun_of[0] ? " of " : "",
              run->rerun_of);
    table_add(t, NULL, "%s", run_counts_text(run, text));
}

static int fetch_page(struct client *c, struct listing *l, uint64_t wanted) {
    _cleanup_(cli_reply_freep) Chronos__V1__ListRunsResponse *res = NULL;
    struct client_error e;

    l->req.page_size = (uint32_t) MIN(wanted, (uint64_t) SCHEMA_LIST_RUNS_REQUEST_PAGE_SIZE_MAX);
    l->req.page_token = l->token ? l->token : (char *) (uintptr_t) "";
    if (cli_try(c, &l->req.base, &res, &e) != 0)
        return cli_fail("list", &e);
    for (size_t i = 0; i < res->n_runs; i++)
        if (l->json)
            cli_json_put(&l->runs, AS_MESSAGE(NULL, &res->runs[i]->base));
        else
            add_row(&l->table, res->runs[i]);
    l->count += res->n_runs;
    free(l->token);
    l->token = cli_page_token(res->next_page_token);
    return 0;
}

static int run(void *values, char **rest, size_t rest_count) {
    const struct list_values *v = values;
    const uint64_t limit = v->all ? UINT64_MAX : v->limit;
    struct listing l = {.req = CHRONOS__V1__LIST_RUNS_REQUEST__INIT};
    _cleanup_(client_freep) struct client *c = NULL;
    int r = cli_connect(&v->common, &c);

    if (r != 0)
        return r;
    l.req.schedule = rest_count > 0 ? rest[0] : l.req.schedule;
    l.req.state = (Chronos__V1__JobState) v->state;
    l.json = v->common.output == CLI_JSON;
    table_init(&l.table, columns, ARRAY_LEN(columns));
    do
        r = fetch_page(c, &l, limit - l.count);
    while (r == 0 && l.token && l.count < limit);
    if (r == 0 && l.json)
        r = cli_print_object(AS_LIST("runs", &l.runs));
    else if (r == 0)
        table_print(&l.table, stdout);
    (void) fflush(stdout);
    if (r == 0 && l.token)
        fprintf(stderr, "More runs match; use --limit N or --all to see them.\n");
    buf_done(&l.runs);
    table_done(&l.table);
    free(l.token);
    return r;
}

#define AT(field) offsetof(struct list_values, field)

static const char *const state_names[] = {"any",    "pending",   "running", "completed",
                                          "failed", "cancelled", NULL};

static const struct arg_option options[] = {
    {"state", 's', ARG_CHOICE, NULL, "list only runs in this state", "any", state_names, AT(state),
     0, 0},
    {"limit", 'n', ARG_UINT, "N", "list at most N runs", "20", NULL, AT(limit), 1, 1000000},
    FLAG_OPTION("all", 0, AT(all), "list all retained runs"),
    CLI_COMMON_OPTIONS,
};

const struct arg_command cmd_workflow_list = {
    .name = "list",
    .summary = "list the runs of one workflow or of all workflows, newest first",
    .positional = "[SCHEDULE]",
    .details = "A run is listed under the name that its workflow had when the run was created.",
    .examples =
        "  chronos workflow list\n"
        "  chronos workflow list nightly --state failed",
    ARG_OPTIONS(options, struct list_values),
    .run = run,
};
