/* The table from which the worker starts the entries, and the copy of the schedules behind it.
 *
 * The table is made from the crontabs and that copy alone. An entry that is edited while the
 * cluster is unreachable therefore keeps its pause and its settings. */
#include "crontab/mirror/mirror.h"

#include "cli/must.h"
#include "crontab/host/cron_daemon.h"
#include "lib/cron/cron.h"
#include "lib/job/cron_command.h"
#include "lib/host_cron/host_cron.h"
#include "platform/os/files.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>
#include <xxhash.h>

#define UNSTORED_MAX 1000

static struct slice pack(const ProtobufCMessage *m, struct arena *arena) {
    uint8_t *bytes = must_have(arena_alloc(arena, protobuf_c_message_get_packed_size(m) + 1));

    return slice_of(bytes, protobuf_c_message_pack(m, bytes));
}

/* ---- the copy -------------------------------------------------------------------------------- */

void mirror_read_cache(const char *dir, struct buf *out) {
    char path[PATH_MAX], part[CRON_MIRROR_PART_BYTES];
    _cleanup_(files_close) int fd =
        open(worker_dir_cron_path(dir, "schedules", path), O_RDONLY | O_CLOEXEC);

    for (ssize_t n; fd >= 0 && (n = files_read_all(fd, part, sizeof(part))) > 0;)
        must_do(buf_append(out, part, (size_t) n));
}

void mirror_unpack_cache(struct mirror *x, const struct buf *packed) {
    const Chronos__Internal__V1__HostCache *cache =
        chronos__internal__v1__host_cache__unpack(arena_pb(&x->m.arena), packed->len, packed->data);

    if (cache)
        x->cache = *cache;
    else
        chronos__internal__v1__host_cache__init(&x->cache);
}

bool mirror_pack_cache(struct mirror *x, struct buf *io_packed) {
    const struct slice packed = pack(&x->cache.base, &x->m.arena);

    if (slice_equal(packed, slice_of(io_packed->data, io_packed->len)))
        return false;
    io_packed->len = 0;
    must_do(buf_append(io_packed, packed.data, packed.len));
    return true;
}

int mirror_write_cache(const char *dir, const struct buf *packed) {
    char path[PATH_MAX];

    return worker_dir_replace(worker_dir_cron_path(dir, "", path), "schedules",
                              slice_of(packed->data, packed->len));
}

void mirror_pair(struct mirror *x) {
    for (size_t i = 0; i < x->cache.n_schedules; i++) {
        Chronos__V1__Schedule *s = x->cache.schedules[i];

        (void) match_add_stored(&x->m, s);
        must_do(bytesmap_put(&x->listed, slice_of_text(s->spec->name), s));
    }
    match_offline(&x->m);
}

/* ---- changes of files ------------------------------------------------------------------------ */

static int64_t ctime_ms(const struct stat *st) {
    return st->st_ctim.tv_sec * 1000 + st->st_ctim.tv_nsec / 1000000;
}

/* Returns the time of the clock that stamps files, which the process's own clock need not match. */
static int64_t file_clock_ms(void) {
    _cleanup_(files_close) int fd = memfd_create("now", MFD_CLOEXEC);
    struct stat st;

    return fd >= 0 && fstat(fd, &st) == 0 ? ctime_ms(&st) : cli_now_ms();
}

/* Appends the version of @path to @io, and returns when it last changed, or 0 if it does not exist.
 * A version keeps the time that it got first, so a later step of the clock does not move it. */
