#include "common/client/login.h"

#include "base/words.h"
#include "platform/os/files.h"
#include "common/client/node_dir.h"
#include "platform/crypto/pki_dir.h"
#include "platform/process/sibling.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define SERVICE_DATA_DIR "/var/lib/chronos"

/* The default data directory of a node, and that of the system service. */
static const char *const data_dirs[] = {"./chronos-data", SERVICE_DATA_DIR};

int login_path(char out[PATH_MAX]) {
    const char *config = getenv("XDG_CONFIG_HOME"), *home = getenv("HOME");
    int n;

    if (config && config[0] == '/')
        n = snprintf(out, PATH_MAX, "%s/chronos/login", config);
    else if (home && home[0] == '/')
        n = snprintf(out, PATH_MAX, "%s/.config/chronos/login", home);
    else
        return -ENOENT;
    return n > 0 && n < PATH_MAX ? 0 : -ENAMETOOLONG;
}

/* ---- the file: lines of KEY=VALUE ------------------------------------------------------------ */

static bool take(const char *line, const char *key, char *out, size_t out_bytes) {
    size_t len = strlen(key);

    if (strncmp(line, key, len) != 0 || line[len] != '=' || strlen(line + len + 1) >= out_bytes)
        return false;
    (void) snprintf(out, out_bytes, "%s", line + len + 1);
    return true;
}

/* Reads the login file. Returns 0, -ENOENT if the user is not logged in, another -errno, or
 * ERR_PROTO if the file is malformed. */
static int login_read(struct login *ret) {
    char path[PATH_MAX], line[PATH_MAX + 32];
    struct token t;
    int r = login_path(path);
    FILE *f;

    *ret = (struct login){0};
    if (r < 0)
        return r;
    f = fopen(path, "re");
    if (!f)
        return -errno;
    while (r == 0 && fgets(line, sizeof(line), f)) {
        line[strcspn(line, "\n")] = '\0';
        if (!take(line, "address", ret->address, sizeof(ret->address)) &&
            !take(line, "ca", ret->ca, sizeof(ret->ca)) &&
            !take(line, "token", ret->token, sizeof(ret->token)))
            r = ERR_PROTO;
    }
    (void) fclose(f);
    explicit_bzero(line, sizeof(line));
    if (r == 0 && (ret->address[0] == '\0' || token_parse(ret->token, &t) < 0))
        r = ERR_PROTO;
    explicit_bzero(&t, sizeof(t));
    return r;
}

/* Creates the parent and grandparent directories of @path. Returns 0 or -errno. */
static int make_directories(const char *path) {
    char dir[PATH_MAX];
    char *slash, *upper;
    int r = 0;

    (void) snprintf(dir, sizeof(dir), "%s", path);
    slash = strrchr(dir, '/');
    *slash = '\0';
    upper = strrchr(dir, '/');
    *upper = '\0';
    if (dir[0] != '\0' && mkdir(dir, 0700) < 0 && errno != EEXIST)
        r = -errno;
    *upper = '/';
    if (r == 0 && mkdir(dir, 0700) < 0 && errno != EEXIST)
        r = -errno;
    return r;
}

int login_write(const struct login *l) {
    char path[PATH_MAX], text[sizeof(*l) + 64];
    int r = login_path(path);

    if (r == 0)
        r = make_directories(path);
    if (r < 0)
        return r;
    (void) snprintf(text, sizeof(text), "address=%s\nca=%s\ntoken=%s", l->address, l->ca, l->token);
    r = token_file_write(path, text);
    explicit_bzero(text, sizeof(text));
    return r;
}

int login_write_next_to(const char *suffix, const char *text, char ret_path[PATH_MAX]) {
    char path[PATH_MAX];
    int r = login_path(path);

    if (r == 0 && snprintf(ret_path, PATH_MAX, "%s%s", path, suffix) >= PATH_MAX)
        r = -ENAMETOOLONG;
    if (r == 0)
        r = make_directories(path);
    return r == 0 ? files_replace(ret_path, text) : r;
}

/* ---- for a client ---------------------------------------------------------------------------- */

/* Returns true if the token was saved for every address in @given. */
static bool is_for(const struct login *l, const char *given) {
    for (const char *p = given; *p != '\0'; p += *p == ',') {
        size_t n = strcspn(p, ",");

        if (!words_have(l->address, ',', p, n))
            return false;
        p += n;
    }
    return true;
}

static void set(const char *name, const char *value) {
    if (value[0] != '\0')
        /* A failure can be ignored: the node then rejects the call for lack of a token. */
        (void) setenv(name, value, 0);
}

/* Returns true if it is safe to send the token to the node whose data directory is @dir. If the
 * node is stopped, another process could listen on its port and learn the token, so the node must
 * be running. The exception is a system service that has a CA certificate: TLS authenticates that
 * node, so it is accepted even while it restarts. */
static bool is_node(const char *dir) {
    return sibling_pid(dir, "server.pid") != 0 ||
           (strcmp(dir, SERVICE_DATA_DIR) == 0 &&
            access(SERVICE_DATA_DIR "/pki/" PKI_CA_CERT, R_OK) == 0);
}

/* Loads the credentials of the node that runs in @dir, if this user can read them. The node's
 * cluster-issued certificate has admin rights. Returns the node's address, or NULL. */
static const char *look_in(const char *dir, struct login *l) {
    char path[PATH_MAX], text[TOKEN_TEXT_BYTES];

    if (!is_node(dir))
        return NULL;
    (void) snprintf(path, sizeof(path), "%s/admin-token", dir);
    if (token_file_read(path, text) == 0)
        set("CHRONOS_TOKEN", text);
    explicit_bzero(text, sizeof(text));
    node_dir_set_variables(dir);
    return node_dir_address(dir, l->address, sizeof(l->address)) ? l->address : NULL;
}

const char *login_local(struct login *l) {
    const char *found = NULL;

    for (size_t i = 0; i < ARRAY_LEN(data_dirs) && !found; i++)
        found = look_in(data_dirs[i], l);
    return found;
}

const char *login_token_file(void) {
    const char *path = getenv("CHRONOS_TOKEN_FILE");

    return path && path[0] != '\0' ? path : NULL;
}

int login_token(const char *address, char ret[TOKEN_TEXT_BYTES]) {
    struct login l;
    int r;

    if (login_token_file())
        return token_file_read(login_token_file(), ret);
    r = login_read(&l) == 0 && is_for(&l, address) ? 0 : -ENOENT;
    if (r == 0)
        memcpy(ret, l.token, sizeof(l.token));
    explicit_bzero(&l, sizeof(l));
    return r;
}

const char *login_apply(const char *given, struct login *l) {
    bool kept = login_read(l) == 0;
    char text[TOKEN_TEXT_BYTES];

    if (login_token_file() && token_file_read(login_token_file(), text) == 0)
        set("CHRONOS_TOKEN", text);
    explicit_bzero(text, sizeof(text));
    if (kept && (!given || is_for(l, given))) {
        set("CHRONOS_TOKEN", l->token);
        set("CHRONOS_TLS_CA", l->ca);
        return given ? given : l->address;
    }
    return given ? given : login_local(l);
}
