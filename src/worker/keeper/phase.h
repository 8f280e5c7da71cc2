/* The life of an attempt's processes, as its keeper sees it.
 *
 *                 spawned            stop               grace over
 *     STARTING ------------> RUNNING ------> TERMINATING ------------> KILLING
 *        |                     |   SIGTERM to   |      SIGKILL to the   ^  |
 *        |                     |   all of them  |      all of them      |  |
 *        | could not start     | main exited: leftovers get SIGKILL     |  |
 *        |                     +----------------+-----------------------+  |
 *        |                     kill (from either)                          |
 *        v                                      | nothing left             |
 *      ENDED <----------------------------------+--------------------------+
 *
 * TERMINATING lasts until nothing is left or the grace is over: children may still be putting
 * things away when the main process has gone. A process may exist only in RUNNING, TERMINATING and
 * KILLING. Pure. */
#pragma once

#include "base/defs.h"

enum keeper_phase {
    KEEPER_PHASE_STARTING,
    KEEPER_PHASE_RUNNING,
    KEEPER_PHASE_TERMINATING,
    KEEPER_PHASE_KILLING,
    KEEPER_PHASE_ENDED,
};
#define KEEPER_PHASES 5

enum keeper_event {
    KEEPER_EVENT_SPAWNED,
    KEEPER_EVENT_SPAWN_FAILED,
    KEEPER_EVENT_STOP,
    KEEPER_EVENT_KILL,
    KEEPER_EVENT_GRACE_OVER,
    KEEPER_EVENT_MAIN_EXITED,
    KEEPER_EVENT_NOTHING_LEFT,
};
#define KEEPER_EVENTS 7

/* The table. The next phase, or -1 when the event cannot happen in that phase. */
int keeper_phase_next(enum keeper_phase phase, enum keeper_event event);
