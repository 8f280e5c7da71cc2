/* PlanSchedules: keeps a plan between its requests, runs its phases in slices, and pages its steps.
 *
 * Invariant: a plan survives a request only if that request has returned a page token. A repeated
 * request therefore fails with ABORTED, and never adds a definition twice. See plan.h. */
#include "server/api/deployments/plan.h"

#include "base/chain.h"
#include "core/fsm/schedules/schedule_names.h"
#include "lib/codec/pack.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define IDLE_MS 60000
#define PAGE_STEPS_MAX 5000
#define PAGE_BYTES ((size_t) 512 * 1024) /* a page ends when its steps exceed this */
#define TOKEN_BYTES 64
#define DEFINITIONS_MAX ((size_t) SCHEMA_PLAN_SCHEDULES_REQUEST_DEFINITIONS_ITEMS_MAX)

/* ---- the life of a plan ---------------------------------------------------------------------- */

/* Returns the part of @limit that the plans of the caller's token may use. A client can keep its
 * plans indefinitely, and must not block the deployments of other tokens with them. */
static size_t share_of(const char *token_id, size_t limit) {
    return token_id[0] ? (limit + 1) / 2 : limit;
}

struct usage {
    size_t all_count;
    size_t count, bytes; /* of the caller's token */
};

static struct usage usage_of(const struct api_call *call) {
    struct usage u = {0};

    for (const struct plan *p = call->api->plans; p; p = p->next) {
        u.all_count++;
        if (strcmp(p->token_id, call->token_id) != 0)
            continue;
        u.count++;
        u.bytes += p->counted_bytes;
    }
    return u;
}

/* Updates the plan's part of the node's memory. Returns false if that exceeds a bound. */
static bool count_memory(struct plan *p) {
    p->api->deployed_bytes -= p->counted_bytes;
    p->counted_bytes = sizeof(*p) + p->arena.used_bytes + p->request_arena.used_bytes;
    p->api->deployed_bytes += p->counted_bytes;
    return p->api->deployed_bytes <= DEPLOYED_BYTES_MAX &&
           p->sibling_bytes + p->counted_bytes <= share_of(p->token_id, DEPLOYED_BYTES_MAX);
}

static void end_request(struct plan *p) {
    if (!p->outer.call)
        return;
    api_inner_release(&p->inner);
    api_outer_done(&p->outer);
    arena_done(&p->request_arena);
    arena_init(&p->request_arena, API_SCRATCH_BYTES_MAX);
    p->outer.call->data = NULL;
    p->outer.call->data_free = NULL;
    p->outer.call = NULL;
    p->request = NULL;
    p->expires = mono_add_ms(replica_now(p->api->replica), IDLE_MS);
    (void) count_memory(p);
}

static void plan_free(void *data) {
    struct plan *p = data;

    end_request(p);
    p->api->deployed_bytes -= p->counted_bytes;
    CHAIN_REMOVE(p->api->plans, p);
    bytesmap_done(&p->entries);
    bytesmap_done(&p->removed);
    bytesmap_done(&p->facts);
    u64map_done(&p->new_jobs);
    arena_done(&p->arena);
    free(p);
}

void plans_tick(struct api *a, struct mono now) {
    for (struct plan *p = a->plans, *next; p; p = next) {
        next = p->next;
        if (!p->outer.call && p->expires.ns <= now.ns)
            plan_free(p);
    }
}

/* The token differs between nodes, and between the runs of one node. */
static char *token_of(const struct plan *p, char out[TOKEN_BYTES]) {
    (void) snprintf(out, TOKEN_BYTES, "%" PRIx64 "-%" PRIx64 "-%" PRIx64 "-%" PRIx32,
                    p->api->o.node_id, (uint64_t) p->api->began_ms, p->id, (uint32_t) p->requests);
    return out;
}

/* These return NULL after failing the call. */
static struct plan *find_plan(struct api_call *call, const char *token) {
    for (struct plan *p = call->api->plans; p; p = p->next)
        if (!p->outer.call && strcmp(token_of(p, (char[TOKEN_BYTES]){0}), token) == 0 &&
            strcmp(p->token_id, call->token_id) == 0)
            return p;
    api_fail(call, RPC_ABORTED,
             "page_token: this node does not have the plan; send the request to the node that has "
             "started it, or start it again");
    return NULL;
}

