/* Raises the alarms of workers. Every node knows which workers are lost, but only the leader knows
 * the problems that a worker reports in its heartbeats. Thread: the loop. */
#include "base/words.h"
#include "core/controllers/controllers.h"
#include "core/controllers/workers/deliveries.h"
#include "core/controllers/workers/leases.h"
#include "core/fsm/access/hosts.h"
#include "core/fsm/record.h"

#include <stdio.h>
#include <string.h>

/* A worker that has been lost for longer than this, in addition to notify.alarm_delay, causes no
 * notification. It was lost before there was a notifier. */
#define LOST_NEWS_MS (24 * 3600 * 1000LL)
#define REJECTED ", was rejected; it receives no jobs or pauses, but still runs any crontab entries"
#define RECORD_ARENA_BYTES (8 * 1024 * 1024)

/* Returns true if @w has an attempt that is never declared lost, because its time limit is unset.
 */
static bool holds_unlimited_job(struct replica *r, const struct fsm_worker *w) {
    for (const struct fsm_job *j = w->first_job; j; j = j->worker_next) {
        _cleanup_(arena_done) struct arena arena = {.max_bytes = RECORD_ARENA_BYTES};
        struct record_job rec;

        if (j->lost_not_before_ms < 0 &&
            fsm_read_job_flat(replica_fsm(r), j->seq, &arena, &rec) == 0 &&
            fsm_job_is_unlimited(&rec))
            return true;
    }
    return false;
}

/* Returns true if the problems of @w are expected or old, and therefore cause no notification. */
static bool is_quiet(struct replica *r, const struct fsm_worker *w, int64_t now_ms) {
    const int64_t delay_ms = (int64_t) (replica_settings(r)->alarm_delay_ns / NS_PER_MS);

    /* Application workers come and go with each deployment, and tasks that no worker takes have
     * their own alarm. An ephemeral worker may disappear at any time. An operator drains a
     * worker in order to stop it. */
    return (w->apart && !holds_unlimited_job(r, w)) || w->tasks ||
           (w->lost && (w->ephemeral || (w->draining && w->running == 0) ||
                        now_ms - w->silent_since_ms > LOST_NEWS_MS + delay_ms));
}

static void emit(const struct alarm_sink *out, struct alarm *x, bool quiet) {
    if (quiet && x->state == ALARM_RAISED)
        x->state = ALARM_QUIET;
    alarm_emit(out, x);
}

/* Emits the problems that a connected worker reports about its host. */
static void host_alarms(const struct lease *l, bool quiet, bool is_overdue,
                        const struct alarm_sink *out) {
    const char *overdue = is_overdue ? "the host has not reported due entries; run \"chronos cron "
                                       "status\" there, and check its clock"
                                     : NULL;
    const struct {
        enum alarm_kind kind;
        const char *cause;
    } problems[] = {{ALARM_FORWARD_OUTPUT, l->forward_problem},
                    {ALARM_SENDMAIL, l->mail_problem},
                    {ALARM_CRONTAB, l->crontab_problem ? l->crontab_problem : overdue}};
    struct alarm x;

    for (size_t i = 0; i < ARRAY_LEN(problems); i++) {
        if (!problems[i].cause)
            continue;
        alarm_set(&x, problems[i].kind, l->worker_id, "%s", problems[i].cause);
        emit(out, &x, quiet);
    }
}

/* Emits the alarm for a worker that is a clone or has one. @l may be NULL. */
static void clone_alarm(struct replica *r, const struct fsm_worker *w, const struct lease *l,
                        bool quiet, const struct alarm_sink *out) {
    /* Without a later heartbeat, the other process may be the worker itself after a crash. */
    const bool has_rival = l && lease_has_copy(r, l) && l->last_beat.ns > l->copy_first.ns;
    char host[65], original[65];
    struct alarm x;

    if (!words_value(w->abilities, "host:", host, sizeof(host)))
        (void) snprintf(host, sizeof(host), "unknown");
    if (words_value(w->abilities, "clone_of:", original, sizeof(original)))
        alarm_set(&x, ALARM_WORKER_COPY, w->id,
                  "host %s is a clone of host %s, and uses its identity%s%s%s", host, original,
                  has_rival ? "; another worker with this id, on host " : "",
                  has_rival ? l->copy : "", has_rival ? REJECTED : "");
    else if (has_rival)
        alarm_set(&x, ALARM_WORKER_COPY, w->id,
                  "one of two hosts is a clone: this worker is connected from host %s, and another "
                  "worker with this id, on host %s" REJECTED,
                  host, l->copy);
    else
        return;
    emit(out, &x, quiet);
}

