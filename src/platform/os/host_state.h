/* Whether this host is being shut down. Thread: any; it may take up to a second. */
#pragma once

#include "base/defs.h"

/* True when systemd says so, and when process 1 is this very program: a container ends with it. On
 * other hosts nobody can tell, and the answer is no. */
bool host_is_stopping(void);
