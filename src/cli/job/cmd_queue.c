/* `chronos queue`: shows queues, sets their limits, and pauses and resumes them. */
#include "base/units.h"
#include "cli/commands.h"
#include "cli/call/field_options.h"
#include "cli/call/job_level.h"
#include "cli/must.h"

#include <inttypes.h>
#include <stdlib.h>

#include "chronos/generated/schema_limits.h"
#include "chronos/v1/queue_service.pb-c.h"

#define NAMES_MAX 1000
#define PAGE_SIZE 1000

/* ---- formatting ----------------------------------------------------------------------------- */

static const char *limit_text(uint64_t n, char out[32]) {
    if (n == 0)
        return "-";
    (void) snprintf(out, 32, "%" PRIu64, n);
    return out;
}

static const char *rate_text(const Chronos__V1__Rate *r, char out[64]) {
    char period[UNITS_TEXT_BYTES_MAX];

    if (!r)
        return "-";
    (void) snprintf(out, 64, "%" PRIu32 "/%s", r->starts,
                    units_print_duration((uint64_t) r->period_ms, period));
    return out;
}

static const char *stay_text(int64_t ms, char out[UNITS_TEXT_BYTES_MAX]) {
    if (ms == 0)
        return "cluster default";
    return ms < 0 ? "forever" : units_print_duration((uint64_t) ms, out);
}

static const char *state_text(const Chronos__V1__Queue *q, char out[64]) {
    char at[32];

    if (!q->paused && q->open_circuits > 0) {
        (void) snprintf(out, 64, "%" PRIu32 " circuit%s open", q->open_circuits,
                        q->open_circuits == 1 ? "" : "s");
        return out;
    }
    if (!q->paused || q->paused_until_ms == 0)
        return q->paused ? "paused" : "active";
    (void) snprintf(out, 64, "paused until %s", text_time(q->paused_until_ms, at));
    return out;
}

static void print_breaker(const Chronos__V1__Queue *q) {
    const Chronos__V1__Breaker *b = q->settings->breaker;
    char cooldown[UNITS_TEXT_BYTES_MAX], opened[32], probe[32];

    if (!b)
        return;
    text_fieldf("Breaker", "opens after %" PRIu32 " failure%s, probes every %s", b->failures,
                b->failures == 1 ? "" : "s",
                units_print_duration((uint64_t) b->cooldown_ms, cooldown));
    for (size_t i = 0; i < q->n_circuits; i++) {
        const Chronos__V1__Circuit *c = q->circuits[i];

        text_fieldf(i == 0 ? "Open circuits" : "",
                    "%s: since %s, %" PRIu64 " failed (last: %s), %" PRIu64 " waiting, %s%s",
                    c->limit_key[0] ? c->limit_key : "(no key)", text_time(c->opened_at_ms, opened),
                    c->failures, c->last_job_id, c->pending,
                    c->probe_at_ms ? "next probe at " : "a probe is running",
                    c->probe_at_ms ? text_time(c->probe_at_ms, probe) : "");
    }
    if (q->open_circuits > q->n_circuits)
        text_fieldf("", "and %zu more", q->open_circuits - q->n_circuits);
}

static void print_queue(const Chronos__V1__Queue *q) {
    const Chronos__V1__QueueSettings *s = q ? q->settings : NULL;
    char a[64];

    if (!s)
        return;
    text_field("Queue", q->name);
    text_field("State", state_text(q, a));
    text_field("Reason", q->pause_reason);
    text_fieldf("Running", "%" PRIu64 " of %s", q->running,
                s->max_running ? limit_text(s->max_running, a) : "unlimited");
    text_fieldf("Waiting", "%" PRIu64 " of %s", q->pending,
                s->max_pending ? limit_text(s->max_pending, a) : "unlimited");
    text_field("Rate", s->rate ? rate_text(s->rate, a) : "unlimited");
    text_field("Order", s->fair ? "round-robin by key" : "oldest job first");
    text_field("Retention", stay_text(s->remove_after_ms, a));
    print_breaker(q);
    field_options_print(&queue_table, &s->base,
                        "max_running max_pending rate fair remove_after breaker",
                        /* defaults= */ true);
}

