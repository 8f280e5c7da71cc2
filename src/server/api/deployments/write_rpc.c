/* WriteSchedules: executes each write as inner calls of ScheduleService.
 *
 * The writes of a stage run concurrently, so that their log entries share a sync. A write whose
 * result is already stored succeeds, so the client can repeat the request after a failover.
 * Thread: the event loop. */
#include "server/api/deployments/plan.h"

#include "lib/codec/pack.h"
#include "lib/job/command_defaults.h"
#include "lib/schedule/spec_diff.h"
#include "server/api/access/access.h"
#include "server/api/access/redact.h"

#include <stdlib.h>
#include <string.h>

#define CONCURRENT_MAX 64UL /* a quarter of the default limits.pending_proposals */

/* The inner calls of a write, in their order. A pause starts before the update and ends after it,
 * so that a definition that is to be paused never runs. */
enum operation { RENAME, PAUSE_FIRST, STORE, PAUSE, FINISHED };

/* A write in progress. */
struct slot {
    struct api_inner inner;
    const Chronos__V1__ScheduleWrite *write; /* NULL if the slot is free */
    Chronos__V1__ScheduleWriteResult *result;
    enum operation operation;
    uint64_t version; /* that the schedule must have, or 0 */
    bool is_deferred; /* the node was busy, so the operation is repeated later */
};

struct writing {
    struct api_outer outer;
    struct arena arena; /* has the request and the response */
    size_t counted_bytes;
    const Chronos__V1__WriteSchedulesRequest *request;
    Chronos__V1__WriteSchedulesResponse resp;
    struct slot slots[CONCURRENT_MAX];
    size_t next_slot;
    size_t started, running, deferred; /* writes; a deferred one is not running */
    bool skips_deletions;              /* a write of an earlier stage has failed */
    bool has_failed, is_out_of_memory;
    bool has_changed;             /* a write has taken effect, or may have */
    const struct slot *transient; /* its error ends the call when the other writes have finished */
};

static void writing_free(void *data) {
    struct writing *w = data;

    for (size_t i = 0; i < CONCURRENT_MAX; i++)
        api_inner_release(&w->slots[i].inner);
    api_outer_done(&w->outer);
    w->outer.call->api->deployed_bytes -= w->counted_bytes;
    arena_done(&w->arena);
    free(w);
}

static void *have(struct writing *w, void *pointer) {
    w->is_out_of_memory |= !pointer;
    return pointer;
}

static void fail(struct writing *w, struct slot *s, enum rpc_code code, enum rpc_reason reason,
                 const char *message) {
    s->result->error = have(w, api_inner_error(code, reason, message, &w->arena));
    s->result->conflict = code == RPC_ABORTED ||
                          (code == RPC_ALREADY_EXISTS && !s->write->idempotency_key[0]) ||
                          (code == RPC_NOT_FOUND && s->write->action != PLAN_ACTION(CREATE));
    s->operation = FINISHED;
    w->has_failed = true;
}

/* ---- the stored schedule --------------------------------------------------------------------- */

struct stored {
    const struct fsm_schedule *s;
    Chronos__Internal__V1__ScheduleRecord *rec;
    Chronos__V1__ScheduleSpec *spec;
};

/* Reads the schedule @name into the scratch arena. Returns false if the caller can see none. If it
 * cannot be read, the inner call reports that. */
static bool read_stored(struct writing *w, const char *name, struct stored *ret) {
    struct api_call *call = w->outer.call;
    struct fsm *f = replica_fsm(call->api->replica);

    if (fsm_schedule_find(f, slice_of_text(name), &ret->s) != 0 ||
        fsm_read_schedule(f, ret->s->seq, &call->api->scratch, &ret->rec) != 0 ||
        !access_sees_schedule(access_token(call), ret->rec))
        return false;
    ret->spec = validate_schedule_stored(ret->rec, &call->api->scratch);
    command_defaults_describe(ret->spec);
    return ret->spec;
}

