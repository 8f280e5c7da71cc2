/* Where the command line finds address, authority and token: the environment, then what `chronos
 * login` has kept, then a node that runs on this host with its data in ./chronos-data or, as
 * that of the service, in /var/lib/chronos.
 *
 * A token that was kept is shown only to the addresses it was kept for: another cluster would learn
 * it. Thread: the caller's. */
#pragma once

#include "base/err.h"
#include "platform/crypto/token.h"

#include <limits.h>

#define LOGIN_ADDRESS_BYTES 1024

struct login {
    char address[LOGIN_ADDRESS_BYTES]; /* "host:port[,...]" */
    char ca[PATH_MAX];                 /* "": as it was without TLS, or CHRONOS_TLS_CA says it */
    char token[TOKEN_TEXT_BYTES];
};

/* The file, which need not exist: $XDG_CONFIG_HOME/chronos/login or ~/.config/chronos/login.
 * 0; -ENOENT: there is no home; -ENAMETOOLONG. */
int login_path(char out[PATH_MAX]) _must_check_;
/* 0; -ENOENT: nobody is logged in; another -errno; ERR_PROTO. */
int login_read(struct login *ret) _must_check_;
/* 0 or -errno. The directories are made. */
int login_write(const struct login *l) _must_check_;

/* Set CHRONOS_TOKEN and CHRONOS_TLS_... of this process, unless they are set, for a client of the
 * addresses @given, NULL: none were. Returns the addresses to use: @given, or those kept in @l or
 * found there; NULL: there are none. */
const char *login_apply(const char *given, struct login *l);
/* The same of a node that runs on this host alone. */
const char *login_local(struct login *l);