/* ---- calls ----------------------------------------------------------------------------------- */

/* Sends a request that changes one queue, and prints the new state. Returns the exit code. */
static int change(struct client *c, const char *name, const ProtobufCMessage *req,
                  uint32_t output) {
    _cleanup_(cli_reply_freep) Chronos__V1__SetQueueResponse *res = NULL;
    int r = cli_call(c, name, req, &res);

    if (r != EXIT_CODE_OK)
        return r;
    if (output == CLI_JSON)
        return cli_print_message(&res->base);
    print_queue(res->queue);
    return EXIT_CODE_OK;
}

/* ---- set ------------------------------------------------------------------------------------- */

/* Like change(), but first applies the options to the queue's current notification rule, because
 * the request replaces the whole rule. */
static int change_with_rule(struct client *c, const struct table_options *o,
                            Chronos__V1__SetQueueRequest *req, struct arena *arena) {
    Chronos__V1__GetQueueRequest get = CHRONOS__V1__GET_QUEUE_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__GetQueueResponse *res = NULL;
    Chronos__V1__NotifyRule rule = CHRONOS__V1__NOTIFY_RULE__INIT;
    int r;

    get.name = req->name;
    r = cli_call(c, req->name, &get.base, &res);
    if (r != 0)
        return r;
    if (res->queue && res->queue->settings && res->queue->settings->notify)
        rule = *res->queue->settings->notify;
    req->settings->notify = &rule;
    r = field_options_set(&queue_table, o, &req->settings->base, arena);
    if (r == 0)
        r = change(c, req->name, &req->base, o->common.output);
    req->settings->notify = NULL;
    return r;
}

static int run_set(void *values, char **rest, _unused_ size_t rest_count) {
    const struct table_options *o = values;
    _cleanup_(client_freep) struct client *c = NULL;
    _cleanup_(arena_done) struct arena arena;
    Chronos__V1__SetQueueRequest req = CHRONOS__V1__SET_QUEUE_REQUEST__INIT;
    Chronos__V1__QueueSettings settings = CHRONOS__V1__QUEUE_SETTINGS__INIT;
    char *fields[FIELD_OPTIONS_MAX];
    bool has_rule = false;
    int r;

    arena_init(&arena, SIZE_MAX);
    for (size_t i = 0; i < queue_table.count && !has_rule; i++) { /* the rule's rows come last */
        const struct schedule_field *f = &queue_table.rows[i];

        if (!field_options_given(f, &o->given[i]))
            continue;
        has_rule = f->part == &chronos__v1__notify_rule__descriptor;
        fields[req.n_fields++] = must_have(arena_strdup(&arena, has_rule ? "notify" : f->path));
    }
    if (req.n_fields == 0)
        return cli_usage("specify at least one setting, such as --max-running 10");
    req.name = rest[0];
    req.settings = &settings;
    req.fields = fields;
    r = field_options_set(&queue_table, o, &settings.base, &arena);
    if (r == 0)
        r = cli_connect(&o->common, &c);
    if (r == 0 && settings.breaker)
        r = job_level_require(c, rest[0], SCHEMA_QUEUE_SETTINGS_BREAKER_LEVEL, "--breaker");
    if (r == 0 && settings.notify && settings.notify->n_output_to > 0)
        r = job_level_require(c, rest[0], SCHEMA_NOTIFY_RULE_OUTPUT_TO_LEVEL, "--notify-output-to");
    if (r != 0)
        return r;
    return has_rule ? change_with_rule(c, o, &req, &arena)
                    : change(c, rest[0], &req.base, o->common.output);
}

static const struct arg_command cmd_queue_set = {
    .name = "set",
    .summary = "set the limits, retention and notifications of a queue",
    .positional = "NAME",
    .details =
        "Settings that you omit are unchanged. Limits apply to the whole cluster. A job that\n"
        "would exceed a limit waits without blocking other jobs, and running jobs are not\n"
        "affected. The retention of schedule runs is set on the schedule, not on the queue.",
    .examples =
        "  chronos queue set ceph --max-running 10 --rate 100/1m\n"
        "  chronos queue set mail --per-key 2 --fair --max-pending 100000\n"
        "  chronos queue set hooks --breaker 5/1m\n"
        "  chronos queue set ceph --rate none\n"
        "  chronos queue set scratch --remove-after 1h --keep-jobs-max 10000",
    ARG_OPTIONS(cli_common_options, struct table_options),
    TABLE_OPTIONS("Settings", queue_table),
    .run = run_set,
};

