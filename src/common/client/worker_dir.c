#include "common/client/worker_dir.h"

#include "base/crc32c.h"
#include "base/hex.h"
#include "lib/codec/pack.h"
#include "platform/crypto/digest.h"
#include "platform/crypto/token.h"
#include "platform/os/files.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include <unistd.h>

#define COPY_PATH "/run/chronos-cron-%016" PRIx64
#define COPY_ITEMS_MAX 100000

/* The start of the copy of the claim in /run. The items follow. */
struct copy_file {
    struct claim_file claim;
    uint32_t boot, items_count;
    uint64_t items_checksum;
};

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

struct claim_file worker_dir_pack_claim(const struct host_claim *c) {
    struct claim_file f = {.boot_id = c->boot_id,
                           .start = c->start,
                           .booted_id = c->boot == HOST_BOOT_BEGUN ? c->boot_id : ~c->boot_id,
                           .woke_s = c->woke_s,
                           .fixed_s = c->fixed_s,
                           .wild_s = c->wild_s,
                           .high_s = c->high_s,
                           .repeats = c->repeats,
                           .is_idle = c->is_idle};

    f.checksum = crc32c(&f, offsetof(struct claim_file, checksum));
    return f;
}

bool worker_dir_read_claim(int fd, struct host_claim *ret) {
    struct claim_file f;

    if (pread(fd, &f, sizeof(f), 0) != sizeof(f) ||
        f.checksum != crc32c(&f, offsetof(struct claim_file, checksum)))
        return false;
    *ret =
        (struct host_claim){.boot_id = f.boot_id,
                            .start = f.start,
                            .boot = f.booted_id == f.boot_id ? HOST_BOOT_BEGUN : HOST_BOOT_UNLISTED,
                            .woke_s = f.woke_s,
                            .fixed_s = f.fixed_s,
                            .wild_s = f.wild_s,
                            .high_s = f.high_s,
                            .repeats = f.repeats,
                            .is_idle = f.is_idle};
    return true;
}

bool worker_dir_read_copy(uint64_t directory, struct host_claim *ret) {
    _cleanup_(freep) struct host_boot_item *items = NULL;
    struct copy_file f = {0};
    char path[64];
    bool is_valid;
    size_t len;
    int fd;

    (void) snprintf(path, sizeof(path), COPY_PATH, directory);
    fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    if (fd < 0)
        return false;
    is_valid = read(fd, &f, sizeof(f)) == sizeof(f) && f.items_count <= COPY_ITEMS_MAX &&
               f.boot <= HOST_BOOT_BEGUN;
    len = f.items_count * sizeof(*items);
    items = is_valid ? malloc(len + 1) : NULL;
    is_valid = items && read(fd, items, len) == (ssize_t) len &&
               f.items_checksum == crc32c(items, len) && worker_dir_read_claim(fd, ret);
    (void) close(fd);
    if (!is_valid)
        return false;
    ret->boot = (enum host_boot_phase) f.boot;
    ret->items = TAKE_PTR(items);
    ret->items_count = f.items_count;
    return true;
}

int worker_dir_write_copy(uint64_t directory, const struct host_claim *c) {
    const size_t len = c->items_count * sizeof(*c->items);
    struct copy_file f = {.claim = worker_dir_pack_claim(c),
                          .boot = c->boot,
                          .items_count = (uint32_t) c->items_count,
                          .items_checksum = crc32c(len > 0 ? (const void *) c->items : "", len)};
    const struct iovec parts[] = {{&f, sizeof(f)}, {c->items, len}};
    char path[64];
    ssize_t n;
    int fd, r;

    (void) snprintf(path, sizeof(path), COPY_PATH, directory);
    fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    n = fd < 0 ? -1 : writev(fd, parts, ARRAY_LEN(parts));
    r = n < 0 ? -errno : (size_t) n < sizeof(f) + len ? -ENOSPC : 0;
    if (r < 0)
        (void) unlink(path);
    if (fd >= 0)
        (void) close(fd);
    return r;
}

bool worker_dir_is_held(void) {
    return access(CRON_HELD_FILE, F_OK) == 0;
}

int64_t worker_dir_released_ms(void) {
    char text[64];

    (void) !files_read_text(CRON_RELEASED_FILE, text, sizeof(text));
    return strtoll(text + strcspn(text, " "), NULL, 10);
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

enum cron_mode worker_dir_mirror_mode(const char *dir) {
    const enum cron_mode mode = worker_dir_cron_mode(dir);
    char path[PATH_MAX];

    return mode == CRON_MODE_OFF && access(worker_dir_cron_path(dir, "stray", path), F_OK) == 0
               ? CRON_MODE_WATCH
               : mode;
}

int worker_dir_set_cron_mode(const char *dir, enum cron_mode mode) {
    char path[PATH_MAX];
    int r = files_replace(worker_dir_cron_path(dir, "mode", path), mode_names[mode]);

    if (r == 0 && mode != CRON_MODE_MIRROR) { /* nothing will keep the copy up to date */
        (void) unlink(worker_dir_cron_path(dir, "schedules", path));
        (void) unlink(worker_dir_cron_path(dir, "schedules.new", path));
    }
    if (r == 0) { /* these files belong to the previous mode */
        (void) unlink(worker_dir_cron_path(dir, "missed", path));
        (void) unlink(worker_dir_cron_path(dir, "stray", path));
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
    _cleanup_(bytes_unrefp) struct bytes *packed = NULL;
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
    packed = pack_bytes(&x.base);
    return packed && worker_dir_digest(directory, bytes_slice(packed), out);
}

bool worker_dir_has_entry(const char *dir, const char *label, int64_t tick_ms) {
    char path[PATH_MAX], line[128];
    _cleanup_(fclosep) FILE *f = fopen(worker_dir_cron_path(dir, "entries", path), "re");
    const size_t len = strlen(label);
    bool found = false;

    while (f && !found && fgets(line, sizeof(line), f))
        found =
            strncmp(line, label, len) == 0 &&
            (line[len] == '\n' || (line[len] == ' ' && tick_ms <= strtoll(line + len, NULL, 10)));
    return found;
}
