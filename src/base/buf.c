#include "base/buf.h"

#include "base/err.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

void buf_init(struct buf *b, size_t max_bytes) {
    *b = (struct buf){.max = max_bytes};
}

void buf_done(struct buf *b) {
    free(b->data);
    *b = (struct buf){.max = b->max};
}

int buf_reserve(struct buf *b, size_t extra) {
    size_t want, cap;
    uint8_t *data;

    if (extra > b->max || b->len > b->max - extra)
        return ERR_LIMIT;
    want = b->len + extra;
    if (want <= b->cap)
        return 0;
    cap = b->cap ? b->cap : 64;
    while (cap < want)
        cap *= 2;
    cap = MIN(cap, b->max);
    data = realloc(b->data, cap);
    if (!data)
        return -ENOMEM;
    b->data = data;
    b->cap = cap;
    return 0;
}

int buf_append(struct buf *b, const void *data, size_t len) {
    int r = buf_reserve(b, len);

    if (r < 0)
        return r;
    if (len > 0)
        memcpy(b->data + b->len, data, len);
    b->len += len;
    return 0;
}

int buf_append_str(struct buf *b, const char *s) {
    return buf_append(b, s, strlen(s));
}

int buf_printf(struct buf *b, const char *fmt, ...) {
    const size_t spare = b->cap - b->len;
    va_list ap;
    int n, r;

    va_start(ap, fmt);
    n = vsnprintf(spare > 0 ? (char *) b->data + b->len : NULL, spare, fmt, ap);
    va_end(ap);
    ASSERT(n >= 0);
    r = buf_reserve(b, (size_t) n + 1); /* vsnprintf wants room for its NUL */
    if (r < 0)
        return r;
    if ((size_t) n >= spare) {
        va_start(ap, fmt);
        (void) vsnprintf((char *) b->data + b->len, (size_t) n + 1, fmt, ap);
        va_end(ap);
    }
    b->len += (size_t) n;
    return 0;
}

void buf_consume(struct buf *b, size_t n) {
    ASSERT(n <= b->len);
    if (n > 0 && n < b->len)
        memmove(b->data, b->data + n, b->len - n);
    b->len -= n;
}
