/* Creates notifications for changes in the health of a schedule. Thread: the loop. */
#include "core/fsm/schedules/schedule_internal.h"

#include "core/fsm/jobs/jobs_shared.h"
#include "core/fsm/notify/notify_shared.h"
#include "core/fsm/store.h"

#include <errno.h>

#define BIT(event) (1U << FSM_NOTICE_##event)

static unsigned events_of(enum health_kind kind) {
    switch (kind) {
    case HEALTH_FAILED:
        return BIT(BROKEN) | BIT(FINISHED);
    case HEALTH_FIXED:
        return BIT(FIXED) | BIT(FINISHED);
    case HEALTH_ENDED:
        return BIT(FINISHED);
    case HEALTH_MISSED:
        return BIT(MISSED);
    case HEALTH_LATE:
        return BIT(LATE);
    case HEALTH_LONG:
        return BIT(LONG);
    case HEALTH_WITHDRAWN:
        break;
    }
    return 0;
}

static int copy(struct fsm *f, struct slice *s) {
    const void *mine = s->len > 0 ? arena_memdup(&f->arena, s->data, s->len) : NULL;

    if (s->len > 0 && !mine)
        return -ENOMEM;
    s->data = mine;
    return 0;
}

/* Adds the outcome of the run's job to @x, unless the job has been removed. The strings are copied,
 * because the record is only borrowed from the store. */
static int tell_job(struct fsm *f, struct apply *a, struct record_notice *x) {
    struct record_job_spec named = {0};
    struct record_job rec;
    size_t at;
    int r = jobs_read_ended(f, a, x->job_seq, &rec);

    if (r != 0)
        return r == STORE_NOT_FOUND ? 0 : r;
    if (record_decode(&record_shape_job_spec, rec.spec, &named, &at) < 0)
        named = (struct record_job_spec){0};
    x->attempt = rec.attempt;
    x->message = rec.failure_message;
    x->output = notices_last_lines(rec.output_tail);
    x->worker = rec.worker_id;
    x->job_name = named.name;
    r = copy(f, &x->message);
    if (r == 0)
        r = copy(f, &x->output);
    if (r == 0)
        r = copy(f, &x->worker);
    return r < 0 ? r : copy(f, &x->job_name);
}

int notices_health(struct fsm *f, struct apply *a, const struct health_change *c) {
    const struct record_schedule *s = &f->work->rec;
    unsigned events = events_of(c->kind);
    struct record_schedule_spec told;
    struct record_notice x = {.schedule = s->name, .queue = s->queue};
    size_t at;
    int r = 0;

    if (!f->notify.first || events == 0)
        return 0;
    /* The API validates schedule specs, but the state machine must tolerate any bytes. */
    if (record_decode(&record_shape_schedule_spec, s->spec, &told, &at) < 0 ||
        !fsm_notify_rule_ok(told.notify))
        told = (struct record_schedule_spec){0};
    x.failures = c->kind == HEALTH_FIXED ? s->consecutive_failures : c->failures;
    x.broken_since_ms = c->kind == HEALTH_FIXED ? s->broken_since_ms : c->broken_since_ms;
    if (c->tick) {
        x.tick_s = c->tick->tick_s;
        x.last_tick_s = c->tick->last_tick_s;
        x.count = c->tick->count;
        x.tick_reason = c->tick->reason;
    } else {
        x.tick_s = x.last_tick_s = c->run->tick_s;
        x.job_seq = c->run->job_seq;
        x.state = (int32_t) c->run->state;
        x.failure_reason = (int32_t) c->run->reason;
        x.exit_code = c->run->exit_code;
        x.term_signal = c->run->term_signal;
    }
    if (events & (BIT(FINISHED)))
        r = tell_job(f, a, &x);
    return r < 0 ? r
                 : notices_add(f, a, &x, events, told.notify,
                               c->kind == HEALTH_FAILED ? health_failed_before(f) : 0);
}
