/* Detects that the host is shutting down. Thread: any. It may block for up to a second. */
#pragma once

#include "base/defs.h"

/* Returns true if systemd reports a shutdown. Also returns true if process 1 runs this program,
 * because that indicates a container, which stops when process 1 exits. Returns false if no
 * shutdown can be detected. */
bool host_is_stopping(void);
