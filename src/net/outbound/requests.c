#include "net/outbound/requests.h"

#include "base/map.h"
#include "net/outbound/libcurl.h"
#include "platform/os/clock.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <unistd.h>

#define CONNECT_S 30L /* covers DNS, all addresses and the TLS handshake */
#define HEADER_BYTES_MAX ((size_t) 256 * 1024)
#define UPLOAD_BUFFER_BYTES (16L * 1024)
#define IDLE_CONNECTIONS_MAX 256L
#define IDLE_S_MAX 1L /* servers rarely close an idle connection this early */
#define EVENTS_MAX 64
/* A resumed TLS session skips the check of the certificate, and yields a new ticket. Without this
 * limit, a busy receiver's certificate would never be checked again. */
#define SESSIONS_MS 60000

/* Setting an option fails only if memory is exhausted. */
#define SET(t, option, value)                                                                      \
    ((t)->broken |= (t)->all->curl.easy_setopt((t)->easy, option, value) != CURLE_OK)

struct requests {
    struct requests_options o;
    struct libcurl curl;
    CURLM *multi;
    int epoll_fd, watched_fd;
    struct mono timer;       /* when libcurl must be called, or MONO_NEVER */
    struct u64map transfers; /* by id; struct transfer, owned */
    /* The TLS sessions for new transfers, or NULL. All transfers have the same CAs and no client
     * certificate, and libcurl keeps a session to its host and port. */
    CURLSH *sessions;
    struct mono sessions_end; /* on CLOCK_BOOTTIME */
};

struct transfer {
    struct requests *all;
    uint64_t id;
    CURL *easy;
    CURLSH *sessions;
    struct curl_slist *headers;
    size_t header_bytes;
    int32_t retry_after_s;
    const char *blocked; /* the kind of address that the guard blocked, or NULL */
    bool headers_ended;  /* the empty line after the headers of the last response has arrived */
    bool connected;      /* a socket was opened to an allowed address */
    unsigned sends;      /* the number of times that libcurl was about to send the request */
    bool broken;         /* an option could not be set */
    char error[CURL_ERROR_SIZE];
};

/* ---- libcurl's callbacks --------------------------------------------------------------------- */

/* If this returns CURL_SOCKET_BAD, libcurl continues with the next address of the name. */
static curl_socket_t on_open_socket(void *arg, curlsocktype purpose, struct curl_sockaddr *to) {
    struct transfer *t = arg;
    const char *blocked = sender_guard_check(&t->all->o.guard, &to->addr);

    (void) purpose;
    if (t->sends > 0) { /* see on_send() */
        t->sends++;
        return CURL_SOCKET_BAD;
    }
    if (blocked) {
        t->blocked = blocked;
        return CURL_SOCKET_BAD;
    }
    t->connected = true;
    return socket(to->family, to->socktype | SOCK_CLOEXEC, to->protocol);
}

/* If a reused connection closes without a response, libcurl sends the request again on another one.
 * The receiver may have processed it, so this aborts the transfer instead. */
/* NOLINTNEXTLINE(readability-non-const-parameter): libcurl defines the signature */
static int on_send(void *arg, char *remote, char *local, int remote_port, int local_port) {
    struct transfer *t = arg;

    (void) remote;
    (void) local;
    (void) remote_port;
    (void) local_port;
    return t->sends++ == 0 ? CURL_PREREQFUNC_OK : CURL_PREREQFUNC_ABORT;
}

/* NOLINTNEXTLINE(readability-non-const-parameter): libcurl defines the signature */
static size_t on_header(char *data, size_t size, size_t n, void *arg) {
    struct transfer *t = arg;
    const bool is_empty = size * n <= 2 && size * n > 0 && data[size * n - 1] == '\n';

    /* An interim response precedes the final one, and trailers follow it. */
    if (is_empty || (size * n > 5 && memcmp(data, "HTTP/", 5) == 0))
        t->headers_ended = is_empty;
    libcurl_read_retry_after(&t->all->curl, data, size * n, &t->retry_after_s);
    t->header_bytes += size * n;
    return t->header_bytes > HEADER_BYTES_MAX ? 0 : size * n;
}

static size_t on_body(char *data, size_t size, size_t n, void *arg) {
    struct transfer *t = arg;

    t->all->o.on_body(t->all->o.arg, t->id, slice_of(data, size * n));
    return size * n;
}

