/* See socket_owner.h. */
#include "platform/os/socket_owner.h"

#include "base/defs.h"
#include "platform/os/files.h"

#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#define PASSES 3 /* a table that changes while it is read can omit a row */
#define ROW_ADDRESS_BYTES sizeof("00000000000000000000000000000000:0000")

/* One end of a connection. An IPv4 address is mapped to IPv6. */
struct endpoint {
    struct in6_addr address;
    in_port_t port; /* in network order */
};

/* The addresses of a socket. For a listener, all bytes of `remote` are zero. */
struct wanted {
    struct endpoint local, remote;
};

/* Reads the address of @fd, or that of its peer. Returns false if the connection has been reset. */
static bool read_endpoint(int fd, bool of_peer, struct endpoint *ret) {
    union {
        struct sockaddr_in6 in6; /* the largest member */
        struct sockaddr_in in4;
        struct sockaddr any;
    } a = {0};
    socklen_t len = sizeof(a);

    if ((of_peer ? getpeername(fd, &a.any, &len) : getsockname(fd, &a.any, &len)) < 0)
        return false;
    if (a.any.sa_family == AF_INET6) {
        *ret = (struct endpoint){a.in6.sin6_addr, a.in6.sin6_port};
        return true;
    }
    *ret = (struct endpoint){.port = a.in4.sin_port};
    ret->address.s6_addr32[2] = htonl(0xffff);
    ret->address.s6_addr32[3] = a.in4.sin_addr.s_addr;
    return a.any.sa_family == AF_INET;
}

/* Returns true and sets *ret if the kernel has responded with a socket. */
static bool ask_kernel(const struct wanted *w, uid_t *ret) {
    const bool is_v4 = IN6_IS_ADDR_V4MAPPED(&w->local.address);
    const size_t skipped = is_v4 ? 12 : 0;
    struct {
        struct nlmsghdr header;
        struct inet_diag_req_v2 body;
    } request = {{.nlmsg_len = sizeof(request),
                  .nlmsg_type = SOCK_DIAG_BY_FAMILY,
                  .nlmsg_flags = NLM_F_REQUEST},
                 {.sdiag_family = is_v4 ? AF_INET : AF_INET6,
                  .sdiag_protocol = IPPROTO_TCP,
                  .idiag_states = UINT32_MAX,
                  .id = {.idiag_sport = w->local.port,
                         .idiag_dport = w->remote.port,
                         .idiag_cookie = {INET_DIAG_NOCOOKIE, INET_DIAG_NOCOOKIE}}}};
    struct {
        struct nlmsghdr header;
        struct inet_diag_msg body;
    } response;
    _cleanup_(files_close) int fd =
        socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);

    memcpy(request.body.id.idiag_src, w->local.address.s6_addr + skipped, 16 - skipped);
    memcpy(request.body.id.idiag_dst, w->remote.address.s6_addr + skipped, 16 - skipped);
    /* The kernel queues its response before send() returns. */
    if (fd < 0 || send(fd, &request, sizeof(request), 0) < 0 ||
        recv(fd, &response, sizeof(response), MSG_DONTWAIT) != (ssize_t) sizeof(response) ||
        response.header.nlmsg_type != SOCK_DIAG_BY_FAMILY)
        return false;
    /* If there is no such connection, the kernel reports a listener on the same port. A socket that
     * its process has closed has the inode 0, and may appear to belong to root. */
    *ret = response.body.id.idiag_dport == w->remote.port && response.body.idiag_inode != 0
               ? response.body.idiag_uid
               : SOCKET_OWNER_UNKNOWN;
    return true;
}

/* Returns @out, which receives @e in the format of /proc/net/tcp, or else of /proc/net/tcp6. */
static const char *print_endpoint(struct endpoint e, bool is_v4, char out[ROW_ADDRESS_BYTES]) {
    size_t len = 0;

    for (size_t i = is_v4 ? 3 : 0; i < 4; i++)
        len +=
            (size_t) snprintf(out + len, ROW_ADDRESS_BYTES - len, "%08X", e.address.s6_addr32[i]);
    (void) snprintf(out + len, ROW_ADDRESS_BYTES - len, ":%04X", ntohs(e.port));
    return out;
}

static uid_t search_table(const struct wanted *w, bool is_v4) {
    char local[ROW_ADDRESS_BYTES], remote[ROW_ADDRESS_BYTES], key[2 * ROW_ADDRESS_BYTES + 4];
    char line[256], uid[16], inode[24];
    FILE *f = fopen(is_v4 ? "/proc/self/net/tcp" : "/proc/self/net/tcp6", "re");
    uid_t owner = SOCKET_OWNER_UNKNOWN;

    if (!f)
        return owner;
    (void) snprintf(key, sizeof(key), ": %s %s ", print_endpoint(w->local, is_v4, local),
                    print_endpoint(w->remote, is_v4, remote));
    while (owner == SOCKET_OWNER_UNKNOWN && fgets(line, sizeof(line), f))
        if (strstr(line, key) &&
            sscanf(line, "%*s %*s %*s %*s %*s %*s %*s %15s %*s %23s", uid, inode) == 2 &&
            strcmp(inode, "0") != 0)
            owner = (uid_t) strtoul(uid, NULL, 10);
    (void) fclose(f);
    return owner;
}

/* An IPv6 socket can also have IPv4 addresses, and a listener can have the wildcard address. */
static uid_t search_tables(const struct wanted *w) {
    const struct wanted wildcard = {.local.port = w->local.port};
    const bool is_v4 = IN6_IS_ADDR_V4MAPPED(&w->local.address);
    uid_t owner = SOCKET_OWNER_UNKNOWN;

    for (int i = 0; i < (w->remote.port == 0 ? 2 : 1); i++) {
        if (owner == SOCKET_OWNER_UNKNOWN && is_v4)
            owner = search_table(i == 0 ? w : &wildcard, /* is_v4= */ true);
        if (owner == SOCKET_OWNER_UNKNOWN)
            owner = search_table(i == 0 ? w : &wildcard, /* is_v4= */ false);
    }
    return owner;
}

static uid_t find(const struct wanted *w) {
    uid_t owner = SOCKET_OWNER_UNKNOWN;

    if (ask_kernel(w, &owner))
        return owner;
    for (int i = 0; i < PASSES && owner == SOCKET_OWNER_UNKNOWN; i++)
        owner = search_tables(w);
    return owner;
}

uid_t socket_owner_of_client(int fd) {
    struct wanted w = {0};

    return read_endpoint(fd, /* of_peer= */ true, &w.local) &&
                   read_endpoint(fd, /* of_peer= */ false, &w.remote)
               ? find(&w)
               : SOCKET_OWNER_UNKNOWN;
}

uid_t socket_owner_of_server(int fd) {
    struct wanted w = {0};

    return read_endpoint(fd, /* of_peer= */ true, &w.local) ? find(&w) : SOCKET_OWNER_UNKNOWN;
}

uid_t socket_owner_of_listener(int fd) {
    struct wanted w = {0};

    return read_endpoint(fd, /* of_peer= */ false, &w.local) ? find(&w) : SOCKET_OWNER_UNKNOWN;
}

bool socket_peer_is_loopback(int fd) {
    struct endpoint e;

    return !read_endpoint(fd, /* of_peer= */ true, &e) || IN6_IS_ADDR_LOOPBACK(&e.address) ||
           (IN6_IS_ADDR_V4MAPPED(&e.address) && e.address.s6_addr[12] == 127);
}
