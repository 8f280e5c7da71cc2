/* A worker's own certificate: got with a join token, kept in DATA_DIR/pki, replaced in time.
 *
 * What it is not: TLS; connections read the files (platform/crypto/tls.h), told by the environment.
 * Thread: the loop's. */
#pragma once

#include "base/log.h"
#include "platform/crypto/join_token.h"

#include <uv.h>

struct certificate;

/* Before anything connects: come in with @token, unless that was done before, and have this process
 * use what is in @data_dir. @token NULL: use what is there, if anything.
 * 0; negative with *reterr: as join_with_token(). */
int certificate_take(const char *data_dir, const char *worker_id, const struct join_token *token,
                     struct errtext *reterr) _must_check_;

/* From now on ask for a new one in time. @node: where to ask, "host:port". *ret = NULL: this worker
 * has no such certificate. 0 or -ENOMEM. */
int certificate_watch(uv_loop_t *loop, const struct logger *log, const char *data_dir,
                      const char *(*node)(void *arg), void *arg,
                      struct certificate **ret) _must_check_;
/* NULL allowed; returns NULL. Handles close asynchronously: run the loop once more. */
struct certificate *certificate_free(struct certificate *c);
