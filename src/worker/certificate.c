#include "worker/certificate.h"

#include "platform/crypto/cert.h"
#include "platform/os/clock.h"
#include "common/client/join.h"
#include "platform/crypto/pki_dir.h"
#include "net/rpc/rpc_client.h"

#include "chronos/v1/join_service.pb-c.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#define RENEW_PATH "/chronos.v1.JoinService/RenewCertificate"
#define LOOK_MS 1000
#define ASK_MS 10000
/* The delay before a failed renewal is retried. Renewal starts a month before expiry. */
#define AGAIN_MS (60 * 1000)

struct certificate {
    uv_loop_t *loop;
    const struct logger *log;
    char dir[PATH_MAX];
    const char *(*node)(void *arg);
    void *arg;
    struct wall renew_at;
    uint64_t look_ms; /* the loop time of the next check */
    uv_check_t check; /* heartbeats or attempts to connect wake the loop at least once a minute */
    struct rpc_client *client; /* owned; set during a renewal request */
};

/* ---- startup --------------------------------------------------------------------------------- */

static int tell(const char *dir, const char *variable, const char *name) {
    char path[PATH_MAX];
    int n = snprintf(path, sizeof(path), "%s/%s", dir, name);

    if (n < 0 || (size_t) n >= sizeof(path))
        return -ENAMETOOLONG;
    return setenv(variable, path, 1) < 0 ? -ENOMEM : 0;
}

/* Checks the stored certificate. Returns 0, a negative error, or PKI_DIR_NONE if it is missing or
 * has expired, for example because the worker was off for months. */
static int look_at_own(const char *dir, struct errtext *reterr) {
    _cleanup_(cert_freep) char *cert = NULL;
    struct cert_facts facts;
    int r = pki_dir_read(dir, PKI_CERT, &cert, reterr);

    if (r == 0)
        r = cert_read(cert, &facts, reterr);
    return r == 0 && clock_wall().ms >= facts.ends.ms ? PKI_DIR_NONE : r;
}

static bool is_there(const char *dir) {
    _cleanup_(cert_freep) char *cert = NULL;
    struct errtext ignored;

    return pki_dir_read(dir, PKI_CERT, &cert, &ignored) == 0;
}

/* Returns true if the stored certificate was issued by the CA that @token names. A restored cluster
 * has a new CA. */
static bool is_of_cluster(const char *dir, const struct join_token *token) {
    _cleanup_(cert_freep) char *cert = NULL, *ca = NULL;
    uint8_t hash[CERT_HASH_BYTES];
    struct errtext ignored;

    return pki_dir_read(dir, PKI_CERT, &cert, &ignored) == 0 &&
           pki_dir_read(dir, PKI_CA_CERT, &ca, &ignored) == 0 && strstr(cert, ca) &&
           cert_hash(ca, hash, &ignored) == 0 && memcmp(hash, token->authority, sizeof(hash)) == 0;
}

int certificate_take(const char *data_dir, const char *worker_id, const struct join_token *token,
                     const struct logger *log, struct errtext *reterr) {
    const struct join_self self = {.worker_id = worker_id};
    char dir[PATH_MAX];
    int r;

    (void) snprintf(dir, sizeof(dir), "%s/pki", data_dir);
    r = look_at_own(dir, reterr);
    if (r == 0 && token && !is_of_cluster(dir, token))
        r = PKI_DIR_NONE;
    if (r == 0 && token)
        log_info(log, "ignoring --join, because this worker has already joined",
                 "note=\"it keeps its scope; to change that, run chronos worker limit %s\"",
                 worker_id);
    if (r == PKI_DIR_NONE && !token) {
        if (!is_there(dir))
            return 0;
        errtext_set(reterr,
                    "the worker's certificate in %.300s has expired; rejoin with --join and a new "
                    "token (chronos cluster join-token --for worker)",
                    dir);
        return ERR_CONFIG;
    }
    if (r == PKI_DIR_NONE) {
        if (mkdir(data_dir, 0700) < 0 && errno != EEXIST) {
            r = -errno;
            errtext_set(reterr, "cannot create %.300s: %s", data_dir, strerror(-r));
            return r;
        }
        r = join_with_token(token, dir, &self, reterr);
    }
    if (r == 0)
        r = tell(dir, "CHRONOS_TLS_CA", PKI_CA_CERT);
    if (r == 0)
        r = tell(dir, "CHRONOS_TLS_CERT", PKI_CERT);
    return r == 0 ? tell(dir, "CHRONOS_TLS_KEY", PKI_KEY) : r;
}

