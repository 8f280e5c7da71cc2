/* LoseWorker.
 *
 * "A worker silent for 15 s loses its attempts through a log entry: back to Pending with the next
 * attempt number and a new fencing token, or Failed (worker_lost) at max_attempts." "Lease expiry
 * only by log entry". From level 2 on it loses those for which such a silence is not borne
 * (lost_timeout.c), and the entry comes again when the next one is due; or an operator says that
 * nothing runs there any more, or its process is known to have exited. The incarnation keeps a late
 * entry from hitting the worker's successor. */
#include "core/fsm/jobs/jobs_shared.h"
#include "core/fsm/schedules/schedules_shared.h"
#include "core/fsm/workers/workers_shared.h"

#include <errno.h>

static int lose_due(struct fsm *f, struct apply *a, struct fsm_worker *w, const struct item_lose *s,
                    struct fsm_result *res) {
    const char *limit_message =
        STORED_TEXT(f, "its worker is out of reach, and its time limit has passed without a result",
                    "its worker is unreachable, and its timeout expired without a result");
    const char *declared_message = NULL;
    const bool shared = w->running > 1;
    const bool exited = s->exited && f->feature_level >= FSM_COMPAT_LEVEL;
    struct fsm_job *next;

    if (s->declared) {
        declared_message =
            STORED_TEXT(f, "an operator declared its worker lost",
                        arena_printf(&f->arena, "its worker %s was declared lost", w->id));
        if (!declared_message)
            return -ENOMEM;
    }
    for (struct fsm_job *j = w->first_job; j; j = next) {
        const char *why = j->lost_not_before_ms != 0 && !exited ? limit_message : NULL;
        int r;

        next = j->worker_next;
        if (!s->declared && !exited && fsm_job_lost_in_ms(f, j, s->silent_ms, a->now_ms) > 0)
            continue;
        r = s->declared ? jobs_cancel_lost_boot_run(f, a, j, declared_message) : 0;
        if (r == 0)
            r = jobs_lose(f, a, j, shared, s->declared ? declared_message : why);
        if (r < 0)
            return r;
        res->changed = true;
    }
    return 0;
}

/* Requeues the attempts that a polling worker had to confirm before their start, and has not. */
static int requeue_unconfirmed(struct fsm *f, struct apply *a, const struct fsm_worker *w) {
    struct fsm_job *next;
    int r = 0;

    if (f->feature_level < FSM_RECEIPT_LEVEL || w->poll_hash == 0 || w->lost)
        return 0;
    for (struct fsm_job *job = w->first_job; job && r == 0; job = next) {
        struct overlay_entry *e;
        struct record_job rec;

        next = job->worker_next;
        r = jobs_load(f, a, job, &rec, &e);
        if (r == 0 && rec.awaits_receipt)
            r = jobs_requeue(f, a, job, "its worker was lost before it started the job");
    }
    return r;
}

/* Ends the attempts of a polling worker that is leaving. */
static int leave(struct fsm *f, struct apply *a, struct fsm_worker *w, const struct item_lose *s) {
    const bool shared = w->running > 1;
    struct fsm_job *next;
    int r = 0;

    for (struct fsm_job *j = w->first_job; j && r == 0; j = next) {
        bool unseen = j->fencing_token > s->unseen_token ||
                      (j->fencing_token == s->unseen_token && j->seq >= s->unseen_seq);

        next = j->worker_next;
        r = unseen ? jobs_requeue(f, a, j, "the worker left before it received the job")
                   : jobs_lose(f, a, j, shared,
                               "its worker exited without reporting the last attempt");
    }
    return r;
}

int apply_lose_worker(struct fsm *f, struct apply *a, const void *item, struct fsm_result *res) {
    const struct item_lose *s = item;
    struct fsm_worker *w = workers_find(f, s->worker_id);
    int r;

    if (!w) {
        res->code = FSM_NOT_FOUND;
        return 0;
    }
    if (s->declared && !w->lost) {
        refuse(res, STORED_TEXT(f, "the worker is in touch with the cluster, or was until just now",
                                "the worker is connected, or was until a moment ago"));
        return 0;
    }
    if ((w->incarnation != s->incarnation && !(s->declared && s->incarnation == 0)) ||
        (w->lost && w->running == 0 && !s->declared)) {
        res->code = FSM_WORKER_GONE;
        return 0;
    }
    if (s->stopped && w->ephemeral && w->running > 0) { /* an assignment is on its way */
        res->code = FSM_STALE;
        return 0;
    }
    res->code = FSM_OK;
    f->output.workers_changed = true;
    r = requeue_unconfirmed(f, a, w);
    if (r < 0)
        return r;
    r = s->unseen_token != 0 && w->poll_hash != 0 ? leave(f, a, w, s) : lose_due(f, a, w, s, res);
    if (r == 0 && s->declared)
        r = jobs_fail_pinned(f, a, w, "declared lost", res);
    if (r < 0 || w->lost)
        return r;
    w->lost = true;
    w->stopped = s->stopped && f->feature_level >= FSM_HOSTS_LEVEL;
    f->apart_idle = f->apart_idle || workers_is_disposable(w);
    if (f->feature_level >= 2)
        w->silent_since_ms = MAX(a->now_ms - s->silent_ms, 1);
    r = w->stopped ? 0 : schedules_host_lost(f, a, w);
    return r < 0 ? r : workers_put_again(f, a, w);
}
