#include "worker/certificate.h"

#include "lib/codec/pack.h"
#include "lib/diagnosis/expiry.h"
#include "platform/crypto/cert.h"
#include "platform/os/clock.h"
#include "common/client/join.h"
#include "platform/crypto/pki_dir.h"
#include "platform/crypto/tls.h"
#include "net/rpc/rpc_client.h"

#include "chronos/v1/join_service.pb-c.h"

#include <errno.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#define RENEW_PATH "/chronos.v1.JoinService/RenewCertificate"
#define REJOIN "rejoin with --join and a new token (chronos cluster join-token --for worker)"
#define LOOK_MS 1000
/* While nothing is about to expire, the operator's files are checked only at this interval. */
#define READ_PROVIDED_MS (3600 * 1000)
#define ASK_MS 10000
/* The interval between attempts to join or to renew. Renewal starts a month before expiry. */
#define AGAIN_MS (60 * 1000)

struct certificate {
    uv_loop_t *loop;
    struct certificate_options o;
    char dir[PATH_MAX];
    struct errtext problem;                  /* "" once the worker may connect */
    struct errtext warning;                  /* see certificate_warning() */
    struct wall renew_at, ends;              /* `ends` is 0 unless the certificate is automatic */
    uint64_t authority_hash;                 /* of the stored CA certificates */
    uint64_t followed_hash, follow_again_ms; /* the last other hash that caused a renewal */
    unsigned failures; /* consecutive failed renewals while the cluster was reachable */
    bool has_contact;  /* a heartbeat was acknowledged since the last failure */
    struct tls_ends provided_ends;
    uint64_t read_provided_ms;    /* the loop time at which `provided_ends` is outdated */
    struct tls_context *provided; /* owned; the operator's files, or NULL */
    uint64_t look_ms;             /* the loop time of the next check */
    uv_check_t check; /* heartbeats or attempts to connect wake the loop at least once a minute */
    struct rpc_client *client; /* owned; set during a renewal request */
    atomic_bool is_stopping;
    bool is_joining; /* another thread owns the next three fields, and reads `o` and `dir` */
    uv_work_t join;
    int join_result;
    struct errtext join_error;
};

/* ---- obtaining the certificate --------------------------------------------------------------- */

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

static bool is_stopping(void *arg) {
    return atomic_load(&((struct certificate *) arg)->is_stopping);
}

/* Checks the stored certificate. Returns 0, also if the worker has neither a certificate nor a
 * token, PKI_DIR_NONE if it must join, or a negative error with *reterr. Thread: any. */
static int inspect(const struct certificate *c, struct errtext *reterr) {
    const int r = look_at_own(c->dir, reterr);

    if (c->o.token)
        return r == 0 && !join_is_done(c->o.token, c->dir) ? PKI_DIR_NONE : r;
    if (r != PKI_DIR_NONE)
        return r;
    if (!is_there(c->dir))
        return 0;
    return errtext_fail(reterr, ERR_CONFIG,
                        "the worker's certificate in %.300s has expired; " REJOIN, c->dir);
}

/* Joins if that is necessary. Returns 0, or a negative error with *reterr. Thread: any. */
static int obtain(struct certificate *c, struct errtext *reterr) {
    const struct join_self self = {
        .worker_id = c->o.worker_id, .is_stopped = is_stopping, .arg = c};
    int r = inspect(c, reterr);

    if (r != PKI_DIR_NONE)
        return r;
    if (mkdir(c->o.data_dir, 0700) < 0 && errno != EEXIST) {
        r = -errno;
        return errtext_fail(reterr, r, "cannot create %.300s: %s", c->o.data_dir, err_name(r));
    }
    return join_with_token(c->o.token, c->dir, &self, reterr);
}

static int read_own(struct certificate *c, struct errtext *why) {
    _cleanup_(cert_freep) char *cert = NULL, *ca = NULL;
    struct cert_facts facts;
    int r = pki_dir_read(c->dir, PKI_CERT, &cert, why);

    if (r == 0)
        r = cert_read(cert, &facts, why);
    if (r != 0)
        return r;
    c->renew_at = cert_renew_at(&facts);
    c->ends = facts.ends;
    r = pki_dir_read(c->dir, PKI_CA_CERT, &ca, why);
    c->authority_hash = r == 0 ? cert_text_hash(ca) : 0;
    c->failures = 0;
    c->warning.s[0] = '\0';
    return MIN(r, 0);
}