static void worker_alarms(struct replica *r, const struct fsm_worker *w, int64_t now_ms,
                          const struct u64map *overdue, const struct alarm_sink *out) {
    const struct lease *l = replica_is_leader(r) ? lease_find(r, w->id) : NULL;
    const char *trouble = leases_trouble(r, w);
    const bool quiet = is_quiet(r, w, now_ms);
    Chronos__V1__WorkerStatus st = CHRONOS__V1__WORKER_STATUS__INIT;
    struct alarm x;

    st.id = (char *) (uintptr_t) w->id;
    st.state = (char *) (uintptr_t) leases_state(r, w);
    st.trouble = (char *) (uintptr_t) (trouble ? trouble : "");
    st.running = w->running;
    st.n_tasks = w->tasks != NULL;
    st.silent_since_ms = w->silent_since_ms;
    st.stopped = w->stopped;
    if (l && !w->lost && deliveries_are_stalled(r, l)) {
        alarm_set(&x, ALARM_WORKER_STALLED, w->id,
                  "it sends heartbeats, but its assignments or reports repeatedly fail to arrive");
        alarm_emit(out, &x);
    } else if (alarm_of_worker(&st, now_ms, &x)) {
        if (w->lost && fsm_worker_is_revoked(replica_fsm(r), w))
            (void) snprintf(strchr(x.cause, '\0'), sizeof(x.cause) - strlen(x.cause),
                            "; its certificate is revoked");
        emit(out, &x, quiet);
    }
    if (w->lost) {
        alarm_emit_unknown(out, ALARM_WORKER, w->id);
        alarm_emit_unknown(out, ALARM_CRONTAB, w->id);
        alarm_emit_unknown(out, ALARM_WORKER_CERTIFICATE, w->id);
        alarm_emit_unknown(out, ALARM_FORWARD_OUTPUT, w->id);
        return;
    }
    clone_alarm(r, w, l, quiet, out);
    if (l && l->certificate_problem) {
        alarm_set(&x, ALARM_WORKER_CERTIFICATE, w->id, "%s", l->certificate_problem);
        emit(out, &x, quiet);
    } else if (!l || !l->beaten) { /* the expiry may keep it from reaching a new leader */
        alarm_emit_unknown(out, ALARM_WORKER_CERTIFICATE, w->id);
    }
    if (l)
        host_alarms(l, quiet, u64map_get(overdue, fsm_host_hash(slice_of_text(w->id))), out);
}

static void alarms(struct replica *r, const struct alarm_sink *out) {
    struct u64map overdue = {0}; /* the hosts that have a schedule which is not reported */
    const uint8_t unreported = CHRONOS__V1__HEALTH_REASON__HEALTH_REASON_NOT_REPORTED;
    const struct fsm_schedule *s;
    int64_t now_ms;

    if (out->local_only)
        return;
    /* A full disk prevents the reports of all hosts, and has its own alarm. */
    for (size_t pos = 0; fsm_schedules_with_health(replica_fsm(r), unreported) > 0 &&
                         !replica_leader_is_low(r) &&
                         (s = fsm_schedule_next_unwell(replica_fsm(r), &pos));)
        if (s->host != 0 && s->health == unreported)
            (void) !u64map_put(&overdue, s->host, r); /* the next call tries again */
    now_ms = replica_wall(r).ms;
    for (const struct fsm_worker *w = fsm_worker_first(replica_fsm(r)); w; w = w->next)
        worker_alarms(r, w, now_ms, &overdue, out);
    u64map_done(&overdue);
}

const struct controller worker_alarms_controller = {.alarms = alarms};
