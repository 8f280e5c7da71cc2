/* Benchmarks recovery after all nodes were down for weeks while schedules were due: the time to
 * elect a leader, the time until ticks are on time again, and the longest event-loop stall. */
#pragma once

#include "cli/bench/target.h"

/* Sets the environment so that nodes started afterwards run weeks in the past, using libfaketime.
 * Call it before starting the cluster for outage_run(). Returns false, and changes nothing, if the
 * library is not installed. */
bool outage_begin(void) _must_check_;
/* Restores the real clock for processes started afterwards. */
void outage_end(void);

/* Creates @count schedules that fire every second, stops all nodes and restarts them with the real
 * clock. Requires the benchmark's own cluster. Returns BENCH_*. */
int outage_run(struct target *t, uint64_t count, struct bench_result *ret) _must_check_;
