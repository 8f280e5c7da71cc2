/* The comma-separated list of queues to which a command worker is limited. Pure. */
#pragma once

#include "base/err.h"

/* Returns true if @list is empty or valid. Otherwise writes a message about @setting. */
bool queue_list_check(const char *list, const char *setting, struct errtext *reterr) _must_check_;
