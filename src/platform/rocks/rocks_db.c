/* rocks_db: settings, and what RocksDB's texts mean.
 *
 * What it is not: a cache or a transaction layer. */
#include "platform/rocks/rocks_db.h"

#include "platform/os/files.h"
#include "platform/os/open_files.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/statvfs.h>
#include <unistd.h>

#define MIB ((size_t) 1024 * 1024)
#define MEMTABLE_BYTES (32 * MIB)
/* One is written, up to three wait for the disk: 96 MiB of slack before a write, which is made on
 * the loop, would be slowed down. They are freed once flushed, so an idle node has one small one.
 */
#define MEMTABLES_MAX 4
/* Of a stage: what it holds in memory while two of these are full and one is written. */
#define STAGE_MEMTABLE_BYTES (8 * MIB)
#define STAGE_MEMTABLES_MAX 2
#define BLOCK_CACHE_BYTES (8 * MIB)
#define BACKGROUND_JOBS_MAX 2
/* A flushed file spans all kinds of records, so its compaction rewrites the whole first level. That
 * level is therefore small, and lasting records such as idempotency keys soon move below it. */
#define LEVEL1_BYTES (8 * MIB)
#define FILE_BYTES (16 * MIB)
#define REMOVED_WINDOW 1024 /* records that follow each other */
#define REMOVED_MANY 256    /* of them */
#define INFO_LOG_OFF 6 /* NUM_INFO_LOG_LEVELS of rocksdb/env.h: above the level of any message */
#define BLOOM_BITS_PER_KEY 10.0
/* The share of a memtable for its Bloom filter. It spares the search for each new idempotency key,
 * and for records that are in an older memtable or in a file. */
#define MEMTABLE_BLOOM_RATIO 0.015
/* Start writing back early, so that a finished file's fsync does not queue in front of the Raft
 * log's fdatasync with megabytes. */
#define BYTES_PER_SYNC (MIB / 2)
/* Opening writes a manifest and an options file. Checking for the space first gives a clearer error
 * than RocksDB's. */
#define OPEN_BYTES (256UL * 1024)

int rocks_error_of(const char *text) {
    /* Only the first words are stable (Status::ToString); the rest is strerror's. */
    if (strncmp(text, "Corruption", 10) == 0)
        return ERR_CORRUPT;
    if (strstr(text, "No space left"))
        return -ENOSPC;
    if (strstr(text, "Disk quota exceeded"))
        return -EDQUOT;
    if (strstr(text, "Permission denied"))
        return -EACCES;
    if (strstr(text, "While lock file") || strstr(text, "lock hold by current process"))
        return -EWOULDBLOCK;
    /* A store that lacks a file is corrupt, whichever call has noticed it. */
    if (strstr(text, "does not exist (create_if_missing is false)") ||
        strstr(text, "No such file") || strstr(text, "CURRENT file"))
        return ERR_CORRUPT;
    return -EIO;
}

bool rocks_is_stall(const char *text) {
    return strncmp(text, "Result incomplete", 17) == 0 && strstr(text, "Write stall");
}

static void set_table_options(rocksdb_options_t *o, rocksdb_cache_t *cache) {
    rocksdb_block_based_table_options_t *t = rocksdb_block_based_options_create();

    rocksdb_block_based_options_set_block_cache(t, cache);
    rocksdb_block_based_options_set_cache_index_and_filter_blocks(t, 1);
    rocksdb_block_based_options_set_cache_index_and_filter_blocks_with_high_priority(t, 1);
    /* In parts of 4 KiB: whole ones of a file with millions of small records are more than a shard
     * of the cache takes (512 KiB), so every look-up would read and check a megabyte. */
    rocksdb_block_based_options_set_index_type(
        t, rocksdb_block_based_table_index_type_two_level_index_search);
    rocksdb_block_based_options_set_partition_filters(t, 1);
    rocksdb_block_based_options_set_pin_top_level_index_and_filter(t, 1);
    rocksdb_block_based_options_set_pin_l0_filter_and_index_blocks_in_cache(t, 1);
    rocksdb_block_based_options_set_filter_policy(
        t, rocksdb_filterpolicy_create_bloom_full(BLOOM_BITS_PER_KEY)); /* owned by t */
    rocksdb_block_based_options_set_format_version(t, 5);
    rocksdb_options_set_block_based_table_factory(o, t);
    rocksdb_block_based_options_destroy(t);
}

