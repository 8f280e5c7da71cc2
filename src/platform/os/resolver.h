/* Resolves host names without blocking the event loop.
 *
 * getaddrinfo() cannot be interrupted, and takes up to 40 seconds if a DNS server does not respond.
 * In libuv's thread pool, such a call would delay other lookups, the closing of the loop and the
 * exit of the process. Here, each call has a detached thread, and nothing waits for it.
 *
 * A cache holds the last addresses of each name, which are used if DNS fails or is slow. Only a
 * successful lookup replaces them, because getaddrinfo() can report an outage as an unknown name.
 * Thread: the event loop. */
#pragma once

#include "base/address.h"
#include "base/defs.h"

#include <netinet/in.h>
#include <uv.h>

#define RESOLVER_WAIT_MS 1000 /* after this time, remembered addresses are used */
#define RESOLVER_ADDRESSES_MAX 32
#define RESOLVER_TIMED_OUT "the DNS server does not respond"
/* If a lookup of the first variable's address fails, the numeric address in the second is used. */
#define RESOLVER_LOCAL_NAME "CHRONOS_LOCAL_NAME"
#define RESOLVER_LOCAL_LISTEN "CHRONOS_LOCAL_LISTEN"

struct resolver;
struct resolver_cache;

union resolver_address {
    struct sockaddr any;
    struct sockaddr_in in4; /* its port is also that of in6 */
    struct sockaddr_in6 in6;
};

struct resolver_result {
    const char *error; /* static; if it is set, any addresses are remembered ones */
    unsigned count;
    union resolver_address addresses[RESOLVER_ADDRESSES_MAX];
};

/* Receives the result, which is valid during the call. The resolver no longer exists. */
typedef void (*resolver_fn)(void *arg, const struct resolver_result *found);

/* Returns true and fills *ret if the host of @a is an IP address, which needs no lookup. */
bool resolver_parse_numeric(const struct address *a, union resolver_address *ret) _must_check_;
/* Starts to resolve @name. While there is no result, another call starts every two seconds, in case
 * a query was lost. The first result counts. Creates *io_cache if it is NULL. Returns 0 or -errno.
 */
int resolver_start(uv_loop_t *loop, struct resolver_cache **io_cache, const struct address *name,
                   resolver_fn done, void *arg, struct resolver **ret) _must_check_;
void resolver_cache_unref(struct resolver_cache *c);
/* Abandons the lookup, whose callback has not been called and now never will be. */
void resolver_cancel(struct resolver *r);
