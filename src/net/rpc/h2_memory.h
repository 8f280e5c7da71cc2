/* The allocator for nghttp2: malloc with free lists for small blocks.
 *
 * nghttp2 allocates about eight blocks per RPC, and hundreds of RPCs start and finish together.
 * glibc caches only seven freed blocks of each size, and spends time merging and splitting the
 * others. Thread: the event loop. */
#pragma once

#include <nghttp2/nghttp2.h>

#define H2_MEMORY_SIZES 16
#define H2_MEMORY_KEPT_BYTES_MAX ((size_t) 512 * 1024)

struct h2_memory {
    nghttp2_mem mem;
    struct h2_block *kept[H2_MEMORY_SIZES]; /* owned free lists, by size */
    size_t kept_bytes;
};

/* @m must not move, and must outlive the sessions that use it. */
void h2_memory_init(struct h2_memory *m);
void h2_memory_done(struct h2_memory *m);
