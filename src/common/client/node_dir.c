#include "common/client/node_dir.h"

#include "platform/crypto/pki_dir.h"
#include "platform/os/files.h"
#include "platform/os/resolver.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static bool read_line(const char *dir, const char *name, char *out, size_t bytes) {
    char path[PATH_MAX];

    (void) snprintf(path, sizeof(path), "%s/%s", dir, name);
    if (files_read_text(path, out, bytes) < 0)
        return false;
    out[strcspn(out, "\n")] = '\0';
    return out[0] != '\0';
}

bool node_dir_address(const char *dir, char *out, size_t bytes) {
    return read_line(dir, "server-address", out, bytes);
}

bool node_dir_cluster(const char *dir, char *out, size_t bytes) {
    return read_line(dir, "server-cluster", out, bytes);
}

int64_t node_dir_started(const char *dir) {
    char path[PATH_MAX];
    struct stat st;

    (void) snprintf(path, sizeof(path), "%s/server-address", dir);
    return stat(path, &st) == 0 ? st.st_mtim.tv_sec * 1000 + st.st_mtim.tv_nsec / 1000000 : 0;
}

static bool path_of(const char *dir, const char *name, char out[PATH_MAX]) {
    int n = snprintf(out, PATH_MAX, "%s/pki/%s", dir, name);

    return n > 0 && n < PATH_MAX && access(out, R_OK) == 0;
}

/* A failure of setenv() can be ignored: the node then rejects the call for lack of a certificate or
 * token. */
static void set(const char *name, const char *value) {
    (void) setenv(name, value, 0);
}

void node_dir_set_variables(const char *dir) {
    char ca[PATH_MAX], cert[PATH_MAX], key[PATH_MAX], address[PATH_MAX];

    if (node_dir_address(dir, address, sizeof(address)))
        set(RESOLVER_LOCAL_NAME, address);
    if (read_line(dir, "server-listen", address, sizeof(address)))
        set(RESOLVER_LOCAL_LISTEN, address); /* Linux connects a wildcard address to loopback */
    if (path_of(dir, PKI_KEY, key) && path_of(dir, PKI_CERT, cert)) {
        set("CHRONOS_TLS_CERT", cert);
        set("CHRONOS_TLS_KEY", key);
    }
    if (path_of(dir, PKI_CA_CERT, ca))
        set("CHRONOS_TLS_CA", ca);
}
