#include "platform/os/resolver.h"

#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define REPEAT_MS 2000
#define CALLS_MAX 20

struct resolver {
    uv_async_t wake;
    uv_timer_t timer;
    resolver_fn done;
    void *arg;
    unsigned calls;
    pthread_mutex_t lock; /* protects the next four fields */
    unsigned refs;        /* the two handles and each running call */
    bool is_settled;      /* there is a result, or none is wanted */
    int status;
    struct addrinfo *found; /* owned */
    char port[8], host[];
};

static void unref(struct resolver *r) {
    bool is_last;

    (void) pthread_mutex_lock(&r->lock);
    is_last = --r->refs == 0;
    (void) pthread_mutex_unlock(&r->lock);
    if (!is_last)
        return;
    if (r->found)
        freeaddrinfo(r->found);
    (void) pthread_mutex_destroy(&r->lock);
    free(r);
}

static void *call_main(void *arg) {
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct resolver *r = arg;
    struct addrinfo *found = NULL;
    const int status = getaddrinfo(r->host, r->port, &hints, &found);

    (void) pthread_mutex_lock(&r->lock);
    if (!r->is_settled) {
        r->is_settled = true;
        r->status = status;
        r->found = TAKE_PTR(found);
        (void) uv_async_send(&r->wake);
    }
    (void) pthread_mutex_unlock(&r->lock);
    if (found)
        freeaddrinfo(found);
    unref(r);
    return NULL;
}

static int start_call(struct resolver *r) {
    sigset_t all, old;
    pthread_t thread;
    int error;

    (void) sigfillset(&all);
    (void) pthread_sigmask(SIG_SETMASK, &all, &old); /* only the loop handles signals */
    (void) pthread_mutex_lock(&r->lock);
    error = pthread_create(&thread, NULL, call_main, r);
    r->refs += error == 0;
    (void) pthread_mutex_unlock(&r->lock);
    (void) pthread_sigmask(SIG_SETMASK, &old, NULL);
    if (error == 0)
        (void) pthread_detach(thread);
    return -error;
}

static void on_timer(uv_timer_t *timer) {
    struct resolver *r = timer->data;

    if (r->calls < CALLS_MAX)
        r->calls += start_call(r) == 0;
}

static void on_closed(uv_handle_t *handle) {
    unref(handle->data);
}

void resolver_cancel(struct resolver *r) {
    (void) pthread_mutex_lock(&r->lock);
    r->is_settled = true;
    (void) pthread_mutex_unlock(&r->lock);
    uv_close((uv_handle_t *) &r->wake, on_closed);
    uv_close((uv_handle_t *) &r->timer, on_closed);
}

static void on_result(uv_async_t *wake) {
    struct resolver *r = wake->data;

    resolver_cancel(r); /* No call writes to r after this, and the handles keep it alive. */
    r->done(r->arg, TAKE_PTR(r->found), r->status != 0 ? gai_strerror(r->status) : NULL);
}

int resolver_start(uv_loop_t *loop, const char *host, uint16_t port, resolver_fn done, void *arg,
                   struct resolver **ret) {
    const size_t host_bytes = strlen(host) + 1;
    struct resolver *r = calloc(1, sizeof(*r) + host_bytes);
    int rc = r ? uv_async_init(loop, &r->wake, on_result) : -ENOMEM;

    if (rc < 0) {
        free(r);
        return rc;
    }
    (void) uv_timer_init(loop, &r->timer);
    (void) pthread_mutex_init(&r->lock, NULL);
    r->wake.data = r->timer.data = r;
    r->done = done;
    r->arg = arg;
    r->refs = 2;
    memcpy(r->host, host, host_bytes);
    (void) snprintf(r->port, sizeof(r->port), "%u", port);
    rc = start_call(r);
    if (rc < 0) {
        resolver_cancel(r);
        return rc;
    }
    uv_update_time(loop);
    (void) uv_timer_start(&r->timer, on_timer, REPEAT_MS, REPEAT_MS);
    *ret = r;
    return 0;
}
