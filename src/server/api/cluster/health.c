/* grpc.health.v1: is a call to this node worth sending?
 * SERVING when the node knows a leader (itself included), is neither stopping nor quarantined, and
 * has a feature level at which it works.
 * Thread: the loop's. */
#include "server/api/api_impl.h"

#include "server/api/http/pages.h"
#include "server/api/reflection.h"
#include "base/chain.h"

#include "grpc/health/v1/health.pb-c.h"

#include <stdlib.h>
#include <string.h>

#define HEALTH_WATCHES_MAX 1000

struct api_health_watch {
    struct api *api;
    struct api_call *call;
    bool known; /* the service exists */
    Grpc__Health__V1__HealthCheckResponse__ServingStatus sent;
    struct api_health_watch *prev, *next;
};

static bool is_known(const struct api *a, const char *service) {
    return service[0] == '\0' || reflection_has_service(a->reflection, service);
}

static Grpc__Health__V1__HealthCheckResponse__ServingStatus status_now(const struct api *a,
                                                                       bool known) {
    if (!known)
        return GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__SERVICE_UNKNOWN;
    if (a->leaving || replica_is_quarantined(a->replica) || replica_leader(a->replica) == 0 ||
        !replica_is_working(a->replica))
        return GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__NOT_SERVING;
    return GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__SERVING;
}

void handle_health_check(struct api_call *call, void *request) {
    Grpc__Health__V1__HealthCheckResponse resp = GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__INIT;
    const Grpc__Health__V1__HealthCheckRequest *req = request;

    if (!is_known(call->api, req->service)) {
        api_fail(call, RPC_NOT_FOUND, "service: this server has no service of that name");
        return;
    }
    resp.status = status_now(call->api, true);
    api_answer(call, &resp.base);
}

/* A probe of life needs no more than an answer. */
void health_on_live(const struct page_call *p, struct http_answer *ret) {
    (void) p;
    http_answer_text(ret, 200, "ok\n");
}

/* One of readiness goes by the gRPC service's rule. */
void health_on_ready(const struct page_call *p, struct http_answer *ret) {
    if (p->api->leaving)
        http_answer_text(ret, 503, "this node is stopping\n");
    else if (replica_has_diverged(p->api->replica))
        http_answer_text(ret, 503, "this node's state has diverged and is being repaired\n");
    else if (replica_is_quarantined(p->api->replica))
        http_answer_text(ret, 503, "this node's disk is stalled\n");
    else if (replica_leader(p->api->replica) == 0)
        http_answer_text(ret, 503, "this node has no leader\n");
    else if (!replica_is_working(p->api->replica))
        http_answer_text(ret, 503, "this node waits for the cluster to raise its feature level\n");
    else
        http_answer_text(ret, 200, "ok\n");
}

/* Send the status if it has changed, or when @first. */
static void update(struct api_health_watch *w, bool first) {
    Grpc__Health__V1__HealthCheckResponse resp = GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__INIT;

    if (w->call->ended)
        return;
    resp.status = status_now(w->api, w->known);
    if (!first && resp.status == w->sent)
        return;
    w->sent = resp.status;
    /* A client that does not read loses its stream by the transport's hard bound. */
    if (api_write(w->call, &resp.base) < 0)
        api_fail_memory(w->call);
}

static void health_on_gone(struct api_call *call) {
    struct api_health_watch *w = call->data;
    struct api *a = call->api;

    if (!w)
        return;
    CHAIN_REMOVE(a->health_watches, w);
    ASSERT(a->health_watches_count > 0);
    a->health_watches_count--;
    free(w);
    api_tick_update(a);
}

void handle_health_watch(struct api_call *call, void *request) {
    const Grpc__Health__V1__HealthCheckRequest *req = request;
    struct api *a = call->api;
    struct api_health_watch *w;

    call->on_gone = health_on_gone;
    if (a->health_watches_count >= HEALTH_WATCHES_MAX) {
        api_fail_because(call, RPC_RESOURCE_EXHAUSTED, RPC_REASON_TOO_MANY,
                         "this node serves at most %d health watches", HEALTH_WATCHES_MAX);
        return;
    }
    w = calloc(1, sizeof(*w));
    if (!w) {
        api_fail_memory(call);
        return;
    }
    w->api = a;
    w->call = call;
    w->known = is_known(a, req->service);
    CHAIN_PUSH(a->health_watches, w);
    a->health_watches_count++;
    call->data = w;
    api_tick_update(a);
    update(w, true);
}

void health_tick(struct api *a) {
    for (struct api_health_watch *w = a->health_watches; w; w = w->next)
        update(w, false);
}

void health_stop(struct api *a) {
    health_tick(a); /* says NOT_SERVING first */
    for (struct api_health_watch *w = a->health_watches; w; w = w->next) {
        if (!w->call->ended)
            api_fail_because(w->call, RPC_UNAVAILABLE, RPC_REASON_STOPPING,
                             "this node is stopping");
    }
}
