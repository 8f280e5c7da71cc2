#include "server/api/schedules/schedule_rpc.h"
#include "lib/job/command_defaults.h"
#include "server/api/schedules/tick_history.h"

#include "server/api/access/access.h"
#include "server/api/schedules/change_warnings.h"
#include "server/api/schedules/shared_ticks.h"
#include "server/api/access/redact.h"
#include "server/api/validate/unused_options.h"
#include "lib/job/job_id.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

/* Searches for one schedule's next run. Past them, exclusions hide it: next_tick_ms is then an
 * instant before which there is none. */
#define ON_TIME_MS 2000

/* ---- what comes next ------------------------------------------------------------------------- */

/* Ticks from here on may still start: not those that had their outcome, and not those that were due
 * and whose moment has passed. */
static int64_t first_second(const struct fsm_schedule *s, const Chronos__V1__ScheduleSpec *spec,
                            int64_t now_ms) {
    int64_t late_ms = now_ms - spec->spread_ms - spec->jitter_ms - ON_TIME_MS;

    return MAX(s->watermark_s, late_ms / 1000 - 1);
}

static bool runs_at(const struct fsm *f, const struct fsm_schedule *s, int64_t tick_s) {
    return !fsm_schedule_paused(f, s, tick_s * 1000);
}

int64_t schedule_rpc_pause_end_ms(const struct fsm *f, const struct fsm_schedule *s,
                                  int64_t at_ms) {
    struct fsm_schedules_pause all;
    struct fsm_work_pause work;
    int64_t end = 0;

    fsm_schedules_pause(f, &all);
    fsm_work_pause(f, &work);
    if (work.paused)
        return 0;
    if (s->paused && (s->paused_until_ms == 0 || s->paused_until_ms > at_ms)) {
        if (s->paused_until_ms == 0)
            return 0;
        end = s->paused_until_ms;
    }
    if (all.paused && (all.until_ms == 0 || all.until_ms > at_ms))
        end = all.until_ms == 0 ? 0 : MAX(end, all.until_ms);
    return end;
}

void schedule_rpc_next(struct api *a, const struct fsm_schedule *s,
                       const Chronos__Internal__V1__ScheduleRecord *rec,
                       const Chronos__V1__ScheduleSpec *spec, const struct timetable *t,
                       struct schedule_rpc_next *ret) {
    const struct fsm *f = replica_fsm(a->replica);
    uint64_t hash = timetable_name_hash(rec->name);
    int64_t now_ms = replica_wall(a->replica).ms;
    int64_t at = first_second(s, spec, now_ms);
    bool by_hand =
        spec->n_cron == 0 ||
        (cron_is_timeless(spec->cron[0]) &&
         !(cron_is_reboot(spec->cron[0]) && spec->end_ms != 0 && spec->end_ms <= now_ms));
    struct calendar_walk walk = {
        .timetable = t, .calendars = fsm_calendars(f), .postponed_s = rec->postponed_s};
    uint32_t steps = 0;

    *ret = (struct schedule_rpc_next){.tick_s = CRON_NEVER, .run_tick_s = CRON_NEVER};
    if (s->runs_left == 0) {
        ret->finished = s->buffered == 0;
        return;
    }
    if (t)
        calendar_walk_advance(&walk, s->watermark_s, at);
    while (t && steps < SCHEDULES_NEXT_STEPS_MAX) {
        const int64_t owed_s = walk.postponed_s;
        const struct calendar_tick x = calendar_walk_next_run(&walk, at, &steps);
        const struct timetable_instant i = x.instant;
        int64_t start_ms, end_ms;

        if (i.at_s == CRON_NEVER) {
            const struct zone *zone = timetable_zone(t);

            ret->finished = ret->tick_s == CRON_NEVER && !by_hand && (!zone || zone->tz);
            break;
        }
        at = i.at_s;
        start_ms = at * 1000 + timetable_delay_ms(t, hash, at);
        if (walk.postponed_s != 0 && !runs_at(f, s, walk.postponed_s))
            walk.postponed_s = owed_s; /* a paused schedule postpones nothing */
        if (!i.is_tick || start_ms + ON_TIME_MS < now_ms)
            continue;
        if (ret->tick_s == CRON_NEVER)
            ret->tick_s = at;
        if (runs_at(f, s, at)) {
            ret->run_tick_s = at;
            ret->run_ms = start_ms;
            ret->note = i.note;
            ret->is_moved = x.moved_from_s != 0;
            return;
        }
        end_ms = schedule_rpc_pause_end_ms(f, s, at * 1000);
        if (end_ms == 0)
            return; /* until somebody resumes it */
        at = MAX(at, end_ms / 1000 - 1);
    }
    if (steps >= SCHEDULES_NEXT_STEPS_MAX && ret->tick_s == CRON_NEVER)
        ret->tick_s = at;
    if (ret->finished) {
        const struct overdue_rule rule = overdue_rule_of(a->replica);

        ret->awaits_last = overdue_of(&rule, s).since_ms != 0;
        ret->finished = !ret->awaits_last;
    }
}

