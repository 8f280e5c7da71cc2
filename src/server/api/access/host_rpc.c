/* ListHosts, LimitHost and RevokeHost. access.c enforces the result. Thread: the event loop. */
#include "server/api/api_impl.h"

#include "base/patterns.h"
#include "core/controllers/workers/cron_report.h"
#include "core/fsm/access/hosts.h"
#include "lib/schedule/cron_entry.h"
#include "server/api/access/access_rpc.h"
#include "server/api/schedules/schedule_rpc.h"

#include "chronos/v1/join_service.pb-c.h"

#include <stdlib.h>
#include <string.h>

#define SCAN_SCHEDULES_MAX 20000 /* bounds the time for which LimitHost blocks the event loop */

/* ---- ListHosts ------------------------------------------------------------------------------- */

/* Returns false if out of memory. */
static bool add(struct api *a, const char *id, Chronos__V1__ListHostsResponse *io) {
    const struct fsm_host *h = fsm_host_find(replica_fsm(a->replica), slice_of_text(id));
    const struct fsm_worker *w = fsm_worker_find(replica_fsm(a->replica), id);
    const char *queues = fsm_worker_uses_token(w) ? w->queues : h ? h->token.queues : NULL;
    Chronos__V1__Host *v = arena_alloc(&a->scratch, sizeof(*v));

    if (!v)
        return false;
    chronos__v1__host__init(v);
    v->worker_id = (char *) (uintptr_t) id; /* packing only reads it */
    v->uses_token = fsm_worker_uses_token(w);
    v->joined_at_ms = h ? h->token.created_ms : 0;
    v->revoked_at_ms = h ? h->token.revoked_ms : 0;
    io->hosts[io->n_hosts++] = v;
    return !queues || access_split(queues, ' ', &a->scratch, &v->queues, &v->n_queues) == 0;
}

static int compare_ids(const void *a, const void *b) {
    const Chronos__V1__Host *const *x = a, *const *y = b;

    return strcmp((*x)->worker_id, (*y)->worker_id);
}

void handle_list_hosts(struct api_call *call, _unused_ void *request) {
    Chronos__V1__ListHostsResponse resp = CHRONOS__V1__LIST_HOSTS_RESPONSE__INIT;
    const struct fsm *f = replica_fsm(call->api->replica);
    const struct fsm_host *h;
    bool ok;

    resp.hosts = arena_alloc(&call->api->scratch, (FSM_HOSTS_MAX + FSM_WORKERS_MAX) * sizeof(h));
    ok = resp.hosts != NULL;
    for (size_t at = 0; ok && (h = fsm_host_next(f, &at));)
        ok = add(call->api, h->token.name, &resp);
    for (const struct fsm_worker *w = fsm_worker_first(f); ok && w; w = w->next)
        if (!w->tasks && !w->apart && !fsm_host_find(f, slice_of_text(w->id)))
            ok = add(call->api, w->id, &resp);
    if (!ok) {
        api_fail_memory(call);
        return;
    }
    qsort(resp.hosts, resp.n_hosts, sizeof(*resp.hosts), compare_ids);
    resp.index = call->index;
    api_answer(call, &resp.base);
}

/* ---- LimitHost and RevokeHost ---------------------------------------------------------------- */

bool access_enforces_scopes(struct api_call *call) {
    if (fsm_access(replica_fsm(call->api->replica)) == FSM_ACCESS_TOKENS)
        return true;
    if (!api_look_again(call))
        api_fail(call, RPC_FAILED_PRECONDITION,
                 "authentication is off, so a host needs no certificate; run \"chronos auth "
                 "enable\" first");
    return false;
}

