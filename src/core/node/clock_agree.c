/* Finds the time on which a majority of clocks agree. See clock_agree.h. */
#include "core/node/clock_agree.h"

/* Sorts by insertion. This runs several times per event-loop iteration on a few values, for which
 * qsort() is much slower. */
static void sort(int64_t *clocks, size_t count) {
    for (size_t i = 1; i < count; i++) {
        int64_t clock = clocks[i];
        size_t at = i;

        for (; at > 0 && clocks[at - 1] > clock; at--)
            clocks[at] = clocks[at - 1];
        clocks[at] = clock;
    }
}

struct clock_agreement clocks_agree(int64_t *clocks, size_t count, bool has_own, int64_t own_ms,
                                    size_t majority) {
    struct clock_agreement best = {0};
    size_t best_size = 0;

    ASSERT(majority > 0);
    sort(clocks, count);
    for (size_t first = 0; first < count; first++) {
        size_t end = first + 1;
        bool own;

        while (end < count && clocks[end] - clocks[first] <= CLOCKS_APART_MS)
            end++;
        own = has_own && clocks[first] <= own_ms && own_ms <= clocks[end - 1];
        /* If two groups have the same size, prefer the one that contains the local clock. */
        if (end - first < majority || end - first < best_size ||
            (end - first == best_size && (best.own || !own)))
            continue;
        best_size = end - first;
        best = (struct clock_agreement){
            .agreed = true, .own = own, .ms = own ? own_ms : clocks[first + (end - first - 1) / 2]};
    }
    return best;
}

int64_t clocks_middle(int64_t *clocks, size_t count) {
    ASSERT(count > 0);
    sort(clocks, count);
    return count % 2 == 1 ? clocks[count / 2] : clocks[count / 2 - 1] / 2 + clocks[count / 2] / 2;
}

int64_t clocks_choose(const int64_t *clocks, size_t count, int64_t last_ms) {
    int64_t latest = clocks[0], earliest = INT64_MAX;

    ASSERT(count > 0);
    for (size_t i = 0; i < count; i++) {
        latest = MAX(latest, clocks[i]);
        if (clocks[i] >= last_ms)
            earliest = MIN(earliest, clocks[i]);
    }
    return earliest < INT64_MAX ? earliest : latest;
}