int schedule_rpc_pause_of(struct api *a, const struct fsm_schedule *s,
                          const Chronos__Internal__V1__ScheduleRecord *rec, struct arena *arena,
                          struct schedule_rpc_pause *ret) {
    const struct fsm *f = replica_fsm(a->replica);
    int64_t now_ms = replica_wall(a->replica).ms;
    struct fsm_schedules_pause all;
    struct fsm_work_pause work;

    *ret = (struct schedule_rpc_pause){.paused = fsm_schedule_paused(f, s, now_ms)};
    fsm_schedules_pause(f, &all);
    fsm_work_pause(f, &work);
    if (!ret->paused) {
        ret->reason = arena_strdup(arena, "");
    } else if (work.paused) { /* it holds whatever the others say */
        ret->scope = CHRONOS__V1__PAUSE_SCOPE__PAUSE_SCOPE_ALL_WORK;
        ret->reason =
            arena_printf(arena, "all work is paused%s%s", work.reason[0] ? ": " : "", work.reason);
    } else if (s->paused && (s->paused_until_ms == 0 || s->paused_until_ms > now_ms)) {
        ret->until_ms = schedule_rpc_pause_end_ms(f, s, now_ms);
        ret->scope = CHRONOS__V1__PAUSE_SCOPE__PAUSE_SCOPE_SCHEDULE;
        ret->reason = arena_strdup(arena, rec->pause_reason);
    } else {
        ret->until_ms = schedule_rpc_pause_end_ms(f, s, now_ms);
        ret->scope = CHRONOS__V1__PAUSE_SCOPE__PAUSE_SCOPE_ALL_SCHEDULES;
        ret->reason = arena_printf(arena, "all schedules are paused%s%s", all.reason[0] ? ": " : "",
                                   all.reason);
    }
    return ret->reason ? 0 : -ENOMEM;
}

/* ---- messages -------------------------------------------------------------------------------- */

char *schedule_rpc_job_id(uint64_t seq, struct arena *arena) {
    char *id = arena_alloc(arena, JOB_ID_BYTES_MAX);

    if (id && seq > 0)
        job_id_format(seq, id);
    else if (id)
        id[0] = '\0';
    return id;
}

