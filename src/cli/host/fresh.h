/* What a machine adds to a new cluster made from an older state: fresh ids, and the time from which
 * its numbers follow.
 * Thread: the caller's. */
#pragma once

#include "core/node/new_cluster.h"

/* Fill ids and time. 0 or -errno. */
int fresh_cluster(struct new_cluster *n) _must_check_;
/* Refuse a clock that would have numbers given twice, before anything is written. @what names whose
 * past @known is: "the backup". 0, or ERR_CONFIG with both times and what to do. */
int fresh_clock_check(const struct new_cluster *n, const struct numbers_known *known,
                      const char *what, struct errtext *reterr) _must_check_;
