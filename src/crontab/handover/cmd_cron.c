/* `chronos cron`: replaces this host's cron daemon, and keeps its crontabs as the source. */
#include "crontab/commands.h"

#include "crontab/handover/cmd_cron.h"
#include "crontab/host/cron_daemon.h"
#include "crontab/host/cron_unit.h"
#include "crontab/handover/cron_gap.h"
#include "crontab/handover/cron_handover.h"
#include "crontab/handover/cron_single.h"
#include "crontab/handover/cron_stops.h"
#include "crontab/host/crontab_edit.h"
#include "crontab/mirror/host_rules.h"
#include "crontab/host/host_units.h"
#include "base/words.h"
#include "cli/host/setup_single.h"
#include "cli/must.h"
#include "lib/cron/cron.h"
#include "lib/job/job_payload.h"
#include "lib/schema/field_rules.h"
#include "platform/os/clock.h"
#include "platform/os/files.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/stat.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define MINUTE_MS 60000
#define FIRST_START_MS 30000 /* for the first start of a single server */
#define NOTICE_MS 5000       /* for a running worker to notice the handover */
#define CATCH_UP_STALL_S 20  /* twice the pause between two minutes of a catch-up */

static int set_mode(const struct mirror *x, enum cron_mode mode, struct errtext *reterr) {
    const int r = worker_dir_set_cron_mode(x->dir, mode);

    return r < 0 ? errtext_fail(reterr, 1, "cannot write to %.256s: %s", x->dir, err_name(r)) : 0;
}

/* Starts a pass of `cron enable` that survives a restart of the worker, and compares the files with
 * the cluster. Returns 0 or 1. */
static int begin_enable(struct mirror *x, const char *dir, bool locks, struct errtext *reterr) {
    if (cron_begin(x, dir, locks, /* reads= */ true, reterr))
        return 1;
    x->awaits_worker = true;
    return mirror_fetch(x, reterr);
}

/* Starts a pass without the lock, and compares the files with the cluster. It waits for a worker
 * that is not connected, and with @is_new also for the node. Returns 0 or the exit code. */
static int fetch(struct mirror *x, const char *dir, bool is_new) {
    const struct mono end = mono_add_ms(clock_mono(), is_new ? FIRST_START_MS : MIRROR_CONNECT_MS);
    struct errtext why;

    while (begin_enable(x, dir, /* locks= */ false, &why)) {
        if ((!is_new && !x->is_disconnected) || mono_reached(clock_mono(), end))
            return cli_error("cron enable: %s", why.s);
        (void) usleep(MIRROR_CONNECT_PAUSE_MS * 1000);
    }
    return 0;
}

/* ---- handing over ---------------------------------------------------------------------------- */

struct progress {
    int64_t minute_ms; /* the last minute that has run; INT64_MAX if unknown or no tick is near */
    bool is_worker_running;
};

static struct progress read_progress(const char *dir) {
    const int64_t handover_s = worker_dir_handover_s(dir);
    char path[PATH_MAX];
    _cleanup_(files_close) int fd =
        open(worker_dir_cron_path(dir, "claim", path), O_RDONLY | O_CLOEXEC);
    struct progress p = {.minute_ms = INT64_MAX};
    struct host_claim c;

    if (fd < 0)
        return p;
    if (worker_dir_read_claim(fd, &c) && !c.is_idle)
        p.minute_ms = MAX(MIN(c.fixed_s, c.wild_s), handover_s) * 1000;
    p.is_worker_running = cron_worker_is_running(dir);
    return p;
}

void cron_await_catch_up(const char *dir) {
    int64_t reached_ms = 0;

    for (int stalled_s = 0; stalled_s < CATCH_UP_STALL_S; stalled_s++) {
        const struct progress p = read_progress(dir);

        if (!p.is_worker_running || p.minute_ms > cli_now_ms() - MINUTE_MS)
            return;
        if (reached_ms == 0)
            fputs("Waiting for the worker to catch up earlier minutes.\n", stderr);
        if (p.minute_ms > reached_ms)
            stalled_s = 0;
        reached_ms = p.minute_ms;
        (void) sleep(1);
    }
}

