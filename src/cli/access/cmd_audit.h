/* Functions shared by the two source files of `chronos audit`. Thread: the caller's. */
#pragma once

#include "cli/call/common.h"

/* Prints the rejected requests that each node has recorded in its own file. @c is used to get the
 * list of nodes. Returns the exit code. */
int audit_show_refused(struct client *c, const struct cli_common *common);
