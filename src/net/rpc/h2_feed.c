#include "net/rpc/h2_feed.h"

#include "net/rpc/h2.h"

#include <errno.h>
#include <string.h>

/* The longest string that nghttp2 unpacks. A longer one has at least 17,000 characters, as no code
 * of Huffman's has more than 30 bits: more than any of our limits allows. */
#define STRING_BYTES_MAX 65536
/* In its place: as many characters of no meaning. Longer than the table of header compression,
 * which is emptied by both, and than what a server takes. */
#define FILLER_BYTES 20000
static const uint8_t filler_length[] = {0x7f, 0xa1, 0x9b, 0x01};
#define HELD_BYTES_MAX ((size_t) 1024 * 1024)
#define FRAME_BYTES_MAX 16384

void h2_feed_init(struct h2_feed *f) {
    *f = (struct h2_feed){.left = NGHTTP2_CLIENT_MAGIC_LEN};
    buf_init(&f->held, HELD_BYTES_MAX);
}

void h2_feed_done(struct h2_conn *c) {
    c->hub->held_bytes -= c->feed.held.cap;
    buf_done(&c->feed.held);
}

/* --- header compression (RFC 7541), as far as it is needed to find the strings --- */

static void skip(struct slice *in, size_t n) {
    *in = slice_of(in->data + n, in->len - n);
}

/* 5.1: an integer that begins in the last @bits of a byte. */
static bool take_integer(struct slice *in, unsigned bits, size_t *ret) {
    const size_t mask = ((size_t) 1 << bits) - 1;

    if (in->len == 0)
        return false;
    *ret = in->data[0] & mask;
    skip(in, 1);
    if (*ret < mask)
        return true;
    for (unsigned shift = 0; shift < 28 && in->len > 0; shift += 7) {
        uint8_t b = in->data[0];

        skip(in, 1);
        *ret += (size_t) (b & 0x7f) << shift;
        if (!(b & 0x80))
            return true;
    }
    return false;
}

/* 5.2 */
static int copy_string(struct slice *in, struct buf *out) {
    struct slice all = *in;
    size_t len = 0;
    int r = 0;

    if (!take_integer(in, 7, &len) || len > in->len)
        return ERR_PROTO;
    skip(in, len);
    if (len <= STRING_BYTES_MAX)
        return buf_append(out, all.data, all.len - in->len);
    r = buf_append(out, filler_length, sizeof(filler_length));
    if (r == 0)
        r = buf_reserve(out, FILLER_BYTES);
    if (r < 0)
        return r;
    memset(out->data + out->len, 'x', FILLER_BYTES);
    out->len += FILLER_BYTES;
    return 0;
}

/* 6: indexed fields and changes of the table's size have no strings, literal ones a value, and a
 * name unless it is in the table. */
static int copy_block(struct slice in, struct buf *out) {
    int r = 0;

    while (in.len > 0 && r == 0) {
        struct slice all = in;
        uint8_t first = in.data[0];
        bool literal = !(first & 0x80) && (first & 0xe0) != 0x20;
        size_t index = 0;

        if (!take_integer(&in, first & 0x80 ? 7 : first & 0x40 ? 6 : first & 0x20 ? 5 : 4, &index))
            return ERR_PROTO;
        r = buf_append(out, all.data, all.len - in.len);
        if (r == 0 && literal && index == 0)
            r = copy_string(&in, out);
        if (r == 0 && literal)
            r = copy_string(&in, out);
    }
    return r;
}

/* --- frames --- */

static size_t frame_bytes(const uint8_t *head) {
    return (size_t) head[0] << 16 | (size_t) head[1] << 8 | head[2];
}

/* The block's part of a frame: no padding, no priority. */
static int take_fragment(struct slice *in, struct buf *out) {
    struct slice f = slice_of(in->data + H2_FRAME_HEADER_BYTES, frame_bytes(in->data));
    bool is_first = in->data[3] == NGHTTP2_HEADERS;
    size_t padding = 0, before = 0;

    if (is_first && in->data[4] & NGHTTP2_FLAG_PADDED) {
        padding = f.len > 0 ? f.data[0] : 0;
        before = 1;
    }
    if (is_first && in->data[4] & NGHTTP2_FLAG_PRIORITY)
        before += 5;
    if (f.len < before + padding)
        return ERR_PROTO;
    skip(in, H2_FRAME_HEADER_BYTES + f.len);
    return buf_append(out, f.data + before, f.len - before - padding);
}

static int pass(struct h2_conn *c, const uint8_t *data, size_t len) {
    ssize_t n = len > 0 ? nghttp2_session_mem_recv(c->session, data, len) : 0;

    return n < 0 ? (int) n : 0;
}

