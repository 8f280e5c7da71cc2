#include "server/api/validate/validate_schedule.h"

#include "core/fsm/fsm.h"
#include "lib/domain/masked.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

/* How far the smallest interval is looked for: so many ticks, or so many searches. A pair of ticks
 * that comes closer only later (a yearly exception) is not found; then the second one just starts
 * out of order. */
#define INTERVAL_TICKS_MAX 1000
#define INTERVAL_STEPS_MAX 16384U

STATIC_ASSERT(sizeof(Chronos__V1__ScheduleSpec__LabelsEntry) ==
                  sizeof(Chronos__V1__JobSpec__LabelsEntry),
              "both maps are checked and merged by one function");
STATIC_ASSERT(offsetof(Chronos__V1__ScheduleSpec__LabelsEntry, value) ==
                  offsetof(Chronos__V1__JobSpec__LabelsEntry, value),
              "both maps are checked and merged by one function");

typedef Chronos__V1__JobSpec__LabelsEntry label;

static int bad(struct errtext *reterr, const char *field, const char *what) {
    errtext_set(reterr, "spec.%s: %s", field, what);
    return VALIDATE_BAD;
}

static int check_combinations(const Chronos__V1__ScheduleSpec *s, struct errtext *reterr) {
    if (s->end_ms != 0 && s->end_ms <= s->start_ms)
        return bad(reterr, "end_ms", "must be after start_ms");
    if (s->keep_runs_max > 0 && s->keep_runs > s->keep_runs_max)
        return bad(reterr, "keep_runs", "must be at most keep_runs_max");
    if (s->finish_within_ms > 0 && s->finish_within_ms <= s->start_within_ms)
        return bad(reterr, "finish_within_ms",
                   "must be greater than start_within_ms, because both are measured from the tick");
    if (s->longer_than_ms < 0 && s->longer_than_ms >= -1000)
        return bad(
            reterr, "longer_than_ms",
            "must be below -1,000 if it is a multiple of the usual duration, in thousandths");
    return 0;
}

/* ---- expressions ----------------------------------------------------------------------------- */

static int check_zone(const Chronos__V1__ScheduleSpec *s, const struct validate_schedule *o,
                      struct errtext *reterr) {
    const struct tz *tz;
    struct errtext why = {0};
    int r;

    if (!tz_name_ok(s->time_zone) || strlen(s->time_zone) >= TZ_NAME_BYTES_MAX)
        return bad(reterr, "time_zone",
                   "must be the name of a time zone such as Europe/Berlin, or empty for UTC");
    r = zones_find(o->zones, s->time_zone, &tz, &why);
    if (r == -ENOMEM)
        return r;
    return r < 0 ? bad(reterr, "time_zone", why.s) : 0;
}

static bool runs_at_boot(const Chronos__V1__ScheduleSpec *s) {
    return s->n_cron > 0 && cron_is_reboot(s->cron[0]);
}

const char *validate_schedule_boot_worker(const Chronos__V1__ScheduleSpec *s) {
    return runs_at_boot(s) ? s->job->host : "";
}

/* These fields apply to computed ticks, and a boot is not one. */
static int check_boot(const Chronos__V1__ScheduleSpec *s, struct errtext *reterr) {
    const char *field = s->n_exclude > 0   ? "exclude"
                        : s->start_ms > 0  ? "start_ms"
                        : s->end_ms > 0    ? "end_ms"
                        : s->spread_ms > 0 ? "spread_ms"
                        : s->jitter_ms > 0 ? "jitter_ms"
                                           : NULL;

    if (s->job && s->job->host[0] == '\0')
        return bad(reterr, "job.host", "is required with @reboot; name the worker with --host");
    return field ? bad(reterr, field, "cannot be combined with @reboot") : 0;
}

