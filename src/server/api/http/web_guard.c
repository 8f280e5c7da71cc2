/* Protects against requests that a browser sends on behalf of other sites. See web.h.
 *
 * Cross-site request forgery: another site's page can send requests through the browser of an
 * authorized user. Browsers identify the originating page in the Sec-Fetch-Site and Origin headers,
 * and only this node's own pages are accepted. A page of another site cannot add a nonstandard
 * header without a CORS preflight, which a node never grants, so such headers can also be relied
 * on.
 *
 * DNS rebinding: a site that points its name at 127.0.0.1 appears to be the same origin. Therefore,
 * while authentication is off, a request from loopback must name this node in its Host header.
 *
 * Thread: the event loop. */
#include "server/api/access/access.h"
#include "server/api/api_impl.h"
#include "server/api/http/web.h"
#include "base/hex.h"
#include "net/rpc/rpc_wire.h"
#include "platform/crypto/token.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

/* The dashboard sends the path under which the browser sees it, such as "/chronos/". */
#define BASE_HEADER "x-chronos-base"
#define BASE_BYTES_MAX 256
#define COOKIE_NAME_BYTES 32
#define BEARER "Bearer "

/* ---- origin check ---------------------------------------------------------------------------- */

static bool is_word(const char *text, const char *word) {
    return strcasecmp(text, word) == 0;
}

/* Returns true if @origin ("http://host:port") matches the Host header @host ("host:port"). */
static bool is_same(const char *origin, const char *host) {
    const char *name = strstr(origin, "://");

    return name && host && is_word(name + 3, host);
}

static bool is_foreign(const struct http_request *q) {
    const char *site = http_request_header(q, "sec-fetch-site");
    const char *origin = http_request_header(q, "origin");

    if (site)
        return !is_word(site, "same-origin") && !is_word(site, "none");
    /* Browsers omit Sec-Fetch-Site over plain HTTP, and a proxy may have replaced Host. */
    return origin && !http_request_header(q, BASE_HEADER) &&
           !is_same(origin, http_request_header(q, "host")) &&
           !is_same(origin, http_request_header(q, "x-forwarded-host"));
}

/* ---- Host header check ----------------------------------------------------------------------- */

/* Returns the length of "name" in "name:port" or "name/path". */
static size_t name_len(const char *host) {
    const char *end = host[0] == '[' ? strchr(host, ']') : NULL;

    return end ? (size_t) (end + 1 - host) : strcspn(host, ":/");
}

/* Returns true if @host is an IP address, which cannot be rebound. */
static bool is_address(const char *host, size_t len) {
    return host[0] == '[' || (len > 0 && strspn(host, "0123456789.") == len);
}

static bool is_name_of(const char *host, size_t len, const char *own) {
    return own && name_len(own) == len && strncasecmp(host, own, len) == 0;
}

static bool is_own_name(const struct api *a, const char *host) {
    size_t len = host ? name_len(host) : 0;
    const char *url = a->o.public_url ? strstr(a->o.public_url, "://") : NULL;

    return !host || is_address(host, len) || is_name_of(host, len, "localhost") ||
           is_name_of(host, len, url ? url + 3 : NULL) ||
           is_name_of(host, len, replica_client_address(a->replica, a->o.node_id));
}

unsigned web_guard(const struct api *a, const struct http_request *q, const char **why) {
    if (is_foreign(q)) {
        *why = "cross-origin requests are not allowed";
        return 403;
    }
    if (fsm_access(replica_fsm(a->replica)) != FSM_ACCESS_TOKENS && http_request_is_local(q) &&
        !is_own_name(a, http_request_header(q, "host"))) {
        *why =
            "the Host header does not name this node; while authentication is off, use localhost, "
            "an IP address or the host of notify.public_url";
        return 421;
    }
    return 0;
}

/* ---- credentials ----------------------------------------------------------------------------- */

/* Returns true if a cookie may authenticate @q. Browsers send cookies automatically, so a request
 * other than GET must have a header that identifies its origin. */
static bool is_sure(const struct http_request *q) {
    return strcmp(q->method, "GET") == 0 || http_request_header(q, "sec-fetch-site") ||
           http_request_header(q, "origin") || http_request_header(q, BASE_HEADER);
}

/* Browsers share cookies between the ports of a host, so each cluster uses its own name. */
static const char *session_cookie(const struct api *a, char out[COOKIE_NAME_BYTES]) {
    (void) hex_encode(replica_cluster_id(a->replica), 4, stpcpy(out, "chronos_session_"));
    return out;
}

