/* The table from which the worker starts the entries, and the copy of the schedules behind it.
 *
 * The table is made from the crontabs and that copy alone. An entry that is edited while the
 * cluster is unreachable therefore keeps its pause and its settings. */
#include "crontab/mirror/mirror.h"

#include "cli/must.h"
#include "lib/schedule/host_cron.h"
#include "platform/os/files.h"

#include <fcntl.h>
#include <string.h>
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
    const int fd = open(worker_dir_cron_path(dir, "schedules", path), O_RDONLY | O_CLOEXEC);

    for (ssize_t n; fd >= 0 && (n = files_read_all(fd, part, sizeof(part))) > 0;)
        must_do(buf_append(out, part, (size_t) n));
    if (fd >= 0)
        (void) close(fd);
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

/* ---- the table ------------------------------------------------------------------------------- */

/* A migrated entry has an ordinary schedule, which the cluster starts until it is taken over. */
Chronos__Internal__V1__HostEntry *mirror_line(struct mirror *x, const struct import_entry *e) {
    const Chronos__V1__Schedule *s =
        e->stored ? bytesmap_get(&x->listed, slice_of_text(e->stored->name)) : NULL;
    Chronos__Internal__V1__HostEntry line = CHRONOS__INTERNAL__V1__HOST_ENTRY__INIT;

    line.spec = schedule_spec_copy(s ? s->spec : e->spec, &x->m.arena);
    line.command = (char *) (uintptr_t) crontab_command_text(e->spec->job, &x->m.arena);
    if (s) {
        must_do(cron_entry_take(line.spec, e->spec, &x->m.arena));
        line.spec->job->mail_to = e->spec->job->mail_to;
        line.schedule = s->spec->name;
        line.version = s->version;
        line.start = s->cron_start;
    } else {
        line.spec->job->queue = must_have(arena_strdup(&x->m.arena, "default"));
        line.start = e->migrated ? NULL : x->cache.new_entry;
    }
    return must_have(arena_memdup(&x->m.arena, &line, sizeof(line)));
}

const char *mirror_needs_cluster(struct mirror *x, const struct import_entry *e) {
    const Chronos__Internal__V1__HostEntry *line = mirror_line(x, e);

    if (!line->start)
        return x->cache.new_entry ? "a pending takeover" : "an older release";
    return line->start->needs_cluster[0] ? line->start->needs_cluster
                                         : cron_entry_needs_cluster(line->spec);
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

struct slice mirror_table(struct mirror *x) {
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
    return pack(&table.base, &x->m.arena);
}
