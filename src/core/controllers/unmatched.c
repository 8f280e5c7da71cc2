/* Raises an alarm for jobs whose task, queue or labels no connected worker has.
 *
 * The leader repeatedly scans the requirements of waiting jobs, a limited number each second. One
 * complete scan is a "round". If every round for a minute has found a job that no worker matches,
 * the alarm is raised and names the oldest such job. The scan sees only ready jobs, and a unique
 * key that keeps being replaced with a delay is rarely or never ready, so one such key is followed
 * separately. So are queues whose workers start on demand. Thread: the loop. */
#include "base/words.h"
#include "core/controllers/controllers.h"
#include "core/controllers/notify/alarms.h"
#include "core/controllers/queues/queue_health.h"
#include "lib/job/job_id.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define LOOK_EACH_MS 1000
#define LOOK_REQUIREMENTS 1000
#define ALARM_AFTER_MS 60000
#define SHOWN_BYTES_MAX 100
#define QUEUES_BYTES 2048

struct unmatched {
    struct mono look_at;                  /* time of the next check */
    struct fsm_requirement_cursor cursor; /* position in this round */
    /* The oldest unmatched job, and the number of unmatched jobs, found in this round. */
    uint64_t first, count;
    uint64_t debounced; /* a delayed replacement that no worker matches, or 0 */
    /* The queues of such jobs in this round and in the last one, as in struct alarm. */
    char queues[QUEUES_BYTES], alarm_queues[QUEUES_BYTES];
    bool has_more_queues;
    bool is_settled; /* no queue with workers on demand had a ready job, and nothing has changed */
    /* When to raise the alarm if every round finds an unmatched job, or MONO_NEVER. */
    struct mono raise_at;
    struct alarm alarm;
};

static struct unmatched *unmatched_of(const struct replica *r) {
    return controller_state(r, &unmatched_controller);
}

static void begin_round(struct unmatched *u) {
    u->cursor = (struct fsm_requirement_cursor){0};
    u->first = u->count = 0;
    u->queues[0] = '\0';
    u->has_more_queues = false;
}

static void forget(struct replica *r) {
    struct unmatched *u = unmatched_of(r);

    *u = (struct unmatched){.raise_at = MONO_NEVER};
    begin_round(u);
}

static int init(struct replica *r) {
    forget(r);
    return 0;
}

static void add_queue(struct unmatched *u, const struct fsm_job *j) {
    const char *name = j->lane->queue->name;
    const size_t len = strlen(u->queues);

    if (words_have(u->queues, ' ', name, strlen(name)))
        return;
    if (len + strlen(name) + 1 < sizeof(u->queues))
        (void) snprintf(u->queues + len, sizeof(u->queues) - len, "%s ", name);
    else
        u->has_more_queues = true;
}

/* Sets the alarm, such as "job j2x8 needs a worker with 'gpu=true': ...". */
static void tell(struct unmatched *u, const struct fsm *f, const struct fsm_job *j) {
    char id[JOB_ID_BYTES_MAX], text[FSM_REQUIRE_BYTES_MAX], near[256] = "", more[64] = "";
    char asked[SHOWN_BYTES_MAX], needed[2 * SHOWN_BYTES_MAX] = "a worker", missing[SHOWN_BYTES_MAX];
    const char *all = fsm_requires(j, text);

    if (!fsm_nobody_fits(f, j, near, sizeof(near)))
        return;
    job_id_format(j->seq, id);
    if (u->count > 1)
        (void) snprintf(more, sizeof(more), "; %" PRIu64 " other job%s no worker", u->count - 1,
                        u->count == 2 ? " also has" : "s also have");
    if (!all || fsm_job_eligibility(j).len > 0)
        (void) fsm_needed_worker(j, needed, sizeof(needed));
    alarm_set(&u->alarm, ALARM_NO_WORKER, id, "job %s needs %s%s%s%s: %s%s", id, needed,
              all ? " with '" : "", words_plain(all ? all : "", asked, sizeof(asked)),
              all ? "'" : "", words_plain(near, missing, sizeof(missing)), more);
    add_queue(u, j);
    memcpy(u->alarm_queues, u->queues, sizeof(u->queues));
    u->alarm.queues = u->has_more_queues ? NULL : u->alarm_queues;
}

/* A replacement is created directly before the replaced job is cancelled. */
static void applied(struct replica *r, const struct fsm_output *out) {
    struct unmatched *u = unmatched_of(r);
    char near[256];

    u->is_settled = false;
    for (size_t i = 1; i < out->events_count && u->debounced == 0 && replica_leads(r); i++) {
        const struct fsm_job *j = out->events[i].to == CHRONOS__V1__JOB_STATE__JOB_STATE_CANCELLED
                                      ? fsm_job_find(replica_fsm(r), out->events[i - 1].job_seq)
                                      : NULL;

        if (j && j->holds == FSM_HOLD_TIME &&
            fsm_nobody_fits(replica_fsm(r), j, near, sizeof(near)))
            u->debounced = j->seq;
    }
}

