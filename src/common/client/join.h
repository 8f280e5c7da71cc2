/* Coming into a cluster with a join token: what a new node and a new worker do before they run.
 *
 * The cluster is known by its authority before it is told the secret. The machine's key stays on
 * it. Interrupted at any point, the next call goes on: the key is on the disk before the secret
 * leaves, and the cluster answers the same key again.
 * Blocking, on a loop of its own. Thread: any. */
#pragma once

#include "base/err.h"
#include "platform/crypto/join_token.h"

#define JOIN_HOSTS_MAX 6

struct join_self {
    const char *worker_id;             /* NULL = a node */
    uint64_t node_id;                  /* of a node: the id that it wants; 0 = any */
    const char *hosts[JOIN_HOSTS_MAX]; /* of a node: where clients find it */
    size_t hosts_count;
    /* Asked between tries: true = give up. May be NULL. */
    bool (*is_stopped)(void *arg);
    void (*on_waiting)(void *arg, const char *why); /* now and then; may be NULL */
    void *arg;
};

/* Ask the nodes that @t names, one after the other, for up to a minute, and keep in @dir
 * (pki_dir.h) what they give. 0; ERR_FOREIGN: refused for good; -ETIMEDOUT; -ECANCELED; errors of
 * files; all with *reterr. */
int join_with_token(const struct join_token *t, const char *dir, const struct join_self *self,
                    struct errtext *reterr) _must_check_;