static bool check_deployment(struct api_call *call, const Chronos__V1__Deployment *d) {
    if (!d)
        return api_fail(call, RPC_INVALID_ARGUMENT, "deployment: is missing");
    if (d->kind != OWNER_KIND(FILE) && d->kind != OWNER_KIND(APP) &&
        d->kind != OWNER_KIND(IMPORT) && d->kind != OWNER_KIND(NONE))
        return api_fail(call, RPC_INVALID_ARGUMENT,
                        "deployment.kind: must be FILE, APP, IMPORT or NONE");
    if (d->kind == OWNER_KIND(APP) && !d->app[0])
        return api_fail(call, RPC_INVALID_ARGUMENT, "deployment.app: is missing");
    if (d->kind == OWNER_KIND(FILE) && d->n_paths == 0)
        return api_fail(call, RPC_INVALID_ARGUMENT, "deployment.paths: is missing");
    if (d->kind == OWNER_KIND(NONE) && d->prune)
        return api_fail(call, RPC_INVALID_ARGUMENT,
                        "deployment.prune: requires an owner; set deployment.kind");
    return true;
}

static struct plan *new_plan(struct api_call *call, const Chronos__V1__Deployment *d) {
    struct api *a = call->api;
    const struct usage u = usage_of(call);
    struct slice packed;
    struct plan *p;

    if (!check_deployment(call, d))
        return NULL;
    if (u.all_count >= a->o.lists_max || u.count >= share_of(call->token_id, a->o.lists_max)) {
        api_fail_for_now(call, RPC_RESOURCE_EXHAUSTED, RPC_REASON_BUSY,
                         "too many plans are in progress on this node; safe to retry");
        return NULL;
    }
    p = calloc(1, sizeof(*p));
    if (!p) {
        api_fail_memory(call);
        return NULL;
    }
    p->api = a;
    p->id = ++a->plans_made;
    memcpy(p->token_id, call->token_id, sizeof(p->token_id));
    arena_init(&p->arena, DEPLOYED_BYTES_MAX);
    arena_init(&p->request_arena, API_SCRATCH_BYTES_MAX);
    CHAIN_PUSH(a->plans, p);
    api_tick_update(a);
    packed = pack_slice(&d->base, &a->scratch);
    p->deployment = plan_have(p, packed.data ? chronos__v1__deployment__unpack(
                                                   arena_pb(&p->arena), packed.len, packed.data)
                                             : NULL);
    if (p->deployment)
        plan_owner_start(p);
    return p;
}

/* ---- responses ------------------------------------------------------------------------------- */

/* Sends @resp, and ends the request. Unless @has_more, it also frees the plan. */
static void respond(struct plan *p, Chronos__V1__PlanSchedulesResponse *resp, bool has_more) {
    struct api_call *call = p->outer.call;
    char token[TOKEN_BYTES];

    p->requests++;
    if (has_more)
        resp->next_page_token = token_of(p, token);
    resp->index = call->index;
    api_answer(call, &resp->base);
    if (has_more)
        end_request(p);
    else
        plan_free(p);
}

/* Adds the next steps to @resp. Returns true if more follow. */
static bool fill_page(struct plan *p, Chronos__V1__PlanSchedulesResponse *resp) {
    size_t bytes = 0;

    resp->steps =
        plan_have(p, arena_alloc(&p->api->scratch, PAGE_STEPS_MAX * sizeof(*resp->steps)));
    while (resp->steps) {
        struct plan_entry *e = p->cursor;

        while (!e && p->stage < PLAN_STAGES_COUNT)
            e = p->cursor = p->stages[p->stage++].first;
        if (!e || resp->n_steps == PAGE_STEPS_MAX || bytes > PAGE_BYTES)
            return e;
        if (!p->is_rejected && e->step.action != PLAN_ACTION(UNCHANGED) &&
            e->step.action != PLAN_ACTION(KEEP))
            e->step.write = &e->write;
        bytes += protobuf_c_message_get_packed_size(&e->step.base);
        resp->steps[resp->n_steps++] = &e->step;
        p->cursor = e->next_in_stage;
    }
    return false;
}

