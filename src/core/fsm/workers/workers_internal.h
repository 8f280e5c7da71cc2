/* Declarations that are private to workers/. See fsm_state.h. Thread: the loop. */
#pragma once

#include "core/fsm/workers/workers_shared.h"

/* ---- workers.c -------------------- */

/* Adds a worker to the sorted list without writing a record. Returns NULL if out of memory. */
struct fsm_worker *workers_new(struct fsm *f, struct slice id) _must_check_;
void workers_remove(struct fsm *f, struct fsm_worker *w);
void workers_free_all(struct fsm *f);
/* Writes the record of @w. The version and labels are copied from @source, which is a registration
 * or an old record. */
int workers_put(struct fsm *f, struct apply *a, const struct fsm_worker *w,
                struct slice source) _must_check_;
int workers_open_record(struct fsm *f, struct slice id, struct overlay_entry **ret) _must_check_;

bool workers_is_apart(struct slice id); /* true if @id names a superseded worker */
/* Creates an empty, lost worker entry named "ID~N". It takes over the jobs of @w that may still be
 * running when another process claims the id of @w. */
int workers_set_apart(struct fsm *f, struct apply *a, const struct fsm_worker *w,
                      struct fsm_worker **ret) _must_check_;
/* Removes the disposable workers. */
int workers_sweep(struct fsm *f) _must_check_;

/* Stores the capabilities from a registration or a record. Returns 0 or -ENOMEM. */
int workers_set_abilities(const struct fsm *f, struct fsm_worker *w,
                          struct slice abilities) _must_check_;

/* Stores the task names and queues that @w takes. Returns 0 or -ENOMEM. */
int workers_set_work(struct fsm_worker *w, struct slice tasks, struct slice queues,
                     uint64_t poll_hash) _must_check_;

/* Stores the declarations from a registration or a record. Returns 0 or -ENOMEM. */
int task_options_set(struct fsm_worker *w, struct slice encoded) _must_check_;

/* Stores the labels from a registration or a record. Both have them in field 6. */
int workers_set_labels(struct fsm_worker *w, struct slice source) _must_check_;
