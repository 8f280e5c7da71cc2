/* Due instants in order: a binary min-heap whose entries know their place. */
#include "core/scheduler/ticker_internal.h"

#include "base/array.h"
#include "base/heap.h"

int heap_reserve(struct heap *h, size_t count) {
    return ARRAY_RESERVE(h->slots, h->cap, count);
}

static bool before(struct heap_slot a, struct heap_slot b) {
    return a.due_ms != b.due_ms ? a.due_ms < b.due_ms : a.entry->seq < b.entry->seq;
}

static void place(struct heap *h, size_t i, struct heap_slot s) {
    h->slots[i] = s;
    s.entry->heap_pos = (uint32_t) (i + 1);
}

DEFINE_HEAP(heap, struct heap_slot, before, place);

void heap_set(struct heap *h, struct entry *e, int64_t due_ms) {
    if (e->heap_pos == 0) {
        ASSERT(h->count < h->cap);
        e->heap_pos = (uint32_t) ++h->count;
    }
    heap_sift(h, h->slots, h->count, e->heap_pos - 1,
              (struct heap_slot){.due_ms = due_ms, .entry = e});
}

void heap_remove(struct heap *h, struct entry *e) {
    size_t i = e->heap_pos;
    struct heap_slot last;

    if (i == 0)
        return;
    ASSERT(i <= h->count && h->slots[i - 1].entry == e);
    e->heap_pos = 0;
    last = h->slots[--h->count];
    if (last.entry != e)
        heap_sift(h, h->slots, h->count, i - 1, last);
}
