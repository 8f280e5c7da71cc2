#include "server/api/http/routes.h"

#include "chronos/v1/access_service.pb-c.h"
#include "chronos/v1/cluster_service.pb-c.h"
#include "chronos/v1/job_service.pb-c.h"
#include "chronos/v1/join_service.pb-c.h"
#include "chronos/v1/notify_service.pb-c.h"
#include "chronos/v1/notify_service.pb-c.h"
#include "chronos/v1/queue_service.pb-c.h"
#include "chronos/v1/schedule_service.pb-c.h"
#include "grpc/health/v1/health.pb-c.h"
#include "base/hex.h"

#include <stdio.h>
#include <string.h>

#define JOBS &chronos__v1__job_service__descriptor
#define SCHEDULES &chronos__v1__schedule_service__descriptor
#define QUEUES &chronos__v1__queue_service__descriptor
#define CLUSTER &chronos__v1__cluster_service__descriptor
#define ACCESS &chronos__v1__access_service__descriptor
#define NOTIFY &chronos__v1__notify_service__descriptor
#define JOINS &chronos__v1__join_service__descriptor
#define NOTIFY &chronos__v1__notify_service__descriptor
#define HEALTH &grpc__health__v1__health__descriptor

#define ROW(verb_, path_, service_, method_)                                                       \
    .verb = (verb_), .path = (path_), .service = (service_), .method = (method_)

/* clang-format off */
const struct route routes[] = {
    {ROW("GET", "/v1/jobs", JOBS, "ListJobs")},
    {ROW("POST", "/v1/jobs", JOBS, "SubmitJob")},
    {ROW("POST", "/v1/jobs/batch", JOBS, "SubmitJobs")},
    {ROW("POST", "/v1/jobs/cancel", JOBS, "CancelJobs")},
    {ROW("POST", "/v1/jobs/retry", JOBS, "RetryJobs")},
    {ROW("GET", "/v1/jobs/events", JOBS, "WatchJobs"), .resume = "after_index"},
    {ROW("GET", "/v1/jobs/{job_id}", JOBS, "GetJob")},
    {ROW("POST", "/v1/jobs/{job_id}/cancel", JOBS, "CancelJob")},
    {ROW("POST", "/v1/jobs/{job_ids}/retry", JOBS, "RetryJobs")},
    {ROW("GET", "/v1/jobs/{job_id}/logs", JOBS, "GetJobLogs"),
     .content = "text/plain; charset=utf-8", .resume = "offset"},
    {ROW("GET", "/v1/jobs/{job_id}/why", SCHEDULES, "Explain")},

    {ROW("GET", "/v1/schedules", SCHEDULES, "ListSchedules")},
    {ROW("POST", "/v1/schedules", SCHEDULES, "CreateSchedule")},
    {ROW("POST", "/v1/schedules/preview", SCHEDULES, "PreviewSchedule")},
    {ROW("POST", "/v1/schedules/pause", SCHEDULES, "PauseSchedule")},
    {ROW("POST", "/v1/schedules/resume", SCHEDULES, "ResumeSchedule")},
    {ROW("GET", "/v1/schedules/{name}", SCHEDULES, "GetSchedule")},
    {ROW("PUT", "/v1/schedules/{spec.name}", SCHEDULES, "UpdateSchedule")},
    {ROW("DELETE", "/v1/schedules/{name}", SCHEDULES, "DeleteSchedule")},
    {ROW("POST", "/v1/schedules/{name}/pause", SCHEDULES, "PauseSchedule")},
    {ROW("POST", "/v1/schedules/{name}/resume", SCHEDULES, "ResumeSchedule")},
    {ROW("POST", "/v1/schedules/{name}/trigger", SCHEDULES, "TriggerSchedule")},
    {ROW("POST", "/v1/schedules/{name}/backfill", SCHEDULES, "BackfillSchedule")},
    {ROW("GET", "/v1/schedules/{name}/preview", SCHEDULES, "PreviewSchedule")},
    {ROW("GET", "/v1/schedules/{name}/ticks", SCHEDULES, "ListTicks")},
    {ROW("GET", "/v1/schedules/{schedule}/why", SCHEDULES, "Explain")},

    {ROW("GET", "/v1/queues", QUEUES, "ListQueues")},
    {ROW("GET", "/v1/queues/{name}", QUEUES, "GetQueue")},
    {ROW("PUT", "/v1/queues/{name}", QUEUES, "SetQueue")},
    {ROW("POST", "/v1/queues/{name}/pause", QUEUES, "PauseQueue")},
    {ROW("POST", "/v1/queues/{name}/resume", QUEUES, "ResumeQueue")},

    {ROW("GET", "/v1/notifiers", NOTIFY, "ListNotifiers")},
    {ROW("POST", "/v1/notifiers", NOTIFY, "CreateNotifier")},
    {ROW("PUT", "/v1/notifiers/rule", NOTIFY, "SetNotifyRule")},
    {ROW("GET", "/v1/notifiers/{name}", NOTIFY, "GetNotifier")},
    {ROW("DELETE", "/v1/notifiers/{name}", NOTIFY, "DeleteNotifier")},
    {ROW("POST", "/v1/notifiers/{name}/test", NOTIFY, "TestNotifier")},
    {ROW("POST", "/v1/notifiers/{name}/secret", NOTIFY, "ChangeNotifierSecret")},

    {ROW("GET", "/v1/cluster", CLUSTER, "GetClusterStatus")},
    {ROW("GET", "/v1/cluster/log", CLUSTER, "ListLogEntries")},
    {ROW("GET", "/v1/cluster/backup", CLUSTER, "CreateBackup"),
     .content = "application/octet-stream"},
    {ROW("POST", "/v1/cluster/nodes", CLUSTER, "AddNode")},
    {ROW("DELETE", "/v1/cluster/nodes/{id}", CLUSTER, "RemoveNode")},
    {ROW("POST", "/v1/cluster/nodes/{id}/promote", CLUSTER, "PromoteNode")},
    {ROW("POST", "/v1/cluster/nodes/{id}/demote", CLUSTER, "DemoteNode")},
    {ROW("POST", "/v1/cluster/nodes/{old_id}/replace", CLUSTER, "ReplaceNode")},
    {ROW("POST", "/v1/cluster/leader", CLUSTER, "TransferLeader")},
    {ROW("POST", "/v1/cluster/drain", CLUSTER, "SetDrain")},
    {ROW("POST", "/v1/cluster/pause", CLUSTER, "SetWorkPause")},
    {ROW("PUT", "/v1/cluster/retention", CLUSTER, "SetRetention")},
    {ROW("POST", "/v1/cluster/workers/{worker_id}/lost", CLUSTER, "DeclareWorkerLost")},
    {ROW("DELETE", "/v1/cluster/workers/{worker_id}", CLUSTER, "ForgetWorker")},
    {ROW("GET", "/v1/audit", CLUSTER, "ListAudit")},

    {ROW("GET", "/v1/tokens", ACCESS, "ListTokens")},
    {ROW("POST", "/v1/tokens", ACCESS, "CreateToken")},
    {ROW("DELETE", "/v1/tokens/{token}", ACCESS, "RevokeToken")},
    {ROW("GET", "/v1/caller", ACCESS, "GetCaller")},
    {ROW("POST", "/v1/login", ACCESS, "GetCaller"), .is_login = true},
    {ROW("POST", "/v1/logout", ACCESS, "GetCaller"), .is_logout = true},
    {ROW("POST", "/v1/cluster/close", ACCESS, "CloseCluster")},
    {ROW("POST", "/v1/cluster/open", ACCESS, "OpenCluster")},

    {ROW("POST", "/v1/join/tokens", JOINS, "CreateJoinToken")},
    {ROW("POST", "/v1/join", JOINS, "Join")},
    {ROW("POST", "/v1/join/certificates", JOINS, "RenewCertificate")},

    {ROW("GET", "/v1/health", HEALTH, "Check")},
    {ROW("GET", "/v1/health/events", HEALTH, "Watch")},
};
/* clang-format on */
const size_t routes_count = ARRAY_LEN(routes);