/* A dependent schedule takes its ticks from its upstream schedules. */
static int check_after(const Chronos__V1__ScheduleSpec *s, struct errtext *reterr) {
    const char *field = s->n_cron > 0      ? "cron"
                        : s->n_exclude > 0 ? "exclude"
                        : s->missed != 0   ? "missed"
                        : s->spread_ms > 0 ? "spread_ms"
                        : s->jitter_ms > 0 ? "jitter_ms"
                                           : NULL;

    return field ? bad(reterr, field, "cannot be combined with after") : 0;
}

static int check_expressions(const Chronos__V1__ScheduleSpec *s, struct errtext *reterr) {
    if (s->n_after > 0)
        return check_after(s, reterr);
    if (s->when != 0)
        return bad(reterr, "when", "requires after, the list of upstream schedules");
    if (s->n_cron == 0)
        return bad(reterr, "cron", "is missing; use @manual for a schedule without ticks");
    for (size_t i = 0; i < s->n_cron && s->n_cron > 1; i++) {
        if (cron_is_timeless(s->cron[i])) {
            errtext_set(reterr, "spec.cron[%zu]: %.20s cannot be combined with other expressions",
                        i, s->cron[i]);
            return VALIDATE_BAD;
        }
    }
    for (size_t i = 0; i < s->n_exclude; i++) {
        if (cron_is_timeless(s->exclude[i])) {
            errtext_set(reterr, "spec.exclude[%zu]: %.20s cannot be used as an exclusion", i,
                        s->exclude[i]);
            return VALIDATE_BAD;
        }
    }
    return runs_at_boot(s) ? check_boot(s, reterr) : 0;
}

/* The smallest interval among the next ticks, CRON_NEVER with fewer than two of them. *ret_none:
 * there is no tick at all, for sure. */
static int64_t smallest_interval(const struct timetable *t, int64_t now_s, bool *ret_none) {
    int64_t at = now_s, before = CRON_NEVER, smallest = CRON_NEVER;
    uint32_t steps = 0;

    *ret_none = false;
    for (size_t ticks = 0; ticks < INTERVAL_TICKS_MAX && steps < INTERVAL_STEPS_MAX;) {
        struct timetable_instant i = timetable_next(t, at, &steps);

        if (i.at_s == CRON_NEVER) {
            *ret_none = before == CRON_NEVER;
            break;
        }
        at = i.at_s;
        if (!i.is_tick)
            continue;
        if (before != CRON_NEVER)
            smallest = MIN(smallest, at - before);
        before = at;
        ticks++;
    }
    return smallest;
}

static int check_ticks(const Chronos__V1__ScheduleSpec *s, const struct validate_schedule *o,
                       const struct timetable *t, struct errtext *reterr) {
    int64_t smallest;
    bool none;

    if (s->n_after > 0 || (!o->must_tick && s->spread_ms == 0 && s->jitter_ms == 0))
        return 0;
    smallest = smallest_interval(t, o->now_s, &none);
    if (o->must_tick && none && !cron_is_timeless(s->cron[0])) {
        if (s->end_ms != 0 && s->end_ms / 1000 <= o->now_s)
            return bad(reterr, "end_ms", "is in the past, so the schedule would never fire");
        return bad(reterr, "cron",
                   "the schedule would never fire: all matching times are in the past, excluded, "
                   "or outside start_ms and end_ms");
    }
    if (smallest != CRON_NEVER && s->spread_ms + s->jitter_ms >= smallest * 1000) {
        errtext_set(reterr,
                    "spec.%s: the sum of spread_ms and jitter_ms must be less than the smallest "
                    "interval between ticks, which is %" PRId64 " ms",
                    s->jitter_ms > 0 ? "jitter_ms" : "spread_ms", smallest * 1000);
        return VALIDATE_BAD;
    }
    return 0;
}

static int check_timetable(Chronos__V1__ScheduleSpec *s, const struct validate_schedule *o,
                           struct timetable **ret, struct errtext *reterr) {
    _cleanup_(timetable_unrefp) struct timetable *t = NULL;
    struct errtext why = {0};
    int r = check_expressions(s, reterr);

    if (r != 0)
        return r;
    r = timetable_new(s, o->zones, &t, &why);
    if (r == -ENOMEM)
        return r;
    if (r < 0) {
        errtext_set(reterr, "spec.%.500s", why.s);
        return VALIDATE_BAD;
    }
    r = check_ticks(s, o, t, reterr);
    if (r == 0)
        *ret = TAKE_PTR(t);
    return r;
}

