#include "platform/crypto/join_token.h"

#include <errno.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <string.h>

#define CODED_CHARS 43 /* of 32 bytes, without padding */

static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

static void encode(const uint8_t in[32], char out[CODED_CHARS + 1]) {
    unsigned bits = 0, held = 0;
    size_t n = 0;

    for (size_t i = 0; i < 32; i++) {
        held = held << 8 | in[i];
        for (bits += 8; bits >= 6; bits -= 6)
            out[n++] = digits[held >> (bits - 6) & 63];
    }
    out[n++] = digits[held << (6 - bits) & 63];
    ASSERT(n == CODED_CHARS);
    out[n] = '\0';
}

static bool decode(const char in[CODED_CHARS], uint8_t ret[32]) {
    unsigned bits = 0, held = 0;
    size_t n = 0;

    for (size_t i = 0; i < CODED_CHARS; i++) {
        const char *d = in[i] ? strchr(digits, in[i]) : NULL;

        if (!d)
            return false;
        held = held << 6 | (unsigned) (d - digits);
        bits += 6;
        if (bits >= 8) {
            bits -= 8;
            ret[n++] = (uint8_t) (held >> bits);
        }
    }
    ASSERT(n == 32);
    return (held & ((1U << bits) - 1)) == 0; /* one text for each value */
}

bool join_token_is(const char *text) {
    return strncmp(text, JOIN_TOKEN_PREFIX, strlen(JOIN_TOKEN_PREFIX)) == 0;
}

int join_token_parse(const char *text, struct join_token *ret, struct errtext *reterr) {
    const char *hash = text + strlen(JOIN_TOKEN_PREFIX);
    const char *secret = hash + CODED_CHARS + 1;
    const char *addresses = secret + CODED_CHARS + 1;
    struct join_token t;

    if (!join_token_is(text) || strlen(text) <= (size_t) (addresses - text) || secret[-1] != ':' ||
        addresses[-1] != '@' || !decode(hash, t.authority) || !decode(secret, t.secret) ||
        strlen(addresses) >= sizeof(t.addresses)) {
        errtext_set(reterr,
                    "this is no whole join token; copy all of what \"chronos cluster "
                    "join-token\" printed");
        return ERR_PROTO;
    }
    (void) snprintf(t.addresses, sizeof(t.addresses), "%s", addresses);
    *ret = t;
    return 0;
}

void join_token_print(const struct join_token *t, char out[JOIN_TOKEN_TEXT_BYTES]) {
    char hash[CODED_CHARS + 1], secret[CODED_CHARS + 1];

    encode(t->authority, hash);
    encode(t->secret, secret);
    (void) snprintf(out, JOIN_TOKEN_TEXT_BYTES, JOIN_TOKEN_PREFIX "%s:%s@%s", hash, secret,
                    t->addresses);
}

int join_token_hash(const uint8_t secret[JOIN_TOKEN_SECRET_BYTES], uint8_t ret[32]) {
    return EVP_Digest(secret, JOIN_TOKEN_SECRET_BYTES, ret, NULL, EVP_sha256(), NULL) == 1
               ? 0
               : -ENOMEM;
}
