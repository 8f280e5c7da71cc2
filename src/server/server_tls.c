/* Loads the certificates for the client and peer ports at startup, and again on SIGHUP. */
#include "server/server_internal.h"

#include "core/controllers/certificates.h"
#include "lib/diagnosis/expiry.h"
#include "platform/crypto/cert.h"
#include "platform/crypto/pki_dir.h"
#include "platform/os/files.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>

/* Sets the environment variables with which this process and its worker connect to the cluster as
 * TLS clients. Existing values take precedence unless the built-in PKI is used. No other thread may
 * be running yet. */
int server_tls_tell(struct server *s) {
    const struct config *c = &s->config;
    const char *ca = c->tls.ca ? c->tls.ca : c->tls.cert;
    /* With the built-in PKI, overwrite existing values, because the cluster accepts only
     * certificates from its own CA. */
    int anyway = c->tls.own;

    if (setenv("CHRONOS_TLS_CA", ca, anyway) < 0 ||
        setenv("CHRONOS_TLS_CERT", c->tls.cert, anyway) < 0 ||
        setenv("CHRONOS_TLS_KEY", c->tls.key, anyway) < 0)
        return -ENOMEM;
    return 0;
}

/* Prevents other processes of this user from reading the private keys in this process's memory. */
static void close_memory(struct server *s) {
    if (!s->config.security.debug && prctl(PR_SET_DUMPABLE, 0) < 0)
        log_warn(&s->log, "other processes of this user can read the keys in memory",
                 "reason=\"%s\"", strerror(errno));
}

int server_tls_start(struct server *s) {
    const struct config *c = &s->config;
    /* The operator edits the CA's file in place, but only a change that server_pki_reload() has
     * accepted may take effect. */
    const char *const *ca_text = c->tls.own ? &s->authority.cert : NULL;
    const struct tls_options o = {.is_server = true,
                                  .cert = c->tls.cert,
                                  .key = c->tls.key,
                                  .ca = c->tls.ca,
                                  .ca_text = ca_text};
    const struct tls_options for_clients = {.is_server = true,
                                            .cert = c->tls.cert,
                                            .key = c->tls.key,
                                            .ca = c->tls.ca,
                                            .ca_text = ca_text,
                                            .ca_optional = c->tls.own,
                                            .allows_tls12 = true,
                                            .public_cert = c->tls.public_cert,
                                            .public_key = c->tls.public_key};
    const struct tls_options as_client = {.is_server = false,
                                          .cert = c->tls.cert,
                                          .key = c->tls.key,
                                          .ca = c->tls.ca,
                                          .ca_text = ca_text};
    struct errtext why = {0};
    int rc;

    if (!c->tls.cert)
        return 0;
    close_memory(s);
    rc = tls_context_new(&for_clients, &s->tls, &why);
    if (rc == 0 && c->tls.peers != CONFIG_TLS_PEERS_OFF)
        rc = tls_context_new(&o, &s->peers_in, &why);
    if (rc == 0 && c->tls.peers != CONFIG_TLS_PEERS_OFF)
        rc = tls_context_new(&as_client, &s->peers_out, &why);
    if (rc == 0)
        rc = server_tls_tell(s);
    if (rc < 0)
        server_fail(s, "cannot use TLS", rc, &why);
    return rc;
}

/* ---- certificate expiry ---------------------------------------------------------------------- */

#define DAY_MS (24LL * 3600 * 1000)
#define LOOK_MS (3600ULL * 1000)
#define STOP_WAIT_MS 1000

/* Checks that the next start or reload will find a certificate in the file. */
static int check_file(const char *path, struct errtext *why) {
    _cleanup_(freep) char *text = calloc(1, CERT_TEXT_BYTES_MAX + 1);
    ssize_t n = text ? files_read_text(path, text, CERT_TEXT_BYTES_MAX + 1) : 0;
    struct cert_facts facts;

    if (!text)
        return -ENOMEM;
    if (n < 0) {
        errtext_set(why, "%s", strerror((int) -n));
        return ERR_CONFIG;
    }
    return cert_read(text, &facts, why);
}

/* Raises the certificate alarm if @path could not be read, or else clears it. */
static void report_file(struct server *s, const char *path, int result, const struct errtext *why) {
    struct alarm *alarm = &certificates_of(s->replica)->alarm;

    if (result < 0)
        alarm_set(alarm, ALARM_CERTIFICATE, "", "%.200s cannot be read: %.100s", path, why->s);
    else
        alarm_clear(alarm);
}

