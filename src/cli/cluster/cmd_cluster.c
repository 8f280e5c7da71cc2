/* `chronos cluster`: the cluster as its operators see it. */
#include "cli/cluster/cmd_cluster.h"
#include "cli/cluster/unhealthy.h"
#include "cli/commands.h"
#include "lib/codec/release.h"
#include "cli/call/common.h"
#include "cli/must.h"
#include "cli/view/schedule_view.h"
#include "core/fsm/fsm_limits.h"
#include "lib/diagnosis/verdict.h"

#include "chronos/v1/cluster_service.pb-c.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#define DIGEST_SHOWN 12
#define UNHEALTHY_SHOWN 5
#define ROWS_SHOWN 50 /* of workers and of alarms, without --verbose */
#define RAFT_COLUMNS 4

struct status_values {
    struct cli_common common;
    bool local, verbose;
};

/* "12ms ago" or "never". */
static const char *ago(int64_t ms, char out[48]) {
    char text[32];

    if (ms < 0)
        (void) snprintf(out, 48, "never");
    else
        (void) snprintf(out, 48, "%s ago", text_elapsed(ms, text));
    return out;
}

static const char *or_dash(const char *s) {
    return s[0] ? s : "-";
}

static void node_row(struct table *t, const Chronos__V1__NodeStatus *n, bool leader, bool verbose) {
    char contact[48];

    table_add(t, NULL, "%" PRIu64, n->id);
    table_add(t, leader ? "1" : NULL, "%s", or_dash(n->role));
    table_add(t,
              n->quarantined ? "31"
              : n->draining  ? "33"
                             : NULL,
              "%s%s%s", or_dash(n->membership), n->draining ? ",draining" : "",
              n->quarantined ? ",quarantined" : "");
    table_add(t, n->is_alive ? "32" : "31", "%s", n->is_alive ? "yes" : "no");
    table_add(t, NULL, "%s", leader ? "-" : ago(n->last_contact_ms, contact));
    table_add(t, NULL, "%s", or_dash(n->client_address));
    table_add(t, NULL, "%s", or_dash(n->version));
    if (!verbose)
        return;
    table_add(t, NULL, "%" PRIu64, n->match_index);
    table_add(t, NULL, "%" PRIu64, n->applied_index);
    table_add(t, NULL, "%.*s", DIGEST_SHOWN, or_dash(n->digest));
    table_add(t, NULL, "%s", or_dash(n->peer_address));
}

static void print_nodes(const Chronos__V1__GetClusterStatusResponse *s, bool verbose) {
    static const struct table_column columns[] = {
        {"NODE", TABLE_RIGHT, false},    {"ROLE", TABLE_LEFT, false},
        {"MEMBER", TABLE_LEFT, false},   {"ALIVE", TABLE_LEFT, false},
        {"CONTACT", TABLE_LEFT, false},  {"CLIENTS", TABLE_LEFT, false},
        {"VERSION", TABLE_LEFT, false},  {"MATCH", TABLE_RIGHT, false},
        {"APPLIED", TABLE_RIGHT, false}, {"DIGEST", TABLE_LEFT, false},
        {"PEERS", TABLE_LEFT, false},
    };
    _cleanup_(table_done) struct table t = {0};

    table_init(&t, columns, ARRAY_LEN(columns) - (verbose ? 0 : RAFT_COLUMNS));
    t.spare = verbose ? "PEERS,MATCH,DIGEST,VERSION,CONTACT" : "VERSION,CONTACT";
    for (size_t i = 0; i < s->n_nodes; i++)
        node_row(&t, s->nodes[i], s->nodes[i]->id == s->leader_id, verbose);
    table_print(&t, stdout);
}

void cluster_add_names(struct table *t, char *const *names, size_t count, const char *if_none) {
    char text[512];
    size_t used = 0;

    for (size_t i = 0; i < count && used < sizeof(text); i++)
        used +=
            (size_t) snprintf(text + used, sizeof(text) - used, "%s%s", i > 0 ? "," : "", names[i]);
    table_add(t, NULL, "%s", count > 0 ? text : if_none);
}

