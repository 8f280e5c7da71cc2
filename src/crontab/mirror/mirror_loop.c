/* The worker's child process, which makes a pass whenever a crontab changes.
 *
 * A change is found by comparing the files' metadata. inotify only prompts that comparison, which
 * also precedes each pass and the end of each minute. An edit therefore applies in time even if
 * it causes no event, as on NFS or after a mount. If a watch is rejected, the process polls. */
#include "crontab/mirror/mirror.h"

#include "base/utf8.h"
#include "crontab/host/cron_daemon.h"
#include "cli/must.h"
#include "platform/os/clock.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/inotify.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>
#include <xxhash.h>

#define MINUTE_MS 60000
#define LOOK_MS 1000
#define LAST_LOOKS_MS 100 /* at the end of a minute, when a late edit must still count */
#define SETTLE_MS 500     /* from an event to the look, so that a file is not read half written */
#define SELF_EVENTS (IN_ATTRIB | IN_DELETE_SELF | IN_MOVE_SELF)
#define NAME_EVENTS (IN_CREATE | IN_MOVED_TO)
#define ALL_EVENTS (SELF_EVENTS | NAME_EVENTS | IN_MODIFY | IN_DELETE | IN_MOVED_FROM)
#define READ_MS 20000     /* users from a directory service appear without a change of a file */
#define COMPARE_MS 600000 /* a mirrored schedule rarely changes except through this process */
#define WATCH_MS 60000
#define RETRY_MS 2000
#define OUT_OF_DATE_MS 30000 /* a shorter failure, as in a change of leader, raises no alarm */

struct loop {
    const char *dir;
    int inotify_fd;     /* owned; -1 if there is none */
    bool is_watching;   /* every file of the last look has a watch */
    uint64_t files;     /* the hash of the metadata at the last pass */
    uint64_t names;     /* the hash of the host's and the entries' names at the last pass */
    int64_t read_ms;    /* the time of the next pass; like the next two, on the monotonic clock */
    int64_t compare_ms; /* the time from which a pass also contacts the cluster */
    int64_t failing_since_ms; /* 0 unless the last comparison has failed */
    uint64_t incarnation;     /* of the worker; 0 unless it is connected */
    struct buf cache;         /* the packed HostCache */
    uint64_t stored;          /* the hash of cron/schedules when it was last read or written */
    bool cache_is_unsaved;
    bool has_complete_table; /* the worker has the entries of all files */
    bool has_read, booted;
    bool is_asked;                           /* the worker waits for CRON_MIRROR_LOOK */
    char rejected[CRON_MIRROR_PACKET_BYTES]; /* the problem of the last comparison */
};

static int64_t steady_ms(void) {
    return (int64_t) (clock_mono().ns / 1000000);
}

static void tell(char type, const char *text) {
    char packet[CRON_MIRROR_PACKET_BYTES] = {type};
    const size_t len = MIN(strlen(text), sizeof(packet) - 1);
    size_t at = 0;

    /* A message that quotes a crontab can contain any bytes. */
    for (size_t n; at < len; at += MAX(n, (size_t) 1)) {
        n = (unsigned char) text[at] < ' '
                ? 0
                : utf8_decode((const uint8_t *) text + at, len - at, NULL);
        memcpy(packet + 1 + at, n > 0 ? text + at : "?", MAX(n, (size_t) 1));
    }
    (void) send(STDIN_FILENO, packet, 1 + len, MSG_NOSIGNAL);
}

static void log_change(const char *what, const char *name) {
    char text[256];

    (void) snprintf(text, sizeof(text), "%s %s", what, name);
    tell(CRON_MIRROR_LOG, text);
}

/* Watches @path and its target, or else the nearest directory in which it can appear. A watch ends
 * when its file is deleted. */