/* Waits for the middle of a minute, and blocks all signals. Returns the start of that minute. */
static int64_t begin_handover(void) {
    const int64_t minute_ms = cron_handover_await();
    sigset_t all;

    (void) sigfillset(&all);
    (void) sigprocmask(SIG_BLOCK, &all, NULL);
    return minute_ms;
}

/* Turns the lines that migrate-cron has disabled into entries again. Returns 0 or the exit code. */
static int restore_lines(void) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = SCHEDULE_ARENA_BYTES};
    struct crontab_files files;
    int worst = crontab_files_of_host(&arena, &files);

    for (const struct crontab_file *f = files.items; f < files.items + files.count; f++) {
        _cleanup_(freep) char *text = NULL;
        struct errtext why;
        size_t len;

        if (schedule_read_file(f->path, CRONTAB_BYTES_MAX, &text, &len) == 0 &&
            strstr(text, CRONTAB_MIGRATED) &&
            crontab_replace(f->path, text, crontab_edit(text, /* disable= */ false, &arena),
                            &why) != 0)
            worst = cli_error("cron: %s", why.s);
    }
    return worst;
}

/* Ends the mirror, and then sets the mode @after. The caller must start cron first, because the
 * mirror yields to it even if this process dies. The worker refuses the runs of the schedules from
 * now on, even if they cannot be ended yet. It can still start a tick that was due earlier, unless
 * it was away at that tick and has not checked that the line existed. Returns 0 or 1. */
static int hand_back(struct mirror *x, const char *dir, enum cron_mode after,
                     const struct cron_gap *gap, struct errtext *reterr) {
    struct errtext why;

    if (cron_begin(x, dir, /* locks= */ true, /* reads= */ false, reterr) ||
        set_mode(x, CRON_MODE_RETIRE, reterr))
        return 1;
    /* A repetition does nothing from here on, and the worker completes only the later steps. */
    (void) unlink(CRON_HELD_FILE); /* it must not affect a later handover */
    if (mirror_allow(x, /* at_once= */ gap->was_away, NULL, reterr))
        return 1;
    if (cron_gap_store(gap, dir))
        fputs(
            "The schedules run nothing. When the worker is started, it records the missed ticks "
            "and ends the schedules.\n",
            stderr);
    else if (mirror_fetch(x, &why) || mirror_apply(x, /* with_migrated= */ true, &why) ||
             set_mode(x, after, &why))
        fprintf(stderr,
                "The schedules run nothing, and will end when the worker is connected: %s\n",
                why.s);
    return 0;
}

/* Keeps a worker that was stopped from catching up the minutes of cron. Returns 0 or 1. */
static int record_handover(const char *dir, int64_t minute_ms, struct errtext *reterr) {
    char path[PATH_MAX], text[32];
    int r = 0;

    (void) snprintf(text, sizeof(text), "%lld\n", (long long) (minute_ms / 1000));
    if (worker_dir_cron_mode(dir) != CRON_MODE_MIRROR || cron_daemon_runs())
        r = files_replace(worker_dir_cron_path(dir, "handover", path), text);
    return r < 0 ? errtext_fail(reterr, 1, "cannot write to %.256s: %s", dir, err_name(r)) : 0;
}

/* Until cron is stopped, a failure can be reverted. Migrated entries are not touched before that.
 * The schedules are stored first, so that the entries never depend on the cluster or on a worker
 * that has yet to read them. */
static int take_over(struct mirror *x, const char *dir, int64_t minute_ms, struct errtext *reterr) {
    if (begin_enable(x, dir, /* locks= */ true, reterr) ||
        record_handover(dir, minute_ms, reterr) || set_mode(x, CRON_MODE_MIRROR, reterr) ||
        mirror_allow(x, /* at_once= */ false, NULL, reterr) ||
        mirror_apply(x, /* with_migrated= */ false, reterr))
        return 1;
    if (x->rejection.s[0]) {
        *reterr = x->rejection;
        return 1;
    }
    if (mirror_save(x, reterr) != 0)
        return 1;
    if (cli_now_ms() <= minute_ms + CRON_HANDOVER_END_MS)
        return cron_daemon_stop(dir, reterr);
    return errtext_fail(reterr, 1, "the cluster responds too slowly to finish within the minute");
}

