/* `chronos credentials`: creates the CA and the first tokens of a cluster before any node runs.
 * An orchestrator then mounts the files into the nodes and workers. */
#include "cli/commands.h"
#include "cli/call/common.h"

#include "platform/crypto/cert.h"
#include "platform/crypto/pki_dir.h"
#include "platform/crypto/token.h"
#include "platform/os/clock.h"

#include <errno.h>
#include <limits.h>
#include <string.h>
#include <unistd.h>

static const char *const token_files[] = {"admin-token", "worker-token"};

static const char *path_of(const char *dir, const char *name, char out[PATH_MAX]) {
    (void) snprintf(out, PATH_MAX, "%s/%s", dir, name);
    return out;
}

static void report(const char *path, bool created) {
    printf("%s %s\n", created ? "Created" : "Kept", path);
}

/* Creates the CA unless one of its files exists, and checks it. Returns 0 or the exit code. */
static int ensure_ca(const char *dir) {
    _cleanup_(cert_freep) char *cert = NULL, *key = NULL;
    char cert_path[PATH_MAX], key_path[PATH_MAX];
    struct errtext why = {""};
    bool create = access(path_of(dir, PKI_CA_CERT, cert_path), F_OK) < 0;

    create &= access(path_of(dir, PKI_CA_KEY, key_path), F_OK) < 0;
    if ((create && pki_dir_make_authority(dir, "chronos", clock_wall(), &why) < 0) ||
        pki_dir_read_authority(dir, clock_wall(), &cert, &key, &why) < 0)
        return cli_error("credentials: %s", why.s);
    report(cert_path, create);
    report(key_path, create);
    return 0;
}

/* Creates the token file @path unless it exists. Returns 0 or the exit code. */
static int ensure_token(const char *path) {
    char text[TOKEN_TEXT_BYTES];
    struct token token;
    int r = token_file_read(path, text);
    bool create = r == -ENOENT;

    if (create)
        r = token_make(&token);
    if (create && r == 0) {
        token_print(&token, text);
        r = token_file_write(path, text);
    }
    explicit_bzero(text, sizeof(text));
    explicit_bzero(&token, sizeof(token));
    if (r < 0)
        return cli_error("credentials: %s: %s", path,
                         r == ERR_PROTO ? "is not a valid token; delete the file" : strerror(-r));
    report(path, create);
    return 0;
}

static int run(_unused_ void *values, char **rest, _unused_ size_t rest_count) {
    char path[PATH_MAX];
    int r = ensure_ca(rest[0]);

    for (size_t i = 0; r == 0 && i < ARRAY_LEN(token_files); i++)
        r = ensure_token(path_of(rest[0], token_files[i], path));
    return r;
}

const struct arg_command cmd_credentials = {
    .name = "credentials",
    .summary = "create the CA and the first tokens for a cluster in containers",
    .positional = "DIR",
    .details =
        "Creates the files ca.crt, ca.key, admin-token and worker-token in DIR, and keeps those\n"
        "that exist. It does not contact a cluster.\n\n"
        "Pass the files to the nodes of a new cluster with tls.ca_dir,\n"
        "security.admin_token_file and security.worker_token_file. Workers need only ca.crt\n"
        "and worker-token.",
    .examples =
        "  chronos credentials ./credentials\n"
        "  kubectl create secret generic chronos-credentials --from-file=./credentials",
    .run = run,
};
