/* Metrics of schedules, workers and members. See metrics.h. */
#include "server/api/metrics/metrics.h"

#include "server/api/api_impl.h"
#include "core/controllers/backups.h"
#include "core/controllers/overdue.h"
#include "core/controllers/tick_metrics.h"
#include "core/controllers/workers/leases.h"
#include "core/node/controller.h"
#include "core/node/node_metrics.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* The maximum number of unhealthy schedules named on a page. Each costs a read of the state. */
#define TROUBLES_MAX 200
#define WORKER_ALARMS_MAX 200

/* ---- event counters, on all nodes ------------------------------------------------------------ */

/* Writes a series for every tick reason, even if its count is 0. A new leader immediately counts
 * the ticks that were missed during the election, and Prometheus sees them as an increase only if
 * it has scraped the 0 before. */
static void put_outcomes(const uint64_t *counts, bool fired, struct metrics_text *t) {
    const ProtobufCEnumDescriptor *d = &chronos__v1__tick_reason__descriptor;
    char word[METRICS_WORD_BYTES];

    for (unsigned i = 0; i < d->n_values; i++) {
        int reason = d->values[i].value;

        /* TICK_REASON_WINDOW and all higher values are reasons for skipping a tick. */
        if (reason > 0 && (reason < CHRONOS__V1__TICK_REASON__TICK_REASON_WINDOW) == fired)
            metrics_value(t,
                          METRICS_LABELS("outcome", fired ? "fired" : "skipped", "reason",
                                         metrics_word(d, reason, word)),
                          counts[reason]);
    }
}

static void put_ticks(const struct api *a, struct metrics_text *t) {
    const struct tick_metrics *f = tick_metrics_of(a->replica);

    metrics_begin(t, "chronos_ticks_total");
    put_outcomes(f->fired, true, t);
    put_outcomes(f->not_run, false, t);
    metrics_begin(t, "chronos_tick_lateness_seconds");
    metrics_buckets(t, NULL, &f->late, &buckets_late);
}

/* ---- gauges, on the leader only -------------------------------------------------------------- */

static void put_schedules(const struct api *a, struct metrics_text *t) {
    const struct fsm *f = replica_fsm(a->replica);
    uint64_t paused = fsm_schedules_paused(f);
    struct fsm_schedules_pause all;
    struct fsm_work_pause work;

    fsm_schedules_pause(f, &all);
    fsm_work_pause(f, &work);
    metrics_begin(t, "chronos_schedules");
    metrics_value(t, METRICS_LABELS("state", "active"), fsm_schedules_count(f) - paused);
    metrics_value(t, METRICS_LABELS("state", "paused"), paused);
    metrics_begin(t, "chronos_paused");
    metrics_value(t, METRICS_LABELS("what", "schedules"),
                  all.paused && (all.until_ms == 0 || replica_wall(a->replica).ms < all.until_ms));
    metrics_value(t, METRICS_LABELS("what", "work"), work.paused);
}

/* Writes the unhealthy schedules with their names as labels, so that an alert can name them. */
static void put_troubles(const struct api *a, const struct metrics_schedules *all,
                         struct metrics_text *t) {
    struct fsm *f = replica_fsm(a->replica);
    struct fsm_trouble *found = calloc(TROUBLES_MAX, sizeof(*found));
    const struct overdue_rule rule = overdue_rule_of(a->replica);
    _cleanup_(u64map_done) struct u64map set = {0};
    const struct u64map_slot *slot;
    uint64_t unwell = fsm_schedules_unwell(f)->count;
    size_t n = 0, pos = 0;

    if (!found || (overdue_is_possible(&rule) && overdue_set_fill(&rule, &set) < 0)) {
        free(found);
        t->error = -ENOMEM;
        return;
    }
    while (n < TROUBLES_MAX && fsm_schedule_next_trouble(f, &pos, &found[n]) == 0)
        n++;
    for (pos = 0; (slot = u64map_next(&set, &pos));) {
        const struct fsm_schedule *s = slot->value;
        const int64_t since_ms = overdue_of(&rule, s).since_ms;

        unwell += since_ms != 0 && s->health == 0;
        if (since_ms != 0 && !s->broken && n < TROUBLES_MAX &&
            fsm_schedule_trouble(f, s, &found[n]) == 0) {
            found[n].seq = s->late ? 0 : s->seq; /* a late schedule is already listed */
            found[n].late = false;
            found[n++].broken_since_ms = since_ms;
        }
    }
    metrics_begin(t, "chronos_schedules_unwell");
    metrics_value(t, NULL, unwell);
    metrics_begin(t, "chronos_schedule_broken_since_timestamp_seconds");
    for (size_t i = 0; i < n; i++)
        if (found[i].broken_since_ms > 0)
            metrics_ms(t, METRICS_LABELS("schedule", found[i].name), found[i].broken_since_ms);
    metrics_begin(t, "chronos_schedule_late");
    for (size_t i = 0; i < n; i++)
        if (found[i].late)
            metrics_value(t, METRICS_LABELS("schedule", found[i].name), 1);
    metrics_begin(t, "chronos_schedules_info");
    for (const struct metrics_schedule *x = all->items; x < all->items + all->count; x++)
        metrics_value(t, METRICS_LABELS("schedule", x->name, "queue", x->queue), 1);
    for (size_t i = 0; i < n; i++)
        if (found[i].seq > all->last_seq)
            metrics_value(t, METRICS_LABELS("schedule", found[i].name, "queue", found[i].queue), 1);
    free(found);
}

