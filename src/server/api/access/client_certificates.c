#include "server/api/access/client_certificates.h"

#include "lib/diagnosis/expiry.h"
#include "server/api/api_impl.h"
#include "core/controllers/credential_expiry.h"
#include "core/fsm/access/hosts.h"
#include "platform/os/clock.h"

static void note(struct api *a, const struct tls_client *client, struct wall now) {
    const struct validity *v = &client->first;
    const bool is_automatic = client->worker[0] && a->o.authority;
    char when[VALIDITY_TEXT_BYTES];
    struct alarm x;

    /* A certificate that was revoked or superseded must not be replaced. */
    if (is_automatic && !fsm_host_is_valid(replica_fsm(a->replica), slice_of_text(client->worker),
                                           client->generation))
        return;
    (void) validity_describe(v, now, when);
    if (is_automatic && now.ms >= v->ends.ms)
        alarm_set(&x, ALARM_WORKER_LOCKED_OUT, client->worker,
                  "worker %s cannot connect, because its certificate %s", client->worker, when);
    else if (v->is_intermediate)
        alarm_set(&x, ALARM_CLIENT_CERTIFICATE, client->own.name,
                  "the certificate %s is in use, and its intermediate CA certificate %s %s",
                  client->own.name, v->name, when);
    else
        alarm_set(&x, ALARM_CLIENT_CERTIFICATE, v->name, "the certificate %s is in use and %s",
                  v->name, when);
    credential_expiry_note_certificate(
        a->replica, &x, expiry_warning_ms(EXPIRY_CERTIFICATE, v->ends.ms - v->begins.ms));
}

void client_certificates_on_call(struct api *a, struct rpc_call *rpc) {
    const struct tls_client *client = rpc_call_certificate(rpc);

    if (!client ||
        !expiry_is_near(EXPIRY_CERTIFICATE, client->first.begins, client->first.ends, clock_wall()))
        return;
    /* The client may have renewed its certificate since the handshake. Only a new handshake can
     * show that, so each connection is replaced when the warning starts, and then periodically. */
    if (!expiry_is_near(EXPIRY_CERTIFICATE, client->first.begins, client->first.ends,
                        client->presented) ||
        clock_wall().ms - client->presented.ms > CREDENTIAL_EXPIRY_UNUSED_MS_MAX / 2)
        rpc_call_retire_connection(rpc);
    else
        note(a, client, clock_wall());
}

void client_certificates_on_rejected(void *ctx, const struct tls_client *client) {
    const struct wall now = clock_wall();

    if (now.ms >= client->first.ends.ms)
        note(ctx, client, now);
}
