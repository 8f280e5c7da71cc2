/* `chronos cluster retention`: shows and sets how long finished jobs are kept. */
#include "cli/cluster/cmd_cluster.h"

#include "base/units.h"
#include "cli/common.h"

#include "chronos/generated/schema_limits.h"
#include "chronos/v1/cluster_service.pb-c.h"

#include <inttypes.h>
#include <string.h>

struct retention_values {
    struct cli_common common;
    const char *ended, *failed, *runs, *last_runs, *max_jobs, *max_size, *max_keys;
};

/* One retention option. In the request, -1 means no limit and 0 means unchanged. */
struct rule {
    const char *option, *text;
    int (*parse)(const char *text, uint64_t *ret, struct errtext *reterr);
    int64_t *ret;
};

static int parse_rule(const struct rule *u) {
    struct errtext why = {0};
    uint64_t value = 0;

    if (!u->text || !u->text[0])
        return 0;
    if (strcmp(u->option, "max-keys") == 0 &&
        (u->parse(u->text, &value, &why) != 0 || value < SCHEMA_RETENTION_MAX_KEYS_MIN ||
         value > SCHEMA_RETENTION_MAX_KEYS_MAX))
        return cli_usage("--max-keys: must be a number from %d to %d",
                         SCHEMA_RETENTION_MAX_KEYS_MIN, SCHEMA_RETENTION_MAX_KEYS_MAX);
    if (strcmp(u->text, "none") == 0) {
        *u->ret = -1;
        return 0;
    }
    if (u->parse(u->text, &value, &why) != 0)
        return cli_usage("--%s: %s; use none for no limit", u->option, why.s);
    if (value == 0 || value > INT64_MAX)
        return cli_usage("--%s: must be greater than 0; use none for no limit", u->option);
    *u->ret = (int64_t) value;
    return 0;
}

static void print_time(const char *what, int64_t ms) {
    char text[UNITS_TEXT_BYTES_MAX];

    printf("%-24s %s\n", what, ms > 0 ? units_print_duration((uint64_t) ms, text) : "forever");
}

static void print_count(const char *what, int64_t n) {
    if (n > 0)
        printf("%-24s %" PRId64 "\n", what, n);
    else
        printf("%-24s none\n", what);
}

static void print_rules(const Chronos__V1__Retention *t) {
    char text[UNITS_TEXT_BYTES_MAX];

    print_time("Keep finished jobs", t->ended_ms);
    print_time("Keep failed jobs", t->failed_ms);
    print_time("Keep schedule runs", t->runs_ms);
    print_count("Always keep last runs", t->last_runs);
    print_count("Maximum finished jobs", t->max_jobs);
    printf("%-24s %s\n", "Maximum total size",
           t->max_bytes > 0 ? units_print_size((uint64_t) t->max_bytes, text) : "none");
    if (t->max_keys > 0) /* an older node does not report it */
        print_count("Maximum idempotency keys", t->max_keys);
}

static void print_status(const void *m) {
    const Chronos__V1__GetClusterStatusResponse *s = m;

    if (!s->retention) {
        printf("This node is too old to support retention, and keeps all jobs.\n");
        return;
    }
    print_rules(s->retention);
    printf("%" PRIu64 " finished jobs use %" PRIu64 " KiB; %" PRIu64 " have been removed.\n",
           s->jobs_completed + s->jobs_failed + s->jobs_cancelled, (s->ended_bytes + 1023) >> 10,
           s->jobs_removed);
}

static int show(const struct cli_common *common) {
    const Chronos__V1__GetClusterStatusRequest req = CHRONOS__V1__GET_CLUSTER_STATUS_REQUEST__INIT;

    return cli_query(common, "cluster retention", &req.base, print_status);
}

static int run_retention(void *values, char **rest, size_t rest_count) {
    const struct retention_values *v = values;
    Chronos__V1__SetRetentionRequest req = CHRONOS__V1__SET_RETENTION_REQUEST__INIT;
    Chronos__V1__Retention t = CHRONOS__V1__RETENTION__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__SetRetentionResponse *res = NULL;
    const struct rule rules[] = {
        {"ended", v->ended, units_parse_duration, &t.ended_ms},
        {"failed", v->failed, units_parse_duration, &t.failed_ms},
        {"runs", v->runs, units_parse_duration, &t.runs_ms},
        {"last-runs", v->last_runs, units_parse_uint, &t.last_runs},
        {"max-jobs", v->max_jobs, units_parse_uint, &t.max_jobs},
        {"max-size", v->max_size, units_parse_size, &t.max_bytes},
        {"max-keys", v->max_keys, units_parse_uint, &t.max_keys},
    };
    bool any = false;
    int r;

    (void) rest;
    ASSERT(rest_count == 0);
    for (size_t i = 0; i < ARRAY_LEN(rules); i++) {
        r = parse_rule(&rules[i]);
        if (r != 0)
            return r;
        any = any || *rules[i].ret != 0;
    }
    if (!any)
        return show(&v->common);
    req.retention = &t;
    r = cli_request(&v->common, "cluster retention", &req.base, &res);
    if (r == 0 && v->common.output == CLI_TABLE && res->retention)
        print_rules(res->retention);
    if (r == 0 && t.max_keys != 0 && (!res->retention || res->retention->max_keys == 0))
        return cli_error("--max-keys was ignored, because the node is too old; upgrade all nodes");
    return r;
}

#define RULE(name, value, help, field)                                                             \
    { name, 0, ARG_STRING, value, help, "", NULL, offsetof(struct retention_values, field), 0, 0 }

static const struct arg_option retention_options[] = {
    RULE("ended", "TIME", "how long to keep completed and cancelled jobs", ended),
    RULE("failed", "TIME", "how long to keep failed jobs", failed),
    RULE("runs", "TIME", "how long to keep the runs of schedules", runs),
    RULE("last-runs", "N", "number of recent runs of each schedule to keep regardless of age",
         last_runs),
    RULE("max-jobs", "N", "maximum number of finished jobs; the oldest are removed first",
         max_jobs),
    RULE("max-size", "SIZE", "maximum total size of finished jobs, such as 10GiB", max_size),
    RULE("max-keys", "N", "maximum number of idempotency keys; each needs memory on every node",
         max_keys),
    CLI_COMMON_OPTIONS,
};

const struct arg_command cmd_cluster_retention = {
    .name = "retention",
    .summary = "show or set how long finished jobs are kept",
    .details =
        "Settings that you omit are unchanged. The value \"none\" removes a limit. By default,\n"
        "completed and cancelled jobs are kept for 7 days, failed jobs and schedule runs for\n"
        "30 days, and the last 100 runs of each schedule are always kept.\n\n"
        "To override this for one schedule or queue, use --remove-after with \"chronos\n"
        "schedule update\" or \"chronos queue set\".",
    .examples =
        "  chronos cluster retention\n"
        "  chronos cluster retention --ended 2d --failed 90d\n"
        "  chronos cluster retention --max-size 10GiB\n"
        "  chronos cluster retention --ended none",
    ARG_OPTIONS(retention_options, struct retention_values),
    .run = run_retention,
};
