/* `chronos workflow list`. */
#include "cli/workflow/cli_workflow.h"

#include "cli/view/job_view.h"
#include "cli/view/run_view.h"

#include "chronos/generated/schema_limits.h"

struct list_values {
    struct cli_common common;
    uint32_t state; /* a JobState */
    uint64_t limit;
    bool all;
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

static int run(void *values, char **rest, size_t rest_count) {
    const struct list_values *v = values;
    const uint64_t limit = v->all ? UINT64_MAX : v->limit;
    Chronos__V1__ListRunsRequest req = CHRONOS__V1__LIST_RUNS_REQUEST__INIT;
    _cleanup_(client_freep) struct client *c = NULL;
    _cleanup_(cli_pages_done) struct cli_pages pages = {.what = "list", .request = &req.base};
    _cleanup_(buf_done) struct buf json = {0};
    _cleanup_(table_done) struct table t = TABLE_OF(columns, "CAUSE,TOOK");
    const Chronos__V1__ListRunsResponse *res;

    pages.exit_code = cli_connect(&v->common, &c);
    pages.client = c;
    req.schedule = rest_count > 0 ? rest[0] : req.schedule;
    req.state = (Chronos__V1__JobState) v->state;
    for (uint64_t count = 0; count < limit; count += res->n_runs) {
        req.page_size =
            (uint32_t) MIN(limit - count, (uint64_t) SCHEMA_LIST_RUNS_REQUEST_PAGE_SIZE_MAX);
        res = cli_next_page(&pages);
        if (!res)
            break;
        for (size_t i = 0; i < res->n_runs; i++)
            if (v->common.output == CLI_JSON)
                cli_json_put(&json, AS_MESSAGE(NULL, &res->runs[i]->base));
            else
                add_row(&t, res->runs[i]);
    }
    if (pages.exit_code == 0 && v->common.output == CLI_JSON)
        pages.exit_code = cli_print_object(AS_LIST("runs", &json));
    else if (pages.exit_code == 0)
        table_print(&t, stdout);
    (void) fflush(stdout);
    if (cli_pages_token(&pages)[0])
        fprintf(stderr, "More runs match; use --limit N or --all to see them.\n");
    return pages.exit_code;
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
        "  chronos workflow list nightly --state failed\n"
        "  chronos workflow list --all --json",
    ARG_OPTIONS(options, struct list_values),
    .run = run,
};
