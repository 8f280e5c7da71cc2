/* What comes from a client, on its way to nghttp2.
 *
 * nghttp2 gives up a connection with all its calls when one header is longer than 64 KiB, and
 * clients of gRPC send such ones whatever our settings say. So a block of headers in several frames
 * is held until it is complete, and a longer header is replaced by one that is merely too long for
 * us: the call is refused, and the others go on.
 * Invariants: the tables of header compression stay the same on both sides. What is malformed is
 * passed on as it came: nghttp2 knows what to say.
 * Private to net/rpc. Thread: the loop's. */
#pragma once

#include "base/buf.h"
#include "base/err.h"

#define H2_FRAME_HEADER_BYTES 9

struct h2_conn;

struct h2_feed {
    uint8_t head[H2_FRAME_HEADER_BYTES]; /* of a frame: its beginning, when the rest has not come */
    uint8_t head_len;
    bool holds;      /* a block of headers is in `held` */
    bool ends;       /* with this frame */
    uint32_t left;   /* bytes of the frame that are still to come */
    struct buf held; /* whole frames, as they came */
};

void h2_feed_init(struct h2_feed *f);
void h2_feed_done(struct h2_conn *c);
/* 0, or an error of nghttp2 or of this program: the connection is over. */
int h2_feed_take(struct h2_conn *c, struct slice in) _must_check_;
