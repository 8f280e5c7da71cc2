/* Runs each delivery on its own thread and passes the result to the event loop.
 *
 * One thread with libcurl's multi interface would not be enough, because libcurl blocks while it
 * waits for a mail server to accept the content of a message. The callers limit the number of
 * threads: there is at most one delivery per notifier, and one for the heartbeat.
 *
 * Thread: the loop, except for thread_main(). */
#include "net/outbound/sender.h"

#include "net/outbound/libcurl.h"
#include "net/outbound/sender_transfer.h"
#include "platform/os/wake.h"

#include "base/arena.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

struct delivery {
    struct delivery *next;
    struct sender *sender;
    struct env_message m; /* its strings are in the arena */
    struct arena arena;
    env_sent_fn done;
    void *arg;
    pthread_t thread;
    struct sender_interrupt interrupt;
    struct env_sent result; /* belongs to the thread until it is joined */
    atomic_bool finished;   /* the thread is about to exit */
};

struct sender {
    struct wake wake;                /* closing it frees this struct */
    struct sender_settings settings; /* its strings are in the arena */
    struct arena arena;
    struct delivery *deliveries; /* each has a thread that has not been joined */
    pthread_mutex_t load_lock;
};

static void delivery_free(struct delivery *d) {
    (void) pthread_mutex_destroy(&d->interrupt.lock);
    arena_done(&d->arena);
    free(d);
}

/* Returns a delivery with a copy of @m, or NULL if out of memory. */
static struct delivery *delivery_new(struct sender *s, const struct env_message *m) {
    struct delivery *d = calloc(1, sizeof(*d));
    struct arena *a;

    if (!d)
        return NULL;
    a = &d->arena;
    arena_init(a, SENDER_MESSAGE_BYTES_MAX);
    (void) pthread_mutex_init(&d->interrupt.lock, NULL);
    d->sender = s;
    d->m = *m;
    d->m.url = m->url ? arena_strdup(a, m->url) : "";
    d->m.to = m->to ? arena_strdup(a, m->to) : "";
    d->m.subject = m->subject ? arena_strdup(a, m->subject) : "";
    d->m.id = m->id ? arena_strdup(a, m->id) : "";
    d->m.secrets = m->secrets ? arena_strdup(a, m->secrets) : "";
    d->m.type = m->type ? arena_strdup(a, m->type) : "";
    d->m.body.data = arena_memdup(a, m->body.len > 0 ? (const void *) m->body.data : "",
                                  MAX(m->body.len, (size_t) 1));
    if (d->m.url && d->m.to && d->m.subject && d->m.id && d->m.secrets && d->m.type &&
        d->m.body.data)
        return d;
    delivery_free(d);
    return NULL;
}

static void *thread_main(void *arg) {
    struct delivery *d = arg;

    (void) pthread_setname_np(pthread_self(), "chronos-sender");
    sender_transfer(&d->sender->settings, &d->m, &d->interrupt, &d->result);
    atomic_store(&d->finished, true);
    wake_send(&d->sender->wake);
    return NULL;
}

static void on_wake(struct wake *w) {
    struct sender *s = CONTAINER_OF(w, struct sender, wake);

    for (struct delivery **at = &s->deliveries; *at;) {
        struct delivery *d = *at;

        if (!atomic_load(&d->finished)) {
            at = &d->next;
            continue;
        }
        *at = d->next;
        (void) pthread_join(d->thread, NULL);
        d->done(d->arg, &d->result);
        delivery_free(d);
        at = &s->deliveries; /* the callback may have changed the list */
    }
}

static int env_send(void *ctx, const struct env_message *m, env_sent_fn done, void *arg) {
    struct sender *s = ctx;
    struct delivery *d;
    int r;

    ASSERT(m->url || m->to);
    d = delivery_new(s, m);
    if (!d)
        return -ENOMEM;
    d->done = done;
    d->arg = arg;
    r = -pthread_create(&d->thread, NULL, thread_main, d);
    if (r < 0) {
        delivery_free(d);
        return r;
    }
    d->next = s->deliveries;
    s->deliveries = d;
    return 0;
}

struct env_sender sender_env(struct sender *s) {
    return (struct env_sender){.send = env_send,
                               .ctx = s,
                               .has_mail_server = s->settings.o.smtp || s->settings.o.sendmail};
}

bool sender_proxy_is_valid(const char *url, struct errtext *reterr) {
    struct libcurl curl;
    char *port = NULL;
    CURLU *parsed;
    bool ok;

    if (libcurl_load(&curl, reterr) < 0)
        return false;
    parsed = curl.url();
    ok = parsed && (strncmp(url, "http://", 7) == 0 || strncmp(url, "https://", 8) == 0) &&
         curl.url_set(parsed, CURLUPART_URL, url, 0) == CURLUE_OK &&
         curl.url_get(parsed, CURLUPART_PORT, &port, 0) == CURLUE_OK;
    curl.free(port);
    curl.url_cleanup(parsed);
    if (!ok)
        errtext_set(reterr,
                    "must be an http:// or https:// URL with a port, for example "
                    "http://proxy.example.com:3128");
    return ok;
}

static const char *copy(struct sender *s, const char *text, bool *ok) {
    const char *mine = text && text[0] ? arena_strdup(&s->arena, text) : NULL;

    *ok = *ok && (mine || !text || !text[0]);
    return mine;
}

static void on_closed(struct wake *w) {
    struct sender *s = CONTAINER_OF(w, struct sender, wake);

    arena_done(&s->arena);
    free(s);
}

int sender_new(uv_loop_t *loop, const struct sender_options *o, struct sender **ret,
               struct errtext *reterr) {
    struct sender *s = calloc(1, sizeof(*s));
    bool ok = true;
    int r;

    if (!s)
        return -ENOMEM;
    arena_init(&s->arena, (size_t) 64 * 1024);
    s->load_lock = (pthread_mutex_t) PTHREAD_MUTEX_INITIALIZER;
    s->settings.load_lock = &s->load_lock;
    s->settings.o = (struct sender_options){
        .ca_file = copy(s, o->ca_file, &ok),
        .proxy = copy(s, o->proxy, &ok),
        .proxy_resolves = o->proxy_resolves,
        .smtp = copy(s, o->smtp, &ok),
        .smtp_user = copy(s, o->smtp_user, &ok),
        .smtp_password = copy(s, o->smtp_password, &ok),
        .sendmail = copy(s, o->sendmail, &ok),
        .mail_from = copy(s, o->mail_from, &ok),
        .version = copy(s, o->version, &ok),
        .resolve = copy(s, o->resolve, &ok),
    };
    if (!ok)
        r = -ENOMEM;
    else if (sender_guard_init(&s->settings.guard, o->allow, reterr) != 0 ||
             sender_guard_init(&s->settings.no_proxy, o->no_proxy, reterr) != 0)
        r = ERR_CONFIG;
    else
        r = wake_init(loop, &s->wake, on_wake);
    if (r < 0) {
        arena_done(&s->arena);
        free(s);
        return r;
    }
    *ret = s;
    return 0;
}

struct sender *sender_stop(struct sender *s) {
    if (!s)
        return NULL;
    for (struct delivery *d = s->deliveries; d; d = d->next)
        sender_cancel(&d->interrupt);
    while (s->deliveries) {
        struct delivery *d = s->deliveries;

        s->deliveries = d->next;
        (void) pthread_join(d->thread, NULL);
        delivery_free(d);
    }
    wake_close(&s->wake, on_closed);
    return NULL;
}
