/* CheckDeclaredSchedules: compares the schedules in a worker's code with the stored ones.
 *
 * A worker's token cannot read schedules, so the response contains only names from the request.
 * A worker of one queue declares all of its app's schedules, so the token's scope limits only the
 * comparison of their times (ADR-0163). Thread: the loop. */
#include "base/patterns.h"
#include "core/controllers/workers/missing_schedules.h"
#include "core/fsm/schedules/schedule_names.h"
#include "server/api/access/access.h"
#include "server/api/schedules/schedule_rpc.h"

#include <stdio.h>
#include <string.h>

#define NAMES_MAX 20 /* in each list of the response */
#define RECORD_ARENA_BYTES ((size_t) 16 * 1024 * 1024)

/* The state of a call. It is in the scratch arena, like the request. */
struct check {
    struct api_call *call;
    const Chronos__V1__CheckDeclaredSchedulesRequest *req;
    Chronos__V1__CheckDeclaredSchedulesResponse response;
    char *missing[NAMES_MAX], *outdated[NAMES_MAX];
    size_t compared; /* the number of declared schedules that have been looked up */
    size_t pruned;   /* this many of them were last deleted by a synchronization */
    bool has_trace;  /* the app has been synchronized */
    /* The search for a schedule of the app continues at this name. */
    char next_name[FSM_SCHEDULE_NAME_BYTES_MAX + 1];
    bool is_interrupted;
    struct arena *records; /* valid during a slice */
};

static bool has_times(const Chronos__V1__ScheduleSpec *spec,
                      const Chronos__V1__DeclaredSchedule *d) {
    const char *zone = spec->time_zone[0] ? spec->time_zone : "UTC";
    bool is_same =
        spec->n_cron == d->n_cron && strcmp(zone, d->time_zone[0] ? d->time_zone : "UTC") == 0;

    for (size_t i = 0; is_same && i < d->n_cron; i++)
        is_same = strcmp(spec->cron[i], d->cron[i]) == 0;
    return is_same;
}

static void note_missing(struct check *c, const struct fsm *f, char *name) {
    const struct fsm_deleted_names deleted = fsm_deleted_by_name(f, slice_of_text(name));

    c->has_trace = c->has_trace || deleted.count > 0;
    c->pruned += deleted.count > 0 && deleted.items[0]->pruned;
    if (c->response.missing_count++ < NAMES_MAX)
        c->missing[c->response.n_missing++] = name;
}

/* Looks up @d, and adds it to the response if it differs. Returns 0 or a negative error. */
static int compare(struct check *c, const Chronos__V1__DeclaredSchedule *d) {
    struct fsm *f = replica_fsm(c->call->api->replica);
    Chronos__Internal__V1__ScheduleRecord *rec;
    const Chronos__V1__ScheduleSpec *spec;
    const struct fsm_schedule *s;
    int r = fsm_schedule_find(f, slice_of_text(d->name), &s);

    if (r == FSM_READ_NOT_FOUND)
        note_missing(c, f, d->name);
    if (r != 0)
        return MIN(r, 0);
    c->has_trace = true;
    if (d->n_cron == 0 || c->response.n_outdated == NAMES_MAX)
        return 0;
    arena_clear(c->records);
    r = fsm_read_schedule(f, s->seq, c->records, &rec);
    if (r != 0 || !access_sees_schedule(access_token(c->call), rec))
        return MIN(r, 0);
    spec = validate_schedule_stored(rec, c->records);
    if (!spec)
        return ERR_CORRUPT;
    if (!has_times(spec, d))
        c->outdated[c->response.n_outdated++] = d->name;
    return 0;
}

static bool may_be_own(void *arg, uint64_t seq) {
    const struct check *c = arg;
    const struct fsm_schedule *s = fsm_schedule_by_seq(replica_fsm(c->call->api->replica), seq);

    return !s || schedule_may_name(s, schedule_name_bits(slice_of_text(c->req->app)));
}

