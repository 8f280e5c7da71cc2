/* ListLostTicks: the schedules that have lost ticks, by name. listing.h bounds the time of each
 * page. Thread: the event loop. */
#include "server/api/listing.h"
#include "server/api/schedules/lost_ticks.h"

#include "server/api/access/access.h"
#include "server/api/schedules/schedule_page.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <xxhash.h>

struct lost_list {
    struct listing l;   /* first */
    struct arena arena; /* owns req */
    Chronos__V1__ListLostTicksRequest *req;
    struct schedule_page next; /* the schedule at which the scan continues */
};

static bool job_matches(const Chronos__V1__ListLostTicksRequest *req,
                        const Chronos__V1__JobSpec *job) {
    bool found = req->n_hosts == 0;

    for (size_t i = 0; !found && i < req->n_hosts; i++)
        found = job->host[0] && strcmp(req->hosts[i], job->host) == 0;
    return found && (!req->queue[0] || strcmp(req->queue, job->queue) == 0);
}

static bool matches(const Chronos__V1__ListLostTicksRequest *req,
                    const Chronos__V1__ScheduleSpec *spec) {
    bool found = spec->n_steps == 0 && job_matches(req, spec->job);

    for (size_t i = 0; !found && i < spec->n_steps; i++)
        found = job_matches(req, spec->steps[i]->job);
    /* protobuf-c gives the entries of all string maps the same layout. */
    return found && schedule_rpc_has_labels(spec, (const void *) req->labels, req->n_labels);
}

static int on_record(void *arg, const struct fsm_schedule *s,
                     const Chronos__Internal__V1__ScheduleRecord *rec) {
    struct lost_list *l = arg;
    struct api *a = l->l.api;
    const int64_t now_ms = replica_wall(a->replica).ms;
    const Chronos__V1__ScheduleSpec *spec;
    struct lost_ticks lost;
    int r;

    if (l->req->name[0] && strcmp(rec->name, l->req->name) != 0)
        return 1;
    (void) snprintf(l->next.name, sizeof(l->next.name), "%s", rec->name);
    l->l.cursor_is_hidden = !access_sees_schedule(access_token(l->l.call), rec);
    if (listing_pause(&l->l))
        return 1; /* this schedule is the first of the next slice */
    if (l->l.cursor_is_hidden)
        return 0;
    spec = validate_schedule_stored(rec, &a->scratch);
    if (!spec || !matches(l->req, spec))
        return spec ? 0 : -ENOMEM;
    r = lost_ticks_find(a, s, rec, spec, l->req->from_ms,
                        l->req->until_ms == 0 ? now_ms : MIN(l->req->until_ms, now_ms), &lost);
    if (r < 0 || (lost.summary.first_tick_ms == 0 && lost.summary.unknown_until_ms == 0))
        return r;
    return listing_add_message(&l->l, &lost.summary.base);
}

static void begin(struct listing *l) {
    l->index = replica_applied(l->api->replica);
}

static int scan(struct listing *base) {
    struct lost_list *l = CONTAINER_OF(base, struct lost_list, l);
    const struct schedule_page from = l->next;

    return fsm_scan_schedules(replica_fsm(base->api->replica), slice_of_text(from.name),
                              &base->api->scratch, on_record, l);
}

static void fail(struct listing *l, int r) {
    schedule_rpc_fail_read(l->call, "a schedule", r);
}

static void token(const struct listing *base, char ret[LISTING_TOKEN_TEXT_BYTES]) {
    schedule_page_format(&CONTAINER_OF(base, const struct lost_list, l)->next, ret);
}

static void list_free(struct listing *base) {
    struct lost_list *l = CONTAINER_OF(base, struct lost_list, l);

    arena_done(&l->arena);
    free(l);
}

/* A slice must get past its first schedule, so the clock is read at every second one. */
static const struct listing_kind kind = {.begin = begin,
                                         .scan = scan,
                                         .fail = fail,
                                         .token = token,
                                         .free = list_free,
                                         .clock_every = 2};

void handle_list_lost_ticks(struct api_call *call, void *request) {
    const Chronos__V1__ListLostTicksRequest *req = request;
    const int64_t range[] = {req->from_ms, req->until_ms};
    const uint64_t hash = XXH3_64bits(range, sizeof(range));
    struct schedule_page next = {.filter_hash = hash};
    struct lost_list *l;

    (void) snprintf(next.name, sizeof(next.name), "%s", req->name);
    if (req->until_ms != 0 && req->until_ms <= req->from_ms)
        api_fail(call, RPC_INVALID_ARGUMENT, "until_ms: must be after from_ms");
    else if (req->page_token[0] &&
             (schedule_page_parse(req->page_token, &next) != 0 || next.filter_hash != hash))
        api_fail(call, RPC_INVALID_ARGUMENT,
                 "page_token: is not the next_page_token of a request with this range");
    if (call->ended || !listing_allowed(call))
        return;
    l = calloc(1, sizeof(*l));
    if (!l) {
        api_fail_memory(call);
        return;
    }
    listing_init(&l->l, &kind, call);
    l->l.page_size = req->page_size;
    l->next = next;
    arena_init(&l->arena, 4 * call->served->method->request_bytes_max);
    l->req = chronos__v1__list_lost_ticks_request__unpack(arena_pb(&l->arena), call->request.len,
                                                          call->request.data);
    if (l->req) {
        listing_start(&l->l, CHRONOS__V1__CONSISTENCY__CONSISTENCY_LINEARIZABLE);
        return;
    }
    api_fail_memory(call);
    listing_free(&l->l);
}