/* Writes WEB_SESSION_SCHEME and the value of the session cookie to @out. Returns false if @q has no
 * such cookie. Over HTTP/2, each cookie can be in its own header (RFC 9113, 8.2.3). */
static bool read_session(const struct api *a, const struct http_request *q,
                         char out[WEB_TOKEN_BYTES_MAX]) {
    char name[COOKIE_NAME_BYTES];
    const size_t len = strlen(session_cookie(a, name));
    struct rpc_metadata md;
    size_t pos = 0;

    while (rpc_wire_next_pair(q->headers, &pos, &md)) {
        const char *p = strcmp(md.key, "cookie") == 0 ? md.value : "";

        for (; *(p += strspn(p, "; ")) != '\0'; p += strcspn(p, ";")) {
            if (strncmp(p, name, len) != 0 || p[len] != '=' || strcspn(p, ";") == len + 1)
                continue;
            p += len + 1;
            (void) snprintf(out, WEB_TOKEN_BYTES_MAX, WEB_SESSION_SCHEME "%.*s",
                            (int) strcspn(p, ";"), p);
            return true;
        }
    }
    return false;
}

static bool starts_with(const char *text, const char *start) {
    return text && strncasecmp(text, start, strlen(start)) == 0;
}

const char *web_guard_token(const struct api *a, const struct http_request *q,
                            char out[WEB_TOKEN_BYTES_MAX]) {
    const char *header = http_request_header(q, "authorization");
    const char *token = http_request_header(q, "x-chronos-token");

    /* The Authorization header can also hold the credentials of a proxy. */
    if (!token && !starts_with(header, BEARER "chr_") && is_sure(q) && read_session(a, q, out))
        return out;
    if (!token && (!header || starts_with(header, "Basic ")))
        return NULL;
    (void) snprintf(out, WEB_TOKEN_BYTES_MAX, "%s%s", token ? BEARER : "", token ? token : header);
    return out;
}

/* After status 401, a browser discards the password that it sent for the proxy's Basic
 * authentication, and asks the user for it again. */
unsigned web_guard_unauthenticated(const struct http_request *q) {
    return starts_with(http_request_header(q, "authorization"), "Basic ") ? 403 : 401;
}

/* ---- session cookies ------------------------------------------------------------------------- */

/* Returns true if the browser uses HTTPS. Behind a proxy, the node's own protocol can differ. */
static bool is_secure(const struct api *a, const struct http_request *q) {
    const char *origin = http_request_header(q, "origin");
    const char *scheme =
        starts_with(origin, "http") ? origin : http_request_header(q, "x-forwarded-proto");

    return scheme ? starts_with(scheme, "https") : a->o.tls != NULL;
}

/* Returns the path for the cookie, which keeps it from other applications on the same host. */
static const char *cookie_path(const struct http_request *q) {
    const char *base = http_request_header(q, BASE_HEADER);

    if (!base || base[0] != '/' || strlen(base) > BASE_BYTES_MAX)
        return "/";
    for (const char *p = base; *p != '\0'; p++) {
        if (!isgraph((unsigned char) *p) || *p == ';')
            return "/";
    }
    return base;
}

static void set_cookie(const struct api *a, const struct http_request *q, const char *session,
                       uint64_t lifetime_ms, struct http_answer *answer) {
    char text[TOKEN_SESSION_TEXT_BYTES + BASE_BYTES_MAX + 128], name[COOKIE_NAME_BYTES];

    (void) snprintf(text, sizeof(text),
                    "%s=%s; Path=%s; Max-Age=%" PRIu64 "; HttpOnly; SameSite=Strict%s",
                    session_cookie(a, name), session, cookie_path(q), lifetime_ms / 1000,
                    is_secure(a, q) ? "; Secure" : "");
    http_answer_add(answer, "set-cookie", text);
}

void web_session_start(struct api *a, const struct http_request *q, const char *token,
                       struct http_answer *answer) {
    char session[TOKEN_SESSION_TEXT_BYTES];

    if (access_make_session(a, token + strlen(BEARER), session) == 0)
        set_cookie(a, q, session, a->o.session_lifetime_ms, answer);
    else
        web_problem(answer, 503, "this node cannot create a session; retry the login");
}

void web_session_end(const struct api *a, const struct http_request *q,
                     struct http_answer *answer) {
    set_cookie(a, q, "", 0, answer);
}
