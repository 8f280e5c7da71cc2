/* Lists of schedule definitions. Declared in schedule_yaml.h. */
#include "cli/must.h"
#include "cli/specfile/schedule_yaml.h"

#include <stdlib.h>
#include <string.h>

/* Returns an array with capacity for one item more than @count. The capacity is always a power of
 * two. */
static void *grow(void *items, size_t count, size_t item_bytes, struct arena *arena) {
    void *grown;

    if ((count & (count - 1)) != 0)
        return items;
    grown = must_have(arena_alloc(arena, MAX(2 * count, (size_t) 1) * item_bytes));
    return count > 0 ? memcpy(grown, items, count * item_bytes) : grown;
}

void schedule_list_add(struct schedule_list *l, Chronos__V1__ScheduleSpec *spec, const char *place,
                       enum schedule_pause pause, struct arena *arena) {
    l->items = grow(l->items, l->count, sizeof(*l->items), arena);
    l->places = grow(l->places, l->count, sizeof(*l->places), arena);
    l->pauses = grow(l->pauses, l->count, sizeof(*l->pauses), arena);
    l->step_places = grow(l->step_places, l->count, sizeof(*l->step_places), arena);
    l->step_places[l->count] = NULL;
    l->items[l->count] = spec;
    l->places[l->count] = place;
    l->pauses[l->count++] = pause;
}

static void add_from(struct schedule_list *l, const struct schedule_list *from, size_t i,
                     struct arena *arena) {
    schedule_list_add(l, from->items[i], from->places[i], from->pauses[i], arena);
    l->step_places[l->count - 1] = from->step_places[i];
}

void schedule_list_join(struct schedule_list *l, const struct schedule_list *more,
                        struct arena *arena) {
    for (size_t i = 0; i < more->count; i++)
        add_from(l, more, i, arena);
}

struct ranked {
    size_t rank, at;
    const char *name;
};

static int compare_ranked(const void *a, const void *b) {
    const struct ranked *x = a, *y = b;
    int by_name = strcmp(x->name, y->name);

    if (x->rank != y->rank)
        return x->rank < y->rank ? -1 : 1;
    return by_name != 0 ? by_name : (x->at > y->at) - (x->at < y->at);
}

struct schedule_list schedule_list_sorted(const struct schedule_list *l,
                                          size_t (*rank)(const Chronos__V1__ScheduleSpec *spec),
                                          struct arena *arena) {
    _cleanup_(freep) struct ranked *order = must_have(calloc(l->count + 1, sizeof(*order)));
    struct schedule_list sorted = {0};

    for (size_t i = 0; i < l->count; i++)
        order[i] = (struct ranked){rank ? rank(l->items[i]) : 0, i, l->items[i]->name};
    qsort(order, l->count, sizeof(*order), compare_ranked);
    for (size_t i = 0; i < l->count; i++)
        add_from(&sorted, l, order[i].at, arena);
    return sorted;
}

static int compare_name(const void *name, const void *item) {
    const Chronos__V1__ScheduleSpec *const *spec = item;

    return strcmp(name, (*spec)->name);
}

size_t schedule_list_find(const struct schedule_list *l, const char *name) {
    Chronos__V1__ScheduleSpec **at =
        l->count > 0 ? bsearch(name, l->items, l->count, sizeof(*l->items), compare_name) : NULL;

    return at ? (size_t) (at - l->items) : SIZE_MAX;
}

int schedule_list_check_names(const struct schedule_list *l, struct arena *arena,
                              struct errtext *reterr) {
    struct schedule_list sorted = schedule_list_sorted(l, NULL, arena);

    for (size_t i = 1; i < sorted.count; i++) {
        if (strcmp(sorted.items[i - 1]->name, sorted.items[i]->name) != 0)
            continue;
        return errtext_fail(
            reterr, 1, "%.140s: %.128s: duplicate schedule name; the other definition is at %.140s",
            sorted.places[i], sorted.items[i]->name, sorted.places[i - 1]);
    }
    return 0;
}