/* Fails the call if @body would have no effect. */
static void check_mistakes(struct api_call *call, const Chronos__Internal__V1__SetHost *body) {
    struct fsm *f = replica_fsm(call->api->replica);
    const struct slice id = slice_of_text(body->worker_id);
    const struct fsm_worker *w = fsm_worker_find(f, body->worker_id);

    if (!w && !fsm_host_find(f, id))
        api_fail(call, RPC_NOT_FOUND,
                 "worker_id: there is no such host; for a forgotten worker, use --force");
    else if (w && (w->tasks || fsm_worker_uses_token(w)) && !fsm_host_find(f, id))
        api_fail(call, RPC_FAILED_PRECONDITION,
                 "worker_id: the worker has no certificate; replace or revoke its token instead");
}

/* Fails the call if @body would hide the schedule of a crontab entry from its host. The host would
 * create a second schedule, without the pause and the settings of the first. The entries that the
 * cluster starts are in no index, so this function scans the schedules. @force accepts an
 * incomplete scan. */
static void check_entries(struct api_call *call, const Chronos__Internal__V1__SetHost *body,
                          bool force) {
    struct fsm *f = replica_fsm(call->api->replica);
    const uint32_t host = fsm_host_hash(slice_of_text(body->worker_id));
    _cleanup_(arena_done) struct arena arena = {.max_bytes = SCHEDULES_JOB_ARENA_BYTES};
    size_t scanned = 0;

    for (const struct fsm_schedule *s = fsm_schedule_first(f); s && !call->ended; s = s->next) {
        const Chronos__V1__ScheduleSpec *spec;

        if (s->workflow || (s->host != 0 ? s->host != host : ++scanned > SCAN_SCHEDULES_MAX))
            continue;
        arena_clear(&arena);
        spec = cron_report_entry(f, s->seq, &arena, NULL);
        if (spec && cron_entry_is_of(spec, body->worker_id) && !cron_entry_is_retired(spec) &&
            !patterns_within(spec->job->queue, body->queues))
            api_fail(call, RPC_FAILED_PRECONDITION,
                     "queues: the host's crontab entry %s is in the queue %s; allow that queue "
                     "until you have moved its entries with \"chronos schedule update NAME --queue "
                     "QUEUE\"",
                     spec->name, spec->job->queue);
    }
    if (scanned > SCAN_SCHEDULES_MAX && !force && !call->ended)
        api_fail(call, RPC_FAILED_PRECONDITION,
                 "queues: there are too many schedules to check; verify that the host's crontab "
                 "entries are in these queues, and use --force");
}

static void on_changed(struct api_call *call, const struct replica_proposed *res) {
    Chronos__V1__ChangeHostResponse resp = CHRONOS__V1__CHANGE_HOST_RESPONSE__INIT;
    const struct fsm_result *result = api_result(call, res);

    resp.index = res->index;
    if (result && result->code != FSM_OK)
        api_fail(call, RPC_FAILED_PRECONDITION, "worker_id: %s", result->reason);
    else if (result)
        api_answer(call, &resp.base);
}

/* Revokes the host if there are no @queues. */
static void change(struct api_call *call, char *id, char *const *queues, size_t count, bool force) {
    Chronos__Internal__V1__SetHost body = CHRONOS__INTERNAL__V1__SET_HOST__INIT;
    const Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(SET_HOST, set_host, &body);

    body.worker_id = id;
    body.revoke = count == 0;
    body.queues = access_join(call, queues, count, "queues");
    if (!body.queues || !access_enforces_scopes(call))
        return;
    if (!force)
        check_mistakes(call, &body);
    if (!body.revoke)
        check_entries(call, &body, force);
    if (!call->ended)
        api_propose(call, &cmd, 0, on_changed);
}

void handle_limit_host(struct api_call *call, void *request) {
    const Chronos__V1__LimitHostRequest *req = request;

    change(call, req->worker_id, req->queues, req->n_queues, req->force);
}

void handle_revoke_host(struct api_call *call, void *request) {
    const Chronos__V1__RevokeHostRequest *req = request;

    change(call, req->worker_id, NULL, 0, req->force);
}
