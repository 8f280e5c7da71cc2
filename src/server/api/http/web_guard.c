/* What browsers do for other people's pages, and what this node lets them. See web.h.
 *
 * A page of somebody else can send requests here from the browser of a person who may come in.
 * Browsers say which page it was (Fetch Metadata, the Origin header), and nothing else than our own
 * pages may. A name that its owner has pointed at 127.0.0.1 makes his page "our own": where no
 * token is asked for, only names that are this node's are answered (DNS rebinding).
 * Thread: the loop's. */
#include "server/api/api_impl.h"
#include "server/api/http/web.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#define COOKIE "chronos_token="

/* ---- whose page ------------------------------------------------------------------------------ */

static bool is_word(const char *text, const char *word) {
    return strcasecmp(text, word) == 0;
}

/* "http://host:port" is the page's, "host:port" who was asked. */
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

/* ---- whose name ------------------------------------------------------------------------------ */

static bool is_loopback(const char *peer) {
    return strncmp(peer, "ipv4:127.", 9) == 0 || strncmp(peer, "ipv6:[::1]", 10) == 0;
}

/* The length of "name" in "name:port". */
static size_t name_len(const char *host) {
    const char *end = host[0] == '[' ? strchr(host, ']') : NULL;

    return end ? (size_t) (end + 1 - host) : strcspn(host, ":");
}

/* Nobody can point an address somewhere else. */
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

/* Browsers send the cookie by themselves: what changes something must come with a word on whose
 * page it was. */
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
