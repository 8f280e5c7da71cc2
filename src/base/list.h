/* An intrusive circular list. It allocates nothing, and removal takes constant time.
 *
 * The head is an ordinary link. An empty head and an unlinked member point to themselves. Not
 * thread-safe. */
#pragma once

#include "base/defs.h"

struct list {
    struct list *prev, *next;
};

static inline void list_init(struct list *l) {
    l->prev = l->next = l;
}

/* Returns true if the head @l has no members, or if the link @l is in no list. */
static inline bool list_is_empty(const struct list *l) {
    return l->next == l;
}

/* Appends @l, which must not be in a list. */
static inline void list_append(struct list *head, struct list *l) {
    ASSERT(list_is_empty(l));
    l->prev = head->prev;
    l->next = head;
    head->prev->next = l;
    head->prev = l;
}

/* Removes @l from its list, if it is in one. */
static inline void list_remove(struct list *l) {
    l->prev->next = l->next;
    l->next->prev = l->prev;
    list_init(l);
}

static inline struct list *list_first(const struct list *head) {
    return list_is_empty(head) ? NULL : head->next;
}

/* Moves all members of @from to the end of @to. */
static inline void list_move(struct list *from, struct list *to) {
    if (list_is_empty(from))
        return;
    from->next->prev = to->prev;
    to->prev->next = from->next;
    from->prev->next = to;
    to->prev = from->prev;
    list_init(from);
}
