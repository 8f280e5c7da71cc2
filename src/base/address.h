/* Parses and classifies network addresses of the form HOST:PORT.
 *
 * No name is resolved. Every name other than localhost counts as reachable from other hosts, even
 * if its own host maps it to 127.0.1.1. */
#pragma once

#include "base/err.h"

#define ADDRESS_HOST_BYTES_MAX 256 /* including the NUL */

/* Splits "host:port" or "[v6]:port". @ret_host has room for ADDRESS_HOST_BYTES_MAX bytes and gets
 * the host without brackets. Returns 0, or 1 with the expected form in *reterr. */
int address_split(const char *address, char *ret_host, uint16_t *ret_port,
                  struct errtext *reterr) _must_check_;

/* @address is "host:port" or only a host. An IPv6 address with a port must be in brackets. */
bool address_is_loopback(const char *address);
/* Returns true for 0.0.0.0 and [::]. A server can listen on them, but no client can dial them. */
bool address_is_wildcard(const char *address);
