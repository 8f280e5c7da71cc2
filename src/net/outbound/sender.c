/* One thread drives libcurl's multi interface. Two lists under one mutex connect it to the loop.
 *
 * A letter (one outbound message) is in exactly one list: queued, under_way or done. When the
 * thread exits, it moves its remaining letters to the done list, and the loop frees them. Thread:
 * the fields marked "shared" need the mutex. Those marked "sender thread only" need no lock. */
#include "net/outbound/sender.h"

#include "net/outbound/sender_guard.h"
#include "net/outbound/sender_mail.h"
#include "platform/crypto/sender_sign.h"
#include "platform/os/wake.h"

#include "base/arena.h"
#include "base/url.h"

#include <curl/curl.h>
#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define LETTER_BYTES_MAX ((size_t) 256 * 1024)
#define ANSWER_BYTES_MAX ((size_t) 64 * 1024)
#define CONNECT_MS 5000L
#define ALL_MS 20000L
#define RETRY_AFTER_MS_MAX (24LL * 3600 * 1000)

struct letter {
    struct letter *next;
    struct sender *sender;
    struct env_message m; /* its strings are in the arena */
    env_sent_fn done;
    void *arg;
    struct env_sent result;
    struct arena arena;
    /* sender thread only */
    CURL *easy;
    struct curl_slist *headers, *to;
    struct buf mail;
    size_t mail_read, answer_bytes;
    const char *guarded; /* the kind of address that the guard blocked, or NULL */
    char error[CURL_ERROR_SIZE];
};

struct sender {
    struct wake wake; /* closing it frees this struct */
    struct sender_guard guard;
    struct sender_options o; /* its strings are in the arena */
    struct arena arena;
    pthread_t thread;
    bool started;
    pthread_mutex_t lock;
    /* sender thread only */
    struct letter *under_way;
    struct curl_slist *resolve;
    /* shared */
    struct letter *queued, *done; /* newest first, oldest first */
    CURLM *multi;                 /* NULL until the first message is sent */
    bool stopping;
};

/* ---- letters --------------------------------------------------------------------------------- */

static void letter_free(struct letter *l) {
    arena_done(&l->arena);
    buf_done(&l->mail);
    free(l);
}

/* Returns a copy of @m for the sender thread, or NULL if out of memory. */
static struct letter *letter_new(struct sender *s, const struct env_message *m) {
    struct letter *l = calloc(1, sizeof(*l));
    struct arena *a;

    if (!l)
        return NULL;
    a = &l->arena;
    arena_init(a, LETTER_BYTES_MAX);
    buf_init(&l->mail, LETTER_BYTES_MAX);
    l->sender = s;
    l->m = *m;
    l->m.url = m->url ? arena_strdup(a, m->url) : "";
    l->m.to = m->to ? arena_strdup(a, m->to) : "";
    l->m.subject = m->subject ? arena_strdup(a, m->subject) : "";
    l->m.id = m->id ? arena_strdup(a, m->id) : "";
    l->m.secrets = m->secrets ? arena_strdup(a, m->secrets) : "";
    l->m.type = m->type ? arena_strdup(a, m->type) : "";
    l->m.body.data = arena_memdup(a, m->body.len > 0 ? (const void *) m->body.data : "",
                                  MAX(m->body.len, (size_t) 1));
    if (l->m.url && l->m.to && l->m.subject && l->m.id && l->m.secrets && l->m.type &&
        l->m.body.data)
        return l;
    letter_free(l);
    return NULL;
}

/* Discards the response body. Aborts the transfer if the body exceeds the limit. */
static size_t on_answer(char *data, size_t size, size_t n, void *arg) {
    struct letter *l = arg;

    (void) data;
    l->answer_bytes += size * n;
    return l->answer_bytes > ANSWER_BYTES_MAX ? 0 : size * n;
}

