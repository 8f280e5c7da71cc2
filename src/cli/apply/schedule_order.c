/* Orders schedules so that upstream schedules are created before their dependents. Declared in
 * schedule_order.h. */
#include "cli/apply/schedule_order.h"

#include "base/map.h"
#include "cli/must.h"
#include "lib/secrets/masked.h"

#include <string.h>

#define DEPTH_MAX 100 /* the longest dependency chain that the cluster allows */
#define GROUP_MAX 100 /* the most schedules that it allows dependencies to connect */

/* Returns the index in @l of the upstream of schedule @i that has the greatest depth. Returns
 * SIZE_MAX if @l contains none of its upstreams. */
static size_t latest_before(const struct schedule_list *l, const uint32_t *depths, size_t i) {
    size_t latest = SIZE_MAX;

    for (size_t k = 0; k < l->items[i]->n_after; k++) {
        size_t at = schedule_list_find(l, l->items[i]->after[k]);

        if (at != SIZE_MAX && (latest == SIZE_MAX || depths[at] > depths[latest]))
            latest = at;
    }
    return latest;
}

/* Explains why schedule @i exceeds DEPTH_MAX: either its upstreams form a cycle, or the chain is
 * too long. */
static void tell_cycle(const struct schedule_list *l, const uint32_t *depths, size_t i,
                       struct arena *arena, struct errtext *reterr) {
    const char *text;
    size_t first;

    for (size_t steps = 0; steps < DEPTH_MAX && i != SIZE_MAX; steps++)
        i = latest_before(l, depths, i); /* if there is a cycle, this ends inside it */
    first = i;
    text = i != SIZE_MAX ? l->items[i]->name : "";
    for (size_t steps = 0; steps < DEPTH_MAX && i != SIZE_MAX; steps++) {
        i = latest_before(l, depths, i);
        if (i == SIZE_MAX)
            break;
        text = must_have(arena_printf(arena, "%s%s runs after %s", text, steps > 0 ? ", which" : "",
                                      l->items[i]->name));
        if (i == first) {
            errtext_set(reterr, "after: dependency cycle: %.400s", text);
            return;
        }
    }
    errtext_set(reterr, "after: a dependency chain has more than %d schedules", DEPTH_MAX);
}

int schedule_order(const struct schedule_list *l, struct arena *arena, uint32_t **ret_depths,
                   struct errtext *reterr) {
    uint32_t *depths = must_have(arena_zalloc(arena, (l->count + 1) * sizeof(*depths)));
    bool more = true;

    while (more) {
        more = false;
        for (size_t i = 0; i < l->count; i++) {
            size_t before = latest_before(l, depths, i);

            if (before == SIZE_MAX || depths[i] > depths[before])
                continue;
            depths[i] = depths[before] + 1;
            more = true;
            if (depths[i] > DEPTH_MAX) {
                tell_cycle(l, depths, i, arena, reterr);
                return 1;
            }
        }
    }
    *ret_depths = depths;
    return 0;
}

/* A node of a union-find forest. Only the size of a root is meaningful. */
struct group {
    struct group *parent;
    size_t size;
};

static struct group *group_of(struct bytesmap *groups, const char *name, struct arena *arena) {
    struct group *g = bytesmap_get(groups, slice_of_text(name));

    if (!g) {
        g = must_have(arena_memdup(arena, &(struct group){.size = 1}, sizeof(*g)));
        must_do(bytesmap_put(groups, slice_of_text(name), g));
    }
    while (g->parent)
        g = g->parent;
    return g;
}

int schedule_check_groups(const struct schedule_list *l, struct arena *arena,
                          struct errtext *reterr) {
    _cleanup_(bytesmap_done) struct bytesmap groups = {0};

    for (size_t i = 0; i < l->count; i++) {
        for (size_t k = 0; k < l->items[i]->n_after; k++) {
            struct group *own = group_of(&groups, l->items[i]->name, arena);
            struct group *upstream = group_of(&groups, l->items[i]->after[k], arena);

            if (own == upstream || strcmp(l->items[i]->after[k], MASKED_VALUE) == 0)
                continue;
            own->parent = upstream;
            upstream->size += own->size;
            if (upstream->size <= GROUP_MAX)
                continue;
            return errtext_fail(
                reterr, 1, "%.128s: after: at most %d schedules can be connected by dependencies",
                l->items[i]->name, GROUP_MAX);
        }
    }
    return 0;
}