/* RocksDB must never write to its LOG file: in builds with assertions, such as Debian's, the logger
 * aborts the process on the first message after a failed write. Errors still reach the caller as a
 * status. */
#ifdef HAVE_ROCKSDB_CALLBACK_LOGGER
#define INFO_LOG_OPTIONS ""

/* NOLINTNEXTLINE(readability-non-const-parameter): RocksDB defines the signature. */
static void discard_message(void *arg, unsigned level, char *text, size_t len) {
    (void) arg;
    (void) level;
    (void) text;
    (void) len;
}

static void disable_info_log(rocksdb_options_t *o) {
    rocksdb_logger_t *logger =
        rocksdb_logger_create_callback_logger(INFO_LOG_OFF, discard_message, NULL);

    rocksdb_options_set_info_log(o, logger); /* takes its own reference */
    rocksdb_logger_destroy(logger);
}
#else
/* Older versions cannot replace the logger from C, so they get a level above that of any message.
 * RocksDB has no name for that level and fails to write its OPTIONS file, which Chronos never
 * reads. Do not set max_log_file_size, because the rotating logger writes headers at any level. */
#define INFO_LOG_OPTIONS "fail_if_options_file_error=false;"

static void disable_info_log(rocksdb_options_t *o) {
    rocksdb_options_set_info_log_level(o, INFO_LOG_OFF);
}
#endif

static void set_options(rocksdb_options_t *o) {
    rocksdb_options_set_paranoid_checks(o, 1);
    rocksdb_options_set_write_buffer_size(o, MEMTABLE_BYTES);
    rocksdb_options_set_max_write_buffer_number(o, MEMTABLES_MAX);
    rocksdb_options_set_memtable_prefix_bloom_size_ratio(o, MEMTABLE_BLOOM_RATIO);
    rocksdb_options_set_memtable_whole_key_filtering(o, 1);
    rocksdb_options_set_min_write_buffer_number_to_merge(o, 1);
    rocksdb_options_set_max_background_jobs(o, BACKGROUND_JOBS_MAX);
    rocksdb_options_set_max_open_files(o, (int) open_files_tables());
    /* With several shards, a file whose shard is full would be opened again for every read. */
    rocksdb_options_set_table_cache_numshardbits(o, 0);
    rocksdb_options_set_max_file_opening_threads(o, 1);
    rocksdb_options_set_max_bytes_for_level_base(o, LEVEL1_BYTES);
    rocksdb_options_set_target_file_size_base(o, FILE_BYTES);
    rocksdb_options_set_level_compaction_dynamic_level_bytes(o, 1);
    /* Level 0 may grow while compaction is behind: reads get slower before writes ever wait. */
    rocksdb_options_set_level0_file_num_compaction_trigger(o, 4);
    rocksdb_options_set_level0_slowdown_writes_trigger(o, 48);
    rocksdb_options_set_level0_stop_writes_trigger(o, 96);
    /* Removed records keep their room until their files are written anew, which nothing asks for
     * once there are few writes. A file with many marks of removal is such a request. */
    rocksdb_options_add_compact_on_deletion_collector_factory(o, REMOVED_WINDOW, REMOVED_MANY);
    rocksdb_options_set_bytes_per_sync(o, BYTES_PER_SYNC);
    disable_info_log(o);
    rocksdb_options_set_keep_log_file_num(o, 1);
    rocksdb_options_set_max_manifest_file_size(o, 4 * MIB);
    rocksdb_options_set_stats_dump_period_sec(o, 0);
    rocksdb_options_set_stats_persist_period_sec(o, 0);
    rocksdb_options_set_is_fd_close_on_exec(o, 1);
}