static void run_file_check(struct disk_job *job) {
    struct server_cert_check *c = CONTAINER_OF(job, struct server_cert_check, job);

    c->result = check_file(c->path, &c->why);
}

static void on_file_checked(struct disk_job *job) {
    struct server *s = CONTAINER_OF(job, struct server, cert_check.job);
    const struct server_cert_check *c = &s->cert_check;

    if (!c->is_outdated)
        report_file(s, c->path, c->result, &c->why);
}

/* Checks the file on another thread, so that a hung file system cannot stop the event loop. */
static void check_file_later(struct server *s, const char *path) {
    struct server_cert_check *c = &s->cert_check;
    struct env_disk_queue queue;

    if (!c->queue && disk_queue_new(&s->loop, &c->queue) < 0) {
        log_warn(&s->log, "cannot start the thread that checks the certificate", "file=%s", path);
        return;
    }
    c->is_outdated = false;
    if (disk_queue_pending(c->queue) > 0) {
        report_file(s, c->path, -ETIMEDOUT, &(struct errtext){"its file system does not respond"});
        return;
    }
    c->path = path;
    c->job = (struct disk_job){.run = run_file_check, .done = on_file_checked};
    queue = disk_queue_env(c->queue);
    queue.submit(queue.ctx, &c->job);
}

bool server_tls_stop(struct server *s) {
    struct server_cert_check *c = &s->cert_check;

    if (c->queue && !disk_queue_wait(c->queue, STOP_WAIT_MS))
        return false;
    c->queue = disk_queue_stop(c->queue);
    return true;
}

static bool ends_soon(struct wall ends, struct wall now) {
    return expiry_is_near(EXPIRY_NODE_CERTIFICATE, (struct wall){0}, ends, now);
}

/* A certificate of this node that may need an alarm. */
struct ending {
    const char *setting, *which, *path;
    const char *failure; /* why its renewal fails, or "" */
    struct wall ends;
};

static void report_end(struct server *s, struct alarm *alarm, enum alarm_kind kind,
                       const struct ending *x) {
    const int64_t left_ms = x->ends.ms - replica_wall(s->replica).ms;
    char when[32] = "has expired", object[64] = "";

    if (left_ms > 0)
        (void) snprintf(when, sizeof(when), "expires in %d days", (int) (left_ms / DAY_MS));
    if (kind == ALARM_FURTHER_CERTIFICATE)
        (void) snprintf(object, sizeof(object), "%s of node %" PRIu64, x->setting,
                        s->config.node.id);
    alarm_set(alarm, kind, object, "%s loaded from %.200s %s%s%.150s", x->which, x->path, when,
              x->failure[0] ? ", and its renewal fails: " : "", x->failure);
}

/* Returns the file in which the operator replaces the CA. */
static const char *ca_file(const struct config *c, char out[PATH_MAX]) {
    (void) snprintf(out, PATH_MAX, "%s%s",
                    c->tls.ca_dir ? c->tls.ca_dir
                    : c->tls.ca   ? c->tls.ca
                                  : c->tls.cert,
                    c->tls.ca_dir ? "/" PKI_CA_CERT : "");
    return out;
}

static void look_at_ca(struct server *s, const struct validity *ca, struct wall now) {
    struct alarm *alarm = &certificates_of(s->replica)->ca_alarm;
    char when[VALIDITY_TEXT_BYTES], path[PATH_MAX];

    if (s->authority_problem.s[0])
        alarm_set(alarm, ALARM_CA_CERTIFICATE, "", "the node keeps its previous CA: %.400s",
                  s->authority_problem.s);
    else if (expiry_is_near(EXPIRY_CA, ca->begins, ca->ends, now) && ca->is_intermediate)
        alarm_set(
            alarm, ALARM_CA_CERTIFICATE, "",
            "the intermediate CA certificate %s (see %.200s) %s, and only its issuer can renew it",
            ca->name, s->config.tls.cert, validity_describe(ca, now, when));
    else if (expiry_is_near(EXPIRY_CA, ca->begins, ca->ends, now))
        alarm_set(alarm, ALARM_CA_CERTIFICATE, "", "the CA certificate %s (see %.200s) %s",
                  ca->name, ca_file(&s->config, path), validity_describe(ca, now, when));
    else
        alarm_clear(alarm);
}

