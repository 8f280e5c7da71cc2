/* CreateSchedule, UpdateSchedule and RenameSchedule, and the code that all methods of the service
 * share.
 *
 * An update decides whether a new generation begins by comparing what decides the ticks with the
 * definition it replaces, and what becomes of ticks that are due and not decided, so it is proposed
 * against the very version and watermark it was compared with, and done again when another change,
 * or a tick, came in between.
 * Thread: the loop's. */
#include "server/api/schedules/schedule_rpc.h"

#include "lib/codec/pack.h"
#include "lib/job/command_defaults.h"
#include "server/api/access/access.h"
#include "server/api/access/authors.h"
#include "server/api/schedules/deleted_rpc.h"
#include "server/api/schedules/shared_ticks.h"
#include "server/api/schedules/time_mistakes.h"
#include "server/api/validate/validate_params.h"
#include "server/api/access/redact.h"
#include "server/api/notify/notify_rule.h"
#include "server/api/secrets/secret_check.h"
#include "server/api/workflows/run_view.h"
#include "core/scheduler/handover.h"
#include "lib/secrets/masked.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <xxhash.h>

#define UPDATE_TRIES_MAX 64 /* then somebody else always is first */

/* ---- the state ------------------------------------------------------------------------------- */

int schedule_rpc_find(struct api_call *call, const char *name, const struct fsm_schedule **ret,
                      Chronos__Internal__V1__ScheduleRecord **ret_rec) {
    struct api *a = call->api;
    struct fsm *f = replica_fsm(a->replica);
    char what[SCHEMA_SCHEDULE_SPEC_NAME_BYTES_MAX + 16];
    int r = fsm_schedule_find(f, slice_of(name, strlen(name)), ret);

    if (r == 0)
        r = fsm_read_schedule(f, (*ret)->seq, &a->scratch, ret_rec);
    /* The schedule may have moved to another queue since the caller's scope was checked. */
    if (r == 0 && !access_sees_schedule(access_token(call), *ret_rec))
        r = FSM_READ_NOT_FOUND;
    if (r == 0)
        return 0;
    if (r == FSM_READ_NOT_FOUND) {
        api_fail_missing(call, "name", "schedule", name);
        return 1;
    }
    (void) snprintf(what, sizeof(what), "schedule %s", name);
    schedule_rpc_fail_read(call, what, r);
    return 1;
}

int schedule_rpc_definition(struct api_call *call, const Chronos__Internal__V1__ScheduleRecord *rec,
                            Chronos__V1__ScheduleSpec **ret, struct timetable **ret_timetable,
                            struct errtext *reterr) {
    struct api *a = call->api;
    int r;

    *ret = validate_schedule_stored(rec, &a->scratch);
    if (!*ret) {
        schedule_rpc_fail_read(call, "the schedule", ERR_CORRUPT);
        return 1;
    }
    r = timetable_new(*ret, ticks_zones(a->replica), ret_timetable, reterr);
    if (r == -ENOMEM) {
        api_fail_memory(call);
        return 1;
    }
    redact_upstreams(call, *ret);
    return 0;
}

/* ---- writes ---------------------------------------------------------------------------------- */

/* @reason may name the dependents of a schedule, or the schedules of a cycle. */
static void fail_refused(struct api_call *call, const char *reason) {
    reason = redact_schedule_names(call, reason, &call->api->scratch);
    if (reason)
        api_fail(call, RPC_FAILED_PRECONDITION, "%s", reason);
    else
        api_fail_memory(call);
}