static bool is_newer(const char *text) {
    struct cron c;

    return cron_parse(text, "", /* and_days= */ false, &c, NULL) == 0 && c.newer;
}

int validate_schedule_level(const Chronos__V1__ScheduleSpec *s, uint32_t level,
                            struct errtext *reterr) {
    struct errtext path;

    if (s->job && field_rules_find_newer_in_job(s->job, level, &path)) {
        errtext_set(reterr, "spec.job.%.200s: is " VALIDATE_TOO_NEW, path.s);
        return VALIDATE_BAD;
    }
    if (field_rules_find_newer(&rules_schedule_spec, &s->base, level, &path))
        return bad(reterr, path.s, "is " VALIDATE_TOO_NEW);
    if (level < FSM_CRON_LEVEL && runs_at_boot(s))
        return bad(reterr, "cron[0]", "@reboot is " VALIDATE_TOO_NEW);
    for (size_t i = 0; level < 2 && i < s->n_cron + s->n_exclude; i++) {
        bool exclude = i >= s->n_cron;
        size_t at = exclude ? i - s->n_cron : i;

        if (!is_newer(exclude ? s->exclude[at] : s->cron[at]))
            continue;
        errtext_set(reterr,
                    "spec.%s[%zu]: L, W, # and full day or month names are " VALIDATE_TOO_NEW,
                    exclude ? "exclude" : "cron", at);
        return VALIDATE_BAD;
    }
    return 0;
}

/* ---- labels and the job ---------------------------------------------------------------------- */

static int label_find(label *const *labels, size_t count, const char *key) {
    for (size_t i = 0; i < count; i++) {
        if (strcmp(labels[i]->key, key) == 0)
            return (int) i;
    }
    return -1;
}

static label **labels_of(const Chronos__V1__ScheduleSpec *s) {
    return (label **) (void *) s->labels;
}

/* Drop what the schedule says as well. */
static void strip_labels(const Chronos__V1__ScheduleSpec *s) {
    Chronos__V1__JobSpec *job = s->job;
    size_t kept = 0;

    for (size_t i = 0; i < job->n_labels; i++) {
        int at = label_find(labels_of(s), s->n_labels, job->labels[i]->key);

        if (at < 0 || strcmp(labels_of(s)[at]->value, job->labels[i]->value) != 0)
            job->labels[kept++] = job->labels[i];
    }
    job->n_labels = kept;
}

/* The job's labels, completed by the schedule's, sorted. 0, VALIDATE_BAD, -ENOMEM. */
static int merge_labels(const Chronos__V1__ScheduleSpec *s, struct arena *arena,
                        Chronos__V1__JobSpec *job, struct errtext *reterr) {
    label **all = arena_alloc(arena, (s->n_labels + job->n_labels + 1) * sizeof(*all));
    size_t count = 0;

    if (!all)
        return -ENOMEM;
    for (size_t i = 0; i < job->n_labels; i++)
        all[count++] = job->labels[i];
    for (size_t i = 0; i < s->n_labels; i++) {
        if (label_find(job->labels, job->n_labels, labels_of(s)[i]->key) < 0)
            all[count++] = labels_of(s)[i];
    }
    if (count > SCHEMA_JOB_SPEC_LABELS_ITEMS_MAX) {
        errtext_set(
            reterr,
            "spec.job.labels: must have at most %d entries, including the schedule's labels",
            SCHEMA_JOB_SPEC_LABELS_ITEMS_MAX);
        return VALIDATE_BAD;
    }
    job->labels = all;
    job->n_labels = count;
    return field_rules_sort_maps(&rules_job_spec, &job->base, arena);
}

