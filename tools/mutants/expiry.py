"""Bugs in the alarms for expiring credentials, and in the renewal of the CA. The simulator has no TLS and no API."""
from mutants import system_test

CREDENTIALS = "src/core/controllers/credential_expiry.c"
CLIENTS = "src/server/api/access/client_certificates.c"
PKI = "src/server/server_pki.c"
WORKER = "src/worker/certificate.c"
TOKENS = "health/test_alarm_advice.py", "test_token"
OWN = "security/test_expiry.py", "test_own_certificates"
PROVIDED = "security/test_expiry.py", "test_provided_ca"

MUTANTS = [
    ("expiry-names-only-one-token", CREDENTIALS, "#define ENTRIES_MAX 100", "#define ENTRIES_MAX 1",
     system_test(*TOKENS, says="each token in use has an alarm")),
    ("expiry-ignores-expired-token", CREDENTIALS, "return t->revoked_ms == 0 &&",
     "return end_of(r, t).ms > replica_wall(r).ms && t->revoked_ms == 0 &&",
     system_test(*TOKENS, says="an expired token in use has an alarm")),
    ("expiry-ignores-idle-token", CREDENTIALS, "#define SHORT_LIFE_MS (24LL", "#define SHORT_LIFE_MS (24000LL",
     system_test("security/test_expiry.py", "test_idle_token", says="token: monthly")),
    ("expiry-warns-of-short-lived-certificate", "src/lib/diagnosis/expiry.c", "{.days = 7, .parts = 10}", "{.days = 7}",
     system_test(*OWN, says="worker_certificate: first.pem")),
    ("expiry-trusts-an-old-handshake", CLIENTS, "rpc_call_retire_connection(rpc);", "note(a, client, clock_wall());",
     system_test(*OWN, says="client_certificate: forgotten")),
    ("expiry-ignores-rejected-certificate", CLIENTS, "        note(ctx, client, now);", "        return;",
     system_test(*OWN, says="late is in use")),
    ("expiry-hides-public-certificate", "src/core/controllers/certificates.c",
     "    alarm_emit(out, &certificates_of(r)->further_alarm);\n", "",
     system_test("security/test_expiry.py", "test_public_certificate", says="certificate: node.pem")),
    ("expiry-hides-failing-renewal", WORKER, "c->has_contact = true;", "",
     system_test("security/test_expiry.py", "test_automatic", says="a renewal that keeps failing")),
    ("expiry-worker-keeps-old-ca", WORKER, "    c->renew_at.ms = 0;\n", "",
     system_test(*PROVIDED, says="the renewal reaches")),
    ("expiry-reload-accepts-unrelated-ca", PKI, "check_transition(s, dir, cert, why) < 0", "false",
     system_test(*PROVIDED, says="keeps its previous CA")),
    ("expiry-worker-reuses-join-token", "src/common/client/join.c", "strstr(former, wanted)", "false",
     system_test(*PROVIDED, says="the used join token")),
    ("expiry-trusts-rejected-ca", "src/server/server_tls.c", "c->tls.own ? &s->authority.cert : NULL", "NULL",
     system_test("security/test_expiry.py", "test_automatic", says="after a skipped round")),
    ("expiry-certificates-swap-alarms", "src/server/server_tls.c", "if (!is_settled)", "if (true)",
     system_test("security/test_expiry.py", "test_public_certificate", says="its own subject")),
    ("expiry-ignores-ca-of-clients", "src/platform/crypto/tls.c", "if (last > 0)", "if (false)",
     system_test("security/test_expiry.py", "test_chains", says="ca_certificate: staff")),
]
