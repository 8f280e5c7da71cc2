/* Detects that the host is shutting down. Thread: any. It may block for up to a second. */
#pragma once

#include "base/defs.h"

enum host_state {
    HOST_RUNNING,
    HOST_STOPPING,
    HOST_UNKNOWN, /* systemd did not respond */
};

/* Returns the state that the init system reports. Returns HOST_STOPPING if process 1 runs this
 * program, because that indicates a container, which stops when process 1 exits. */
enum host_state host_state_read(void);