/* Raises the alarms for @own and @public if they expire soon. The notification of ALARM_CERTIFICATE
 * has the node as its subject, so it reports only the certificate that needs it first. An alarm
 * keeps its kind until it ends, because a change would be reported as a recovery. Returns true if
 * ALARM_CERTIFICATE is raised. */
static bool report_ends(struct server *s, const struct ending *own, const struct ending *public) {
    struct certificates *all = certificates_of(s->replica);
    const struct wall now = replica_wall(s->replica);
    const struct ending *first = all->is_public_first ? public : own;
    const struct ending *second = all->is_public_first ? own : public;
    const bool is_settled = all->further_alarm.kind != ALARM_NONE ||
                            (all->alarm.kind != ALARM_NONE && ends_soon(first->ends, now));

    if (!is_settled) {
        all->is_public_first = public->ends.ms != 0 && public->ends.ms < own->ends.ms;
        first = all->is_public_first ? public : own;
        second = all->is_public_first ? own : public;
    }
    alarm_clear(&all->further_alarm);
    if (ends_soon(second->ends, now))
        report_end(s, &all->further_alarm, ALARM_FURTHER_CERTIFICATE, second);
    if (ends_soon(first->ends, now))
        report_end(s, &all->alarm, ALARM_CERTIFICATE, first);
    return ends_soon(first->ends, now);
}

/* Raises the alarms for the loaded certificates that expire soon. If none does, it checks that the
 * certificate file, which may have been replaced since it was loaded, can be read. @may_block is
 * true if the event loop has just read the files anyway. */
static void look(struct server *s, bool may_block) {
    const struct config *c = &s->config;
    struct ending own = {"tls.cert", "the certificate", c->tls.cert, s->renewal_problem.s, {0}};
    struct ending public = {"tls.public_cert", "the certificate", c->tls.public_cert, "", {0}};
    struct tls_ends ends, peers = {0};
    struct errtext why = {0};
    char path[PATH_MAX];

    tls_context_ends(s->tls, &ends);
    public.ends = ends.public_cert.ends;
    if (s->peers_in)
        tls_context_ends(s->peers_in, &peers);
    if (peers.own.ends.ms > 0 && peers.own.ends.ms < ends.own.ends.ms)
        ends = peers; /* only the client port was reloaded */
    look_at_ca(s, &ends.first_ca, replica_wall(s->replica));
    own.ends = ends.own.ends;
    if (ends.authority.ends.ms > 0 && ends.authority.ends.ms < own.ends.ms)
        own = (struct ending){own.setting,
                              c->tls.own ? "the CA certificate" : "the issuer of the certificate",
                              c->tls.own ? ca_file(c, path) : c->tls.cert, "", ends.authority.ends};
    s->cert_check.is_outdated = true;
    if (report_ends(s, &own, &public))
        return;
    if (may_block)
        report_file(s, c->tls.cert, check_file(c->tls.cert, &why), &why);
    else
        check_file_later(s, c->tls.cert);
}

static void on_look(uv_timer_t *t) {
    look(t->data, /* may_block= */ false);
}

void server_tls_watch(struct server *s) {
    if (!s->tls)
        return;
    look(s, /* may_block= */ true);
    (void) uv_timer_init(&s->loop, &s->tls_timer);
    s->tls_timer.data = s;
    (void) uv_timer_start(&s->tls_timer, on_look, LOOK_MS, LOOK_MS);
}

void server_tls_reload(struct server *s) {
    struct errtext why = {0};

    if (!s->tls)
        return;
    if (tls_context_reload(s->tls, &why) == 0 &&
        (!s->peers_in || (tls_context_reload(s->peers_in, &why) == 0 &&
                          tls_context_reload(s->peers_out, &why) == 0)))
        log_info(&s->log, "certificates reloaded", "tls.cert=\"%s\" tls.public_cert=\"%s\"",
                 s->config.tls.cert, s->config.tls.public_cert ? s->config.tls.public_cert : "");
    else
        log_error(&s->log, "cannot reload the certificates; keeping the previous ones",
                  "reason=\"%s\"", why.s);
    if (s->replica)
        look(s, /* may_block= */ true);
}
