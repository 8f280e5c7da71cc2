/* Orders schedules so that upstream schedules are created before their dependents. Declared in
 * cli_schedule.h. */
#include "cli/schedule/cli_schedule.h"

#include "cli/must.h"

#define DEPTH_MAX 100 /* the longest dependency chain that the cluster allows */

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
