#include "worker/keeper/plan.h"

#include "base/words.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#ifndef MFD_NOEXEC_SEAL
#define MFD_NOEXEC_SEAL 0x0008U
#endif

#define LISTS 3 /* each list of strings ends with a NULL pointer */

struct head {
    uint64_t run_timeout_ms, kill_grace_ms, output_limit_bytes, lost_after_ms, contact_ns;
    uint64_t memory_bytes;
    uint32_t argc, envc;
    uint32_t own_cwd, no_new_privileges, shares_files;
    uint32_t other_user, uid, gid, groups; /* the group ids follow this header, then the strings */
    uint32_t cpu_milli, tasks, cwd_optional, leave_running;
    uint32_t secrets_bytes; /* the secrets follow the strings */
    /* A container has three strings and then Podman's variables, which precede `argv`. */
    uint32_t has_container, podman_envc, pull, limits_optional;
    uint32_t mail_is_optional, is_entry, has_input;
    struct keeper_codes ok_codes;
};
STATIC_ASSERT(sizeof(struct head) % 8 == 0, "groups and pointers beside it are aligned");

static size_t count(const char *const *list, size_t *bytes) {
    size_t n = 0;

    for (; list[n]; n++)
        *bytes += strlen(list[n]) + 1;
    return n;
}

static char *put(char *at, const char *s) {
    return stpcpy(at, s) + 1;
}

bool plan_has_rule(const struct keeper_plan *p, const char *rule) {
    return words_have(p->cron_rules, ' ', rule, strlen(rule));
}

/* Linux 6.3 and later can require MFD_NOEXEC_SEAL, and earlier kernels reject it. */
int plan_memory_file(void) {
    int fd = memfd_create("plan", MFD_CLOEXEC | MFD_NOEXEC_SEAL);

    return fd < 0 && errno == EINVAL ? memfd_create("plan", MFD_CLOEXEC) : fd;
}

int plan_write(const struct keeper_plan *p, int *ret_fd) {
    struct head h = {.run_timeout_ms = p->run_timeout_ms,
                     .kill_grace_ms = p->kill_grace_ms,
                     .output_limit_bytes = p->output_limit_bytes,
                     .lost_after_ms = p->lost_after_ms,
                     .contact_ns = p->contact_ns,
                     .memory_bytes = p->limits.memory_bytes,
                     .cpu_milli = p->limits.cpu_milli,
                     .tasks = p->limits.tasks,
                     .own_cwd = p->own_cwd,
                     .no_new_privileges = p->no_new_privileges,
                     .shares_files = p->shares_files,
                     .other_user = p->other_user,
                     .cwd_optional = p->cwd_optional,
                     .leave_running = p->leave_running,
                     .mail_is_optional = p->mail_is_optional,
                     .is_entry = p->is_entry,
                     .has_input = p->input != NULL,
                     .ok_codes = p->ok_codes,
                     .secrets_bytes = (uint32_t) p->secrets.len,
                     .uid = p->user.uid,
                     .gid = p->user.gid,
                     .groups = (uint32_t) p->user.groups_count};
    const size_t groups_bytes = p->user.groups_count * sizeof(gid_t);
    const char *names[] = {p->key,
                           p->output,
                           p->cwd,
                           p->exchange,
                           p->inputs,
                           p->failures,
                           p->env_file,
                           p->cgroup,
                           p->pam_user,
                           p->input ? p->input : "",
                           p->cron_rules ? p->cron_rules : "",
                           p->mail_header ? p->mail_header : "",
                           p->mail_home ? p->mail_home : "",
                           p->mail_sender ? p->mail_sender : "",
                           NULL};
    const struct keeper_container *c = &p->container;
    const char *container[] = {c->name, c->image, c->user, NULL};
    size_t bytes = sizeof(h) + groups_bytes + p->secrets.len;
    _cleanup_(freep) char *all = NULL;
    char *at;
    int fd;

    (void) count(names, &bytes);
    if (c->name) {
        (void) count(container, &bytes);
        h.has_container = true;
        h.podman_envc = (uint32_t) count(c->podman_env, &bytes);
        h.pull = c->pull;
        h.limits_optional = c->limits_optional;
    }
    h.argc = (uint32_t) count(p->argv, &bytes);
    h.envc = (uint32_t) count(p->env, &bytes);
    all = malloc(bytes);
    if (!all)
        return -ENOMEM;
    memcpy(all, &h, sizeof(h));
    at = all + sizeof(h);
    if (groups_bytes > 0)
        memcpy(at, p->user.groups, groups_bytes);
    at += groups_bytes;
    for (size_t i = 0; names[i]; i++)
        at = put(at, names[i]);
    for (size_t i = 0; container[i]; i++)
        at = put(at, container[i]);
    for (size_t i = 0; i < h.podman_envc; i++)
        at = put(at, c->podman_env[i]);
    for (size_t i = 0; p->argv[i]; i++)
        at = put(at, p->argv[i]);
    for (size_t i = 0; p->env[i]; i++)
        at = put(at, p->env[i]);
    if (p->secrets.len > 0)
        memcpy(at, p->secrets.data, p->secrets.len);
    ASSERT(at + p->secrets.len == all + bytes);
    fd = plan_memory_file();
    if (fd < 0)
        return -errno;
    if (write(fd, all, bytes) != (ssize_t) bytes) {
        int r = errno ? -errno : -ENOSPC;

        (void) close(fd);
        return r;
    }
    *ret_fd = fd;
    return 0;
}

