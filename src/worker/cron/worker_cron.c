/* Creates the host's state, and passes it the mirror's tables and the node's messages. See
 * worker_cron.h. */
#include "worker/cron/cron_internal.h"

#include "platform/os/boot.h"
#include "worker/identity.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>
#include <xxhash.h>

#define REPORTS_LEVEL 6 /* the feature level from which a cluster accepts reports */

/* ---- life ------------------------------------------------------------------------------------ */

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
        .rules = &host_cron_debian_rules, .ops = &cron_effects, .arg = c, .start = w->start};
    struct boot boot = {0};
    struct env_zones zones;
    struct host_claim claim = {0};
    struct errtext why;
    int r;

    if (!c)
        return -ENOMEM;
    c->w = w;
    c->is_way_open = w->o.users.users[0] || w->o.users.default_user[0];
    cron_store_init(&c->store, w->data_fd, w->directory, w->log);
    cron_store_open(&c->store);
    *ret = c;
    r = cron_clock_open(c);
    if (r < 0)
        return r;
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
    free(claim.items);
    return c->host ? 0 : -ENOMEM;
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
    cron_clock_close(c);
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

void worker_cron_connect(struct worker_cron *c, uint32_t level) {
    if (!c)
        return;
    if (level > 0)
        cron_store_end_restore(&c->store);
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
        cron_clock_arm(c);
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
