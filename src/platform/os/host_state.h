/* Detects that the host is shutting down. Thread: any. It may block for up to a second. */
#pragma once

#include "base/defs.h"

/* Returns true if systemd reports a shutdown, or if process 1 is this program, because a container
 * stops with that process. Returns false if a shutdown cannot be detected. */
bool host_is_stopping(void);
