/* See local_users.h. */
#include "platform/os/local_users.h"

#include "platform/os/socket_owner.h"

#include <errno.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define NAME_BYTES 256
#define PASSWD_BYTES 16384

/* Returns the id of the user with the name or number @name, or SOCKET_OWNER_UNKNOWN. */
static uid_t look_up(const char *name) {
    struct passwd entry, *found = NULL;
    char strings[PASSWD_BYTES];

    if (name[0] != '\0' && name[strspn(name, "0123456789")] == '\0')
        return (uid_t) MIN(strtoull(name, NULL, 10), (unsigned long long) SOCKET_OWNER_UNKNOWN);
    (void) getpwnam_r(name, &entry, strings, sizeof(strings), &found);
    return found ? found->pw_uid : SOCKET_OWNER_UNKNOWN;
}

bool local_users_parse(const char *list, struct local_users *ret, struct errtext *reterr) {
    struct local_users u = {0};

    for (const char *p = list; p && *(p += strspn(p, ", ")) != '\0'; p += strcspn(p, ", ")) {
        char name[NAME_BYTES];

        (void) snprintf(name, sizeof(name), "%.*s", (int) strcspn(p, ", "), p);
        if (strcmp(name, "*") == 0) {
            u.all = true;
            continue;
        }
        if (u.count == LOCAL_USERS_MAX)
            return errtext_fail(reterr, false,
                                "has more than %d users; enable authentication instead",
                                LOCAL_USERS_MAX);
        u.others[u.count] = look_up(name);
        if (u.others[u.count++] == SOCKET_OWNER_UNKNOWN)
            return errtext_fail(reterr, false,
                                "this host has no user \"%s\"; list user names or numeric ids, or "
                                "use \"*\" for all users",
                                name);
    }
    *ret = u;
    return true;
}

int local_users_export(const struct local_users *u) {
    char list[LOCAL_USERS_MAX * sizeof("4294967295,") + sizeof("*")];
    size_t len = 0;

    for (size_t i = 0; i < u->count; i++)
        len += (size_t) snprintf(list + len, sizeof(list) - len, "%u,", u->others[i]);
    (void) snprintf(list + len, sizeof(list) - len, "%s", u->all ? "*" : "");
    return setenv(LOCAL_USERS_VARIABLE, list, 1) < 0 ? -errno : 0;
}

bool local_users_admit(const struct local_users *u, uid_t owner, const char *party,
                       struct errtext *reterr) {
    if (u->all || owner == 0 || owner == geteuid())
        return true;
    for (size_t i = 0; i < u->count; i++)
        if (u->others[i] == owner)
            return true;
    if (owner == SOCKET_OWNER_UNKNOWN)
        return errtext_fail(reterr, false,
                            "the system does not show the Unix user of %s; to trust all users, set "
                            "security.local_users to \"*\"",
                            party);
    return errtext_fail(reterr, false,
                        "%s runs as uid %u, but the node trusts only its own user (uid %u), root, "
                        "and the users in security.local_users",
                        party, owner, geteuid());
}

bool local_users_admit_server(const struct local_users *u, int fd, struct errtext *reterr) {
    return u->all || !socket_peer_is_loopback(fd) ||
           local_users_admit(u, socket_owner_of_server(fd), "the listener on that port", reterr);
}
