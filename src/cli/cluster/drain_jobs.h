/* The jobs that a drain meets: which may outlast it, and what became of each. For `chronos cluster
 * drain --wait`. Thread: the caller's. */
#pragma once

#include "cli/common.h"

#include "chronos/v1/cluster_service.pb-c.h"

struct drain_job;

struct drain_jobs {
    struct client *client; /* borrowed */
    struct drain_job *first;
    size_t count;
    int64_t until_ms; /* then the attempts are ended */
};

void drain_jobs_done(struct drain_jobs *d);

/* Take in what runs at the workers that @req means. Returns 0 or the exit code after printing why.
 */
int drain_jobs_look(struct drain_jobs *d, const Chronos__V1__SetDrainRequest *req) _must_check_;
/* Name on standard error those that still run and that no time limit ends before the drain does. */
void drain_jobs_warn(struct drain_jobs *d, bool last);
/* Look what became of each. *ret_alone: all ended by themselves. */
int drain_jobs_settle(struct drain_jobs *d, bool *ret_alone) _must_check_;
/* One line for each that did not end by itself, and the number of those that did. */
void drain_jobs_print(const struct drain_jobs *d);
/* NULL when memory is out. */
json_t *drain_jobs_json(const struct drain_jobs *d);