/* ---- pause and resume ------------------------------------------------------------------------ */

struct pause_values {
    struct cli_common common;
    const char *until, *reason;
};

/* Parses a duration from now, such as "2h", or an absolute time. Returns 0 or the exit code. */
static int parse_until(const char *text, int64_t *ret_ms) {
    struct errtext why = {""};
    uint64_t ms = 0;

    if (units_parse_duration(text, &ms, &why) == 0 && ms <= INT64_MAX / 2) {
        *ret_ms = cli_now_ms() + (int64_t) ms;
        return 0;
    }
    if (schedule_parse_instant(text, ret_ms, &why) != 0)
        return cli_usage("--until: %s, or a duration from now, such as 2h", why.s);
    return 0;
}

static int run_pause(void *values, char **rest, size_t rest_count) {
    const struct pause_values *v = values;
    _cleanup_(client_freep) struct client *c = NULL;
    Chronos__V1__PauseQueueRequest req = CHRONOS__V1__PAUSE_QUEUE_REQUEST__INIT;
    int worst = v->until ? parse_until(v->until, &req.until_ms) : 0;

    if (worst == 0)
        worst = cli_connect(&v->common, &c);
    /* The cast is safe because serializing the request does not modify the string. */
    req.reason = (char *) (uintptr_t) v->reason;
    for (size_t i = 0; c && i < rest_count; i++) {
        int r;

        req.name = rest[i];
        r = change(c, rest[i], &req.base, v->common.output);
        worst = worst == EXIT_CODE_OK ? r : worst;
    }
    return worst;
}

static int run_resume(void *values, char **rest, size_t rest_count) {
    const struct cli_common *common = values;
    _cleanup_(client_freep) struct client *c = NULL;
    Chronos__V1__ResumeQueueRequest req = CHRONOS__V1__RESUME_QUEUE_REQUEST__INIT;
    int worst = cli_connect(common, &c);

    for (size_t i = 0; c && i < rest_count; i++) {
        int r;

        req.name = rest[i];
        r = change(c, rest[i], &req.base, common->output);
        worst = worst == EXIT_CODE_OK ? r : worst;
    }
    return worst;
}

static const struct arg_option pause_options[] = {
    STRING_OPTION(
        "until", 0, "TIME", offsetof(struct pause_values, until),
        "resume automatically at this time, such as 2h (from now) or 2026-07-01T12:00:00Z"),
    {"reason", 0, ARG_TEXT, "TEXT", "reason shown to other users", "", NULL,
     offsetof(struct pause_values, reason), 0, 0},
    CLI_COMMON_OPTIONS,
};

static const struct arg_command cmd_queue_pause = {
    .name = "pause",
    .summary = "stop starting the jobs of queues",
    .positional = "NAME...",
    .details = "Jobs can still be submitted, and wait. Running jobs continue.",
    .examples = "  chronos queue pause ceph --until 2h --reason 'disks are rebalanced'",
    ARG_OPTIONS(pause_options, struct pause_values),
    .rest_max = NAMES_MAX,
    .run = run_pause,
};

static const struct arg_command cmd_queue_resume = {
    .name = "resume",
    .summary = "resume paused queues, and close their open circuits",
    .positional = "NAME...",
    .examples = "  chronos queue resume ceph",
    CLI_ONLY_COMMON_OPTIONS,
    .rest_max = NAMES_MAX,
    .run = run_resume,
};

/* ---- get ------------------------------------------------------------------------------------- */

static void print_got(const void *m) {
    print_queue(((const Chronos__V1__GetQueueResponse *) m)->queue);
}

