/* What the worker does with assignments, and with the ends of attempts. */
#include "base/chain.h"
#include "platform/os/clock.h"
#include "worker/worker_impl.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* --- reporting --- */

/* Keep a report until it is acknowledged. A report that cannot be kept would leave the attempt
 * running for ever in the cluster's eyes; a new session that does not name it tells the truth. */
static void keep_report(struct worker *w, const struct ref *ref, Chronos__V1__AttemptReport *pb,
                        bool journal) {
    Chronos__V1__AttemptRef pb_ref;
    _cleanup_(bytes_unrefp) struct bytes *packed = NULL;
    int r;

    ref_to_pb(ref, &pb_ref);
    pb->attempt = &pb_ref; /* cppcheck-suppress autoVariables; taken back below */
    packed = reports_pack(pb);
    pb->attempt = NULL;
    r = packed ? 0 : -ENOMEM;
    if (r == 0 && journal) {
        r = journal_ended(w->journal, ref, bytes_slice(packed));
        if (r < 0) /* the report lives on in memory; only a crash now would lose it */
            log_error(w->log, "cannot write the journal", "error=\"%s\"", err_name(r));
        r = 0;
    }
    if (r == 0)
        r = reports_add(&w->reports, ref, packed, journal);
    worker_unsettle(w);
    if (r < 0) {
        log_error(w->log, "cannot store a report", "job=%s attempt=%" PRIu32 " error=\"%s\"",
                  ref->job_id, ref->attempt, err_name(r));
        session_abandon(w->session, "a report was lost");
    }
}

static void report_simple(struct worker *w, const struct ref *ref,
                          Chronos__V1__AttemptOutcome outcome, Chronos__V1__FailureReason reason,
                          const char *message) {
    Chronos__V1__AttemptReport pb = CHRONOS__V1__ATTEMPT_REPORT__INIT;

    pb.outcome = outcome;
    pb.reason = reason;
    pb.message = (char *) (uintptr_t) message; /* only read */
    pb.started_at_ms = pb.finished_at_ms = clock_wall().ms;
    keep_report(w, ref, &pb, false);
}

static void report_released(struct worker *w, const struct ref *ref, const char *why) {
    report_simple(w, ref, CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_RELEASED,
                  CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_UNSPECIFIED, why);
}

static void report_not_started(struct worker *w, const struct ref *ref, const char *why) {
    report_simple(w, ref, CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_FAILED,
                  CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_START, why);
}

/* --- the attempts in hand --- */

struct held *worker_find(const struct worker *w, const struct ref *ref) {
    return (struct held *) bytesmap_get(&w->by_ref, ref_key(ref));
}

/* Takes @a, also when it fails. */
static int held_add(struct worker *w, struct attempt *a, struct held **ret) {
    struct held *h = calloc(1, sizeof(*h));
    int r;

    if (!h) {
        (void) attempt_free(a);
        return -ENOMEM;
    }
    h->w = w;
    h->attempt = a;
    r = bytesmap_put(&w->by_ref, ref_key(attempt_ref(h->attempt)), h);
    if (r < 0) {
        (void) attempt_free(h->attempt);
        free(h);
        return r;
    }
    CHAIN_APPEND(w->first, w->last, h);
    *ret = h;
    return 0;
}

int worker_adopt(struct worker *w, const struct orphan_keeper *k) {
    struct attempt *a;
    struct held *h;
    int r = attempt_adopt(&w->attempt_env, k, &a);

    return r < 0 ? r : held_add(w, a, &h);
}

static int start_later(struct worker *w, const struct ref *ref, struct launch *l) {
    struct attempt *a;
    struct held *h;
    int r = attempt_new(&w->attempt_env, ref, l, &a);

    if (r < 0)
        (void) launch_free(l);
    else
        r = held_add(w, a, &h);
    if (r < 0)
        return r;
    ASSERT(w->queue_count < w->o.slots);
    w->queue[(w->queue_head + w->queue_count) % w->o.slots] = h;
    w->queue_count++;
    if (!uv_is_active((uv_handle_t *) &w->starter))
        (void) uv_idle_start(&w->starter, worker_on_starter);
    return 0;
}

/* The ring of attempts to start is short and this is rare: a cancel before the start. */
static void queue_remove(struct worker *w, const struct held *h) {
    size_t kept = 0;

    for (size_t i = 0; i < w->queue_count; i++) {
        struct held *x = w->queue[(w->queue_head + i) % w->o.slots];

        if (x != h)
            w->queue[(w->queue_head + kept++) % w->o.slots] = x;
    }
    w->queue_count = kept;
}