static int on_socket(CURL *easy, curl_socket_t fd, int what, void *arg, void *socket_arg) {
    const struct requests *all = arg;
    struct epoll_event e = {.events = (what & CURL_POLL_IN ? EPOLLIN : 0U) |
                                      (what & CURL_POLL_OUT ? EPOLLOUT : 0U),
                            .data.fd = fd};

    (void) easy;
    (void) socket_arg;
    if (what == CURL_POLL_REMOVE) {
        (void) epoll_ctl(all->epoll_fd, EPOLL_CTL_DEL, fd, NULL); /* it may be closed already */
        return 0;
    }
    if (epoll_ctl(all->epoll_fd, EPOLL_CTL_ADD, fd, &e) == 0)
        return 0;
    return errno == EEXIST ? epoll_ctl(all->epoll_fd, EPOLL_CTL_MOD, fd, &e) : -1;
}

static int on_timer(CURLM *multi, long ms, void *arg) {
    struct requests *all = arg;

    (void) multi;
    all->timer = ms < 0 ? MONO_NEVER : mono_add_ms(clock_mono(), (uint64_t) ms);
    return 0;
}

/* ---- requests -------------------------------------------------------------------------------- */

/* Frees an outdated cache of TLS sessions. libcurl does nothing while a transfer still uses it. */
static void release_sessions(const struct requests *all, CURLSH *sessions) {
    if (sessions && sessions != all->sessions)
        (void) all->curl.share_cleanup(sessions);
}

/* Returns the cache of TLS sessions for a new transfer, or NULL if out of memory. */
static CURLSH *current_sessions(struct requests *all) {
    const struct mono now = clock_boot();
    CURLSH *old = all->sessions;

    if (old && !mono_reached(now, all->sessions_end))
        return old;
    all->sessions = all->curl.share_init();
    all->sessions_end = mono_add_ms(now, SESSIONS_MS);
    release_sessions(all, old);
    if (all->sessions && all->curl.share_setopt(all->sessions, CURLSHOPT_SHARE,
                                                CURL_LOCK_DATA_SSL_SESSION) != CURLSHE_OK)
        release_sessions(all, TAKE_PTR(all->sessions));
    return all->sessions;
}

/* Frees @t, which may be incomplete, and reports @result. */
static void finish(struct transfer *t, const struct request_result *result) {
    struct requests *all = t->all;

    (void) u64map_del(&all->transfers, t->id);
    if (t->easy)
        (void) all->curl.multi_remove_handle(all->multi, t->easy);
    all->curl.easy_cleanup(t->easy);
    release_sessions(all, t->sessions);
    all->curl.slist_free_all(t->headers);
    all->o.on_end(all->o.arg, t->id, result);
    free(t);
}

static void finish_with(struct transfer *t, CURLcode rc) {
    struct request_result result = {.end = REQUEST_FAILED};
    const char *why = t->error[0] ? t->error : t->all->curl.easy_strerror(rc);
    long status = 0;

    (void) t->all->curl.easy_getinfo(t->easy, CURLINFO_RESPONSE_CODE, &status);
    result.status = status >= 200 ? (uint32_t) status : 0;
    result.retry_after_s = t->retry_after_s;
    if (t->sends > 1) {
        why = "the receiver closed the connection without a response";
    } else if (t->header_bytes > 0 &&
               (rc == CURLE_OUT_OF_MEMORY || (int) rc == LIBCURL_TOO_LARGE)) {
        why = "a header of the response exceeds 100 KiB"; /* libcurl's CURL_MAX_HTTP_HEADER */
    } else if (t->header_bytes > HEADER_BYTES_MAX) {
        why = "the headers of the response exceed 256 KiB";
    } else if (result.status != 0 && rc == CURLE_OK && !t->headers_ended) {
        why = "the connection closed before the end of the response's headers";
        result.status = 0;
    } else if (result.status != 0 && rc == CURLE_OK) {
        result.end = REQUEST_ANSWERED;
    } else if (rc == CURLE_OK) {
        why = "the response has no final status";
    } else if (t->blocked && !t->connected) {
        result.end = REQUEST_BLOCKED;
        why = t->blocked;
    }
    (void) snprintf(result.why, sizeof(result.why), "%s", why);
    finish(t, &result);
}

static void add_header(struct transfer *t, const char *line) {
    struct curl_slist *longer = t->all->curl.slist_append(t->headers, line);

    t->broken |= !longer;
    t->headers = longer ? longer : t->headers;
}

