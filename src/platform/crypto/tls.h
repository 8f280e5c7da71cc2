/* TLS 1.3 over somebody else's bytes: sealed ones in and out, no socket and no time.
 *
 * What it is: certificates and their rules (a context, shared by connections) and one connection's
 * secrets. A server may ask for certificates of its clients; a client always checks the server's,
 * and its name.
 * What it is not: nothing older than TLS 1.3 is spoken, and sessions are not resumed.
 * Thread: the loop's. */
#pragma once

#include "base/buf.h"
#include "base/err.h"
#include "base/time.h"

struct tls_context;
struct tls;

struct tls_options {
    bool is_server;
    const char *cert; /* PEM, with what leads to the authority; a client may have none */
    const char *key;  /* PEM; a file that others can read is refused */
    const char *ca; /* PEM: who may have signed the other side's; a server without asks for none */
    bool ca_optional;         /* server: a client without a certificate is let in all the same */
    const uint8_t *authority; /* client, instead of @ca: SHA-256 of the one that the server shows
                                 with its certificate; 32 bytes */
};

/* Read the files. @o is copied. 0; -ENOMEM; ERR_CONFIG with the file and what is wrong with it. */
int tls_context_new(const struct tls_options *o, struct tls_context **ret,
                    struct errtext *reterr) _must_check_;
/* For clients, as CHRONOS_TLS_CA, CHRONOS_TLS_CERT and CHRONOS_TLS_KEY say; *ret = NULL: no TLS.
 * Results as above. */
int tls_context_from_environment(struct tls_context **ret, struct errtext *reterr) _must_check_;
/* Read the files again, for connections that begin from now on. Results as above; after an error
 * what was read before stays. Clients do it by themselves when the files were replaced. */
int tls_context_reload(struct tls_context *c, struct errtext *reterr) _must_check_;
/* Whether a server has shown another authority than the one that was asked for by its hash, since
 * this was last asked. */
bool tls_context_met_stranger(struct tls_context *c);
/* When the certificate that is shown ends, and that of whoever signed it, where it is known; 0
 * else.
 */
struct tls_ends {
    struct wall own, authority;
};
void tls_context_ends(const struct tls_context *c, struct tls_ends *ret);
/* Connections that are left keep what they need of it. NULL allowed; returns NULL. */
struct tls_context *tls_context_free(struct tls_context *c);

/* @name  client: host name or address that the server's certificate must have; server: NULL.
 * NULL without memory. */
struct tls *tls_new(struct tls_context *c, const char *name);
struct tls *tls_free(struct tls *t);

/* Client: say hello. What is to be sent is appended to @sealed, here and below. */
int tls_begin(struct tls *t, struct buf *sealed) _must_check_;
/* The handshake is over: tls_seal() may be called. */
bool tls_is_ready(const struct tls *t);
/* Take what has come.
 *
 * @out      has room for in.len and 16 KiB more
 * @ret_len  plain bytes in @out; set in any case
 *
 * 0; 1 = the other side has ended; ERR_PROTO with the reason: send @sealed, then close. */
int tls_open(struct tls *t, struct slice in, uint8_t *out, size_t out_bytes, size_t *ret_len,
             struct buf *sealed, struct errtext *reterr) _must_check_;
/* 0; -ENOMEM or ERR_LIMIT from @sealed; ERR_PROTO. */
int tls_seal(struct tls *t, struct slice plain, struct buf *sealed) _must_check_;
/* Whether the other side's certificate has that URI among its names. */
bool tls_other_is(const struct tls *t, const char *uri);
/* The rest of the first URI among them that begins with @prefix. False: there is none, or it does
 * not fit. Certificates of other authorities than one's own never come so far. */
bool tls_other_name(const struct tls *t, const char *prefix, char *out, size_t out_bytes);
/* The common name of its subject, cut where it does not fit. False: there is no certificate or no
 * such name. */
bool tls_common_name(const struct tls *t, char *out, size_t out_bytes);
/* Nothing follows. */
void tls_end(struct tls *t, struct buf *sealed);
