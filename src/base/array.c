#include "base/array.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define CAP_MIN ((size_t) 4)

int array_grow(void *items, size_t *cap, size_t count, size_t item_bytes) {
    size_t grown = MAX(MAX(count, CAP_MIN), *cap * 2), bytes;
    void *old, *p;

    if (__builtin_mul_overflow(grown, item_bytes, &bytes))
        return -ENOMEM;
    memcpy(&old, items, sizeof(old));
    p = realloc(old, bytes);
    if (!p)
        return -ENOMEM;
    memcpy(items, &p, sizeof(p));
    *cap = grown;
    return 0;
}

int array_compare_u64(const void *a, const void *b) {
    uint64_t x = *(const uint64_t *) a, y = *(const uint64_t *) b;

    return x < y ? -1 : x > y;
}
