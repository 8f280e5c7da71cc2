/* The functions of workers/ that other subjects of the state machine may call. Thread: the loop. */
#pragma once

#include "core/fsm/fsm_state.h"

/* ---- workers.c -------------------- */

struct fsm_worker *workers_find(const struct fsm *f, struct slice id);
uint64_t workers_id_hash(struct slice id);
/* Set what follows from its own draining and its node's. */
void workers_refresh_drain(const struct fsm *f, struct fsm_worker *w);
/* Write the record anew, with the facts it has. */
int workers_put_again(struct fsm *f, struct apply *a, const struct fsm_worker *w) _must_check_;

/* ---- wants.c -------------------- */

/* Read what a job wants from its specification. 0 or -ENOMEM. */
int wants_load(struct fsm_job *j, struct slice spec) _must_check_;

/* ---- patience.c -------------------- */

/* @rec is being assigned to @w by @s: fix what silence is borne for it. */
void patience_fix(const struct fsm *f, const struct apply *a, const struct item_assign *s,
                  const struct fsm_worker *w, struct record_job *rec);
/* Its attempt begins only now. */
void patience_renew(const struct fsm *f, const struct apply *a, struct record_job *rec);
