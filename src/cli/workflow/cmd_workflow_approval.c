/* `chronos workflow approvals`, `review`, `approve` and `reject`. */
#include "cli/workflow/cli_workflow.h"

#include "cli/specfile/task_input.h"
#include "cli/view/job_view.h"
#include "core/fsm/fsm_limits.h"

#include <inttypes.h>
#include <string.h>

/* ---- approvals ------------------------------------------------------------------------------- */

static const struct table_column columns[] = {
    {"RUN", TABLE_LEFT, false},    {"WORKFLOW", TABLE_LEFT, true}, {"STEP", TABLE_LEFT, false},
    {"OPENED", TABLE_LEFT, false}, {"EXPIRES", TABLE_LEFT, false}, {"PROMPT", TABLE_LEFT, true},
};

static void add_row(struct table *t, const Chronos__V1__ApprovalStatus *x) {
    char text[32], codes[128] = "";
    size_t len = 0;

    table_add(t, NULL, "%s", x->run_id);
    table_add(t, NULL, "%s", x->schedule);
    table_add(t, NULL, "%s", x->step);
    table_add(t, NULL, "%s", text_time(x->opened_at_ms, text));
    table_add(t, NULL, "%s", text_time(x->expires_at_ms, text));
    table_add(t, NULL, "%s", x->prompt[0] ? x->prompt : "-");
    for (size_t i = 0; i < x->n_warnings; i++)
        if (!strstr(codes, x->warnings[i]->code) && len < sizeof(codes))
            len += (size_t) snprintf(codes + len, sizeof(codes) - len, "%s%s", len > 0 ? ", " : "",
                                     x->warnings[i]->code);
    if (len > 0)
        text_warn("%s %s: %s; see \"chronos workflow review %s %s\"", x->run_id, x->step, codes,
                  x->run_id, x->step);
}

static int run_list(void *values, char **rest, size_t rest_count) {
    const struct cli_common *common = values;
    Chronos__V1__ListApprovalsRequest req = CHRONOS__V1__LIST_APPROVALS_REQUEST__INIT;
    _cleanup_(client_freep) struct client *c = NULL;
    _cleanup_(cli_pages_done) struct cli_pages pages = {.what = "approvals", .request = &req.base};
    _cleanup_(buf_done) struct buf json = {0};
    _cleanup_(table_done) struct table t = TABLE_OF(columns, "OPENED");
    const Chronos__V1__ListApprovalsResponse *res;

    pages.exit_code = cli_connect(common, &c);
    pages.client = c;
    req.schedule = rest_count > 0 ? rest[0] : req.schedule;
    while ((res = cli_next_page(&pages)))
        for (size_t i = 0; i < res->n_approvals; i++)
            if (common->output == CLI_JSON)
                cli_json_put(&json, AS_MESSAGE(NULL, &res->approvals[i]->base));
            else
                add_row(&t, res->approvals[i]);
    if (pages.exit_code == 0 && common->output == CLI_JSON)
        return cli_print_object(AS_LIST("approvals", &json));
    if (pages.exit_code == 0)
        table_print(&t, stdout);
    return pages.exit_code;
}

const struct arg_command cmd_workflow_approvals = {
    .name = "approvals",
    .summary = "list the steps that are waiting for approval, oldest run first",
    .positional = "[SCHEDULE]",
    .examples =
        "  chronos workflow approvals\n"
        "  chronos workflow approvals payroll --json",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_list,
};

/* ---- review ---------------------------------------------------------------------------------- */

static void print_approval(const Chronos__V1__ApprovalResponse *res) {
    const Chronos__V1__ApprovalStatus *x = res->approval;
    char when[32];

    text_fieldf("Run", "%s of %s, for %s", x->run_id, x->schedule, text_time(x->tick_ms, when));
    text_field("Rerun of", x->rerun_of);
    text_field("Step", x->step);
    text_field("State", approval_state_label(x->state));
    text_field("Prompt", x->prompt);
    text_field("Started by", x->started_by);
    for (size_t i = 0; i < x->n_params; i++)
        text_fieldf(i == 0 ? "Parameters" : "", "%s=%s", x->params[i]->key, x->params[i]->value);
    for (size_t i = 0; i < x->n_env; i++)
        text_fieldf(i == 0 ? "Variables" : "", "%s=%s", x->env[i]->key, x->env[i]->value);
    text_field("Expires", x->expires_at_ms > 0 ? text_time(x->expires_at_ms, when) : "");
    text_field("Decided by", x->decided_by);
    if (x->schedule_revision > 0)
        text_fieldf("Revision", "%" PRIu64, x->schedule_revision);
    text_field("Second person", x->second_person ? "required" : "");
    text_field("Cannot approve", x->cannot_approve);
    text_field("On reject", x->on_reject != 0 ? "skip the later steps, without a failure" : "");
    text_field("Reason", x->reason);
    text_field("Value", x->value);
    text_field("Results", res->inputs);
    text_field("Failures", strcmp(res->upstream_failures, "[]") != 0 ? res->upstream_failures : "");
    text_field("Digest", res->results_digest);
    for (size_t i = 0; i < x->n_warnings; i++)
        text_field("Warning", x->warnings[i]->text);
    if (x->workflow_hidden)
        text_field("Scope", "The workflow is outside your scope, so an edit is not shown.");
}

