#include "worker/worker_impl.h"

#include "base/array.h"
#include "lib/schedule/cron_entry.h"
#include "platform/os/boot.h"
#include "platform/os/clock.h"
#include "platform/os/clock_watch.h"
#include "platform/os/files.h"
#include "platform/os/tzdir.h"
#include "worker/cron_store.h"
#include "worker/identity.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <syslog.h>
#include <unistd.h>
#include <xxhash.h>

#define REPORTS_LEVEL 6 /* the feature level from which a cluster accepts reports */
#define LOOK_MS 1000
#define SYNC_WAIT_MS 5000
#define MINUTE_MS 60000
#define STEP_MS 1000                 /* a smaller change of the clock is not treated as a step */
#define AFTER_STEP_MS 120000         /* the cluster and the entries have then followed the step */
#define HELD_MS_MAX (3600 * 1000ULL) /* a longer hold or drain raises an alarm */
#define ARENA_BYTES_MAX (1UL << 30)

struct worker_cron {
    uv_timer_t timer;
    struct clock_watch clock_watch; /* its fd is -1 if the system has none */
    /* These times are on the loop's clock. */
    uint64_t timer_ms;    /* when the timer expires; 0 if it is not running */
    uint64_t look_ms;     /* from when any wake-up runs on_timer() */
    uint64_t minute_ms;   /* the start of the next minute */
    uint64_t catch_up_ms; /* until when the ticks before its start wait for the cluster */
    uint64_t unsteady_ms; /* until when the worker stays awake after a step of the clock */
    int64_t clock_gap_ms; /* the wall clock minus the loop's clock; 0 before the first reading */
    struct worker *w;
    struct cron_store store;
    struct tzdir tzdir;
    struct zones *zones;                     /* owned */
    struct host_cron *host;                  /* owned */
    Chronos__Internal__V1__HostTable *table; /* owned; NULL before the first one */
    uint64_t table_hash;                     /* 0 makes the next table count even if it is equal */
    bool is_way_open;                        /* see worker_open_way() */
    bool accepts_reports;                    /* the cluster does, and is connected */
    bool is_outdated;                        /* the cluster lacks a schedule that the table names */
    struct mono held_alarm_at;               /* 0 unless the entries are held or drained */
    const char *held_problem;                /* NULL before that time */
};

/* ---- effects --------------------------------------------------------------------------------- */

/* Writes cron's line to the system log. Unlike syslog(3), this cannot block. */
static void log_start(const Chronos__Internal__V1__HostEntry *entry) {
    const struct sockaddr_un to = {.sun_family = AF_UNIX, .sun_path = "/dev/log"};
    const int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    char line[1200];

    if (fd < 0)
        return;
    (void) snprintf(line, sizeof(line), "<%d>CRON[%d]: (%.64s) CMD (%.1000s)", LOG_CRON | LOG_INFO,
                    (int) getpid(), entry->spec->job->user, entry->command);
    (void) sendto(fd, line, strlen(line), 0, (const struct sockaddr *) &to, sizeof(to));
    (void) close(fd);
}

static void op_claim(void *arg, const struct host_claim *claim, bool sync) {
    cron_store_claim(&((struct worker_cron *) arg)->store, claim, sync);
}

/* A hold that ends in the future is ignored, because the clock has gone back since its release. */
static bool op_is_held(_unused_ void *arg, int64_t tick_s) {
    char text[CRON_RELEASED_BYTES], *rest = text;
    bool is_held = access(CRON_HELD_FILE, F_OK) == 0;

    (void) !files_read_text(CRON_RELEASED_FILE, text, sizeof(text));
    for (int64_t end_ms = 1; !is_held && end_ms > 0;) {
        const int64_t start_ms = strtoll(rest, &rest, 10);

        end_ms = strtoll(rest, &rest, 10);
        is_held = start_ms <= tick_s * 1000 && tick_s * 1000 < end_ms && end_ms <= clock_wall().ms;
    }
    return is_held;
}

static void op_start(void *arg, const Chronos__Internal__V1__HostEntry *entry,
                     const Chronos__V1__CronRun *run) {
    const struct ref ref = cron_store_ref(run);
    Chronos__V1__Assignment a = CHRONOS__V1__ASSIGNMENT__INIT;
    struct worker_cron *c = arg;
    Chronos__V1__AttemptRef shown;

    /* Every later assignment has a greater log index, so the tokens of an entry never decrease. */
    cron_store_keep_index(&c->store);
    ref_to_pb(&ref, &shown);
    shown.fencing_token = MAX(c->store.index, 1);
    a.attempt = &shown;
    a.spec = entry->spec->job;
    a.schedule_id = entry->spec->name;
    a.tick_ms = run->tick_s * 1000;
    a.lost_after_ms = -1;
    a.is_entry = true;
    log_start(entry);
    worker_start_local(c->w, &ref, &a);
}

