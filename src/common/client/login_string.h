/* Parses and prints login strings. A login string is all that a user needs to reach a cluster:
 *
 *   chronos-login:TOKEN:CA@10.0.0.1:7400,10.0.0.2:7400
 *
 * CA is the base64 text of the CA certificates, separated by dots. It is empty if the cluster does
 * not use TLS. The string carries whole certificates, unlike a join token, because a server with an
 * external CA need not present its root. Thread: any. */
#pragma once

#include "common/client/login.h"

#define LOGIN_STRING_PREFIX "chronos-login:"
/* A terminal accepts lines of at most this length. */
#define LOGIN_STRING_BYTES 4096
#define LOGIN_STRING_CA_BYTES (2 * LOGIN_STRING_BYTES)

/* Returns true if @text has the prefix of a login string. */
bool login_string_is(const char *text);
/* Formats a login string. @ca is in PEM format, or "". Returns 0, or ERR_LIMIT if it is too long.
 */
int login_string_print(const char *token, const char *ca, const char *addresses,
                       char out[LOGIN_STRING_BYTES]) _must_check_;
/* Sets the address and the token of @l, and writes the CA certificates to @ca in PEM format.
 * Returns 0, or ERR_PROTO if @text is malformed. */
int login_string_parse(const char *text, struct login *l,
                       char ca[LOGIN_STRING_CA_BYTES]) _must_check_;
