#include "crontab/handover/cron_handover.h"

#include "crontab/host/crontab_edit.h"

#include <inttypes.h>
#include <signal.h>
#include <string.h>
#include <time.h>

#define MINUTE_MS 60000
/* The handover starts within this part of a minute. Cron wakes up at second 1, and the margins also
 * cover a difference between the clocks of this host and the cluster. */
#define EARLIEST_MS 6000
#define LATEST_MS 45000
#define CLOCK_DIFFERENCE_MS_MAX 4000

int cron_handover_check_clock(const char *command, int64_t before_ms, int64_t cluster_ms) {
    if (cluster_ms > before_ms - CLOCK_DIFFERENCE_MS_MAX &&
        cluster_ms < cli_now_ms() + CLOCK_DIFFERENCE_MS_MAX)
        return 0;
    return cli_error("%s: the clocks of this host and the cluster differ by %" PRId64
                     " s; synchronize them first, for example with \"timedatectl set-ntp true\"",
                     command, imaxabs(cluster_ms - before_ms) / 1000);
}

int64_t cron_handover_await(void) {
    const struct timespec pause = {.tv_nsec = 100L * 1000 * 1000};
    bool announced = false;

    for (;;) {
        const int64_t now_ms = cli_now_ms(), within_ms = now_ms % MINUTE_MS;

        if (within_ms >= EARLIEST_MS && within_ms <= LATEST_MS)
            return now_ms - within_ms;
        if (!announced)
            fputs("Waiting until the entries of the current minute have started.\n", stderr);
        announced = true;
        (void) nanosleep(&pause, NULL);
    }
}

/* A schedule that was already paused keeps its reason, so that the mirror does not resume it. */
static int set_paused(const struct import *m, const char *name, bool paused) {
    const char *reason = match_pause_reason(m, name);
    struct client_error e;

    /* Cron has had the entry, so the resume must not start a boot that the pause has deferred. */
    if (!paused && reason && strcmp(reason, IMPORT_PAUSE_REASON) != 0 &&
        schedule_try_pause(m->client, name, /* paused= */ true, IMPORT_PAUSE_REASON, &e) != 0)
        return cli_fail(name, &e);
    return schedule_try_pause(m->client, name, paused, reason ? reason : IMPORT_PAUSE_REASON, &e) !=
                   0
               ? cli_fail(name, &e)
               : 0;
}

/* Changes the file @f for the handover or, if @reverts, changes it back. */
static int edit(struct import *m, const struct cron_handover *h, const struct crontab_file *f,
                bool reverts) {
    const char *edited = crontab_edit(f->text, /* disable= */ !h->to_cron, &m->arena);
    struct errtext why;

    if (strcmp(edited, f->text) == 0 ||
        crontab_replace(f->path, reverts ? edited : f->text, reverts ? f->text : edited, &why) == 0)
        return 0;
    return cli_error("%s: %s", m->command, why.s);
}

/* Reverts the changes to the first @schedules schedules and the first @files files. */
static void revert(struct import *m, const struct cron_handover *h, size_t schedules,
                   size_t files) {
    bool complete = true;

    for (size_t i = 0; i < files; i++)
        complete = edit(m, h, &m->files.items[i], /* reverts= */ true) == 0 && complete;
    while (schedules > 0 &&
           set_paused(m, h->schedules.items[schedules - 1]->name,
                      !h->to_cron || match_is_held(m, h->schedules.items[schedules - 1])) == 0)
        schedules--;
    if (complete && schedules == 0)
        cli_error("%s: the handover was reverted, and %s still runs the entries", m->command,
                  h->to_cron ? "Chronos" : "cron");
    else
        cli_error(
            "%s: the handover could not be reverted completely, so some entries may %s. "
            "Repeat the command as soon as the problem is fixed",
            m->command, complete && !h->to_cron ? "run twice" : "not run");
}

static int hand_over(struct import *m, const struct cron_handover *h, int64_t end_ms) {
    size_t schedules = 0, files = 0;
    int r = 0;

    /* A call that fails may still have taken effect, so its schedule is reverted too. */
    while (r == 0 && schedules < h->schedules.count) {
        r = set_paused(m, h->schedules.items[schedules++]->name, h->to_cron);
        if (r == 0 && cli_now_ms() > end_ms)
            r = cli_error("%s: the cluster responds too slowly to finish within the minute",
                          m->command);
    }
    while (r == 0 && files < m->files.count) {
        r = edit(m, h, &m->files.items[files], /* reverts= */ false);
        files += r == 0;
    }
    if (r != 0)
        revert(m, h, schedules, files);
    return r;
}

int cron_handover(struct import *m, const struct cron_handover *h) {
    const int64_t minute_ms = cron_handover_await();
    sigset_t all, before;
    char when[32];
    int r;

    (void) sigfillset(&all);
    (void) sigprocmask(SIG_BLOCK, &all, &before);
    r = hand_over(m, h, minute_ms + CRON_HANDOVER_END_MS);
    if (r == 0)
        fprintf(cli_prose(m->o->common.output), "%s runs the entries from %s on.\n",
                h->to_cron ? "Cron" : "Chronos", text_time_zoned(minute_ms + MINUTE_MS, when));
    (void) fflush(stdout);
    (void) sigprocmask(SIG_SETMASK, &before, NULL);
    return r;
}