void worker_held_free(struct worker *w, struct held *h) {
    (void) bytesmap_del(&w->by_ref, ref_key(attempt_ref(h->attempt)));
    queue_remove(w, h);
    CHAIN_REMOVE_OF(w->first, w->last, h);
    (void) attempt_free(h->attempt);
    free(h);
}

/* --- assignments --- */

static bool known(const struct worker *w, const struct ref *ref) {
    return worker_find(w, ref) || reports_find(&w->reports, ref) || seen_has(&w->seen, ref);
}

/* The leader may have given this worker up, and begun elsewhere what is not begun here. */
static bool is_cut_off(const struct worker *w) {
    return lease_check(session_lease(w->session), clock_boot()) != LEASE_FINE;
}

static void assign_process(struct worker *w, const struct ref *ref,
                           const Chronos__V1__Assignment *a) {
    struct launch *l = NULL;
    struct errtext e = {.s = ""};
    int r;

    if (w->by_ref.count >= w->o.slots) {
        log_error(w->log, "released a job: all slots are in use", "job=%s slots=%" PRIu32,
                  ref->job_id, w->o.slots);
        report_released(w, ref, "the worker has no free slot");
        return;
    }
    r = launch_new(&w->launch_base, ref, a, &l, &e);
    if (r == LAUNCH_E_INVALID) {
        report_not_started(w, ref, e.s);
        return;
    }
    if (r == 0)
        r = seen_add(&w->seen, ref);
    if (r == 0)
        r = start_later(w, ref, TAKE_PTR(l));
    if (r < 0) {
        (void) launch_free(l);
        report_not_started(w, ref, err_name(r));
    }
}

void worker_assign(struct worker *w, const Chronos__V1__Assignment *a) {
    struct ref ref;

    if (ref_from_pb(a->attempt, &ref) != 0 || !a->spec) {
        log_warn(w->log, "ignored a malformed assignment from the node", "%s", "");
        return;
    }
    if (known(w, &ref)) {
        log_debug(w->log, "ignored a duplicate assignment", "job=%s attempt=%" PRIu32, ref.job_id,
                  ref.attempt);
        return;
    }
    if (is_cut_off(w)) { /* the node may be behind: a hello brings what still holds */
        session_abandon(w->session, "the node assigns jobs, but the leader does not respond");
        return;
    }
    if (w->phase != WORKER_RUNNING)
        report_released(w, &ref, "the worker is stopping");
    else if (w->drained)
        report_released(w, &ref, "the worker is drained");
    else if (hold_off_holds(&w->hold_off))
        report_released(w, &ref, w->hold_off.why);
    else if (a->spec->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_NOOP)
        report_simple(w, &ref, CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_COMPLETED,
                      CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_UNSPECIFIED, "");
    else
        assign_process(w, &ref, a);
}

static void start_one(struct worker *w, struct held *h) {
    const struct ref *ref = attempt_ref(h->attempt);
    char name[REF_NAME_BYTES_MAX];
    int r;

    if (is_cut_off(w)) {
        report_released(w, ref, "the worker lost contact with the cluster before the job started");
        worker_held_free(w, h);
        worker_advance(w);
        return;
    }
    r = journal_starting(w->journal, ref);
    if (r < 0) { /* not the job's fault: another worker has it */
        char why[128];

        (void) snprintf(why, sizeof(why), "cannot write its journal: %s", err_name(r));
        report_released(w, ref, why);
        worker_held_free(w, h);
        worker_on_trouble(w, why);
        worker_advance(w);
        return;
    }
    /* After a restore an attempt number may come again; the keeper removes what was written then.
     */
    ref_name(ref, name);
    retention_take(&w->retention, name);
    if (attempt_start(h->attempt, session_lease(w->session)->renewed) != 0)
        worker_on_ended(w, h->attempt);
}

void worker_on_starter(uv_idle_t *t) {
    struct worker *w = (struct worker *) t->data;

    for (int i = 0; i < WORKER_STARTS_PER_TURN && w->queue_count > 0; i++) {
        struct held *h = w->queue[w->queue_head];

        w->queue_head = (w->queue_head + 1) % w->o.slots;
        w->queue_count--;
        start_one(w, h);
    }
    if (w->queue_count == 0)
        (void) uv_idle_stop(t);
}

/* --- the ends --- */

