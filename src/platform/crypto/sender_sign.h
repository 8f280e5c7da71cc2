/* Signatures of webhooks as standardwebhooks.com describes them. Thread: any. */
#pragma once

#include "base/bytes.h"
#include "base/err.h"

#define SENDER_SECRET_BYTES_MIN 24
#define SENDER_SECRET_BYTES_MAX 64
#define SENDER_SECRET_TEXT_BYTES 96 /* "whsec_", the longest secret in base64, the NUL */
#define SENDER_SECRETS_MAX 4        /* of one receiver, while it changes from one to another */
#define SENDER_SIGNATURES_BYTES (SENDER_SECRETS_MAX * 48 + 1)

/* 0; 1 = *reterr says what one secret, or several with spaces between them, must look like. */
int sender_sign_check(const char *secrets, struct errtext *reterr) _must_check_;
/* A new secret. 0 or -errno. */
int sender_sign_make(char out[SENDER_SECRET_TEXT_BYTES]) _must_check_;
/* "v1,..." for each secret, with a space between them: the HMAC-SHA256 of "ID.SECONDS.BODY".
 * 0; -ENOMEM; ERR_PROTO: @secrets are none. */
int sender_sign(const char *secrets, const char *id, int64_t at_s, struct slice body,
                char out[SENDER_SIGNATURES_BYTES]) _must_check_;
