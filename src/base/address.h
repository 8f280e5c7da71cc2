/* Parses and classifies network addresses of the form HOST:PORT.
 *
 * No name is resolved. Every name other than localhost counts as reachable from other hosts, even
 * if its own host maps it to 127.0.1.1. */
#pragma once

#include "base/err.h"

#define ADDRESS_HOST_BYTES_MAX 256 /* including the NUL */

struct address {
    char host[ADDRESS_HOST_BYTES_MAX]; /* without brackets; never empty */
    uint16_t port;
};

/* Splits "host:port" or "[v6]:port". Port 0, which lets a listener pick any port, is accepted.
 * Returns 0, or ERR_CONFIG with the expected form in *reterr. @reterr may be NULL. */
int address_parse(const char *text, struct address *ret, struct errtext *reterr) _must_check_;
/* Checks that @text is an address that a client can dial, so the port must not be 0. Returns 0, or
 * 1 with the expected form in *reterr. @reterr may be NULL. */
int address_check(const char *text, struct errtext *reterr) _must_check_;
bool address_equal(const struct address *a, const struct address *b);

/* Returns true for localhost and loopback addresses. @address is "host:port" or only a host. An
 * IPv6 address with a port must be in brackets. */
bool address_is_loopback(const char *address);
/* Returns true for 0.0.0.0 and [::]. A server can listen on them, but no client can dial them. */
bool address_is_wildcard(const char *address);