void worker_on_runs(void *arg, struct attempt *a) {
    struct worker *w = (struct worker *) arg;
    const struct keeper_state *said = attempt_said(a);
    int r = journal_started(w->journal, attempt_ref(a), said->pid, said->start_ticks);

    if (r < 0) /* its mark in the environment finds it too */
        log_error(w->log, "cannot write the journal", "error=\"%s\"", err_name(r));
    hold_off_started(&w->hold_off);
    attempt_contact(a,
                    session_lease(w->session)->renewed); /* an adopted one has heard nothing yet */
}

static void report_ended(struct worker *w, struct attempt *a) {
    Chronos__V1__AttemptReport pb = CHRONOS__V1__ATTEMPT_REPORT__INIT;
    const struct keeper_state *said = attempt_said(a);
    struct slice tail = attempt_tail(a);
    size_t n = MIN(tail.len, reports_tail_max(&w->reports));

    attempt_report(a, &pb);
    pb.output_bytes = said->output_total;
    pb.output_truncated = said->flags & KEEPER_FLAG_TRUNCATED;
    if (n > 0) {
        pb.output_tail.data = (uint8_t *) (uintptr_t) (tail.data + tail.len - n); /* only read */
        pb.output_tail.len = n;
    }
    keep_report(w, attempt_ref(a), &pb, true);
}

void worker_on_ended(void *arg, struct attempt *a) {
    struct worker *w = (struct worker *) arg;
    struct held *h = worker_find(w, attempt_ref(a));
    struct ref ref = *attempt_ref(a);
    const struct keeper_state *said = attempt_said(a);
    char name[REF_NAME_BYTES_MAX];
    int r = 0;

    ASSERT(h && h->attempt == a);
    ASSERT(attempt_state(a) == ATTEMPT_ENDED);
    ref_name(&ref, name);
    if (said->pid != 0)
        hold_off_started(&w->hold_off);
    if (attempt_cause(a) == KEEPER_CAUSE_DISCARDED)
        r = journal_forget(w->journal, &ref);
    else
        report_ended(w, a);
    if (r == 0 && said->output_stored > 0)
        r = retention_add(&w->retention, name, said->output_stored);
    /* Of a keeper that was killed nobody knows. */
    if (r == 0 && (said->type != KEEPER_ENDED || said->flags & KEEPER_FLAG_DIRECTORY_LEFT))
        r = sweep_remove(&w->sweep, w->work_fd, name);
    if (r < 0)
        log_warn(w->log, "cannot remove the private directory or output of a finished job",
                 "job=%s error=\"%s\"", ref.job_id, err_name(r));
    worker_held_free(w, h);
    logread_wake(&w->logread, &ref);
    worker_advance(w);
}

void worker_on_trouble(void *arg, const char *why) {
    struct worker *w = (struct worker *) arg;

    if (!hold_off_holds(&w->hold_off))
        log_error(w->log, "not accepting jobs until the problem is fixed", "why=\"%s\"", why);
    hold_off_begin(&w->hold_off, why);
}

void worker_forget_gone(struct worker *w) {
    int r = 0;

    for (size_t i = 0; r == 0 && i < w->gone_count; i++)
        r = journal_forget(w->journal, &w->gone[i]);
    if (r < 0) /* the next process names them again, which does no harm */
        log_warn(w->log, "cannot write the journal", "error=\"%s\"", err_name(r));
    w->gone_count = 0;
}

void worker_acknowledge(struct worker *w, const struct ref *ref) {
    bool journaled = false;
    int r = reports_forget(&w->reports, ref, &journaled);

    if (r != 0 || !journaled)
        return;
    r = journal_forget(w->journal, ref);
    if (r < 0)
        log_warn(w->log, "cannot write the journal", "error=\"%s\"", err_name(r));
}

void worker_kill(struct worker *w, const struct ref *ref, bool cancelled, bool now) {
    struct held *h = worker_find(w, ref);

    if (h && cancelled && now)
        attempt_kill(h->attempt, KEEPER_CAUSE_CANCELLED);
    else if (h && cancelled)
        attempt_stop(h->attempt, KEEPER_CAUSE_CANCELLED, UINT64_MAX);
    else if (h)
        attempt_kill(h->attempt, KEEPER_CAUSE_DISCARDED);
    else if (!cancelled)
        worker_acknowledge(w, ref); /* ended meanwhile: nobody wants the report */
}

void worker_stop_all(struct worker *w, enum keeper_cause cause, uint64_t grace_ms_max) {
    struct held *next;

    for (struct held *h = w->first; h; h = next) {
        next = h->next; /* one that was not started ends inside the call */
        attempt_stop(h->attempt, cause, grace_ms_max);
    }
}