static void op_store(void *arg, const Chronos__V1__CronRun *run) {
    cron_store_put(&((struct worker_cron *) arg)->store, run);
}

static void op_forget(void *arg, const Chronos__V1__CronRun *run) {
    const struct ref ref = cron_store_ref(run);

    cron_store_forget(&((struct worker_cron *) arg)->store, &ref);
}

static const struct host_cron_ops ops = {.claim = op_claim,
                                         .is_held = op_is_held,
                                         .start = op_start,
                                         .store = op_store,
                                         .forget = op_forget};

/* ---- the clock ------------------------------------------------------------------------------- */

static bool is_drained(const struct worker_cron *c) {
    for (size_t i = 0; c->table && i < c->table->n_entries; i++)
        if (c->table->entries[i]->start)
            return c->table->entries[i]->start->drained;
    return false;
}

static void review_hold(struct worker_cron *c) {
    const char *before = c->held_problem, *problem = NULL;

    if (c->table && c->table->n_entries > 0 && access(CRON_HELD_FILE, F_OK) == 0)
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

/* A worker that is stopping leaves the next minute to its successor. */
static void on_timer(uv_timer_t *t) {
    struct worker_cron *c = t->data;
    const struct wall now = clock_wall();
    uint64_t loop_ms;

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
    else if (loop_ms >= c->catch_up_ms || cron_mirror_has_synced(c->w->mirror))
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

/* Runs before the loop blocks, so that no change of state can be overlooked. */
static void arm(struct worker_cron *c) {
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

/* ---- life ------------------------------------------------------------------------------------ */

struct runs {
    struct arena arena;
    Chronos__V1__CronRun **items; /* owned */
    size_t count, capacity;
};

static int add_run(struct runs *l, Chronos__V1__CronRun *run) {
    if (!run || ARRAY_RESERVE(l->items, l->capacity, l->count + 1) < 0)
        return -ENOMEM;
    l->items[l->count++] = run;
    return 0;
}

static int by_id(const void *a, const void *b) {
    const int64_t x = (*(Chronos__V1__CronRun *const *) a)->id,
                  y = (*(Chronos__V1__CronRun *const *) b)->id;

    return (x > y) - (x < y);
}

/* Lists the stored records, and the adopted runs that a full disk has left without one. */
static int list_runs(struct worker_cron *c, struct runs *l) {
    struct journal_entry e;
    int r = 0;

    for (size_t pos = 0; r == 0 && c->store.journal && journal_next(c->store.journal, &pos, &e);)
        if (e.state == JOURNAL_ENDED)
            r = add_run(l, cron_store_get(&c->store, &e.ref, &l->arena));
    for (const struct held *h = c->w->first; r == 0 && h; h = h->next) {
        const struct ref *ref = &h->attempt->ref;
        Chronos__V1__CronRun run = CHRONOS__V1__CRON_RUN__INIT;

        run.tick_s = run.last_tick_s = (int64_t) ref->token;
        run.count = 1;
        if (cron_run_parse(ref->job_id, &run.entry, &run.id) &&
            !cron_store_get(&c->store, ref, &l->arena))
            r = add_run(l, arena_memdup(&l->arena, &run, sizeof(run)));
    }
    if (l->count > 0)
        qsort(l->items, l->count, sizeof(*l->items), by_id);
    return r;
}

/* Records that cannot be read are left for the next worker. */
static void restore(struct worker_cron *c) {
    Chronos__V1__AttemptReport lost = CHRONOS__V1__ATTEMPT_REPORT__INIT;
    char message[] = "the run ended without a result, as in a crash of its host";
    struct runs l = {0};
    int r;

    lost.outcome = CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_RELEASED;
    lost.message = message;
    lost.started = true;
    arena_init(&l.arena, ARENA_BYTES_MAX);
    r = list_runs(c, &l);
    for (size_t i = 0; i < l.count; i++) {
        const Chronos__V1__CronRun *run = l.items[i];
        const struct ref ref = cron_store_ref(run);

        lost.started_at_ms = lost.finished_at_ms = run->id;
        if (host_cron_restore(c->host, run) < 0)
            r = -ENOMEM;
        else if (!worker_find(c->w, &ref)) /* this has no effect unless the run is unfinished */
            host_cron_finish(c->host, run->entry, run->id, &lost);
    }
    if (r < 0)
        log_warn(c->w->log, "cannot read all stored runs of crontab entries", "read=%zu", l.count);
    free(l.items);
    arena_done(&l.arena);
}

/* If another implementation runs the crontabs, the table is empty. */
static bool cron_has_run(void) {
    static const char *const marks[] = CRON_BOOT_MARKS;

    for (size_t i = 0; i < ARRAY_LEN(marks); i++)
        if (access(marks[i], F_OK) == 0 || errno != ENOENT)
            return true;
    return false;
}

int worker_cron_new(struct worker *w, struct worker_cron **ret) {
    struct worker_cron *c = calloc(1, sizeof(*c));
    struct host_cron_options o = {
        .rules = &host_cron_debian_rules, .ops = &ops, .arg = c, .start = w->start};
    struct boot boot = {0};
    struct env_zones zones;
    struct host_claim claim;
    struct errtext why;

    if (!c)
        return -ENOMEM;
    c->w = w;
    c->is_way_open = w->o.users.users[0] || w->o.users.default_user[0];
    cron_store_init(&c->store, w->data_fd, w->log);
    cron_store_open(&c->store);
    (void) uv_timer_init(w->loop, &c->timer);
    c->timer.data = *ret = c;
    if (clock_watch_init(w->loop, &c->clock_watch, on_clock_changed, c) < 0)
        log_warn(w->log, "cannot watch for clock changes; checking once a second instead",
                 "worker=%s", w->o.id);
    if (tzdir_init(&c->tzdir, /* path= */ NULL, &why) < 0)
        log_warn(w->log, "cannot use the time zone directory", "error=\"%s\"", why.s);
    zones = tzdir_env(&c->tzdir);
    if (zones_new(&zones, &c->zones) < 0)
        return -ENOMEM;
    o.zones = c->zones;
    o.stored = cron_store_read_claim(&c->store, &claim) ? &claim : NULL;
    o.boot_is_known = boot_read(&boot) < 0 || identity_boot_is_known(w->data_path);
    o.boot_id = boot.id;
    o.cron_has_run = boot.id == 0 || cron_has_run();
    o.booted_s = (clock_wall().ms - boot.uptime_ms) / 1000;
    c->host = host_cron_new(&o, clock_wall());
    if (!c->host)
        return -ENOMEM;
    restore(c);
    return uv_timer_start(&c->timer, on_timer, 0, 0);
}

static void on_closed(uv_handle_t *h) {
    free(h->data);
}

static void close_timer(struct clock_watch *w) {
    uv_close((uv_handle_t *) &CONTAINER_OF(w, struct worker_cron, clock_watch)->timer, on_closed);
}

struct worker_cron *worker_cron_free(struct worker_cron *c) {
    if (!c)
        return NULL;
    if (c->host)
        host_cron_save(c->host, /* sync= */ false);
    (void) host_cron_free(c->host);
    if (c->table)
        chronos__internal__v1__host_table__free_unpacked(c->table, NULL);
    (void) zones_free(c->zones);
    cron_store_done(&c->store);
    (void) uv_timer_stop(&c->timer);
    if (c->clock_watch.fd >= 0)
        clock_watch_close(&c->clock_watch, close_timer);
    else
        close_timer(&c->clock_watch);
    return NULL;
}

/* ---- the table ------------------------------------------------------------------------------- */

void worker_cron_set_table(struct worker_cron *c, struct slice packed) {
    const uint64_t hash = XXH3_64bits(packed.data, packed.len) | 1;
    Chronos__Internal__V1__HostTable *old = c->table, *table;

    (void) !zones_refresh(c->zones); /* without memory, the old rules stay */
    if (hash == c->table_hash || c->w->phase != WORKER_RUNNING)
        return;
    table = chronos__internal__v1__host_table__unpack(NULL, packed.len, packed.data);
    if (!table)
        return; /* the mirror sends it again */
    if (table->n_entries > 0 && (c->store.claim_fd < 0 || !c->store.journal))
        cron_store_open(&c->store);
    if (table->n_entries > 0 && !c->is_way_open)
        c->is_way_open = worker_open_way(c->w) == 0;
    c->table = table;
    host_cron_take_over(c->host, worker_dir_handover_s(c->w->data_path), clock_wall());
    c->table_hash = host_cron_set_table(c->host, table, clock_wall()) == 0 ? hash : 0;
    cron_store_sync(&c->store);
    /* The first table is a stored copy, whose pauses may have changed while no worker ran. */
    if (!old && host_cron_is_behind(c->host))
        c->catch_up_ms = uv_now(c->w->loop) + SYNC_WAIT_MS;
    if (old)
        chronos__internal__v1__host_table__free_unpacked(old, NULL);
}

/* Returns the entry that has this schedule or this label. The other argument is "". */
static const Chronos__Internal__V1__HostEntry *find(const struct worker_cron *c,
                                                    const char *schedule, const char *label) {
    for (size_t i = 0; c && c->table && i < c->table->n_entries; i++) {
        const Chronos__Internal__V1__HostEntry *e = c->table->entries[i];

        if (e->spec && (label[0] ? strcmp(schedule_spec_label(e->spec, CRONTAB_ENTRY_LABEL), label)
                                 : strcmp(e->schedule, schedule)) == 0)
            return e;
    }
    return NULL;
}

bool worker_cron_has_entry(const struct worker_cron *c, const char *label) {
    return label[0] && find(c, "", label);
}

const char *worker_cron_problem(const struct worker_cron *c) {
    return !c ? "" : c->held_problem ? c->held_problem : cron_mirror_problem(c->w->mirror);
}

/* ---- attempts -------------------------------------------------------------------------------- */

bool worker_cron_is_local(const struct ref *ref) {
    return cron_run_is_name(ref->job_id);
}

bool worker_cron_finish(struct worker_cron *c, const struct ref *ref,
                        const Chronos__V1__AttemptReport *result) {
    uint64_t entry;
    int64_t id;

    if (!cron_run_parse(ref->job_id, &entry, &id))
        return false;
    if (c)
        host_cron_finish(c->host, entry, id, result);
    return true;
}

/* Returns true if @a is the first start of a tick. An older node does not say so. */
static bool is_tick(const Chronos__V1__Assignment *a) {
    return a->is_entry ? !a->is_extra : a->attempt->attempt == 1 && a->tick_ms % MINUTE_MS == 0;
}

enum host_cron_verdict worker_cron_arbitrate(struct worker_cron *c,
                                             const Chronos__V1__Assignment *a, const char *label) {
    enum host_cron_verdict verdict;

    if (!c || !a->schedule_id[0] || !is_tick(a))
        return HOST_CRON_START;
    if (a->is_entry && host_cron_identify(c->host, a->schedule_id, label))
        c->table_hash = 0;
    verdict = host_cron_arbitrate(c->host, a->schedule_id, a->tick_ms / 1000);
    if (verdict == HOST_CRON_WITHDRAW)
        host_cron_withdrawn(c->host, a->schedule_id, a->tick_ms / 1000, clock_wall());
    return verdict;
}

void worker_cron_assigned(struct worker_cron *c, const Chronos__V1__Assignment *a) {
    const Chronos__Internal__V1__HostEntry *e;

    if (!c || !a->schedule_id[0])
        return;
    e = find(c, a->schedule_id, "");
    if (e)
        log_start(e);
    c->store.index = MAX(c->store.index, a->attempt->fencing_token);
    cron_store_keep_index(&c->store);
    if (is_tick(a))
        host_cron_assigned(c->host, a->schedule_id, a->tick_ms / 1000);
}

/* ---- the session ----------------------------------------------------------------------------- */

void worker_cron_connect(struct worker_cron *c, uint32_t level) {
    if (!c)
        return;
    c->accepts_reports = level >= REPORTS_LEVEL;
    host_cron_connect(c->host, c->accepts_reports);
}

/* A node's index is never below that of the registration. It decreases only with a new cluster. */
void worker_cron_note_index(struct worker_cron *c, uint64_t index) {
    if (!c)
        return;
    c->store.index = index;
    if (c->store.stored_index == 0)
        cron_store_keep_index(&c->store);
}

/* The message also shows that the cluster has reached the level during this session. */
void worker_cron_changed(struct worker_cron *c) {
    if (!c)
        return;
    if (!c->accepts_reports)
        worker_cron_connect(c, REPORTS_LEVEL);
    cron_mirror_refresh(c->w->mirror);
}

void worker_cron_acknowledge(struct worker_cron *c, const Chronos__V1__NodeCronAck *ack) {
    if (!c)
        return;
    host_cron_acknowledge(c->host, ack, clock_mono());
    if (ack->n_unknown_runs + ack->n_unknown_entries > 0) {
        c->is_outdated = true;
        c->table_hash = 0;
    }
}

void worker_cron_flush(struct worker_cron *c) {
    _cleanup_(arena_done) struct arena arena = {0};
    Chronos__V1__WorkerMessage m = CHRONOS__V1__WORKER_MESSAGE__INIT;
    Chronos__V1__WorkerCronReport report;

    if (c)
        arm(c);
    if (!worker_cron_is_reporting(c) || session_state(c->w->session) != SESSION_ACTIVE)
        return;
    arena_init(&arena, ARENA_BYTES_MAX);
    m.body_case = CHRONOS__V1__WORKER_MESSAGE__BODY_CRON_REPORT;
    m.cron_report = &report;
    if (host_cron_report(c->host, clock_mono(), &arena, &report))
        (void) session_send_pb(c->w->session, &m);
    else
        worker_advance(c->w);
}

bool worker_cron_is_reporting(const struct worker_cron *c) {
    return c && host_cron_is_reporting(c->host);
}
