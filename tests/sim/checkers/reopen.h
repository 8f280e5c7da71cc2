/* Checks that a state machine that is reopened from its store equals the live one.
 *
 * Most of the state machine's memory is derived from its records. If fsm_open() derives it
 * differently than apply does, a restarted node decides differently from the others. reopen.c opens
 * a second state machine on a copy of the store, and reopen_shapes.c says how each field of the two
 * is compared. The simulator and the unit fixture both use this check. Thread: one. */
#pragma once

#include "core/fsm/fsm.h"

enum { REOPEN_DIFFERENT = 1 };

/* Compares @live with a state machine that is opened on a copy of its store, as a write-back would
 * leave it. Neither @live nor its store changes. Returns 0, REOPEN_DIFFERENT with the path of the
 * first differing field or the reason why the copy cannot be opened, or a negative error if the
 * store cannot be read or memory is exhausted. */
int reopen_check(struct fsm *live, struct errtext *ret_why) _must_check_;

/* Compares two open state machines that have applied the same entries. Returns true if they are
 * equal. */
bool reopen_equal(struct fsm *live, struct fsm *rebuilt, struct errtext *ret_why);
