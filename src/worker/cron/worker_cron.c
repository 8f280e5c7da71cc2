/* See worker_cron.h. An idle worker wakes the host's entries at the start of each minute, and
 * sleeps in between. Otherwise it looks once a second. */
#include "worker/cron/cron_internal.h"

#include "lib/cron/civil.h"
#include "platform/os/boot.h"
#include "platform/os/files.h"
#include "worker/identity.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <xxhash.h>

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

/* Returns the name of an @reboot entry that was stopped and that nothing will start, or NULL once
 * it runs again or the user has acknowledged it. */
static const char *find_stranded(struct worker_cron *c) {
    const char *name = c->has_stranded ? host_cron_stopped_boot(c->host) : NULL;

    if (c->has_stranded && !name)
        (void) unlink(CRON_STRANDED_FILE);
    c->has_stranded = name && access(CRON_STRANDED_FILE, F_OK) == 0;
    return c->has_stranded ? name : NULL;
}

/* Returns the reason why an entry does not start although it should, or "". */
static const char *describe_starts(struct worker_cron *c) {
    enum host_permit why;
    const char *deferred = host_cron_deferred(c->host, clock_wall(), &why);
    const char *stranded = find_stranded(c);
    const int64_t suspended_s = host_cron_suspended_until_s(c->host);
    char until[CIVIL_TEXT_BYTES];

    c->start_problem[0] = '\0';
    if (deferred)
        (void) snprintf(
            c->start_problem, sizeof(c->start_problem),
            "the @reboot entry %s waits to start, because %s", deferred,
            why != HOST_PERMITTED
                ? host_permit_because(why)
                : "the cluster has not started it; run \"chronos cron status\" on that host");
    else if (stranded && worker_dir_cron_mode(c->w->data_path) == CRON_MODE_MIRROR)
        (void) snprintf(
            c->start_problem, sizeof(c->start_problem),
            "the @reboot entry %s was stopped; start it with \"chronos schedule trigger %s\"",
            stranded, stranded);
    else if (stranded)
        (void) snprintf(c->start_problem, sizeof(c->start_problem),
                        "the @reboot entry %s was stopped, and cron will not start it in this "
                        "boot; start its command on that host, and run \"chronos cron "
                        "acknowledge\" there",
                        stranded);
    else if (suspended_s != 0)
        (void) snprintf(c->start_problem, sizeof(c->start_problem),
                        "the host's clock was set back, so entries with a fixed time do not run "
                        "until after %s; trigger those that must run earlier",
                        civil_print(suspended_s, "Z", until));
    return c->start_problem;
}