static size_t on_mail_read(char *out, size_t size, size_t n, void *arg) {
    struct letter *l = arg;
    size_t len = MIN(size * n, l->mail.len - l->mail_read);

    if (len > 0)
        memcpy(out, l->mail.data + l->mail_read, len);
    l->mail_read += len;
    return len;
}

static curl_socket_t on_open_socket(void *arg, curlsocktype purpose, struct curl_sockaddr *to) {
    struct letter *l = arg;
    const char *what = sender_guard_check(&l->sender->guard, &to->addr);

    (void) purpose;
    if (what) {
        l->guarded = what;
        return CURL_SOCKET_BAD;
    }
    return socket(to->family, to->socktype | SOCK_CLOEXEC, to->protocol);
}

static bool add_header(struct letter *l, const char *name, const char *value) {
    char *text = arena_printf(&l->arena, "%s: %s", name, value);
    struct curl_slist *longer = text ? curl_slist_append(l->headers, text) : NULL;

    if (!longer)
        return false;
    l->headers = longer;
    return true;
}

/* Setting an option fails only if memory is exhausted, and the transfer then fails too. */
#define SET(l, option, value) ((void) curl_easy_setopt((l)->easy, option, value))

static bool set_web(struct letter *l) {
    char signatures[SENDER_SIGNATURES_BYTES], seconds[32];
    const struct env_message *m = &l->m;

    SET(l, CURLOPT_URL, m->url);
    SET(l, CURLOPT_PROTOCOLS_STR, "http,https");
    SET(l, CURLOPT_OPENSOCKETFUNCTION, on_open_socket);
    SET(l, CURLOPT_OPENSOCKETDATA, l);
    if (l->sender->resolve)
        SET(l, CURLOPT_RESOLVE, l->sender->resolve);
    if (m->body.len == 0)
        return true;
    SET(l, CURLOPT_POSTFIELDSIZE, (long) m->body.len);
    SET(l, CURLOPT_POSTFIELDS, (const char *) m->body.data);
    if (!add_header(l, "Content-Type", m->type) || !add_header(l, "Expect", ""))
        return false;
    if (m->id[0]) {
        (void) snprintf(seconds, sizeof(seconds), "%" PRId64, m->at_s);
        if (!add_header(l, "webhook-id", m->id) || !add_header(l, "webhook-timestamp", seconds))
            return false;
    }
    if (m->id[0] && m->secrets[0] &&
        (sender_sign(m->secrets, m->id, m->at_s, m->body, signatures) != 0 ||
         !add_header(l, "webhook-signature", signatures)))
        return false;
    SET(l, CURLOPT_HTTPHEADER, l->headers);
    return true;
}

static bool set_mail(struct letter *l) {
    const struct sender *s = l->sender;
    char *from = arena_printf(&l->arena, "<%s>", s->o.mail_from);
    char *to = arena_printf(&l->arena, "<%s>", l->m.to);

    if (!from || !to || sender_mail_write(&l->m, s->o.mail_from, &l->mail) < 0)
        return false;
    l->to = curl_slist_append(NULL, to);
    SET(l, CURLOPT_URL, s->o.smtp);
    SET(l, CURLOPT_PROTOCOLS_STR, "smtp,smtps");
    /* Require TLS if a password is sent. Otherwise use TLS if the server offers it. */
    SET(l, CURLOPT_USE_SSL, (long) (s->o.smtp_user ? CURLUSESSL_ALL : CURLUSESSL_TRY));
    if (s->o.smtp_user) {
        SET(l, CURLOPT_USERNAME, s->o.smtp_user);
        SET(l, CURLOPT_PASSWORD, s->o.smtp_password);
    }
    SET(l, CURLOPT_MAIL_FROM, from);
    SET(l, CURLOPT_MAIL_RCPT, l->to);
    SET(l, CURLOPT_UPLOAD, 1L);
    SET(l, CURLOPT_READFUNCTION, on_mail_read);
    SET(l, CURLOPT_READDATA, l);
    return l->to != NULL;
}

