/* The real clocks. Thread: any. */
#pragma once

#include "base/env.h"

/* mono: CLOCK_MONOTONIC; wall: CLOCK_REALTIME in UTC milliseconds. Needs no release. */
struct env_clock clock_env(void);

struct mono clock_mono(void);
struct wall clock_wall(void);
/* CLOCK_BOOTTIME, for the leases of workers: a suspended machine's leases run on, and a stopped
 * process finds out at its first look. */
struct mono clock_boot(void);
