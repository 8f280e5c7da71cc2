#include "cli/host/setup_data.h"

#include "cli/call/common.h"
#include "cli/host/setup_files.h"
#include "common/config/config.h"
#include "platform/crypto/cert.h"
#include "platform/crypto/pki_dir.h"
#include "platform/crypto/token.h"
#include "platform/os/clock.h"
#include "platform/os/disk_posix.h"
#include "platform/os/files.h"

#include <dirent.h>
#include <errno.h>
#include <fts.h>
#include <libgen.h>
#include <limits.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define ASIDE_INFIX ".old-"

bool setup_data_exists(const char *dir) {
    _cleanup_(closedirp) DIR *d = opendir(dir);

    return files_next_content(d);
}

int setup_data_set_aside(const char *dir, FILE *out) {
    char real[PATH_MAX], old[PATH_MAX + 32], stamp[24];
    time_t now = (time_t) (cli_now_ms() / 1000);
    struct disk_posix *lock = NULL;
    struct errtext why = {""};
    struct disk disk;
    struct tm tm;
    int r;

    if (!setup_data_exists(dir))
        return 0;
    if (disk_posix_open(dir, &lock, &disk, &why) < 0)
        return cli_error(
            "setup: %s. Stop the services first: systemctl stop chronos-worker chronos", why.s);
    (void) strftime(stamp, sizeof(stamp), "%Y%m%dT%H%M%SZ", gmtime_r(&now, &tm));
    /* If @dir is a symbolic link, rename its target and leave an empty directory in its place. */
    r = realpath(dir, real) ? 0 : errno;
    (void) snprintf(old, sizeof(old), "%s" ASIDE_INFIX "%s", r == 0 ? real : dir, stamp);
    if (r == 0 && (rename(real, old) < 0 || mkdir(real, 0700) < 0))
        r = errno;
    lock = disk_posix_close(lock);
    if (r != 0)
        return cli_error(
            "setup: cannot rename %s to %s: %s. Move its contents elsewhere, and repeat "
            "the command",
            dir, old, strerror(r));
    fprintf(out, "The previous data directory is now %s.\n", old);
    return 0;
}

int setup_data_check_none_aside(const char *dir, const char *command) {
    _cleanup_(closedirp) DIR *d = NULL;
    char real[PATH_MAX], prefix[PATH_MAX + sizeof(ASIDE_INFIX)];
    const char *parent;

    if (!realpath(dir, real))
        (void) snprintf(real, sizeof(real), "%s", dir);
    (void) snprintf(prefix, sizeof(prefix), "%s" ASIDE_INFIX, basename(real));
    parent = dirname(real);
    d = opendir(parent);
    for (const char *name; (name = files_next_content(d));)
        if (strncmp(name, prefix, strlen(prefix)) == 0)
            return cli_error(
                "%s: %s/%s is an earlier data directory, which can contain keys; nothing was "
                "changed. Delete it, or move it to another machine",
                command, parent, name);
    return 0;
}

/* Issues the node's first certificate, from which the node takes its address. The node replaces it
 * at its first start with one that also names the cluster. */
static int issue(const char *pki, uint64_t node_id, const char *host, struct errtext *why) {
    _cleanup_(cert_freep) char *ca = NULL, *ca_key = NULL, *key = NULL, *request = NULL,
                               *cert = NULL;
    const struct cert_subject who = {
        .cluster = "", .node_id = node_id, .hosts = {host}, .hosts_count = 1};
    int r = pki_dir_read(pki, PKI_CA_CERT, &ca, why);

    if (r == 0)
        r = pki_dir_read(pki, PKI_CA_KEY, &ca_key, why);
    if (r == 0)
        r = pki_dir_key(pki, &key, why);
    if (r == 0)
        r = cert_new_request(key, &request);
    if (r == 0)
        r = cert_sign(&(struct cert_authority){ca, ca_key}, request, &who, clock_wall(), &cert,
                      why);
    return r == 0 ? pki_dir_write(pki, PKI_CERT, cert, why) : r;
}

int setup_data_secure(const char *dir, uint64_t node_id, const char *host) {
    char path[PATH_MAX], text[TOKEN_TEXT_BYTES];
    struct errtext why = {""};
    struct token t;
    int r;

    (void) snprintf(path, sizeof(path), "%s/" CONFIG_PKI_DIR, dir);
    if (issue(path, node_id, host, &why) != 0)
        return cli_error("setup: cannot issue the node's certificate in %s: %s", path, why.s);
    /* The node commits a pending token, and rejects all requests until then (server_access.c). */
    (void) snprintf(path, sizeof(path), "%s/admin-token.pending", dir);
    r = token_make(&t);
    if (r == 0) {
        token_print(&t, text);
        r = token_file_write(path, text);
    }
    explicit_bzero(&t, sizeof(t));
    explicit_bzero(text, sizeof(text));
    return r < 0 ? cli_error("setup: %s: %s", path, err_name(r)) : 0;
}

int setup_data_give(const char *dir, uid_t uid, gid_t gid, const char *command) {
    char *const roots[] = {(char *) (uintptr_t) dir, NULL};
    const FTSENT *e;
    FTS *walk;
    int r = 0;

    walk = fts_open(roots, FTS_PHYSICAL | FTS_COMFOLLOW | FTS_NOCHDIR, NULL);
    if (!walk)
        return cli_error("%s: %s: %s", command, dir, strerror(errno));
    while (r == 0 && (e = fts_read(walk))) {
        /* Change a directory after its contents, so that the user cannot alter it meanwhile. */
        if (e->fts_info != FTS_D &&
            (e->fts_level == FTS_ROOTLEVEL ? chown : lchown)(e->fts_path, uid, gid) < 0)
            r = cli_error("%s: cannot change the owner of %s: %s", command, e->fts_path,
                          strerror(errno));
    }
    (void) fts_close(walk);
    return r;
}

int setup_data_give_to_service(const char *dir) {
    const struct passwd *user = getpwnam(SERVICE_USER);

    return user ? setup_data_give(dir, user->pw_uid, user->pw_gid, "setup") : 0;
}
