/* What the worker does with assignments, and with the ends of attempts. */
#include "base/chain.h"
#include "platform/os/clock.h"
#include "platform/os/host_state.h"
#include "worker/worker_impl.h"
#include "base/patterns.h"
#include "lib/schedule/cron_entry.h"
#include "worker/http/http.h"
#include "worker/keeper/exchange.h"
#include "worker/keeper/secrets.h"
#include "worker/scope_users.h"
#include "worker/spool.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define HOST_STATE_MS 1000
#define WAIT_S_MAX 60U /* between two assignments of an entry that must wait */
#define MAIL_PROBLEM_MS (24ULL * 3600 * 1000) /* the alarm ends earlier if a message is sent */

/* --- reporting --- */

/* Keep a report until it is acknowledged. A report that cannot be kept would leave the attempt
 * running for ever in the cluster's eyes; a new session that does not name it tells the truth. */
static void keep_report(struct worker *w, const struct ref *ref, Chronos__V1__AttemptReport *pb,
                        bool journal) {
    Chronos__V1__AttemptRef pb_ref;
    _cleanup_(bytes_unrefp) struct bytes *packed = NULL;
    int r;

    if (worker_cron_finish(w->cron, ref, pb))
        return;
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

static bool uses_http_slot(const struct worker *w, const struct attempt *a) {
    return w->o.http_slots > 0 && a->executor == &http_executor && !cron_run_is_name(a->ref.job_id);
}

/* Takes @a, also when it fails. */
static int held_add(struct worker *w, struct attempt *a, struct held **ret) {
    struct held *h = calloc(1, sizeof(*h));
    int r;

    if (!h) {
        a->executor->free(a);
        return -ENOMEM;
    }
    h->attempt = a;
    r = bytesmap_put(&w->by_ref, ref_key(&h->attempt->ref), h);
    if (r < 0) {
        a->executor->free(a);
        free(h);
        return r;
    }
    CHAIN_APPEND(w->first, w->last, h);
    w->transient_count += !a->executor->survives_restart;
    w->local_count += cron_run_is_name(a->ref.job_id);
    w->http_count += uses_http_slot(w, a);
    *ret = h;
    return 0;
}

int worker_on_adopted(void *arg, struct attempt *a) {
    struct worker *w = (struct worker *) arg;
    struct held *h;
    int r = held_add(w, a, &h);

    if (r == 0)
        r = forward_add(w->forward, &a->ref, NULL);
    return r < 0 ? r : seen_add(&w->seen, &a->ref);
}

static void start_later(struct worker *w, struct held *h) {
    ASSERT(w->queue_count < w->queue_cap);
    w->queue[(w->queue_head + w->queue_count) % w->queue_cap] = h;
    w->queue_count++;
    if (!uv_is_active((uv_handle_t *) &w->starter))
        (void) uv_idle_start(&w->starter, worker_on_starter);
}

/* The ring of attempts to start is short and this is rare: a cancel before the start. */
static void queue_remove(struct worker *w, const struct held *h) {
    size_t kept = 0;

    for (size_t i = 0; i < w->queue_count; i++) {
        struct held *x = w->queue[(w->queue_head + i) % w->queue_cap];

        if (x != h)
            w->queue[(w->queue_head + kept++) % w->queue_cap] = x;
    }
    w->queue_count = kept;
}

void worker_held_free(struct worker *w, struct held *h) {
    forward_end(w->forward, &h->attempt->ref, NULL);
    (void) bytesmap_del(&w->by_ref, ref_key(&h->attempt->ref));
    if (h->queued)
        queue_remove(w, h);
    if (w->paging == h)
        w->paging = NULL;
    h->spool = spool_free(h->spool);
    w->transient_count -= !h->attempt->executor->survives_restart;
    w->local_count -= cron_run_is_name(h->attempt->ref.job_id);
    w->http_count -= uses_http_slot(w, h->attempt);
    CHAIN_REMOVE_OF(w->first, w->last, h);
    h->attempt->executor->free(h->attempt);
    free(h);
}

/* --- paged inputs --- */

/* Fails the attempt @h, which has not started, and frees it. */
static void fail_paging(struct worker *w, struct held *h, const char *why) {
    report_not_started(w, &h->attempt->ref, why);
    worker_held_free(w, h);
    worker_advance(w);
}

static void fail_spool(struct worker *w, struct held *h, int r) {
    char why[128];

    (void) snprintf(why, sizeof(why), "cannot store the job's inputs: %s", err_name(r));
    fail_paging(w, h, why);
}

/* Requests a page for the first attempt from @h on that needs one. Returns false if none does. */
static bool request_page_from(struct worker *w, struct held *h) {
    Chronos__V1__ReadResultsRequest request = CHRONOS__V1__READ_RESULTS_REQUEST__INIT;
    Chronos__V1__AttemptRef ref;

    while (h && (!h->spool || spool_is_complete(h->spool)))
        h = h->next;
    if (!h)
        return false;
    ref_to_pb(&h->attempt->ref, &ref);
    request.attempt = &ref;
    spool_next(h->spool, &request);
    w->paging = h;
    w->awaits_page = true;
    /* If the stream ends, the next welcome repeats the request. */
    (void) session_send_pb(w->session, &WORKER_MESSAGE(READ_RESULTS, read_results, &request));
    return true;
}

void worker_request_page(struct worker *w) {
    /* The attempts take turns, so that a large step does not delay the others. */
    if (!w->awaits_page && !(w->paging && request_page_from(w, w->paging->next)))
        (void) request_page_from(w, w->first);
}

void worker_on_page(struct worker *w, const Chronos__V1__NodeResults *m) {
    struct held *h = w->awaits_page ? w->paging : NULL;
    const int r = h && m->page ? spool_add(h->spool, m->page) : 0;

    w->awaits_page = false;
    if (h && !m->page)
        fail_paging(w, h, m->error);
    else if (r < 0)
        fail_spool(w, h, r);
    else if (h && spool_is_complete(h->spool))
        start_later(w, h);
    worker_request_page(w);
}

/* --- assignments --- */

/* Returns true if @ref was assigned before. A node that lags can repeat a finished attempt. A new
 * cluster can reuse the reference of an attempt that is still being killed, and must then assign
 * the job again. */
static bool is_duplicate(struct worker *w, const struct ref *ref) {
    const struct held *h = worker_find(w, ref);

    if ((h && h->attempt->cause != KEEPER_CAUSE_DISCARDED) || reports_find(&w->reports, ref))
        log_debug(w->log, "ignored a duplicate assignment", "job=%s attempt=%" PRIu32, ref->job_id,
                  ref->attempt);
    else if (h && !seen_has(&w->seen, ref))
        report_released(w, ref, "an attempt of another cluster has the same reference");
    else if (h || seen_has(&w->seen, ref))
        log_warn(w->log,
                 "ignored an attempt that has already run here; if the cluster was created again, "
                 "restart this worker with a new data directory",
                 "job=%s attempt=%" PRIu32, ref->job_id, ref->attempt);
    else
        return false;
    return true;
}

bool worker_is_cut_off(const struct worker *w) {
    return lease_check(session_lease(w->session), clock_boot()) != LEASE_FINE;
}

static void give_up(struct worker *w, const struct ref *ref, const char *why) {
    forward_end(w->forward, ref, NULL);
    report_not_started(w, ref, why);
}

/* Returns a queued attempt, or NULL after reporting why there is none. */
static struct attempt *create(struct worker *w, const struct ref *ref,
                              const Chronos__V1__Assignment *a) {
    struct attempt *attempt = NULL;
    struct errtext e = {.s = ""};
    size_t i = 0;
    int r;

    while (executor_table[i] && !executor_table[i]->accepts(a->spec))
        i++;
    if (!executor_table[i]) {
        report_not_started(
            w, ref, "the job's payload is empty, or this worker's version does not support it");
        return NULL;
    }
    r = seen_add(&w->seen, ref);
    if (r == 0 && scope_users_apply(&w->o.users, a->spec))
        r = worker_open_way(w);
    if (r == 0)
        r = forward_add(w->forward, ref, a);
    if (r == 0)
        r = executor_table[i]->create(w->env.states[i], ref, a, &attempt, &e);
    if (r != 0)
        give_up(w, ref, r == EXECUTOR_E_REJECTED ? e.s : err_name(r));
    else /* an HTTP job has no author_scope, so all of them are one holder */
        attempt->holder = holder_id(slice_of_text(
            a->spec->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_HTTP ? "/http"
                                                                         : a->spec->author_scope));
    return r == 0 ? attempt : NULL;
}

/* Returns the label crontab.entry of the job of @a, or NULL. */
static const char *entry_label(const Chronos__V1__Assignment *a) {
    for (size_t i = 0; i < a->spec->n_labels; i++)
        if (strcmp(a->spec->labels[i]->key, CRONTAB_ENTRY_LABEL) == 0)
            return a->spec->labels[i]->value;
    return NULL;
}

static void assign_to_executor(struct worker *w, const struct ref *ref,
                               const Chronos__V1__Assignment *a) {
    const bool http = w->o.http_slots > 0 && http_executor.accepts(a->spec);
    const uint32_t slots = http ? w->o.http_slots : w->o.slots;
    Chronos__V1__Assignment checked = *a;
    struct attempt *attempt;
    struct held *h;
    int r;

    if ((http ? w->http_count : w->by_ref.count - w->local_count - w->http_count) >= slots) {
        log_error(w->log, "released a job: all slots are in use", "job=%s slots=%" PRIu32,
                  ref->job_id, slots);
        report_released(w, ref, "the worker has no free slot");
        return;
    }
    checked.is_entry = a->is_entry && entry_label(a); /* is_stale_entry() has verified the label */
    attempt = create(w, ref, &checked);
    if (!attempt)
        return;
    if ((r = held_add(w, attempt, &h)) < 0) {
        give_up(w, ref, err_name(r));
        return;
    }
    h->queued = true;
    h->is_entry = entry_label(a);
    if (h->is_entry)
        worker_cron_assigned(w->cron, a);
    if (a->n_paged_results == 0)
        start_later(w, h);
    else if ((r = spool_new(w->work_fd, ref, a, &h->spool)) < 0)
        fail_spool(w, h, r);
    else
        worker_request_page(w);
}

void worker_start_local(struct worker *w, const struct ref *ref, const Chronos__V1__Assignment *a) {
    struct attempt *attempt = create(w, ref, a);
    struct held *h;
    const int r = attempt ? held_add(w, attempt, &h) : 0;

    if (r < 0)
        give_up(w, ref, err_name(r));
    else if (attempt && attempt->executor->start(attempt, clock_boot()) != 0)
        worker_on_ended(w, attempt);
}

/* Returns true if @queue is allowed. A node older than feature level 4 ignores the worker's list.
 */
static bool takes_queue(const struct worker *w, const char *queue) {
    return !w->o.queues || w->o.queues[0] == '\0' ||
           patterns_cover(slice_of_text(w->o.queues), ',', slice_of_text(queue));
}

/* Of the mirrored entries, only those with @reboot have no limit for their start. */
static bool is_boot_entry(const Chronos__V1__Assignment *a) {
    return a->spec->queue_timeout_ms == 0;
}

/* Returns true if @a mirrors a crontab entry that this host does not have. The cluster can be out
 * of date, for example after a restore, and another holder of a worker's token can have changed it.
 */
static bool is_stale_entry(const struct worker *w, const Chronos__V1__Assignment *a) {
    const char *label = entry_label(a), *last = label ? strrchr(label, '-') : NULL;
    /* A removed line may still run for an earlier tick, but is not retried. */
    const bool has_tick = !is_boot_entry(a) && a->tick_ms > 0 && (!a->is_extra || a->is_manual);
    const int64_t tick_ms = has_tick ? a->tick_ms : clock_wall().ms;
    char digest[WORKER_DIR_DIGEST_BYTES];

    return label && (!last || !worker_dir_job_digest(w->directory, a->spec, digest) ||
                     strcmp(last + 1, digest) != 0 ||
                     !(worker_cron_has_entry(w->cron, label) ||
                       worker_dir_has_entry(w->data_path, label, tick_ms)));
}

/* A boot starts its runs before the mirror can update the cluster. A stale @reboot entry is thus
 * normal after an edit while the worker was stopped, and its run is cancelled instead of failed.
 * So is a tick that cron may have run, as on a replacement host, because a retry would repeat it.
 */
static void report_stale_entry(struct worker *w, const struct ref *ref,
                               const Chronos__V1__Assignment *a) {
    const bool is_crons =
        worker_cron_note_stray(w->cron, a->tick_ms) && a->is_entry && !a->is_extra;

    report_simple(
        w, ref,
        is_boot_entry(a) || is_crons ? CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_CANCELLED
                                     : CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_FAILED,
        CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_START,
        is_crons ? "this host does not mirror its crontabs, so cron may have run the entry; "
                   "to take the entries over, run \"chronos cron enable\" there"
                 : "this host's crontabs no longer have this version of the entry, or the host "
                   "does not mirror them; run \"chronos cron status\" there");
}

/* Returns true if the host does not start the crontab entry of @a, after reporting that. */
static bool refuses_entry(struct worker *w, const struct ref *ref,
                          const Chronos__V1__Assignment *a) {
    Chronos__V1__AttemptReport pb = CHRONOS__V1__ATTEMPT_REPORT__INIT;
    enum host_permit why = HOST_PERMITTED;
    const enum host_cron_verdict verdict = worker_cron_arbitrate(w->cron, a, entry_label(a), &why);
    char message[160];

    if (verdict == HOST_CRON_START || verdict == HOST_CRON_IGNORE)
        return verdict == HOST_CRON_IGNORE;
    (void) snprintf(message, sizeof(message), "the entry did not start, because %s",
                    why != HOST_PERMITTED       ? host_permit_because(why)
                    : verdict == HOST_CRON_WAIT ? "its host was reading its schedules"
                                                : "its host has decided this start itself");
    pb.message = message;
    pb.started_at_ms = pb.finished_at_ms = clock_wall().ms;
    if (verdict == HOST_CRON_WAIT) {
        pb.outcome = CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_SNOOZED;
        pb.retry_after_ms = 1000L * MIN(ref->attempt, WAIT_S_MAX);
    } else {
        pb.outcome = CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_CANCELLED;
        pb.reason = CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_START;
    }
    keep_report(w, ref, &pb, false);
    return true;
}

void worker_assign(struct worker *w, const Chronos__V1__Assignment *a) {
    char name[REF_NAME_BYTES_MAX];
    struct ref ref;

    if (ref_from_pb(a->attempt, &ref) != 0 || !a->spec || cron_run_is_name(ref.job_id)) {
        log_warn(w->log, "ignored a malformed assignment from the node", "%s", "");
        return;
    }
    if (is_duplicate(w, &ref))
        return;
    /* A new or restored cluster can reuse the name of an attempt whose output is still stored. */
    ref_name(&ref, name);
    retention_remove(&w->retention, name);
    if (worker_is_cut_off(w)) { /* the node may be behind: a hello brings what still holds */
        session_abandon(w->session, "the node assigns jobs, but the leader does not respond");
        return;
    }
    if (w->o.max_jobs > 0 && w->jobs_taken == w->o.max_jobs) { /* it was a predecessor's */
        report_released(w, &ref, "the worker has reached its limit of jobs");
        return;
    }
    w->jobs_taken += w->o.max_jobs > 0;
    if (entry_label(a) && refuses_entry(w, &ref, a))
        return;
    if (w->phase != WORKER_RUNNING)
        report_released(w, &ref, "the worker is stopping");
    else if (w->drained)
        report_released(w, &ref, "the worker is drained");
    else if (hold_off_holds(&w->hold_off))
        report_released(w, &ref, w->hold_off.why);
    else if (!takes_queue(w, a->spec->queue))
        report_not_started(w, &ref, "the worker does not take this queue");
    else if (is_stale_entry(w, a))
        report_stale_entry(w, &ref, a);
    else if (a->inputs_error[0] != '\0')
        report_not_started(w, &ref, a->inputs_error);
    else if (a->spec->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_NOOP)
        report_simple(w, &ref, CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_COMPLETED,
                      CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_UNSPECIFIED, "");
    else if (a->secrets_error[0] != '\0')
        report_not_started(w, &ref, a->secrets_error);
    else
        assign_to_executor(w, &ref, a);
}

static void start_one(struct worker *w, struct held *h) {
    const struct ref *ref = &h->attempt->ref;
    int r;

    if (worker_is_cut_off(w)) {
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
    if (h->attempt->executor->start(h->attempt, session_lease(w->session)->renewed) != 0)
        worker_on_ended(w, h->attempt);
}

void worker_on_starter(uv_idle_t *t) {
    struct worker *w = (struct worker *) t->data;

    for (int i = 0; i < WORKER_STARTS_PER_TURN && w->queue_count > 0; i++) {
        struct held *h = w->queue[w->queue_head];

        w->queue_head = (w->queue_head + 1) % w->queue_cap;
        w->queue_count--;
        h->queued = false;
        start_one(w, h);
    }
    if (w->queue_count == 0)
        (void) uv_idle_stop(t);
}

/* --- the ends --- */

void worker_on_runs(void *arg, struct attempt *a, pid_t pid, uint64_t start_ticks) {
    struct worker *w = (struct worker *) arg;
    int r = pid == 0 ? 0 : journal_started(w->journal, &a->ref, pid, start_ticks);

    if (r < 0) /* its mark in the environment finds it too */
        log_error(w->log, "cannot write the journal", "error=\"%s\"", err_name(r));
    hold_off_started(&w->hold_off);
    /* An adopted attempt has not received the last contact yet. */
    a->executor->contact(a, session_lease(w->session)->renewed);
}

/* Returns true if the host is known not to be shutting down, even if the worker's container is. A
 * shutdown can signal a keeper before the worker, so host_stops is not enough. The result is
 * cached, because attempts end together. */
static bool host_continues(struct worker *w) {
    if (!w->host_stops && mono_reached(clock_mono(), w->host_continues_end)) {
        const enum host_state state = host_state_read();

        w->host_continues = state == HOST_RUNNING || state == HOST_CONTAINER;
        w->host_continues_end = mono_add_ms(clock_mono(), HOST_STATE_MS);
    }
    return w->host_continues;
}

/* States why the worker has stopped @h. Without a reason, a job that may start only once is lost.
 */
static void explain_release(struct worker *w, const struct held *h,
                            Chronos__V1__AttemptReport *io) {
    const bool is_entry = h->is_entry || cron_run_is_name(h->attempt->ref.job_id);
    const bool is_drained = h->is_drained || w->drained;

    if (h->attempt->grace_expired && w->grace_cut)
        log_warn(w->log, "killed a job during its cleanup, because the worker got another signal",
                 "job=%s", h->attempt->ref.job_id);
    else if (h->attempt->grace_expired)
        log_warn(w->log,
                 "killed a job that did not exit after SIGTERM; to allow a longer cleanup, raise "
                 "the job's kill_grace, and raise worker.drain_grace (--grace) if it is lower",
                 "job=%s drain_grace_ms=%" PRIu64, h->attempt->ref.job_id, w->o.drain_grace_ms);
    if (!is_drained || is_entry) {
        io->reason = CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_INTERRUPTED;
        io->host_continues = host_continues(w);
    }
    if (is_entry && (is_drained || w->host_stops))
        io->message = (char *) (uintptr_t) (is_drained ? "the drain of its worker stopped it"
                                                       : "the shutdown of its host stopped it");
    worker_cron_interrupt(w->cron, &h->attempt->ref, io);
}

static void report_ended(struct worker *w, const struct held *h) {
    Chronos__V1__AttemptReport pb = CHRONOS__V1__ATTEMPT_REPORT__INIT;
    const struct attempt *a = h->attempt;
    size_t tail_max = reports_tail_max(&w->reports);

    if (h->queued) {
        attempt_report_cause(a->cause, "", &pb);
        pb.started_at_ms = pb.finished_at_ms = clock_wall().ms;
    } else {
        a->executor->report(a, &pb);
    }
    if (a->cause == KEEPER_CAUSE_RELEASED &&
        pb.outcome == CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_RELEASED)
        explain_release(w, h, &pb);
    forward_end(w->forward, &a->ref, &pb);
    if (pb.output_tail.len > tail_max) {
        pb.output_tail.data += pb.output_tail.len - tail_max;
        pb.output_tail.len = tail_max;
    }
    keep_report(w, &a->ref, &pb, true);
}

static int remove_directories(struct worker *w, const char *name) {
    static const char *const suffixes[] = {SECRETS_DIRECTORY_SUFFIX, EXCHANGE_DIRECTORY_SUFFIX, ""};
    char full[NAME_MAX + 1];
    int r = 0;

    for (size_t i = 0; r == 0 && i < ARRAY_LEN(suffixes); i++) {
        (void) snprintf(full, sizeof(full), "%s%s", name, suffixes[i]);
        r = sweep_remove(&w->sweep, w->work_fd, full);
    }
    return r;
}

void worker_on_ended(void *arg, struct attempt *a) {
    struct worker *w = (struct worker *) arg;
    struct held *h = worker_find(w, &a->ref);
    struct ref ref = a->ref;
    char name[REF_NAME_BYTES_MAX];
    int r = 0;

    ASSERT(h && h->attempt == a);
    ref_name(&ref, name);
    if (a->ran)
        hold_off_started(&w->hold_off);
    if (a->cause == KEEPER_CAUSE_DISCARDED)
        r = journal_forget(w->journal, &ref);
    else
        report_ended(w, h);
    worker_cron_end_boot_run(w->cron, &ref);
    if (r == 0 && a->output_stored > 0)
        r = retention_add(&w->retention, name, a->output_stored, a->holder);
    if (r == 0 && a->directory_left)
        r = remove_directories(w, name);
    if (r < 0)
        log_warn(w->log, "cannot remove the private directory or output of a finished job",
                 "job=%s error=\"%s\"", ref.job_id, err_name(r));
    worker_held_free(w, h);
    logread_wake(&w->logread, &ref);
    worker_plan_exit(w);
    worker_advance(w);
}

void worker_on_trouble(void *arg, const char *why) {
    struct worker *w = (struct worker *) arg;

    if (!hold_off_holds(&w->hold_off))
        log_error(w->log, "not accepting jobs until the problem is fixed", "why=\"%s\"", why);
    hold_off_begin(&w->hold_off, why);
}

void worker_on_mail(void *arg, const struct attempt *a, const char *problem) {
    struct worker *w = arg;

    w->mail_problem_end = mono_add_ms(clock_boot(), problem[0] ? MAIL_PROBLEM_MS : 0);
    if (!problem[0])
        return;
    log_warn(w->log, "cannot mail the output of a job", "job=%s error=\"%s\"", a->ref.job_id,
             problem);
    (void) snprintf(w->mail_problem, sizeof(w->mail_problem),
                    "the output of a job was not mailed: %s", problem);
    session_tell(w->session);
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

void worker_stop_attempt(struct worker *w, struct held *h, enum keeper_cause cause,
                         uint64_t grace_ms_max) {
    if (h->queued) {
        h->attempt->cause = cause;
        worker_on_ended(w, h->attempt);
    } else {
        h->attempt->executor->stop(h->attempt, cause, grace_ms_max);
    }
}

/* Cancels the job of @h, and leaves its process running. Its keeper still collects the output. */
static void abandon(struct worker *w, struct held *h) {
    Chronos__V1__AttemptReport pb = CHRONOS__V1__ATTEMPT_REPORT__INIT;
    char message[] = "cron runs the crontabs again, so the process was left running";

    host_boot_cancel(&pb);
    pb.message = message;
    pb.started_at_ms = pb.finished_at_ms = clock_wall().ms;
    keep_report(w, &h->attempt->ref, &pb, true);
    worker_held_free(w, h);
    worker_advance(w);
}

/* After `cron disable`, nothing would start a stopped @reboot entry again before the next boot. */
static bool belongs_to_cron(const struct worker *w, const struct held *h) {
    return !h->queued && !w->host_stops && worker_cron_is_boot_run(w->cron, &h->attempt->ref) &&
           worker_dir_cron_mode(w->data_path) != CRON_MODE_MIRROR;
}

void worker_kill(struct worker *w, const struct ref *ref, bool cancelled, bool now) {
    enum keeper_cause cause = cancelled ? KEEPER_CAUSE_CANCELLED : KEEPER_CAUSE_DISCARDED;
    struct held *h = worker_find(w, ref);

    if (h && !cancelled && belongs_to_cron(w, h)) {
        abandon(w, h);
        return;
    }
    /* No result is reported, as after a move to another cluster, so an @reboot entry is due again.
     */
    if (h && !cancelled)
        worker_cron_interrupt(
            w->cron, ref,
            &(Chronos__V1__AttemptReport){
                .outcome = CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_RELEASED});
    if (h && (h->queued || (cancelled && !now)))
        worker_stop_attempt(w, h, cause, UINT64_MAX);
    else if (h)
        h->attempt->executor->kill(h->attempt, cause);
    else if (!cancelled)
        worker_acknowledge(w, ref); /* it has ended, and its report is no longer needed */
}

void worker_stop_all(struct worker *w, enum keeper_cause cause, uint64_t grace_ms_max) {
    struct held *next;

    for (struct held *h = w->first; h; h = next) {
        next = h->next;
        if (w->leaving && h->attempt->executor->survives_restart)
            continue;
        h->is_drained = h->is_drained || w->drained;
        if (cause == KEEPER_CAUSE_RELEASED && belongs_to_cron(w, h))
            abandon(w, h);
        else
            worker_stop_attempt(w, h, cause, grace_ms_max);
    }
    if (w->first)
        session_tell(w->session); /* so that `chronos why` shows the stops at once */
}