static void worker_row(struct table *t, const Chronos__V1__WorkerStatus *w) {
    char heartbeat[48], labels[512] = "-";
    size_t used = 0;

    table_add(t, NULL, "%s", w->id);
    for (size_t i = 0; i < w->n_labels && used < sizeof(labels); i++)
        used += (size_t) snprintf(labels + used, sizeof(labels) - used, "%s%s=%s", i > 0 ? "," : "",
                                  w->labels[i]->key, w->labels[i]->value);
    if (w->node_id > 0)
        table_add(t, NULL, "%" PRIu64, w->node_id);
    else /* A worker that polls is not connected to a node. */
        table_add(t, NULL, "-");
    table_add(t, NULL, "%s%s", w->stopped ? "stopped" : or_dash(w->state),
              w->ephemeral ? ",ephemeral" : "");
    table_add(t, w->is_alive ? "32" : "31", "%s", w->is_alive ? "yes" : "no");
    if (w->http_running > 0)
        table_add(t, NULL, "%u/%u,http:%u/%u", w->running - w->http_running, w->slots,
                  w->http_running, w->http_slots);
    else
        table_add(t, NULL, "%u/%u", w->running, w->slots);
    table_add(t, NULL, "%s", ago(w->last_heartbeat_ms, heartbeat));
    table_add(t, NULL, "%s", labels);
}

void cluster_print_workers(const Chronos__V1__GetClusterStatusResponse *s) {
    static const struct table_column columns[] = {
        {"WORKER", TABLE_LEFT, true},    {"NODE", TABLE_RIGHT, false},
        {"STATE", TABLE_LEFT, false},    {"ALIVE", TABLE_LEFT, false},
        {"RUNNING", TABLE_RIGHT, false}, {"HEARTBEAT", TABLE_LEFT, false},
        {"LABELS", TABLE_LEFT, true},    {"QUEUES", TABLE_LEFT, true},
        {"TASKS", TABLE_LEFT, true},
    };
    bool any_limited = false; /* the last two columns appear only if a worker uses them */
    _cleanup_(table_done) struct table t = {0};

    if (s->n_workers == 0) {
        puts(s->scaling ? "No worker is running. Workers start on demand."
                        : "No worker has registered.");
        return;
    }
    for (size_t i = 0; i < s->n_workers; i++)
        any_limited = any_limited || s->workers[i]->n_tasks + s->workers[i]->n_queues > 0;
    table_init(&t, columns, ARRAY_LEN(columns) - (any_limited ? 0 : 2));
    t.spare = "NODE";
    for (size_t i = 0; i < s->n_workers; i++) {
        const Chronos__V1__WorkerStatus *w = s->workers[i];

        /* An application worker has the version of its SDK. */
        if (w->n_tasks == 0 && w->version[0] && strverscmp(w->version, s->version) < 0)
            text_warn("worker %s runs the older release %s", w->id, w->version);
        worker_row(&t, w);
        if (any_limited) {
            cluster_add_names(&t, w->queues, w->n_queues, "(all)");
            cluster_add_names(&t, w->tasks, w->n_tasks, "(commands)");
        }
    }
    table_print(&t, stdout);
}

static void print_fleet(const Chronos__V1__GetClusterStatusResponse *s) {
    size_t alive = 0, accepting = 0;

    for (size_t i = 0; i < s->n_workers; i++) {
        alive += s->workers[i]->is_alive != 0;
        accepting += s->workers[i]->is_alive && strcmp(s->workers[i]->state, "live") == 0;
    }
    printf("%zu of %zu workers are alive, and %zu accept jobs; see \"chronos worker list\".\n",
           alive, s->n_workers, accepting);
}

