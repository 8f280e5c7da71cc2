#include "platform/os/resolver.h"

#include <errno.h>
#include <netdb.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#define REPEAT_MS 2000
#define CALLS_MAX 20
#define NAMES_MAX 64

struct resolver {
    uv_async_t wake;
    uv_timer_t timer;
    resolver_fn done;
    void *arg;
    unsigned calls;
    pthread_mutex_t lock; /* protects the next three fields */
    unsigned refs;        /* the two handles and each running call */
    bool is_settled;      /* there is a result, or none is wanted */
    struct resolver_result found;
    struct resolver_cache *cache;
    struct address name, local; /* `local` is set if this is the name of the local node */
};

struct resolver_cache {
    atomic_uint refs;     /* the owner and each resolver */
    pthread_mutex_t lock; /* protects the remaining fields */
    size_t next;          /* if the table is full, a new name replaces the oldest */
    struct address names[NAMES_MAX];
    struct resolver_result results[NAMES_MAX];
};

void resolver_cache_unref(struct resolver_cache *c) {
    if (c && atomic_fetch_sub(&c->refs, 1) == 1)
        free(c);
}

bool resolver_parse_numeric(const struct address *a, union resolver_address *ret) {
    return uv_ip4_addr(a->host, a->port, &ret->in4) == 0 ||
           uv_ip6_addr(a->host, a->port, &ret->in6) == 0;
}

/* Caches @io if it has addresses. Otherwise, adds the cached addresses to it. */
static void remember_or_recall(const struct resolver *r, struct resolver_result *io) {
    struct resolver_cache *c = r->cache;
    const char *error = io->error;
    size_t i = 0;

    (void) pthread_mutex_lock(&c->lock);
    while (i < NAMES_MAX && !address_equal(&c->names[i], &r->name))
        i++;
    if (i == NAMES_MAX && io->count > 0) {
        i = c->next++ % NAMES_MAX;
        c->names[i] = r->name;
    }
    if (i < NAMES_MAX && io->count > 0)
        c->results[i] = *io;
    else if (i < NAMES_MAX)
        *io = c->results[i];
    (void) pthread_mutex_unlock(&c->lock);
    if (io->count == 0 && resolver_parse_numeric(&r->local, &io->addresses[0]))
        io->count = 1;
    io->error = error;
}

/* Delivers @found, unless @r already has a result or was cancelled. */
static void settle(struct resolver *r, const struct resolver_result *found) {
    (void) pthread_mutex_lock(&r->lock);
    if (!r->is_settled) {
        r->is_settled = true;
        r->found = *found;
        (void) uv_async_send(&r->wake);
    }
    (void) pthread_mutex_unlock(&r->lock);
}

static void unref(struct resolver *r) {
    bool is_last;

    (void) pthread_mutex_lock(&r->lock);
    is_last = --r->refs == 0;
    (void) pthread_mutex_unlock(&r->lock);
    if (!is_last)
        return;
    resolver_cache_unref(r->cache);
    (void) pthread_mutex_destroy(&r->lock);
    free(r);
}

static void *call_main(void *arg) {
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct resolver *r = arg;
    struct addrinfo *list = NULL;
    const int status = getaddrinfo(r->name.host, NULL, &hints, &list);
    struct resolver_result found = {.error = status != 0 ? gai_strerror(status) : NULL};

    for (struct addrinfo *a = list; a && found.count < RESOLVER_ADDRESSES_MAX; a = a->ai_next) {
        union resolver_address *to = &found.addresses[found.count++];

        memcpy(to, a->ai_addr, MIN((size_t) a->ai_addrlen, sizeof(*to)));
        to->in4.sin_port = htons(r->name.port);
    }
    if (list)
        freeaddrinfo(list);
    /* A late result is remembered too, so that a slow DNS server can still change an address. */
    remember_or_recall(r, &found);
    settle(r, &found);
    unref(r);
    return NULL;
}

static int start_call(struct resolver *r) {
    pthread_t thread;
    int error;

    (void) pthread_mutex_lock(&r->lock);
    error = pthread_create(&thread, NULL, call_main, r);
    r->refs += error == 0;
    (void) pthread_mutex_unlock(&r->lock);
    if (error == 0)
        (void) pthread_detach(thread);
    return -error;
}

static void on_timer(uv_timer_t *timer) {
    struct resolver *r = timer->data;
    struct resolver_result found = {.error = RESOLVER_TIMED_OUT};

    remember_or_recall(r, &found);
    if (found.count > 0)
        settle(r, &found);
    else if (r->calls < CALLS_MAX)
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
    r->done(r->arg, &r->found);
}

int resolver_start(uv_loop_t *loop, struct resolver_cache **io_cache, const struct address *name,
                   resolver_fn done, void *arg, struct resolver **ret) {
    const char *local = getenv(RESOLVER_LOCAL_NAME), *ip = getenv(RESOLVER_LOCAL_LISTEN);
    struct resolver *r = calloc(1, sizeof(*r));
    int rc;

    if (!*io_cache && (*io_cache = calloc(1, sizeof(**io_cache))) != NULL) {
        (void) pthread_mutex_init(&(*io_cache)->lock, NULL);
        atomic_init(&(*io_cache)->refs, 1);
    }
    rc = r && *io_cache ? uv_async_init(loop, &r->wake, on_result) : -ENOMEM;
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
    r->name = *name;
    r->cache = *io_cache;
    (void) atomic_fetch_add(&r->cache->refs, 1);
    if (!local || !ip || address_parse(local, &r->local, NULL) < 0 ||
        !address_equal(&r->local, name) || address_parse(ip, &r->local, NULL) < 0)
        r->local.host[0] = '\0';
    rc = start_call(r);
    if (rc < 0) {
        resolver_cancel(r);
        return rc;
    }
    uv_update_time(loop);
    (void) uv_timer_start(&r->timer, on_timer, RESOLVER_WAIT_MS, REPEAT_MS);
    *ret = r;
    return 0;
}