/* Returns true if the definition of the write is stored, as after a response was lost. */
static bool is_stored(struct writing *w, struct slot *s) {
    const Chronos__V1__ScheduleWrite *x = s->write;
    struct api *a = w->outer.call->api;
    Chronos__V1__ScheduleSpec *spec;
    struct spec_diff diff;
    struct stored stored;

    if (!read_stored(w, x->name, &stored))
        return false;
    if (x->action == PLAN_ACTION(RECORD_SOURCE))
        return strcmp(stored.spec->source, x->source) == 0;
    spec = have(w, spec_diff_copy(x->spec, &a->scratch));
    if (!spec || (spec->source[0] && strcmp(spec->source, stored.spec->source) != 0))
        return false;
    if (fsm_feature_level(replica_fsm(a->replica)) < FSM_UNLIMITED_LEVEL) {
        command_defaults_revert_schedule(spec);
        command_defaults_revert_schedule(stored.spec);
    }
    if (spec_diff(stored.spec, spec, &a->scratch, &diff) != 0 || diff.first)
        return false;
    s->result->version = stored.rec->version;
    return true;
}

/* ---- operations ------------------------------------------------------------------------------ */

/* These start an inner call, unless the operation is unnecessary or fails. */

static void start_rename(struct writing *w, struct slot *s) {
    Chronos__V1__RenameScheduleRequest req = CHRONOS__V1__RENAME_SCHEDULE_REQUEST__INIT;
    struct stored stored;

    req.name = s->write->old_name;
    req.new_name = s->write->name;
    if (s->write->action != PLAN_ACTION(UPDATE) || !req.name[0])
        return;
    /* After a lost response, the rename has given the schedule a later version. */
    if (s->version != 0 && !read_stored(w, req.name, &stored) &&
        read_stored(w, req.new_name, &stored) && stored.rec->version > s->version)
        s->version = stored.rec->version;
    else
        api_inner_start(&s->inner, &w->outer, "RenameSchedule", &req.base);
}

static void start_create(struct writing *w, struct slot *s) {
    Chronos__V1__CreateScheduleRequest req = CHRONOS__V1__CREATE_SCHEDULE_REQUEST__INIT;

    req.spec = s->write->spec;
    req.paused = s->write->pause == WANTED_PAUSE(ON);
    req.idempotency_key = s->write->idempotency_key;
    api_inner_start(&s->inner, &w->outer, "CreateSchedule", &req.base);
}

static void start_update(struct writing *w, struct slot *s, Chronos__V1__ScheduleSpec *spec) {
    Chronos__V1__UpdateScheduleRequest req = CHRONOS__V1__UPDATE_SCHEDULE_REQUEST__INIT;

    req.spec = spec;
    req.version = s->version;
    api_inner_start(&s->inner, &w->outer, "UpdateSchedule", &req.base);
}

/* Sends the stored definition back, because the notation of a file would make a new revision. */
static void start_source(struct writing *w, struct slot *s) {
    struct stored stored;

    if (!read_stored(w, s->write->name, &stored)) {
        fail(w, s, RPC_NOT_FOUND, RPC_REASON_NONE, "name: the schedule no longer exists");
        return;
    }
    redact_upstreams(w->outer.call, stored.spec);
    stored.spec->source = s->write->source;
    s->version = s->version != 0 ? s->version : stored.rec->version;
    start_update(w, s, stored.spec);
}

static void start_delete(struct writing *w, struct slot *s) {
    Chronos__V1__DeleteScheduleRequest req = CHRONOS__V1__DELETE_SCHEDULE_REQUEST__INIT;
    struct stored stored;

    req.name = s->write->name;
    req.version = s->version;
    req.prune = s->write->prune;
    /* A pause does not change the version. */
    if (s->write->unless_paused && read_stored(w, req.name, &stored) &&
        schedule_rpc_has_own_pause(w->outer.call->api, stored.s))
        fail(w, s, RPC_ABORTED, RPC_REASON_NONE,
             "it was paused after the plan was made, so it was not deleted");
    else
        api_inner_start(&s->inner, &w->outer, "DeleteSchedule", &req.base);
}

