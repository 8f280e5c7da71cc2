/* The two halves of `chronos audit`. Thread: the caller's. */
#pragma once

#include "cli/common.h"

/* Print the calls that the cluster's nodes have refused, as each of them has them in its file;
 * @c is asked who they are. Returns the exit code. */
int audit_show_refused(struct client *c, const struct cli_common *common);

/* One object on a line of its own, for what collects them; @j is released. */
void audit_print_json(json_t *j);