static int fail_result(struct api_call *call, const struct fsm_result *res, const char *field) {
    switch (res->code) {
    case FSM_OK:
    case FSM_EXISTING:
        return 0;
    case FSM_NOT_FOUND:
        if (res->reason) {
            schedule_rpc_fail_after(call, res->reason);
            return 1;
        }
        api_fail_missing(call, field, "schedule", NULL);
        return 1;
    case FSM_NAME_TAKEN:
        api_fail(call, RPC_ALREADY_EXISTS, "%s: a schedule with this name already exists; %s",
                 field,
                 access_is_scoped(access_token(call))
                     ? "all teams share the names of schedules, so choose another name, or update "
                       "it if it is yours"
                     : "update it or choose another name");
        return 1;
    case FSM_KEY_CONFLICT:
        api_fail(call, RPC_ALREADY_EXISTS,
                 "idempotency_key: was already used with a different request");
        return 1;
    case FSM_VERSION_MISMATCH:
        api_fail(call, RPC_ABORTED,
                 "version: the schedule is at version %" PRIu64 "; read it again and retry",
                 res->version);
        return 1;
    case FSM_REFUSED:
        fail_refused(call, res->reason ? res->reason : "the request was rejected");
        return 1;
    case FSM_TERMINAL:
    case FSM_NOT_PENDING:
    case FSM_WORKER_GONE:
    case FSM_STALE:
    case FSM_WORKER_DRAINING:
    case FSM_WORK_PAUSED:
    case FSM_QUEUE_CLOSED:
    case FSM_QUEUE_FULL:
    case FSM_UNIQUE_TAKEN:
    case FSM_PARTIAL:
        break;
    }
    api_fail(call, RPC_INTERNAL, "unexpected result %d of a schedule command", (int) res->code);
    return 1;
}

const struct fsm_result *
schedule_rpc_result(struct api_call *call, const struct replica_proposed *res, const char *field) {
    const struct fsm_result *result = api_result(call, res);

    return result && fail_result(call, result, field) == 0 ? result : NULL;
}

/* ---- create and update ----------------------------------------------------------------------- */

/* Applies the defaults of the cluster's feature level to @spec, which may be NULL or invalid. It
 * replaces the definition in @rec, unless that is NULL. Returns 0 or -ENOMEM. */
static int apply_defaults(struct api_call *call, Chronos__V1__ScheduleSpec *spec,
                          const Chronos__Internal__V1__ScheduleRecord *rec) {
    const Chronos__V1__ScheduleSpec *stored = NULL;

    if (!spec)
        return 0;
    if (fsm_feature_level(replica_fsm(call->api->replica)) < FSM_UNLIMITED_LEVEL) {
        command_defaults_revert_schedule(spec);
        return 0;
    }
    if (rec && !(stored = validate_schedule_stored(rec, &call->api->scratch)))
        return -ENOMEM;
    command_defaults_apply_schedule(spec, stored, api_is_old_client(call));
    return 0;
}

int schedule_rpc_take_spec(struct api_call *call, Chronos__V1__ScheduleSpec *spec, bool is_new,
                           const Chronos__Internal__V1__ScheduleRecord *rec, struct timetable **ret,
                           struct schedule_packed *ret_packed) {
    struct api *a = call->api;
    const struct validate_schedule o = {
        .zones = ticks_zones(a->replica),
        .now_s = replica_wall(a->replica).ms / 1000,
        .with_job = true,
        .with_name = true,
        .must_tick = is_new,
    };
    ProtobufCBinaryData rule; /* it is in the specification */
    struct errtext e = {0};
    int r = apply_defaults(call, spec, rec);

    /* The first check of an update cannot know yet whether a text is the stored one. */
    if (spec && !is_new && !rec)
        command_defaults_unmark_scripts(spec);
    if (r == 0)
        r = validate_schedule(spec, &o, &a->scratch, ret, &e);
    if (r == 0 && is_new && schedule_rpc_is_dot_name(spec->name)) {
        errtext_set(&e, "spec.name: " DOT_NAME_ERROR);
        r = VALIDATE_BAD;
    }
    if (r == 0 && notify_rule_take(call, spec->notify, "spec.notify", &rule) != 0)
        return 1;
    if (r == 0) {
        r = validate_schedule_level(spec, fsm_feature_level(replica_fsm(a->replica)), &e);
        if (r != 0 && api_await_level(call))
            return 1;
    }
    if (r == 0 && (!secret_check_schedule(call, spec) || !calendar_rpc_check_spec(call, spec) ||
                   !time_mistakes_check(call, spec) || !notify_rule_check_steps(call, spec) ||
                   !run_view_check_approvals(call, spec)))
        return 1;
    if (r == 0)
        r = validate_schedule_pack(spec, &a->scratch, ret_packed, &e);
    if (r == 0) /* an update passes the same request twice */
        command_defaults_describe(spec);
    if (r > 0)
        api_fail(call, RPC_INVALID_ARGUMENT, "%s", e.s);
    else if (r < 0)
        api_fail_memory(call);
    return r != 0;
}

