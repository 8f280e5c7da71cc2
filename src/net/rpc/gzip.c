#include "net/rpc/gzip.h"

#include <errno.h>
#include <limits.h>
#include <zlib.h>

#define GZIP_WINDOW_BITS (MAX_WBITS + 16) /* zlib's way to say gzip */
#define GZIP_MEMORY_LEVEL 8
#define GZIP_STEP_BYTES ((size_t) 4096)

/* Room for the next piece. One byte behind the maximum shows whether there is more. */
static int unpack_step(z_stream *z, struct buf *out) {
    size_t room = MIN(out->max - out->len, MAX(out->len, GZIP_STEP_BYTES));
    uint8_t beyond = 0;
    int r = buf_reserve(out, room);

    if (r < 0)
        return r;
    z->next_out = room > 0 ? out->data + out->len : &beyond;
    z->avail_out = room > 0 ? (uInt) room : 1;
    r = inflate(z, Z_NO_FLUSH);
    if (room == 0 && z->avail_out == 0)
        return ERR_LIMIT;
    out->len += room > 0 ? room - z->avail_out : 0;
    if (r == Z_STREAM_END)
        return z->avail_in == 0 ? 1 : ERR_PROTO;
    if (r == Z_MEM_ERROR)
        return -ENOMEM;
    /* With room left it waits for input, and there is none. */
    return r == Z_OK && z->avail_out == 0 ? 0 : ERR_PROTO;
}

int gzip_unpack(struct slice in, struct buf *out) {
    z_stream z = {.next_in = (Bytef *) (uintptr_t) in.data, .avail_in = (uInt) in.len};
    int r = 0;

    ASSERT(in.len <= UINT_MAX && out->max <= UINT_MAX);
    if (inflateInit2(&z, GZIP_WINDOW_BITS) != Z_OK)
        return -ENOMEM;
    while (r == 0)
        r = unpack_step(&z, out);
    (void) inflateEnd(&z);
    return r == 1 ? 0 : r;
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
