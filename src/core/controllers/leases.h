/* Leases of workers, as the leader knows them. Thread: the loop's. */
#pragma once

#include "core/node/replica.h"

/* Leader: a beat of a worker, which has a lease here. */
void leases_beat(struct replica *r, const char *worker_id, uint64_t incarnation, bool draining,
                 const char *trouble);
/* Leader: the worker, whose lease holds, is stopping. */
void leases_drain(struct replica *r, const char *worker_id);
/* Leader: the worker is registered, and its lease is not being ended. */
bool leases_hold(struct replica *r, const char *worker_id, uint64_t incarnation);
bool leases_alive(struct replica *r, const struct fsm_worker *w);
/* It said that it is stopping. */
bool leases_draining(struct replica *r, const struct fsm_worker *w);
/* Why a worker gets no work although it is connected, in its own words; NULL = it gets work, or
 * this node does not lead and cannot know. */
const char *leases_trouble(struct replica *r, const struct fsm_worker *w);
/* "live", "draining", "held_off", "awaited", "unreachable" or "lost", as the cluster's status has
 * it. Who drains by itself, or is held off, is known to the leader only. */
const char *leases_state(struct replica *r, const struct fsm_worker *w);
/* Leader of a restored cluster: jobs up to this number may still run at a worker of the cluster
 * before, which got them after the backup. 0: none does. */
uint64_t leases_jobs_before(const struct replica *r);
/* How long the job still waits for that, at most; 0 = it does not, or this node does not lead. */
int64_t leases_job_held_ms(const struct replica *r, uint64_t job_seq);
