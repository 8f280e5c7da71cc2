#include "base/address.h"

#include "base/units.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <string.h>

/* Copies the host of @address to @out, without brackets and port. An overlong host becomes "". */
static void host_of(const char *address, char out[ADDRESS_HOST_BYTES_MAX]) {
    const char *end = strrchr(address, ':');
    size_t len;

    if (address[0] == '[') {
        address++;
        end = strchr(address, ']');
    } else if (end && memchr(address, ':', (size_t) (end - address))) {
        end = NULL; /* an IPv6 address without a port */
    }
    len = end ? (size_t) (end - address) : strlen(address);
    if (len >= ADDRESS_HOST_BYTES_MAX)
        len = 0;
    memcpy(out, address, len);
    out[len] = '\0';
}

/* Returns true if @host is an IPv4 address or an IPv4-mapped IPv6 address, and stores it in
 * *ret. */
static bool is_v4(const char *host, uint32_t *ret) {
    struct in_addr v4;
    struct in6_addr v6;

    if (inet_pton(AF_INET, host, &v4) != 1) {
        if (inet_pton(AF_INET6, host, &v6) != 1 || !IN6_IS_ADDR_V4MAPPED(&v6))
            return false;
        memcpy(&v4, v6.s6_addr + 12, sizeof(v4));
    }
    *ret = ntohl(v4.s_addr);
    return true;
}

bool address_is_loopback(const char *address) {
    char host[ADDRESS_HOST_BYTES_MAX];
    struct in6_addr v6;
    uint32_t v4;

    host_of(address, host);
    if (strcmp(host, "localhost") == 0)
        return true;
    if (is_v4(host, &v4))
        return v4 >> 24 == 127;
    return inet_pton(AF_INET6, host, &v6) == 1 && IN6_IS_ADDR_LOOPBACK(&v6);
}

bool address_is_wildcard(const char *address) {
    char host[ADDRESS_HOST_BYTES_MAX];
    struct in6_addr v6;
    uint32_t v4;

    host_of(address, host);
    if (is_v4(host, &v4))
        return v4 == 0;
    return inet_pton(AF_INET6, host, &v6) == 1 && IN6_IS_ADDR_UNSPECIFIED(&v6);
}

/* Accepts the characters of DNS names and of IP addresses, including a zone: fe80::1%eth0. */
static bool is_host(const char *host, size_t len) {
    for (size_t i = 0; i < len; i++)
        if (!isalnum((unsigned char) host[i]) && !strchr(".-_:%", host[i]))
            return false;
    return len > 0 && len < ADDRESS_HOST_BYTES_MAX;
}

static void explain(const char *text, struct errtext *reterr) {
    errtext_set(reterr,
                "\"%.128s\" is not HOST:PORT; use a form such as 127.0.0.1:7400 or [::1]:7400, "
                "with a port from 1 to 65535",
                text);
}

int address_parse(const char *text, struct address *ret, struct errtext *reterr) {
    const char *colon = strrchr(text, ':');
    const char *host = text;
    size_t len = colon ? (size_t) (colon - text) : 0;
    uint64_t port = 0;

    if (len >= 2 && host[0] == '[' && host[len - 1] == ']') {
        host++;
        len -= 2;
    } else if (memchr(host, ':', len)) {
        len = 0; /* an IPv6 address without brackets: the port is ambiguous */
    }
    if (!colon || !is_host(host, len) || units_parse_uint(colon + 1, &port, NULL) != 0 ||
        port > UINT16_MAX) {
        explain(text, reterr);
        return ERR_CONFIG;
    }
    memcpy(ret->host, host, len);
    ret->host[len] = '\0';
    ret->port = (uint16_t) port;
    return 0;
}

int address_check(const char *text, struct errtext *reterr) {
    struct address a;

    if (address_parse(text, &a, NULL) == 0 && a.port > 0)
        return 0;
    explain(text, reterr);
    return 1;
}

bool address_equal(const struct address *a, const struct address *b) {
    return a->port == b->port && strcmp(a->host, b->host) == 0;
}
