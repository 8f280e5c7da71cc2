/* Messages to servers outside of the cluster: webhooks, calls of an address, mails. By libcurl.
 *
 * A thread of its own does all of it, so that the loop never waits for a name server, for a
 * receiver or for the reading of the system's certificates. It starts with the first message. What
 * a client may name - the address of a webhook - leads only where sender_guard.h lets it; no
 * redirect is followed, no proxy is used, certificates are verified, and an answer is read up to 64
 * KiB. The mail server is named by the node's own settings and may be anywhere.
 * Thread: every function on the loop's; the callbacks run there, too. */
#pragma once

#include "base/env.h"

#include <uv.h>

struct sender_options {
    const char *allow;         /* see sender_guard_init(); NULL = public addresses only */
    const char *ca_file;       /* PEM; NULL = the system's certificates */
    const char *smtp;          /* "smtp://HOST:PORT" or smtps; NULL = no mails */
    const char *smtp_user;     /* NULL = none */
    const char *smtp_password; /* with smtp_user */
    const char *mail_from;
    const char *version; /* of Chronos */
    const char
        *resolve; /* for tests, as CURLOPT_RESOLVE has it: "HOST:PORT:ADDRESS"; NULL = none */
};

struct sender;

/* All of @o is copied. 0; ERR_CONFIG with a reason; -ENOMEM; -errno. */
int sender_new(uv_loop_t *loop, const struct sender_options *o, struct sender **ret,
               struct errtext *reterr) _must_check_;
struct env_sender sender_env(struct sender *s);
/* What is on its way is given up, and no callback is called any more. The memory is freed by the
 * loop's next turn. NULL allowed; returns NULL. */
struct sender *sender_stop(struct sender *s);