/* Ends the scan at a schedule of the app, or at the end of the slice. */
static int find_own(void *arg, _unused_ const struct fsm_schedule *s,
                    const Chronos__Internal__V1__ScheduleRecord *rec) {
    struct check *c = arg;
    const Chronos__V1__ScheduleSpec *spec;
    Chronos__V1__ScheduleOwner owner;

    /* Each slice passes at least one schedule. */
    c->is_interrupted = strcmp(rec->name, c->next_name) != 0 && c->next_name[0] != '\0' &&
                        api_slice_is_over(c->call);
    (void) snprintf(c->next_name, sizeof(c->next_name), "%s", rec->name);
    if (c->is_interrupted)
        return 1;
    if (!memmem(rec->spec.data, rec->spec.len, c->req->app, strlen(c->req->app)))
        return 0;
    spec = validate_schedule_stored(rec, c->records);
    if (!spec)
        return ERR_CORRUPT;
    owner = schedule_owner_derive(spec);
    c->has_trace = owner.kind == OWNER_KIND(APP) && strcmp(owner.name, c->req->app) == 0;
    return c->has_trace;
}

/* Writes the queue of the alarm to @out. A worker can affect only the alarms of its own scope. */
static void choose_queue(const struct check *c, char out[SCHEMA_JOB_SPEC_QUEUE_BYTES_MAX + 1]) {
    const struct fsm_token *t = access_token(c->call);
    const char *queue = c->req->queue[0] ? c->req->queue : SCHEMA_JOB_SPEC_QUEUE_DEFAULT;
    size_t len = 0;

    if (t && t->queues[0] && !patterns_have(t->queues, slice_of_text(queue)))
        queue = t->queues;
    for (; *queue != '\0' && *queue != ' ' && len < SCHEMA_JOB_SPEC_QUEUE_BYTES_MAX; queue++)
        if (*queue != '*')
            out[len++] = *queue;
    out[len] = '\0';
}

static void respond(struct check *c) {
    Chronos__Internal__V1__MissingSchedules m = CHRONOS__INTERNAL__V1__MISSING_SCHEDULES__INIT;
    char queue[SCHEMA_JOB_SPEC_QUEUE_BYTES_MAX + 1];

    choose_queue(c, queue);
    m.app = c->req->app;
    m.queue = queue;
    m.names = c->missing;
    m.n_names = MIN(c->response.n_missing, MISSING_NAMES_MAX);
    m.count = c->response.missing_count;
    m.is_superseded = c->pruned == c->req->n_schedules;
    missing_schedules_report(c->call->api->replica, &m);
    c->response.never_synchronized = c->req->is_starting && !c->has_trace;
    c->response.interval_ms = MISSING_INTERVAL_MS;
    c->response.index = c->call->index;
    api_answer(c->call, &c->response.base);
}

static void run_slice(struct api_call *call, void *state) {
    _cleanup_(arena_done) struct arena records = {.max_bytes = RECORD_ARENA_BYTES};
    struct check *c = state;
    char from[sizeof(c->next_name)];
    int r = 0;

    c->records = &records;
    c->is_interrupted = false;
    while (r == 0 && c->compared < c->req->n_schedules && !c->is_interrupted) {
        r = compare(c, c->req->schedules[c->compared++]);
        c->is_interrupted = api_slice_is_over(call);
    }
    /* All declared schedules may be new, or renamed, although the app has others. */
    if (r == 0 && !c->is_interrupted && c->req->is_starting && !c->has_trace) {
        if (api_await_store(call, c, run_slice))
            return;
        memcpy(from, c->next_name, sizeof(from));
        r = fsm_scan_wanted(replica_fsm(call->api->replica), slice_of_text(from), &records,
                            may_be_own, find_own, c);
    }
    if (r < 0)
        schedule_rpc_fail_read(call, "a schedule", r);
    else if (c->is_interrupted)
        api_yield(call, c, run_slice);
    else
        respond(c);
}

void handle_check_declared_schedules(struct api_call *call, void *request) {
    struct check *c = arena_alloc(&call->api->scratch, sizeof(*c));

    if (!c) {
        api_fail_memory(call);
        return;
    }
    *c = (struct check){.call = call, .req = request};
    chronos__v1__check_declared_schedules_response__init(&c->response);
    c->response.missing = c->missing;
    c->response.outdated = c->outdated;
    run_slice(call, c);
}