static int run_review(void *values, char **rest, size_t rest_count) {
    const struct cli_common *common = values;
    Chronos__V1__GetApprovalRequest req = CHRONOS__V1__GET_APPROVAL_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__ApprovalResponse *res = NULL;
    int r;

    req.id = rest[0];
    req.step = rest_count > 1 ? rest[1] : req.step;
    r = cli_request(common, req.id, &req.base, &res);
    if (r == 0 && common->output == CLI_TABLE)
        print_approval(res);
    return r;
}

const struct arg_command cmd_workflow_review = {
    .name = "review",
    .summary = "show an approval step with its warnings and its upstream results",
    .positional = "RUN [STEP]",
    .details =
        "Unlike \"chronos workflow get\", this needs only the approval step in the caller's "
        "scope.\n"
        "The results are shown only to a caller that can decide the step.",
    .examples =
        "  chronos workflow review j21a\n"
        "  chronos workflow review j21a sign-off --json",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_review,
};

/* ---- approve and reject ---------------------------------------------------------------------- */

struct decision_values {
    struct cli_common common;
    const char *value, *reason;
};

/* Sends @request, a decision on the run @id, and prints the outcome. Returns the exit code. */
static int decide(const struct cli_common *common, const char *id,
                  const ProtobufCMessage *request) {
    _cleanup_(client_freep) struct client *c = NULL;
    _cleanup_(cli_reply_freep) Chronos__V1__ApprovalResponse *res = NULL;
    uint64_t seq;
    int r;

    /* A name would select the newest run, which the approver may not have seen. */
    if (job_id_parse_any(id, &seq) != 0)
        return cli_usage("%.64s is not the id of a run; \"chronos workflow approvals\" lists them",
                         id);
    r = cli_connect(common, &c);
    if (r == 0)
        r = cli_call(c, id, request, &res);
    if (r != 0)
        return r;
    for (size_t i = 0; i < res->approval->n_warnings; i++)
        text_warn("%s", res->approval->warnings[i]->text);
    if (common->output == CLI_JSON)
        return cli_print_message(&res->base);
    printf("%s  %s  %s%s\n", res->approval->run_id, res->approval->step,
           approval_state_label(res->approval->state),
           res->existing && !client_maybe_done(c) ? " (already recorded)" : "");
    return EXIT_CODE_OK;
}

static int run_approve(void *values, char **rest, size_t rest_count) {
    const struct decision_values *v = values;
    Chronos__V1__ApproveStepRequest req = CHRONOS__V1__APPROVE_STEP_REQUEST__INIT;
    _cleanup_(arena_done) struct arena arena = {.max_bytes = (size_t) 16 * 1024 * 1024};
    struct errtext why;

    req.id = rest[0];
    req.step = rest_count > 1 ? rest[1] : req.step;
    req.reason = v->reason ? (char *) (uintptr_t) v->reason : req.reason;
    if (v->value && !(req.value = task_input_parse(v->value, strlen(v->value), &arena, &why)))
        return cli_usage("--value: %s", why.s);
    return decide(&v->common, req.id, &req.base);
}

static int run_reject(void *values, char **rest, size_t rest_count) {
    const struct decision_values *v = values;
    Chronos__V1__RejectStepRequest req = CHRONOS__V1__REJECT_STEP_REQUEST__INIT;

    req.id = rest[0];
    req.step = rest_count > 1 ? rest[1] : req.step;
    req.reason = v->reason ? (char *) (uintptr_t) v->reason : req.reason;
    return decide(&v->common, req.id, &req.base);
}

#define AT(field) offsetof(struct decision_values, field)
#define REASON_OPTION                                                                              \
    STRING_OPTION("reason", 0, "TEXT", AT(reason), "store this reason with the decision")

static const struct arg_option approve_options[] = {
    STRING_OPTION("value", 0, "JSON", AT(value), "pass this value to the downstream steps"),
    REASON_OPTION,
    CLI_COMMON_OPTIONS,
};

static const struct arg_option reject_options[] = {REASON_OPTION, CLI_COMMON_OPTIONS};

#define DECISION_DETAILS                                                                           \
    "The caller needs the right \"approve\". STEP may be omitted if the run has only one\n"        \
    "approval step. The first decision is final, and its author can safely repeat it."

const struct arg_command cmd_workflow_approve = {
    .name = "approve",
    .summary = "approve a step, so that its run continues",
    .positional = "RUN [STEP]",
    .details = DECISION_DETAILS,
    .examples =
        "  chronos workflow approve j21a\n"
        "  chronos workflow approve j21a sign-off --value '{\"limit\": 500}' --reason checked",
    ARG_OPTIONS(approve_options, struct decision_values),
    .run = run_approve,
};

const struct arg_command cmd_workflow_reject = {
    .name = "reject",
    .summary = "reject a step, so that the steps that need it do not run",
    .positional = "RUN [STEP]",
    .details = DECISION_DETAILS,
    .examples =
        "  chronos workflow reject j21a\n"
        "  chronos workflow reject j21a sign-off --reason 'the totals are wrong'",
    ARG_OPTIONS(reject_options, struct decision_values),
    .run = run_reject,
};