static int check(struct mirror *x) {
    const int64_t before_ms = cli_now_ms();
    struct errtext why;
    int64_t cluster_ms;
    int r = mirror_check(x, &cluster_ms, &why) != 0
                ? cli_error("cron enable: %s", why.s)
                : cron_handover_check_clock("cron enable", before_ms, cluster_ms);

    x->problems.len = 0;
    mirror_find_disagreements(x, /* is_switch= */ true);
    if (x->problems.len > 0)
        r = cli_error("cron enable: migrated entries disagree with their schedules:\n%.*s",
                      (int) x->problems.len - 1, (const char *) x->problems.data);
    return r;
}

/* Finds the entries that the handover would lose, or for which the cluster would reject it. */
static int check_entries(struct mirror *x) {
    int r =
        x->lost.len > 0
            ? cli_error(
                  "cron enable: entries that cron runs would stop; correct or remove them:\n%.*s",
                  (int) x->lost.len - 1, (const char *) x->lost.data)
            : 0;

    for (const struct import_entry *e = x->m.entries; e < x->m.entries + x->m.count; e++) {
        Chronos__V1__ScheduleSpec *s = schedule_spec_copy(e->spec, &x->m.arena);
        struct errtext why;

        if (field_rules_check(&rules_schedule_spec, &s->base, "", &why) != 0 ||
            field_rules_check(&rules_job_spec, &s->job->base, "", &why) != 0)
            r = cli_error("cron enable: %s: %s; correct or remove the entry", e->place, why.s);
    }
    return r;
}

static int check_other_cron(void) {
    static const char *const units[] = {CRON_UNITS};
    const char *other = cron_daemon_other();
    char path[128];
    struct stat st;

    for (size_t i = 0; host_units_exist() && i < ARRAY_LEN(units); i++) {
        (void) snprintf(path, sizeof(path), HOST_UNITS_DIR "/%s", units[i]);
        if (lstat(path, &st) == 0 && S_ISREG(st.st_mode) && host_units_starts_at_boot(units[i]))
            return cli_error(
                "cron enable: systemd cannot mask cron while %s exists; move its changes to a "
                "drop-in in %s.d, and delete the file",
                path, path);
    }
    return other ? cli_error(
                       "cron enable: %s runs the crontabs of this host; remove it first, or "
                       "replace it with the package cron",
                       other)
                 : 0;
}

static void print_privileges(const struct mirror *x, FILE *out) {
    /* The list ends with the default user. Without one, jobs run as the worker's user. */
    const char *last = strrchr(x->worker.users, ',');
    const bool has_root =
        (last && !last[1]) || words_have(x->worker.users, ',', "root", strlen("root"));

    fprintf(out,
            "\nPrivileges:\n"
            "  - The worker runs as root, and starts each entry as its user.\n"
            "  - Tokens for the cluster can, by their role, read, trigger and pause the entries.\n"
            "  - Admin tokens can also run any other command on this host, %s.\n",
            has_root ? "even as root (see worker.users)" : "but not as root");
}

/* Returns true if cronie delays @job. The job's own RANDOM_DELAY overrides that of the daemon. */
static bool is_delayed(struct mirror *x, const Chronos__V1__JobSpec *job) {
    const char *minutes = cron_dialect_getenv(&x->m.daemon.dialect, "RANDOM_DELAY", &x->m.arena);

    minutes = job_payload_env(job, "RANDOM_DELAY", minutes);
    return x->m.daemon.dialect.family == CRON_CRONIE && minutes && strtol(minutes, NULL, 10) > 0;
}

