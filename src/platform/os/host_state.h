/* Detects that the host is shutting down. Thread: any. It may block for up to a second. */
#pragma once

#include "base/defs.h"

enum host_state {
    HOST_RUNNING,
    HOST_STOPPING,
    HOST_CONTAINER, /* process 1 runs this program, so its container stops when it exits */
    HOST_UNKNOWN,   /* systemd did not respond */
};

/* Returns the state that the init system reports, or HOST_CONTAINER. */
enum host_state host_state_read(void);
