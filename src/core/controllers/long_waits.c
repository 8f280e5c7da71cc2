/* Raises the alarms for waits that no time limit ends (ADR-0145): long_job for a command without a
 * limit, and long_drain for a drain without a timeout.
 *
 * The leader looks at the running jobs twice a minute. The heartbeats of their workers wake it, so
 * it needs no deadline. The start of a drain is not stored, so a new leader counts its time again
 * unless the alarm was notified. Thread: the loop. */
#include "core/controllers/controllers.h"
#include "core/controllers/notify/alarms.h"
#include "core/fsm/record.h"
#include "lib/cron/civil.h"
#include "lib/job/job_id.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define LOOK_EACH_MS 30000
#define LONG_JOB_MS (24 * 3600 * 1000LL)
#define LONG_DRAIN_MS (15 * 60 * 1000LL)
#define QUEUES_MAX 32  /* that have the alarm long_job at a time */
#define DRAINS_MAX 64  /* that are timed at a time */
#define READS_MAX 2000 /* of job records in one look */
#define NAMED_JOBS_MAX 5
#define RECORD_ARENA_BYTES (8 * 1024 * 1024)

/* The oldest long job of a queue. */
struct long_job {
    uint64_t queue_hash, seq, fencing_token;
    int64_t started_ms;
    uint32_t others;
};

/* A worker whose drain has no timeout, and that still has jobs. */
struct open_drain {
    uint64_t worker_hash;
    struct mono raise_at;
};

struct long_waits {
    struct mono look_at;
    struct long_job jobs[QUEUES_MAX];
    struct open_drain drains[DRAINS_MAX];
    size_t jobs_count, drains_count;
};

static struct long_waits *long_waits_of(const struct replica *r) {
    return controller_state(r, &long_waits_controller);
}

/* ---- jobs ------------------------------------------------------------------------------------ */

static void note_job(struct long_waits *x, const struct fsm_job *j, int64_t started_ms) {
    const uint64_t queue_hash = j->lane->queue->commands.hash;
    struct long_job *at = x->jobs;

    while (at < x->jobs + x->jobs_count && at->queue_hash != queue_hash)
        at++;
    if (at == x->jobs + QUEUES_MAX)
        return;
    if (at == x->jobs + x->jobs_count)
        x->jobs[x->jobs_count++] = (struct long_job){queue_hash, .started_ms = INT64_MAX};
    else
        at->others++;
    if (started_ms < at->started_ms)
        *at = (struct long_job){queue_hash, j->seq, j->fencing_token, started_ms, at->others};
}

/* Returns false if the attempt of @j is too young for the alarm. */
static bool look_at_job(struct replica *r, const struct fsm_job *j) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = RECORD_ARENA_BYTES};
    struct record_job rec;

    if (fsm_read_job_flat(replica_fsm(r), j->seq, &arena, &rec) != 0)
        return true; /* the next look tries again */
    if (replica_wall(r).ms - rec.started_at_ms < LONG_JOB_MS)
        return false;
    if (fsm_job_is_unlimited(&rec))
        note_job(long_waits_of(r), j, rec.started_at_ms);
    return true;
}

/* Fencing tokens rise with time, so one young attempt excludes all with a higher token, and few
 * records are read. */
static void look_at_jobs(struct replica *r) {
    uint64_t young_token = UINT64_MAX;
    size_t reads = 0;

    long_waits_of(r)->jobs_count = 0;
    for (const struct fsm_worker *w = fsm_worker_first(replica_fsm(r)); w; w = w->next)
        for (const struct fsm_job *j = w->tasks ? NULL : w->first_job; j; j = j->worker_next)
            if (!j->by_host && j->fencing_token < young_token && reads++ < READS_MAX &&
                !look_at_job(r, j))
                young_token = j->fencing_token;
}

static void job_alarm(struct replica *r, const struct long_job *x, const struct alarm_sink *out) {
    const struct fsm_job *j = fsm_job_find(replica_fsm(r), x->seq);
    char id[JOB_ID_BYTES_MAX], since[CIVIL_TEXT_BYTES], more[64] = "";
    struct alarm alarm;

    if (!j || !j->worker || j->fencing_token != x->fencing_token)
        return;
    job_id_format(j->seq, id);
    if (x->others > 0)
        (void) snprintf(more, sizeof(more), "; %" PRIu32 " more for over 24 hours", x->others);
    alarm_set(&alarm, ALARM_LONG_JOB, j->lane->queue->name,
              "job %s has no time limit, and has been running on worker %s since %s%s", id,
              j->worker->id, civil_print_utc(x->started_ms / 1000, since), more);
    alarm_set_queue(&alarm, j->lane->queue->name, slice_of_text(""));
    alarm_emit(out, &alarm);
}

