/* See shared_ticks.h. */
#include "server/api/schedules/shared_ticks.h"

#include "lib/codec/pack.h"
#include "lib/cron/civil.h"
#include "server/api/access/access.h"

#include <errno.h>
#include <string.h>

/* These two bound the time that the search for a shared tick takes on the loop. */
#define ANCESTORS_MAX 32
#define SEARCH_STEPS_MAX 20000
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

/* Searches for a tick of all @count @timetables after @after_s. Returns 0 if it finds one.
 * Otherwise returns the time up to which there is none, or CRON_NEVER. */
static int64_t no_shared_tick_until(struct timetable *const *timetables, size_t count,
                                    int64_t after_s) {
    int64_t candidate_s = after_s + 1;
    uint32_t steps = 0;
    size_t agreeing = 0;

    for (size_t i = 0; agreeing < count; i = (i + 1) % count) {
        struct timetable_instant next = timetable_next(timetables[i], candidate_s - 1, &steps);

        if (next.at_s == CRON_NEVER || ++steps >= SEARCH_STEPS_MAX)
            return next.at_s == CRON_NEVER ? CRON_NEVER : candidate_s;
        agreeing = !next.is_tick ? 0 : next.at_s == candidate_s ? agreeing + 1 : 1;
        candidate_s = next.at_s + !next.is_tick;
    }
    return 0;
}

int shared_ticks_find_mistake(struct api_call *call, char *const *after, size_t count,
                              shared_ticks_planned_fn *planned, void *arg, struct errtext *ret) {
    _cleanup_(upstreams_done) struct upstreams u = {0};
    const int64_t now_s = replica_wall(call->api->replica).ms / 1000;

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
    if (no_shared_tick_until(u.timetables, u.timetables_count, now_s) < now_s + CERTAIN_S)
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

/* ---- the warning for a stored schedule, which considers exclusions and calendars too --------- */

struct ancestors {
    uint64_t seqs[ANCESTORS_MAX];
    size_t count;
    struct timetable *roots[ANCESTORS_MAX]; /* owned; of the ancestors that have expressions */
    size_t roots_count;
    bool incomplete;
};

static void add_upstreams(struct ancestors *x, const Chronos__Internal__V1__ScheduleRecord *rec) {
    for (size_t i = 0; i < rec->n_follows; i++) {
        size_t k = 0;

        while (k < x->count && x->seqs[k] != rec->follows[i])
            k++;
        if (k == ANCESTORS_MAX)
            x->incomplete = true;
        else if (k == x->count)
            x->seqs[x->count++] = rec->follows[i];
    }
}

static int visit(struct api *a, uint64_t seq, struct arena *arena, struct ancestors *x) {
    Chronos__Internal__V1__ScheduleRecord *rec;
    Chronos__V1__ScheduleSpec *spec;
    int r = fsm_read_schedule(replica_fsm(a->replica), seq, arena, &rec);

    if (r != 0)
        return r;
    add_upstreams(x, rec);
    if (rec->n_follows > 0)
        return 0;
    spec = chronos__v1__schedule_spec__unpack(arena_pb(arena), rec->spec.len, rec->spec.data);
    r = spec ? timetable_new(spec, ticks_zones(a->replica), &x->roots[x->roots_count], NULL)
             : -ENOMEM;
    x->roots_count += r == 0;
    return r;
}

char *shared_ticks_warning(struct api *a, const Chronos__Internal__V1__ScheduleRecord *rec,
                           struct arena *arena) {
    struct ancestors x = {0};
    char until[CIVIL_TEXT_BYTES];
    int64_t until_s = 0;
    struct arena own;

    add_upstreams(&x, rec);
    arena_init(&own, SCHEDULES_JOB_ARENA_BYTES);
    for (size_t i = 0; i < x.count && !x.incomplete; i++) {
        arena_clear(&own);
        if (visit(a, x.seqs[i], &own, &x) != 0)
            x.incomplete = true;
    }
    arena_done(&own);
    if (!x.incomplete && x.roots_count > 1)
        until_s = no_shared_tick_until(x.roots, x.roots_count, replica_wall(a->replica).ms / 1000);
    for (size_t i = 0; i < x.roots_count; i++)
        (void) timetable_unref(x.roots[i]);
    if (until_s == 0)
        return NULL;
    return arena_printf(arena,
                        "its upstream schedules have no tick in common%s%s, so it may never run; "
                        "give them the same times, or make one of them depend on the other",
                        until_s == CRON_NEVER ? "" : " up to at least ",
                        until_s == CRON_NEVER ? "" : civil_print(until_s, "Z", until));
}
