/* Resolves host names without blocking the event loop.
 *
 * getaddrinfo() cannot be interrupted, and takes up to 40 seconds if a DNS server does not respond.
 * In libuv's thread pool, such a call would delay other lookups, the closing of the loop and the
 * exit of the process. Here, each call has a detached thread, and nothing waits for it.
 * Thread: the event loop. */
#pragma once

#include "base/defs.h"

#include <netdb.h>
#include <stdint.h>
#include <uv.h>

struct resolver;

/* Receives either the TCP addresses, which it must free with freeaddrinfo(), or NULL and the reason
 * for the failure. The resolver no longer exists. */
typedef void (*resolver_fn)(void *arg, struct addrinfo *found, const char *why);

/* Starts to resolve @host. While there is no result, another call starts every two seconds, in case
 * a query was lost. The first result counts. Returns 0 or -errno. */
int resolver_start(uv_loop_t *loop, const char *host, uint16_t port, resolver_fn done, void *arg,
                   struct resolver **ret) _must_check_;
/* Abandons the lookup, whose callback has not been called and now never will be. */
void resolver_cancel(struct resolver *r);