static void print_differences(struct mirror *x, bool needs_cluster, FILE *out) {
    fputs("\nDifferences from cron:\n", out);
    for (const struct import_entry *e = x->m.entries; e < x->m.entries + x->m.count; e++)
        if (is_delayed(x, e->spec->job) && !cron_is_reboot(e->spec->cron[0]))
            fprintf(out, "  - %s starts on time, without its RANDOM_DELAY.\n", e->spec->name);
    if (needs_cluster)
        fputs(
            "  - No entry starts while this host cannot reach a majority of the nodes.\n"
            "  - A run that finds no free slot (worker.slots) within a minute is missed.\n",
            out);
    fprintf(
        out,
        "  - A missed run or a nonzero exit code counts as a failure, and goes to the notifiers.\n"
        "  - Use \"chronos cron hold\" and \"release\" instead of stopping and starting "
        "cron.\n%s\n",
        !host_units_exist() ? "\nThis host does not use systemd. Make sure yourself that Chronos "
                              "starts at the next boot, and that cron does not.\n"
        : host_units_not_enabled() ? "\nThe running services of Chronos will be enabled, so that "
                                     "they start at every boot.\n"
                                   : "");
}

static bool is_single(const struct cron_values *v) {
    return !v->has_data_dir && setup_single_is(SETUP_CONFIG_DIR);
}

/* Returns true if the worker runs the entries. It needs a moment to notice a recent handover. */
static bool worker_runs_entries(const char *dir) {
    const struct mono end = mono_add_ms(clock_mono(), NOTICE_MS);

    while (!cron_worker_is_running(dir)) {
        if (mono_reached(clock_mono(), end))
            return false;
        (void) usleep(MIRROR_CONNECT_PAUSE_MS * 1000);
    }
    return true;
}

/* Returns true if every step of the handover has already been taken, and the worker is running. */
static bool is_enabled(struct mirror *x, const struct cron_values *v) {
    _cleanup_(buf_done) struct buf problems = {.max = SCHEDULE_ARENA_BYTES};

    for (const struct import_entry *e = x->m.entries; e < x->m.entries + x->m.count; e++)
        if (e->migrated)
            return false;
    return worker_dir_cron_mode(v->data_dir) == CRON_MODE_MIRROR &&
           !cron_daemon_review(&problems) && problems.len == 0 && !cron_differs(x) &&
           (!host_units_exist() || (cron_daemon_is_masked() && !host_units_not_enabled())) &&
           !(is_single(v) && cron_single_needs_notifier(x)) && worker_runs_entries(v->data_dir);
}

static int check_stopped(const struct mirror *x, const struct cron_values *v) {
    return v->start_stopped || worker_dir_cron_mode(v->data_dir) == CRON_MODE_MIRROR
               ? 0
               : cron_stops_check_daemon(&x->m, "cron enable");
}

/* Checks the host and shows the plan. If @is_new, the host has no worker yet. */
static int plan(struct mirror *x, const struct cron_values *v, bool is_new, bool *ret_changes) {
    struct errtext why;
    int r;

    if (is_new && (mirror_init_without_worker(x, v->data_dir, &why) || mirror_read(x, &why)))
        return cli_error("cron enable: %s", why.s);
    if (is_new)
        match_offline(&x->m);
    else if (fetch(x, v->data_dir, is_new) != 0)
        return EXIT_CODE_FAILED;
    *ret_changes = is_new || !is_enabled(x, v);
    cron_print_plan(x, v->output, *ret_changes);
    (void) fflush(stdout);
    if (x->lacks_notifier && !is_single(v))
        text_warn(
            "the cluster has no notifier, so failures and alarms are not reported; on a node, see "
            "\"chronos notify create --help\"");
    if (!*ret_changes && !v->dry_run)
        return 0;
    import_warn_about_passwords(&x->m);
    r = is_new ? 0 : check(x);
    if (worker_dir_cron_mode(v->data_dir) == CRON_MODE_MIRROR && !cron_daemon_runs())
        x->m.daemon.objection = NULL; /* the handover has already happened */
    else if (check_entries(x) != 0)
        r = EXIT_CODE_FAILED;
    if (import_check_daemon(&x->m, cli_prose(v->output)) != 0)
        r = EXIT_CODE_FAILED;
    if (check_other_cron() != 0 || r != 0)
        return EXIT_CODE_FAILED;
    r = check_stopped(x, v);
    if (r != 0)
        return r;
    if (is_new || is_single(v))
        cron_single_describe(is_new, cli_prose(v->output));
    if (worker_dir_cron_mode(v->data_dir) != CRON_MODE_MIRROR && !cron_daemon_runs())
        fputs("\nCron is not running, so these entries do not run now. They will start to run.\n",
              cli_prose(v->output));
    print_privileges(x, cli_prose(v->output));
    print_differences(x, !is_new && (!x->cache.new_entry || x->cache.new_entry->needs_cluster[0]),
                      cli_prose(v->output));
    fputc('\n', cli_prose(v->output));
    (void) fflush(stdout);
    return 0;
}

