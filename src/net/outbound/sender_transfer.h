/* Delivers one message with libcurl. Private to net/outbound.
 *
 * Thread: sender_transfer() blocks, and runs on the delivery's own thread. sender_cancel() may be
 * called from any thread. */
#pragma once

#include "net/outbound/sender.h"
#include "net/outbound/sender_guard.h"

#include <pthread.h>

#define SENDER_MESSAGE_BYTES_MAX ((size_t) 256 * 1024)
#define SENDER_SOCKETS_MAX 4 /* libcurl tries one address of each family concurrently */

/* The node's settings. They do not change while a delivery is in progress. */
struct sender_settings {
    struct sender_options o;
    struct sender_guard guard;
    struct sender_guard no_proxy;
    pthread_mutex_t *load_lock; /* serializes libcurl_load() */
};

/* Lets another thread interrupt a delivery. The lock protects the other fields. */
struct sender_interrupt {
    pthread_mutex_t lock;
    bool cancelled;
    int sockets[SENDER_SOCKETS_MAX];
    size_t socket_count;
};

/* Delivers @m, whose strings must not be NULL, and always sets *ret. */
void sender_transfer(const struct sender_settings *settings, const struct env_message *m,
                     struct sender_interrupt *interrupt, struct env_sent *ret);
/* Makes sender_transfer() return at once, or within a second if it is waiting for DNS. Before
 * release 7.87, libcurl waits until the lookup ends. */
void sender_cancel(struct sender_interrupt *interrupt);
