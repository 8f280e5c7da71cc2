/* SetQueue: changes the settings of a queue, or the pause of one of its tasks.
 *
 * Limits only control which jobs may start, so running jobs are not affected. If all settings are
 * reset to their defaults, the queue's record is deleted. Resuming the queue or removing its
 * breaker closes its circuits. */
#include "core/fsm/jobs/jobs_shared.h"
#include "core/fsm/longer_pause.h"
#include "core/fsm/notify/notify_shared.h"
#include "core/fsm/queues/queues_internal.h"
#include "core/fsm/store.h"
#include "core/fsm/versions/versions_shared.h"
#include "core/fsm/workers/workers_shared.h"

#include <errno.h>

static void take(const struct fsm *f, const struct item_set_queue *s, struct record_queue *r) {
    queue_settings_take(s, f->feature_level, r);
    r->scale_up_within_ms = MAX(MIN(r->scale_up_within_ms, FSM_SCALE_UP_MS_MAX), 0);
    if ((s->fields & QUEUE_SET_PAUSE) && !f->output.longer_pause.kept) {
        r->paused = s->paused;
        r->paused_until_ms = s->paused_until_ms;
        r->pause_reason = text_cut(s->pause_reason, FSM_SCHEDULE_REASON_BYTES_MAX);
    }
}

/* Starts or stops counting the queue's finished jobs. They are counted only while a count or size
 * limit is set, and the count restarts from zero each time. */
static void count_ended(struct fsm *f, const struct apply *a, struct fsm_queue *q) {
    bool counts = q->limits.keep_jobs_max > 0 || q->limits.keep_bytes_max > 0;

    if (counts != (q->ended.counted_index > 0))
        q->ended = (struct fsm_queue_ended){.counted_index = counts ? a->index : 0};
    retention_learn_queue(f, &q->limits);
}

/* Returns true if the records @a and @b differ in a setting other than the pause. */
static bool settings_differ(const struct record_queue *a, const struct record_queue *b) {
    const struct fsm_queue_limits x = queue_limits_unpaused(queue_limits_of(a)),
                                  y = queue_limits_unpaused(queue_limits_of(b));

    return !queue_limits_equal(&x, &y) || !slice_equal(a->notify, b->notify);
}

static int change(struct fsm *f, struct apply *a, struct fsm_queue *q,
                  const struct item_set_queue *s, struct fsm_result *res) {
    const int64_t key_period_ms = q->limits.key_rate_period_ms;
    const bool was_fair = q->limits.fair;
    const bool has_reserve = queues_has_reserve(f, a);
    bool is_new;
    struct fsm_queue_limits to;
    struct overlay_entry *e;
    struct record_queue rec;
    int r = queue_record_open(f, a, q, &rec, &e);
    const struct record_queue old = rec;
    bool is_edit;

    if (r == 0 && (s->fields & QUEUE_SET_PAUSE) && s->paused)
        r = longer_pause_decide(
            f, a, (struct stored_pause){rec.paused, rec.paused_until_ms, rec.pause_reason},
            s->paused_until_ms, s->keep_longer);
    if (r < 0)
        return r;
    if ((s->fields & QUEUE_SET_PAUSE) && !s->paused)
        pause_note_end(f, a, rec.paused, rec.paused_until_ms);
    take(f, s, &rec);
    is_edit = settings_differ(&old, &rec);
    to = queue_limits_of(&rec);
    is_new = !q->kept && queue_limits_any(&to);
    if (!queue_limits_ok(&to) || !fsm_notify_rule_ok(rec.notify))
        return refuse(
            res,
            STORED_TEXT(f, "rate, paused_until_ms, remove_after_ms, notify: cannot be",
                        "settings: rate, breaker, paused_until_ms, remove_after_ms or notify is "
                        "invalid"));
    if (is_new && has_reserve &&
        f->queues_kept_count >= (size_t) FSM_RESERVE_FACTOR * FSM_QUEUES_MAX)
        return refuse(res,
                      "the limit of 2,000 queues with settings is reached; reset the settings "
                      "of another queue first");
    if (is_new && !has_reserve && f->queues_kept_count >= FSM_QUEUES_MAX)
        return refuse(
            res, STORED_TEXT(
                     f, "1,000 queues have settings already: take those of another one back first",
                     "the limit of 1,000 queues with settings is reached; reset the settings of "
                     "another queue first"));
    if (q->limits.breaker_failures > 0 &&
        (to.breaker_failures == 0 || ((s->fields & QUEUE_SET_PAUSE) && !s->paused)))
        r = circuits_reset(f, q);
    /* The record of the queue may be deleted now, so the hosts keep the end of its pause. */
    if (q->limits.paused && !to.paused)
        for (struct fsm_worker *w = f->workers_first; w && r == 0; w = w->next)
            r = workers_note_resume(f, a, w);
    if (r < 0)
        return r;
    if (to.rate_starts != q->limits.rate_starts || to.rate_period_ms != q->limits.rate_period_ms)
        queue_rate_change(q, &to, a->now_ms - f->clock_steps_ms);
    q->limits = to;
    if (is_edit)
        notifiers_forget_assignments(f);
    if (to.key_rate_period_ms != key_period_ms)
        key_rates_change_period(f, q);
    count_ended(f, a, q);
    if (queue_limits_any(&to))
        r = queue_record_put(f, q, &rec, e);
    else if (q->kept)
        store_delete(f, e);
    queues_set_kept(f, q, queue_limits_any(&to));
    ready_queues_refresh_queue(f, q);
    /* Waitlists are served by age, so the groups of a fair queue must not stay on them. */
    for (const struct fsm_waiting *w = q->turns.waiting; to.fair && !was_fair && w; w = w->next)
        while (w->listed)
            fsm_waitlist_unpark(f, fsm_waiting_job(w));
    f->output.jobs_released = true; /* jobs may now be able to start, so wake the scheduler */
    f->output.retention_changed =
        (s->fields &
         (QUEUE_SET_REMOVE_AFTER_MS | QUEUE_SET_KEEP_JOBS_MAX | QUEUE_SET_KEEP_BYTES_MAX)) != 0;
    return r == 0 && is_edit ? versions_advance(f, a, FSM_OBJECT_QUEUE, s->name) : r;
}

int apply_set_queue(struct fsm *f, struct apply *a, const void *item, struct fsm_result *res) {
    const struct item_set_queue *s = item;
    struct fsm_queue *q;
    int r;

    if (!queues_is_name(s->name))
        return refuse(res, "name: must be 1 to 128 bytes");
    if (s->task.len > 0 && f->feature_level >= FSM_TASK_PAUSE_LEVEL)
        return task_pauses_set(f, a, s, res);
    q = queues_of(f, s->name);
    if (!q)
        return -ENOMEM;
    r = change(f, a, q, s, res);
    queues_drop_idle(f, q);
    return r;
}