/* Returns the next string, or NULL if it is not terminated before @end. */
static const char *next(const char **at, const char *end) {
    const char *s = *at, *nul = s < end ? memchr(s, '\0', (size_t) (end - s)) : NULL;

    if (nul)
        *at = nul + 1;
    return nul ? s : NULL;
}

static int parse(char *all, size_t bytes, const char **pointers, struct keeper_plan *ret) {
    const char *at = all + sizeof(struct head), *end = all + bytes;
    struct head h;
    const char **list = pointers;

    memcpy(&h, all, sizeof(h));
    *ret = (struct keeper_plan){
        .run_timeout_ms = h.run_timeout_ms,
        .kill_grace_ms = h.kill_grace_ms,
        .output_limit_bytes = h.output_limit_bytes,
        .lost_after_ms = h.lost_after_ms,
        .contact_ns = h.contact_ns,
        .limits = {.memory_bytes = h.memory_bytes, .cpu_milli = h.cpu_milli, .tasks = h.tasks},
        .own_cwd = h.own_cwd != 0,
        .no_new_privileges = h.no_new_privileges != 0,
        .shares_files = h.shares_files != 0,
        .other_user = h.other_user != 0,
        .cwd_optional = h.cwd_optional != 0,
        .leave_running = h.leave_running != 0,
        .mail_is_optional = h.mail_is_optional != 0,
        .is_entry = h.is_entry != 0,
        .ok_codes = h.ok_codes,
        .user = {.uid = h.uid, .gid = h.gid, .groups_count = h.groups}};
    if (h.groups > (size_t) (end - at) / sizeof(gid_t))
        return ERR_PROTO;
    ret->user.groups = (const gid_t *) (const void *) at; /* the header's size keeps it aligned */
    at += h.groups * sizeof(gid_t);
    ret->key = next(&at, end);
    ret->output = next(&at, end);
    ret->cwd = next(&at, end);
    ret->exchange = next(&at, end);
    ret->inputs = next(&at, end);
    ret->failures = next(&at, end);
    ret->env_file = next(&at, end);
    ret->cgroup = next(&at, end);
    ret->pam_user = next(&at, end);
    ret->input = next(&at, end);
    ret->input = h.has_input ? ret->input : NULL;
    ret->cron_rules = next(&at, end);
    ret->mail_header = next(&at, end);
    ret->mail_home = next(&at, end);
    ret->mail_sender = next(&at, end);
    if (h.has_container) {
        struct keeper_container *c = &ret->container;

        c->name = next(&at, end);
        c->image = next(&at, end);
        c->user = next(&at, end);
        c->pull = h.pull;
        c->limits_optional = h.limits_optional != 0;
        c->podman_env = list;
        for (uint32_t i = 0; i < h.podman_envc; i++)
            *list++ = next(&at, end);
        *list++ = NULL;
    }
    ret->argv = list;
    for (uint32_t i = 0; i < h.argc; i++)
        *list++ = next(&at, end);
    *list++ = NULL;
    ret->env = list;
    for (uint32_t i = 0; i < h.envc; i++)
        *list++ = next(&at, end);
    *list = NULL;
    /* It is enough to check the last string, because next() keeps failing after its first
     * failure. */
    if (h.argc == 0 || !ret->argv[h.argc - 1] || (h.envc > 0 && !list[-1]))
        return ERR_PROTO;
    ret->secrets = slice_of(at, h.secrets_bytes);
    return h.secrets_bytes == (size_t) (end - at) ? 0 : ERR_PROTO;
}

