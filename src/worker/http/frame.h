/* The messages between a worker and its HTTP helper. Both are the same executable, so the structs
 * are sent as they are in memory, and the format has no version. Pure. */
#pragma once

#include "base/buf.h"

#define FRAME_BYTES_MAX ((size_t) 2 * 1024 * 1024)

enum frame_type {
    FRAME_START = 1, /* to the helper: struct frame_start, then the request's text */
    FRAME_CANCEL,    /* to the helper: no payload */
    FRAME_BODY,      /* to the worker: a part of the response's body */
    FRAME_END,       /* to the worker: struct request_result */
};

struct frame {
    uint64_t id;    /* of the request */
    uint32_t type;  /* enum frame_type */
    uint32_t bytes; /* of the payload that follows */
};

/* It is followed by the method, the URL and the header lines, each with a NUL, then by another NUL
 * and the body. */
struct frame_start {
    uint32_t body_bytes;
    uint32_t may_reuse;
};

/* Appends a frame to @out. Returns 0, -ENOMEM or ERR_LIMIT. */
static inline int frame_append(struct buf *out, uint64_t id, enum frame_type type,
                               struct slice payload) {
    const struct frame f = {.id = id, .type = type, .bytes = (uint32_t) payload.len};
    int r = buf_reserve(out, sizeof(f) + payload.len);

    if (r == 0)
        r = buf_append(out, &f, sizeof(f));
    return r < 0 ? r : buf_append(out, payload.data, payload.len);
}

/* Reads the frame at the offset *@at of @in, and advances the offset. Returns false if the frame is
 * incomplete. */
static inline bool frame_next(const struct buf *in, size_t *at, struct frame *ret,
                              struct slice *ret_payload) {
    if (in->len - *at < sizeof(*ret))
        return false;
    memcpy(ret, in->data + *at, sizeof(*ret));
    if (in->len - *at - sizeof(*ret) < ret->bytes)
        return false;
    *ret_payload = slice_of(in->data + *at + sizeof(*ret), ret->bytes);
    *at += sizeof(*ret) + ret->bytes;
    return true;
}
