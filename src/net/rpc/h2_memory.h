/* The allocator that nghttp2 gets: malloc, with lists of small freed blocks in front.
 *
 * nghttp2 allocates about eight blocks for each call, and hundreds of calls begin and end together.
 * The C library keeps only seven freed blocks of a size at hand, and merges and splits the others.
 * Thread: the loop's. */
#pragma once

#include <nghttp2/nghttp2.h>

#define H2_MEMORY_SIZES 16
#define H2_MEMORY_KEPT_BYTES_MAX ((size_t) 512 * 1024)

struct h2_memory {
    nghttp2_mem mem;
    struct h2_block *kept[H2_MEMORY_SIZES]; /* owned lists, by size */
    size_t kept_bytes;
};

/* @m must not move, and must outlive the sessions that use it. */
void h2_memory_init(struct h2_memory *m);
void h2_memory_done(struct h2_memory *m);