/* Writes the metric @name for the HTTP slots if @http is true, and otherwise for the others. */
static void put_slots(const struct api *a, struct metrics_text *t, const char *name, bool http) {
    uint64_t busy = 0, free_slots = 0;

    for (const struct fsm_worker *w = fsm_worker_first(replica_fsm(a->replica)); w; w = w->next) {
        busy += fsm_worker_slots_used(w, http);
        if (!fsm_worker_is_full(w, http) && strcmp(leases_state(a->replica, w), "live") == 0)
            free_slots += fsm_worker_slots(w, http) - fsm_worker_slots_used(w, http);
    }
    metrics_begin(t, name);
    metrics_value(t, METRICS_LABELS("state", "busy"), busy);
    metrics_value(t, METRICS_LABELS("state", "free"), free_slots);
}

/* Writes the numbers of workers and slots by state. Scanning all workers is acceptable, because
 * there are at most FSM_WORKERS_MAX, and usually only a few. */
static void put_workers(const struct api *a, struct metrics_text *t) {
    static const char *const states[] = {"live",    "draining",    "held_off",
                                         "awaited", "unreachable", "lost"};
    uint64_t counts[ARRAY_LEN(states)] = {0}, waiting = 0, lost = 0;

    for (const struct fsm_worker *w = fsm_worker_first(replica_fsm(a->replica)); w; w = w->next) {
        const char *state = leases_state(a->replica, w);
        size_t i = 0;

        while (i + 1 < ARRAY_LEN(states) && strcmp(states[i], state) != 0)
            i++;
        counts[i]++;
        leases_add_unforwarded(a->replica, w, &waiting, &lost);
    }
    metrics_begin(t, "chronos_workers");
    for (size_t i = 0; i < ARRAY_LEN(states); i++)
        metrics_value(t, METRICS_LABELS("state", states[i]), counts[i]);
    put_slots(a, t, "chronos_worker_slots", /* http= */ false);
    put_slots(a, t, "chronos_worker_http_slots", /* http= */ true);
    metrics_begin(t, "chronos_unforwarded_attempts");
    metrics_value(t, METRICS_LABELS("state", "waiting"), waiting);
    metrics_value(t, METRICS_LABELS("state", "lost"), lost);
}

static void put_members(const struct api *a, struct metrics_text *t) {
    const struct backup_known *backup = backups_last(a->replica);
    struct replica_metrics f;

    replica_metrics(a->replica, &f);
    metrics_begin(t, "chronos_nodes");
    metrics_value(t, METRICS_LABELS("state", "up"), f.nodes_up);
    metrics_value(t, METRICS_LABELS("state", "down"), f.nodes - f.nodes_up);
    if (!backup)
        return;
    metrics_begin(t, "chronos_backup_timestamp_seconds");
    metrics_ms(t, NULL, backup->at_ms);
}

static void put_member_alarm(void *arg, const struct alarm *x) {
    char node[24];

    if (x->state == ALARM_UNKNOWN || !(alarm_is(x, ALARM_DEAD) || alarm_is(x, ALARM_DISK_STALLED) ||
                                       alarm_is(x, ALARM_REPLICATION_STALLED)))
        return;
    (void) snprintf(node, sizeof(node), "%" PRIu64, x->node_id);
    metrics_value(arg, METRICS_LABELS("node", node, "name", x->name), 1);
}

struct worker_series {
    struct metrics_text *text;
    size_t stalled, others;
};

/* Lost workers can be numerous, so they have their own limit, and cannot hide a stalled one. */
static void put_worker_alarm(void *arg, const struct alarm *x) {
    struct worker_series *s = arg;
    size_t *count = NULL;

    if (alarm_is(x, ALARM_WORKER_STALLED))
        count = &s->stalled;
    else if (alarm_is(x, ALARM_WORKER) || alarm_is(x, ALARM_WORKER_LOST))
        count = &s->others;
    if (count && x->state != ALARM_UNKNOWN && ++*count <= WORKER_ALARMS_MAX)
        metrics_value(s->text, METRICS_LABELS("worker", x->object, "name", x->name), 1);
}

/* Names the members and workers that do no work. Each has at most one alarm of each name. */
static void put_components(const struct api *a, struct metrics_text *t) {
    struct worker_series workers = {.text = t};

    metrics_begin(t, "chronos_member_alarm");
    replica_alarms(a->replica, &(struct alarm_sink){.take = put_member_alarm, .arg = t});
    metrics_begin(t, "chronos_worker_alarm");
    replica_alarms(a->replica, &(struct alarm_sink){.take = put_worker_alarm, .arg = &workers});
}

static void put_notifiers(const struct api *a, struct metrics_text *t) {
    const struct fsm_notifier *first = fsm_notifier_first(replica_fsm(a->replica));

    metrics_begin(t, "chronos_notifications_waiting");
    for (const struct fsm_notifier *n = first; n; n = n->following)
        metrics_value(t, METRICS_LABELS("notifier", n->name), n->waiting);
    metrics_begin(t, "chronos_notifications_lost_total");
    for (const struct fsm_notifier *n = first; n; n = n->following)
        metrics_value(t, METRICS_LABELS("notifier", n->name), n->lost);
}

void metrics_cluster(struct api *a, const struct metrics_schedules *all, struct metrics_text *t) {
    put_ticks(a, t);
    if (!replica_is_leader(a->replica))
        return;
    put_schedules(a, t);
    put_troubles(a, all, t);
    put_workers(a, t);
    put_members(a, t);
    put_components(a, t);
    put_notifiers(a, t);
}
