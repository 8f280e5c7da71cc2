/* Finds the schedules that are worth examining. Implemented in overdue.c. Thread: the loop. */
#pragma once

#include "core/controllers/overdue.h"

/* Fills the empty map @ret with the schedules that are unhealthy or may be overdue, by seq. They
 * are borrowed until the next apply. Returns 0 or -ENOMEM. */
int overdue_set_fill(const struct overdue_rule *x, struct u64map *ret) _must_check_;