static void start_pause(struct writing *w, struct slot *s) {
    Chronos__V1__PauseScheduleRequest pause = CHRONOS__V1__PAUSE_SCHEDULE_REQUEST__INIT;
    Chronos__V1__ResumeScheduleRequest resume = CHRONOS__V1__RESUME_SCHEDULE_REQUEST__INIT;
    const Chronos__V1__ScheduleWrite *x = s->write;
    const bool pauses = x->pause == WANTED_PAUSE(ON);
    struct stored stored;

    /* A new schedule usually has the right pause already, but a restored one may not. */
    if (x->pause == WANTED_PAUSE(KEEP) || x->action == PLAN_ACTION(DELETE) ||
        (read_stored(w, x->name, &stored) &&
         schedule_rpc_has_own_pause(w->outer.call->api, stored.s) == pauses))
        return;
    pause.name = resume.name = x->name;
    api_inner_start(&s->inner, &w->outer, pauses ? "PauseSchedule" : "ResumeSchedule",
                    pauses ? &pause.base : &resume.base);
}

/* Leaves the schedule alone if its version will make the update fail. */
static void start_pause_first(struct writing *w, struct slot *s) {
    struct stored stored;

    if (s->write->action == PLAN_ACTION(UPDATE) && s->write->pause == WANTED_PAUSE(ON) &&
        read_stored(w, s->write->name, &stored) &&
        (s->version == 0 || s->version == stored.rec->version))
        start_pause(w, s);
}

static void start(struct writing *w, struct slot *s) {
    const Chronos__V1__ScheduleWrite *x = s->write;

    if (s->operation == RENAME)
        start_rename(w, s);
    else if (s->operation == PAUSE_FIRST)
        start_pause_first(w, s);
    else if (s->operation == PAUSE)
        start_pause(w, s);
    else if (x->action == PLAN_ACTION(CREATE))
        start_create(w, s);
    else if (x->action == PLAN_ACTION(DELETE))
        start_delete(w, s);
    else if (x->action == PLAN_ACTION(RECORD_SOURCE))
        start_source(w, s);
    else if (!x->keep_definition)
        start_update(w, s, x->spec);
}

static void add_warnings(struct writing *w, Chronos__V1__ScheduleWriteResult *r, char **texts,
                         size_t count) {
    char **all;

    if (count == 0 ||
        !(all = have(w, arena_alloc(&w->arena, (r->n_warnings + count) * sizeof(*all)))))
        return;
    for (size_t i = 0; i < r->n_warnings + count; i++)
        all[i] = i < r->n_warnings ? r->warnings[i]
                                   : have(w, arena_strdup(&w->arena, texts[i - r->n_warnings]));
    r->warnings = all;
    r->n_warnings += count;
}

static void take_response(struct writing *w, struct slot *s, const ProtobufCMessage *m) {
    const Chronos__V1__ScheduleResponse *put = (const void *) m;
    const Chronos__V1__DeleteScheduleResponse *deleted = (const void *) m;
    const Chronos__V1__PauseScheduleResponse *paused = (const void *) m;
    struct slice stop;

    w->has_changed = true;
    if (m->descriptor == &chronos__v1__schedule_response__descriptor) {
        s->version = s->result->version = put->schedule->version;
        add_warnings(w, s->result, put->warnings, put->n_warnings);
    } else if (m->descriptor == &chronos__v1__delete_schedule_response__descriptor) {
        add_warnings(w, s->result, deleted->warnings, deleted->n_warnings);
    } else {
        add_warnings(w, s->result, paused->warnings, paused->n_warnings);
        if (!paused->stop)
            return;
        stop = pack_slice(&paused->stop->base, &w->arena);
        s->result->stop =
            have(w, stop.data ? chronos__v1__stop__unpack(arena_pb(&w->arena), stop.len, stop.data)
                              : NULL);
    }
}

