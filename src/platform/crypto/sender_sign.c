#include "platform/crypto/sender_sign.h"

#include <errno.h>
#include <inttypes.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>

#define PREFIX "whsec_"
#define HASH_BYTES 32

/* Decodes the first secret of the space-separated list @at, and points *ret_next at the next one.
 * Returns its length, or 0 if it is invalid. */
static size_t next_secret(const char *at, uint8_t out[SENDER_SECRET_BYTES_MAX + 3],
                          const char **ret_next) {
    size_t len = strcspn(at, " "), prefix = strlen(PREFIX), padding = 0;
    int n;

    *ret_next = at + len + (at[len] == ' ');
    if (len <= prefix || len >= SENDER_SECRET_TEXT_BYTES || strncmp(at, PREFIX, prefix) != 0)
        return 0;
    at += prefix;
    len -= prefix;
    while (padding < 2 && padding < len && at[len - 1 - padding] == '=')
        padding++;
    if (len % 4 != 0 || len / 4 * 3 > SENDER_SECRET_BYTES_MAX + 2)
        return 0;
    n = EVP_DecodeBlock(out, (const unsigned char *) at, (int) len);
    if (n < SENDER_SECRET_BYTES_MIN + (int) padding || n - (int) padding > SENDER_SECRET_BYTES_MAX)
        return 0;
    return (size_t) n - padding;
}

int sender_sign_check(const char *secrets, struct errtext *reterr) {
    uint8_t secret[SENDER_SECRET_BYTES_MAX + 3];
    size_t count = 0;

    while (*secrets) {
        if (next_secret(secrets, secret, &secrets) == 0)
            return errtext_fail(
                reterr, 1,
                "must be whsec_ followed by 24 to 64 random bytes in base64, for example "
                "whsec_$(openssl rand -base64 32)");
        if (++count > SENDER_SECRETS_MAX)
            return errtext_fail(reterr, 1, "at most %d secrets can be in use at a time",
                                SENDER_SECRETS_MAX);
    }
    return 0;
}

int sender_sign_make(char out[SENDER_SECRET_TEXT_BYTES]) {
    uint8_t secret[32];

    if (getrandom(secret, sizeof(secret), 0) != (ssize_t) sizeof(secret))
        return -EIO;
    memcpy(out, PREFIX, strlen(PREFIX));
    (void) EVP_EncodeBlock((unsigned char *) out + strlen(PREFIX), secret, sizeof(secret));
    return 0;
}

int sender_sign(const char *secrets, const char *id, int64_t at_s, struct slice body,
                char out[SENDER_SIGNATURES_BYTES]) {
    uint8_t secret[SENDER_SECRET_BYTES_MAX + 3], hash[EVP_MAX_MD_SIZE];
    size_t head_len, at = 0;
    unsigned hash_len;
    char *signed_text;
    int r = 0;

    ASSERT(!strchr(id, '.'));
    signed_text = malloc(strlen(id) + 32 + body.len);
    if (!signed_text)
        return -ENOMEM;
    head_len = (size_t) snprintf(signed_text, strlen(id) + 32, "%s.%" PRId64 ".", id, at_s);
    if (body.len > 0)
        memcpy(signed_text + head_len, body.data, body.len);
    out[0] = '\0';
    for (size_t i = 0; r == 0 && *secrets; i++) {
        size_t len = i < SENDER_SECRETS_MAX ? next_secret(secrets, secret, &secrets) : 0;

        if (len == 0) {
            r = ERR_PROTO;
        } else if (!HMAC(EVP_sha256(), secret, (int) len, (const unsigned char *) signed_text,
                         head_len + body.len, hash, &hash_len)) {
            r = -ENOMEM;
        } else {
            ASSERT(hash_len == HASH_BYTES);
            at += (size_t) snprintf(out + at, SENDER_SIGNATURES_BYTES - at, "%sv1,",
                                    at > 0 ? " " : "");
            at += (size_t) EVP_EncodeBlock((unsigned char *) out + at, hash, HASH_BYTES);
        }
    }
    explicit_bzero(secret, sizeof(secret));
    free(signed_text);
    return r;
}