void worker_cron_describe(struct worker_cron *c, Chronos__V1__WorkerHeartbeat *io) {
    const char *problem;

    if (!c)
        return;
    problem = c->held_problem ? c->held_problem : cron_mirror_problem(c->w->mirror);
    io->crontab_problem = (char *) (uintptr_t) (problem[0] ? problem : describe_starts(c));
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
        cron_mirror_refresh(c->w->mirror);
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

/* Sets the timer. This runs before the loop blocks, so that no change of state is overlooked. */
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

static void on_closed(uv_handle_t *h) {
    free(h->data);
}

static void close_timer(struct clock_watch *w) {
    uv_close((uv_handle_t *) &CONTAINER_OF(w, struct worker_cron, clock_watch)->timer, on_closed);
}

/* ---- life ------------------------------------------------------------------------------------ */

/* If another implementation runs the crontabs, the table is empty. */
static bool cron_has_run(void) {
    static const char *const marks[] = CRON_BOOT_MARKS;

    for (size_t i = 0; i < ARRAY_LEN(marks); i++)
        if (access(marks[i], F_OK) == 0 || errno != ENOENT)
            return true;
    return false;
}

/* Raises the alarm of find_stranded(), which outlasts a restart of the worker. */
static void note_stranded(struct worker_cron *c) {
    const int r = files_replace(CRON_STRANDED_FILE, "");

    c->has_stranded = true;
    if (r < 0)
        log_warn(c->w->log, "cannot write to /run", "error=\"%s\"", err_name(r));
}

/* Notes that the worker has killed the attempt @ref of its predecessor. If that is the run of an
 * @reboot entry, the user must start the entry again. Without a restore, the cluster fails the run
 * of a mirrored entry, and may retry it. */
static void note_killed(struct worker_cron *c, const struct ref *ref, bool is_restored) {
    if ((is_restored || worker_dir_cron_mode(c->w->data_path) != CRON_MODE_MIRROR) &&
        host_cron_drop_boot_run(c->host, ref->job_id, ref->token))
        note_stranded(c);
}

int worker_cron_new(struct worker *w, struct worker_cron **ret) {
    struct worker_cron *c = calloc(1, sizeof(*c));
    struct host_cron_options o = {
        .rules = &host_cron_debian_rules, .ops = &cron_effects, .arg = c, .start = w->start};
    struct boot boot = {0};
    struct env_zones zones;
    struct host_claim claim = {0};
    struct errtext why;

    if (!c)
        return -ENOMEM;
    c->w = w;
    cron_store_init(&c->store, w->data_fd, w->directory, w->log);
    cron_store_open(&c->store);
    *ret = c;
    (void) uv_timer_init(w->loop, &c->timer);
    c->timer.data = c;
    if (clock_watch_init(w->loop, &c->clock_watch, on_clock_changed, c) < 0)
        log_warn(w->log, "cannot watch for clock changes; checking once a second instead",
                 "worker=%s", w->o.id);
    (void) uv_timer_start(&c->timer, on_timer, 0, 0);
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
    o.is_restored = c->store.is_restored = c->store.is_restored && claim.boot_id == boot.id;
    /* The journal may lack attempts that have started, which the cluster must not send again. */
    w->knows_all = w->knows_all && !o.is_restored;
    c->host = host_cron_new(&o, clock_wall());
    if (c->host)
        cron_effects_restore(c, &claim);
    c->has_stranded = access(CRON_STRANDED_FILE, F_OK) == 0;
    for (size_t i = 0; c->host && i < w->killed_count; i++)
        note_killed(c, &w->gone[i], o.is_restored);
    free(claim.items);
    return c->host ? 0 : -ENOMEM;
}

struct worker_cron *worker_cron_free(struct worker_cron *c) {
    if (!c)
        return NULL;
    /* Directly after `cron enable`, no table has opened the claim yet. */
    if (c->store.claim_fd < 0 && worker_dir_cron_mode(c->w->data_path) == CRON_MODE_MIRROR)
        cron_store_open(&c->store);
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
    if (table->n_entries > 0 && worker_open_way(c->w) < 0)
        log_warn(c->w->log, "cannot make the data directory traversable for jobs of other users",
                 "directory=%s", c->w->data_path);
    c->table = table;
    c->table_hash = host_cron_set_table(c->host, table, clock_wall()) == 0 ? hash : 0;
    c->look_ms = uv_now(c->w->loop); /* a stop may have ended */
    if (old)
        chronos__internal__v1__host_table__free_unpacked(old, NULL);
}

void worker_cron_confirm(struct worker_cron *c) {
    host_cron_confirm(c->host);
    if (host_cron_is_behind(c->host))
        c->look_ms = uv_now(c->w->loop);
}

/* ---- the session ----------------------------------------------------------------------------- */

void worker_cron_connect(struct worker_cron *c, bool is_connected) {
    if (!c)
        return;
    if (is_connected)
        cron_store_end_restore(&c->store);
    host_cron_connect(c->host, is_connected);
}

/* A node's index is never below that of the registration. It decreases only with a new cluster. */
void worker_cron_note_index(struct worker_cron *c, uint64_t index) {
    if (!c)
        return;
    c->store.index = index;
    if (c->store.stored_index == 0)
        cron_store_keep_index(&c->store);
}

void worker_cron_changed(struct worker_cron *c) {
    if (c)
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

static void send_report(struct worker_cron *c) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = ARENA_BYTES_MAX};
    Chronos__V1__WorkerCronReport report;

    if (host_cron_report(c->host, clock_mono(), &arena, &report))
        (void) session_send_pb(c->w->session, &WORKER_MESSAGE(CRON_REPORT, cron_report, &report));
    else
        worker_advance(c->w);
}

