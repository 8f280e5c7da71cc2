/* Reports this process's state to systemd, using the protocol of sd_notify(3).
 *
 * If NOTIFY_SOCKET is not set, these functions do nothing. A failed send is not retried, because
 * the next message carries a newer state. Thread: the caller's. */
#pragma once

#include "base/defs.h"

#include <stdint.h>

struct notify {
    int fd;               /* -1 if there is no service manager */
    uint64_t watchdog_ms; /* the process is killed if it sends nothing for this long; 0 = off */
};

/* Reads the settings from the environment and then unsets them, so that child processes do not act
 * as the service. */
void notify_open(struct notify *n);
void notify_close(struct notify *n);
/* Sends lines such as "READY=1\nSTATUS=serving", without a final newline. The limit is 511
 * bytes. */
void notify_send(const struct notify *n, const char *fmt, ...) _printf_(2, 3);