/* Makes new connections use the stored certificate, if any. Returns 0 or a negative error. */
static int use(struct certificate *c, struct errtext *reterr) {
    int r = read_own(c, reterr);

    if (r != 0)
        return r == PKI_DIR_NONE ? 0 : r;
    r = tell(c->dir, "CHRONOS_TLS_CA", PKI_CA_CERT);
    if (r == 0)
        r = tell(c->dir, "CHRONOS_TLS_CERT", PKI_CERT);
    if (r == 0)
        r = tell(c->dir, "CHRONOS_TLS_KEY", PKI_KEY);
    if (r < 0)
        errtext_set(reterr, "cannot use the certificate in %.300s: %s", c->dir, err_name(r));
    return r;
}

static void on_closed(uv_handle_t *h) {
    free(h->data);
}

static void join_in_thread(uv_work_t *work) {
    struct certificate *c = work->data;

    c->join_result = obtain(c, &c->join_error);
}

static void on_joined(uv_work_t *work, _unused_ int status) {
    struct certificate *c = work->data;

    c->is_joining = false;
    if (is_stopping(c)) {
        uv_close((uv_handle_t *) &c->check, on_closed);
    } else if (c->join_result == 0 && use(c, &c->join_error) == 0) {
        c->problem.s[0] = '\0';
    } else {
        c->problem = c->join_error;
        log_error(c->o.log, "cannot join the cluster; running only the crontabs, and retrying",
                  "error=\"%s\"", c->problem.s);
    }
}

/* Even a rejected attempt is repeated, because the cause may be a clock that is not set yet. An
 * attempt that times out takes the whole interval, so the next one follows at once. */
static void start_join(struct certificate *c) {
    c->look_ms = uv_now(c->loop) + AGAIN_MS;
    c->join.data = c;
    c->is_joining = uv_queue_work(c->loop, &c->join, join_in_thread, on_joined) == 0;
}

/* ---- renewal --------------------------------------------------------------------------------- */

static void failed(struct certificate *c, const char *why) {
    const struct validity own = {.ends = c->ends};
    const struct wall now = clock_wall();
    char when[VALIDITY_TEXT_BYTES];

    c->renew_at.ms = now.ms + AGAIN_MS;
    c->failures = c->has_contact ? c->failures + 1 : 0;
    c->has_contact = false;
    (void) validity_describe(&own, now, when);
    if (now.ms >= c->ends.ms) {
        errtext_set(&c->warning, "its certificate %s; " REJOIN, when);
        log_error(c->o.log, "the worker's certificate has expired; " REJOIN, "file=%s/" PKI_CERT,
                  c->dir);
        return;
    }
    log_warn(c->o.log, "certificate renewal failed; retrying in one minute", "reason=\"%s\"", why);
    if (c->failures >= 2)
        errtext_set(&c->warning,
                    "its certificate %s, and the renewal fails: %.250s; fix that cause, and the "
                    "worker retries automatically",
                    when, why);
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
    if (r == 0 && res->authority[0])
        r = cert_read(res->authority, &facts, why);
    if (r == 0 && clock_wall().ms < facts.begins.ms)
        r = errtext_fail(why, ERR_CONFIG, "the new CA is not valid yet; check this host's clock");
    if (r == 0)
        r = join_keep_renewal(c->dir, res->certificate, res->authority, why);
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
        log_info(c->o.log, "certificate renewed", "file=%s/" PKI_CERT, c->dir);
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
    b = pack_bytes(&req.base);
    if (!b)
        return -ENOMEM;
    r = rpc_client_new(c->loop, &c->client, why);
    if (r == 0)
        r = rpc_channel_new(c->client, c->o.node(c->o.arg), 0, &channel);
    return r == 0 ? rpc_unary(channel, RENEW_PATH, b, ASK_MS, true, on_answer, c) : r;
}

void certificate_on_heartbeat(struct certificate *c, uint64_t authority_hash) {
    c->has_contact = true;
    if (c->ends.ms == 0 || c->client || authority_hash == 0 ||
        authority_hash == c->authority_hash ||
        (authority_hash == c->followed_hash && uv_now(c->loop) < c->follow_again_ms))
        return;
    c->followed_hash = authority_hash;
    c->follow_again_ms = uv_now(c->loop) + AGAIN_MS;
    c->renew_at.ms = 0;
}

/* ---- the operator's certificates ------------------------------------------------------------- */

