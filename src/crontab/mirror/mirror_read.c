/* The part of a pass that needs no cluster: the crontabs, and the files of the worker. */
#include "crontab/mirror/mirror.h"

#include "cli/host/setup_single.h"
#include "cli/must.h"
#include "crontab/mirror/host_rules.h"
#include "common/config/config.h"
#include "platform/os/files.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#define CONFIG_FILE "/etc/chronos/chronos.yaml"
#define TEXT_BYTES_MAX ((size_t) 1024 * 1024 * 1024)
/* A replaced entry runs for the ticks until GRACE_MS after the edit, because its schedule may not
 * be updated yet. Such a run can wait for a slot, so the permission is kept for KEEP_MS. It ends
 * if the clock is set back to before the edit, because the cluster then repeats those ticks. */
#define GRACE_MS 2000
#define KEEP_MS 120000

int mirror_find_directory(const char **io_dir, struct arena *arena) {
    _cleanup_(config_done) struct config c;
    struct errtext why = {""};

    config_init(&c);
    c.only_worker = true;
    if (*io_dir)
        return 0;
    if (access(CONFIG_FILE, R_OK) == 0 && config_read_file(&c, CONFIG_FILE, &why) != 0)
        return cli_usage("%s", why.s);
    *io_dir = c.worker.data_dir && c.worker.data_dir[0]
                  ? must_have(arena_strdup(arena, c.worker.data_dir))
                  : SETUP_WORKER_DIR;
    return 0;
}

static const char *short_digest(struct mirror *x, const char *text) {
    char digest[WORKER_DIR_DIGEST_BYTES];

    must_do(worker_dir_digest(x->worker.directory, slice_of_text(text), digest) ? 0 : -ENOMEM);
    return must_have(arena_printf(&x->m.arena, "%.8s", digest));
}

int mirror_init_without_worker(struct mirror *x, const char *dir, struct errtext *reterr) {
    *x = (struct mirror){.o = {.is_migration = true}, .dir = dir, .lock_fd = -1};
    buf_init(&x->problems, TEXT_BYTES_MAX);
    buf_init(&x->lost, TEXT_BYTES_MAX);
    chronos__internal__v1__host_cache__init(&x->cache);
    if (import_init(&x->m, &x->o, "cron") != 0)
        return errtext_fail(reterr, 1, "this host has no name");
    x->m.installation = "new";
    return 0;
}

int mirror_init(struct mirror *x, const char *dir, struct errtext *reterr) {
    int r = mirror_init_without_worker(x, dir, reterr);

    if (r != 0)
        return r;
    r = worker_dir_read_facts(dir, &x->worker);
    if (r < 0)
        return errtext_fail(
            reterr, 1,
            "%.200s/connection: %s. To set up this host, run \"chronos cron enable\" or see "
            "\"chronos setup --help\". Otherwise, this needs a worker that runs as root; name its "
            "directory with --data-dir",
            dir, err_name(r));
    chronos__v1__cron_host__init(&x->host);
    x->host.worker_id = x->worker.id;
    x->host.incarnation = x->worker.incarnation;
    x->m.installation = short_digest(x, "installation");
    return 0;
}

void mirror_done(struct mirror *x) {
    if (!x->dir)
        return;
    files_close(&x->lock_fd);
    client_free(x->client);
    buf_done(&x->problems);
    buf_done(&x->lost);
    bytesmap_done(&x->listed);
    bytesmap_done(&x->not_reported);
    bytesmap_done(&x->open_jobs);
    bytesmap_done(&x->waiting);
    import_done(&x->m);
    x->dir = NULL;
}

static int fail_file(const char *path, int error, struct errtext *reterr) {
    return errtext_fail(reterr, 1, "%.256s: %s", path, err_name(error));
}

int mirror_lock(struct mirror *x, struct errtext *reterr) {
    char path[PATH_MAX];

    (void) mkdir(worker_dir_cron_path(x->dir, "", path), 0700); /* open() reports a failure */
    x->lock_fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    return x->lock_fd < 0 || flock(x->lock_fd, LOCK_EX) < 0 ? fail_file(path, -errno, reterr) : 0;
}

int mirror_watch(const char *dir, const char *worker) {
    _cleanup_(mirror_done) struct mirror x = {0};
    struct errtext why;
    int r;

    if (mirror_init(&x, dir, &why) != 0 || strcmp(x.worker.id, worker) != 0)
        return 0;
    if (mirror_lock(&x, &why) != 0)
        return cli_error("%s", why.s);
    r = worker_dir_set_cron_mode(dir, CRON_MODE_WATCH);
    return r < 0 ? cli_error("%s: %s", dir, err_name(r)) : 0;
}

/* ---- crontabs -------------------------------------------------------------------------------- */

/* Reads the regular file @path into the arena. Returns its length, or a negative error. */
static ssize_t read_text(struct mirror *x, const char *path, const char **ret) {
    _cleanup_(files_close) int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    struct stat st = {0};
    ssize_t n = fd < 0 || fstat(fd, &st) < 0             ? -errno
                : st.st_size > (off_t) CRONTAB_BYTES_MAX ? ERR_LIMIT
                                                         : 0;
    char *text = must_have(arena_zalloc(&x->m.arena, n == 0 ? (size_t) st.st_size + 1 : 1));

    if (n == 0)
        n = files_read_all(fd, text, (size_t) st.st_size);
    *ret = text;
    return n;
}