int plan_read(int fd, struct keeper_plan *ret, void **ret_memory) {
    _cleanup_(freep) char *all = NULL;
    size_t bytes, strings;
    struct head h;
    struct stat st;

    if (fstat(fd, &st) < 0)
        return -errno;
    bytes = (size_t) st.st_size;
    if (bytes < sizeof(h) || pread(fd, &h, sizeof(h), 0) != (ssize_t) sizeof(h))
        return ERR_PROTO;
    strings = (size_t) h.argc + h.envc + h.podman_envc;
    if (strings > bytes) /* each string needs at least its NUL */
        return ERR_PROTO;
    /* The pointers come first, so that they are aligned. */
    all = malloc((strings + LISTS) * sizeof(char *) + bytes);
    if (!all)
        return -ENOMEM;
    if (pread(fd, all + (strings + LISTS) * sizeof(char *), bytes, 0) != (ssize_t) bytes)
        return ERR_PROTO;
    if (parse(all + (strings + LISTS) * sizeof(char *), bytes, (const char **) (void *) all, ret) <
        0)
        return ERR_PROTO;
    *ret_memory = TAKE_PTR(all);
    return 0;
}

/* A one-byte message that carries one descriptor. */
struct envelope {
    struct msghdr message;
    struct iovec iov;
    char byte;
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))];
};

static void envelope_init(struct envelope *e) {
    *e = (struct envelope){.iov = {.iov_base = &e->byte, .iov_len = 1},
                           .message = {.msg_iov = &e->iov,
                                       .msg_iovlen = 1,
                                       .msg_control = e->control,
                                       .msg_controllen = sizeof(e->control)}};
}

int plan_send(int channel, int fd) {
    struct envelope e;
    struct cmsghdr *c;

    envelope_init(&e);
    c = CMSG_FIRSTHDR(&e.message);
    c->cmsg_len = CMSG_LEN(sizeof(fd));
    c->cmsg_level = SOL_SOCKET;
    c->cmsg_type = SCM_RIGHTS;
    memcpy(CMSG_DATA(c), &fd, sizeof(fd));
    return sendmsg(channel, &e.message, MSG_DONTWAIT | MSG_NOSIGNAL) < 0 ? -errno : 0;
}

int plan_receive(int channel, struct keeper_plan *ret, void **ret_memory) {
    const struct cmsghdr *c;
    struct envelope e;
    ssize_t n;
    int fd, r;

    envelope_init(&e);
    n = recvmsg(channel, &e.message, MSG_DONTWAIT | MSG_CMSG_CLOEXEC);
    if (n <= 0)
        return n < 0 ? -errno : ERR_CLOSED;
    c = CMSG_FIRSTHDR(&e.message);
    if (!c || c->cmsg_type != SCM_RIGHTS || c->cmsg_len != CMSG_LEN(sizeof(fd)))
        return ERR_PROTO;
    memcpy(&fd, CMSG_DATA(c), sizeof(fd));
    r = plan_read(fd, ret, ret_memory);
    (void) close(fd);
    return r;
}