void worker_cron_flush(struct worker_cron *c) {
    if (c)
        arm(c);
    if (!c || session_state(c->w->session) != SESSION_ACTIVE)
        return;
    if (worker_cron_is_reporting(c))
        send_report(c);
    if (c->owes_missed && !worker_cron_is_reporting(c)) {
        c->owes_missed = false;
        cron_mirror_connected(c->w->mirror, c->w->incarnation, /* booted= */ false);
    }
}

bool worker_cron_owes_missed(const struct worker_cron *c) {
    return c && c->owes_missed;
}

bool worker_cron_is_reporting(const struct worker_cron *c) {
    return c && host_cron_is_reporting(c->host);
}

/* ---- attempts -------------------------------------------------------------------------------- */

bool worker_cron_has_entry(const struct worker_cron *c, const char *label) {
    for (size_t i = 0; c && c->table && label[0] && i < c->table->n_entries; i++)
        if (c->table->entries[i]->spec &&
            strcmp(schedule_spec_label(c->table->entries[i]->spec, CRONTAB_ENTRY_LABEL), label) ==
                0)
            return true;
    return false;
}

bool worker_cron_note_stray(struct worker_cron *c, int64_t tick_ms) {
    struct boot boot;

    /* The clock may have been corrected since the worker started. */
    return c && cron_mirror_note_stray(c->w->mirror) && cron_has_run() && boot_read(&boot) == 0 &&
           tick_ms / 1000 >= (clock_wall().ms - boot.uptime_ms) / 1000;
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

bool worker_cron_is_boot_run(const struct worker_cron *c, const struct ref *ref) {
    return c && host_cron_is_boot_run(c->host, ref->job_id, ref->token);
}

void worker_cron_end_boot_run(struct worker_cron *c, const struct ref *ref) {
    if (c)
        host_cron_end_boot_run(c->host, ref->job_id, ref->token);
}

void worker_cron_interrupt(struct worker_cron *c, const struct ref *ref,
                           Chronos__V1__AttemptReport *io) {
    if (!c)
        return;
    /* The process could not be left running, and after `cron disable` nothing starts it again. */
    if (worker_cron_is_boot_run(c, ref) && !c->w->host_stops &&
        worker_dir_cron_mode(c->w->data_path) != CRON_MODE_MIRROR)
        note_stranded(c);
    host_cron_interrupt(c->host, ref->job_id, ref->token, c->w->host_stops, io);
}

enum host_cron_verdict worker_cron_arbitrate(struct worker_cron *c,
                                             const Chronos__V1__Assignment *a, const char *label,
                                             enum host_permit *ret_why) {
    if (!c)
        return HOST_CRON_START;
    cron_mirror_await_look(c->w->mirror);
    if (a->is_entry && host_cron_identify(c->host, a->schedule_id, label))
        c->table_hash = 0;
    return host_cron_arbitrate(c->host, a, clock_wall(), ret_why);
}

void worker_cron_assigned(struct worker_cron *c, const Chronos__V1__Assignment *a) {
    if (!c || !a->schedule_id[0])
        return;
    for (size_t i = 0; c->table && i < c->table->n_entries; i++)
        if (c->table->entries[i]->spec &&
            strcmp(c->table->entries[i]->schedule, a->schedule_id) == 0)
            cron_effects_log_start(c->table->entries[i]);
    c->store.index = MAX(c->store.index, a->attempt->fencing_token);
    cron_store_keep_index(&c->store);
    host_cron_assigned(c->host, a);
    host_cron_save(c->host, /* sync= */ false); /* an older copy of the directory now differs */
}