/* Returns true if the entries from @first on may run already. */
static bool are_unchanged(const struct mirror *x, size_t first) {
    for (size_t i = first; i < x->m.count; i++)
        if (!worker_dir_has_entry(
                x->dir, schedule_spec_label(x->m.entries[i].spec, CRONTAB_ENTRY_LABEL), INT64_MAX))
            return false;
    return true;
}

/* Sets the recipients and the label of @e. */
static void complete(struct mirror *x, const struct crontab_file *f, const struct import_entry *e) {
    Chronos__V1__ScheduleSpec *s = e->spec;
    const char *times = must_have(arena_printf(&x->m.arena, "%s\n%s%s", f->identity, s->time_zone,
                                               schedule_spec_label(s, CRONTAB_DAYS_LABEL)));
    char job[WORKER_DIR_DIGEST_BYTES];

    for (size_t i = 0; i < s->n_cron; i++)
        times = short_digest(x, must_have(arena_printf(&x->m.arena, "%s\n%s", times, s->cron[i])));
    s->job->mail_to = (char *) (uintptr_t) crontab_recipients(s);
    must_do(worker_dir_job_digest(x->worker.directory, s->job, job) ? 0 : -ENOMEM);
    import_set_label(
        &x->m, s, CRONTAB_ENTRY_LABEL,
        must_have(arena_printf(&x->m.arena, "%s-%s-%s", x->m.installation, times, job)));
    if (!getpwnam(s->job->user))
        must_print(&x->problems, "%s: the user does not exist\n", e->place);
}

static int read_crontab(struct mirror *x, struct crontab_file *f, struct errtext *reterr) {
    _cleanup_(buf_done) struct buf notes = {.max = TEXT_BYTES_MAX};
    const ssize_t len = read_text(x, f->path, &f->text);
    struct crontab_options o = import_reader_options(&x->m, f);
    const size_t before = x->m.count, problems_before = x->problems.len;
    bool lacks_user = false;
    const char *ignored;
    struct schedule_list list;

    /* A file that cannot be read now must not end its schedules. */
    if (len < 0 && len != ERR_LIMIT)
        return len == -ENOENT ? 0 : fail_file(f->path, (int) len, reterr);
    ignored = len == ERR_LIMIT ? "it is larger than 16 MiB"
                               : crontab_files_fault(&o.dialect, f, o.user_column, &x->m.arena);
    if (len == ERR_LIMIT || (ignored && o.dialect.family != CRON_DEBIAN)) /* our own limits */
        must_print(&x->lost, "%s: %s\n", f->path, ignored);
    ignored = ignored ? ignored : crontab_files_problem(&o.dialect, f, &x->m.arena, &lacks_user);
    o.faults = &x->problems;
    o.lost = ignored ? NULL : &x->lost;
    o.is_lenient = true;
    if ((!ignored || lacks_user) &&
        crontab_read(f->text, (size_t) len, &o, &x->m.arena, &list, &notes, reterr) != 0 &&
        x->problems.len == problems_before)
        must_print(&x->problems, "%s\n", reterr->s);
    for (size_t i = before; i < x->m.count; i++)
        complete(x, f, &x->m.entries[i]);
    /* Like cron, keep an unchanged file while a directory service is unavailable. */
    if (ignored && !(lacks_user && x->m.count > before && are_unchanged(x, before))) {
        x->m.count = before;
        x->problems.len = problems_before;
        must_print(&x->problems, "%s: as under cron, the whole file is ignored, because %s\n",
                   f->path, ignored);
    }
    return 0;
}

int mirror_read(struct mirror *x, struct errtext *reterr) {
    int r;

    host_rules_detect(x);
    r = crontab_files_of_daemon(&x->m.daemon.dialect, &x->m.arena, &x->m.files);
    if (r != 0)
        return errtext_fail(reterr, 1, "cannot list the crontabs");
    for (size_t i = 0; i < x->m.files.count; i++) {
        struct errtext later;

        r |= read_crontab(x, &x->m.files.items[i], r == 0 ? reterr : &later);
    }
    return r;
}

/* ---- the entries that may run ---------------------------------------------------------------- */

int mirror_allow(struct mirror *x, bool at_once, bool *ret_changed, struct errtext *reterr) {
    _cleanup_(bytesmap_done) struct bytesmap current = {0};
    _cleanup_(buf_done) struct buf text = {.max = TEXT_BYTES_MAX};
    char path[PATH_MAX], *rest;
    const char *old;
    int r = 0;

    for (size_t i = 0; i < x->m.count; i++) {
        const char *label = schedule_spec_label(x->m.entries[i].spec, CRONTAB_ENTRY_LABEL);

        must_do(bytesmap_put(&current, slice_of_text(label), x));
        must_print(&text, "%s\n", label);
    }
    (void) read_text(x, worker_dir_cron_path(x->dir, "entries", path), &old);
    rest = must_have(arena_strdup(&x->m.arena, old));
    while (rest && rest[0] && !at_once) {
        char *line = strsep(&rest, "\n");
        const char *label = strsep(&line, " ");
        const int64_t last_ms = line ? strtoll(line, NULL, 10) : cli_now_ms() + GRACE_MS;

        if (!bytesmap_get(&current, slice_of_text(label)) && last_ms + KEEP_MS > cli_now_ms() &&
            last_ms <= cli_now_ms() + GRACE_MS)
            must_print(&text, "%s %" PRId64 "\n", label, last_ms);
    }
    must_do(buf_append(&text, "", 1));
    if (ret_changed)
        *ret_changed = strcmp(old, (const char *) text.data) != 0;
    if (strcmp(old, (const char *) text.data) != 0)
        r = files_replace(path, (const char *) text.data);
    return r < 0 ? fail_file(path, r, reterr) : 0;
}
