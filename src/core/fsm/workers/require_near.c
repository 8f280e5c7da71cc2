/* Explains briefly why no worker has the labels that a job requires. The message considers the
 * workers that fail exactly one term of the selector, and names the term that most of them fail. */
#include "core/fsm/fsm_state.h"
#include "lib/job/require.h"

#include <stdio.h>

#define TERMS_MAX 32

struct near {
    struct require_term terms[TERMS_MAX];
    size_t only[TERMS_MAX]; /* for each term, the number of workers that fail only that term */
    size_t terms_count, workers;
};

/* Adds the worker @w to the counts in @n. Returns false if it satisfies all terms. */
static bool add(struct near *n, const struct fsm_worker *w) {
    struct require_labels labels = {.worker = w->id, .labels = w->labels};
    size_t missing = 0, last = 0;

    for (size_t i = 0; i < n->terms_count; i++) {
        if (require_holds(&n->terms[i], &labels))
            continue;
        missing++;
        last = i;
    }
    n->workers++;
    n->only[last] += missing == 1;
    return missing > 0;
}

bool fsm_nobody_fits(const struct fsm *f, const struct fsm_job *j, char *out, size_t out_bytes) {
    char text[FSM_REQUIRE_BYTES_MAX];
    struct require_reader r = {.s = fsm_requires(j, text)};
    struct near n = {0};
    size_t most = 0, others = 0;

    while (r.s && n.terms_count < TERMS_MAX && require_next(&r, &n.terms[n.terms_count], NULL) == 0)
        n.terms_count++;
    for (const struct fsm_worker *w = f->workers_first; w; w = w->next)
        if (!fsm_admits(w, j))
            others += fsm_worker_is_connected(f, w);
        else if (fsm_worker_is_connected(f, w) && (fsm_fits(w, j) || !add(&n, w)))
            return false;
    if (!r.s && others == 0 && fsm_job_eligibility(j).len == 0 &&
        j->lane->queue->limits.scale_up_within_ms == 0)
        return false; /* any worker would do, and the queue does not expect one to be started */
    for (size_t i = 1; i < n.terms_count; i++)
        most = n.only[i] > n.only[most] ? i : most;
    if (n.workers == 0 && others > 0)
        (void) snprintf(out, out_bytes, "no connected worker takes such jobs");
    else if (n.workers == 0)
        (void) snprintf(out, out_bytes, "no worker is connected");
    else if (n.workers == 1 && (n.only[most] == 0 || n.terms_count == 1))
        (void) snprintf(out, out_bytes, "the only connected worker does not match");
    else if (n.only[most] == 0 || n.terms_count == 1)
        (void) snprintf(out, out_bytes, "none of the %zu connected workers matches", n.workers);
    else
        (void) snprintf(out, out_bytes, "%zu of %zu workers match everything except %.*s",
                        n.only[most], n.workers, (int) MIN(n.terms[most].text.len, (size_t) 200),
                        (const char *) n.terms[most].text.data);
    return true;
}