/* Makes sure that the services run and are enabled, and that failures are reported. */
static int prepare(struct mirror *x, const struct cron_values *v, bool is_new) {
    struct errtext why;

    if (is_new && (cron_single_start() != 0 || fetch(x, v->data_dir, is_new) != 0 || check(x) != 0))
        return EXIT_CODE_FAILED;
    if (host_units_apply("enable", /* to_all= */ false, &why) != 0)
        return cli_error("cron enable: %s", why.s);
    if (is_single(v))
        cron_single_add_notifier(x, cli_prose(v->output));
    return 0;
}

static void warn_if_held(void) {
    if (worker_dir_is_held())
        text_warn("the entries are still held; run \"chronos cron release\"");
}

int cron_enable(struct mirror *x, const struct cron_values *v) {
    const enum cron_mode before = worker_dir_cron_mode(v->data_dir);
    const bool is_new = !v->has_data_dir && cron_single_is_needed(v->data_dir);
    struct errtext why, second;
    int64_t minute_ms;
    char when[32];
    bool changes = true;
    int r = plan(x, v, is_new, &changes);

    if (r == 0 && !changes) {
        fputs("Chronos already runs the entries; nothing was changed.\n", cli_prose(v->output));
        warn_if_held();
        return 0;
    }
    if (r != 0 || v->dry_run)
        return r;
    if ((!v->yes && !cli_confirm("cron enable", "--yes")) || prepare(x, v, is_new) != 0)
        return EXIT_CODE_FAILED;
    cron_await_catch_up(v->data_dir);
    /* The worker may have restarted during the confirmation or the wait. */
    (void) cron_handover_await();
    if (fetch(x, v->data_dir, /* is_new= */ false) != 0)
        return EXIT_CODE_FAILED;
    r = check_stopped(x, v); /* cron may have been stopped meanwhile */
    if (r != 0)
        return r;
    minute_ms = begin_handover();
    if (take_over(x, v->data_dir, minute_ms, &why) != 0) {
        /* A host on which only Chronos ran the entries stays as it was. */
        if (worker_dir_cron_mode(v->data_dir) != CRON_MODE_MIRROR ||
            (before == CRON_MODE_MIRROR && cron_daemon_pid() == 0))
            return cli_error("cron enable: %s; nothing was changed", why.s);
        return host_rules_start_daemon(v->data_dir, &second) == 0 &&
                       hand_back(x, v->data_dir, before == CRON_MODE_WATCH ? before : CRON_MODE_OFF,
                                 &(struct cron_gap){0}, &second) == 0
                   ? cli_error("cron enable: %s; cron still runs the entries", why.s)
                   : cli_error("cron enable: %s, and %s", why.s, second.s);
    }
    cron_daemon_mark_booted();
    if (begin_enable(x, v->data_dir, /* locks= */ true, &why) ||
        mirror_apply(x, /* with_migrated= */ true, &why) || mirror_save(x, &why))
        fprintf(stderr, "The worker will complete the schedules: %s\n", why.s);
    else if (x->rejection.s[0])
        r = cli_error("cron enable: %s", x->rejection.s);
    else
        r = restore_lines();
    fprintf(cli_prose(v->output), "Cron is stopped. Chronos runs the entries from %s on.\n",
            text_time_zoned(minute_ms + MINUTE_MS, when));
    warn_if_held();
    return r;
}

