/* All nodes were off for weeks while schedules were due: how soon there is a leader, how soon all
 * of it is decided, and for how long that keeps a node from everything else. */
#pragma once

#include "cli/bench/target.h"

/* What the nodes are started with before outage_run(): a clock that stands weeks ago, by
 * libfaketime. False: it is not installed, and nothing was changed. */
bool outage_begin(void) _must_check_;
/* What is started from now on has the right clock. */
void outage_end(void);

/* Create @count schedules of every second, stop all nodes, start them with the right clock. Own
 * cluster only. BENCH_*. */
int outage_run(struct target *t, uint64_t count, struct bench_result *ret) _must_check_;
