/* What time does to a cluster: an outage of all of it from a second to a year, and wall clocks that
 * are seconds to years off for a moment.
 *
 * Nobody lives through the long part of an outage, so it costs no events: the world's wall clock
 * begins later afterwards. Thread: one. */
#include "sim/sim_internal.h"

#define S_MS 1000LL
#define DAY_MS (24 * 3600 * S_MS)
#define YEAR_MS (365 * DAY_MS)
#define DOUBLINGS 24   /* of a second, until half a year */
#define KEPT_MS DAY_MS /* what an idempotency key lives */
#define UNSURE_MS (3600 * S_MS)

/* From a second up to a year, and each magnitude as often as another. */
static int64_t draw_ms(struct world *w) {
    int64_t ms = S_MS << rng_below(&w->rng, DOUBLINGS + 1);

    return MIN(ms + (int64_t) rng_below(&w->rng, (uint64_t) ms), YEAR_MS);
}

/* ---- outages --------------------------------------------------------------------------------- */

int64_t faults_draw_outage_ms(struct world *w) {
    int64_t ms = draw_ms(w);

    /* Whether a key lives on must be certain. */
    return ms > KEPT_MS - UNSURE_MS && ms < KEPT_MS + UNSURE_MS ? KEPT_MS + UNSURE_MS : ms;
}

/* The power goes in the whole building, or only all nodes end. */
void faults_outage_begins(struct world *w) {
    bool power = rng_chance(&w->rng, 700), workers = rng_chance(&w->rng, 500);

    for (unsigned i = 0; i < w->nodes_count; i++)
        if (w->nodes[i].up)
            sim_node_crash(&w->nodes[i], power);
    for (unsigned i = 0; i < w->workers_count && workers; i++)
        sim_worker_kill(&w->workers[i]);
    sim_count(w, SIM_STAT_OUTAGES);
}

void faults_outage_lasts(struct world *w, int64_t ms) {
    w->wall_base_ms += ms;
    if (ms < KEPT_MS)
        return;
    sim_count(w, SIM_STAT_OUTAGES_LONG);
    for (unsigned i = 0; i < w->ops_count; i++)
        w->ops[i].aged = w->ops[i].keyed;
}

/* ---- clocks that are far off ----------------------------------------------------------------- */

int64_t faults_draw_leap_ms(struct world *w) {
    int64_t ms = draw_ms(w) * (rng_chance(&w->rng, 50) ? 20 : 1);

    return rng_chance(&w->rng, 800) ? ms : -MIN(ms, 10 * YEAR_MS);
}
