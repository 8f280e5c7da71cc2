/* Finds the address, CA and token for the CLI. The sources, in order, are the environment, the file
 * saved by `chronos login`, and a node on this host whose data directory is ./chronos-data or
 * /var/lib/chronos.
 *
 * A saved token is sent only to the addresses that it was saved for, so that no other cluster
 * learns it. Thread: the caller's. */
#pragma once

#include "base/err.h"
#include "platform/crypto/token.h"

#include <limits.h>

#define LOGIN_ADDRESS_BYTES 1024

struct login {
    char address[LOGIN_ADDRESS_BYTES]; /* "host:port[,...]" */
    char ca[PATH_MAX];                 /* CHRONOS_TLS_CA at the time of login, or "" */
    char token[TOKEN_TEXT_BYTES];
};

/* Formats the path of the login file, which need not exist: $XDG_CONFIG_HOME/chronos/login or
 * ~/.config/chronos/login. Returns 0, -ENOENT if there is no home directory, or -ENAMETOOLONG. */
int login_path(char out[PATH_MAX]) _must_check_;
/* Writes the login file and creates its directories. Returns 0 or -errno. */
int login_write(const struct login *l) _must_check_;

/* Writes @text to the file next to the login file whose name ends in @suffix, and stores its path
 * in
 * @ret_path. Returns 0 or -errno. */
int login_write_next_to(const char *suffix, const char *text, char ret_path[PATH_MAX]) _must_check_;

/* Sets CHRONOS_TOKEN and CHRONOS_TLS_* in this process for the addresses @given, which may be NULL.
 * Variables that are already set are kept. Returns the addresses to use: @given, or else the saved
 * or local ones (stored in @l), or NULL if there are none. */
const char *login_apply(const char *given, struct login *l);
/* Reads the current token for @address from CHRONOS_TOKEN_FILE, or else from the login file.
 * Returns 0, or a negative error if there is none. */
int login_token(const char *address, char ret[TOKEN_TEXT_BYTES]) _must_check_;
/* Returns the path in CHRONOS_TOKEN_FILE, or NULL. */
const char *login_token_file(void);
/* Like login_apply(), but considers only a node that runs on this host. */
const char *login_local(struct login *l);
