/* gzip compression of individual gRPC messages and HTTP bodies. The functions are pure. Thread:
 * any. */
#pragma once

#include "base/buf.h"
#include "base/err.h"

enum { GZIP_MORE = 1 };

/* The state of decompressing one message. */
struct gzip_reader;

/* Returns NULL if there is no memory. */
struct gzip_reader *gzip_reader_new(void) _must_check_;
struct gzip_reader *gzip_reader_free(struct gzip_reader *r); /* accepts NULL; returns NULL */
/* Decompresses the next part of @in and appends it to @out. Each call takes less than a
 * millisecond. @in must be the whole message in every call, but it may move in memory between
 * calls. Adds the cost to *io_work, where one unit is the cost of one byte of output.
 *
 * Returns 0 if the message is complete; GZIP_MORE if the function must be called again; -ENOMEM;
 * ERR_LIMIT if the message exceeds the maximum of @out; ERR_PROTO if @in is not exactly one valid
 * gzip member. */
int gzip_read(struct gzip_reader *r, struct slice in, struct buf *out,
              size_t *io_work) _must_check_;

/* Compresses @in at the fastest level into @out, which must hold in.len bytes. Returns the
 * compressed size, or 0 if out of memory or if the result would not be smaller than @in. */
size_t gzip_pack(struct slice in, uint8_t *out);