/* Returns the job that now stands for u->debounced, if it still has no worker, or else NULL. */
static const struct fsm_job *follow_debounced(struct unmatched *u, struct replica *r) {
    struct fsm *f = replica_fsm(r);
    const struct fsm_job *j = u->debounced > 0 ? fsm_debounced_job(f, u->debounced) : NULL;
    char near[256];

    if (j && (fsm_queue_paused(j->lane->queue, replica_wall(r).ms) || fsm_backlog_of(j)->paused ||
              j->lane->queue->limits.scale_up_within_ms > 0 ||
              !fsm_nobody_fits(f, j, near, sizeof(near))))
        j = NULL;
    u->debounced = j ? j->seq : 0;
    return j;
}

/* Adds the oldest job of each queue whose workers are overdue. The scan needs a free worker. */
static void add_overdue(struct unmatched *u, struct replica *r) {
    const struct fsm *f = replica_fsm(r);
    const struct fsm_queue *q;
    char near[256];

    u->is_settled = true;
    for (size_t pos = 0; (q = fsm_queue_next(f, &pos));) {
        const struct fsm_job *j = q->limits.scale_up_within_ms
                                      ? fsm_backlog_total(q, /* with_paused= */ false).first
                                      : NULL;

        u->is_settled = u->is_settled && !j;
        if (!j || queue_health_is_scaling(r, q) || !fsm_nobody_fits(f, j, near, sizeof(near)))
            continue;
        u->first = u->count == 0 ? j->seq : MIN(j->seq, u->first);
        u->count += u->count == 0; /* the scan may have counted the job already */
        add_queue(u, j);
    }
}

static void end_round(struct unmatched *u, struct replica *r) {
    const struct fsm_job *debounced = follow_debounced(u, r);
    struct mono now = replica_iteration_at(r);
    const struct fsm_job *j;

    add_overdue(u, r);
    j = u->count > 0 ? fsm_job_find(replica_fsm(r), u->first) : debounced;
    if (debounced)
        add_queue(u, debounced);
    alarm_clear(&u->alarm);
    if (!j)
        u->raise_at = MONO_NEVER;
    else if (u->raise_at.ns == MONO_NEVER.ns)
        u->raise_at =
            alarms_is_notified(r, ALARM_NO_WORKER) ? now : mono_add_ms(now, ALARM_AFTER_MS);
    if (j && mono_reached(now, u->raise_at))
        tell(u, replica_fsm(r), j);
    begin_round(u);
}

static void iterate(struct replica *r) {
    struct unmatched *u = unmatched_of(r);
    const struct fsm *f = replica_fsm(r);
    const struct fsm_job *j = NULL;
    char near[256];

    if (!replica_leads(r) || !mono_reached(replica_iteration_at(r), u->look_at))
        return;
    u->look_at = mono_add_ms(replica_iteration_at(r), LOOK_EACH_MS);
    for (size_t i = 0; i < LOOK_REQUIREMENTS && (j = fsm_unmatched_next(f, &u->cursor)); i++) {
        if (queue_health_expects_worker(r, j) || !fsm_nobody_fits(f, j, near, sizeof(near)))
            continue;
        u->first = u->count == 0 ? j->seq : MIN(j->seq, u->first);
        u->count += j->group->requirement->ready;
        if (replica_wall(r).ms - fsm_clock_steps_ms(f) - j->ready_ms >= ALARM_AFTER_MS)
            add_queue(u, j);
    }
    if (!j)
        end_round(u, r);
}

static struct mono deadline(const struct replica *r) {
    struct fsm_requirement_cursor start = {0};
    const struct unmatched *u = unmatched_of(r);
    bool idle = u->raise_at.ns == MONO_NEVER.ns && !fsm_unmatched_next(replica_fsm(r), &start) &&
                (u->is_settled || fsm_ready_count(replica_fsm(r)) == 0);

    return replica_leads(r) && !idle ? u->look_at : MONO_NEVER;
}

static void alarms(struct replica *r, const struct alarm_sink *out) {
    alarm_emit(out, &unmatched_of(r)->alarm);
}

const struct controller unmatched_controller = {.state_bytes = sizeof(struct unmatched),
                                                .init = init,
                                                .iterate = iterate,
                                                .applied = applied,
                                                .deadline = deadline,
                                                .led = forget,
                                                .jumped = forget,
                                                .alarms = alarms};
