/* Wakes the host's entries at the start of each minute, and reports the stops that need attention.
 * An idle worker sleeps in between. Otherwise it looks once a second. */
#include "worker/cron/cron_internal.h"

#include <stdio.h>
#include <stdlib.h>

#define LOOK_MS 1000
#define STEP_MS 1000                 /* a smaller change of the clock is not treated as a step */
#define AFTER_STEP_MS 120000         /* the cluster and the entries have then followed the step */
#define HELD_MS_MAX (3600 * 1000ULL) /* a longer hold or drain raises an alarm */

/* ---- alarms ---------------------------------------------------------------------------------- */

static bool is_drained(const struct worker_cron *c) {
    for (size_t i = 0; c->table && i < c->table->n_entries; i++)
        if (c->table->entries[i]->start)
            return c->table->entries[i]->start->drained;
    return false;
}

static bool is_held(const struct worker_cron *c) {
    return c->table && c->table->n_entries > 0 && worker_dir_is_held();
}

static void review_hold(struct worker_cron *c) {
    const char *before = c->held_problem, *problem = NULL;

    if (is_held(c))
        problem =
            "the entries have been held for over an hour; run \"chronos cron release\" on "
            "that host";
    else if (is_drained(c))
        problem = "no entry has run for over an hour, because the worker is drained";
    if (!problem || c->held_alarm_at.ns == 0)
        c->held_alarm_at = problem ? mono_add_ms(clock_boot(), HELD_MS_MAX) : (struct mono){0};
    c->held_problem = mono_reached(clock_boot(), c->held_alarm_at) ? problem : NULL;
    if (c->held_problem != before)
        session_tell(c->w->session);
}

void worker_cron_describe(struct worker_cron *c, Chronos__V1__WorkerHeartbeat *io) {
    enum host_permit why;
    const char *deferred = c ? host_cron_deferred(c->host, clock_wall(), &why) : NULL, *problem;

    if (!c)
        return;
    if (deferred)
        (void) snprintf(c->deferred_problem, sizeof(c->deferred_problem),
                        "the @reboot entry %s waits to start, because %s", deferred,
                        host_boot_because(why));
    problem = c->held_problem ? c->held_problem : cron_mirror_problem(c->w->mirror);
    io->crontab_problem =
        (char *) (uintptr_t) (deferred && !problem[0] ? c->deferred_problem : problem);
    io->cron_held = is_held(c);
}

/* ---- the timer ------------------------------------------------------------------------------- */

/* A worker that is stopping leaves the next minute to its successor. */
static void on_timer(uv_timer_t *t) {
    struct worker_cron *c = t->data;
    struct wall now = clock_wall();
    uint64_t loop_ms;

    if (c->table && c->table->n_entries > 0 && host_cron_may_start(c->host, now)) {
        cron_mirror_await_look(c->w->mirror);
        now = clock_wall();
    }
    uv_update_time(t->loop);
    loop_ms = uv_now(t->loop);
    c->timer_ms = 0;
    c->look_ms = loop_ms + LOOK_MS;
    c->minute_ms = loop_ms + (uint64_t) (MINUTE_MS - now.ms % MINUTE_MS);
    if (c->clock_gap_ms != 0 && llabs(now.ms - (int64_t) loop_ms - c->clock_gap_ms) > STEP_MS) {
        c->unsteady_ms = loop_ms + AFTER_STEP_MS;
        cron_mirror_clock_changed(c->w->mirror);
    }
    c->clock_gap_ms = now.ms - (int64_t) loop_ms;
    cron_mirror_check(c->w->mirror);
    if (c->w->phase != WORKER_RUNNING)
        cron_store_unlock(&c->store);
    else
        host_cron_advance(c->host, now, clock_mono());
    cron_store_sync(&c->store);
    review_hold(c);
    if (c->w->is_unpublished)
        worker_publish(c->w);
    if (c->is_outdated)
        cron_mirror_refresh(c->w->mirror);
    c->is_outdated = false;
}

/* Returns true if nothing needs on_timer() before the next minute. */
static bool may_sleep(const struct worker_cron *c) {
    return c->clock_watch.fd >= 0 && uv_now(c->w->loop) >= c->unsteady_ms &&
           c->w->phase == WORKER_RUNNING && cron_mirror_is_running(c->w->mirror) &&
           !host_cron_is_behind(c->host) && !host_cron_is_reporting(c->host) &&
           !c->store.has_started && !c->w->is_unpublished && !c->is_outdated;
}

void cron_clock_arm(struct worker_cron *c) {
    const uint64_t now_ms = uv_now(c->w->loop);
    const uint64_t at_ms =
        now_ms < c->look_ms && may_sleep(c) ? c->minute_ms : MIN(c->look_ms, c->minute_ms);

    if (at_ms != c->timer_ms)
        (void) uv_timer_start(&c->timer, on_timer, at_ms > now_ms ? at_ms - now_ms : 0, 0);
    c->timer_ms = at_ms;
}

static void on_clock_changed(void *arg) {
    on_timer(&((struct worker_cron *) arg)->timer);
}

int cron_clock_open(struct worker_cron *c) {
    (void) uv_timer_init(c->w->loop, &c->timer);
    c->timer.data = c;
    if (clock_watch_init(c->w->loop, &c->clock_watch, on_clock_changed, c) < 0)
        log_warn(c->w->log, "cannot watch for clock changes; checking once a second instead",
                 "worker=%s", c->w->o.id);
    return uv_timer_start(&c->timer, on_timer, 0, 0);
}

static void on_closed(uv_handle_t *h) {
    free(h->data);
}

static void close_timer(struct clock_watch *w) {
    uv_close((uv_handle_t *) &CONTAINER_OF(w, struct worker_cron, clock_watch)->timer, on_closed);
}

void cron_clock_close(struct worker_cron *c) {
    (void) uv_timer_stop(&c->timer);
    if (c->clock_watch.fd >= 0)
        clock_watch_close(&c->clock_watch, close_timer);
    else
        close_timer(&c->clock_watch);
}