static void print_raft(const Chronos__V1__GetClusterStatusResponse *s) {
    text_fieldf("Cluster", "%s, term %" PRIu64 ", reported by node %" PRIu64, s->cluster_id,
                s->term, s->answered_by);
    text_fieldf("Log",
                "%" PRIu64 " to %" PRIu64 ", committed %" PRIu64 ", applied %" PRIu64 ", %" PRIu64
                " entries in memory",
                s->log_first_index, s->log_last_index, s->commit_index, s->applied_index,
                s->log_entries_in_memory);
    text_fieldf("State", "%s, flushed to index %" PRIu64 ", %" PRIu64 " MiB", or_dash(s->digest),
                s->snapshot_index, s->state_bytes >> 20);
    text_field("Time zone data", s->tzdata_version);
    for (size_t i = 0; i < s->n_lateness; i++)
        text_fieldf(i == 0 ? "Ticks fired" : "", "%" PRIu64 " %s (99%% within %" PRIu64 " ms)",
                    s->lateness[i]->count, s->lateness[i]->cause, s->lateness[i]->p99_ms);
}

/* Prints the maintenance that is in progress or has been done. */
static void print_maintenance(const Chronos__V1__GetClusterStatusResponse *s) {
    const Chronos__V1__BackupStatus *b = s->last_backup;
    char when[32];

    if (b)
        text_fieldf("Backup", "%s by node %" PRIu64 ", %" PRIu64 " KiB, %s",
                    text_time(b->at_ms, when), b->node_id, (b->bytes + 1023) >> 10, b->file);
    else
        text_field("Backup", "none has been written automatically; see the setting backup.dir");
    if (b && b->on_own_disk)
        text_field("", "only on that node's own disk; set backup.dir to a network file system");
    text_field("Change", s->open_change);
    for (size_t i = 0; i < s->n_nodes; i++) {
        const Chronos__V1__NodeStatus *n = s->nodes[i];
        const Chronos__V1__StateRepair *r = n->last_repair;

        if (n->snapshot_percent >= 0)
            text_fieldf("Snapshot", "sending to node %" PRIu64 ": %" PRId64 "%%", n->id,
                        n->snapshot_percent);
        if (n->is_indexing)
            text_fieldf("Index", "node %" PRIu64 " is rebuilding its job index", n->id);
        if (n->hold_level > 0)
            text_fieldf("Hold",
                        "node %" PRIu64 " holds the level until \"chronos cluster finalize\"%s%s",
                        n->id, n->newer_settings[0] ? "; before a downgrade, remove: " : "",
                        n->newer_settings);
        if (r)
            text_fieldf("Repair",
                        "node %" PRIu64 " diverged at index %" PRIu64
                        " and was repaired from node %" PRIu64 " on %s (repair %" PRIu64
                        "); old state: %s",
                        n->id, r->index, r->source_id, text_time(r->at_ms, when), r->count,
                        r->saved_file[0] ? r->saved_file : "not saved");
    }
}

/* An unhealthy schedule, and the others that have its cause. */
struct schedule_problem_line {
    const char *label;
    char name[UNHEALTHY_TEXT_BYTES], cause[40], text[SCHEDULE_FAILURES_BYTES];
    size_t count;
};

/* The first problems of schedules. Index 1 has the critical ones, and index 0 the others. */
struct schedule_problems {
    struct schedule_problem_line lines[2][UNHEALTHY_SHOWN];
    size_t counts[2];
    bool has_more;
};

static bool add_unhealthy(void *arg, const Chronos__V1__Schedule *s) {
    const bool is_broken = schedule_is_broken(s),
               is_critical = is_broken || s->health->status ==
                                              CHRONOS__V1__HEALTH_STATUS__HEALTH_STATUS_CRITICAL;
    struct schedule_problems *all = arg;
    struct schedule_problem_line *line = all->lines[is_critical];
    const struct schedule_problem_line *end = line + all->counts[is_critical];

    while (line < end && (!line->cause[0] || strcmp(line->cause, s->health->cause) != 0))
        line++;
    if (line < end) {
        line->count++;
    } else if (all->counts[is_critical] == UNHEALTHY_SHOWN) {
        all->has_more = true;
    } else {
        all->counts[is_critical]++;
        line->count = 1;
        line->label = is_broken ? "Failing" : is_critical ? "Critical" : "Warning";
        (void) snprintf(line->name, sizeof(line->name), "%s", s->spec->name);
        (void) snprintf(line->cause, sizeof(line->cause), "%s", s->health->cause);
        if (is_broken)
            (void) schedule_failures_text(s, line->text);
        else
            (void) snprintf(line->text, sizeof(line->text), "%s", s->health->message);
    }
    return true;
}