static void set_message(struct transfer *t, const struct request *r) {
    SET(t, CURLOPT_URL, r->url);
    SET(t, CURLOPT_PATH_AS_IS, 1L);
    SET(t, CURLOPT_CUSTOMREQUEST, r->method);
    if (strcmp(r->method, "HEAD") == 0) {
        SET(t, CURLOPT_NOBODY, 1L);
    } else if (r->body.len > 0 || (strcmp(r->method, "GET") != 0)) {
        SET(t, CURLOPT_POSTFIELDSIZE, (long) r->body.len);
        SET(t, CURLOPT_COPYPOSTFIELDS, r->body.len > 0 ? (const char *) r->body.data : "");
    }
    for (const char *line = r->headers; *line; line += strlen(line) + 1)
        add_header(t, line);
    if (!r->may_reuse)
        add_header(t, "Connection: close");
    /* These lines suppress libcurl's defaults, but not a header of the same name above. */
    add_header(t, "Content-Type:");
    add_header(t, "Expect:");
    SET(t, CURLOPT_HTTPHEADER, t->headers);
}

static void set_transport(struct transfer *t, const struct request *r) {
    const struct libcurl *curl = &t->all->curl;
    /* Before release 7.80, libcurl lacks this option, and on_send() cannot prevent a repetition. */
    const bool reuse =
        curl->easy_setopt(t->easy, CURLOPT_PREREQFUNCTION, on_send) == CURLE_OK && r->may_reuse;
    const char *ca_file = t->all->o.ca_file;

    (void) curl->easy_setopt(t->easy, CURLOPT_PREREQDATA, t);
    /* From release 7.87 on, a cancellation does not wait for a stuck DNS lookup. */
    (void) curl->easy_setopt(t->easy, CURLOPT_QUICK_EXIT, 1L);
    /* Early data could be replayed. libcurl sends it only with CURLSSLOPT_EARLYDATA. */
    t->sessions = current_sessions(t->all);
    t->broken |= !t->sessions;
    SET(t, CURLOPT_SHARE, t->sessions);
    SET(t, CURLOPT_PRIVATE, t);
    SET(t, CURLOPT_ERRORBUFFER, t->error);
    SET(t, CURLOPT_PROTOCOLS, (long) (CURLPROTO_HTTP | CURLPROTO_HTTPS));
    SET(t, CURLOPT_HTTP_VERSION, (long) CURL_HTTP_VERSION_1_1);
    SET(t, CURLOPT_PROXY, ""); /* a proxy would bypass the guard */
    SET(t, CURLOPT_NOSIGNAL, 1L);
    SET(t, CURLOPT_CONNECTTIMEOUT, CONNECT_S);
    SET(t, CURLOPT_TCP_KEEPALIVE, 1L);
    SET(t, CURLOPT_FRESH_CONNECT, (long) !reuse);
    SET(t, CURLOPT_FORBID_REUSE, (long) !reuse);
    SET(t, CURLOPT_MAXAGE_CONN, IDLE_S_MAX);
    SET(t, CURLOPT_UPLOAD_BUFFERSIZE, UPLOAD_BUFFER_BYTES);
    SET(t, CURLOPT_OPENSOCKETFUNCTION, on_open_socket);
    SET(t, CURLOPT_OPENSOCKETDATA, t);
    SET(t, CURLOPT_HEADERFUNCTION, on_header);
    SET(t, CURLOPT_HEADERDATA, t);
    SET(t, CURLOPT_WRITEFUNCTION, on_body);
    SET(t, CURLOPT_WRITEDATA, t);
    if (ca_file)
        SET(t, CURLOPT_CAINFO, ca_file);
    else
        (void) curl->easy_getinfo(t->easy, CURLINFO_CAINFO, &ca_file);
    /* Without a CA directory, libcurl parses the CA file once instead of for each connection. The
     * distribution decides where they are, and may provide only the directory. */
    if (ca_file)
        (void) curl->easy_setopt(t->easy, CURLOPT_CAPATH, (const char *) NULL);
}

void requests_start(struct requests *all, const struct request *r) {
    static const struct request_result no_memory = {.end = REQUEST_FAILED, .why = "out of memory"};
    struct transfer *t = calloc(1, sizeof(*t));

    if (!t) {
        all->o.on_end(all->o.arg, r->id, &no_memory);
        return;
    }
    *t = (struct transfer){
        .all = all, .id = r->id, .easy = all->curl.easy_init(), .retry_after_s = -1};
    if (t->easy) {
        set_transport(t, r);
        set_message(t, r);
    }
    if (!t->easy || t->broken || u64map_put(&all->transfers, t->id, t) < 0 ||
        all->curl.multi_add_handle(all->multi, t->easy) != CURLM_OK)
        finish(t, &no_memory);
}