/* ---- finding one ----------------------------------------------------------------------------- */

/* The next part of a path, which begins with a slash. */
static struct slice part_of(const char **path) {
    const char *from = *path + 1;
    size_t len = strcspn(from, "/");

    *path = from + len;
    return slice_of(from, len);
}

static bool fits(const char *pattern, const char *path, struct route_match *m) {
    m->fields_count = 0;
    while (*pattern == '/' && *path == '/') {
        struct slice want = part_of(&pattern), got = part_of(&path);

        if (want.len > 0 && want.data[0] == '{') {
            if (got.len == 0)
                return false;
            ASSERT(m->fields_count < ROUTE_FIELDS_MAX);
            m->fields[m->fields_count++] =
                (struct route_field){slice_of(want.data + 1, want.len - 2), got};
        } else if (want.len != got.len || memcmp(want.data, got.data, want.len) != 0) {
            return false;
        }
    }
    return *pattern == '\0' && *path == '\0';
}

static void add_verb(struct route_match *m, const char *verb) {
    size_t len = strlen(m->verbs);

    if (!strstr(m->verbs, verb))
        (void) snprintf(m->verbs + len, sizeof(m->verbs) - len, "%s%s", len > 0 ? ", " : "", verb);
}

/* "/v1/GetJob": a program that has the schemas needs no other path. All fields are in the body, or
 * in the query of a stream. */
static void find_by_name(const char *verb, const char *path, struct route_match *ret) {
    static const char before[] = "/v1/";
    const char *name = path + sizeof(before) - 1;

    if (strncmp(path, before, sizeof(before) - 1) != 0)
        return;
    for (size_t i = 0; i < routes_count && !ret->route; i++) {
        const struct route *r = &routes[i];
        bool is_stream = r->resume || r->content || r->service == HEALTH;

        if (strcmp(r->method, name) != 0)
            continue;
        add_verb(ret, is_stream ? "GET" : "POST");
        ret->route = strcmp(verb, ret->verbs) == 0 ? r : NULL;
        return;
    }
}

/* Rows with plain words stand before those with fields at the same place. */
void routes_find(const char *verb, const char *path, struct route_match *ret) {
    struct route_match m = {0};

    *ret = m;
    for (size_t i = 0; i < routes_count; i++) {
        if (!fits(routes[i].path, path, &m))
            continue;
        add_verb(ret, routes[i].verb);
        if (ret->route || strcmp(routes[i].verb, verb) != 0)
            continue;
        ret->route = &routes[i];
        memcpy(ret->fields, m.fields, sizeof(m.fields));
        ret->fields_count = m.fields_count;
    }
    if (ret->verbs[0] == '\0')
        find_by_name(verb, path, ret);
}

/* ---- what URLs are made of ------------------------------------------------------------------- */

bool routes_decode(struct slice text, bool plus, char *out) {
    for (size_t i = 0; i < text.len; i++) {
        int high, low;

        if (text.data[i] != '%') {
            *out++ = plus && text.data[i] == '+' ? ' ' : (char) text.data[i];
            continue;
        }
        high = i + 2 < text.len ? hex_digit(text.data[i + 1]) : -1;
        low = high >= 0 ? hex_digit(text.data[i + 2]) : -1;
        if (low < 0 || (high == 0 && low == 0))
            return false;
        *out++ = (char) (high << 4 | low);
        i += 2;
    }
    *out = '\0';
    return true;
}