static bool begin(struct letter *l) {
    struct sender *s = l->sender;
    char *agent = arena_printf(&l->arena, "Chronos/%s", s->o.version);

    l->easy = curl_easy_init();
    if (!l->easy || !agent)
        return false;
    SET(l, CURLOPT_PRIVATE, l);
    SET(l, CURLOPT_ERRORBUFFER, l->error);
    SET(l, CURLOPT_NOSIGNAL, 1L);
    SET(l, CURLOPT_QUICK_EXIT, 1L); /* do not wait for a stuck DNS lookup */
    SET(l, CURLOPT_PROXY, "");      /* the guard cannot check a proxy's destination */
    SET(l, CURLOPT_FOLLOWLOCATION, 0L);
    SET(l, CURLOPT_FORBID_REUSE, 1L);
    SET(l, CURLOPT_CONNECTTIMEOUT_MS, CONNECT_MS);
    SET(l, CURLOPT_TIMEOUT_MS, ALL_MS);
    SET(l, CURLOPT_WRITEFUNCTION, on_answer);
    SET(l, CURLOPT_WRITEDATA, l);
    SET(l, CURLOPT_USERAGENT, agent);
    if (s->o.ca_file)
        SET(l, CURLOPT_CAINFO, s->o.ca_file);
    return (l->m.to[0] ? set_mail(l) : set_web(l)) &&
           curl_multi_add_handle(s->multi, l->easy) == CURLM_OK;
}

/* ---- results --------------------------------------------------------------------------------- */

_printf_(3, 4) static void say(struct letter *l, enum env_sent_code code, const char *fmt, ...) {
    va_list ap;

    l->result.code = code;
    va_start(ap, fmt);
    (void) vsnprintf(l->result.why, sizeof(l->result.why), fmt, ap);
    va_end(ap);
}

/* Classifies an HTTP status as standardwebhooks.com specifies: 2xx means delivered, 410 disables
 * the notifier, and everything else is a failure. */
static void judge_web(struct letter *l, long status) {
    char site[128];
    curl_off_t wait_s = 0;

    (void) url_site(l->m.url, site, sizeof(site));
    (void) curl_easy_getinfo(l->easy, CURLINFO_RETRY_AFTER, &wait_s);
    if (wait_s > 0)
        l->result.retry_after_ms = MIN(wait_s, RETRY_AFTER_MS_MAX / 1000) * 1000;
    if (status >= 200 && status < 300)
        l->result.code = ENV_SENT_OK;
    else if (status == 410)
        say(l, ENV_SENT_GONE, "%s returned HTTP %ld: the endpoint no longer accepts notifications",
            site, status);
    else if (status >= 300 && status < 400)
        say(l, ENV_SENT_REFUSED,
            "%s returned HTTP %ld: redirects are not followed; configure the final URL", site,
            status);
    else if (status >= 400 && status < 500 && status != 408 && status != 429)
        say(l, ENV_SENT_REFUSED, "%s returned HTTP %ld", site, status);
    else
        say(l, ENV_SENT_FAILED, "%s returned HTTP %ld", site, status);
}

static void judge(struct letter *l, CURLcode rc) {
    const char *error = l->error[0] ? l->error : curl_easy_strerror(rc);
    long status = 0;
    char site[128];

    (void) curl_easy_getinfo(l->easy, CURLINFO_RESPONSE_CODE, &status);
    if (l->m.to[0]) {
        /* A 5yz reply is permanent (RFC 5321, 4.2.1). Usually the address is wrong. */
        if (rc == CURLE_OK)
            l->result.code = ENV_SENT_OK;
        else
            say(l, status >= 500 && status < 600 ? ENV_SENT_REFUSED : ENV_SENT_FAILED,
                "mail server: %s", error);
        return;
    }
    (void) url_site(l->m.url, site, sizeof(site));
    if (l->guarded)
        say(l, ENV_SENT_FAILED,
            "%s is %s; to permit it, add it to notify.allow_addresses on every node", site,
            l->guarded);
    else if (status > 0 && (rc == CURLE_OK || l->answer_bytes > ANSWER_BYTES_MAX))
        judge_web(l, status);
    else
        say(l, ENV_SENT_FAILED, "%s: %s", site, error);
}