void requests_cancel(struct requests *all, uint64_t id) {
    struct transfer *t = u64map_get(&all->transfers, id);

    if (t)
        finish(t, &(struct request_result){.end = REQUEST_CANCELLED});
}

/* ---- the loop -------------------------------------------------------------------------------- */

int requests_new(const struct requests_options *o, struct requests **ret, struct errtext *reterr) {
    struct requests *all = malloc(sizeof(*all));
    int r;

    if (!all)
        return -ENOMEM;
    *all = (struct requests){.o = *o, .epoll_fd = -1, .watched_fd = -1, .timer = MONO_NEVER};
    r = libcurl_load(&all->curl, reterr);
    if (r == 0 && (all->epoll_fd = epoll_create1(EPOLL_CLOEXEC)) < 0)
        r = -errno;
    if (r == 0 && !(all->multi = all->curl.multi_init())) {
        close(all->epoll_fd);
        r = -ENOMEM;
    }
    if (r != 0) {
        free(all);
        return r;
    }
    u64map_init(&all->transfers);
    (void) all->curl.multi_setopt(all->multi, CURLMOPT_SOCKETFUNCTION, on_socket);
    (void) all->curl.multi_setopt(all->multi, CURLMOPT_SOCKETDATA, all);
    (void) all->curl.multi_setopt(all->multi, CURLMOPT_TIMERFUNCTION, on_timer);
    (void) all->curl.multi_setopt(all->multi, CURLMOPT_TIMERDATA, all);
    (void) all->curl.multi_setopt(all->multi, CURLMOPT_MAXCONNECTS, IDLE_CONNECTIONS_MAX);
    *ret = all;
    return 0;
}

int requests_watch(struct requests *all, int fd) {
    struct epoll_event e = {.events = EPOLLIN, .data.fd = fd};

    all->watched_fd = fd;
    return epoll_ctl(all->epoll_fd, EPOLL_CTL_ADD, fd, &e) < 0 ? -errno : 0;
}

static int wait_ms(const struct requests *all) {
    struct mono now = clock_mono();

    if (all->timer.ns == MONO_NEVER.ns)
        return -1;
    return mono_reached(now, all->timer)
               ? 0
               : (int) MIN((all->timer.ns - now.ns) / NS_PER_MS + 1, (uint64_t) 60000);
}

/* Lets libcurl handle the epoll @events of @fd, and finishes the requests that have ended. Returns
 * 0, or -EIO if libcurl cannot continue. */
static int advance(struct requests *all, curl_socket_t fd, uint32_t events) {
    int action = (events & (EPOLLIN | EPOLLHUP) ? CURL_CSELECT_IN : 0) |
                 (events & EPOLLOUT ? CURL_CSELECT_OUT : 0) |
                 (events & EPOLLERR ? CURL_CSELECT_IN | CURL_CSELECT_ERR : 0);
    const CURLMsg *m;
    int count;

    if (all->curl.multi_socket_action(all->multi, fd, action, &count) != CURLM_OK)
        return -EIO;
    while ((m = all->curl.multi_info_read(all->multi, &count))) {
        char *t = NULL;

        (void) all->curl.easy_getinfo(m->easy_handle, CURLINFO_PRIVATE, &t);
        finish_with((struct transfer *) (void *) t, m->data.result);
    }
    return 0;
}

int requests_poll(struct requests *all) {
    struct epoll_event events[EVENTS_MAX];
    int count = epoll_wait(all->epoll_fd, events, EVENTS_MAX, wait_ms(all)), r = 0;
    bool readable = false;

    if (count < 0)
        return errno == EINTR ? 0 : -errno;
    for (int i = 0; r == 0 && i < count; i++) {
        if (events[i].data.fd == all->watched_fd)
            readable = true;
        else
            r = advance(all, events[i].data.fd, events[i].events);
    }
    if (r == 0 && mono_reached(clock_mono(), all->timer)) {
        all->timer = MONO_NEVER;
        r = advance(all, CURL_SOCKET_TIMEOUT, 0);
    }
    return r < 0 ? r : readable;
}
