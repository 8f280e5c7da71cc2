/* What the files of controllers/ about schedules share. */
#pragma once

#include "base/histogram.h"
#include "core/controllers/ticks.h"
#include "core/scheduler/ticker.h"

#define TICKS_PLANS_MAX 16 /* in flight */
#define TICKS_LOADED UINT64_MAX

struct ticks {
    struct zones *zones;
    struct ticker *ticker;
    struct arena arena; /* of one definition, or of one plan */
    /* Schedules from this number on are still to be read from the state; TICKS_LOADED = none. */
    uint64_t load_from;
    struct mono zones_at; /* when the zones' files are looked at again */
    /* Both times as they were read together last. */
    struct mono mono;
    struct wall wall;           /* cluster time */
    struct histogram *lateness; /* TICKER_CAUSES of them, in ms; of what this node decided */
    size_t plans_in_flight;
    size_t alarms_in_flight;
};

struct ticks *ticks_of(const struct replica *r);
/* All schedules are to be read from the state, anew: in slices, turn by turn. */
void ticks_load(struct replica *r);