static void watch_path(struct loop *l, const char *path) {
    char part[PATH_MAX], *slash;
    uint32_t events = ALL_EVENTS;

    (void) snprintf(part, sizeof(part), "%s", path);
    (void) inotify_add_watch(l->inotify_fd, path, SELF_EVENTS | IN_DONT_FOLLOW | IN_MASK_ADD);
    while (inotify_add_watch(l->inotify_fd, part, events | IN_MASK_ADD) < 0) {
        slash = errno == ENOENT || errno == ENOTDIR ? strrchr(part, '/') : NULL;
        if (!slash) {
            l->is_watching = false;
            return;
        }
        *slash = '\0';
        events = NAME_EVENTS;
    }
}

/* The watch comes first, so that a change either is part of the hash or causes an event. */
static uint64_t hash_file(struct loop *l, const char *path, uint64_t seed) {
    struct stat st = {0}, link = {0};

    watch_path(l, path);
    (void) stat(path, &st);
    (void) lstat(path, &link);
    return XXH3_64bits_withSeed((int64_t[]){(int64_t) st.st_ino, st.st_size, st.st_ctim.tv_sec,
                                            st.st_ctim.tv_nsec, (int64_t) link.st_ino,
                                            (int64_t) st.st_dev},
                                6 * sizeof(int64_t), seed);
}

/* Returns a hash that changes when a pass could have another result. */
static uint64_t hash_files(struct loop *l) {
    static const char *const others[] = {"/etc/crontab", "/etc/cron.d", CRONTAB_SPOOLS,
                                         CRON_PID_FILES};
    _cleanup_(arena_done) struct arena arena = {.max_bytes = SCHEDULE_ARENA_BYTES};
    struct crontab_files files;
    char path[PATH_MAX];
    uint64_t h;

    /* The events themselves do not matter, so neither does an overflow of their queue. */
    while (read(l->inotify_fd, path, sizeof(path)) > 0)
        continue;
    if (l->inotify_fd < 0)
        l->inotify_fd = inotify_init1(IN_NONBLOCK | IN_CLOEXEC);
    l->is_watching = true;
    for (size_t i = 0; i < ARRAY_LEN(others); i++)
        watch_path(l, others[i]);
    h = hash_file(l, worker_dir_cron_path(l->dir, "mode", path), (uint64_t) cron_daemon_pid());
    h = hash_file(l, worker_dir_cron_path(l->dir, "changes", path), h);
    h = hash_file(l, "/etc/passwd", hash_file(l, "/etc/localtime", h));
    if (crontab_files_of_host(&arena, &files) != 0)
        return h;
    for (size_t i = 0; i < files.count; i++)
        h = hash_file(l, files.items[i].path, h);
    return h;
}

static uint64_t hash_names(const struct import *m) {
    uint64_t h = XXH3_64bits(m->host, strlen(m->host));

    for (const struct import_entry *e = m->entries; e < m->entries + m->count; e++)
        h = XXH3_64bits_withSeed(e->spec->name, strlen(e->spec->name), h);
    return h;
}

/* Writes the first of the lines in @problems from @from on, and the number of the others. */
static void summarize(const struct buf *problems, size_t from, char out[CRON_MIRROR_PACKET_BYTES]) {
    size_t count = 0, first = 0;

    for (size_t i = from; i < problems->len; i++)
        if (problems->data[i] == '\n' && count++ == 0)
            first = MIN(i - from, (size_t) 340);
    out[0] = '\0';
    if (count > 0)
        (void) snprintf(out, CRON_MIRROR_PACKET_BYTES, count > 1 ? "%.*s (and %zu more)" : "%.*s",
                        (int) first, (const char *) problems->data + from, count - 1);
}

static void note_failure(struct loop *l, const char *why) {
    l->failing_since_ms = l->failing_since_ms ? l->failing_since_ms : steady_ms();
    l->read_ms = l->compare_ms = steady_ms() + RETRY_MS;
    if (steady_ms() - l->failing_since_ms >= OUT_OF_DATE_MS)
        (void) snprintf(l->rejected, sizeof(l->rejected), "the schedules are out of date: %.300s",
                        why);
}

