/* Which network addresses the node may connect to for others: whoever may name a receiver of
 * messages must not reach through the node what only the node can reach.
 *
 * What is not a public address is refused unless the node's own settings allow it. The address that
 * a connection is about to be made to is checked, so it does not matter how a name was written or
 * what it resolves to. Pure. */
#pragma once

#include "base/err.h"

#include <sys/socket.h>

#define SENDER_GUARD_RANGES_MAX 32

struct sender_guard_range {
    uint8_t address[16]; /* IPv4 as ::ffff:a.b.c.d */
    unsigned bits;
};

struct sender_guard {
    struct sender_guard_range allowed[SENDER_GUARD_RANGES_MAX];
    size_t count;
};

/* @list: "10.0.0.0/8,::1,192.168.1.7"; NULL or "" = none. 0; 1 = *reterr says what is wrong. */
int sender_guard_init(struct sender_guard *g, const char *list,
                      struct errtext *reterr) _must_check_;
/* NULL: a connection may be made; else what kind of address it is, for people. */
const char *sender_guard_check(const struct sender_guard *g, const struct sockaddr *to);
