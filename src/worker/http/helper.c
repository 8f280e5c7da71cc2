/* The helper process; see http.h. It writes to the worker with blocking calls, so a worker that
 * falls behind slows the downloads instead of filling the helper's memory. Thread: one. */
#include "worker/http/http.h"

#include "net/outbound/requests.h"
#include "platform/process/spawn.h"
#include "worker/http/frame.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <pwd.h>
#include <signal.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/sendfile.h>
#include <unistd.h>

#define CHANNEL_FD 0
#define CHUNK_BYTES ((size_t) 64 * 1024)
#define OVERFLOW_ID 65534 /* the kernel's default for the user and group "nobody" */

struct helper {
    struct requests *requests;
    struct buf in, out;
    int error; /* if nonzero, the helper exits */
};

/* ---- starting -------------------------------------------------------------------------------- */

/* Copies the file @path into memory, because the helper may be unable to open it once it has given
 * up its privileges. Writes the path of the copy to @out. Returns 0 or -errno. */
static int keep_file(const char *path, char out[32]) {
    int from = open(path, O_RDONLY | O_CLOEXEC), to;
    ssize_t n;

    if (from < 0)
        return -errno;
    to = memfd_create("ca", MFD_CLOEXEC);
    do
        n = to < 0 ? -1 : sendfile(to, from, NULL, CHUNK_BYTES);
    while (n > 0);
    n = n < 0 ? -errno : 0;
    (void) close(from);
    (void) snprintf(out, 32, "/proc/self/fd/%d", to);
    return (int) n;
}

static int give_up_privileges(void) {
    const struct passwd *nobody = geteuid() == 0 ? getpwnam("nobody") : NULL;
    uid_t uid = nobody && nobody->pw_uid != 0 ? nobody->pw_uid : OVERFLOW_ID;
    gid_t gid = nobody && nobody->pw_gid != 0 ? nobody->pw_gid : OVERFLOW_ID;

    if (geteuid() == 0 &&
        (setgroups(0, NULL) < 0 || setresgid(gid, gid, gid) < 0 || setresuid(uid, uid, uid) < 0))
        return -errno;
    /* Jobs of the same user must not be able to read the secrets in this process. */
    if (prctl(PR_SET_DUMPABLE, 0) < 0 || prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) < 0)
        return -errno;
    return chdir("/") < 0 ? -errno : 0;
}

static void prepare_process(void) {
    struct rlimit files;

    (void) prctl(PR_SET_NAME, "chronos-http");
    (void) spawn_close_from(STDERR_FILENO + 1);
    /* A service manager signals all processes, but the worker decides when requests are aborted. */
    (void) signal(SIGTERM, SIG_IGN);
    (void) signal(SIGINT, SIG_IGN);
    if (getrlimit(RLIMIT_NOFILE, &files) == 0) {
        files.rlim_cur = files.rlim_max;
        (void) setrlimit(RLIMIT_NOFILE, &files);
    }
}

/* ---- to the worker --------------------------------------------------------------------------- */

static void flush(struct helper *h) {
    for (size_t at = 0; h->error == 0 && at < h->out.len;) {
        ssize_t n = write(CHANNEL_FD, h->out.data + at, h->out.len - at);

        if (n < 0 && errno != EINTR)
            h->error = -errno;
        at += (size_t) MAX(n, (ssize_t) 0);
    }
    buf_clear(&h->out);
}

static void send_frame(struct helper *h, uint64_t id, enum frame_type type, struct slice payload) {
    if (h->error == 0)
        h->error = frame_append(&h->out, id, type, payload);
    if (h->out.len >= CHUNK_BYTES)
        flush(h);
}

static void on_body(void *arg, uint64_t id, struct slice data) {
    send_frame(arg, id, FRAME_BODY, data);
}

static void on_end(void *arg, uint64_t id, const struct request_result *result) {
    send_frame(arg, id, FRAME_END, slice_of(result, sizeof(*result)));
}

/* ---- from the worker ------------------------------------------------------------------------- */

static void start(struct helper *h, uint64_t id, struct slice payload) {
    struct request r = {.id = id,
                        .method = (const char *) payload.data + sizeof(struct frame_start)};
    struct frame_start s;

    ASSERT(payload.len > sizeof(s));
    memcpy(&s, payload.data, sizeof(s));
    ASSERT(s.body_bytes < payload.len - sizeof(s));
    r.url = r.method + strlen(r.method) + 1;
    r.headers = r.url + strlen(r.url) + 1;
    r.body = slice_of(payload.data + payload.len - s.body_bytes, s.body_bytes);
    r.may_reuse = s.may_reuse;
    requests_start(h->requests, &r);
}

/* Handles the frames that have arrived. Returns 0, -EPIPE if the worker is gone, or -errno. */
static int receive(struct helper *h) {
    struct slice payload;
    struct frame f;
    size_t at = 0;
    ssize_t n;
    int r = buf_reserve(&h->in, CHUNK_BYTES);

    if (r < 0)
        return r;
    n = read(CHANNEL_FD, h->in.data + h->in.len, CHUNK_BYTES);
    if (n <= 0)
        return n == 0 || errno == ECONNRESET ? -EPIPE : errno == EINTR ? 0 : -errno;
    h->in.len += (size_t) n;
    while (frame_next(&h->in, &at, &f, &payload)) {
        if (f.type == FRAME_START)
            start(h, f.id, payload);
        else
            requests_cancel(h->requests, f.id);
    }
    buf_consume(&h->in, at);
    return 0;
}

static int serve(struct helper *h) {
    int r = requests_watch(h->requests, CHANNEL_FD);

    while (r == 0 && h->error == 0) {
        r = requests_poll(h->requests);
        if (r > 0)
            r = receive(h);
        flush(h);
    }
    return r < 0 ? r : h->error;
}

_Noreturn void http_helper_main(const char *allow, const char *ca_file) {
    struct helper h = {0};
    struct requests_options o = {.on_body = on_body, .on_end = on_end, .arg = &h};
    const char *step = "read worker.http_ca";
    struct errtext why = {""};
    char ca_copy[32];
    int r;

    prepare_process();
    buf_init(&h.in, FRAME_BYTES_MAX + CHUNK_BYTES);
    buf_init(&h.out, FRAME_BYTES_MAX);
    o.ca_file = ca_file[0] ? ca_copy : NULL;
    r = ca_file[0] ? keep_file(ca_file, ca_copy) : 0;
    if (r == 0) {
        step = "switch to an unprivileged user";
        r = give_up_privileges();
    }
    if (r == 0) {
        step = "continue";
        r = sender_guard_init(&o.guard, allow, &why) != 0 ? ERR_CONFIG
                                                          : requests_new(&o, &h.requests, &why);
    }
    if (r == 0)
        r = serve(&h);
    if (r != -EPIPE)
        (void) fprintf(stderr, "chronos-http: cannot %s: %s\n", step,
                       why.s[0] ? why.s : err_name(r));
    /* Threads may still be resolving names, so the libraries must not be shut down. */
    _exit(r == -EPIPE ? 0 : 1);
}