/* Pauses the schedules in @cache if they predate `setup restore --paused`. */
static void pause_if_restored(const struct loop *l, Chronos__Internal__V1__HostCache *cache) {
    char path[PATH_MAX];

    if (access(worker_dir_cron_path(l->dir, "paused", path), F_OK) < 0)
        return;
    for (size_t i = 0; i < cache->n_schedules; i++)
        if (cache->schedules[i]->cron_start)
            cache->schedules[i]->cron_start->paused_until_ms = -1;
    if (cache->new_entry)
        cache->new_entry->paused_until_ms = -1;
}

/* Reads the stored copy of the schedules if another process has replaced it, as `chronos cron
 * enable` does, or if there is none in memory. Returns true if it has read the copy. */
static bool load_cache(struct loop *l) {
    _cleanup_(buf_done) struct buf file = {.max = SCHEDULE_ARENA_BYTES};

    mirror_read_cache(l->dir, &file);
    if (file.len == 0 || (l->cache.len > 0 && XXH3_64bits(file.data, file.len) == l->stored))
        return false;
    l->cache.len = 0;
    must_do(buf_append(&l->cache, file.data, file.len));
    l->stored = XXH3_64bits(file.data, file.len);
    l->cache_is_unsaved = false;
    return true;
}

/* Stores the copy if it has changed. The pass @x must have called load_cache() under its lock. */
static void store_cache(struct loop *l, const struct mirror *x) {
    ASSERT(x->lock_fd >= 0);
    if (!l->cache_is_unsaved || l->cache.len == 0 ||
        worker_dir_cron_mode(l->dir) != CRON_MODE_MIRROR ||
        mirror_write_cache(l->dir, &l->cache) < 0)
        return;
    l->stored = XXH3_64bits(l->cache.data, l->cache.len);
    l->cache_is_unsaved = false;
}

/* Sends the worker the entries that it may start. This needs neither the cluster nor the lock, nor
 * space on the disk. If a crontab cannot be read, the worker keeps its table. Without a complete
 * one, it gets the entries of the other files. */
static void publish(struct loop *l) {
    _cleanup_(mirror_done) struct mirror x = {0};
    struct slice table = slice_of("", 0);
    struct errtext why;

    if (worker_dir_cron_mode(l->dir) != CRON_MODE_MIRROR) {
        l->cache.len = 0;
        return;
    }
    if (!cron_daemon_runs()) {
        const bool is_complete = mirror_init(&x, l->dir, &why) == 0 && mirror_read(&x, &why) == 0;

        if (!is_complete && (l->has_complete_table || x.m.count == 0))
            return;
        l->has_complete_table = is_complete;
        mirror_unpack_cache(&x, &l->cache);
        pause_if_restored(l, &x.cache);
        mirror_pair(&x);
        table = mirror_table(&x);
        l->cache_is_unsaved |= mirror_pack_cache(&x, &l->cache);
        if (!l->has_read && x.cache.new_entry)
            cron_daemon_mark_booted();
    } else if (mirror_init(&x, l->dir, &why) == 0) {
        mirror_unpack_cache(&x, &l->cache);
        table = mirror_table_for_cron(&x);
        l->cache_is_unsaved |= mirror_pack_cache(&x, &l->cache);
    }
    for (size_t at = 0, len; at == 0 || at < table.len; at += MAX(len, (size_t) 1)) {
        char packet[1 + CRON_MIRROR_PART_BYTES];

        len = MIN(table.len - at, (size_t) CRON_MIRROR_PART_BYTES);
        packet[0] = at + len < table.len ? CRON_MIRROR_TABLE : CRON_MIRROR_TABLE_END;
        memcpy(packet + 1, table.data + at, len);
        (void) send(STDIN_FILENO, packet, 1 + len, MSG_NOSIGNAL);
    }
}

