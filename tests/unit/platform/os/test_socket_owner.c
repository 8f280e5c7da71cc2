/* Goal: both sources of socket_owner.c find the owner of an open socket, and none for a closed one.
 * Method: the test connects to its own listeners. A seccomp filter then denies netlink sockets, as
 * a sandbox would, so that the lookups read /proc. As root, it gives the sockets to another user.
 */
#include "platform/os/socket_owner.h"

#include "base/defs.h"

#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <netdb.h>
#include <netinet/in.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/fsuid.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cmocka.h>

static uid_t owner(void) {
    return geteuid() == 0 ? 65534 : geteuid();
}

/* Returns a socket that is bound or connected to @host, or -1 if the host lacks that address. */
static int open_socket(const char *host, in_port_t port) {
    const struct addrinfo hints = {.ai_flags = AI_NUMERICHOST, .ai_socktype = SOCK_STREAM};
    struct addrinfo *at = NULL;
    int fd;

    assert_int_equal(getaddrinfo(host, NULL, &hints, &at), 0);
    ((struct sockaddr_in *) (void *) at->ai_addr)->sin_port = port;
    (void) setfsuid(owner());
    fd = socket(at->ai_family, SOCK_STREAM, 0);
    (void) setfsuid(geteuid());
    if (fd >= 0 && (port == 0 ? bind(fd, at->ai_addr, at->ai_addrlen)
                              : connect(fd, at->ai_addr, at->ai_addrlen)) < 0) {
        (void) close(fd);
        fd = -1;
    }
    freeaddrinfo(at);
    return fd;
}

static void check_pair(const char *listen_host, const char *connect_host) {
    const int listener = open_socket(listen_host, 0);
    struct sockaddr_in6 own = {0};
    socklen_t len = sizeof(own);
    int client, accepted;

    assert_int_equal(listen(listener, 1), 0);
    assert_int_equal(getsockname(listener, (struct sockaddr *) &own, &len), 0);
    client = open_socket(connect_host, own.sin6_port);
    assert_true(socket_peer_is_loopback(client));
    assert_int_equal(socket_owner_of_listener(listener), owner());
    assert_int_equal(socket_owner_of_server(client), owner());
    accepted = accept(listener, NULL, NULL);
    assert_int_equal(socket_owner_of_client(accepted), owner());
    (void) close(client);
    assert_int_equal(socket_owner_of_client(accepted), SOCKET_OWNER_UNKNOWN);
    (void) close(accepted);
    (void) close(listener);
}

static void test_owners(_unused_ void **state) {
    const int probe = open_socket("::1", 0);

    check_pair("127.0.0.1", "127.0.0.1");
    if (probe < 0) {
        print_message("SKIPPED: this host has no IPv6 loopback address\n");
        return;
    }
    (void) close(probe);
    check_pair("::1", "::1");
    check_pair("127.0.0.1", "::ffff:127.0.0.1");
    check_pair("::ffff:127.0.0.1", "127.0.0.1");
}

/* The filter is permanent, so this test is the last. */
static void test_without_netlink(void **state) {
    struct sock_filter steps[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_socket, 0, 3),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, AF_NETLINK, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EAFNOSUPPORT),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    const struct sock_fprog program = {ARRAY_LEN(steps), steps};

    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) < 0 ||
        prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) < 0) {
        print_message("SKIPPED: this system has no seccomp filters\n");
        return;
    }
    assert_int_equal(socket(AF_NETLINK, SOCK_DGRAM, 0), -1);
    test_owners(state);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_owners),
        cmocka_unit_test(test_without_netlink),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
