/* RocksDB's functions, found when the first of them is called.
 *
 * Only a node needs the library. Loaded with the program it would take 9 MiB of each worker and a
 * third of the command line's start. src/os calls the functions by their names; in this program
 * these are the names, and the linker drops the library (--as-needed) as long as every function has
 * its row. tests/system/test_memory.py sees when one is missing. Thread: any. */
#include <dlfcn.h>
#include <pthread.h>
#include <rocksdb/c.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static pthread_once_t once = PTHREAD_ONCE_INIT;
static void *library;

static void load(void) {
    library = dlopen(ROCKSDB_SONAME, RTLD_LAZY | RTLD_LOCAL);
    if (library)
        return;
    fprintf(stderr, "chronos: %s\n", dlerror());
    exit(EXIT_FAILURE);
}

static void *find(const char *name) {
    void *found = NULL;

    (void) pthread_once(&once, load);
    found = dlsym(library, name);
    if (found)
        return found;
    fprintf(stderr, "chronos: %s has no %s\n", ROCKSDB_SONAME, name);
    exit(EXIT_FAILURE);
}

/* Hidden, or the library itself would call these. */
#define HIDDEN __attribute__((visibility("hidden")))
/* Threads that come here at the same time find the same. */
#define REAL(name)                                                                                 \
    static void *found;                                                                            \
    void *at = __atomic_load_n(&found, __ATOMIC_RELAXED);                                          \
    __typeof__(&(name)) real;                                                                      \
                                                                                                   \
    if (!at)                                                                                       \
        at = find(#name);                                                                          \
    __atomic_store_n(&found, at, __ATOMIC_RELAXED);                                                \
    memcpy(&real, &at, sizeof(real))
#define VOID(name, params, args)                                                                   \
    HIDDEN void name params {                                                                      \
        REAL(name);                                                                                \
        real args;                                                                                 \
    }
#define GIVES(type, name, params, args)                                                            \
    HIDDEN type name params {                                                                      \
        REAL(name);                                                                                \
        return real args;                                                                          \
    }

GIVES(rocksdb_block_based_table_options_t *, rocksdb_block_based_options_create, (void), ())
VOID(rocksdb_block_based_options_destroy, (rocksdb_block_based_table_options_t * a), (a))
VOID(rocksdb_block_based_options_set_block_cache,
     (rocksdb_block_based_table_options_t * a, rocksdb_cache_t *b), (a, b))
VOID(rocksdb_block_based_options_set_cache_index_and_filter_blocks,
     (rocksdb_block_based_table_options_t * a, unsigned char b), (a, b))
VOID(rocksdb_block_based_options_set_cache_index_and_filter_blocks_with_high_priority,
     (rocksdb_block_based_table_options_t * a, unsigned char b), (a, b))
VOID(rocksdb_block_based_options_set_filter_policy,
     (rocksdb_block_based_table_options_t * a, rocksdb_filterpolicy_t *b), (a, b))
VOID(rocksdb_block_based_options_set_format_version,
     (rocksdb_block_based_table_options_t * a, int b), (a, b))
VOID(rocksdb_block_based_options_set_index_type, (rocksdb_block_based_table_options_t * a, int b),
     (a, b))
VOID(rocksdb_block_based_options_set_partition_filters,
     (rocksdb_block_based_table_options_t * a, unsigned char b), (a, b))
VOID(rocksdb_block_based_options_set_pin_l0_filter_and_index_blocks_in_cache,
     (rocksdb_block_based_table_options_t * a, unsigned char b), (a, b))
VOID(rocksdb_block_based_options_set_pin_top_level_index_and_filter,
     (rocksdb_block_based_table_options_t * a, unsigned char b), (a, b))
GIVES(rocksdb_cache_t *, rocksdb_cache_create_lru, (size_t a), (a))
VOID(rocksdb_cache_destroy, (rocksdb_cache_t * a), (a))
GIVES(size_t, rocksdb_cache_get_usage, (rocksdb_cache_t * a), (a))
VOID(rocksdb_cache_set_capacity, (rocksdb_cache_t * a, size_t b), (a, b))
VOID(rocksdb_close, (rocksdb_t * a), (a))
GIVES(rocksdb_iterator_t *, rocksdb_create_iterator,
      (rocksdb_t * a, const rocksdb_readoptions_t *b), (a, b))
GIVES(rocksdb_filterpolicy_t *, rocksdb_filterpolicy_create_bloom_full, (double a), (a))
VOID(rocksdb_flush, (rocksdb_t * a, const rocksdb_flushoptions_t *b, char **c), (a, b, c))
GIVES(rocksdb_flushoptions_t *, rocksdb_flushoptions_create, (void), ())
VOID(rocksdb_flushoptions_destroy, (rocksdb_flushoptions_t * a), (a))
VOID(rocksdb_flushoptions_set_wait, (rocksdb_flushoptions_t * a, unsigned char b), (a, b))
VOID(rocksdb_free, (void *a), (a))
VOID(rocksdb_get_options_from_string,
     (const rocksdb_options_t *a, const char *b, rocksdb_options_t *c, char **d), (a, b, c, d))
GIVES(rocksdb_pinnableslice_t *, rocksdb_get_pinned,
      (rocksdb_t * a, const rocksdb_readoptions_t *b, const char *c, size_t d, char **e),
      (a, b, c, d, e))
VOID(rocksdb_iter_destroy, (rocksdb_iterator_t * a), (a))
VOID(rocksdb_iter_get_error, (const rocksdb_iterator_t *a, char **b), (a, b))
GIVES(const char *, rocksdb_iter_key, (const rocksdb_iterator_t *a, size_t *b), (a, b))
VOID(rocksdb_iter_next, (rocksdb_iterator_t * a), (a))
VOID(rocksdb_iter_prev, (rocksdb_iterator_t * a), (a))
VOID(rocksdb_iter_seek, (rocksdb_iterator_t * a, const char *b, size_t c), (a, b, c))
VOID(rocksdb_iter_seek_for_prev, (rocksdb_iterator_t * a, const char *b, size_t c), (a, b, c))
VOID(rocksdb_iter_seek_to_first, (rocksdb_iterator_t * a), (a))
GIVES(unsigned char, rocksdb_iter_valid, (const rocksdb_iterator_t *a), (a))
GIVES(const char *, rocksdb_iter_value, (const rocksdb_iterator_t *a, size_t *b), (a, b))
GIVES(rocksdb_t *, rocksdb_open, (const rocksdb_options_t *a, const char *b, char **c), (a, b, c))
GIVES(rocksdb_t *, rocksdb_open_for_read_only,
      (const rocksdb_options_t *a, const char *b, unsigned char c, char **d), (a, b, c, d))
GIVES(rocksdb_options_t *, rocksdb_options_create, (void), ())
VOID(rocksdb_options_add_compact_on_deletion_collector_factory,
     (rocksdb_options_t * a, size_t b, size_t c), (a, b, c))
VOID(rocksdb_options_destroy, (rocksdb_options_t * a), (a))
VOID(rocksdb_options_set_block_based_table_factory,
     (rocksdb_options_t * a, rocksdb_block_based_table_options_t *b), (a, b))
VOID(rocksdb_options_set_bytes_per_sync, (rocksdb_options_t * a, uint64_t b), (a, b))
VOID(rocksdb_options_set_compression, (rocksdb_options_t * a, int b), (a, b))
VOID(rocksdb_options_set_create_if_missing, (rocksdb_options_t * a, unsigned char b), (a, b))
VOID(rocksdb_options_set_info_log_level, (rocksdb_options_t * a, int b), (a, b))
VOID(rocksdb_options_set_is_fd_close_on_exec, (rocksdb_options_t * a, unsigned char b), (a, b))
VOID(rocksdb_options_set_keep_log_file_num, (rocksdb_options_t * a, size_t b), (a, b))
VOID(rocksdb_options_set_level0_file_num_compaction_trigger, (rocksdb_options_t * a, int b), (a, b))
VOID(rocksdb_options_set_level0_slowdown_writes_trigger, (rocksdb_options_t * a, int b), (a, b))
VOID(rocksdb_options_set_level0_stop_writes_trigger, (rocksdb_options_t * a, int b), (a, b))
VOID(rocksdb_options_set_level_compaction_dynamic_level_bytes,
     (rocksdb_options_t * a, unsigned char b), (a, b))
VOID(rocksdb_options_set_max_background_jobs, (rocksdb_options_t * a, int b), (a, b))
VOID(rocksdb_options_set_max_bytes_for_level_base, (rocksdb_options_t * a, uint64_t b), (a, b))
VOID(rocksdb_options_set_max_file_opening_threads, (rocksdb_options_t * a, int b), (a, b))
VOID(rocksdb_options_set_max_log_file_size, (rocksdb_options_t * a, size_t b), (a, b))
VOID(rocksdb_options_set_max_manifest_file_size, (rocksdb_options_t * a, size_t b), (a, b))
VOID(rocksdb_options_set_max_open_files, (rocksdb_options_t * a, int b), (a, b))
VOID(rocksdb_options_set_max_write_buffer_number, (rocksdb_options_t * a, int b), (a, b))
VOID(rocksdb_options_set_min_write_buffer_number_to_merge, (rocksdb_options_t * a, int b), (a, b))
VOID(rocksdb_options_set_paranoid_checks, (rocksdb_options_t * a, unsigned char b), (a, b))
VOID(rocksdb_options_set_stats_dump_period_sec, (rocksdb_options_t * a, unsigned int b), (a, b))
VOID(rocksdb_options_set_stats_persist_period_sec, (rocksdb_options_t * a, unsigned int b), (a, b))
VOID(rocksdb_options_set_target_file_size_base, (rocksdb_options_t * a, uint64_t b), (a, b))
VOID(rocksdb_options_set_write_buffer_size, (rocksdb_options_t * a, size_t b), (a, b))
VOID(rocksdb_pinnableslice_destroy, (rocksdb_pinnableslice_t * a), (a))
GIVES(const char *, rocksdb_pinnableslice_value, (const rocksdb_pinnableslice_t *a, size_t *b),
      (a, b))
GIVES(int, rocksdb_property_int, (rocksdb_t * a, const char *b, uint64_t *c), (a, b, c))
GIVES(rocksdb_readoptions_t *, rocksdb_readoptions_create, (void), ())
VOID(rocksdb_readoptions_destroy, (rocksdb_readoptions_t * a), (a))
VOID(rocksdb_readoptions_set_fill_cache, (rocksdb_readoptions_t * a, unsigned char b), (a, b))
VOID(rocksdb_readoptions_set_verify_checksums, (rocksdb_readoptions_t * a, unsigned char b), (a, b))
VOID(rocksdb_set_options,
     (rocksdb_t * a, int b, const char *const *c, const char *const *d, char **e), (a, b, c, d, e))
VOID(rocksdb_set_perf_level, (int a), (a))
VOID(rocksdb_write,
     (rocksdb_t * a, const rocksdb_writeoptions_t *b, rocksdb_writebatch_t *c, char **d),
     (a, b, c, d))
VOID(rocksdb_writebatch_clear, (rocksdb_writebatch_t * a), (a))
GIVES(rocksdb_writebatch_t *, rocksdb_writebatch_create, (void), ())
VOID(rocksdb_writebatch_delete, (rocksdb_writebatch_t * a, const char *b, size_t c), (a, b, c))
VOID(rocksdb_writebatch_destroy, (rocksdb_writebatch_t * a), (a))
VOID(rocksdb_writebatch_put,
     (rocksdb_writebatch_t * a, const char *b, size_t c, const char *d, size_t e), (a, b, c, d, e))
GIVES(rocksdb_writeoptions_t *, rocksdb_writeoptions_create, (void), ())
VOID(rocksdb_writeoptions_destroy, (rocksdb_writeoptions_t * a), (a))
VOID(rocksdb_writeoptions_disable_WAL, (rocksdb_writeoptions_t * a, int b), (a, b))
