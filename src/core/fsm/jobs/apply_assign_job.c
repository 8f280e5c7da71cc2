/* AssignJob.
 *
 * "Assignment = (execution, attempt n, fencing epoch = log index); epoch strictly grows; at most
 * one live assignment per execution". "running(worker) <= slots". The leader proposed it on what it
 * knew then; here it is decided again on what is true now.
 *
 * An offer names no job. It travels with the submits before it, so that their jobs run after one
 * commit instead of two. The leader has not seen these jobs, so order and wishes are checked here,
 * too. A void offer costs nothing else: the job is planned like any other. */
#include "base/words.h"
#include "core/fsm/jobs/jobs_internal.h"
#include "core/fsm/jobs/replace_internal.h"
#include "core/fsm/queues/queues_shared.h"
#include "core/fsm/schedules/schedules_shared.h"
#include "core/fsm/workers/workers_shared.h"

/* @w could not start @j, and another one that can do what it wants has not tried (attempts.c). Who
 * cannot is none: nobody else would get @j, and the leader would plan it for @w for ever. */
static bool refused_before(const struct fsm *f, const struct fsm_job *j,
                           const struct fsm_worker *w) {
    struct fsm_able able;

    if (!fsm_refused_by(j, w))
        return false;
    if (fsm_job_has_requirements(j))
        return fsm_somebody_can(f, j);
    fsm_able(f, j, &able);
    return fsm_untried(&able, j);
}

static const struct fsm_job *find_ready(const struct fsm *f, uint64_t seq) {
    const struct fsm_job *j = seqmap_get(&f->jobs, seq);

    return j && j->state == S_PENDING && j->holds == 0 && !fsm_backlog_of(j)->paused ? j : NULL;
}

static bool starts_before(const struct fsm_job *j, const struct fsm_job *other) {
    if (j->lane != other->lane && j->lane->queue == other->lane->queue &&
        j->lane->queue->limits.fair)
        return false; /* only the leader knows whose turn it is */
    return order_before(&j->line, &other->line);
}

/* The number of the job that an offer to @w means; 0: it is void. The lines differ between nodes,
 * so this asks only what follows from the records: the @newest jobs are all that is ready. */
static uint64_t offered(const struct fsm *f, uint32_t newest, const struct fsm_worker *w) {
    const struct fsm_job *j;

    if (f->feature_level < FSM_OFFERS_LEVEL || newest > FSM_OFFERS_MAX ||
        fsm_ready_count(f) != newest)
        return 0;
    j = find_ready(f, f->next_seq - newest);
    if (!j || j->attempt > 0 || !w || !fsm_can(w, j) || !fsm_is_preferred(w, j))
        return 0;
    for (uint64_t seq = j->seq + 1; seq < f->next_seq; seq++) {
        const struct fsm_job *other = find_ready(f, seq);

        if (!other || !starts_before(j, other))
            return 0;
    }
    return j->seq;
}

static bool confirms_receipt(const struct fsm *f, const struct fsm_worker *w) {
    return f->feature_level >= FSM_RECEIPT_LEVEL && w->poll_hash != 0 && w->abilities &&
           words_have(w->abilities, ' ', FSM_RECEIPT_WORD, strlen(FSM_RECEIPT_WORD));
}

/* Returns true if @w may have no free handler for a further attempt. */
static bool prefetches(const struct fsm_worker *w) {
    return w->concurrency > 0 && fsm_worker_slots_used(w, /* http= */ false) >= w->concurrency;
}