int schedule_rpc_unmask(struct api_call *call, Chronos__V1__ScheduleSpec *spec,
                        const Chronos__Internal__V1__ScheduleRecord *rec) {
    Chronos__V1__ScheduleSpec *stored = NULL;
    struct errtext e;

    if (!masked_any_in_schedule(spec))
        return 0;
    if (rec) {
        stored = validate_schedule_stored(rec, &call->api->scratch);
        if (!stored) {
            api_fail_memory(call);
            return 1;
        }
    }
    if (masked_restore_schedule(spec, stored, &e) == 0)
        return 0;
    api_fail(call, RPC_INVALID_ARGUMENT, "spec.%s", e.s);
    return 1;
}

void schedule_rpc_fill_put(Chronos__Internal__V1__PutSchedule *put,
                           const Chronos__V1__ScheduleSpec *spec,
                           const struct schedule_packed *packed) {
    chronos__internal__v1__put_schedule__init(put);
    put->name = spec->name;
    put->spec = pack_binary(packed->spec);
    put->job = pack_binary(packed->job);
    put->max_attempts = spec->job->max_attempts;
    put->queue = spec->job->queue;
    put->overlap = spec->overlap;
    put->pause_on_failure = spec->pause_on_failure;
    put->max_runs = spec->max_runs;
    put->on_each = spec->job->run_on == CHRONOS__V1__RUN_ON__RUN_ON_EACH;
    put->workflow = spec->n_steps > 0;
    put->params = packed->params;
    put->params_required = validate_params_required(spec);
    put->remove_after_ms = spec->remove_after_ms;
    put->keep_runs = spec->keep_runs;
    put->keep_runs_max = spec->keep_runs_max;
    put->max_per_worker = spec->max_per_worker;
    put->keep_bytes_max = spec->keep_bytes_max;
    put->retired = cron_entry_is_retired(spec);
    put->boot_worker = (char *) (uintptr_t) validate_schedule_boot_worker(spec); /* only read */
}

static void propose_put(struct api_call *call, Chronos__Internal__V1__PutSchedule *put,
                        unsigned flags, api_proposed_fn *done) {
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(PUT_SCHEDULE, put_schedule, put);

    api_propose(call, &cmd, flags, done);
}

static void on_put(struct api_call *call, const struct replica_proposed *res) {
    const struct fsm_result *result = schedule_rpc_result(call, res, "spec.name");

    if (result)
        schedule_rpc_reply(call, result->schedule_seq, res);
}

void schedule_rpc_hash(const struct slice *parts, size_t count, uint8_t ret[SCHEDULES_HASH_BYTES]) {
    uint8_t hashes[SCHEDULES_HASH_PARTS_MAX * SCHEDULES_HASH_BYTES];
    XXH128_canonical_t hash;

    static_assert(sizeof(hash.digest) == SCHEDULES_HASH_BYTES, "XXH3-128");
    ASSERT(count <= SCHEDULES_HASH_PARTS_MAX);
    for (size_t i = 0; i < count; i++) {
        XXH128_canonicalFromHash(&hash, XXH3_128bits(parts[i].data, parts[i].len));
        memcpy(hashes + i * SCHEDULES_HASH_BYTES, hash.digest, SCHEDULES_HASH_BYTES);
    }
    XXH128_canonicalFromHash(&hash, XXH3_128bits(hashes, count * SCHEDULES_HASH_BYTES));
    memcpy(ret, hash.digest, SCHEDULES_HASH_BYTES);
}

