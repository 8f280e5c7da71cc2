#include "base/timer_heap.h"

#include "base/array.h"
#include "base/heap.h"

#include <stdlib.h>

void timer_heap_done(struct timer_heap *h) {
    free(h->items);
    *h = (struct timer_heap){0};
}

static bool before(const struct timer_entry *a, const struct timer_entry *b) {
    return a->at.ns < b->at.ns;
}

static void place(struct timer_heap *h, size_t i, struct timer_entry *e) {
    h->items[i] = e;
    e->pos = i + 1;
}

DEFINE_HEAP(heap, struct timer_entry *, before, place);

int timer_heap_reserve(struct timer_heap *h) {
    return ARRAY_RESERVE(h->items, h->cap, h->count + 1);
}

int timer_heap_add(struct timer_heap *h, struct timer_entry *e, struct mono at) {
    int r;

    ASSERT(e->pos == 0);
    r = timer_heap_reserve(h);
    if (r < 0)
        return r;
    e->at = at;
    h->count++;
    heap_sift(h, h->items, h->count, h->count - 1, e);
    return 0;
}

void timer_heap_remove(struct timer_heap *h, struct timer_entry *e) {
    struct timer_entry *last;
    size_t i = e->pos;

    if (i == 0)
        return;
    ASSERT(i <= h->count && h->items[i - 1] == e);
    e->pos = 0;
    last = h->items[--h->count];
    if (last != e)
        heap_sift(h, h->items, h->count, i - 1, last);
}
