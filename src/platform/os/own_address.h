/* Finds this host's own IP addresses. The functions may block to resolve a name. Thread: any. */
#pragma once

#include "base/defs.h"

#include <stddef.h>

/* Returns true if @address ("host:port") is a loopback address or belongs to a local interface.
 * Returns false for another host, and for a name that does not resolve. */
bool own_address(const char *address);

/* Finds the local IP address that the routing table selects for reaching @address ("host:port").
 * Sends nothing. Returns false if there is no route. */
bool own_address_towards(const char *address, char ret[46]);

/* Lists the addresses at which other machines may reach this one, separated by commas. Prefers the
 * interface with the default route, and omits loopback and link-local addresses. Returns their
 * number. */
size_t own_address_list(char *out, size_t bytes);
