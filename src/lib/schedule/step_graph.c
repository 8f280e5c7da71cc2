#include "lib/schedule/step_graph.h"

#include <stdio.h>

#define NAME_SHOWN SCHEMA_STEP_NAME_BYTES_MAX

size_t step_graph_find(const struct step_graph *g, struct slice name) {
    size_t i = 0;

    while (i < g->count && !slice_equal(g->names[i], name))
        i++;
    return i;
}

bool step_graph_add(struct step_graph *g, struct slice name) {
    if (g->count == STEP_GRAPH_MAX || step_graph_find(g, name) < g->count)
        return false;
    g->names[g->count++] = name;
    return true;
}

bool step_graph_link(struct step_graph *g, size_t i, struct slice name) {
    size_t k = step_graph_find(g, name);

    if (k < g->count)
        g->after[i][k] = true;
    return k < g->count;
}

/* Returns the first upstream step of @i that is not @placed, or g->count if there is none. */
static size_t first_unplaced(const struct step_graph *g, size_t i, const bool *placed) {
    size_t k = 0;

    while (k < g->count && (!g->after[i][k] || placed[k]))
        k++;
    return k;
}

size_t step_graph_sort(const struct step_graph *g, uint8_t ret[STEP_GRAPH_MAX]) {
    bool placed[STEP_GRAPH_MAX] = {0};
    size_t count = 0, i = 0;

    while (i < g->count) {
        if (placed[i] || first_unplaced(g, i, placed) < g->count) {
            i++;
            continue;
        }
        placed[i] = true;
        ret[count++] = (uint8_t) i;
        i = 0;
    }
    return count;
}

bool step_graph_is_mixed(const struct step_graph *g, size_t i, int32_t when) {
    size_t approvals = 0, all = 0;

    for (size_t k = 0; k < g->count; k++) {
        all += g->after[i][k];
        approvals += g->after[i][k] && g->is_approval[k];
    }
    return when != (int32_t) CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ALL_SUCCESS &&
           approvals > 0 && approvals < all;
}

/* Describes a cycle among the steps that are missing from @order. Returns one of its steps. */
static size_t describe_cycle(const struct step_graph *g, const uint8_t *order, size_t count,
                             struct errtext *reterr) {
    bool placed[STEP_GRAPH_MAX] = {0}, seen[STEP_GRAPH_MAX] = {0};
    char path[160];
    size_t start = 0, i, len = 0;

    for (i = 0; i < count; i++)
        placed[order[i]] = true;
    while (placed[start])
        start++;
    for (; !seen[start]; start = first_unplaced(g, start, placed))
        seen[start] = true;
    i = start;
    do {
        len += (size_t) snprintf(path + len, sizeof(path) - len, "%.*s after ",
                                 (int) MIN(g->names[i].len, (size_t) NAME_SHOWN),
                                 (const char *) g->names[i].data);
        i = first_unplaced(g, i, placed);
    } while (i != start && len + NAME_SHOWN + sizeof(" after ") < sizeof(path));
    return errtext_fail(
        reterr, start, "after: the steps form a cycle (%s%s%.*s); remove one of its dependencies",
        path, i == start ? "" : "... after ", (int) MIN(g->names[start].len, (size_t) NAME_SHOWN),
        (const char *) g->names[start].data);
}

int step_graph_read(Chronos__V1__Step *const *steps, size_t count, struct step_graph *g,
                    size_t *ret_step, struct errtext *reterr) {
    for (size_t i = 0; i < count; i++) {
        *ret_step = i;
        if (step_graph_add(g, slice_of_text(steps[i]->name)))
            continue;
        if (i == STEP_GRAPH_MAX)
            errtext_set(reterr, "name: a workflow can have at most %d steps; split it",
                        (int) STEP_GRAPH_MAX);
        else
            errtext_set(reterr, "name: another step is already named %.*s; choose another name",
                        (int) NAME_SHOWN, steps[i]->name);
        return 1;
    }
    for (size_t i = 0; i < count; i++) {
        *ret_step = i;
        g->is_approval[i] =
            steps[i]->job && steps[i]->job->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_APPROVAL;
        for (size_t k = 0; k < steps[i]->n_after; k++) {
            if (step_graph_link(g, i, slice_of_text(steps[i]->after[k])))
                continue;
            return errtext_fail(reterr, 1,
                                "after: the workflow has no step named %.*s; correct the name",
                                (int) NAME_SHOWN, steps[i]->after[k]);
        }
        if (steps[i]->for_each[0] && !step_graph_link(g, i, slice_of_text(steps[i]->for_each)))
            return errtext_fail(reterr, 1,
                                "for_each: the workflow has no step named %.*s; correct the name",
                                (int) NAME_SHOWN, steps[i]->for_each);
    }
    return 0;
}

int step_graph_check(Chronos__V1__Step *const *steps, size_t count, size_t *ret_step,
                     struct errtext *reterr) {
    struct step_graph g = {0};
    uint8_t order[STEP_GRAPH_MAX];
    size_t sorted;

    if (step_graph_read(steps, count, &g, ret_step, reterr) != 0)
        return 1;
    sorted = step_graph_sort(&g, order);
    if (sorted == count)
        return 0;
    *ret_step = describe_cycle(&g, order, sorted, reterr);
    return 1;
}