/* Four settings have no function of their own in the C API. Closing must not flush (kv.h), or a
 * stop after a failed write would write again; and a file that is written waits for its own
 * write-back, or megabytes of it stand before the log's fdatasync after all. With a hint for each
 * first letter of keys, an insert searches from the one before: a third less work when jobs change.
 * Compactions start a new file for each first letter, so that removing jobs rewrites no other kind
 * of record below the first level. */
static int finish_options(struct rocks_config *c, const rocksdb_options_t *base,
                          struct errtext *reterr) {
    char *err = NULL;

    c->options = rocksdb_options_create();
    rocksdb_get_options_from_string(
        base,
        "avoid_flush_during_shutdown=true;strict_bytes_per_sync=true;"
        "sst_partitioner_factory={id=SstPartitionerFixedPrefixFactory;length=1};"
        "memtable_insert_with_hint_prefix_extractor=fixed:1;" INFO_LOG_OPTIONS,
        c->options, &err);
    if (!err)
        return 0;
    errtext_set(reterr, "RocksDB rejected its options: %s", err);
    rocksdb_free(err);
    return -ENOTSUP;
}

int rocks_config_init(struct rocks_config *c, struct errtext *reterr) {
    rocksdb_options_t *base = rocksdb_options_create();
    int r;

    *c = (struct rocks_config){.cache = rocksdb_cache_create_lru(BLOCK_CACHE_BYTES)};
    set_options(base);
    set_table_options(base, c->cache);
    r = finish_options(c, base, reterr);
    rocksdb_options_destroy(base);
    c->read = rocksdb_readoptions_create();
    rocksdb_readoptions_set_verify_checksums(c->read, 1);
    c->write = rocksdb_writeoptions_create();
    rocksdb_writeoptions_disable_WAL(c->write, 1);
    c->write_now = rocksdb_writeoptions_create();
    rocksdb_writeoptions_disable_WAL(c->write_now, 1);
    rocksdb_writeoptions_set_no_slowdown(c->write_now, 1);
    c->flush = rocksdb_flushoptions_create();
    rocksdb_flushoptions_set_wait(c->flush, 1);
    return r;
}

rocksdb_readoptions_t *rocks_scan_options(void) {
    rocksdb_readoptions_t *o = rocksdb_readoptions_create();

    rocksdb_readoptions_set_verify_checksums(o, 1);
    rocksdb_readoptions_set_fill_cache(o, 0); /* a long scan must not empty the cache */
    return o;
}

void rocks_config_done(struct rocks_config *c) {
    if (!c->cache)
        return;
    rocksdb_flushoptions_destroy(c->flush);
    rocksdb_writeoptions_destroy(c->write);
    rocksdb_writeoptions_destroy(c->write_now);
    rocksdb_readoptions_destroy(c->read);
    rocksdb_options_destroy(c->options);
    rocksdb_cache_destroy(c->cache);
    *c = (struct rocks_config){0};
}

void rocks_config_empty_cache(struct rocks_config *c) {
    rocksdb_cache_set_capacity(c->cache, 0);
    rocksdb_cache_set_capacity(c->cache, BLOCK_CACHE_BYTES);
}

static rocksdb_t *open_once(const struct rocks_config *c, const char *dir, enum rocks_open how,
                            char **ret_err) {
    bool stage = how == ROCKS_STAGE;

    rocksdb_options_set_create_if_missing(c->options, how == ROCKS_MAY_CREATE || stage);
    rocksdb_options_set_write_buffer_size(c->options,
                                          stage ? STAGE_MEMTABLE_BYTES : MEMTABLE_BYTES);
    rocksdb_options_set_max_write_buffer_number(c->options,
                                                stage ? STAGE_MEMTABLES_MAX : MEMTABLES_MAX);
    if (how == ROCKS_READ_ONLY) /* writes not even a LOG file */
        return rocksdb_open_for_read_only(c->options, dir, 0, ret_err);
    return rocksdb_open(c->options, dir, ret_err);
}

