#include "common/client/worker_dir.h"

#include "base/crc32c.h"
#include "base/hex.h"
#include "platform/crypto/digest.h"
#include "platform/crypto/token.h"
#include "platform/os/files.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static const char *const tls_variables[] = {"CHRONOS_TLS_CA", "CHRONOS_TLS_CERT",
                                            "CHRONOS_TLS_KEY"};
static const char *const mode_names[] = {"", "mirror\n", "watch\n", "retire\n"};

/* Returns the absolute form of @path in @out, or "" if there is no such file. */
static const char *absolute(const char *path, char out[PATH_MAX]) {
    if (path && path[0] == '/')
        return path; /* a symbolic link must be followed anew each time */
    return path && realpath(path, out) ? out : "";
}

int worker_dir_replace(const char *dir, const char *name, struct slice data) {
    const int flags = O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW;
    char path[PATH_MAX], spare[PATH_MAX];
    int fd, r;

    (void) snprintf(path, sizeof(path), "%s/%s", dir, name);
    (void) snprintf(spare, sizeof(spare), "%s/%s.new", dir, name);
    fd = open(spare, flags, 0600);
    if (fd < 0)
        return -errno;
    r = files_write_all(fd, data.data, data.len);
    if (r == 0)
        r = ftruncate(fd, (off_t) data.len) < 0 ? -errno : files_sync(fd);
    (void) close(fd);
    /* The exchange fails for the first version, and on some file systems. */
    if (r == 0 && renameat2(AT_FDCWD, spare, AT_FDCWD, path, RENAME_EXCHANGE) < 0 &&
        rename(spare, path) < 0)
        r = -errno;
    if (r == 0 && (fd = open(spare, flags, 0600)) >= 0) {
        (void) !fallocate(fd, FALLOC_FL_KEEP_SIZE, 0, (off_t) (2 * data.len + 1024));
        (void) close(fd);
    }
    return r < 0 ? r : files_sync_path(dir);
}

int worker_dir_write_facts(const char *dir, const struct worker_facts *f) {
    _cleanup_(freep) char *text = NULL;
    char path[PATH_MAX], files[4][PATH_MAX], old[sizeof(*f)];

    if (asprintf(&text, "%s\n%" PRIx64 "\n%" PRIx64 "\n%s\n%s\n%s\n%s\n%s\n%s\n", f->id,
                 f->incarnation, f->directory, f->nodes, f->users,
                 absolute(f->token_file, files[3]), absolute(getenv(tls_variables[0]), files[0]),
                 absolute(getenv(tls_variables[1]), files[1]),
                 absolute(getenv(tls_variables[2]), files[2])) < 0) {
        text = NULL; /* undefined after a failure */
        return -ENOMEM;
    }
    (void) snprintf(path, sizeof(path), "%s/connection", dir);
    return files_read_text(path, old, sizeof(old)) > 0 && strcmp(old, text) == 0
               ? 0
               : worker_dir_replace(dir, "connection", slice_of_text(text));
}

static const char *next_line(char **rest) {
    return *rest ? strsep(rest, "\n") : "";
}

int worker_dir_read_facts(const char *dir, struct worker_facts *ret) {
    char path[PATH_MAX], text[sizeof(*ret)], *rest = text;
    ssize_t n;

    (void) snprintf(path, sizeof(path), "%s/connection", dir);
    n = files_read_text(path, text, sizeof(text));
    (void) snprintf(ret->id, sizeof(ret->id), "%s", next_line(&rest));
    ret->incarnation = strtoull(next_line(&rest), NULL, 16);
    ret->directory = strtoull(next_line(&rest), NULL, 16);
    (void) snprintf(ret->nodes, sizeof(ret->nodes), "%s", next_line(&rest));
    (void) snprintf(ret->users, sizeof(ret->users), "%s", next_line(&rest));
    (void) snprintf(ret->token_file, sizeof(ret->token_file), "%s", next_line(&rest));
    for (size_t i = 0; i < ARRAY_LEN(ret->tls); i++)
        (void) snprintf(ret->tls[i], sizeof(ret->tls[i]), "%s", next_line(&rest));
    return n < 0 ? (int) n : rest ? 0 : -EINVAL;
}

