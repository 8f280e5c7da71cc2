/* Identifies the current boot of this host. Thread: any; no state. */
#pragma once

#include "base/err.h"

#include <stdint.h>

struct boot {
    uint64_t id; /* never 0 */
    int64_t uptime_ms;
};

/* Reads the current boot. In a container, that is the start of the container's process 1. Returns 0
 * or -errno. */
int boot_read(struct boot *ret) _must_check_;