void handle_create_schedule(struct api_call *call, void *request) {
    const Chronos__V1__CreateScheduleRequest *req = request;
    _cleanup_(timetable_unrefp) struct timetable *t = NULL;
    Chronos__Internal__V1__PutSchedule put;
    struct schedule_packed packed, stored;
    uint8_t hash[SCHEDULES_HASH_BYTES];

    if (schedule_rpc_take_spec(call, req->spec, true, NULL, &t, &packed) != 0 ||
        schedule_rpc_unmask(call, req->spec, NULL) != 0 ||
        !cron_rpc_allows(call, req->spec, NULL) || !shared_ticks_check(call, req->spec, NULL))
        return;
    stored = packed; /* the author is not part of the hash */
    if (!authors_sign_schedule(call, req->spec, NULL, &stored))
        return;
    schedule_rpc_fill_put(&put, req->spec, &stored);
    put.create = true;
    put.paused = req->paused;
    deleted_rpc_fill_put(call, &put);
    if (req->idempotency_key[0] != '\0') {
        struct slice parts[] = {packed.spec, packed.job,
                                slice_of_text(req->paused ? "paused" : "")};

        if (validate_schedule_hashed_form(&parts[0], &parts[1], &call->api->scratch) < 0) {
            api_fail_memory(call);
            return;
        }
        schedule_rpc_hash(parts, ARRAY_LEN(parts), hash);
        put.idempotency_key = req->idempotency_key;
        put.request_hash = (ProtobufCBinaryData){.data = hash, .len = sizeof(hash)};
    }
    /* Without a key a second proposal would find the name taken, by the first. */
    propose_put(call, &put, req->idempotency_key[0] != '\0' ? REPLICA_RETRY_SAFE : 0, on_put);
}

static api_handler update;

static void on_updated(struct api_call *call, const struct replica_proposed *res) {
    /* Another change or a tick came first. If an earlier try of this update may have been applied,
     * the replica reports an unknown outcome instead. */
    if (res->output->results_count == 1 && res->output->results[0].code == FSM_VERSION_MISMATCH &&
        call->tries < UPDATE_TRIES_MAX) {
        call->tries++;
        api_read(call, CHRONOS__V1__CONSISTENCY__CONSISTENCY_LINEARIZABLE, NULL, update);
        return;
    }
    on_put(call, res);
}

/* Returns true if the update may proceed, or else fails the call. A stored definition that equals
 * the request proves nothing, because another client may have sent the same one. */
static bool may_update(struct api_call *call, uint64_t version,
                       const Chronos__Internal__V1__ScheduleRecord *rec) {
    if (version == 0 || version == rec->version)
        return true;
    api_fail(call, RPC_ABORTED,
             "version: the schedule is at version %" PRIu64 ", not %" PRIu64
             "; read it again and retry",
             rec->version, version);
    return false;
}

/* The instant of an edit. When the first try was refused, the time that the state machine has from
 * the leader: this node's clock may have been the reason. */
static int64_t edit_ms(const struct api_call *call) {
    struct replica *r = call->api->replica;
    int64_t last_ms = fsm_last_now_ms(replica_fsm(r));

    return call->tries > 0 ? last_ms : MAX(replica_wall(r).ms, last_ms);
}

/* Another generation begins. @before: the timetable until now, NULL when it does not compile here
 * (then nobody can tell what its ticks were). 0; 1: the call was failed. */
static int begin_generation(struct api_call *call, const struct fsm_schedule *s, const char *name,
                            const struct timetable *before, const struct timetable *after,
                            Chronos__Internal__V1__PutSchedule *put) {
    Chronos__Internal__V1__ScheduleHandover *h = put->handover;
    struct handover x = {.watermark_s = MAX(s->watermark_s, h->at_ms / 1000)};

    /* One whose runs are used up has no tick any more. A host reports its own ticks. */
    if (before && s->runs_left > 0 && s->host == 0 &&
        handover_of(before, after, timetable_name_hash(name), s->watermark_s, h->at_ms, &x) > 0) {
        api_fail(call, RPC_FAILED_PRECONDITION,
                 "name: %s has too many overdue ticks; update it after it has caught up", name);
        return 1;
    }
    put->new_generation = true;
    h->from_s = s->watermark_s;
    h->watermark_s = x.watermark_s;
    h->first_s = x.first_s;
    h->last_s = x.last_s;
    h->count = x.count;
    return 0;
}

/* Whether what decides the ticks differs; a definition that no longer compiles here does. And more
 * runs for one that had used up its own: what it would have run meanwhile is past. */