/* Pairs the entries with their schedules, and describes the waiting ticks, which cron does not take
 * over. Returns false if it had to use the host's copy of the schedules. */
static bool review_schedules(struct mirror *x, const char *dir, struct buf *out) {
    struct errtext why;

    if (cron_begin(x, dir, /* locks= */ false, /* reads= */ true, &why) || mirror_fetch(x, &why)) {
        must_print(out,
                   "Pauses that this host has not learned of were not checked, and the waiting "
                   "ticks that are dropped cannot be listed: %s\n",
                   why.s);
        mirror_load(x);
        mirror_pair(x);
        return false;
    }
    for (size_t i = 0; i < x->cache.n_schedules; i++) {
        const char *name = x->cache.schedules[i]->spec->name;
        const char *ticks = bytesmap_get(&x->waiting, slice_of_text(name));

        if (ticks && !cron_entry_is_retired(x->cache.schedules[i]->spec))
            must_print(out, "Cron does not run %s of %s.\n", ticks, name);
    }
    return true;
}

/* Describes the @reboot entries that the worker has yet to start in this boot, or may be stopping.
 */
static void describe_boots(const struct mirror *x, struct buf *out) {
    const bool is_drained = x->cache.new_entry && x->cache.new_entry->drained;
    struct host_claim c;

    if (!worker_dir_read_copy(x->worker.directory, &c))
        return;
    for (const struct host_boot_item *b = c.items; b < c.items + c.items_count; b++) {
        const char *name = b->schedule[0] ? b->schedule : "without a schedule";

        if (host_boot_is_waiting(b))
            must_print(
                out,
                "The @reboot entry %s waits to start, and cron will not start it in this boot.\n",
                name);
        else if (is_drained && b->state != BOOT_DROPPED && b->job_id[0])
            must_print(
                out, "If the drain is already stopping the @reboot entry %s, start it yourself.\n",
                name);
    }
    free(c.items);
}

/* Waits until a handover can begin, and checks that it starts no stopped entry. Returns 0 or the
 * exit code. */
static int review(struct mirror *x, const struct cron_values *v, struct buf *notes) {
    bool is_current;
    int r;

    cron_await_catch_up(v->data_dir);
    (void) cron_handover_await(); /* a stop can begin during these waits */
    is_current = review_schedules(x, v->data_dir, notes);
    r = v->start_stopped ? 0 : cron_stops_check_mirror(x, "cron disable");
    if (r != 0 && !is_current)
        fputs(
            "The worker is not connected, so the pauses and drains are those of its stored copy.\n",
            stderr);
    return r;
}

int cron_disable(struct mirror *x, const struct cron_values *v) {
    const bool is_mirrored = worker_dir_cron_mode(v->data_dir) == CRON_MODE_MIRROR;
    _cleanup_(buf_done) struct buf notes = {.max = SCHEDULE_ARENA_BYTES};
    _cleanup_(cron_gap_done) struct cron_gap gap = {0};
    struct progress progress;
    struct errtext why;
    int64_t minute_ms;
    char when[32];
    int r;

    if (!is_mirrored &&
        ((v->if_enabled && access(CRON_STOPPED_FILE, F_OK) < 0) || cron_daemon_pid() != 0)) {
        fputs(v->if_enabled ? "" : "Cron already runs the entries.\n", stderr);
        return 0;
    }
    r = is_mirrored ? review(x, v, &notes) : 0;
    if (r != 0)
        return r;
    minute_ms = begin_handover();
    progress = read_progress(v->data_dir);
    gap.was_away = progress.minute_ms < minute_ms;
    gap.is_stopped = !progress.is_worker_running;
    if (is_mirrored)
        describe_boots(x, &notes);
    if (is_mirrored && (gap.was_away || gap.is_stopped))
        cron_gap_find(&gap, x, v->data_dir, minute_ms);
    r = host_rules_start_daemon(v->data_dir, &why);
    /* The lines precede the mode, because only the mode shows that they are no longer migrated. */
    if (r == 0 && is_mirrored && restore_lines() != 0)
        r = errtext_fail(&why, 1, "cannot restore the lines that migrate-cron has commented out");
    if (r == 0 && is_mirrored)
        r = hand_back(x, v->data_dir, CRON_MODE_OFF, &gap, &why);
    if (r != 0 && cron_daemon_pid() == 0)
        return cli_error("cron disable: %s%s", why.s,
                         is_mirrored ? "; Chronos still runs the entries until its worker stops"
                                     : "");
    /* Cron runs the entries even if a later step has failed, so the reports are still needed. */
    cron_gap_warn(&gap);
    if (r != 0)
        r = cli_error("cron disable: %s; correct that, and repeat the command", why.s);
    fprintf(cli_prose(v->output),
            "Cron runs the entries from %s on. Schedules keep their history and settings.\n%.*s",
            text_time_zoned(minute_ms + MINUTE_MS, when), (int) notes.len,
            notes.len ? (const char *) notes.data : "");
    return r;
}