static int64_t note_file(struct mirror *x, const char *path, Chronos__Internal__V1__HostCache *io,
                         bool *ret_is_new) {
    Chronos__Internal__V1__HostFile f = CHRONOS__INTERNAL__V1__HOST_FILE__INIT;
    struct stat st, link;

    *ret_is_new = false;
    if (stat(path, &st) < 0 || lstat(path, &link) < 0)
        return 0;
    f.stamp = XXH3_64bits_withSeed(
        (int64_t[]){(int64_t) st.st_ino, st.st_size, ctime_ms(&st), ctime_ms(&link)},
        4 * sizeof(int64_t), XXH3_64bits(path, strlen(path)));
    for (size_t i = 0; i < x->cache.n_files; i++)
        if (x->cache.files[i]->stamp == f.stamp)
            f.edited_ms = x->cache.files[i]->edited_ms;
    *ret_is_new = f.edited_ms == 0;
    if (*ret_is_new)
        f.edited_ms = cli_now_ms() - MAX(file_clock_ms() - MAX(ctime_ms(&st), ctime_ms(&link)), 0);
    io->files[io->n_files++] = must_have(arena_memdup(&x->m.arena, &f, sizeof(f)));
    return f.edited_ms;
}

/* Sets the times that keep the worker from catching up a tick. A new pid file shows that a daemon
 * has started, but not when it has exited. */
static void note_changes(struct mirror *x, Chronos__Internal__V1__HostTable *io) {
    static const char *const pid_files[] = {CRON_PID_FILES};
    Chronos__Internal__V1__HostCache now = x->cache;
    const char *path = "";
    int64_t edited_ms = 0;
    bool is_new;

    now.files = must_have(
        arena_alloc(&x->m.arena, (x->m.count + ARRAY_LEN(pid_files)) * sizeof(*now.files)));
    now.n_files = 0;
    for (size_t i = 0; i < x->m.count; i++) {
        const char *file = schedule_spec_label(io->entries[i]->spec, CRONTAB_FILE_LABEL);

        if (strcmp(file, path) != 0)
            edited_ms = note_file(x, path = file, &now, &is_new);
        io->entries[i]->edited_ms = edited_ms;
    }
    for (size_t i = 0; i < ARRAY_LEN(pid_files); i++)
        if (note_file(x, pid_files[i], &now, &is_new) != 0 && is_new && x->cache.n_files > 0)
            now.cron_ran_ms = -1;
    if (now.cron_ran_ms < 0)
        now.cron_ran_ms = cli_now_ms();
    io->cron_ran_ms = now.cron_ran_ms;
    x->cache = now;
}

/* ---- the table ------------------------------------------------------------------------------- */

/* A migrated entry has an ordinary schedule, which the cluster starts until it is taken over. */
Chronos__Internal__V1__HostEntry *mirror_line(struct mirror *x, const struct import_entry *e) {
    const Chronos__V1__Schedule *s =
        e->stored ? bytesmap_get(&x->listed, slice_of_text(e->stored->name)) : NULL;
    Chronos__Internal__V1__HostEntry line = CHRONOS__INTERNAL__V1__HOST_ENTRY__INIT;
    struct cron_command command;

    line.spec = schedule_spec_copy(s ? s->spec : e->spec, &x->m.arena);
    must_do(cron_command_unpack(e->spec->job, &x->m.arena, &command));
    line.command = command.text;
    if (s) {
        must_do(cron_entry_take(line.spec, e->spec, &x->m.arena));
        line.spec->job->mail_to = e->spec->job->mail_to;
        line.schedule = s->spec->name;
        line.version = s->version;
        line.start = s->cron_start;
        if (match_is_paused(&x->m, s->spec))
            import_set_label(&x->m, line.spec, HOST_OWN_PAUSE_LABEL, "true");
    } else {
        line.spec->job->queue = must_have(arena_strdup(&x->m.arena, "default"));
        line.start = e->migrated ? NULL : x->cache.new_entry;
    }
    return must_have(arena_memdup(&x->m.arena, &line, sizeof(line)));
}

const char *mirror_needs_cluster(struct mirror *x, const struct import_entry *e) {
    const Chronos__Internal__V1__HostEntry *line = mirror_line(x, e);

    if (!line->start)
        return "a pending takeover";
    return line->start->needs_cluster[0] ? line->start->needs_cluster
                                         : cron_entry_needs_cluster(line->spec);
}