static int compare(struct api_call *call, const struct fsm_schedule *s,
                   const Chronos__Internal__V1__ScheduleRecord *rec, const struct timetable *after,
                   Chronos__Internal__V1__PutSchedule *put) {
    _cleanup_(timetable_unrefp) struct timetable *before = NULL;
    Chronos__V1__ScheduleSpec *old;
    bool same = false, revived;

    if (schedule_rpc_definition(call, rec, &old, &before, NULL) != 0)
        return 1;
    if (before) {
        struct slice x = timetable_bytes(before), y = timetable_bytes(after);

        same = x.len == y.len && memcmp(x.data, y.data, x.len) == 0;
    }
    revived = s->runs_left == 0 && (put->max_runs == 0 || put->max_runs > rec->max_runs);
    put->handover->keep_waiting = same;
    if (same && !revived) {
        put->handover = NULL;
        return 0;
    }
    /* What followed others had no ticks that could be late. */
    return begin_generation(call, s, rec->name, old->n_after > 0 ? NULL : before, after, put);
}

bool schedule_rpc_keeps_steps(struct api_call *call, const Chronos__V1__ScheduleSpec *spec,
                              const Chronos__Internal__V1__ScheduleRecord *rec) {
    const Chronos__V1__JobSpec *job = spec->job;
    const Chronos__V1__JobSpec *first = spec->n_steps > 0 ? spec->steps[0]->job : NULL;

    if (!rec->workflow || !job || job->payload_case != CHRONOS__V1__JOB_SPEC__PAYLOAD_NOOP)
        return true;
    if (spec->n_steps == 0)
        api_fail(call, RPC_FAILED_PRECONDITION,
                 "spec.steps: %s is a workflow, and this update would replace its steps with a "
                 "noop job; use a client that supports steps, or delete the schedule first",
                 rec->name);
    else if (first && job->queue[0] != '\0' && strcmp(job->queue, rec->queue) != 0 &&
             strcmp(job->queue, first->queue) != 0)
        api_fail(call, RPC_INVALID_ARGUMENT,
                 "spec.job.queue: cannot be combined with steps; set the queue of each step");
    else
        return true;
    return false;
}

/* Gives @spec the source of @rec, unless it has its own. Returns 0, or 1 if the call has failed. */
static int keep_source(struct api_call *call, Chronos__V1__ScheduleSpec *spec,
                       const Chronos__Internal__V1__ScheduleRecord *rec) {
    const Chronos__V1__ScheduleSpec *stored = chronos__v1__schedule_spec__unpack(
        arena_pb(&call->api->scratch), rec->spec.len, rec->spec.data);

    if (!stored)
        api_fail_memory(call);
    else if (spec->source[0] == '\0')
        spec->source = stored->source;
    return !stored;
}

/* Proposes @put as a change of the schedule @s, whose record is @rec, to the timetable @t.
 * @put is a copy, because it receives the address of a local variable. */
static void propose_change(struct api_call *call, const struct fsm_schedule *s,
                           const Chronos__Internal__V1__ScheduleRecord *rec,
                           const struct timetable *t, Chronos__Internal__V1__PutSchedule put,
                           unsigned flags, api_proposed_fn *done) {
    Chronos__Internal__V1__ScheduleHandover handover =
        CHRONOS__INTERNAL__V1__SCHEDULE_HANDOVER__INIT;

    handover.at_ms = edit_ms(call);
    put.version = rec->version;
    put.handover = &handover;
    if (compare(call, s, rec, t, &put) == 0)
        propose_put(call, &put, flags, done);
}

void schedule_rpc_put(struct api_call *call, Chronos__V1__ScheduleSpec *spec,
                      const struct fsm_schedule *s,
                      const Chronos__Internal__V1__ScheduleRecord *rec, api_proposed_fn *done) {
    _cleanup_(timetable_unrefp) struct timetable *t = NULL;
    Chronos__Internal__V1__PutSchedule put;
    struct schedule_packed packed;

    if (schedule_rpc_take_spec(call, spec, /* is_new= */ !rec, rec, &t, &packed) != 0)
        return;
    schedule_rpc_fill_put(&put, spec, &packed);
    put.create = !rec;
    if (rec && strcmp(rec->name, spec->name) != 0)
        put.old_name = rec->name;
    if (rec)
        propose_change(call, s, rec, t, put, 0, done);
    else
        propose_put(call, &put, 0, done);
}

