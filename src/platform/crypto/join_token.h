/* Parses and prints join tokens. A join token is all that a new machine needs to join a cluster:
 *
 *   chronos-join:HASH:SECRET@10.0.0.1:7400,10.0.0.2:7400
 *
 * HASH is the SHA-256 of the CA certificate. The machine uses it to authenticate the cluster before
 * sending anything. SECRET authenticates the machine to the cluster. Both are in base64url.
 *
 * With "replace-3:" before HASH, the new node asks to replace node 3. The cluster does not store
 * this part, because every node that it admits may change the membership.
 *
 * The first 24 bytes of the secret are random. The rest is the edition that a machine of release
 * 0.9.0 inherits when it joins.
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
    uint16_t replaces;                          /* the id of the node to replace, or 0 */
    char addresses[JOIN_TOKEN_ADDRESSES_BYTES]; /* client addresses, separated by commas */
};

/* Returns true if @text has the prefix of a join token. */
bool join_token_is(const char *text);
/* Parses @text without validating the addresses. Returns 0, or ERR_PROTO with *reterr. */
int join_token_parse(const char *text, struct join_token *ret, struct errtext *reterr) _must_check_;
/* Puts @edition into the secret. Call it before the secret is hashed. */
void join_token_set_edition(struct join_token *t, uint8_t edition);
void join_token_print(const struct join_token *t, char out[JOIN_TOKEN_TEXT_BYTES]);
/* Computes the hash of @secret that the cluster stores. Returns 0 or -ENOMEM. */
int join_token_hash(const uint8_t secret[JOIN_TOKEN_SECRET_BYTES], uint8_t ret[32]) _must_check_;
