#include "worker/worker.h"

#include "common/client/worker_dir.h"
#include "platform/os/clock.h"
#include "platform/os/host_state.h"
#include "worker/worker_impl.h"
#include "platform/os/files.h"
#include "platform/process/procstat.h"
#include "lib/job/queue_list.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>
#include <xxhash.h>

/* Reports of no-ops wait beside those of the slots. */
#define USER_LOOKUP_BYTES ((size_t) 4 * 1024 * 1024)
#define REPORTS_EXTRA 16384

/* --- options --- */

static bool id_valid(const char *id) {
    size_t len = strlen(id);

    if (len == 0 || len > WORKER_ID_BYTES_MAX)
        return false;
    return strspn(id, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-") == len;
}

static int check_options(const struct worker_options *o, struct errtext *reterr) {
    if (!id_valid(o->id)) {
        errtext_set(reterr, "worker id \"%.100s\": must be 1 to 64 characters of [A-Za-z0-9._-]",
                    o->id);
        return ERR_CONFIG;
    }
    if (o->slots < 1 || o->slots > WORKER_SLOTS_MAX) {
        errtext_set(reterr, "slots %" PRIu32 ": must be from 1 to %d", o->slots, WORKER_SLOTS_MAX);
        return ERR_CONFIG;
    }
    if (o->nodes_count < 1 || o->nodes_count > SESSION_ADDRESSES_MAX) {
        errtext_set(reterr, "%zu node addresses: must be from 1 to %d", o->nodes_count,
                    SESSION_ADDRESSES_MAX);
        return ERR_CONFIG;
    }
    if (o->labels_count > WORKER_LABELS_MAX) {
        errtext_set(reterr, "%zu labels: at most %d are allowed", o->labels_count,
                    WORKER_LABELS_MAX);
        return ERR_CONFIG;
    }
    if (o->ephemeral && (o->keep_jobs || worker_dir_cron_mode(o->data_dir) != CRON_MODE_OFF)) {
        errtext_set(reterr, "an ephemeral worker cannot %s, because it is not expected to return",
                    o->keep_jobs ? "use --keep-jobs" : "run the crontabs of its host");
        return ERR_CONFIG;
    }
    if (o->queues && !queue_list_check(o->queues, "--queues", reterr))
        return ERR_CONFIG;
    return run_as_check(&o->users, reterr);
}

static int copy_labels(struct worker *w) {
    size_t bytes = 1;
    char *p;

    for (size_t i = 0; i < w->o.labels_count; i++)
        bytes += strlen(w->o.labels[i].key) + strlen(w->o.labels[i].value) + 2;
    w->labels = p = calloc(1, bytes);
    if (!p)
        return -ENOMEM;
    for (size_t i = 0; i < w->o.labels_count; i++) {
        p = stpcpy(p, w->o.labels[i].key) + 1;
        p = stpcpy(p, w->o.labels[i].value) + 1;
    }
    w->labels_count = w->o.labels_count;
    return 0;
}

/* --- what an earlier process left --- */

static void on_seen(void *arg, const struct ref *ref) {
    struct worker *w = (struct worker *) arg;

    (void) !seen_add(&w->seen, ref); /* without memory the open fails right after */
}

static int read_boot_id(char *ret, size_t bytes) {
    ssize_t n = files_read_text("/proc/sys/kernel/random/boot_id", ret, bytes);

    if (n <= 0)
        return n < 0 ? (int) n : -EIO;
    ret[strcspn(ret, "\n")] = '\0';
    return 0;
}

static int report_again(struct worker *w, const struct ref *ref) {
    _cleanup_(bytes_unrefp) struct bytes *report = NULL;
    int r = journal_report(w->journal, ref, &report);

    if (r == 0)
        r = reports_add(&w->reports, ref, report, true);
    ASSERT(r <= 0);
    return r;
}

static bool is_running(const struct journal_entry *e) {
    struct procstat_ids ids;

    return e->state == JOURNAL_STARTED && procstat_read_ids(e->pid, &ids) == 0 &&
           ids.start_ticks == e->start_time && ids.state != 'Z';
}

/* Lets the executors adopt or terminate the previous worker's attempts. The journal's other entries
 * are reported again if they have ended, and as lost if they have not. */
static int recover(struct worker *w, struct errtext *reterr) {
    _cleanup_(freep) struct journal_entry *entries = NULL;
    _cleanup_(freep) bool *was_running = NULL;
    struct journal_entry e;
    size_t pos = 0, count = 0, i = 0;
    int r = 0;

    while (journal_next(w->journal, &pos, &e))
        count++;
    entries = calloc(count + 1, sizeof(*entries));
    w->gone = calloc(count + 1, sizeof(*w->gone));
    was_running = calloc(count + 1, sizeof(*was_running));
    if (!entries || !w->gone || !was_running)
        return -ENOMEM;
    for (pos = 0; journal_next(w->journal, &pos, &entries[i]); i++)
        was_running[i] = is_running(&entries[i]);
    for (i = 0; r == 0 && executor_table[i]; i++)
        if (executor_table[i]->recover)
            r = executor_table[i]->recover(w->env.states[i], entries, count, reterr);
    for (i = 0; r == 0 && i < count; i++)
        if (was_running[i] && !worker_find(w, &entries[i].ref))
            w->gone[w->gone_count++] = entries[i].ref;
    w->killed_count = w->gone_count;
    for (i = 0; r == 0 && i < count; i++) {
        if (entries[i].state == JOURNAL_ENDED)
            r = report_again(w, &entries[i].ref);
        else if (!was_running[i] && !worker_find(w, &entries[i].ref))
            w->gone[w->gone_count++] = entries[i].ref;
    }
    /* The attempts that a crashed predecessor has left count toward the limit. */
    w->jobs_taken = (uint32_t) MIN(MAX(count, w->by_ref.count), (size_t) w->o.max_jobs);
    if (r == 0 && w->first)
        log_info(w->log, "adopted the jobs of a previous worker", "attempts=%zu", w->by_ref.count);
    return r;
}

static int open_executors(struct worker *w, struct errtext *reterr) {
    int r = 0;

    w->env = (struct executor_env){.loop = w->loop,
                                   .log = w->log,
                                   .options = &w->o,
                                   .data_fd = w->data_fd,
                                   .output_fd = w->output_fd,
                                   .work_path = w->work_path,
                                   .instance = w->instance,
                                   .lease_ms = LEASE_MS_DEFAULT,
                                   .on_adopted = worker_on_adopted,
                                   .on_runs = worker_on_runs,
                                   .on_trouble = worker_on_trouble,
                                   .on_mail = worker_on_mail,
                                   .on_ended = worker_on_ended,
                                   .arg = w};
    for (size_t i = 0; r == 0 && executor_table[i]; i++)
        r = executor_table[i]->open(&w->env, &w->env.states[i], reterr);
    return r;
}

static int open_forward(struct worker *w, struct errtext *reterr) {
    const struct forward_options o = {.setting = w->o.forward_output,
                                      .worker_id = w->id,
                                      .data_fd = w->data_fd,
                                      .output_fd = w->output_fd,
                                      .log = w->log};

    return forward_new(&o, &w->forward, reterr);
}

static bool is_held(void *arg, const struct ref *ref) {
    return worker_find(arg, ref);
}

static int open_state(struct worker *w, struct errtext *reterr) {
    char boot_id[JOURNAL_BOOT_ID_BYTES_MAX];
    int r = read_boot_id(boot_id, sizeof(boot_id));

    if (r == 0)
        r = journal_open(w->data_fd, boot_id, on_seen, w, &w->journal, reterr);
    if (r == 0 && journal_torn_bytes(w->journal) > 0)
        log_warn(w->log, "ignored a truncated record at the end of the journal", "bytes=%" PRIu64,
                 journal_torn_bytes(w->journal));
    if (r == 0) {
        w->place = XXH3_64bits_withSeed(boot_id, strlen(boot_id),
                                        XXH3_64bits(w->instance, strlen(w->instance)));
        w->knows_all = journal_is_complete(w->journal);
        r = open_executors(w, reterr);
    }
    if (r == 0)
        r = open_forward(w, reterr);
    if (r == 0)
        r = recover(w, reterr);
    if (r < 0)
        return r;
    forward_end_others(w->forward, is_held, w);
    retention_init(&w->retention, w->output_fd,
                   w->o.output_bytes_max ? w->o.output_bytes_max : RETENTION_BYTES_DEFAULT,
                   w->o.output_count_max ? w->o.output_count_max : RETENTION_COUNT_DEFAULT);
    w->retention_open = true;
    r = retention_load(&w->retention, worker_holds, w);
    if (r == 0)
        r = sweep_init(&w->sweep, w->loop, w->data_fd, w->log);
    if (r < 0)
        return r;
    w->sweep_open = true;
    w->handles_open++;
    return worker_sweep(w);
}

/* --- phases of stopping --- */

static void on_phase(uv_timer_t *t);

void worker_unsettle(struct worker *w) {
    if (w->phase != WORKER_FLUSHING || !w->settling)
        return;
    w->settling = false;
    (void) uv_timer_start(&w->phase_timer, on_phase, WORKER_FLUSH_MS, 0);
}

static void finish(struct worker *w) {
    const struct forward_status s = forward_status(w->forward);

    if (w->phase != WORKER_FORWARDING) {
        w->phase = WORKER_FORWARDING;
        w->forward_until.ns =
            MAX(w->forward_until.ns, mono_add_ms(clock_mono(), WORKER_FORWARD_MS).ns);
        session_stop(w->session);
    }
    if (w->left_voluntarily)
        w->forward_until.ns =
            MAX(w->forward_until.ns, mono_add_ms(s.delivered_at, WORKER_STALL_MS).ns);
    if (s.waiting > 0 && !mono_reached(clock_mono(), w->forward_until)) {
        (void) uv_timer_start(&w->phase_timer, on_phase, WORKER_SETTLE_MS, 0);
        return;
    }
    if (w->o.ephemeral && s.waiting + s.lost > 0) {
        log_error(w->log, "exiting with unforwarded output",
                  "attempts=%" PRIu32 " bytes=%" PRIu64 " attempts_lost_earlier=%" PRIu32,
                  s.waiting, s.waiting_bytes, s.lost);
        w->failure = "some output of jobs was not forwarded; check the destination's reader";
    } else if (s.waiting > 0) {
        log_warn(w->log, "stopping with unforwarded output; forwarding resumes at the next start",
                 "attempts=%" PRIu32, s.waiting);
    }
    w->phase = WORKER_STOPPED;
    (void) uv_timer_stop(&w->phase_timer);
    w->o.on_stopped(w->o.arg);
}

/* Notifies the cluster that the worker exits, so that it is not reported as lost. */
static void say_goodbye(struct worker *w) {
    Chronos__V1__WorkerGoodbye goodbye = CHRONOS__V1__WORKER_GOODBYE__INIT;

    (void) session_send_pb(w->session, &WORKER_MESSAGE(GOODBYE, goodbye, &goodbye));
}

/* The worker keeps accepting jobs after its goodbye. The cluster removes it only if none was
 * assigned, so no job has to be requeued. A client that is reading output may finish first. */
static void on_exit_timer(uv_timer_t *t) {
    struct worker *w = t->data;

    if (w->first)
        (void) uv_timer_stop(t); /* the end of the attempt restarts it */
    if (w->first || reports_count(&w->reports) > 0 || w->logread.count > 0)
        return;
    if (w->is_rejected && w->phase == WORKER_RUNNING) {
        w->needs_consent = false;
        w->failure = "the cluster rejects this worker; the preceding warnings give the reason";
        worker_stop(w);
    } else {
        say_goodbye(w);
    }
}

void worker_plan_exit(struct worker *w) {
    const bool is_done =
        w->phase != WORKER_RUNNING || (w->o.max_jobs > 0 && w->jobs_taken == w->o.max_jobs);

    if (w->needs_consent && (is_done || w->o.exit_when_idle_ms > 0))
        (void) uv_timer_start(&w->exit_timer, on_exit_timer, is_done ? 0 : w->o.exit_when_idle_ms,
                              WORKER_GOODBYE_MS);
}

void worker_on_removed(struct worker *w) {
    log_info(w->log, "left the cluster", "worker=%s", w->id);
    w->left_voluntarily = w->phase == WORKER_RUNNING;
    w->phase = WORKER_FORWARDING;
    w->forward_until =
        mono_add_ms(clock_mono(),
                    MAX(w->o.drain_ms, w->left_voluntarily ? WORKER_STALL_MS : WORKER_FORWARD_MS));
    session_stop(w->session);
    (void) uv_timer_start(&w->phase_timer, on_phase, 0, 0);
}

void worker_on_disconnected(struct worker *w) {
    if (w->said_goodbye)
        (void) uv_timer_start(&w->phase_timer, on_phase, 0, 0);
}

static void enter_releasing(struct worker *w) {
    w->phase = WORKER_RELEASING;
    (void) uv_timer_stop(&w->phase_timer);
    worker_stop_all(w, KEEPER_CAUSE_RELEASED, w->o.drain_grace_ms);
    worker_advance(w);
}

/* Exits while the attempts that survive a restart keep running. Queued attempts are released, and
 * the others may run for drain_ms. */
static void leave(struct worker *w) {
    struct held *next;

    if (w->transient_count > 0)
        log_info(w->log, "waiting for HTTP requests, which cannot be adopted", "requests=%zu",
                 (size_t) w->transient_count);
    log_info(w->log, "exiting; jobs keep running until the next worker adopts them", "attempts=%zu",
             w->by_ref.count);
    w->leaving = true;
    w->phase = WORKER_DRAINING;
    (void) uv_timer_start(&w->phase_timer, on_phase, w->o.drain_ms, 0);
    session_tell(w->session);
    for (struct held *h = w->first; h; h = next) {
        next = h->next;
        if (h->queued)
            worker_stop_attempt(w, h, KEEPER_CAUSE_RELEASED, 0);
    }
    worker_advance(w);
}

void worker_advance(struct worker *w) {
    bool idle = w->leaving ? w->queue_count == 0 && w->transient_count == 0 : !w->first;

    if ((w->phase == WORKER_DRAINING || w->phase == WORKER_RELEASING) && idle) {
        w->phase = WORKER_FLUSHING;
        (void) uv_timer_start(&w->phase_timer, on_phase, WORKER_FLUSH_MS, 0);
    }
    if (w->phase == WORKER_FLUSHING && !w->settling && reports_count(&w->reports) == 0 &&
        !worker_cron_is_reporting(w->cron) && session_drain_known(w->session)) {
        w->settling = true; /* never from inside a callback */
        (void) uv_timer_start(&w->phase_timer, on_phase,
                              session_state(w->session) == SESSION_ACTIVE ? WORKER_SETTLE_MS : 0,
                              0);
    }
}

static void on_phase(uv_timer_t *t) {
    struct worker *w = (struct worker *) t->data;

    if (w->phase == WORKER_RUNNING) {
        log_warn(w->log, "drain timeout expired; releasing running jobs to other workers",
                 "attempts=%zu", w->by_ref.count);
        w->drained = true;
        worker_stop_all(w, KEEPER_CAUSE_RELEASED, w->o.drain_grace_ms);
    } else if (w->phase == WORKER_DRAINING) {
        log_warn(w->log, "shutdown timeout expired; releasing running jobs to other workers",
                 "attempts=%zu", w->by_ref.count);
        enter_releasing(w);
    } else if (w->phase == WORKER_FLUSHING && w->needs_consent &&
               (reports_count(&w->reports) > 0 ||
                (session_lease(w->session)->held && !worker_is_cut_off(w)))) {
        /* No later process would send the results, or requeue an assignment that is on its way. */
        (void) uv_timer_start(&w->phase_timer, on_phase, WORKER_GOODBYE_MS, 0);
    } else if (w->phase == WORKER_FLUSHING && (w->host_stops || w->failure) && !w->said_goodbye &&
               session_state(w->session) == SESSION_ACTIVE) {
        w->said_goodbye = true;
        (void) uv_timer_start(&w->phase_timer, on_phase, WORKER_FLUSH_MS, 0);
        say_goodbye(w);
    } else if (w->phase == WORKER_FLUSHING) {
        if (reports_count(&w->reports) > 0)
            log_warn(w->log,
                     "stopping with unconfirmed results; they will be resent at the next start",
                     "reports=%zu", reports_count(&w->reports));
        finish(w);
    } else if (w->phase == WORKER_FORWARDING) {
        finish(w);
    }
}

/* The worker stays what it is: no phase of stopping begins. Said again (after a reconnect) it
 * counts anew with what the node then says is left. */
void worker_drain(struct worker *w, bool on, int64_t timeout_ms) {
    if (w->phase != WORKER_RUNNING)
        return; /* it stops anyway, and the timer belongs to that */
    if (!on && !w->drained && !uv_is_active((uv_handle_t *) &w->phase_timer))
        return;
    log_info(w->log, on ? "drained by an operator" : "drain cancelled",
             "attempts=%zu timeout_ms=%lld", w->by_ref.count, (long long) timeout_ms);
    (void) uv_timer_stop(&w->phase_timer);
    w->drained = on && timeout_ms <= 0; /* the next message can be an assignment */
    if (on)
        (void) uv_timer_start(&w->phase_timer, on_phase, timeout_ms > 0 ? (uint64_t) timeout_ms : 0,
                              0);
}

void worker_stop(struct worker *w) {
    w->forward_until.ns = w->left_voluntarily ? mono_add_ms(clock_mono(), w->o.drain_ms).ns : 0;
    w->left_voluntarily = false;
    if (w->phase == WORKER_RUNNING) {
        const enum host_state state = host_state_read();

        w->host_stops = state == HOST_STOPPING || state == HOST_CONTAINER;
        w->host_continues = state == HOST_RUNNING || state == HOST_CONTAINER;
    }
    if (w->phase == WORKER_RUNNING && w->o.keep_jobs && !w->host_stops) {
        leave(w);
    } else if (w->phase == WORKER_RUNNING) {
        log_info(w->log, "stopping", "attempts=%zu drain_ms=%" PRIu64, w->by_ref.count,
                 w->o.drain_ms);
        w->phase = WORKER_DRAINING;
        w->drained = false;
        w->forward_until = mono_add_ms(clock_mono(), w->o.drain_ms);
        (void) uv_timer_start(&w->phase_timer, on_phase, w->o.drain_ms, 0);
        session_tell(w->session);
        /* An @reboot entry that still runs is a daemon, which would only delay the shutdown. */
        for (struct held *h = w->host_stops ? w->first : NULL, *next; h; h = next) {
            next = h->next;
            if (worker_cron_is_boot_run(w->cron, &h->attempt->ref))
                worker_stop_attempt(w, h, KEEPER_CAUSE_RELEASED, UINT64_MAX);
        }
        worker_advance(w);
    } else if (w->phase == WORKER_DRAINING) {
        enter_releasing(w);
    } else if (w->phase == WORKER_RELEASING) {
        w->grace_cut = true;
        worker_stop_all(w, KEEPER_CAUSE_RELEASED, /* grace_ms_max= */ 0);
    } else if (w->phase == WORKER_FLUSHING) {
        w->needs_consent = false;
    }
    worker_plan_exit(w);
}

/* --- life --- */

static void on_prepare(uv_prepare_t *p) {
    struct worker *w = p->data;

    worker_flush(w);
    worker_cron_flush(w->cron);
}

/* The parent never writes; readable means that its end was closed. */
static void on_parent(uv_poll_t *p, int status, int events) {
    struct worker *w = (struct worker *) p->data;
    char byte;

    (void) status;
    (void) events;
    if (read(w->o.parent_fd, &byte, 1) > 0 || errno == EAGAIN)
        return;
    (void) uv_poll_stop(p);
    log_warn(w->log, "the parent process exited", "stopping=%s",
             w->o.die_with_parent ? "true" : "false");
    if (w->o.die_with_parent)
        worker_stop(w);
}

static void on_hold_off(void *arg) {
    struct worker *w = (struct worker *) arg;

    if (!hold_off_holds(&w->hold_off))
        log_info(w->log, "accepting jobs again", "worker=%s", w->id);
    session_tell(w->session);
}

/* The worker connects only after the crontabs have been read, so that an @reboot entry that was
 * removed before the boot does not run. */
static void on_mirror_ready(void *arg) {
    struct worker *w = arg;

    if (w->phase == WORKER_RUNNING)
        session_start(w->session);
}

static void on_mirror_problem(void *arg) {
    session_tell(((struct worker *) arg)->session);
}

static void on_mirror_table(void *arg, struct slice packed) {
    worker_cron_set_table(((struct worker *) arg)->cron, packed);
}

static void on_mirror_synced(void *arg) {
    worker_cron_confirm(((struct worker *) arg)->cron);
}

static const struct cron_mirror_callbacks mirror_callbacks = {.on_ready = on_mirror_ready,
                                                              .on_problem = on_mirror_problem,
                                                              .on_table = on_mirror_table,
                                                              .on_synced = on_mirror_synced};

static int open_handles(struct worker *w, struct errtext *reterr) {
    int r = 0;

    (void) uv_prepare_init(w->loop, &w->prepare);
    (void) uv_idle_init(w->loop, &w->starter);
    (void) uv_timer_init(w->loop, &w->phase_timer);
    (void) uv_timer_init(w->loop, &w->exit_timer);
    w->prepare.data = w->starter.data = w->phase_timer.data = w->exit_timer.data = w->parent.data =
        w;
    w->handles_ready = true;
    w->handles_open += 5 + LOGREAD_HANDLES; /* including that of hold_off */
    logread_init(&w->logread, w->loop, w->output_fd, &worker_logread_callbacks, w);
    hold_off_init(&w->hold_off, w->loop, worker_able, on_hold_off, w);
    (void) uv_prepare_start(&w->prepare, on_prepare);
    if (w->o.parent_fd >= 0) {
        (void) fcntl(w->o.parent_fd, F_SETFD, FD_CLOEXEC);
        r = uv_poll_init(w->loop, &w->parent, w->o.parent_fd);
        if (r == 0) {
            w->parent_open = true;
            w->handles_open++;
            r = uv_poll_start(&w->parent, UV_READABLE | UV_DISCONNECT, on_parent);
        }
        if (r < 0)
            errtext_set(reterr, "parent descriptor %d is not a pipe or socket: %s", w->o.parent_fd,
                        err_name(r));
    }
    return r;
}

static int set_up(struct worker *w, struct errtext *reterr) {
    uint64_t seed;
    int r = check_options(&w->o, reterr);

    if (r < 0)
        return r;
    (void) snprintf(w->id, sizeof(w->id), "%s", w->o.id);
    if (getrandom(&w->incarnation, sizeof(w->incarnation), 0) != sizeof(w->incarnation) ||
        getrandom(&seed, sizeof(seed), 0) != sizeof(seed))
        return -errno;
    ASSERT(w->o.http_slots == 0 || w->o.http_slots >= w->o.slots);
    w->queue_cap = (size_t) w->o.slots + w->o.http_slots;
    reports_init(&w->reports, w->queue_cap * 2 + REPORTS_EXTRA);
    w->queue = calloc(w->queue_cap, sizeof(struct held *));
    r = w->queue ? copy_labels(w) : -ENOMEM;
    if (r == 0)
        r = worker_open_directory(w, reterr);
    if (r == 0)
        r = open_state(w, reterr);
    if (r == 0)
        r = open_handles(w, reterr);
    if (r < 0)
        return r;
    r = session_new(w->loop, w->log, w->o.nodes, w->o.nodes_count, seed, &worker_session_callbacks,
                    w, &w->session, reterr);
    if (r == 0 && geteuid() == 0 && !w->o.ephemeral)
        r = worker_cron_new(w, &w->cron);
    if (r == 0 && w->cron)
        r = cron_mirror_new(w->loop, w->log, w->data_path, &mirror_callbacks, w, &w->mirror);
    return r;
}

/* A name that is misspelt would be found out by the first job only. No error: a directory service
 * may come later. */
static void warn_unknown_users(const struct worker *w) {
    const char *const lists[] = {w->o.users.users, w->o.users.default_user};

    for (size_t i = 0; i < ARRAY_LEN(lists); i++) {
        for (const char *p = lists[i]; *p;) {
            char name[RUN_AS_NAME_BYTES_MAX + 1];
            size_t n = strcspn(p, ",");
            struct errtext why = {""};
            struct run_as found;
            struct arena arena = {.max_bytes = USER_LOOKUP_BYTES};

            (void) snprintf(name, sizeof(name), "%.*s", (int) n, p);
            if (strcmp(name, "*") != 0 &&
                run_as_find(&w->o.users, name, &arena, &found, &why) == RUN_AS_E_REFUSED)
                log_warn(w->log, "jobs cannot run as a configured user", "reason=\"%s\"", why.s);
            arena_done(&arena);
            p += n + (p[n] == ',');
        }
    }
}

int worker_new(uv_loop_t *loop, const struct worker_options *o, struct worker **ret,
               struct errtext *reterr) {
    struct worker *w = calloc(1, sizeof(*w));
    int r;

    ASSERT(o->on_stopped);
    if (!w)
        return -ENOMEM;
    w->loop = loop;
    w->log = o->log;
    w->o = *o;
    w->needs_consent = o->ephemeral;
    w->data_fd = w->lock_fd = w->output_fd = w->work_fd = -1;
    if (reterr)
        reterr->s[0] = '\0';
    r = set_up(w, reterr);
    if (r < 0) {
        if (reterr && reterr->s[0] == '\0')
            errtext_set(reterr, "worker: %s", err_name(r));
        (void) worker_free(w);
        return r;
    }
    /* Borrowed for the call only. */
    w->o.id = w->id;
    w->o.nodes = NULL;
    w->o.labels = NULL;
    w->o.data_dir = NULL;
    log_info(w->log, "worker started",
             "worker=%s slots=%" PRIu32 " http_slots=%" PRIu32 " reports=%zu", w->id, w->o.slots,
             w->o.http_slots, reports_count(&w->reports));
    warn_unknown_users(w);
    session_set_token_file(w->session, o->token_file);
    session_set_node_dir(w->session, o->node_dir);
    if (o->nodes_file)
        session_set_nodes_file(w->session, o->nodes_file);
    worker_publish(w);
    if (!w->mirror)
        session_start(w->session);
    *ret = w;
    return 0;
}

static void release(struct worker *w) {
    free(w->queue);
    free(w->labels);
    free(w);
}

static void on_closed(uv_handle_t *h) {
    struct worker *w = (struct worker *) h->data;

    if (--w->handles_open == 0)
        release(w);
}

static void close_handles(struct worker *w) {
    logread_done(&w->logread, on_closed, w);
    hold_off_close(&w->hold_off, on_closed, w);
    uv_close((uv_handle_t *) &w->prepare, on_closed);
    uv_close((uv_handle_t *) &w->starter, on_closed);
    uv_close((uv_handle_t *) &w->phase_timer, on_closed);
    uv_close((uv_handle_t *) &w->exit_timer, on_closed);
    if (w->parent_open)
        uv_close((uv_handle_t *) &w->parent, on_closed);
}

const char *worker_node(const struct worker *w) {
    return session_node(w->session);
}

const char *worker_failure(const struct worker *w) {
    return w->failure;
}

struct worker *worker_free(struct worker *w) {
    if (!w)
        return NULL;
    w->forward = forward_free(w->forward); /* first, because kept jobs have not ended */
    w->mirror = cron_mirror_free(w->mirror);
    w->session = session_free(w->session);
    w->cron = worker_cron_free(w->cron);
    while (w->first)
        worker_held_free(w, w->first);
    bytesmap_done(&w->by_ref);
    reports_done(&w->reports);
    seen_done(&w->seen);
    w->journal = journal_free(w->journal);
    free(w->gone);
    for (size_t i = EXECUTORS_MAX; i-- > 0;)
        if (w->env.states[i])
            executor_table[i]->close(w->env.states[i]);
    if (w->retention_open)
        retention_done(&w->retention);
    if (w->sweep_open)
        sweep_done(&w->sweep, on_closed, w);
    files_close(&w->output_fd);
    files_close(&w->work_fd);
    files_close(&w->lock_fd);
    files_close(&w->data_fd);
    if (w->handles_ready)
        close_handles(w);
    if (w->handles_open == 0)
        release(w);
    return NULL;
}
