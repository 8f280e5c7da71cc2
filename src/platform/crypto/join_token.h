/* A join token: the one string that a new machine needs to come into a cluster.
 *
 *   chronos-join:HASH:SECRET@10.0.0.1:7400,10.0.0.2:7400
 *
 * HASH is the SHA-256 of the cluster's authority, by which the newcomer knows the cluster before it
 * says anything; SECRET is by which the cluster knows the newcomer. Both are base64url.
 * Thread: any. */
#pragma once

#include "base/err.h"

#define JOIN_TOKEN_PREFIX "chronos-join:"
#define JOIN_TOKEN_SECRET_BYTES 32
#define JOIN_TOKEN_ADDRESSES_BYTES 1024
#define JOIN_TOKEN_TEXT_BYTES (JOIN_TOKEN_ADDRESSES_BYTES + 128)

struct join_token {
    uint8_t authority[32];
    uint8_t secret[JOIN_TOKEN_SECRET_BYTES];
    char addresses[JOIN_TOKEN_ADDRESSES_BYTES]; /* "host:port[,host:port...]" of clients' ports */
};

/* Whether @text means to be one. */
bool join_token_is(const char *text);
/* 0, or ERR_PROTO with what is wrong. The addresses are not looked into. */
int join_token_parse(const char *text, struct join_token *ret, struct errtext *reterr) _must_check_;
void join_token_print(const struct join_token *t, char out[JOIN_TOKEN_TEXT_BYTES]);
/* What the cluster keeps of a secret. 0 or -ENOMEM. */
int join_token_hash(const uint8_t secret[JOIN_TOKEN_SECRET_BYTES], uint8_t ret[32]) _must_check_;