static int run_get(void *values, char **rest, _unused_ size_t rest_count) {
    Chronos__V1__GetQueueRequest req = CHRONOS__V1__GET_QUEUE_REQUEST__INIT;

    req.name = rest[0];
    return cli_query(values, rest[0], &req.base, print_got);
}

static const struct arg_command cmd_queue_get = {
    .name = "get",
    .summary = "show one queue",
    .positional = "NAME",
    .examples = "  chronos queue get ceph",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_get,
};

/* ---- list ------------------------------------------------------------------------------------ */

static const struct table_column columns[] = {
    {"QUEUE", TABLE_LEFT, true},     {"STATE", TABLE_LEFT, false},
    {"RUNNING", TABLE_RIGHT, false}, {"LIMIT", TABLE_RIGHT, false},
    {"WAITING", TABLE_RIGHT, false}, {"LIMIT", TABLE_RIGHT, false},
    {"PER KEY", TABLE_RIGHT, false}, {"RATE", TABLE_RIGHT, false},
    {"FAIR", TABLE_LEFT, false},
};

static void add_row(struct table *t, const Chronos__V1__Queue *q) {
    const Chronos__V1__QueueSettings *s = q->settings;
    char text[64];

    table_add(t, NULL, "%s", q->name);
    table_add(t, q->paused || q->open_circuits > 0 ? "33" : NULL, "%s", state_text(q, text));
    table_add(t, NULL, "%" PRIu64, q->running);
    table_add(t, NULL, "%s", limit_text(s->max_running, text));
    table_add(t, NULL, "%" PRIu64, q->pending);
    table_add(t, NULL, "%s", limit_text(s->max_pending, text));
    table_add(t, NULL, "%s", limit_text(s->max_running_per_key, text));
    table_add(t, NULL, "%s", rate_text(s->rate, text));
    table_add(t, NULL, "%s", s->fair ? "yes" : "-");
}

/* Adds one page to @t, or prints it as JSON. Replaces the owned *token with that of the next page,
 * or with NULL after the last page. Returns 0 or the exit code. */
static int list_page(struct client *c, const struct cli_common *common, struct table *t,
                     char **token) {
    Chronos__V1__ListQueuesRequest req = CHRONOS__V1__LIST_QUEUES_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__ListQueuesResponse *res = NULL;
    int r;

    req.page_size = PAGE_SIZE;
    req.page_token = *token ? *token : req.page_token;
    r = cli_call(c, "queue list", &req.base, &res);
    free(*token);
    *token = NULL;
    if (r != EXIT_CODE_OK)
        return r;
    if (common->output == CLI_JSON)
        cli_print_message(&res->base);
    for (size_t i = 0; common->output != CLI_JSON && i < res->n_queues; i++)
        if (res->queues[i]->settings)
            add_row(t, res->queues[i]);
    *token = cli_page_token(res->next_page_token);
    return 0;
}

static int run_list(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    const struct cli_common *common = values;
    _cleanup_(client_freep) struct client *c = NULL;
    struct table t;
    char *token = NULL;
    int r = cli_connect(common, &c);

    if (r != 0)
        return r;
    table_init(&t, columns, ARRAY_LEN(columns));
    t.spare = "FAIR,PER KEY,RATE";
    do
        r = list_page(c, common, &t, &token);
    while (r == 0 && token);
    if (r == 0 && common->output != CLI_JSON)
        table_print(&t, stdout);
    table_done(&t);
    return r;
}

static const struct arg_command cmd_queue_list = {
    .name = "list",
    .summary = "list the queues that have limits or jobs",
    .examples = "  chronos queue list",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_list,
};

/* ---- the group ------------------------------------------------------------------------------- */

static const struct arg_command *const children[] = {
    &cmd_queue_set, &cmd_queue_pause, &cmd_queue_resume, &cmd_queue_get, &cmd_queue_list, NULL};

const struct arg_command cmd_queue = {
    .name = "queue",
    .summary = "manage queues: concurrency limits, rate limits and pauses",
    .details = "A queue is created implicitly by its first job: chronos job submit --queue NAME.",
    .examples =
        "  chronos queue set ceph --max-running 10\n"
        "  chronos queue list",
    .children = children,
};
