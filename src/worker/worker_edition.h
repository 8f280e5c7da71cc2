/* Chooses the edition of `chronos worker`, and fills in the options that depend on it. Thread: the
 * caller's, before the worker starts. */
#pragma once

#include "platform/crypto/join_token.h"
#include "worker/worker.h"

/* The values that the user has given. */
struct worker_edition_values {
    const char *edition, *cron_grace; /* NULL if it was not given */
    uint64_t drain_grace_ms;          /* 0 if it was not given */
};

/* Completes *io, whose data_dir must be set. A worker that declares no edition inherits that of
 * @token, which may be NULL, when it first joins. Returns 0, or the exit code with *reterr. */
int worker_edition_apply(const struct worker_edition_values *v, const struct join_token *token,
                         struct worker_options *io, struct errtext *reterr) _must_check_;
