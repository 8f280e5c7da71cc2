/* Telling the service manager how this process is: systemd's notification protocol, one datagram of
 * lines to the socket that the environment names (sd_notify(3)).
 *
 * Without such a socket all of it does nothing. A message that does not get through is lost: the
 * next one says the newer state anyway. Thread: the caller's. */
#pragma once

#include "base/defs.h"

#include <stdint.h>

struct notify {
    int fd;               /* -1: nobody wants to be told */
    uint64_t watchdog_ms; /* the process is killed when it is silent for so long; 0: it is not */
};

/* Take what the environment says, and take it out of there: the processes that this one starts are
 * no service of their own. */
void notify_open(struct notify *n);
void notify_close(struct notify *n);
/* Lines such as "READY=1\nSTATUS=serving", without a last line end. At most 511 bytes. */
void notify_send(const struct notify *n, const char *fmt, ...) _printf_(2, 3);
