/* Finds the name of the time zone that the C library uses. Thread: the only one, because it changes
 * TZ temporarily. */
#pragma once

#include "base/arena.h"

#define HOST_ZONE_FILE "/etc/localtime"

/* Returns the zone of a process whose variable TZ is @tz, which is NULL for the host's zone. Sets
 * *ret_is_exact to false if no zone has the same offsets for the next two years. The result is then
 * the zone that has them for the longest time. */
const char *host_zone_find(const char *tz, struct arena *arena, bool *ret_is_exact);
/* Returns the zone that has the offsets of @tz, a value of TZ from any user, or NULL if there is
 * none. A value that names no zone needs a slow search, of which *io_searches are still allowed. */
const char *host_zone_resolve(const char *tz, unsigned *io_searches, struct arena *arena);