/* ---- renewal --------------------------------------------------------------------------------- */

static int read_own(struct certificate *c, struct errtext *why) {
    _cleanup_(cert_freep) char *cert = NULL;
    struct cert_facts facts;
    int r = pki_dir_read(c->dir, PKI_CERT, &cert, why);

    if (r == 0)
        r = cert_read(cert, &facts, why);
    if (r == 0)
        c->renew_at = cert_renew_at(&facts);
    return r;
}

static void failed(struct certificate *c, const char *why) {
    log_warn(c->log, "certificate renewal failed; retrying in one minute", "reason=\"%s\"", why);
    c->renew_at.ms = clock_wall().ms + AGAIN_MS;
}

static int keep(struct certificate *c, struct slice reply, struct errtext *why) {
    Chronos__V1__RenewCertificateResponse *res =
        chronos__v1__renew_certificate_response__unpack(NULL, reply.len, reply.data);
    struct cert_facts facts;
    int r;

    if (!res)
        return -ENOMEM;
    /* Parse the new certificate first, so that an invalid response never replaces a valid file. */
    r = cert_read(res->certificate, &facts, why);
    if (r == 0)
        r = pki_dir_write(c->dir, PKI_CERT, res->certificate, why);
    chronos__v1__renew_certificate_response__free_unpacked(res, NULL);
    return r == 0 ? read_own(c, why) : r;
}

static void on_answer(void *arg, const struct rpc_result *res) {
    struct certificate *c = arg;
    struct errtext why = {0};

    if (res->code == RPC_CANCELLED) /* this worker is stopping */
        return;
    if (res->code != RPC_OK)
        failed(c, res->message);
    else if (keep(c, res->reply, &why) != 0)
        failed(c, why.s);
    else
        log_info(c->log, "certificate renewed", "file=%s/" PKI_CERT, c->dir);
    c->client = rpc_client_free(c->client);
}

static int ask(struct certificate *c, struct errtext *why) {
    Chronos__V1__RenewCertificateRequest req = CHRONOS__V1__RENEW_CERTIFICATE_REQUEST__INIT;
    _cleanup_(cert_freep) char *key = NULL, *request = NULL;
    _cleanup_(bytes_unrefp) struct bytes *b = NULL;
    struct rpc_channel *channel;
    int r = pki_dir_key(c->dir, &key, why);

    if (r == 0)
        r = cert_new_request(key, &request);
    if (r < 0)
        return r;
    req.certificate_request = request;
    b = bytes_new(chronos__v1__renew_certificate_request__get_packed_size(&req));
    if (!b)
        return -ENOMEM;
    (void) chronos__v1__renew_certificate_request__pack(&req, b->data);
    r = rpc_client_new(c->loop, &c->client, why);
    if (r == 0)
        r = rpc_channel_new(c->client, c->node(c->arg), 0, &channel);
    return r == 0 ? rpc_unary(channel, RENEW_PATH, b, ASK_MS, true, on_answer, c) : r;
}

static void on_check(uv_check_t *h) {
    struct certificate *c = h->data;
    struct errtext why = {0};

    if (uv_now(c->loop) < c->look_ms)
        return;
    c->look_ms = uv_now(c->loop) + LOOK_MS;
    if (c->client || clock_wall().ms < c->renew_at.ms)
        return;
    if (ask(c, &why) == 0)
        return;
    failed(c, why.s);
    c->client = rpc_client_free(c->client);
}

int certificate_watch(uv_loop_t *loop, const struct logger *log, const char *data_dir,
                      const char *(*node)(void *arg), void *arg, struct certificate **ret) {
    struct certificate *c = calloc(1, sizeof(*c));
    struct errtext ignored;

    *ret = NULL;
    if (!c)
        return -ENOMEM;
    *c = (struct certificate){
        .loop = loop, .log = log, .node = node, .arg = arg, .look_ms = uv_now(loop) + LOOK_MS};
    (void) snprintf(c->dir, sizeof(c->dir), "%s/pki", data_dir);
    if (read_own(c, &ignored) != 0) {
        free(c);
        return 0;
    }
    (void) uv_check_init(loop, &c->check);
    c->check.data = c;
    (void) uv_check_start(&c->check, on_check);
    *ret = c;
    return 0;
}

static void on_closed(uv_handle_t *h) {
    free(h->data);
}

struct certificate *certificate_free(struct certificate *c) {
    if (!c)
        return NULL;
    (void) rpc_client_free(c->client);
    uv_close((uv_handle_t *) &c->check, on_closed);
    return NULL;
}
