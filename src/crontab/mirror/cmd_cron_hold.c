/* `chronos cron hold` and `release`: stop and restart this host's entries without the cluster. */
#include "crontab/mirror/cmd_cron_status.h"

#include "platform/os/files.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

static int hold(_unused_ struct mirror *x, const struct cron_values *v) {
    char path[PATH_MAX], text[128];
    int r;

    if (worker_dir_cron_mode(v->data_dir) != CRON_MODE_MIRROR)
        return cli_error("cron hold: Chronos does not run the crontabs of this host");
    if (access(worker_dir_cron_path(v->data_dir, "claim", path), F_OK) < 0)
        return cli_error(
            "cron hold: the worker has no entries, or is of an older release; "
            "restart it after an upgrade");
    (void) snprintf(text, sizeof(text), "%lld\nRemove this file with \"chronos cron release\".\n",
                    (long long) cli_now_ms());
    r = worker_dir_is_held() ? 0 : files_replace(CRON_HELD_FILE, text);
    if (r < 0)
        return cli_error("cron hold: " CRON_HELD_FILE ": %s", err_name(r));
    puts(
        "No entry starts until \"chronos cron release\" or the next boot. Running entries "
        "continue.");
    return 0;
}

/* Stores the interval of the hold for a worker that catches up. Returns 0 or -errno. */
static int record_hold(void) {
    char start[32], text[64];
    const ssize_t n = files_read_text(CRON_HELD_FILE, start, sizeof(start));

    (void) snprintf(text, sizeof(text), "%lld %lld\n", strtoll(start, NULL, 10),
                    (long long) cli_now_ms());
    return n < 0 ? (int) n : files_replace(CRON_RELEASED_FILE, text);
}

static int release(_unused_ struct mirror *x, _unused_ const struct cron_values *v) {
    const int recorded = record_hold();
    const int r = unlink(CRON_HELD_FILE) < 0 ? -errno : 0;

    if (r < 0 && r != -ENOENT)
        return cli_error("cron release: " CRON_HELD_FILE ": %s", err_name(r));
    if (r == 0 && recorded < 0)
        fprintf(stderr, "A stopped worker may still run held ticks: " CRON_RELEASED_FILE ": %s\n",
                err_name(recorded));
    puts(r == 0 ? "The entries run again from the next minute on." : "The entries are not held.");
    return 0;
}

static int run_hold(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    return cron_run(values, hold);
}

static int run_release(void *values, _unused_ char **rest, _unused_ size_t rest_count) {
    return cron_run(values, release);
}

static const struct arg_option options[] = {
    MIRROR_DATA_DIR_OPTION(offsetof(struct cron_values, data_dir))};

const struct arg_command cmd_cron_hold = {
    .name = "hold",
    .summary = "start no entries on this host, as if cron were stopped",
    .details =
        "The command works without the cluster. The ticks are recorded as held, and do not\n"
        "run later. Retries and @reboot entries wait. After an hour, the hold raises an\n"
        "alarm. A reboot of the host ends the hold.",
    .examples = "  sudo chronos cron hold",
    ARG_OPTIONS(options, struct cron_values),
    .run = run_hold,
};

const struct arg_command cmd_cron_release = {
    .name = "release",
    .summary = "end a hold of this host's entries",
    .examples = "  sudo chronos cron release",
    ARG_OPTIONS(options, struct cron_values),
    .run = run_release,
};