/* Returns true if the operation of @s has failed only because its effect exists already. */
static bool is_repetition(struct writing *w, struct slot *s) {
    const enum rpc_code code = s->inner.code;

    if (s->operation != STORE)
        return false;
    if (s->write->action == PLAN_ACTION(DELETE))
        return code == RPC_NOT_FOUND && s->version != 0;
    return (code == RPC_ABORTED || (code == RPC_ALREADY_EXISTS && !s->write->idempotency_key[0])) &&
           is_stored(w, s);
}

/* Takes the outcome of the inner call of @s. */
static void finish(struct writing *w, struct slot *s) {
    const ProtobufCMessage *m = api_inner_response(&s->inner);

    if (m) {
        take_response(w, s, m);
    } else if (s->inner.reason == RPC_REASON_BUSY && w->running > 1 && !w->transient) {
        /* The node admits fewer writes, so this one waits for another to finish. */
        api_inner_release(&s->inner);
        s->is_deferred = true;
        w->running--;
        w->deferred++;
        return;
    } else if (api_inner_is_transient(&s->inner)) {
        w->has_changed |=
            !rpc_reason_row(s->inner.reason)->nothing_done && s->inner.code != RPC_UNAUTHENTICATED;
        w->transient = w->transient ? w->transient : s;
        s->operation = FINISHED;
        return;
    } else if (!is_repetition(w, s)) {
        fail(w, s, s->inner.code, s->inner.reason, s->inner.message);
    }
    api_inner_release(&s->inner);
    s->operation += s->operation != FINISHED;
}

/* ---- the call -------------------------------------------------------------------------------- */

/* Gives the free slot @s the next write, if that may start. */
static void take_next(struct writing *w, struct slot *s) {
    const Chronos__V1__WriteSchedulesRequest *req = w->request;
    const size_t i = w->started;
    const Chronos__V1__ScheduleWrite *x = i < req->n_writes ? req->writes[i] : NULL;

    if (!x || w->transient || w->deferred > 0 ||
        (w->running > 0 && x->stage != req->writes[i - 1]->stage))
        return;
    if (w->running == 0 && (i == 0 || x->stage != req->writes[i - 1]->stage))
        w->skips_deletions = w->has_failed;
    w->started++;
    w->running++;
    s->write = x;
    s->result = w->resp.results[i];
    s->version = x->version;
    /* A failed write may have been meant to replace a deleted schedule. */
    s->result->skipped = w->skips_deletions && (x->action == PLAN_ACTION(DELETE) ||
                                                x->action == PLAN_ACTION(RECORD_SOURCE));
    s->operation = s->result->skipped ? FINISHED : RENAME;
}

/* Continues the write of @s until it waits or has finished. Returns true if it has finished. */
static bool advance(struct writing *w, struct slot *s) {
    while (s->operation != FINISHED && !s->is_deferred) {
        arena_clear(&w->outer.call->api->scratch);
        if (s->inner.done) {
            finish(w, s);
        } else if (s->inner.call) {
            return false;
        } else {
            start(w, s);
            s->operation += !s->inner.call && !s->inner.done && s->operation != FINISHED;
        }
    }
    return !s->is_deferred;
}

/* Lets one deferred write try again. */
static void resume_deferred(struct writing *w) {
    for (struct slot *s = w->slots; w->deferred > 0 && s < w->slots + CONCURRENT_MAX; s++) {
        if (!s->is_deferred)
            continue;
        s->is_deferred = false;
        w->deferred--;
        w->running++;
        return;
    }
}

