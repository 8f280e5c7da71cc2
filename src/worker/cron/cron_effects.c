/* The effects of host_cron.h on a real host, and the recovery of the records that they store. */
#include "worker/cron/cron_internal.h"

#include "base/array.h"
#include "lib/schedule/cron_entry.h"
#include "lib/secrets/masked.h"
#include "platform/os/files.h"
#include "worker/process/launch.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <syslog.h>
#include <unistd.h>

void cron_effects_log_start(const Chronos__Internal__V1__HostEntry *entry) {
    const struct sockaddr_un to = {.sun_family = AF_UNIX, .sun_path = "/dev/log"};
    _cleanup_(arena_done) struct arena arena = {.max_bytes = LAUNCH_BYTES_MAX};
    const char *command;
    char line[1200];
    int fd;

    command = launch_has_rule(entry->spec->job, CRON_RULE_NO_LOG)
                  ? NULL
                  : masked_command_line(entry->command, &arena);
    fd = command ? socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0) : -1;
    if (fd < 0)
        return;
    (void) snprintf(line, sizeof(line), "<%d>CRON[%d]: (%.64s) CMD (%.1000s)", LOG_CRON | LOG_INFO,
                    (int) getpid(), entry->spec->job->user, command);
    (void) sendto(fd, line, strlen(line), 0, (const struct sockaddr *) &to, sizeof(to));
    (void) close(fd);
}

static void op_claim(void *arg, const struct host_claim *claim, bool sync) {
    cron_store_claim(&((struct worker_cron *) arg)->store, claim, sync);
}

static void op_describe(void *arg, struct host_facts *io) {
    const struct worker *w = ((struct worker_cron *) arg)->w;

    io->is_held = worker_dir_is_held();
    io->released_ms = worker_dir_released_ms();
    io->is_drained = w->drained;
    /* The cluster can assign the minute of the handover before the first table arrives. */
    io->cron_ran_ms = worker_dir_handover_s(w->data_path) * 1000 + 1;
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
    cron_effects_log_start(entry);
    worker_start_local(c->w, &ref, &a);
}

static void op_store(void *arg, const Chronos__V1__CronRun *run) {
    cron_store_put(&((struct worker_cron *) arg)->store, run);
}

static void op_forget(void *arg, const Chronos__V1__CronRun *run) {
    const struct ref ref = cron_store_ref(run);

    cron_store_forget(&((struct worker_cron *) arg)->store, &ref);
}

const struct host_cron_ops cron_effects = {.claim = op_claim,
                                           .describe = op_describe,
                                           .start = op_start,
                                           .store = op_store,
                                           .forget = op_forget};

/* ---- recovery -------------------------------------------------------------------------------- */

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

/* Adds the local run @ref unless it has a record. */
static int add_unstored(struct worker_cron *c, struct runs *l, const struct ref *ref,
                        Chronos__V1__CronOutcome outcome) {
    Chronos__V1__CronRun run = CHRONOS__V1__CRON_RUN__INIT;

    run.outcome = outcome;
    run.tick_s = run.last_tick_s = (int64_t) ref->token;
    run.count = 1;
    if (!cron_run_parse(ref->job_id, &run.entry, &run.id) ||
        cron_store_get(&c->store, ref, &l->arena))
        return 0;
    return add_run(l, arena_memdup(&l->arena, &run, sizeof(run)));
}

/* Adds the records in cron/missed. Reporting them again after a restart has no effect. */
static int add_missed(struct worker_cron *c, struct runs *l) {
    _cleanup_(files_close) int fd = openat(c->w->data_fd, "cron/missed", O_RDONLY | O_CLOEXEC);
    const Chronos__V1__WorkerCronReport *missed;
    struct stat st;
    uint8_t *packed;
    ssize_t len;
    int r = 0;

    if (fd < 0 || fstat(fd, &st) < 0)
        return errno == ENOENT ? 0 : -errno;
    packed = arena_alloc(&l->arena, (size_t) st.st_size + 1);
    len = packed ? files_read_all(fd, packed, (size_t) st.st_size) : -ENOMEM;
    if (len < 0)
        return (int) len;
    missed = chronos__v1__worker_cron_report__unpack(arena_pb(&l->arena), (size_t) len, packed);
    if (!missed)
        return ERR_CORRUPT;
    c->owes_missed = true;
    for (size_t i = 0; r == 0 && i < missed->n_runs; i++)
        r = add_run(l, missed->runs[i]);
    return r;
}

/* Lists the stored records, the adopted runs that a full disk has left without one, and the runs of
 * @reboot entries whose records a restore has removed. */
static int list_runs(struct worker_cron *c, const struct host_claim *stored, struct runs *l) {
    struct journal_entry e;
    int r = 0;

    for (size_t pos = 0; r == 0 && c->store.journal && journal_next(c->store.journal, &pos, &e);)
        if (e.state == JOURNAL_ENDED)
            r = add_run(l, cron_store_get(&c->store, &e.ref, &l->arena));
    for (const struct held *h = c->w->first; r == 0 && h; h = h->next)
        r = add_unstored(c, l, &h->attempt->ref, CHRONOS__V1__CRON_OUTCOME__CRON_OUTCOME_STARTED);
    for (size_t i = 0; r == 0 && c->store.is_restored && i < stored->items_count; i++) {
        struct ref ref = {.attempt = 1, .token = stored->items[i].token};

        (void) snprintf(ref.job_id, sizeof(ref.job_id), "%s", stored->items[i].job_id);
        if (stored->items[i].state == BOOT_STARTED && !worker_find(c->w, &ref))
            r = add_unstored(c, l, &ref, CHRONOS__V1__CRON_OUTCOME__CRON_OUTCOME_BOOTED);
    }
    if (r == 0)
        r = add_missed(c, l);
    if (l->count > 0)
        qsort(l->items, l->count, sizeof(*l->items), by_id);
    return r;
}

void cron_effects_restore(struct worker_cron *c, const struct host_claim *stored) {
    struct runs l = {0};
    int r;

    arena_init(&l.arena, ARENA_BYTES_MAX);
    r = list_runs(c, stored, &l);
    for (size_t i = 0; i < l.count; i++) {
        const Chronos__V1__CronRun *run = l.items[i];
        const struct ref ref = cron_store_ref(run);

        if (host_cron_restore(c->host, run, /* is_running= */ worker_find(c->w, &ref)) < 0)
            r = -ENOMEM;
    }
    if (r < 0)
        log_warn(c->w->log, "cannot read all stored runs of crontab entries", "read=%zu", l.count);
    free(l.items);
    arena_done(&l.arena);
}