/* Prints the critical problems of schedules, or the others. *@shown counts them. A hint follows the
 * last one that is shown. */
static void print_unhealthy(const struct schedule_problems *all, bool critical, size_t *shown) {
    const size_t total = all->counts[0] + all->counts[1];

    for (size_t i = 0; i < all->counts[critical] && *shown < UNHEALTHY_SHOWN; i++) {
        const struct schedule_problem_line *line = &all->lines[critical][i];
        char subject[UNHEALTHY_TEXT_BYTES], hint[UNHEALTHY_TEXT_BYTES];

        text_fieldf(line->label, "%s: %s%s", unhealthy_subject(line->name, line->count, subject),
                    line->text, unhealthy_hint(line->cause, line->count, hint));
        if (++*shown < MIN(total, (size_t) UNHEALTHY_SHOWN))
            continue;
        if (all->has_more || total > *shown)
            text_field("", "more schedules are unhealthy; to list them: chronos check");
        else
            text_field("", "to see the cause: chronos why SCHEDULE");
    }
}

enum alarm_group { GROUP_STALLS, GROUP_CRITICAL, GROUP_OTHERS };

static enum alarm_group group_of(const Chronos__V1__Alarm *x) {
    if (verdict_is_stall(x->name))
        return GROUP_STALLS;
    return x->severity == SEVERITY(CRITICAL) ? GROUP_CRITICAL : GROUP_OTHERS;
}

/* Prints the alarms of @s that belong to @group, until *@shown reaches @max. */
static void print_alarms(const Chronos__V1__GetClusterStatusResponse *s, enum alarm_group group,
                         size_t max, size_t *shown, struct arena *a) {
    for (size_t i = 0; i < s->n_active_alarms && *shown < max; i++) {
        if (group_of(s->active_alarms[i]) != group)
            continue;
        ++*shown;
        text_field("Alarm", must_have(alarm_line(s->active_alarms[i], a)));
    }
}

static void print_health(const Chronos__V1__GetClusterStatusResponse *s,
                         const struct schedule_problems *unhealthy, size_t alarms_max,
                         bool is_cut_off) {
    _cleanup_(arena_done) struct arena a = {0};
    size_t alarms = 0, schedules = 0;
    char when[32];
    bool ok;

    arena_init(&a, SIZE_MAX);
    ok = !is_cut_off && s->verdict->n_causes == 0 &&
         unhealthy->counts[0] + unhealthy->counts[1] == 0;
    text_field_coloured("Health", ok ? "32" : "31", ok ? "OK" : "needs attention", "");
    if (is_cut_off)
        text_field("Problem", "this node cannot reach the leader, so its view may be out of date");
    print_alarms(s, GROUP_STALLS, alarms_max, &alarms, &a);
    for (size_t i = 0; i < s->verdict->n_causes; i++)
        if (strcmp(s->verdict->causes[i]->name, "work_paused") != 0) /* it has its own lines */
            text_field("Problem", s->verdict->causes[i]->text);
    print_alarms(s, GROUP_CRITICAL, alarms_max, &alarms, &a);
    print_unhealthy(unhealthy, /* critical= */ true, &schedules);
    if (s->work_paused)
        text_fieldf(
            "Paused",
            "since %s: no jobs start and no schedules fire until \"chronos cluster resume\"",
            text_time(s->work_paused_ms, when));
    text_field("Reason", s->work_paused ? s->work_pause_reason : "");
    print_alarms(s, GROUP_OTHERS, alarms_max, &alarms, &a);
    if (s->n_active_alarms > alarms_max)
        text_fieldf("", "%zu more alarms; to list them: chronos status --verbose",
                    s->n_active_alarms - alarms_max);
    print_unhealthy(unhealthy, /* critical= */ false, &schedules);
    if (!ok)
        putchar('\n');
}

