/* Generates, parses and hashes API tokens of the form "chr_ID_SECRET".
 *
 * The secret consists of 256 random bits, so its SHA-256 reveals nothing and needs no salt. Roles
 * are stored in the state machine (core/fsm/access/tokens.h). Thread: any, one at a time. */
#pragma once

#include "base/bytes.h"
#include "base/err.h"

#define TOKEN_ID_BYTES 10
#define TOKEN_SECRET_BYTES 32
#define TOKEN_HASH_BYTES 32
#define TOKEN_TEXT_BYTES (4 + TOKEN_ID_BYTES + 1 + 2 * TOKEN_SECRET_BYTES + 1) /* with the NUL */

struct token {
    char id[TOKEN_ID_BYTES + 1]; /* public; identifies the token */
    uint8_t secret[TOKEN_SECRET_BYTES];
};

/* Generates a token. Returns 0, or -errno if the kernel provides no random bytes. */
int token_make(struct token *ret) _must_check_;
void token_print(const struct token *t, char out[TOKEN_TEXT_BYTES]);
/* Parses @text. Returns 0, or ERR_PROTO if it does not have the form of a token. */
int token_parse(const char *text, struct token *ret) _must_check_;

/* A browser session has the form "chs_ID_DATA". DATA is the token's secret and the session's expiry
 * time, encrypted with a key that is derived from the token's stored hash. Every node can thus
 * verify a session, but neither a session nor the stored hash reveals the token alone. */
#define TOKEN_SESSION_PREFIX "chs_"
#define TOKEN_SESSION_TEXT_BYTES 128 /* an upper bound */

/* Writes a session for @t, whose hash is @hash. Returns 0 or a negative error. */
int token_session_make(const struct token *t, const uint8_t hash[TOKEN_HASH_BYTES],
                       int64_t expires_ms, char out[TOKEN_SESSION_TEXT_BYTES]) _must_check_;
/* Returns the id of the token that the session @text names, or an empty slice if it is malformed.
 */
struct slice token_session_id(const char *text);
/* Decrypts the session @text. The caller must verify *ret like any other token, and check the
 * expiry time. Returns 0, or ERR_PROTO if the session was altered or does not belong to @hash. */
int token_session_open(const char *text, const uint8_t hash[TOKEN_HASH_BYTES], struct token *ret,
                       int64_t *ret_expires_ms) _must_check_;

/* Replaces @path with a file of mode 0600 that contains @text and a newline. Returns 0 or
 * -errno. */
int token_file_write(const char *path, const char *text) _must_check_;
/* Reads a token from the first line of @path. Returns 0, -errno, or ERR_PROTO if it is
 * malformed. */
int token_file_read(const char *path, char ret[TOKEN_TEXT_BYTES]) _must_check_;

/* A reusable SHA-256 context. Creating one costs more than computing a hash. */
struct token_hasher;
struct token_hasher *token_hasher_new(void);                    /* NULL if out of memory */
struct token_hasher *token_hasher_free(struct token_hasher *h); /* NULL allowed; returns NULL */
DEFINE_CLEANUP(struct token_hasher *, token_hasher_free);
/* Hashes the secret of @t. Returns 0 or -ENOMEM. */
int token_hash(struct token_hasher *h, const struct token *t,
               uint8_t ret[TOKEN_HASH_BYTES]) _must_check_;
/* Compares two hashes in constant time. Returns true if they are equal. */
bool token_equal(const uint8_t a[TOKEN_HASH_BYTES], const uint8_t b[TOKEN_HASH_BYTES]);
