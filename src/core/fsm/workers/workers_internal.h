/* Declarations that are private to workers/. See fsm_state.h. Thread: the loop. */
#pragma once

#include "core/fsm/workers/workers_shared.h"

/* ---- workers.c -------------------- */

/* A worker without record, sorted in. NULL: -ENOMEM. */
struct fsm_worker *workers_new(struct fsm *f, struct slice id) _must_check_;
void workers_remove(struct fsm *f, struct fsm_worker *w);
void workers_free_all(struct fsm *f);
/* Write its record; version and labels are copied from @source, a registration or an old record. */
int workers_put(struct fsm *f, struct apply *a, const struct fsm_worker *w,
                struct slice source) _must_check_;
int workers_open_record(struct fsm *f, struct slice id, struct overlay_entry **ret) _must_check_;

bool workers_is_apart(struct slice id); /* by its name */
/* A lost worker without jobs for those of @w that live on somewhere, while another process gets its
 * id. */
int workers_set_apart(struct fsm *f, struct apply *a, const struct fsm_worker *w,
                      struct fsm_worker **ret) _must_check_;
/* Those that are apart and have nothing left go. */
int workers_sweep(struct fsm *f) _must_check_;

/* Keep what it can do, as a registration or a record tells. 0 or -ENOMEM. */
int workers_set_abilities(struct fsm_worker *w, struct slice abilities) _must_check_;

/* Keep the labels of a registration or a record, both of which have them as field 6. */
int workers_set_labels(struct fsm_worker *w, struct slice source) _must_check_;
