#include "platform/os/notify.h"

#include "base/units.h"
#include "platform/os/files.h"

#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#define MESSAGE_BYTES 512

static bool connect_to(int fd, const char *path) {
    struct sockaddr_un to = {.sun_family = AF_UNIX};
    size_t len = strlen(path);

    if ((path[0] != '/' && path[0] != '@') || len < 2 || len >= sizeof(to.sun_path))
        return false;
    memcpy(to.sun_path, path, len);
    if (path[0] == '@') /* an abstract socket name: leading NUL, no terminator */
        to.sun_path[0] = '\0';
    return connect(fd, (const struct sockaddr *) &to,
                   (socklen_t) (offsetof(struct sockaddr_un, sun_path) + len)) == 0;
}

/* Returns the watchdog timeout in ms, or 0 if there is none. If WATCHDOG_PID names another process,
 * the watchdog does not apply, because this process merely inherited the variables. */
static uint64_t read_watchdog(void) {
    const char *usec = getenv("WATCHDOG_USEC"), *pid = getenv("WATCHDOG_PID");
    uint64_t us = 0, whom = (uint64_t) getpid();

    if (!usec || units_parse_uint(usec, &us, NULL) != 0 ||
        (pid && units_parse_uint(pid, &whom, NULL) != 0) || whom != (uint64_t) getpid())
        return 0;
    return us / 1000;
}

void notify_open(struct notify *n) {
    const char *path = getenv("NOTIFY_SOCKET");

    *n = (struct notify){.fd = -1};
    if (path) {
        n->fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
        if (n->fd >= 0 && !connect_to(n->fd, path))
            notify_close(n);
    }
    if (n->fd >= 0)
        n->watchdog_ms = read_watchdog();
    (void) unsetenv("NOTIFY_SOCKET");
    (void) unsetenv("WATCHDOG_USEC");
    (void) unsetenv("WATCHDOG_PID");
}

void notify_close(struct notify *n) {
    files_close(&n->fd);
}

void notify_send(const struct notify *n, const char *fmt, ...) {
    char text[MESSAGE_BYTES];
    va_list ap;
    int len;

    if (n->fd < 0)
        return;
    va_start(ap, fmt);
    len = vsnprintf(text, sizeof(text), fmt, ap);
    va_end(ap);
    if (len > 0)
        (void) !send(n->fd, text, MIN((size_t) len, sizeof(text) - 1), MSG_NOSIGNAL);
}
