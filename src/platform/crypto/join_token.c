#include "platform/crypto/join_token.h"

#include "base/base64.h"

#include <errno.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <string.h>

#define CODED_CHARS 43 /* 32 bytes in unpadded base64 */

/* Decodes 32 bytes from base64url. Returns false unless @in is the canonical encoding, so that no
 * two strings decode to the same value. */
static bool decode(const char in[CODED_CHARS], uint8_t ret[32]) {
    char again[CODED_CHARS + 1];

    if (base64_decode_url(in, CODED_CHARS, ret) != 32)
        return false;
    (void) base64_encode_url(ret, 32, again);
    return memcmp(in, again, CODED_CHARS) == 0;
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
                    "the join token is incomplete or invalid; copy the whole token that \"chronos "
                    "cluster join-token\" printed");
        return ERR_PROTO;
    }
    (void) snprintf(t.addresses, sizeof(t.addresses), "%s", addresses);
    *ret = t;
    return 0;
}

void join_token_print(const struct join_token *t, char out[JOIN_TOKEN_TEXT_BYTES]) {
    char hash[CODED_CHARS + 1], secret[CODED_CHARS + 1];

    (void) base64_encode_url(t->authority, sizeof(t->authority), hash);
    (void) base64_encode_url(t->secret, sizeof(t->secret), secret);
    (void) snprintf(out, JOIN_TOKEN_TEXT_BYTES, JOIN_TOKEN_PREFIX "%s:%s@%s", hash, secret,
                    t->addresses);
}

int join_token_hash(const uint8_t secret[JOIN_TOKEN_SECRET_BYTES], uint8_t ret[32]) {
    return EVP_Digest(secret, JOIN_TOKEN_SECRET_BYTES, ret, NULL, EVP_sha256(), NULL) == 1
               ? 0
               : -ENOMEM;
}