static void run(struct api_call *call) {
    struct writing *w = call->data;

    for (size_t i = 0; i < CONCURRENT_MAX; i++) {
        struct slot *s = &w->slots[w->next_slot++ % CONCURRENT_MAX];

        if (!s->write)
            take_next(w, s);
        if (s->write && advance(w, s)) {
            s->write = NULL;
            w->running--;
            resume_deferred(w);
            api_outer_wake(&w->outer);
        }
        if (api_slice_is_over(call)) {
            api_outer_wake(&w->outer);
            break;
        }
    }
    if (w->running > 0 || (w->started < w->request->n_writes && !w->transient))
        return;
    call->has_changed = w->has_changed;
    w->resp.index = replica_applied(call->api->replica);
    if (w->transient)
        api_inner_pass_on(&w->transient->inner);
    else if (w->is_out_of_memory)
        api_fail_memory(call);
    else
        api_answer(call, &w->resp.base);
}

/* Returns true if the write @i is complete. Otherwise fails the call. */
static bool check_write(struct api_call *call, Chronos__V1__ScheduleWrite *x, size_t i) {
    const bool needs_spec = x->action == PLAN_ACTION(CREATE) ||
                            (x->action == PLAN_ACTION(UPDATE) && !x->keep_definition);

    if (x->action == PLAN_ACTION(UNCHANGED) || x->action == PLAN_ACTION(KEEP))
        return api_fail(call, RPC_INVALID_ARGUMENT,
                        "writes[%zu].action: must be CREATE, UPDATE, DELETE or RECORD_SOURCE", i);
    if (needs_spec && (!x->spec || strcmp(x->spec->name, x->name) != 0))
        return api_fail(call, RPC_INVALID_ARGUMENT,
                        "writes[%zu].spec: must be the definition of %s", i, x->name);
    if (x->action == PLAN_ACTION(RECORD_SOURCE) && !x->source[0])
        return api_fail(call, RPC_INVALID_ARGUMENT, "writes[%zu].source: is missing", i);
    if (x->spec && x->keep_source && x->action == PLAN_ACTION(UPDATE))
        x->spec->source = (char *) (uintptr_t) ""; /* UpdateSchedule keeps the stored one. */
    return true;
}

void handle_write_schedules(struct api_call *call, void *request) {
    const Chronos__V1__WriteSchedulesRequest *req = request;
    Chronos__V1__ScheduleWriteResult *results, **list;
    struct api *a = call->api;
    struct writing *w;

    for (size_t i = 0; i < req->n_writes; i++)
        if (!check_write(call, req->writes[i], i))
            return;
    if (a->deployed_bytes > DEPLOYED_BYTES_MAX) {
        api_fail_for_now(call, RPC_RESOURCE_EXHAUSTED, RPC_REASON_BUSY,
                         "too many deployments are in progress on this node; safe to retry");
        return;
    }
    results = arena_alloc(&a->scratch, req->n_writes * sizeof(*results));
    list = arena_alloc(&a->scratch, req->n_writes * sizeof(*list));
    w = results && list ? malloc(sizeof(*w)) : NULL;
    if (!w) {
        api_fail_memory(call);
        return;
    }
    *w = (struct writing){.outer = {.call = call, .resume = run},
                          .counted_bytes = sizeof(*w) + a->scratch.used_bytes,
                          .request = req,
                          .resp = CHRONOS__V1__WRITE_SCHEDULES_RESPONSE__INIT,
                          .has_failed = req->after_failure};
    for (size_t i = 0; i < req->n_writes; i++)
        chronos__v1__schedule_write_result__init(list[i] = &results[i]);
    w->resp.results = list;
    w->resp.n_results = req->n_writes;
    arena_init(&w->arena, API_SCRATCH_BYTES_MAX);
    arena_swap(&a->scratch, &w->arena);
    a->deployed_bytes += w->counted_bytes;
    call->data = w;
    call->data_free = writing_free;
    api_outer_wake(&w->outer);
}