int rocks_take_room(const char *dir, uint64_t bytes) {
    _cleanup_(files_close) int fd =
        open(dir, O_TMPFILE | O_WRONLY | O_CLOEXEC, 0600); /* has no name: nothing can stay */
    int error = fd < 0 || fallocate(fd, 0, 0, (off_t) bytes) < 0 ? errno : 0;

    return error == ENOSPC || error == EDQUOT ? -error : 0; /* else it cannot tell */
}

/* -ENOSPC without room to open @dir, or its parent when it is to be created. What cannot be looked
 * at is left to RocksDB's own words. */
static int check_room(const char *dir, struct errtext *reterr) {
    const char *at = dir;
    char parent[PATH_MAX];
    struct statvfs st;
    uint64_t bytes;

    if (statvfs(dir, &st) < 0) {
        int n = snprintf(parent, sizeof(parent), "%s", dir);
        char *slash = strrchr(parent, '/');

        if (n < 0 || (size_t) n >= sizeof(parent) || !slash || slash == parent)
            return 0;
        *slash = '\0';
        if (statvfs(parent, &st) < 0)
            return 0;
        at = parent;
    }
    bytes = (uint64_t) st.f_bavail * st.f_frsize;
    if (bytes >= OPEN_BYTES && rocks_take_room(at, OPEN_BYTES) == -EDQUOT) {
        errtext_set(reterr,
                    "cannot open the state store %s: no space: the disk quota is exceeded, %lu "
                    "bytes needed",
                    dir, OPEN_BYTES);
        return -EDQUOT;
    }
    if (bytes >= OPEN_BYTES)
        return 0;
    errtext_set(reterr,
                "cannot open the state store %s: no space: %llu bytes free on its file system, "
                "%lu needed",
                dir, (unsigned long long) bytes, OPEN_BYTES);
    return -ENOSPC;
}

/* Removes the files that failed writes of the OPTIONS file have left; see INFO_LOG_OPTIONS. */
static void remove_options_files(const char *dir) {
    DIR *d = opendir(dir);

    if (!d)
        return;
    for (const struct dirent *e; (e = readdir(d));)
        if (fnmatch("OPTIONS-*.dbtmp", e->d_name, 0) == 0)
            (void) unlinkat(dirfd(d), e->d_name, 0);
    (void) closedir(d);
}

/* LZ4 where the library has it, none otherwise. */
int rocks_config_open(struct rocks_config *c, const char *dir, enum rocks_open how, rocksdb_t **ret,
                      struct errtext *reterr) {
    static const int compressions[] = {rocksdb_lz4_compression, rocksdb_no_compression};
    int r = how == ROCKS_READ_ONLY ? 0 : check_room(dir, reterr);

    if (r < 0)
        return r;
    for (size_t i = 0; i < ARRAY_LEN(compressions); i++) {
        char *err = NULL;
        rocksdb_t *db;

        rocksdb_options_set_compression(c->options, compressions[i]);
        db = open_once(c, dir, how, &err);
        if (!err) {
            if (how != ROCKS_READ_ONLY)
                remove_options_files(dir);
            *ret = db;
            return 0;
        }
        r = rocks_error_of(err);
        errtext_set(reterr, "cannot open the state store %s: %s", dir, err);
        if (!strstr(err, "not linked"))
            i = ARRAY_LEN(compressions);
        rocksdb_free(err);
    }
    return r;
}

int rocks_stage_finish(rocksdb_t *db, struct errtext *reterr) {
    static const char *const keys[] = {"write_buffer_size", "max_write_buffer_number"};
    char bytes[24], number[24];
    const char *const values[] = {bytes, number};
    char *err = NULL;
    int r;

    (void) snprintf(bytes, sizeof(bytes), "%zu", (size_t) MEMTABLE_BYTES);
    (void) snprintf(number, sizeof(number), "%d", MEMTABLES_MAX);
    rocksdb_set_options(db, ARRAY_LEN(keys), keys, values, &err);
    if (!err)
        return 0;
    r = rocks_error_of(err);
    errtext_set(reterr, "cannot configure the write buffers of the received state store: %s", err);
    rocksdb_free(err);
    return r;
}