/* ---- commands -------------------------------------------------------------------------------- */

static int run_enable(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    struct cron_values *v = values;

    v->has_data_dir = v->data_dir;
    return cron_run(v, cron_enable);
}

static int run_disable(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    return cron_run(values, cron_disable);
}

#define AT(field) offsetof(struct cron_values, field)

static const struct arg_option enable_options[] = {
    FLAG_OPTION("dry-run", 0, AT(dry_run), "run the checks and show the plan without applying it"),
    FLAG_OPTION("yes", 0, AT(yes), "do not ask for confirmation"),
    START_STOPPED_OPTION(AT(start_stopped)),
    EDITION_OPTION,
    MIRROR_DATA_DIR_OPTION(AT(data_dir)),
    CLI_OUTPUT_OPTION_AT(AT(output)),
};
static const struct arg_option disable_options[] = {
    FLAG_OPTION("if-enabled", 0, AT(if_enabled),
                "do not start cron unless this host mirrors its crontabs"),
    START_STOPPED_OPTION(AT(start_stopped)),
    FLAG_OPTION("yes", 0, AT(yes), "has no effect, because the command asks for no confirmation"),
    MIRROR_DATA_DIR_OPTION(AT(data_dir))};

static const struct arg_command cmd_enable = {
    .name = "enable",
    .summary = "stop cron, and run this host's crontabs with Chronos",
    .details =
        "Checks the worker and the clock, shows the plan, and asks for confirmation. It then\n"
        "creates a schedule for each entry and stops cron, both in the same minute, so that no\n"
        "entry runs twice or is skipped. From then on, the worker applies every crontab change.\n"
        "The command fails if cron is stopped, because that would start its entries.\n\n"
        "If the host has not been set up, it becomes a single server, which listens only on\n"
        "loopback and mails failures and alarms to root. The command needs no token.",
    .examples =
        "  sudo chronos cron enable --dry-run\n  sudo chronos cron enable\n"
        "  sudo chronos cron enable --yes",
    ARG_OPTIONS(enable_options, struct cron_values),
    .run = run_enable,
};

static const struct arg_command cmd_disable = {
    .name = "disable",
    .summary = "give this host's crontabs back to cron",
    .details =
        "No entry runs twice. If the worker is catching up earlier minutes, the command waits\n"
        "for it. It lists the ticks that a stopped or unresponsive worker has missed.\n"
        "The command also works without the cluster. Cron ignores holds, drains and pauses, so\n"
        "the command fails if one of them applies to an entry.",
    .examples = "  sudo chronos cron disable",
    ARG_OPTIONS(disable_options, struct cron_values),
    .run = run_disable,
};

static const struct arg_command *const children[] = {
    &cmd_enable,           &cmd_disable, &cmd_cron_status, &cmd_cron_hold, &cmd_cron_release,
    &cmd_cron_acknowledge, NULL};

const struct arg_command cmd_cron = {
    .name = "cron",
    .summary = "replace this host's cron daemon, and keep its crontabs",
    .examples =
        "  sudo chronos cron enable\n  sudo chronos cron status\n"
        "  sudo chronos cron disable",
    .children = children,
};