static int check_job(Chronos__V1__ScheduleSpec *s, struct arena *arena, struct errtext *reterr) {
    struct errtext why = {0};
    const char *field;
    size_t bytes;
    int r;

    if (!s->job)
        return bad(reterr, "job", "is missing");
    field = field_rules_find_submit_only(s->job);
    if (field) {
        errtext_set(reterr, "spec.job.%s: cannot be set in the job of a schedule", field);
        return VALIDATE_BAD;
    }
    r = validate_job(s->job, arena, &bytes, &why);
    if (r == VALIDATE_BAD) /* "spec.shell: ..." or "spec: ..." of the job */
        errtext_set(reterr, "spec.job%.500s", why.s + strlen("spec"));
    if (r == 0)
        strip_labels(s);
    return r;
}

int validate_schedule(Chronos__V1__ScheduleSpec *spec, const struct validate_schedule *o,
                      struct arena *arena, struct timetable **ret, struct errtext *reterr) {
    _cleanup_(timetable_unrefp) struct timetable *t = NULL;
    int r;

    ASSERT(o->zones);
    ASSERT(ret);
    if (!spec) {
        errtext_set(reterr, "spec: is missing");
        return VALIDATE_BAD;
    }
    if (o->with_name && spec->name[0] == '\0')
        return bad(reterr, "name", "is missing");
    for (size_t i = 0; i < spec->n_after; i++) {
        if (strcmp(spec->after[i], MASKED_VALUE) == 0)
            return bad(reterr, "after",
                       MASKED_VALUE
                       " stands for a schedule outside the scope of the token that "
                       "read this definition; use a token that covers both schedules");
    }
    r = field_rules_check(&rules_schedule_spec, &spec->base, "spec.", reterr);
    if (r == 0)
        r = check_combinations(spec, reterr);
    if (r == 0)
        r = check_zone(spec, o, reterr);
    if (r == 0)
        r = check_timetable(spec, o, &t, reterr);
    if (r == 0)
        r = field_rules_sort_maps(&rules_schedule_spec, &spec->base, arena);
    if (r == 0 && o->with_job)
        r = check_job(spec, arena, reterr);
    if (r == 0)
        *ret = TAKE_PTR(t);
    return r;
}

/* ---- one form, packed ------------------------------------------------------------------------ */

static int pack(const ProtobufCMessage *m, struct arena *arena, struct slice *ret) {
    size_t len = protobuf_c_message_get_packed_size(m);
    uint8_t *data = arena_alloc(arena, len + 1);

    if (!data)
        return -ENOMEM;
    *ret = slice_of(data, protobuf_c_message_pack(m, data));
    return 0;
}

int validate_schedule_pack(Chronos__V1__ScheduleSpec *spec, struct arena *arena,
                           struct schedule_packed *ret, struct errtext *reterr) {
    Chronos__V1__ScheduleSpec bare = *spec;
    Chronos__V1__JobSpec job = *spec->job;
    int r;

    bare.job = NULL;
    r = merge_labels(spec, arena, &job, reterr);
    if (r == 0)
        r = pack(&bare.base, arena, &ret->spec);
    if (r == 0)
        r = pack(&job.base, arena, &ret->job);
    if (r != 0)
        return r;
    if (ret->spec.len + ret->job.len > SCHEMA_SCHEDULE_SPEC_BYTES_MAX) {
        errtext_set(reterr, "spec: must be at most %d bytes when encoded, but is %zu",
                    SCHEMA_SCHEDULE_SPEC_BYTES_MAX, ret->spec.len + ret->job.len);
        return VALIDATE_BAD;
    }
    return 0;
}

Chronos__V1__ScheduleSpec *validate_schedule_unpack(struct slice spec, struct slice job,
                                                    struct arena *arena) {
    Chronos__V1__ScheduleSpec *s =
        chronos__v1__schedule_spec__unpack(arena_pb(arena), spec.len, spec.data);

    if (!s)
        return NULL;
    s->job = chronos__v1__job_spec__unpack(arena_pb(arena), job.len, job.data);
    if (!s->job)
        return NULL;
    strip_labels(s);
    return s;
}