int apply_assign_job(struct fsm *f, struct apply *a, const void *item, struct fsm_result *res) {
    const struct item_assign *s = item;
    struct fsm_worker *w = workers_find(f, s->worker_id);
    uint64_t seq = s->newest > 0 ? offered(f, s->newest, w) : s->job_seq;
    int r = replace_redirect(f, a, w, &seq);
    struct fsm_job *j = seqmap_get(&f->jobs, seq);
    struct overlay_entry *e;
    struct record_job rec;
    int64_t until_ms, late_start_ms = 0;
    bool http;

    if (r < 0)
        return r;
    res->job_seq = seq;
    if (!j && (seq == 0 || seq >= f->next_seq)) {
        res->code = FSM_NOT_FOUND;
        return 0;
    }
    if (!j || j->state != S_PENDING || j->holds != 0) {
        res->code = FSM_NOT_PENDING;
        return 0;
    }
    if (f->work_pause.paused) {
        res->code = FSM_WORK_PAUSED;
        return 0;
    }
    if (fsm_queue_waits(f, j, a->now_ms, &until_ms) != FSM_QUEUE_OPEN) {
        res->code = FSM_QUEUE_CLOSED;
        return 0;
    }
    http = w && fsm_uses_http_slot(w, j);
    /* One that is known from an older state gets nothing before it has come to this cluster. */
    if (!w || w->lost || w->apart || w->incarnation != s->worker_incarnation ||
        fsm_worker_is_full(w, http) || w->registered_index < f->begun_index) {
        res->code = FSM_WORKER_GONE;
        return 0;
    }
    if (w->draining || fsm_worker_is_spent(w, 0)) { /* the plan was made before the leader knew */
        res->code = FSM_WORKER_DRAINING;
        return 0;
    }
    if (!fsm_fits(w, j) || refused_before(f, j, w)) {
        res->code = FSM_WORKER_GONE;
        return 0;
    }
    if (fsm_slot_limit_reached(f, w, j->schedule_seq, http, 0)) {
        res->code = FSM_WORKER_GONE;
        return 0;
    }
    r = queues_started(f, a, j->lane->queue);
    w->jobs_taken += w->max_jobs > 0;
    if (r == 0 && w->max_jobs > 0)
        r = workers_put_again(f, a, w);
    if (r == 0)
        r = key_rates_started(f, a, j, prefetches(w) ? &late_start_ms : NULL);
    if (r == 0)
        r = fsm_slot_use_add(&w->scheduled, j->schedule_seq);
    if (r == 0)
        r = jobs_load(f, a, j, &rec, &e);
    if (r == 0 && rec.checkpoint_bytes > 0)
        r = checkpoint_review(f, seq, &rec);
    if (r == 0 && rec.attempt == 0 && w->task_options)
        r = task_options_inherit(f, w, j, &rec);
    if (r < 0)
        return r;
    ASSERT(a->index > rec.fencing_token);
    ASSERT(!rec.cancel_requested);
    rec.attempt++;
    rec.fencing_token = a->index;
    rec.worker_id = slice_of(w->id, s->worker_id.len);
    rec.started_at_ms = a->now_ms;
    rec.start_recorded = false;
    rec.late_start_ms = late_start_ms;
    rec.awaits_receipt = confirms_receipt(f, w) || (prefetches(w) && fsm_task_loss_counts(&rec));
    jobs_began(f, &rec);
    unique_started(f, a, j, &rec);
    lost_timeout_set(f, a, s, w, &rec);
    j->attempt = rec.attempt;
    j->fencing_token = rec.fencing_token;
    j->worker = w;
    res->code = FSM_OK;
    r = jobs_transition(f, a, j, &rec, e, JOB_EVENT_ASSIGN);
    return r < 0 || rec.schedule_seq == 0 ? r : schedules_run_began(f, a, &rec, seq);
}

int jobs_start_by_host(struct fsm *f, struct apply *a, struct fsm_job *j, struct fsm_worker *w,
                       uint64_t entry, int64_t run) {
    const bool is_assigned = j->state == S_RUNNING;
    struct overlay_entry *e;
    struct record_job rec;
    int r = is_assigned ? 0 : fsm_slot_use_add(&w->scheduled, j->schedule_seq);

    ASSERT(!j->by_host && (!is_assigned || j->worker == w));
    if (r == 0)
        r = jobs_load(f, a, j, &rec, &e);
    if (r < 0)
        return r;
    if (!is_assigned) {
        j->attempt = ++rec.attempt;
        j->fencing_token = rec.fencing_token = a->index;
        j->worker = w;
        rec.worker_id = slice_of_text(w->id);
    }
    rec.host_attempt = rec.attempt;
    rec.host_entry = entry;
    rec.host_run = run;
    rec.started_at_ms = MIN(run, a->now_ms);
    rec.began_ms = 0;
    jobs_began(f, &rec);
    rec.lost_after_ms = 1; /* the attempt outlasts the loss of its worker, without a limit */
    rec.lost_not_before_ms = -1;
    j->by_host = true;
    if (is_assigned) {
        w->unslotted++;
        w->http_running -= fsm_job_is_http(j);
        j->lost_after_ms = rec.lost_after_ms;
        j->lost_not_before_ms = rec.lost_not_before_ms;
        f->output.jobs_released = true; /* its slot is free */
        r = jobs_put_unfinished(f, &rec, e);
    } else {
        r = jobs_transition(f, a, j, &rec, e, JOB_EVENT_ASSIGN);
    }
    return r < 0 ? r : schedules_run_began(f, a, &rec, j->seq);
}