/* Releases the libcurl resources of @l and passes @l to the loop. */
static void finish(struct letter *l) {
    struct sender *s = l->sender;
    struct letter **at = &s->under_way;
    bool wake;

    while (*at && *at != l)
        at = &(*at)->next;
    if (*at)
        *at = l->next;
    if (l->easy) {
        (void) curl_multi_remove_handle(s->multi, l->easy);
        curl_easy_cleanup(l->easy);
    }
    curl_slist_free_all(l->headers);
    curl_slist_free_all(l->to);
    l->easy = NULL;
    l->headers = l->to = NULL;
    l->next = NULL;
    (void) pthread_mutex_lock(&s->lock);
    wake = !s->done;
    for (at = &s->done; *at;)
        at = &(*at)->next;
    *at = l;
    (void) pthread_mutex_unlock(&s->lock);
    if (wake)
        wake_send(&s->wake);
}

/* ---- the sender thread ----------------------------------------------------------------------- */

/* Starts the queued letters. Returns false if the thread must exit. */
static bool take_queued(struct sender *s) {
    struct letter *l, *next, *mine = NULL;
    bool stopping;

    (void) pthread_mutex_lock(&s->lock);
    l = s->queued;
    s->queued = NULL;
    stopping = s->stopping;
    (void) pthread_mutex_unlock(&s->lock);
    for (; l; l = next) { /* reverse the list, so that the oldest is first */
        next = l->next;
        l->next = mine;
        mine = l;
    }
    for (l = mine; l; l = next) {
        next = l->next;
        l->next = s->under_way;
        s->under_way = l;
        if (!stopping && begin(l))
            continue;
        say(l, ENV_SENT_FAILED, "out of memory");
        finish(l);
    }
    return !stopping;
}

static void work(struct sender *s) {
    while (take_queued(s)) {
        CURLMsg *msg;
        int n = 0;

        (void) curl_multi_perform(s->multi, &n);
        while ((msg = curl_multi_info_read(s->multi, &n))) {
            char *l = NULL;

            if (msg->msg != CURLMSG_DONE)
                continue;
            (void) curl_easy_getinfo(msg->easy_handle, CURLINFO_PRIVATE, &l);
            judge((struct letter *) (void *) l, msg->data.result);
            finish((struct letter *) (void *) l);
        }
        (void) curl_multi_poll(s->multi, NULL, 0, 60 * 1000, NULL);
    }
    while (s->under_way)
        finish(s->under_way);
}

static void *thread_main(void *arg) {
    struct sender *s = arg;

    if (s->o.resolve)
        s->resolve = curl_slist_append(NULL, s->o.resolve);
    work(s);
    curl_slist_free_all(s->resolve);
    return NULL;
}

/* Starts the sender thread with all signals blocked, because the loop handles them. */
static int start_thread(struct sender *s) {
    sigset_t all, old;
    int r;

    if (!s->multi && curl_global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK)
        s->multi = curl_multi_init();
    if (!s->multi)
        return -ENOMEM;
    (void) sigfillset(&all);
    (void) pthread_sigmask(SIG_SETMASK, &all, &old);
    r = pthread_create(&s->thread, NULL, thread_main, s);
    (void) pthread_sigmask(SIG_SETMASK, &old, NULL);
    s->started = r == 0;
    if (r == 0)
        (void) pthread_setname_np(s->thread, "chronos-sender");
    return -r;
}

/* ---- the loop thread ------------------------------------------------------------------------- */

