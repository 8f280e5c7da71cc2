#include "worker/keeper/phase.h"

#define P(phase) ((int8_t) KEEPER_PHASE_##phase)
#define NO ((int8_t) -1)
/* Columns: SPAWNED, SPAWN_FAILED, STOP, KILL, GRACE_OVER, MAIN_EXITED, NOTHING_LEFT. */
static const int8_t table[KEEPER_PHASES][KEEPER_EVENTS] = {
    [KEEPER_PHASE_STARTING] = {P(RUNNING), P(ENDED), NO, NO, NO, NO, NO},
    [KEEPER_PHASE_RUNNING] = {NO, NO, P(TERMINATING), P(KILLING), NO, P(KILLING), NO},
    [KEEPER_PHASE_TERMINATING] = {NO, NO, P(TERMINATING), P(KILLING), P(KILLING), P(TERMINATING),
                                  P(ENDED)},
    [KEEPER_PHASE_KILLING] = {NO, NO, P(KILLING), P(KILLING), NO, P(KILLING), P(ENDED)},
    [KEEPER_PHASE_ENDED] = {NO, NO, P(ENDED), P(ENDED), NO, NO, NO},
};

int keeper_phase_next(enum keeper_phase phase, enum keeper_event event) {
    ASSERT((size_t) phase < KEEPER_PHASES);
    ASSERT((size_t) event < KEEPER_EVENTS);
    return table[phase][event];
}