static void update(struct api_call *call, void *request) {
    const Chronos__V1__UpdateScheduleRequest *req = request;
    _cleanup_(timetable_unrefp) struct timetable *t = NULL;
    Chronos__Internal__V1__ScheduleRecord *rec;
    Chronos__Internal__V1__PutSchedule put;
    const struct fsm_schedule *s;
    struct schedule_packed packed;

    if (schedule_rpc_find(call, req->spec->name, &s, &rec) != 0 ||
        !schedule_rpc_keeps_steps(call, req->spec, rec) ||
        schedule_rpc_unmask(call, req->spec, rec) != 0 || keep_source(call, req->spec, rec) != 0 ||
        schedule_rpc_take_spec(call, req->spec, false, rec, &t, &packed) != 0 ||
        !cron_rpc_allows(call, req->spec, rec) || !may_update(call, req->version, rec) ||
        !shared_ticks_check(call, req->spec, rec) ||
        !authors_sign_schedule(call, req->spec, rec, &packed))
        return;
    schedule_rpc_fill_put(&put, req->spec, &packed);
    propose_change(call, s, rec, t, put, REPLICA_RETRY_SAFE, on_updated);
}

void handle_update_schedule(struct api_call *call, void *request) {
    const Chronos__V1__UpdateScheduleRequest *req = request;
    _cleanup_(timetable_unrefp) struct timetable *t = NULL;
    struct schedule_packed packed;

    /* Checked before anything is waited for, so that what is wrong is said without a leader. */
    if (schedule_rpc_take_spec(call, req->spec, false, NULL, &t, &packed) == 0)
        api_read(call, CHRONOS__V1__CONSISTENCY__CONSISTENCY_LINEARIZABLE, request, update);
}

/* ---- rename ---------------------------------------------------------------------------------- */

static api_handler rename_stored;

static void on_renamed(struct api_call *call, const struct replica_proposed *res) {
    const int code = res->output->results_count == 1 ? (int) res->output->results[0].code : FSM_OK;
    const struct fsm_result *result;

    if (code == FSM_VERSION_MISMATCH && call->tries < UPDATE_TRIES_MAX) {
        call->tries++;
        api_read(call, CHRONOS__V1__CONSISTENCY__CONSISTENCY_LINEARIZABLE, NULL, rename_stored);
        return;
    }
    result = schedule_rpc_result(call, res, code == FSM_NAME_TAKEN ? "new_name" : "name");
    if (result)
        schedule_rpc_reply(call, result->schedule_seq, res);
}

/* A rename is an update, because H in an expression selects other ticks for another name. */
static void rename_stored(struct api_call *call, void *request) {
    const Chronos__V1__RenameScheduleRequest *req = request;
    _cleanup_(timetable_unrefp) struct timetable *t = NULL;
    Chronos__Internal__V1__ScheduleRecord *rec;
    Chronos__Internal__V1__PutSchedule put;
    struct arena *scratch = &call->api->scratch;
    struct schedule_packed packed;
    Chronos__V1__ScheduleSpec *spec;
    const struct fsm_schedule *s;
    struct errtext e = {0};
    int r;

    if (schedule_rpc_find(call, req->name, &s, &rec) != 0)
        return;
    if (!may_update(call, req->version, rec))
        return;
    spec = validate_schedule_stored(rec, scratch);
    if (!spec) {
        schedule_rpc_fail_read(call, "the schedule", ERR_CORRUPT);
        return;
    }
    spec->name = req->new_name;
    r = timetable_new(spec, ticks_zones(call->api->replica), &t, &e);
    if (r == 0)
        r = validate_schedule_pack(spec, scratch, &packed, &e);
    if (r != 0) {
        if (r == -ENOMEM)
            api_fail_memory(call);
        else
            api_fail(call, RPC_FAILED_PRECONDITION, "name: cannot be renamed: %s", e.s);
        return;
    }
    if (!authors_sign_schedule(call, spec, rec, &packed))
        return;
    schedule_rpc_fill_put(&put, spec, &packed);
    put.old_name = req->name;
    propose_change(call, s, rec, t, put, 0, on_renamed);
}

void handle_rename_schedule(struct api_call *call, void *request) {
    const Chronos__V1__RenameScheduleRequest *req = request;

    if (schedule_rpc_is_dot_name(req->new_name))
        api_fail(call, RPC_INVALID_ARGUMENT, "new_name: " DOT_NAME_ERROR);
    else
        api_read(call, CHRONOS__V1__CONSISTENCY__CONSISTENCY_LINEARIZABLE, request, rename_stored);
}