static int run_status(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    const struct status_values *v = values;
    Chronos__V1__GetClusterStatusRequest req = CHRONOS__V1__GET_CLUSTER_STATUS_REQUEST__INIT;
    Chronos__V1__ListSchedulesRequest list = CHRONOS__V1__LIST_SCHEDULES_REQUEST__INIT;
    _cleanup_(cli_reply_freep) Chronos__V1__GetClusterStatusResponse *s = NULL;
    struct schedule_problems unhealthy = {0};
    _cleanup_(client_freep) struct client *c = NULL;
    struct client_error ignored;
    int r = cli_connect(&v->common, &c);

    req.local_only = v->local;
    req.with_verdict = true;
    if (r == 0)
        r = cli_call(c, "cluster status", &req.base, &s);
    if (r != 0 || v->common.output == CLI_JSON)
        return r != 0 ? r : cli_print_message(&s->base);
    list.consistency = CHRONOS__V1__CONSISTENCY__CONSISTENCY_STALE;
    /* The verdict is known even if the schedules cannot be read. */
    if (cluster_serves_reads(s) &&
        unhealthy_each(c, list, add_unhealthy, &unhealthy, &ignored) != 0)
        unhealthy.has_more = true;
    print_health(s, &unhealthy, v->verbose ? SIZE_MAX : ROWS_SHOWN,
                 !v->local && s->leader_id > 0 && s->answered_by != s->leader_id);
    if (s->leader_id > 0)
        text_fieldf("Leader", "node %" PRIu64, s->leader_id);
    text_fieldf("Jobs",
                "%" PRIu64 " pending, %" PRIu64 " running, %" PRIu64 " completed, %" PRIu64
                " failed, %" PRIu64 " cancelled",
                s->jobs_pending, s->jobs_running, s->jobs_completed, s->jobs_failed,
                s->jobs_cancelled);
    text_fieldf("Schedules", "%" PRIu64, s->schedules);
    text_fieldf("Feature level", "%u", s->feature_level);
    print_maintenance(s);
    if (v->verbose)
        print_raft(s);
    putchar('\n');
    print_nodes(s, v->verbose);
    putchar('\n');
    if (s->n_workers > ROWS_SHOWN && !v->verbose)
        print_fleet(s);
    else
        cluster_print_workers(s);
    return EXIT_CODE_OK;
}

static const struct arg_option status_options[] = {
    FLAG_OPTION("local", 0, offsetof(struct status_values, local),
                "show the contacted node's own view, without asking the leader"),
    FLAG_OPTION("verbose", 'v', offsetof(struct status_values, verbose),
                "show all workers and alarms, and the Raft term, log indexes, digests and peers"),
    CLI_CALL_OPTIONS("timeout", "10s"),
    CLI_UTC_OPTION,
};

const struct arg_command cmd_status = {
    .name = "status",
    .summary = "show what needs attention, and the nodes and workers",
    .examples =
        "  chronos status\n"
        "  chronos status -o json | jq .leader_id\n"
        "  chronos status --verbose --local -a 127.0.0.1:7410",
    ARG_OPTIONS(status_options, struct status_values),
    .run = run_status,
};

/* ---- log ----------------------------------------------------------------------------------- */

struct log_values {
    struct cli_common common;
    uint64_t first;
    uint64_t limit;
};

static void entry_row(struct table *t, const Chronos__V1__LogEntryInfo *e) {
    char when[32];

    table_add(t, NULL, "%" PRIu64, e->index);
    table_add(t, NULL, "%" PRIu64, e->term);
    table_add(t, NULL, "%s", text_time(e->at_ms, when));
    table_add(t, NULL, "%s", e->type);
    table_add(t, NULL, "%" PRIu64, e->bytes);
    table_add(t, NULL, "%s", e->summary);
}

static void print_entries(const void *m) {
    const Chronos__V1__ListLogEntriesResponse *res = m;
    static const struct table_column columns[] = {
        {"INDEX", TABLE_RIGHT, false}, {"TERM", TABLE_RIGHT, false},  {"TIME", TABLE_LEFT, false},
        {"TYPE", TABLE_LEFT, false},   {"BYTES", TABLE_RIGHT, false}, {"SUMMARY", TABLE_LEFT, true},
    };
    _cleanup_(table_done) struct table t = {0};

    table_init(&t, columns, ARRAY_LEN(columns));
    t.spare = "BYTES,TERM";
    for (size_t i = 0; i < res->n_entries; i++)
        entry_row(&t, res->entries[i]);
    table_print(&t, stdout);
}