enum host_permit mirror_permit(struct mirror *x, const struct import_entry *e) {
    return host_permit(&(struct host_facts){.start = mirror_line(x, e)->start,
                                            .is_held = worker_dir_is_held(),
                                            .now_ms = cli_now_ms()});
}

/* Equal lines get different keys, in their order. */
static uint64_t key_of(const Chronos__V1__ScheduleSpec *spec, const struct u64map *taken) {
    const char *label = schedule_spec_label(spec, CRONTAB_ENTRY_LABEL);
    const uint64_t times = (uint64_t) cron_entry_times(spec) << 32;
    uint32_t rest = (uint32_t) XXH3_64bits(label, strlen(label));

    while (rest == 0 || u64map_get(taken, times | rest))
        rest++;
    return times | rest;
}

bool mirror_is_listed(struct mirror *x, const struct import_entry *e, enum host_boot_state state) {
    struct host_claim c;
    bool found = false;
    uint64_t key;

    if (!cron_is_reboot(e->spec->cron[0]) || !worker_dir_read_copy(x->worker.directory, &c))
        return false;
    key = key_of(mirror_line(x, e)->spec, &(struct u64map){0});
    for (const struct host_boot_item *b = c.items; b < c.items + c.items_count; b++)
        found = found || (b->state == state &&
                          (e->stored && b->schedule[0] ? strcmp(b->schedule, e->stored->name) == 0
                                                       : b->key == key));
    free(c.items);
    return found;
}

Chronos__Internal__V1__HostTable mirror_make_table(struct mirror *x) {
    Chronos__Internal__V1__HostTable table = CHRONOS__INTERNAL__V1__HOST_TABLE__INIT;
    Chronos__Internal__V1__HostCache *cache = &x->cache;
    const size_t bytes = (x->m.count + cache->n_unstored + 1) * sizeof(*table.entries);
    Chronos__Internal__V1__HostEntry **unstored = must_have(arena_alloc(&x->m.arena, bytes));
    const struct host_cron_rules *clock = x->m.daemon.dialect.clock;
    struct u64map keys = {0};
    size_t count = 0;

    if (clock) {
        table.late_s = clock->late_s;
        table.step_s = clock->step_s;
        table.back_s = clock->back_s;
        table.pause_ms = clock->pause_ms;
    }
    table.entries = must_have(arena_alloc(&x->m.arena, bytes));
    for (const struct import_entry *e = x->m.entries; e < x->m.entries + x->m.count; e++) {
        Chronos__Internal__V1__HostEntry *line = mirror_line(x, e);

        line->key = key_of(line->spec, &keys);
        must_do(u64map_put(&keys, line->key, line));
        table.entries[table.n_entries++] = line;
    }
    for (size_t i = 0; i < cache->n_unstored; i++) {
        Chronos__Internal__V1__HostEntry *old = cache->unstored[i];

        if (u64map_get(&keys, old->key))
            continue;
        unstored[count++] = old;
        if (!old->spec)
            table.entries[table.n_entries++] = old;
    }
    for (size_t i = 0; i < x->m.count && count < UNSTORED_MAX; i++)
        if (table.entries[i]->start && !table.entries[i]->schedule[0])
            unstored[count++] = table.entries[i];
    cache->unstored = unstored;
    cache->n_unstored = count;
    u64map_done(&keys);
    note_changes(x, &table);
    return table;
}

struct slice mirror_table(struct mirror *x) {
    const Chronos__Internal__V1__HostTable table = mirror_make_table(x);

    return pack(&table.base, &x->m.arena);
}

struct slice mirror_table_for_cron(struct mirror *x) {
    Chronos__Internal__V1__HostTable table = CHRONOS__INTERNAL__V1__HOST_TABLE__INIT;

    table.cron_ran_ms = x->cache.cron_ran_ms = -1;
    return pack(&table.base, &x->m.arena);
}