/* ---- phases ---------------------------------------------------------------------------------- */

static bool has_errors(const struct plan *p) {
    return p->risks[PLAN_RISK(NONE)].count > 0;
}

static void enter(struct plan *p, enum plan_phase phase) {
    p->phase = phase;
    p->cursor = phase == PLAN_PAGING ? NULL : p->first;
}

/* Takes the next item of the request. Returns false if there is none. */
static bool compare_next(struct plan *p) {
    const Chronos__V1__PlanSchedulesRequest *req = p->request;

    if (p->removed_taken < req->n_removed) {
        const char *name = plan_text(p, "%s", req->removed[p->removed_taken++]);

        (void) plan_check(p, bytesmap_put(&p->removed, slice_of_text(name), p));
        return true;
    }
    if (p->definitions_taken == req->n_definitions)
        return false;
    plan_define(p, req->definitions[p->definitions_taken++]);
    return true;
}

static int on_stored(void *arg, const struct fsm_schedule *s,
                     const Chronos__Internal__V1__ScheduleRecord *rec) {
    struct plan *p = arg;
    struct plan_stored stored;
    struct plan_entry *e;

    if (strcmp(rec->name, p->scan_from) == 0)
        return 0; /* the previous slice has ended with it */
    if (!plan_find(p, rec->name) && plan_view(p, s, rec, &stored)) {
        e = plan_owner_judge(p, &stored);
        if (!e && stored.spec->n_after > 0)
            e = plan_add(p, rec->name, PLAN_ACTION(KEEP));
        if (e)
            plan_set_after(p, e, stored.spec);
    }
    if (p->error == 0 && !api_slice_is_over(p->outer.call))
        return 0;
    (void) snprintf(p->scan_from, sizeof(p->scan_from), "%s", rec->name);
    p->phase = PLAN_SCANNING;
    return 1;
}

/* Returns false if on_stored() would ignore the schedule @seq. */
static bool may_matter(void *arg, uint64_t seq) {
    const struct plan *p = arg;
    const struct fsm_schedule *s = fsm_schedule_by_seq(replica_fsm(p->api->replica), seq);

    return p->deployment->kind != OWNER_KIND(APP) || !s || s->has_after ||
           schedule_may_name(s, schedule_name_bits(slice_of_text(p->deployment->app)));
}

/* Visits the next stored schedules. on_stored() returns to this phase if some remain. */
static void scan(struct plan *p) {
    char from[sizeof(p->scan_from)];

    memcpy(from, p->scan_from, sizeof(from));
    p->phase = PLAN_LINKING;
    (void) plan_check(p, fsm_scan_wanted(replica_fsm(p->api->replica), slice_of_text(from),
                                         &p->api->scratch, may_matter, on_stored, p));
    p->cursor = p->first;
}

static void take_approvals(struct plan *p) {
    const Chronos__V1__ListApprovalsResponse *res = api_inner_response(&p->inner);
    struct plan_entry *e = p->cursor;

    for (size_t i = 0; res && i < res->n_approvals; i++)
        plan_warn(
            p, e,
            plan_text(p,
                      "%s: the deletion cancels step %s of run %s, which is waiting for approval",
                      e->step.name, res->approvals[i]->step, res->approvals[i]->run_id));
}

/* Runs the current phase for the entry at the cursor. */
static void visit_next(struct plan *p) {
    Chronos__V1__ListApprovalsRequest req = CHRONOS__V1__LIST_APPROVALS_REQUEST__INIT;
    struct plan_entry *e = p->cursor;

    if (!e) {
        enter(p, p->phase == PLAN_LINKING && has_errors(p) ? PLAN_STAGING : p->phase + 1);
        return;
    }
    if (p->phase == PLAN_LINKING) {
        plan_graph_link(p, e);
    } else if (p->phase == PLAN_ORDERING) {
        plan_graph_order(p, e);
    } else if (e->may_await_approval) {
        e->may_await_approval = false;
        req.schedule = e->step.name;
        api_inner_start(&p->inner, &p->outer, "ListApprovals", &req.base);
        return;
    } else {
        plan_graph_stage(p, e);
    }
    p->cursor = e->next;
}

