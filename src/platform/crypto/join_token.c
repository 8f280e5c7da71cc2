#include "platform/crypto/join_token.h"

#include "base/base64.h"

#include <errno.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define REPLACE "replace-"
#define EDITION_MARK "edition" /* precedes the last byte of a secret */
#define EDITION_MARK_AT (JOIN_TOKEN_SECRET_BYTES - sizeof(EDITION_MARK))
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

/* Parses the optional "replace-N:" at @p. Returns the rest of the text. A hash can start with the
 * same letters, but has no colon so early. */
static const char *parse_replace(const char *p, uint16_t *ret) {
    char digits[6];
    int len = 0;

    if (sscanf(p, REPLACE "%5[0-9]:%n", digits, &len) != 1 || len == 0 || digits[0] == '0' ||
        strtoul(digits, NULL, 10) > UINT16_MAX)
        return p;
    *ret = (uint16_t) strtoul(digits, NULL, 10);
    return p + len;
}

int join_token_parse(const char *text, struct join_token *ret, struct errtext *reterr) {
    const size_t secret_at = CODED_CHARS + 1, addresses_at = 2 * secret_at;
    struct join_token t = {0};
    const char *p =
        join_token_is(text) ? parse_replace(text + strlen(JOIN_TOKEN_PREFIX), &t.replaces) : "";

    if (strlen(p) <= addresses_at || p[secret_at - 1] != ':' || p[addresses_at - 1] != '@' ||
        !decode(p, t.authority) || !decode(p + secret_at, t.secret) ||
        strlen(p + addresses_at) >= sizeof(t.addresses))
        return errtext_fail(
            reterr, ERR_PROTO,
            "the join token is incomplete or invalid; copy the whole token that \"chronos "
            "cluster join-token\" printed");
    (void) snprintf(t.addresses, sizeof(t.addresses), "%s", p + addresses_at);
    *ret = t;
    return 0;
}

void join_token_set_edition(struct join_token *t, uint8_t edition) {
    ASSERT(edition > 0);
    memcpy(t->secret + EDITION_MARK_AT, EDITION_MARK, sizeof(EDITION_MARK));
    t->secret[JOIN_TOKEN_SECRET_BYTES - 1] = edition;
}

void join_token_print(const struct join_token *t, char out[JOIN_TOKEN_TEXT_BYTES]) {
    char hash[CODED_CHARS + 1], secret[CODED_CHARS + 1], replace[sizeof(REPLACE "65535:")] = "";

    if (t->replaces > 0)
        (void) snprintf(replace, sizeof(replace), REPLACE "%u:", t->replaces);
    (void) base64_encode_url(t->authority, sizeof(t->authority), hash);
    (void) base64_encode_url(t->secret, sizeof(t->secret), secret);
    (void) snprintf(out, JOIN_TOKEN_TEXT_BYTES, JOIN_TOKEN_PREFIX "%s%s:%s@%s", replace, hash,
                    secret, t->addresses);
}

int join_token_hash(const uint8_t secret[JOIN_TOKEN_SECRET_BYTES], uint8_t ret[32]) {
    return EVP_Digest(secret, JOIN_TOKEN_SECRET_BYTES, ret, NULL, EVP_sha256(), NULL) == 1
               ? 0
               : -ENOMEM;
}
