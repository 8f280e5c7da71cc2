/* Time zone files for tests and the simulator. */
#pragma once

#include "base/bytes.h"

#include <string.h>

/* Returns the TZif file of a zone that always follows one POSIX rule, such as
 * "CET-1CEST,M3.5.0,M10.5.0/3", or NULL if out of memory. */
static inline struct bytes *zones_synthetic(const char *rule) {
    /* RFC 9636: a version 1 header with one type, its data block (type, name), the same again for
     * version 2, and the footer. */
    static const uint8_t block[] = {'T', 'Z', 'i', 'f', '2', 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
                                    0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
                                    1, 0, 0, 0, 4,
                                    /* offset, dst, name index; the name */
                                    0, 0, 0, 0, 0, 0, 'U', 'T', 'C', 0};
    size_t n = sizeof(block), len = strlen(rule);
    struct bytes *b = bytes_new(2 * n + len + 2);

    if (!b)
        return NULL;
    memcpy(b->data, block, n);
    memcpy(b->data + n, block, n);
    b->data[2 * n] = '\n';
    memcpy(b->data + 2 * n + 1, rule, len);
    b->data[2 * n + 1 + len] = '\n';
    return b;
}