/* Checks the files that the next connection would use. A node reports its own certificates, which
 * its embedded worker shares. */
static void look_at_provided(struct certificate *c) {
    const struct wall now = clock_wall();
    char when[VALIDITY_TEXT_BYTES];
    const struct tls_ends *ends = &c->provided_ends;

    if (!c->provided)
        return;
    if (uv_now(c->loop) >= c->read_provided_ms ||
        expiry_is_near(EXPIRY_CERTIFICATE, ends->own.begins, ends->own.ends, now) ||
        expiry_is_near(EXPIRY_CERTIFICATE, ends->first_ca.begins, ends->first_ca.ends, now)) {
        tls_context_ends(c->provided, &c->provided_ends);
        c->read_provided_ms = uv_now(c->loop) + READ_PROVIDED_MS;
    }
    c->warning.s[0] = '\0';
    if (ends->is_node)
        return;
    if (expiry_is_near(EXPIRY_CERTIFICATE, ends->own.begins, ends->own.ends, now))
        errtext_set(&c->warning, "its certificate %.200s %s; replace that file and its key",
                    getenv("CHRONOS_TLS_CERT"), validity_describe(&ends->own, now, when));
    else if (expiry_is_near(EXPIRY_CERTIFICATE, ends->first_ca.begins, ends->first_ca.ends, now))
        errtext_set(&c->warning,
                    "its copy of the CA certificate %s %s; put the renewed one in %.200s",
                    ends->first_ca.name, validity_describe(&ends->first_ca, now, when),
                    getenv(ends->first_ca.is_intermediate ? "CHRONOS_TLS_CERT" : "CHRONOS_TLS_CA"));
}

static void on_check(uv_check_t *h) {
    struct certificate *c = h->data;
    struct errtext why = {0};

    if (c->is_joining || uv_now(c->loop) < c->look_ms)
        return;
    if (certificate_problem(c)) {
        start_join(c);
        return;
    }
    c->look_ms = uv_now(c->loop) + LOOK_MS;
    if (c->ends.ms == 0)
        look_at_provided(c);
    if (c->client || clock_wall().ms < c->renew_at.ms)
        return;
    if (ask(c, &why) == 0)
        return;
    failed(c, why.s);
    c->client = rpc_client_free(c->client);
}

int certificate_new(uv_loop_t *loop, const struct certificate_options *o, struct certificate **ret,
                    struct errtext *reterr) {
    _cleanup_(freep) struct certificate *c = calloc(1, sizeof(*c));
    int r;

    if (!c)
        return errtext_fail(reterr, -ENOMEM, "out of memory");
    c->loop = loop;
    c->o = *o;
    c->renew_at.ms = INT64_MAX;
    c->look_ms = uv_now(loop) + LOOK_MS;
    (void) snprintf(c->dir, sizeof(c->dir), "%s/pki", o->data_dir);
    r = inspect(c, reterr);
    if (r == 0 && o->token)
        log_info(o->log, "ignoring --join, because this worker has already joined",
                 "note=\"it keeps its scope; to change that, run chronos worker limit %s\"",
                 o->worker_id);
    if (r != 0 && o->in_background) {
        errtext_set(&c->problem, "the worker has not joined the cluster yet");
        start_join(c);
    } else if ((r != 0 && (r = obtain(c, reterr)) != 0) || (r = use(c, reterr)) != 0) {
        return r;
    }
    /* If the files are unusable, worker_new() fails with the reason. */
    if (!c->is_joining && c->ends.ms == 0 && tls_context_from_environment(&c->provided, reterr) < 0)
        c->provided = NULL;
    (void) uv_check_init(loop, &c->check);
    c->check.data = c;
    (void) uv_check_start(&c->check, on_check);
    *ret = TAKE_PTR(c);
    return 0;
}

const char *certificate_problem(const struct certificate *c) {
    return c->problem.s[0] ? c->problem.s : NULL;
}

const char *certificate_warning(const struct certificate *c) {
    return c->warning.s;
}

struct certificate *certificate_free(struct certificate *c) {
    if (!c)
        return NULL;
    (void) rpc_client_free(c->client);
    (void) tls_context_free(c->provided);
    atomic_store(&c->is_stopping, true);
    if (!c->is_joining) /* otherwise on_joined() closes it, when the current request has ended */
        uv_close((uv_handle_t *) &c->check, on_closed);
    return NULL;
}