/* ---- drains ---------------------------------------------------------------------------------- */

static bool is_awaited(const struct fsm_worker *w) {
    return w->draining && w->drain_until_ms == FSM_DRAIN_FOREVER && w->running > 0 && !w->lost;
}

static const struct open_drain *find_drain(const struct long_waits *x, const struct fsm_worker *w) {
    for (size_t i = 0; i < x->drains_count; i++)
        if (x->drains[i].worker_hash == w->id_hash)
            return &x->drains[i];
    return NULL;
}

static void describe_drain(const struct fsm_worker *w, struct alarm *ret) {
    char ids[NAMED_JOBS_MAX * (JOB_ID_BYTES_MAX + 2)] = "", id[JOB_ID_BYTES_MAX];
    const struct fsm_job *j = w->first_job;

    for (size_t i = 0; j && i < NAMED_JOBS_MAX; i++, j = j->worker_next) {
        job_id_format(j->seq, id);
        (void) snprintf(ids + strlen(ids), sizeof(ids) - strlen(ids), "%s%s", i ? ", " : "", id);
    }
    alarm_set(ret, ALARM_LONG_DRAIN, w->id,
              "its drain has waited for over 15 minutes for %" PRIu32 " job%s: %s%s", w->running,
              w->running == 1 ? "" : "s", ids, j ? ", ..." : "");
}

static void look_at_drains(struct replica *r) {
    struct long_waits *x = long_waits_of(r);
    struct open_drain found[DRAINS_MAX] = {0};
    size_t count = 0;

    for (const struct fsm_worker *w = fsm_worker_first(replica_fsm(r)); w && count < DRAINS_MAX;
         w = w->next) {
        const struct open_drain *known = is_awaited(w) ? find_drain(x, w) : NULL;
        struct alarm alarm;

        if (known) {
            found[count++] = *known;
        } else if (is_awaited(w)) {
            describe_drain(w, &alarm);
            found[count++] = (struct open_drain){
                w->id_hash, mono_add_ms(replica_iteration_at(r),
                                        alarms_has_notified(r, &alarm) ? 0 : LONG_DRAIN_MS)};
        }
    }
    memcpy(x->drains, found, count * sizeof(*found));
    x->drains_count = count;
}

/* ---- the controller -------------------------------------------------------------------------- */

static void iterate(struct replica *r) {
    struct long_waits *x = long_waits_of(r);

    if (!replica_leads(r) || !mono_reached(replica_iteration_at(r), x->look_at))
        return;
    x->look_at = mono_add_ms(replica_iteration_at(r), LOOK_EACH_MS);
    look_at_jobs(r);
    look_at_drains(r);
}

/* Looks again at once if a drain has changed, or if a job that an alarm names has moved on. */
static void applied(struct replica *r, const struct fsm_output *out) {
    struct long_waits *x = long_waits_of(r);

    if (out->kind == CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_DRAIN)
        x->look_at = (struct mono){0};
    for (size_t i = 0; i < x->jobs_count; i++)
        for (size_t k = 0; k < out->events_count; k++)
            if (out->events[k].job_seq == x->jobs[i].seq)
                x->look_at = (struct mono){0};
}

static void led(struct replica *r) {
    memset(long_waits_of(r), 0, sizeof(struct long_waits));
}

static void alarms(struct replica *r, const struct alarm_sink *out) {
    const struct long_waits *x = long_waits_of(r);

    if (out->local_only)
        return;
    for (size_t i = 0; i < x->jobs_count; i++)
        job_alarm(r, &x->jobs[i], out);
    for (const struct fsm_worker *w = fsm_worker_first(replica_fsm(r)); w && x->drains_count > 0;
         w = w->next) {
        const struct open_drain *d = is_awaited(w) ? find_drain(x, w) : NULL;
        struct alarm alarm;

        if (!d || !mono_reached(replica_iteration_at(r), d->raise_at))
            continue;
        describe_drain(w, &alarm);
        alarm_emit(out, &alarm);
    }
}

const struct controller long_waits_controller = {.state_bytes = sizeof(struct long_waits),
                                                 .iterate = iterate,
                                                 .applied = applied,
                                                 .led = led,
                                                 .alarms = alarms};