Chronos__V1__TickOutcome *schedule_rpc_outcome(struct api_call *call,
                                               const Chronos__Internal__V1__TickRecord *rec,
                                               uint64_t ordinal, struct arena *arena) {
    Chronos__V1__TickOutcome *o = arena_alloc(arena, sizeof(*o));

    if (!o)
        return NULL;
    chronos__v1__tick_outcome__init(o);
    o->tick_ms = rec->tick_s * 1000;
    o->last_tick_ms = MAX(rec->last_tick_s, rec->tick_s) * 1000;
    o->count = MAX(rec->count, 1UL);
    o->fired = rec->fired;
    o->waiting = rec->waiting;
    o->reason = rec->reason;
    o->job_id = schedule_rpc_job_id(rec->job_seq, arena);
    if (rec->workflow && rec->fired && !rec->waiting)
        o->run_id = o->job_id;
    o->decided_at_ms = rec->decided_at_ms;
    o->generation = rec->generation;
    o->ordinal = ordinal;
    o->after = rec->after;
    o->drained = rec->drained;
    o->awaited_approval = rec->awaited_approval;
    o->started_by = rec->started_by;
    o->dropped_by_pause = tick_was_dropped_by_pause(rec);
    if (!o->job_id || schedule_rpc_deadlines(rec->promises, arena, &o->promises) < 0 ||
        schedule_rpc_skipped_workers(replica_fsm(call->api->replica), rec, arena, o) < 0)
        return NULL;
    redact_tick(call, o);
    return o;
}

static int view_runs(const Chronos__Internal__V1__ScheduleRecord *rec, struct arena *arena,
                     Chronos__V1__Schedule *out) {
    out->open_job_ids = arena_alloc(arena, (rec->n_open_runs + 1) * sizeof(*out->open_job_ids));
    if (!out->open_job_ids)
        return -ENOMEM;
    for (size_t i = 0; i < rec->n_open_runs; i++) {
        out->open_job_ids[i] = schedule_rpc_job_id(rec->open_runs[i], arena);
        if (!out->open_job_ids[i])
            return -ENOMEM;
    }
    out->n_open_job_ids = rec->n_open_runs;
    return 0;
}

static int view_last_tick(struct api_call *call, const Chronos__Internal__V1__ScheduleRecord *rec,
                          struct arena *arena, Chronos__V1__Schedule *out) {
    Chronos__Internal__V1__TickRecord *tick;
    int r;

    if (rec->next_ordinal <= rec->first_ordinal)
        return 0;
    r = fsm_read_tick(replica_fsm(call->api->replica), rec->seq, rec->next_ordinal - 1, arena,
                      &tick);
    if (r != 0)
        return r < 0 ? r : 0;
    out->last_tick = schedule_rpc_outcome(call, tick, rec->next_ordinal - 1, arena);
    return out->last_tick ? 0 : -ENOMEM;
}

bool schedule_rpc_has_own_pause(struct api *a, const struct fsm_schedule *s) {
    return s->paused &&
           (s->paused_until_ms == 0 || s->paused_until_ms > replica_wall(a->replica).ms);
}

static int view_own_pause(struct api *a, const struct fsm_schedule *s, struct arena *arena,
                          Chronos__V1__Schedule *out) {
    Chronos__V1__OwnPause own = CHRONOS__V1__OWN_PAUSE__INIT;

    own.paused = schedule_rpc_has_own_pause(a, s);
    own.until_ms = own.paused ? s->paused_until_ms : 0;
    out->own_pause = arena_memdup(arena, &own, sizeof(own));
    return out->own_pause ? 0 : -ENOMEM;
}

