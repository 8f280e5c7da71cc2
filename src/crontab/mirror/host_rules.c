#include "crontab/mirror/host_rules.h"

#include "cli/must.h"
#include "crontab/mirror/cmd_cron_status.h"
#include "crontab/host/cron_daemon.h"
#include "lib/cron/cron.h"
#include "lib/cron/zones.h"
#include "platform/os/files.h"

#include <errno.h>
#include <pwd.h>
#include <string.h>
#include <unistd.h>

#define FILE_BYTES_MAX ((size_t) 1024 * 1024)

static const char *load(const char *dir, const char *name, struct arena *arena) {
    char path[PATH_MAX], *text = must_have(arena_alloc(arena, FILE_BYTES_MAX));

    (void) !files_read_text(worker_dir_cron_path(dir, name, path), text, FILE_BYTES_MAX);
    return text;
}

static int store(const char *dir, const char *name, const char *text) {
    char path[PATH_MAX];

    return files_replace(worker_dir_cron_path(dir, name, path), text);
}

static bool has_report(const struct mirror *x) {
    char path[PATH_MAX];

    return access(worker_dir_cron_path(x->dir, "changes", path), F_OK) == 0 &&
           access(worker_dir_cron_path(x->dir, "compared", path), F_OK) == 0;
}

static void store_report(const struct mirror *x, const char *report) {
    if (store(x->dir, "changes", report) == 0)
        (void) !store(x->dir, "compared", "");
}

void host_rules_detect(struct mirror *x) {
    const char *record = load(x->dir, "daemon", &x->m.arena);
    const char *report = load(x->dir, "changes", &x->m.arena);
    const bool is_mirrored = worker_dir_cron_mode(x->dir) == CRON_MODE_MIRROR;

    x->m.daemon = cron_detect(record, &x->m.arena);
    if (x->lock_fd >= 0 && strcmp(record, x->m.daemon.record) != 0)
        (void) !store(x->dir, "daemon", x->m.daemon.record);
    /* A new handover shows its own plan. */
    if (x->lock_fd >= 0 && !is_mirrored && (report[0] || !has_report(x)))
        store_report(x, "");
    if (is_mirrored && report[0])
        must_print(&x->problems, "%.*s\n", (int) strcspn(report, "\n"), report);
    if (is_mirrored && !x->m.daemon.zone_is_exact)
        must_print(&x->problems,
                   "no time zone has the offsets of this host, so the entries run in %s; set one "
                   "with \"timedatectl set-timezone\"\n",
                   x->m.daemon.zone);
}

int host_rules_start_daemon(const char *dir, struct errtext *reterr) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = SCHEDULE_ARENA_BYTES};
    struct cron_detection daemon = cron_detect(load(dir, "daemon", &arena), &arena);

    return cron_daemon_start(&daemon.dialect, &arena, reterr);
}

static bool lacks_home(const Chronos__V1__JobSpec *job) {
    const struct passwd *pw = job->working_dir[0] == '~' ? getpwnam(job->user) : NULL;

    return (pw || job->working_dir[0] == '/') &&
           access(pw ? pw->pw_dir : job->working_dir, F_OK) < 0 && errno == ENOENT;
}

static void describe(const struct mirror *x, const struct import_entry *e, struct buf *out) {
    const Chronos__V1__ScheduleSpec *old = e->stored, *now = e->spec;
    const char *old_zone = old && old->time_zone[0] ? old->time_zone : "UTC";
    const bool ran = old && cron_entry_is_mirrored(old) && !cron_entry_is_retired(old);

    if (x->m.daemon.dialect.family == CRON_CRONIE && lacks_home(now->job)) {
        if (ran)
            must_print(out, "; %s no longer starts, because it has no home directory", now->name);
    } else if (!ran) {
        must_print(out, "; %s now runs (%s)", now->name, e->place);
    } else if (strcmp(old->cron[0], now->cron[0]) != 0) {
        must_print(out, "; %s moves from \"%s\" to \"%s\"", now->name, old->cron[0], now->cron[0]);
    } else if (strcmp(old_zone, now->time_zone) != 0 && !cron_is_reboot(now->cron[0]) &&
               !(zones_is_utc(old_zone) && zones_is_utc(now->time_zone))) {
        must_print(out, "; %s moves from %s to %s", now->name, old_zone, now->time_zone);
    }
}

void host_rules_report(struct mirror *x) {
    _cleanup_(buf_done) struct buf list = {.max = SCHEDULE_ARENA_BYTES};
    struct schedule_list removed;
    const char *report;

    if (x->lock_fd < 0 || !x->m.daemon.record || has_report(x))
        return;
    removed = mirror_removed(x);
    for (size_t i = 0; i < removed.count; i++)
        must_print(&list, "; %s no longer runs", removed.items[i]->name);
    for (size_t i = 0; i < x->m.count; i++)
        describe(x, &x->m.entries[i], &list);
    if (x->m.count > 0 && x->m.daemon.service[0])
        must_print(&list, "; the entries now get%s", x->m.daemon.service);
    if (x->m.daemon.objection && x->m.daemon.zone_is_exact)
        must_print(&list,
                   "; correct the following between \"chronos cron disable\" and \"chronos cron "
                   "enable\": %s",
                   x->m.daemon.objection);
    report = load(x->dir, "changes", &x->m.arena); /* that of an earlier upgrade may remain */
    if (list.len > 0)
        report = must_have(arena_printf(&x->m.arena, "%s%c%.*s",
                                        report[0] ? report
                                                  : "the upgrade applied the rules of the host's "
                                                    "cron (see \"chronos cron status\", and "
                                                    "then run \"chronos cron acknowledge\")",
                                        report[0] ? ';' : ':', (int) list.len - 1,
                                        (const char *) list.data + 1));
    store_report(x, report);
}

void host_rules_add_change(struct mirror *x, const char *text) {
    const char *report = load(x->dir, "changes", &x->m.arena);

    report = must_have(
        report[0]
            ? arena_printf(&x->m.arena, "%s; %s", report, text)
            : arena_printf(&x->m.arena,
                           "%s (to clear this alarm, run \"chronos cron acknowledge\")", text));
    if (store(x->dir, "changes", report) < 0)
        must_print(&x->problems, "%s\n", text);
}

static int acknowledge(struct mirror *x, const struct cron_values *v) {
    struct errtext why;
    const char *report;
    bool was_stranded;
    int r;

    if (cron_begin(x, v->data_dir, /* locks= */ true, /* reads= */ false, &why) != 0)
        return cli_error("cron acknowledge: %s", why.s);
    report = load(x->dir, "changes", &x->m.arena);
    r = report[0] ? store(x->dir, "changes", "") : 0;
    if (r < 0)
        return cli_error("cron acknowledge: cannot write to %.256s: %s", x->dir, err_name(r));
    was_stranded = unlink(CRON_STRANDED_FILE) == 0;
    puts(report[0] || was_stranded ? "The changes are acknowledged."
                                   : "There are no changes to acknowledge.");
    return 0;
}

static int run_acknowledge(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    return cron_run(values, acknowledge);
}

static const struct arg_option options[] = {
    MIRROR_DATA_DIR_OPTION(offsetof(struct cron_values, data_dir))};

const struct arg_command cmd_cron_acknowledge = {
    .name = "acknowledge",
    .summary = "clear the alarm about changed entries, dropped ticks or a stopped daemon",
    .examples = "  sudo chronos cron status\n  sudo chronos cron acknowledge",
    ARG_OPTIONS(options, struct cron_values),
    .run = run_acknowledge,
};
