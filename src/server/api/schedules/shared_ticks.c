/* See shared_ticks.h. */
#include "server/api/schedules/shared_ticks.h"

#include "lib/codec/pack.h"
#include "lib/cron/civil.h"
#include "server/api/access/access.h"

#include <errno.h>
#include <string.h>

/* The search has a limited number of steps. If it covers less than this time, it proves nothing.
 * The ticks are then so frequent that the dependent's health soon reports the mistake. */
#define CERTAIN_S (32LL * CIVIL_SECONDS_PER_DAY)

/* The direct and indirect upstream schedules of one schedule. */
struct upstreams {
    char names[FSM_SCHEDULE_GROUP_MAX][FSM_SCHEDULE_NAME_BYTES_MAX + 1];
    size_t count;
    struct timetable *timetables[FSM_SCHEDULE_GROUP_MAX]; /* of those with future ticks */
    size_t timetables_count;
};

static void upstreams_done(struct upstreams *u) {
    for (size_t i = 0; i < u->timetables_count; i++)
        (void) timetable_unref(u->timetables[i]);
}

/* Returns the fields of @spec that name its ticks. The others only remove ticks, or move a few. A
 * tick that a change of the clock has moved is no evidence of common times. */
static Chronos__V1__ScheduleSpec times_of(const Chronos__V1__ScheduleSpec *spec) {
    Chronos__V1__ScheduleSpec times = CHRONOS__V1__SCHEDULE_SPEC__INIT;

    times.name = spec->name;
    times.cron = spec->cron;
    times.n_cron = spec->n_cron;
    times.after = spec->after;
    times.n_after = spec->n_after;
    times.time_zone = spec->time_zone;
    times.day_match = spec->day_match;
    times.dst = CHRONOS__V1__DST_POLICY__DST_POLICY_LITERAL;
    return times;
}

struct slice shared_ticks_pack(const Chronos__V1__ScheduleSpec *spec, struct arena *arena) {
    const Chronos__V1__ScheduleSpec times = times_of(spec);

    return pack_slice(&times.base, arena);
}

bool shared_ticks_are_new(const Chronos__V1__ScheduleSpec *spec,
                          const Chronos__V1__ScheduleSpec *stored) {
    size_t kept = 0;

    for (size_t i = 0; stored && i < spec->n_after; i++)
        for (size_t k = 0; k < stored->n_after; k++)
            kept += strcmp(spec->after[i], stored->after[k]) == 0;
    return spec->n_after > 1 && kept < spec->n_after;
}

/* Adds the @names that @u lacks. Other checks reject long names and large groups. */
static void add_names(struct upstreams *u, char *const *names, size_t count) {
    for (size_t i = 0; i < count && u->count < ARRAY_LEN(u->names); i++) {
        size_t k = 0;

        while (k < u->count && strcmp(u->names[k], names[i]) != 0)
            k++;
        if (k == u->count && strlen(names[i]) < sizeof(u->names[0]))
            (void) stpcpy(u->names[u->count++], names[i]);
    }
}

/* Reads the encoded definition of the schedule @name into @arena. Leaves *ret unchanged if the
 * caller sees no such schedule. Returns 0 or a negative error. */
static int read_stored(struct api_call *call, const char *name, struct arena *arena,
                       struct slice *ret) {
    struct fsm *f = replica_fsm(call->api->replica);
    Chronos__Internal__V1__ScheduleRecord *rec;
    const struct fsm_schedule *s;
    int r = fsm_schedule_find(f, slice_of_text(name), &s);

    if (r == 0)
        r = fsm_read_schedule(f, s->seq, arena, &rec);
    if (r == 0 && access_sees_schedule(access_token(call), rec))
        *ret = slice_of(rec->spec.data, rec->spec.len);
    return MIN(r, 0);
}

/* Adds the upstream schedules or the timetable of the definition @packed. Times that this node
 * cannot compute restrict nothing. Returns 0 or -ENOMEM. */
static int add_definition(struct api *a, struct slice packed, struct arena *arena,
                          struct upstreams *u) {
    const Chronos__V1__ScheduleSpec *spec =
        chronos__v1__schedule_spec__unpack(arena_pb(arena), packed.len, packed.data);
    _cleanup_(timetable_unrefp) struct timetable *t = NULL;
    Chronos__V1__ScheduleSpec times;
    uint32_t steps = 0;
    int r;

    if (!spec)
        return -ENOMEM;
    add_names(u, spec->after, spec->n_after);
    times = times_of(spec);
    r = timetable_new(&times, ticks_zones(a->replica), &t, NULL);
    if (r == 0 && timetable_next(t, replica_wall(a->replica).ms / 1000, &steps).at_s != CRON_NEVER)
        u->timetables[u->timetables_count++] = timetable_ref(t);
    return r == -ENOMEM ? r : 0;
}

/* Returns false if the timetables of @u have no common tick after @now_s. */
static bool may_share_tick(const struct upstreams *u, int64_t now_s) {
    int64_t at_s = now_s + 1; /* no earlier tick is common */
    uint32_t steps = 0;

    for (size_t i = 0, agreed = 0; agreed < u->timetables_count; i++) {
        const struct timetable_instant x =
            timetable_next(u->timetables[i % u->timetables_count], at_s - 1, &steps);

        if (x.at_s == CRON_NEVER)
            return false;
        if (steps > SCHEDULES_NEXT_STEPS_MAX)
            return at_s < now_s + CERTAIN_S;
        ASSERT(x.is_tick); /* there are no exclusions */
        agreed = x.at_s == at_s ? agreed + 1 : 1;
        at_s = x.at_s;
    }
    return true;
}

int shared_ticks_find_mistake(struct api_call *call, char *const *after, size_t count,
                              shared_ticks_planned_fn *planned, void *arg, struct errtext *ret) {
    _cleanup_(upstreams_done) struct upstreams u = {0};

    add_names(&u, after, count);
    for (size_t i = 0; i < u.count; i++) {
        _cleanup_(arena_done) struct arena own = {.max_bytes = SCHEDULES_JOB_ARENA_BYTES};
        struct slice packed = planned ? planned(arg, u.names[i]) : (struct slice){0};
        int r = packed.len > 0 ? 0 : read_stored(call, u.names[i], &own, &packed);

        if (r == 0 && packed.len > 0)
            r = add_definition(call->api, packed, &own, &u);
        if (r < 0)
            return r;
    }
    if (may_share_tick(&u, replica_wall(call->api->replica).ms / 1000))
        return 0;
    return errtext_fail(ret, 1,
                        "after: the upstream schedules have no tick in common, so this schedule "
                        "would never run; give them the same times, or make one run after the "
                        "other");
}

bool shared_ticks_check(struct api_call *call, const Chronos__V1__ScheduleSpec *spec,
                        const Chronos__Internal__V1__ScheduleRecord *rec) {
    const Chronos__V1__ScheduleSpec *stored = NULL;
    struct errtext why;
    int r = 0;

    if (rec && spec->n_after > 1 && !(stored = validate_schedule_stored(rec, &call->api->scratch)))
        r = -ENOMEM;
    else if (shared_ticks_are_new(spec, stored))
        r = shared_ticks_find_mistake(call, spec->after, spec->n_after, NULL, NULL, &why);
    if (r < 0)
        schedule_rpc_fail_read(call, "an upstream schedule", r);
    else if (r > 0 && !api_look_again(call))
        api_fail(call, RPC_INVALID_ARGUMENT, "spec.%s", why.s);
    return r == 0;
}