static int view_state(struct api *a, const struct fsm_schedule *s,
                      const Chronos__Internal__V1__ScheduleRecord *rec, struct arena *arena,
                      Chronos__V1__Schedule *out) {
    struct schedule_rpc_pause pause;
    int r = schedule_rpc_pause_of(a, s, rec, arena, &pause);

    if (r < 0)
        return r;
    out->version = rec->version;
    out->revision = fsm_revision(replica_fsm(a->replica), rec->earlier_revisions);
    out->generation = rec->generation;
    out->created_at_ms = rec->created_at_ms;
    out->updated_at_ms = rec->updated_at_ms;
    out->created_by = rec->created_by;
    out->updated_by = rec->updated_by;
    out->paused = pause.paused;
    out->paused_until_ms = pause.until_ms;
    out->pause_reason = pause.reason;
    out->pause_scope = pause.scope;
    out->watermark_ms = s->watermark_s * 1000;
    out->buffered = s->buffered;
    for (size_t i = 0; i < rec->n_buffered; i++)
        out->requested_ticks += rec->buffered[i]->requested != 0;
    out->postponed_tick_ms = rec->postponed_s * 1000;
    out->fired = rec->fired;
    out->skipped = rec->skipped;
    out->remaining_runs = s->runs_left == UINT64_MAX ? 0 : s->runs_left;
    out->alarm = rec->alarm;
    out->updated_index = rec->updated_index;
    return pause.scope == CHRONOS__V1__PAUSE_SCOPE__PAUSE_SCOPE_ALL_WORK
               ? view_own_pause(a, s, arena, out)
               : 0;
}

static int view_next(struct api *a, const struct fsm_schedule *s,
                     const Chronos__Internal__V1__ScheduleRecord *rec, Chronos__V1__Schedule *out) {
    _cleanup_(timetable_unrefp) struct timetable *t = NULL;
    struct schedule_rpc_next next;
    int r = timetable_new(out->spec, ticks_zones(a->replica), &t, NULL);

    if (r == -ENOMEM)
        return r;
    /* Otherwise the alarm says what is wrong with it on this machine. */
    schedule_rpc_next(a, s, rec, out->spec, t, &next);
    out->next_tick_ms = next.tick_s == CRON_NEVER ? 0 : next.tick_s * 1000;
    out->next_run_ms = next.run_ms;
    out->finished = next.finished;
    return 0;
}

int schedule_rpc_hidden_dependents(struct api_call *call, uint64_t seq, protobuf_c_boolean *ret) {
    const struct fsm_token *t = access_token(call);
    struct fsm *f = replica_fsm(call->api->replica);
    const uint64_t *seqs = NULL;
    const size_t count = access_is_scoped(t) ? fsm_schedule_dependents(f, seq, &seqs) : 0;
    int r = 0;

    *ret = false;
    for (size_t i = 0; r == 0 && i < count && !*ret; i++) {
        Chronos__Internal__V1__ScheduleRecord *rec;
        struct arena own = {.max_bytes = SCHEDULES_JOB_ARENA_BYTES};

        r = fsm_read_schedule(f, seqs[i], &own, &rec);
        *ret = r == 0 && !access_sees_schedule(t, rec);
        arena_done(&own);
    }
    return r > 0 ? ERR_CORRUPT : r;
}

static int view_owner(struct arena *arena, Chronos__V1__Schedule *out) {
    const Chronos__V1__ScheduleSpec *spec = out->spec;
    Chronos__V1__ScheduleOwner owner = schedule_owner_derive(spec);

    owner.labels = arena_alloc(arena, (spec->n_labels + 1) * sizeof(*owner.labels));
    if (!owner.labels)
        return -ENOMEM;
    for (size_t i = 0; i < spec->n_labels; i++)
        if (schedule_owner_is_mark(spec->labels[i]->key))
            owner.labels[owner.n_labels++] = spec->labels[i]->key;
    out->owner = arena_memdup(arena, &owner, sizeof(owner));
    return out->owner ? 0 : -ENOMEM;
}

