/* Signs webhooks according to the Standard Webhooks specification (standardwebhooks.com). Thread:
 * any. */
#pragma once

#include "base/bytes.h"
#include "base/err.h"

#define SENDER_SECRET_BYTES_MIN 24
#define SENDER_SECRET_BYTES_MAX 64
#define SENDER_SECRET_TEXT_BYTES 96 /* "whsec_", the longest secret in base64, and a NUL */
/* A notifier can have several secrets at once, so that they can be rotated. */
#define SENDER_SECRETS_MAX 4
#define SENDER_SIGNATURES_BYTES (SENDER_SECRETS_MAX * 48 + 1)

/* Checks a space-separated list of secrets. Returns 0, or 1 with the expected format in *reterr. */
int sender_sign_check(const char *secrets, struct errtext *reterr) _must_check_;
/* Generates a secret. Returns 0 or -errno. */
int sender_sign_make(char out[SENDER_SECRET_TEXT_BYTES]) _must_check_;
/* Computes the HMAC-SHA256 of "ID.SECONDS.BODY" with each secret, and writes them as "v1,...",
 * separated by spaces. Returns 0, -ENOMEM, or ERR_PROTO if @secrets is invalid. */
int sender_sign(const char *secrets, const char *id, int64_t at_s, struct slice body,
                char out[SENDER_SIGNATURES_BYTES]) _must_check_;
