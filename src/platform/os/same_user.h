/* Restricts the loopback connections of a node or worker to the user that runs it.
 *
 * `chronos dev --private` sets the variable below for its processes. Both directions are checked,
 * because another user could listen on the port of a node that has exited. Root is always trusted.
 * A check reads the kernel's socket tables, which takes milliseconds. Thread: any. */
#pragma once

#include <netinet/in.h>
#include <stdbool.h>

/* Its value lists the client ports of the cluster, separated by commas. */
#define SAME_USER_VARIABLE "CHRONOS_SAME_USER"

/* Returns true if this user or root has an open TCP socket with these addresses. If @remote is
 * NULL, the socket must be a listener. */
bool same_user_owns(const struct sockaddr_in *local, const struct sockaddr_in *remote);
/* Returns true if the variable is not set, or if the other end of the connected socket @fd belongs
 * to this user or root. */
bool same_user_admits(int fd, bool is_outgoing);