/* Reads the schedules, and passes their changes on to the worker. Returns 0 or 1. */
static int fetch(struct loop *l, struct mirror *x, struct errtext *reterr) {
    const int64_t left_ms = MINUTE_MS - cli_now_ms() % MINUTE_MS;
    char path[PATH_MAX];

    /* A cluster that does not respond must not delay the last look of a minute. */
    x->timeout_ms =
        (uint64_t) MIN(MAX(left_ms - 3 * LAST_LOOKS_MS, 3 * LAST_LOOKS_MS), MIRROR_TIMEOUT_MS);
    x->host.incarnation = l->incarnation; /* the file is out of date if the disk is full */
    mirror_unpack_cache(x, &l->cache);
    if (mirror_list(x, reterr) != 0 || mirror_store_removed(x, reterr) != 0)
        return 1;
    (void) unlink(worker_dir_cron_path(l->dir, "paused", path));
    if (mirror_pack_cache(x, &l->cache)) {
        l->cache_is_unsaved = true;
        publish(l);
        store_cache(l, x);
    }
    tell(CRON_MIRROR_SYNCED, "");
    mirror_compare(x);
    return 0;
}

static void compare(struct loop *l, struct mirror *x, enum cron_mode mode) {
    const size_t before = x->problems.len;
    struct errtext why = {""};

    x->on_change = log_change;
    if (fetch(l, x, &why) != 0 || mirror_apply(x, /* with_migrated= */ true, &why) != 0) {
        note_failure(l, why.s);
        return;
    }
    summarize(&x->problems, before, l->rejected);
    x->problems.len = before;
    if (l->booted)
        cron_daemon_mark_booted();
    l->booted = false;
    l->failing_since_ms = 0;
    l->compare_ms = steady_ms() + (l->rejected[0] || x->m.hides_pauses ? READ_MS : COMPARE_MS);
    if (mode == CRON_MODE_RETIRE && !l->rejected[0])
        (void) !worker_dir_set_cron_mode(l->dir, CRON_MODE_OFF); /* or the next pass tries again */
}

static void watch(struct loop *l, struct mirror *x) {
    char path[PATH_MAX];
    struct errtext why;

    l->read_ms = steady_ms() + WATCH_MS;
    /* An unreachable cluster has other alarms. */
    if (mirror_read(x, &why) != 0) {
        if (access(worker_dir_cron_path(l->dir, "stray", path), F_OK) == 0)
            (void) snprintf(l->rejected, sizeof(l->rejected), "%.300s", why.s);
    } else if (mirror_fetch(x, &why) == 0) {
        x->problems.len = 0; /* invalid lines concern only cron */
        if (!mirror_find_stray(x))
            (void) unlink(worker_dir_cron_path(l->dir, "stray", path));
        mirror_find_disagreements(x, /* is_switch= */ false);
        summarize(&x->problems, 0, l->rejected);
    }
    tell(CRON_MIRROR_PROBLEM, l->rejected);
}

/* Returns false if the mode is off. */
static bool pass(struct loop *l) {
    _cleanup_(mirror_done) struct mirror x = {0};
    const uint64_t names_before = l->names;
    char problem[CRON_MIRROR_PACKET_BYTES] = "";
    struct errtext why = {""};
    bool changed = false;
    int r = mirror_init(&x, l->dir, &why) || mirror_lock(&x, &why);
    const enum cron_mode mode = worker_dir_mirror_mode(l->dir);

    if (r == 0 && mode == CRON_MODE_MIRROR &&
        load_cache(l)) /* the previous holder of the lock has replaced the copy */
        publish(l);
    if (r == 0)
        store_cache(l, &x);
    /* One pass falls into the last second of each minute, to find a cron that has just started. */
    l->read_ms = steady_ms() + READ_MS - (cli_now_ms() + LOOK_MS) % READ_MS;
    if (r == 0 && mode == CRON_MODE_WATCH)
        watch(l, &x);
    if (mode == CRON_MODE_OFF || (r == 0 && mode == CRON_MODE_WATCH))
        return mode != CRON_MODE_OFF;
    if (r == 0 && mode == CRON_MODE_MIRROR && !cron_daemon_review(&x.problems))
        r = mirror_read(&x, &why);
    if (r == 0 && mirror_allow(&x, /* at_once= */ !l->has_read, &changed, &why) != 0)
        must_print(&x.problems, "%s\n", why.s);
    l->names = hash_names(&x.m);
    if (r != 0)
        note_failure(l, why.s);
    else if (l->incarnation != 0 &&
             (changed || l->names != names_before || steady_ms() >= l->compare_ms))
        compare(l, &x, mode);
    l->has_read = true;
    if (r == 0 && mode == CRON_MODE_MIRROR && l->cache_is_unsaved)
        must_print(&x.problems,
                   "cannot write %s/cron/schedules, so a restart can forget a pause; check the "
                   "disk's free space\n",
                   l->dir);
    summarize(&x.problems, 0, problem);
    tell(CRON_MIRROR_PROBLEM, l->rejected[0] ? l->rejected : problem);
    return true;
}

