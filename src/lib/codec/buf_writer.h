/* Appends to a buffer and remembers the first error, so that a long sequence of appends needs only
 * one check, at its end. Not thread-safe. */
#pragma once

#include "base/buf.h"

/* Initialize it with {.buf.max = N}. */
struct buf_writer {
    struct buf buf; /* owned */
    int error;      /* 0, or the first negative error */
};

/* Evaluates @step and keeps its result, unless an earlier step has failed. These macros evaluate @w
 * more than once. */
#define BUF_WRITER_DO(w, step) ((void) ((w)->error = (w)->error != 0 ? (w)->error : (step)))
#define BUF_WRITER_PRINT(w, ...) BUF_WRITER_DO(w, buf_printf(&(w)->buf, __VA_ARGS__))

static inline void buf_writer_done(struct buf_writer *w) {
    buf_done(&w->buf);
}
