/* Lists the upstream jobs of a job that failed, were cancelled, or whose results did not fit into
 * its inputs. Like the inputs (inputs.h), the list is derived from the records, and is the same
 * whenever an attempt is sent. Thread: the loop. */
#pragma once

#include "core/fsm/fsm.h"
#include "core/fsm/record.h"

/* The upstream jobs whose results did not fit into a job's inputs. */
struct omitted_inputs {
    uint64_t seqs[FSM_AFTER_MAX];
    uint32_t count;
};

/* Builds Assignment.upstream_failures for the current attempt of the running job @rec in @arena.
 * If @masks is true, passwords are masked. Returns 0 or a negative error. */
int upstream_failures_build(struct fsm *f, const struct record_job *rec,
                            const struct omitted_inputs *omitted, bool masks, struct arena *arena,
                            char **ret) _must_check_;
