/* The functions of access/ that other subjects of the state machine may call. Thread: the loop. */
#pragma once

#include "core/fsm/fsm_state.h"

/* ---- audit.c -------------------- */

/* Writes the audit record of a Raft configuration that starts a membership change. */
int audit_config(struct fsm *f, const struct apply *a) _must_check_;