/* If setenv() fails, the node rejects the call for lack of a credential. */
void worker_dir_use_credentials(const struct worker_facts *f) {
    char token[TOKEN_TEXT_BYTES];

    for (size_t i = 0; i < ARRAY_LEN(tls_variables); i++)
        (void) (f->tls[i][0] ? setenv(tls_variables[i], f->tls[i], 1) : unsetenv(tls_variables[i]));
    if (f->token_file[0] && token_file_read(f->token_file, token) == 0)
        (void) setenv("CHRONOS_TOKEN", token, 1);
    explicit_bzero(token, sizeof(token));
}

char *worker_dir_cron_path(const char *dir, const char *name, char out[PATH_MAX]) {
    (void) snprintf(out, PATH_MAX, "%s/cron/%s", dir, name);
    return out;
}

bool worker_dir_read_claim(int fd, struct host_claim *ret) {
    struct claim_file f;

    if (pread(fd, &f, sizeof(f), 0) != sizeof(f))
        return false;
    *ret = f.claim;
    return f.checksum == crc32c(&f.claim, sizeof(f.claim));
}

int64_t worker_dir_handover_s(const char *dir) {
    char path[PATH_MAX], text[32];

    (void) !files_read_text(worker_dir_cron_path(dir, "handover", path), text, sizeof(text));
    return strtoll(text, NULL, 10);
}

enum cron_mode worker_dir_cron_mode(const char *dir) {
    char path[PATH_MAX], text[16];

    (void) !files_read_text(worker_dir_cron_path(dir, "mode", path), text, sizeof(text));
    for (size_t i = 0; i < ARRAY_LEN(mode_names); i++)
        if (strcmp(text, mode_names[i]) == 0)
            return (enum cron_mode) i;
    return CRON_MODE_OFF;
}

int worker_dir_set_cron_mode(const char *dir, enum cron_mode mode) {
    char path[PATH_MAX];
    int r = files_replace(worker_dir_cron_path(dir, "mode", path), mode_names[mode]);

    if (r == 0 && mode != CRON_MODE_MIRROR) { /* nothing will keep the copy up to date */
        (void) unlink(worker_dir_cron_path(dir, "schedules", path));
        (void) unlink(worker_dir_cron_path(dir, "schedules.new", path));
    }
    return r < 0 ? r : files_sync_path(worker_dir_cron_path(dir, "", path));
}

bool worker_dir_digest(uint64_t directory, struct slice data, char out[WORKER_DIR_DIGEST_BYTES]) {
    uint8_t mac[DIGEST_HMAC_BYTES];

    return digest_hmac_sha256(slice_of(&directory, sizeof(directory)), data, mac) &&
           hex_encode(mac, WORKER_DIR_DIGEST_BYTES / 2, out);
}

static int by_key(const void *a, const void *b) {
    return strcmp((*(Chronos__V1__JobSpec__EnvEntry *const *) a)->key,
                  (*(Chronos__V1__JobSpec__EnvEntry *const *) b)->key);
}

bool worker_dir_job_digest(uint64_t directory, const Chronos__V1__JobSpec *job,
                           char out[WORKER_DIR_DIGEST_BYTES]) {
    _cleanup_(freep) Chronos__V1__JobSpec__EnvEntry **env = calloc(job->n_env + 1, sizeof(void *));
    _cleanup_(freep) uint8_t *packed = NULL;
    Chronos__V1__JobSpec x = CHRONOS__V1__JOB_SPEC__INIT;

    if (!env)
        return false;
    for (size_t i = 0; i < job->n_env; i++)
        env[i] = job->env[i];
    qsort(env, job->n_env, sizeof(void *), by_key);
    x.env = env;
    x.n_env = job->n_env;
    x.payload_case = job->payload_case;
    x.command = job->command; /* the union of all payloads */
    x.user = job->user;
    x.working_dir = job->working_dir;
    x.mail_to = job->mail_to;
    packed = malloc(protobuf_c_message_get_packed_size(&x.base) + 1);
    return packed &&
           worker_dir_digest(directory, slice_of(packed, protobuf_c_message_pack(&x.base, packed)),
                             out);
}

bool worker_dir_has_entry(const char *dir, const char *label, int64_t tick_ms) {
    char path[PATH_MAX], line[128];
    FILE *f = fopen(worker_dir_cron_path(dir, "entries", path), "re");
    const size_t len = strlen(label);
    bool found = false;

    while (f && !found && fgets(line, sizeof(line), f))
        found =
            strncmp(line, label, len) == 0 &&
            (line[len] == '\n' || (line[len] == ' ' && tick_ms <= strtoll(line + len, NULL, 10)));
    if (f)
        (void) fclose(f);
    return found;
}