/* Reads the worker's packets. Returns false if it has exited. */
static bool receive(struct loop *l) {
    char packet[1 + sizeof(l->incarnation)];
    ssize_t n;

    while ((n = recv(STDIN_FILENO, packet, sizeof(packet), MSG_DONTWAIT)) == sizeof(packet)) {
        l->is_asked = l->is_asked || packet[0] == CRON_MIRROR_LOOK;
        if (packet[0] == CRON_MIRROR_LOOK)
            continue;
        memcpy(&l->incarnation, packet + 1, sizeof(l->incarnation));
        l->booted = l->booted || packet[0] == CRON_MIRROR_BOOTED;
        l->read_ms = l->compare_ms = 0;
        if (l->incarnation == 0)
            l->failing_since_ms = 0;
    }
    return n < 0 && (errno == EAGAIN || errno == EINTR);
}

/* Returns the time until the last look of this minute, or of the next if that look is over. */
static int64_t until_last_look_ms(void) {
    return MINUTE_MS - (cli_now_ms() + LAST_LOOKS_MS) % MINUTE_MS;
}

/* Sleeps until the next look is due, or the worker sends a packet. */
static void await_look(const struct loop *l) {
    struct pollfd fds[] = {{.fd = STDIN_FILENO, .events = POLLIN},
                           {.fd = l->inotify_fd, .events = POLLIN}};
    int64_t ms = MIN(MAX(l->read_ms - steady_ms(), 0), until_last_look_ms());

    if (poll(fds, ARRAY_LEN(fds), (int) (l->is_watching ? ms : MIN(ms, LOOK_MS))) <= 0)
        return;
    ms = until_last_look_ms();
    (void) poll(fds, 1, (int) MIN(ms, ms < LOOK_MS ? LAST_LOOKS_MS : SETTLE_MS));
}

static void tell_look(struct mono at) {
    char packet[1 + sizeof(at)] = {CRON_MIRROR_LOOK};

    memcpy(packet + 1, &at, sizeof(at));
    (void) send(STDIN_FILENO, packet, sizeof(packet), MSG_NOSIGNAL);
}

int mirror_main(const char *dir) {
    struct loop l = {.dir = dir, .inotify_fd = -1};

    (void) prctl(PR_SET_PDEATHSIG, SIGKILL);
    (void) prctl(PR_SET_NAME, "chronos-cron");
    buf_init(&l.cache, SCHEDULE_ARENA_BYTES);
    while (receive(&l)) {
        const struct mono at = clock_mono();
        const uint64_t files = hash_files(&l);
        const bool is_due = files != l.files || steady_ms() >= l.read_ms;

        if (is_due) {
            (void) load_cache(&l);
            publish(&l);
        }
        if (is_due || l.is_asked)
            tell_look(at);
        l.is_asked = false;
        if (is_due && !pass(&l))
            break;
        l.files = files;
        await_look(&l);
    }
    if (l.inotify_fd >= 0)
        (void) close(l.inotify_fd);
    buf_done(&l.cache);
    return EXIT_CODE_OK;
}
