/* The Unix users that a node on loopback trusts without authentication (ADR-0142): its own user,
 * root, and those in the setting security.local_users.
 *
 * Both directions of a connection are checked, because another user could listen on the port of a
 * node that has exited. Thread: any. */
#pragma once

#include "base/err.h"

#include <sys/types.h>

#define LOCAL_USERS_MAX 32
/* A node passes the setting to its worker in this variable. If it is set, the gRPC client checks
 * the listener of each connection to a loopback address that does not use TLS. */
#define LOCAL_USERS_VARIABLE "CHRONOS_LOCAL_USERS"

struct local_users {
    uid_t others[LOCAL_USERS_MAX];
    size_t count;
    bool all;
};

/* Parses user names, numeric ids and "*", separated by commas. @list may be NULL. Looking up a name
 * can block. Returns false with the reason if the list is invalid. */
bool local_users_parse(const char *list, struct local_users *ret,
                       struct errtext *reterr) _must_check_;
/* Sets LOCAL_USERS_VARIABLE to the numeric ids. Call it before any thread starts. Returns 0 or
 * -errno. */
int local_users_export(const struct local_users *u) _must_check_;
/* Returns true if @u trusts @owner, which comes from socket_owner.h. Otherwise *reterr receives the
 * reason and the remedy, in which @party names the other end, such as "the client". */
bool local_users_admit(const struct local_users *u, uid_t owner, const char *party,
                       struct errtext *reterr) _must_check_;
/* Does the same for the listener to which @fd has connected, if it has a loopback address. */
bool local_users_admit_server(const struct local_users *u, int fd,
                              struct errtext *reterr) _must_check_;