static void on_wake(struct wake *w) {
    struct sender *s = CONTAINER_OF(w, struct sender, wake);
    struct letter *l, *next;

    (void) pthread_mutex_lock(&s->lock);
    l = s->done;
    s->done = NULL;
    (void) pthread_mutex_unlock(&s->lock);
    for (; l; l = next) {
        next = l->next;
        l->done(l->arg, &l->result);
        letter_free(l);
    }
}

/* Wakes the sender thread. The caller holds the lock. */
static void tell_thread(struct sender *s) {
    if (s->multi)
        (void) curl_multi_wakeup(s->multi);
}

static int env_send(void *ctx, const struct env_message *m, env_sent_fn done, void *arg) {
    struct sender *s = ctx;
    struct letter *l;
    int r;

    ASSERT(m->url || m->to);
    if (m->to && !s->o.smtp) {
        static const struct env_sent no_server = {
            .code = ENV_SENT_FAILED,
            .why = "this node has no mail server: set notify.smtp and notify.mail_from"};

        l = letter_new(s, m);
        if (!l)
            return -ENOMEM;
        l->result = no_server;
        l->done = done;
        l->arg = arg;
        (void) pthread_mutex_lock(&s->lock);
        l->next = s->done;
        s->done = l;
        (void) pthread_mutex_unlock(&s->lock);
        wake_send(&s->wake);
        return 0;
    }
    r = s->started ? 0 : start_thread(s);
    if (r < 0)
        return r;
    l = letter_new(s, m);
    if (!l)
        return -ENOMEM;
    l->done = done;
    l->arg = arg;
    (void) pthread_mutex_lock(&s->lock);
    l->next = s->queued;
    s->queued = l;
    tell_thread(s);
    (void) pthread_mutex_unlock(&s->lock);
    return 0;
}

struct env_sender sender_env(struct sender *s) {
    return (struct env_sender){.send = env_send, .ctx = s};
}

static const char *copy(struct sender *s, const char *text, bool *ok) {
    const char *mine = text && text[0] ? arena_strdup(&s->arena, text) : NULL;

    *ok = *ok && (mine || !text || !text[0]);
    return mine;
}

static void on_closed(struct wake *w) {
    struct sender *s = CONTAINER_OF(w, struct sender, wake);

    if (s->multi)
        (void) curl_multi_cleanup(s->multi);
    (void) pthread_mutex_destroy(&s->lock);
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
    s->o = (struct sender_options){
        .ca_file = copy(s, o->ca_file, &ok),
        .smtp = copy(s, o->smtp, &ok),
        .smtp_user = copy(s, o->smtp_user, &ok),
        .smtp_password = copy(s, o->smtp_password ? o->smtp_password : "", &ok),
        .mail_from = copy(s, o->mail_from, &ok),
        .version = copy(s, o->version, &ok),
        .resolve = copy(s, o->resolve, &ok),
    };
    r = !ok ? -ENOMEM : sender_guard_init(&s->guard, o->allow, reterr) != 0 ? ERR_CONFIG : 0;
    if (r == 0)
        r = wake_init(loop, &s->wake, on_wake);
    if (r < 0) {
        arena_done(&s->arena);
        free(s);
        return r;
    }
    (void) pthread_mutex_init(&s->lock, NULL);
    *ret = s;
    return 0;
}

struct sender *sender_stop(struct sender *s) {
    struct letter *next;

    if (!s)
        return NULL;
    (void) pthread_mutex_lock(&s->lock);
    s->stopping = true;
    if (s->started)
        tell_thread(s);
    (void) pthread_mutex_unlock(&s->lock);
    if (s->started)
        (void) pthread_join(s->thread, NULL);
    for (struct letter *l = s->done; l; l = next) {
        next = l->next;
        letter_free(l);
    }
    for (struct letter *l = s->queued; l; l = next) {
        next = l->next;
        letter_free(l);
    }
    wake_close(&s->wake, on_closed);
    return NULL;
}