/* Takes the result of the inner call. Returns false if the request has failed. */
static bool take_inner(struct plan *p) {
    if (p->phase == PLAN_COMPARING)
        plan_take_preview(p);
    else
        take_approvals(p);
    if (api_inner_is_transient(&p->inner)) {
        api_inner_pass_on(&p->inner);
        return false;
    }
    api_inner_release(&p->inner);
    return true;
}

/* Does a little work. Returns false if the request has ended, or waits. */
static bool advance(struct plan *p) {
    Chronos__V1__PlanSchedulesResponse resp = CHRONOS__V1__PLAN_SCHEDULES_RESPONSE__INIT;
    bool has_more;

    if (p->inner.done)
        return take_inner(p);
    if (p->inner.call)
        return false;
    switch (p->phase) {
    case PLAN_COMPARING:
        if (compare_next(p))
            return true;
        if (p->request->more) {
            respond(p, &resp, /* has_more= */ true);
            return false;
        }
        enter(p, has_errors(p)              ? PLAN_STAGING
                 : plan_owner_needs_scan(p) ? PLAN_SCANNING
                                            : PLAN_LINKING);
        return true;
    case PLAN_SCANNING:
        if (api_outer_await_store(&p->outer))
            return false;
        scan(p);
        return true;
    case PLAN_LINKING:
    case PLAN_ORDERING:
    case PLAN_STAGING:
        visit_next(p);
        return true;
    case PLAN_REPORTING:
        plan_risks_report(p, &resp);
        enter(p, PLAN_PAGING);
        break;
    case PLAN_PAGING:
        break;
    }
    has_more = fill_page(p, &resp);
    if (p->error != 0)
        return true;
    respond(p, &resp, has_more);
    return false;
}

static void run(struct api_call *call) {
    struct plan *p = call->data;

    do {
        arena_clear(&call->api->scratch);
        if (p->error != 0) {
            api_fail_read(call, "a schedule", p->error);
            return;
        }
        if (!count_memory(p)) {
            api_fail_for_now(
                call, RPC_RESOURCE_EXHAUSTED, RPC_REASON_BUSY,
                "the plans on this node need too much memory; retry, or divide the deployment");
            return;
        }
        if (!advance(p))
            return;
    } while (!api_slice_is_over(call));
    /* A long scan continues in another request, so that the client's deadline does not end it. */
    if (p->phase == PLAN_SCANNING && p->error == 0 &&
        mono_diff_ns((struct mono){uv_hrtime()}, call->started) >
            call->api->o.listing_ms_max * NS_PER_MS)
        respond(p, &(Chronos__V1__PlanSchedulesResponse) CHRONOS__V1__PLAN_SCHEDULES_RESPONSE__INIT,
                /* has_more= */ true);
    else
        api_outer_wake(&p->outer);
}

void handle_plan_schedules(struct api_call *call, void *request) {
    const Chronos__V1__PlanSchedulesRequest *req = request;
    struct plan *p =
        req->page_token[0] ? find_plan(call, req->page_token) : new_plan(call, req->deployment);

    if (!p)
        return;
    call->data = p;
    call->data_free = plan_free;
    p->outer = (struct api_outer){.call = call, .resume = run};
    p->request = req;
    p->sibling_bytes = usage_of(call).bytes - p->counted_bytes;
    p->removed_taken = p->definitions_taken = 0;
    arena_swap(&call->api->scratch, &p->request_arena);
    if (p->phase != PLAN_COMPARING && (req->n_definitions > 0 || req->n_removed > 0 || req->more))
        api_fail(call, RPC_INVALID_ARGUMENT,
                 "definitions: the plan is complete; set more in each request but the last");
    else if (p->defined_count + req->n_definitions > DEFINITIONS_MAX ||
             p->removed.count + req->n_removed > DEFINITIONS_MAX)
        api_fail(call, RPC_INVALID_ARGUMENT,
                 "definitions: a plan can have at most 100,000; divide them among several owners");
    else
        api_outer_wake(&p->outer);
}
