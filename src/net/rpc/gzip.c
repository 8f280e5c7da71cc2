#include "net/rpc/gzip.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <zlib.h>

#define GZIP_WINDOW_BITS (MAX_WBITS + 16) /* adding 16 selects the gzip format */
#define GZIP_MEMORY_LEVEL 8
#define STEP_IN_BYTES_MAX ((size_t) 8 * 1024)
#define STEP_OUT_BYTES_MIN ((size_t) 4 * 1024)
#define STEP_OUT_BYTES_MAX ((size_t) 256 * 1024)
/* The work charged per byte of input, where a byte of output costs 1. Input can be expensive
 * without producing output, because each block may bring new Huffman tables. */
#define WORK_PER_INPUT_BYTE 32

struct gzip_reader {
    z_stream z;
};

struct gzip_reader *gzip_reader_new(void) {
    struct gzip_reader *r = calloc(1, sizeof(*r));

    if (r && inflateInit2(&r->z, GZIP_WINDOW_BITS) != Z_OK) {
        free(r);
        return NULL;
    }
    return r;
}

struct gzip_reader *gzip_reader_free(struct gzip_reader *r) {
    if (r)
        (void) inflateEnd(&r->z);
    free(r);
    return NULL;
}

int gzip_read(struct gzip_reader *r, struct slice in, struct buf *out, size_t *io_work) {
    z_stream *z = &r->z;
    size_t step = MIN(MAX(out->len, STEP_OUT_BYTES_MIN), STEP_OUT_BYTES_MAX);
    size_t room = MIN(out->max - out->len, step), read = z->total_in, written = z->total_out;
    /* If @out is full, inflate into this spare byte to detect whether the message exceeds the
     * limit. */
    uint8_t beyond = 0;
    int rc = buf_reserve(out, room);

    if (rc < 0)
        return rc;
    z->next_in = (Bytef *) (uintptr_t) (in.data + read);
    z->avail_in = (uInt) MIN(in.len - read, STEP_IN_BYTES_MAX);
    z->next_out = room > 0 ? out->data + out->len : &beyond;
    z->avail_out = room > 0 ? (uInt) room : 1;
    rc = inflate(z, Z_NO_FLUSH);
    written = z->total_out - written;
    *io_work += written + WORK_PER_INPUT_BYTE * (z->total_in - read);
    if (written > room)
        return ERR_LIMIT;
    out->len += written;
    if (rc == Z_STREAM_END)
        return z->total_in == in.len ? 0 : ERR_PROTO;
    if (rc == Z_MEM_ERROR)
        return -ENOMEM;
    return rc == Z_OK ? GZIP_MORE : ERR_PROTO; /* Z_BUF_ERROR: the input is truncated */
}

size_t gzip_pack(struct slice in, uint8_t *out) {
    z_stream z = {.next_in = (Bytef *) (uintptr_t) in.data,
                  .avail_in = (uInt) in.len,
                  .next_out = out,
                  .avail_out = (uInt) in.len};
    int r = 0;

    ASSERT(in.len <= UINT_MAX);
    if (deflateInit2(&z, Z_BEST_SPEED, Z_DEFLATED, GZIP_WINDOW_BITS, GZIP_MEMORY_LEVEL,
                     Z_DEFAULT_STRATEGY) != Z_OK)
        return 0;
    r = deflate(&z, Z_FINISH);
    (void) deflateEnd(&z);
    return r == Z_STREAM_END && z.avail_out > 0 ? in.len - z.avail_out : 0;
}