static int run_log(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    const struct log_values *v = values;
    Chronos__V1__ListLogEntriesRequest req = CHRONOS__V1__LIST_LOG_ENTRIES_REQUEST__INIT;

    req.first_index = v->first;
    req.limit = (uint32_t) v->limit;
    return cli_query(&v->common, "cluster log", &req.base, print_entries);
}

static const struct arg_option log_options[] = {
    {"first", 0, ARG_UINT, "INDEX", "first entry to show (default: show the newest entries)", NULL,
     NULL, offsetof(struct log_values, first), 0, INT64_MAX},
    {"limit", 'n', ARG_UINT, "N", "maximum number of entries to show", "50", NULL,
     offsetof(struct log_values, limit), 1, 1000},
    CLI_COMMON_OPTIONS,
};

static const struct arg_command cmd_log = {
    .name = "log",
    .summary = "list entries of the replicated log",
    .details = "Shows the Raft log of the contacted node, for debugging. Payloads are omitted.",
    .examples =
        "  chronos cluster log\n"
        "  chronos cluster log --first 100 --limit 20\n"
        "  chronos cluster log --json",
    ARG_OPTIONS(log_options, struct log_values),
    .run = run_log,
};

bool cluster_serves_reads(const Chronos__V1__GetClusterStatusResponse *s) {
    return s->leader_id != 0 && (s->feature_level >= FEATURE_LEVEL_MIN || s->feature_level_pending);
}

static int run_finalize(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    const struct cli_common *common = values;
    const Chronos__V1__FinalizeUpgradeRequest req = CHRONOS__V1__FINALIZE_UPGRADE_REQUEST__INIT;
    _cleanup_(client_freep) struct client *c = NULL;
    _cleanup_(cli_reply_freep) ProtobufCMessage *reply = NULL;
    const Chronos__V1__FinalizeUpgradeResponse *res;
    struct client_error e;
    int r = cli_connect(common, &c);

    if (r != 0)
        return r;
    if (cli_try(c, &req.base, &reply, &e) != 0)
        return cli_fail("cluster finalize", &e);
    res = (const void *) reply;
    /* A node of the previous release reports success at its own highest level. */
    if (!res->changed && res->feature_level < FSM_FEATURE_LEVEL_MAX)
        return cli_error(
            "cluster finalize: the contacted node runs an older release, so the "
            "feature level remains %" PRIu32 "; upgrade all nodes first",
            res->feature_level);
    if (common->output == CLI_JSON)
        return cli_print_message(reply);
    printf("The feature level is %s %" PRIu32 ".\n", res->changed ? "now" : "already",
           res->feature_level);
    return EXIT_CODE_OK;
}

static const struct arg_command cmd_finalize = {
    .name = "finalize",
    .summary = "enable the new features after a held upgrade; a downgrade is then impossible",
    .examples = "  chronos cluster finalize",
    CLI_ONLY_COMMON_OPTIONS,
    .run = run_finalize,
};

static const struct arg_command *const children[] = {&cmd_status,
                                                     &cmd_log,
                                                     &cmd_cluster_add,
                                                     &cmd_cluster_remove,
                                                     &cmd_cluster_promote,
                                                     &cmd_cluster_demote,
                                                     &cmd_cluster_replace,
                                                     &cmd_cluster_transfer,
                                                     &cmd_cluster_drain,
                                                     &cmd_cluster_undrain,
                                                     &cmd_cluster_pause,
                                                     &cmd_cluster_resume,
                                                     &cmd_cluster_retention,
                                                     &cmd_cluster_join_token,
                                                     &cmd_finalize,
                                                     NULL};

const struct arg_command cmd_cluster = {
    .name = "cluster",
    .summary = "manage the nodes and cluster-wide settings",
    .examples =
        "  chronos cluster retention\n  chronos cluster drain 2 --wait\n"
        "  chronos cluster join-token",
    .common = "status join-token drain undrain remove replace pause resume retention",
    .children = children,
};
