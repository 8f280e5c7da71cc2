/* The dependencies between the schedules of a list. Pure. Thread: any. */
#pragma once

#include "cli/specfile/schedule_yaml.h"

/* Computes the depth of each schedule of @l, which is the length of its longest chain of upstream
 * schedules in @l. The list must be sorted by name. Returns 0, or 1 with *reterr if there is a
 * cycle or a chain is too long. */
int schedule_order(const struct schedule_list *l, struct arena *arena, uint32_t **ret_depths,
                   struct errtext *reterr) _must_check_;
/* Returns 0, or 1 with *reterr if the dependencies in @l connect too many schedules. */
int schedule_check_groups(const struct schedule_list *l, struct arena *arena,
                          struct errtext *reterr) _must_check_;
