/* Identifies the steps of workflows that were defined at feature level 6 (ADR-0085).
 *
 * Release 0.6.0 let the dependents of an HTTP step start without a large page, and its stored
 * workflows keep that meaning. No record names the release that wrote it, so the feature level
 * decides. Level 7 is closed and records nothing, so a cluster that has been at level 7 has no such
 * workflows. Thread: the loop. */
#pragma once

#include "core/fsm/fsm.h"

#define LEVEL_6_WORKFLOWS_KEY 'W' /* first byte of the keys */

/* Returns 1 if the job @rec is a step whose definition was stored at level 6 or lower, in a cluster
 * that is at level 6 or has risen directly from it to level 8 or higher. Otherwise returns 0 or a
 * negative error. */
int fsm_step_is_from_level_6(struct fsm *f, const struct record_job *rec) _must_check_;
