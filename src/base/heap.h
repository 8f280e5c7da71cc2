/* A binary min-heap in an array that the caller owns. It is a macro so that the comparison is
 * inlined. */
#pragma once

#include "base/defs.h"

/* Defines two functions for a heap of @type. Both treat index @i as empty, and store @item there or
 * wherever the heap order requires. @count includes the empty position.
 *
 *   name_sift(owner, items, count, i, item)   moves @item up or down. Use it to insert (@i is the
 *                                             new last index), to change a key, or to remove the
 *                                             item at @i (@item is the former last item).
 *   name_down(owner, items, count, i, item)   only moves @item down. Use it to build a heap.
 *
 * before(a, b) takes two items and returns true if @a sorts first. put(owner, i, item) stores an
 * item at items[i], and can record the index so that the item can be found later. */
#define DEFINE_HEAP(name, type, before, put)                                                       \
    static inline void name##_down(void *owner, type const *items, size_t count, size_t i,         \
                                   type item) {                                                    \
        for (size_t child = 2 * i + 1; child < count; i = child, child = 2 * i + 1) {              \
            if (child + 1 < count && before(items[child + 1], items[child]))                       \
                child++;                                                                           \
            if (!before(items[child], item))                                                       \
                break;                                                                             \
            put(owner, i, items[child]);                                                           \
        }                                                                                          \
        put(owner, i, item);                                                                       \
    }                                                                                              \
    _unused_ static inline void name##_sift(void *owner, type const *items, size_t count,          \
                                            size_t i, type item) {                                 \
        for (; i > 0 && before(item, items[(i - 1) / 2]); i = (i - 1) / 2)                         \
            put(owner, i, items[(i - 1) / 2]);                                                     \
        name##_down(owner, items, count, i, item);                                                 \
    }                                                                                              \
    struct chronos_heap_semicolon_##name
