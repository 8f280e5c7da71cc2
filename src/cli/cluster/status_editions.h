/* The lines of `chronos status` about the editions of the hosts. Thread: the caller's. */
#pragma once

#include "base/defs.h"

#include "chronos/v1/cluster_service.pb-c.h"

#define EDITIONS_LEVEL 8 /* the level of the first release that has the setting "edition" */

/* Lists the hosts of each edition if they differ. A common edition is shown with @verbose,
 * and on a terminal if it is not the latest. */
void status_editions_print(const Chronos__V1__GetClusterStatusResponse *s, bool verbose);
/* Returns true if a hold still allows a downgrade to a release that rejects the setting "edition".
 */
bool status_is_held_below_editions(const Chronos__V1__GetClusterStatusResponse *s);
