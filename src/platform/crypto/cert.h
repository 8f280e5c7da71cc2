/* Certificates of an authority of one's own: keys, requests, signatures.
 *
 * What it is: texts (PEM) in, texts out. Who somebody is stands in his certificate as URIs:
 * "chronos:cluster:ID" and "chronos:node:3" or "chronos:worker:NAME".
 * What it is not: it reads no file and no clock (pki_dir.h has the files).
 * Invariant: a name gets into a certificate only from struct cert_subject, never from a request.
 * Texts are owned by whoever got them and released with cert_free(), which wipes them.
 * Thread: any, one at a time. */
#pragma once

#include "base/err.h"
#include "base/time.h"

#define CERT_HASH_BYTES 32
#define CERT_HOSTS_MAX 8
#define CERT_HOST_BYTES_MAX 256
#define CERT_TEXT_BYTES_MAX ((size_t) 64 * 1024) /* of a PEM text that is read */

#define CERT_CLUSTER_PREFIX "chronos:cluster:"
#define CERT_NODE_PREFIX "chronos:node:"
#define CERT_WORKER_PREFIX "chronos:worker:"

#define CERT_LEAF_DAYS 90
#define CERT_RENEW_DAYS 60 /* of them; then there is a month for whoever has to mend something */

struct cert_authority {
    const char *cert;
    const char *key;
};

/* Whom a certificate speaks for: a node or a worker. */
struct cert_subject {
    const char *cluster;               /* its id, as hex */
    uint64_t node_id;                  /* 0 = a worker */
    const char *worker_id;             /* NULL = a node */
    const char *hosts[CERT_HOSTS_MAX]; /* of a node: names and addresses that clients use */
    size_t hosts_count;
};

char *cert_free(char *text); /* NULL allowed; returns NULL */
DEFINE_CLEANUP(char *, cert_free);

/* All below: 0; -ENOMEM, which stands for every failure of the library on our own input; ERR_PROTO
 * when a text of others is none of what it should be, with *reterr. */

int cert_new_key(char **ret_key) _must_check_;
/* One that signs itself and others, good for 30 years. */
int cert_new_authority(const char *key, const char *name, struct wall now,
                       char **ret_cert) _must_check_;
/* What an authority needs to sign a certificate for the owner of @key. */
int cert_new_request(const char *key, char **ret_request) _must_check_;
/* When a certificate is signed: one instant, or two when clocks do not agree which it is. */
struct cert_time {
    struct wall earliest, latest;
};

/* A certificate for @who and the key that made @request, followed by the authority's own: so a
 * server shows both. Good from a day before the earliest @now, for clocks differ, until
 * CERT_LEAF_DAYS after the latest. */
int cert_sign(const struct cert_authority *by, const char *request, const struct cert_subject *who,
              struct cert_time now, char **ret_cert, struct errtext *reterr) _must_check_;

/* SHA-256 of a certificate, as every tool shows it: its fingerprint. */
int cert_hash(const char *cert, uint8_t ret[CERT_HASH_BYTES], struct errtext *reterr) _must_check_;
/* SHA-256 of a request's public key; the request must be signed with that key. */
int cert_request_key(const char *request, uint8_t ret[CERT_HASH_BYTES],
                     struct errtext *reterr) _must_check_;

/* What can be read of a certificate: the first one of the text. */
struct cert_facts {
    struct wall begins, ends;
    uint64_t node_id;                                /* 0 = not a node's */
    char cluster[64];                                /* its id, as hex; "" when it names none */
    char host[CERT_HOST_BYTES_MAX];                  /* the first one that is not loopback; or "" */
    char hosts[CERT_HOSTS_MAX][CERT_HOST_BYTES_MAX]; /* in their order */
    size_t hosts_count;
};
int cert_read(const char *cert, struct cert_facts *ret, struct errtext *reterr) _must_check_;
/* When a certificate is to be replaced. */
struct wall cert_renew_at(const struct cert_facts *f);
