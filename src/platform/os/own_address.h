/* Which addresses are this host's own. Blocking: a name is resolved.
 * Thread: any. */
#pragma once

#include "base/defs.h"

#include <stddef.h>

/* @address  "host:port"; an IPv6 address stands in brackets
 *
 * True when it is loopback or belongs to an interface of this host: what listens there runs here.
 * False when it belongs to another host, and also when a name does not resolve. */
bool own_address(const char *address);

/* The host of this machine by which the one at @address ("host:port") can reach it, as far as
 * routes tell: nothing is sent. False: there is no way there. @ret  46 bytes */
bool own_address_towards(const char *address, char ret[46]);

/* The addresses by which other machines may reach this one, with commas between them: that of the
 * interface with the default route, or else all there are; without loopback and link-local ones.
 * Returns how many there are. */
size_t own_address_list(char *out, size_t bytes);
