/* Decides when the leader sends its followers a message that only announces a new commit index.
 *
 * The next append carries the index at no cost. If no follower needs an entry, the leader therefore
 * delays the notice by COMMIT_NOTICE_DELAY_MS. A follower marks its messages while it has no
 * clients, and tells the leader as soon as one arrives. Thread: the loop. */
#pragma once

#include "core/node/replica.h"

#define COMMIT_NOTICE_DELAY_MS 5UL
#define COMMIT_NOTICE_CLIENTS_MS 1000 /* a node counts as having clients this long after a call */

/* Notes the start or the end of a call that may read the state or wait for it to change. */
void replica_call_started(struct replica *r);
void replica_call_ended(struct replica *r);

/* Returns true if this node may still lack a notice that was delayed before its clients arrived. */
bool replica_awaits_notice(const struct replica *r);
/* Calls @done with REPLICA_OK when this node has applied the entries that it has now, or when that
 * notice is overdue. Returns the same as replica_read(). */
int replica_await_notice(struct replica *r, replica_read_fn done, void *arg) _must_check_;