/* @first  the head of the block's first frame */
static int pass_block(struct h2_conn *c, const uint8_t *first, struct slice block) {
    uint8_t head[H2_FRAME_HEADER_BYTES];
    int r = 0;

    memcpy(head, first, sizeof(head));
    head[4] &= NGHTTP2_FLAG_END_STREAM;
    while (r == 0 && block.len > 0) {
        size_t n = MIN(block.len, (size_t) FRAME_BYTES_MAX);

        head[0] = 0;
        head[1] = (uint8_t) (n >> 8);
        head[2] = (uint8_t) n;
        if (n == block.len)
            head[4] |= NGHTTP2_FLAG_END_HEADERS;
        r = pass(c, head, sizeof(head));
        if (r == 0)
            r = pass(c, block.data, n);
        skip(&block, n);
        head[3] = NGHTTP2_CONTINUATION;
        head[4] = 0;
    }
    return r;
}

/* The block is complete: have it without strings that are too long. */
static int pass_shortened(struct h2_conn *c, struct slice held) {
    _cleanup_(buf_done) struct buf block = {.max = HELD_BYTES_MAX}, out = {.max = HELD_BYTES_MAX};
    struct slice in = held;
    int r = 0;

    ASSERT(c->hub->role->header_bytes_max < FILLER_BYTES);
    while (in.len > 0 && r == 0)
        r = take_fragment(&in, &block);
    if (r == 0)
        r = copy_block(slice_of(block.data, block.len), &out);
    if (r == -ENOMEM)
        return r;
    return r == 0 ? pass_block(c, held.data, slice_of(out.data, out.len))
                  : pass(c, held.data, held.len);
}

/* --- feeding --- */

static int release(struct h2_conn *c) {
    struct h2_feed *f = &c->feed;
    struct slice held = slice_of(f->held.data, f->held.len);
    int r = 0;

    c->headers_ms = 0; /* nghttp2's callbacks see to it from here */
    if (f->ends && held.len > STRING_BYTES_MAX)
        r = pass_shortened(c, held);
    else
        r = pass(c, held.data, held.len);
    f->holds = f->ends = false;
    h2_feed_done(c);
    return r;
}

/* Hold it or pass it on. */
static int emit(struct h2_conn *c, const uint8_t *data, size_t len) {
    struct h2_feed *f = &c->feed;
    size_t cap = f->held.cap;
    int r = 0;

    if (!f->holds)
        return pass(c, data, len);
    r = c->hub->held_bytes > c->hub->role->held_bytes_max ? ERR_LIMIT
                                                          : buf_append(&f->held, data, len);
    c->hub->held_bytes += f->held.cap - cap;
    return r;
}

/* The next frame's head is complete, and all before it has been emitted. Is the frame held? */
static int begin_frame(struct h2_conn *c) {
    struct h2_feed *f = &c->feed;
    bool ends = f->head[4] & NGHTTP2_FLAG_END_HEADERS;
    int r = 0;

    f->left = (uint32_t) frame_bytes(f->head);
    if (f->holds && (f->head[3] != NGHTTP2_CONTINUATION ||
                     f->held.len + H2_FRAME_HEADER_BYTES + f->left > HELD_BYTES_MAX))
        r = release(c); /* nghttp2 has an answer to this */
    if (!f->holds && f->head[3] == NGHTTP2_HEADERS && !ends) {
        f->holds = true;
        c->headers_ms = MAX(uv_now(c->hub->loop), 1U);
    }
    f->ends = f->holds && ends;
    return r == 0 ? emit(c, f->head, H2_FRAME_HEADER_BYTES) : r;
}

/* Nearly all frames are of no interest here, and go on in one piece with their neighbours. */
static bool is_usual(const struct h2_feed *f) {
    return !f->holds && (f->head[3] != NGHTTP2_HEADERS || f->head[4] & NGHTTP2_FLAG_END_HEADERS);
}

int h2_feed_take(struct h2_conn *c, struct slice in) {
    struct h2_feed *f = &c->feed;
    size_t from = 0, at = 0; /* what is before `from` has been emitted */
    int r = 0;

    while (r == 0) {
        size_t n = MIN((size_t) f->left, in.len - at), had = f->head_len;

        at += n;
        f->left -= (uint32_t) n;
        if (f->left == 0 && f->ends) {
            r = emit(c, in.data + from, at - from);
            from = at;
            r = r == 0 ? release(c) : r;
        }
        if (r < 0 || at == in.len)
            break;
        n = MIN(H2_FRAME_HEADER_BYTES - had, in.len - at);
        memcpy(f->head + had, in.data + at, n);
        if (had + n < H2_FRAME_HEADER_BYTES) {
            f->head_len = (uint8_t) (had + n);
            return emit(c, in.data + from, at - from); /* the rest waits in `head` */
        }
        f->head_len = 0;
        at += n;
        if (had == 0 && is_usual(f)) {
            f->left = (uint32_t) frame_bytes(f->head);
            continue;
        }
        r = emit(c, in.data + from, at - n - from);
        r = r == 0 ? begin_frame(c) : r;
        from = at;
    }
    return r == 0 ? emit(c, in.data + from, at - from) : r;
}
