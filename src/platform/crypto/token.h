/* Tokens as clients carry them: "chr_ID_SECRET", and as nodes check them.
 *
 * The secret has 256 bits from the kernel, so its SHA-256 tells nobody anything, and needs no salt.
 * What it is not: it knows nothing of roles; the state machine has those
 * (core/fsm/access/tokens.h). Thread: any, one at a time. */
#pragma once

#include "base/bytes.h"
#include "base/err.h"

#define TOKEN_ID_BYTES 10
#define TOKEN_SECRET_BYTES 32
#define TOKEN_HASH_BYTES 32
#define TOKEN_TEXT_BYTES (4 + TOKEN_ID_BYTES + 1 + 2 * TOKEN_SECRET_BYTES + 1) /* with the NUL */

struct token {
    char id[TOKEN_ID_BYTES + 1]; /* no secret: it names the token */
    uint8_t secret[TOKEN_SECRET_BYTES];
};

/* A new one. 0, or -errno when the kernel gives no random bytes. */
int token_make(struct token *ret) _must_check_;
void token_print(const struct token *t, char out[TOKEN_TEXT_BYTES]);
/* 0, or ERR_PROTO: it is no token, whatever its secret is. */
int token_parse(const char *text, struct token *ret) _must_check_;

/* A file that only its owner may read, in place of one that was there. 0 or -errno. */
int token_file_write(const char *path, const char *text) _must_check_;
/* The first line of @path. 0; -errno; ERR_PROTO: there is no token in it. */
int token_file_read(const char *path, char ret[TOKEN_TEXT_BYTES]) _must_check_;

/* What hashes secrets, kept because making it costs more than a hash does. */
struct token_hasher;
struct token_hasher *token_hasher_new(void);                    /* NULL without memory */
struct token_hasher *token_hasher_free(struct token_hasher *h); /* NULL allowed; returns NULL */
DEFINE_CLEANUP(struct token_hasher *, token_hasher_free);
/* 0, or -ENOMEM. */
int token_hash(struct token_hasher *h, const struct token *t,
               uint8_t ret[TOKEN_HASH_BYTES]) _must_check_;
/* Whether two hashes are equal; how long it takes tells nothing of where they differ. */
bool token_equal(const uint8_t a[TOKEN_HASH_BYTES], const uint8_t b[TOKEN_HASH_BYTES]);
