/* Protects against requests that a browser sends on behalf of other sites. See web.h.
 *
 * Cross-site request forgery: another site's page can send requests through the browser of an
 * authorized user. Browsers identify the originating page in the Sec-Fetch-Site and Origin headers,
 * and only this node's own pages are accepted.
 *
 * DNS rebinding: a site that points its name at 127.0.0.1 appears to be the same origin. Therefore,
 * while authentication is off, a request from loopback must name this node in its Host header.
 *
 * Thread: the event loop. */
#include "server/api/api_impl.h"
#include "server/api/http/web.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#define COOKIE "chronos_token="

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

    if (site && !is_word(site, "same-origin") && !is_word(site, "none"))
        return true;
    return origin && !is_same(origin, http_request_header(q, "host"));
}

/* ---- Host header check ----------------------------------------------------------------------- */

static bool is_loopback(const char *peer) {
    return strncmp(peer, "ipv4:127.", 9) == 0 || strncmp(peer, "ipv6:[::1]", 10) == 0;
}

/* Returns the length of "name" in "name:port". */
static size_t name_len(const char *host) {
    const char *end = host[0] == '[' ? strchr(host, ']') : NULL;

    return end ? (size_t) (end + 1 - host) : strcspn(host, ":");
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

    return !host || is_address(host, len) || is_name_of(host, len, "localhost") ||
           is_name_of(host, len, replica_client_address(a->replica, a->o.node_id));
}

unsigned web_guard(const struct api *a, const struct http_request *q, const char **why) {
    if (is_foreign(q)) {
        *why = "cross-origin requests are not allowed";
        return 403;
    }
    if (fsm_access(replica_fsm(a->replica)) != FSM_ACCESS_TOKENS &&
        is_loopback(http_request_peer(q)) && !is_own_name(a, http_request_header(q, "host"))) {
        *why =
            "the Host header does not name this node; while authentication is off, use localhost "
            "or an IP address";
        return 421;
    }
    return 0;
}

/* ---- cookies --------------------------------------------------------------------------------- */

/* Returns true if the cookie may authenticate @q. Browsers send cookies automatically, so a request
 * other than GET must have a header that identifies its origin. */
static bool is_sure(const struct http_request *q) {
    return strcmp(q->method, "GET") == 0 || http_request_header(q, "sec-fetch-site") ||
           http_request_header(q, "origin");
}

const char *web_guard_token(const struct http_request *q, char room[WEB_TOKEN_BYTES_MAX]) {
    const char *header = http_request_header(q, "authorization");
    const char *cookies = http_request_header(q, "cookie");
    size_t len;

    if (header || !cookies || !is_sure(q))
        return header;
    while (strncmp(cookies, COOKIE, strlen(COOKIE)) != 0) {
        cookies += strcspn(cookies, ";");
        cookies += strspn(cookies, "; ");
        if (*cookies == '\0')
            return NULL;
    }
    cookies += strlen(COOKIE);
    len = strcspn(cookies, ";");
    if (len == 0 || len + 8 > WEB_TOKEN_BYTES_MAX)
        return NULL;
    (void) snprintf(room, WEB_TOKEN_BYTES_MAX, "Bearer %.*s", (int) len, cookies);
    return room;
}

void web_guard_set_cookie(const struct api *a, const char *token, struct http_answer *answer) {
    char text[WEB_TOKEN_BYTES_MAX + 128];

    (void) snprintf(text, sizeof(text), COOKIE "%s; Path=/; HttpOnly; SameSite=Strict%s%s",
                    token ? token + strlen("Bearer ") : "", token ? "" : "; Max-Age=0",
                    a->o.tls ? "; Secure" : "");
    http_answer_add(answer, "set-cookie", text);
}