int schedule_rpc_view(struct api_call *call, const struct fsm_schedule *s,
                      const Chronos__Internal__V1__ScheduleRecord *rec, struct arena *arena,
                      Chronos__V1__Schedule **ret) {
    Chronos__V1__Schedule *out = arena_alloc(arena, sizeof(*out));
    struct api *a = call->api;
    int r;

    ASSERT(s && rec);
    if (!out)
        return -ENOMEM;
    chronos__v1__schedule__init(out);
    out->spec = validate_schedule_stored(rec, arena);
    command_defaults_describe(out->spec);
    if (!out->spec)
        return ERR_CORRUPT;
    if (api_is_old_client(call))
        command_defaults_unmark_tasks(out->spec);
    r = view_state(a, s, rec, arena, out);
    if (r == 0)
        r = view_owner(arena, out);
    if (r == 0)
        r = view_runs(rec, arena, out);
    if (r == 0)
        r = schedule_rpc_view_runs(call, rec, arena, out);
    if (r == 0)
        r = schedule_rpc_view_health(call, s, rec, arena, out);
    if (r == 0)
        r = view_next(a, s, rec, out);
    if (r == 0)
        r = view_last_tick(call, rec, arena, out);
    if (r == 0)
        r = schedule_rpc_hidden_dependents(call, s->seq, &out->has_hidden_dependents);
    if (r == 0)
        r = cron_rpc_view(a, s, rec, arena, out);
    if (r != 0)
        return r;
    /* A host needs to see an entry's own pause even while all work is paused. */
    if (call->lists_own && schedule_rpc_has_own_pause(a, s)) {
        out->pause_scope = CHRONOS__V1__PAUSE_SCOPE__PAUSE_SCOPE_SCHEDULE;
        out->pause_reason = rec->pause_reason;
    }
    *ret = out;
    return redact_definition(call, out->spec, arena);
}

void schedule_rpc_fail_read(struct api_call *call, const char *what, int r) {
    ASSERT(r != 0);
    if (r == FSM_READ_NOT_FOUND)
        api_fail(call, RPC_NOT_FOUND, "name: %s no longer exists", what);
    else
        api_fail_read(call, what, r);
}

void schedule_rpc_reply(struct api_call *call, uint64_t seq, const struct replica_proposed *res) {
    Chronos__V1__ScheduleResponse resp = CHRONOS__V1__SCHEDULE_RESPONSE__INIT;
    struct api *a = call->api;
    struct fsm *f = replica_fsm(a->replica);
    const struct fsm_schedule *s = fsm_schedule_by_seq(f, seq);
    Chronos__Internal__V1__ScheduleRecord *rec;
    int r = s ? 0 : FSM_READ_NOT_FOUND;
    char *warning, *warnings[4 + CHANGE_WARNINGS_MAX];

    arena_clear(&a->scratch);
    if (r == 0)
        r = fsm_read_schedule(f, seq, &a->scratch, &rec);
    /* A repeated request with an idempotency key may find the schedule in another queue. */
    if (r == 0 && !access_sees_schedule(access_token(call), rec))
        r = FSM_READ_NOT_FOUND;
    if (r == 0)
        r = schedule_rpc_view(call, s, rec, &a->scratch, &resp.schedule);
    if (r != 0) {
        schedule_rpc_fail_read(call, "the schedule", r);
        return;
    }
    warning = shared_ticks_warning(a, rec, &a->scratch);
    if (!warning)
        warning = change_warnings_calendars(a, rec, resp.schedule->spec);
    if (!warning)
        warning = schedule_rpc_placement_warning(call, resp.schedule->spec);
    resp.warnings = warnings;
    if (warning)
        warnings[resp.n_warnings++] = warning;
    warning = schedule_rpc_notify_warning(call, resp.schedule->spec);
    if (warning)
        warnings[resp.n_warnings++] = warning;
    warning = cron_rpc_warning(resp.schedule, &a->scratch);
    if (warning)
        warnings[resp.n_warnings++] = warning;
    warning = (char *) (uintptr_t) unused_option_of_schedule(resp.schedule->spec); /* only read */
    if (warning)
        warnings[resp.n_warnings++] = warning;
    resp.n_warnings +=
        change_warnings_of_put(call, res, rec, resp.schedule, warnings + resp.n_warnings);
    resp.restored = res && res->output->results_count == 1 && res->output->results[0].restored;
    resp.index = res ? res->index : call->index;
    api_answer(call, &resp.base);
}
