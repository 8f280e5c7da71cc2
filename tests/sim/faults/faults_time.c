/* Time faults: outages of the whole cluster that last from a second to a year, and wall clocks that
 * are briefly wrong by seconds to years.
 *
 * No process runs during the long part of an outage, so it needs no events; the world's wall clock
 * is simply advanced. Single-threaded. */
#include "sim/sim_internal.h"

#define S_MS 1000LL
#define DAY_MS (24 * 3600 * S_MS)
#define YEAR_MS (365 * DAY_MS)
#define DOUBLINGS 24   /* doublings of one second, up to half a year */
#define KEPT_MS DAY_MS /* the lifetime of an idempotency key */
#define UNSURE_MS (3600 * S_MS)

/* Returns a random duration from a second to a year, with each order of magnitude equally
 * likely. */
static int64_t draw_ms(struct world *w) {
    int64_t ms = S_MS << rng_below(&w->rng, DOUBLINGS + 1);

    return MIN(ms + (int64_t) rng_below(&w->rng, (uint64_t) ms), YEAR_MS);
}

/* ---- outages --------------------------------------------------------------------------------- */

int64_t faults_draw_outage_ms(struct world *w) {
    int64_t ms = draw_ms(w);

    /* Avoid durations near the key lifetime, so that it is certain whether a key has expired. */
    return ms > KEPT_MS - UNSURE_MS && ms < KEPT_MS + UNSURE_MS ? KEPT_MS + UNSURE_MS : ms;
}

/* Stops all nodes, by a power loss or by process crashes, and sometimes all workers too. */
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

/* ---- large clock errors ---------------------------------------------------------------------- */

int64_t faults_draw_leap_ms(struct world *w) {
    int64_t ms = draw_ms(w) * (rng_chance(&w->rng, 50) ? 20 : 1);

    return rng_chance(&w->rng, 800) ? ms : -MIN(ms, 10 * YEAR_MS);
}
