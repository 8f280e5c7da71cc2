/* The lines of `chronos status` about the editions of the hosts. Thread: the caller's. */
#pragma once

#include "base/defs.h"

#include "chronos/v1/cluster_service.pb-c.h"

/* Lists the hosts of each edition if they differ. With @verbose, a common edition is shown too. */
void status_editions_print(const Chronos__V1__GetClusterStatusResponse *s, bool verbose);
/* Returns true if a node holds the feature level, so that a downgrade is still possible. */
bool status_is_held(const Chronos__V1__GetClusterStatusResponse *s);
