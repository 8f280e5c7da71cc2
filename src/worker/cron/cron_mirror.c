#include "worker/cron/cron_mirror.h"

#include "base/buf.h"
#include "platform/os/clock.h"
#include "platform/os/files.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#define READY_MS 5000
#define FRESH_MS 1500 /* the process looks by itself in the last second of each minute */
#define LOOK_MS 2000  /* the process may be waiting for the cluster or for its lock */
#define TABLE_BYTES_MAX (1UL << 30)
#define SILENCE_MS 90000 /* the process sends its problem every few seconds */

struct cron_mirror {
    uv_loop_t *loop;
    uv_poll_t *poll; /* owned; NULL unless the process runs */
    const struct logger *log;
    const char *data_dir;
    const struct cron_mirror_callbacks *cb;
    void *arg;
    bool is_ready;
    uint64_t incarnation; /* 0 unless the worker is connected */
    struct buf table;     /* the parts that have arrived */
    int fd;               /* owned, with `poll` */
    pid_t pid;
    uint64_t created_ms, heard_ms; /* of the loop's clock */
    struct mono looked_at;         /* the last table matched the files at this time */
    bool is_asked;                 /* a request for a look has no response yet */
    char problem[CRON_MIRROR_PACKET_BYTES];
};

static void set_problem(struct cron_mirror *m, const char *problem) {
    if (strcmp(m->problem, problem) == 0)
        return;
    (void) snprintf(m->problem, sizeof(m->problem), "%.*s", (int) sizeof(m->problem) - 1, problem);
    if (problem[0])
        log_warn(m->log, "a crontab needs attention", "problem=\"%s\"", problem);
    m->cb->on_problem(m->arg);
}

static void be_ready(struct cron_mirror *m) {
    if (m->is_ready)
        return;
    m->is_ready = true;
    m->cb->on_ready(m->arg);
}

static void free_handle(uv_handle_t *h) {
    free(h);
}

/* The process exits when the socket closes. */
static void hang_up(struct cron_mirror *m) {
    if (!m->poll)
        return;
    uv_close((uv_handle_t *) TAKE_PTR(m->poll), free_handle);
    (void) close(m->fd);
    m->table.len = 0;
    m->is_asked = false;
}

static void tell(const struct cron_mirror *m, char type) {
    char packet[1 + sizeof(m->incarnation)] = {type};

    memcpy(packet + 1, &m->incarnation, sizeof(m->incarnation));
    if (m->poll)
        (void) send(m->fd, packet, sizeof(packet), MSG_DONTWAIT | MSG_NOSIGNAL);
}

static void take_part(struct cron_mirror *m, struct slice part, bool is_last) {
    if (buf_append(&m->table, part.data, part.len) < 0) {
        hang_up(m); /* the next process sends the table again */
    } else if (is_last) {
        m->cb->on_table(m->arg, slice_of(m->table.data, m->table.len));
        m->table.len = 0;
    }
}

/* Handles one packet. Returns false if there is none. */
static bool receive(struct cron_mirror *m) {
    char packet[1 + CRON_MIRROR_PART_BYTES + 1] = "";
    const ssize_t n = recv(m->fd, packet, sizeof(packet) - 1, MSG_DONTWAIT);

    if (n < 0 && (errno == EAGAIN || errno == EINTR))
        return false;
    m->heard_ms = uv_now(m->loop);
    if (n <= 0) {
        hang_up(m);
        set_problem(
            m,
            worker_dir_mirror_mode(m->data_dir) == CRON_MODE_OFF
                ? ""
                : "the schedules are out of date: the process that reads the crontabs has exited");
    } else if (packet[0] == CRON_MIRROR_TABLE || packet[0] == CRON_MIRROR_TABLE_END) {
        take_part(m, slice_of(packet + 1, (size_t) n - 1), packet[0] == CRON_MIRROR_TABLE_END);
    } else if (packet[0] == CRON_MIRROR_LOOK) {
        memcpy(&m->looked_at, packet + 1, sizeof(m->looked_at));
        m->is_asked = false;
    } else if (packet[0] == CRON_MIRROR_SYNCED) {
        m->cb->on_synced(m->arg);
    } else if (packet[0] == CRON_MIRROR_LOG) {
        log_info(m->log, "mirrored a crontab entry", "change=\"%s\"", packet + 1);
    } else {
        set_problem(m, packet + 1);
        be_ready(m);
    }
    return true;
}

static void on_readable(uv_poll_t *p, _unused_ int status, _unused_ int events) {
    (void) receive(p->data);
}

/* Returns 0 or -errno. */
static int spawn(struct cron_mirror *m, int fd) {
    const char *const argv[] = {"chronos", CRON_MIRROR_COMMAND, m->data_dir, NULL};
    posix_spawn_file_actions_t actions;
    int r = posix_spawn_file_actions_init(&actions);

    if (r != 0)
        return -r;
    r = posix_spawn_file_actions_adddup2(&actions, fd, STDIN_FILENO);
    if (r == 0) /* the notes of the crontab reader are meant for a terminal */
        r = posix_spawn_file_actions_addopen(&actions, STDERR_FILENO, "/dev/null", O_WRONLY, 0);
    if (r == 0)
        r = posix_spawn(&m->pid, "/proc/self/exe", &actions, NULL, (char *const *) (uintptr_t) argv,
                        environ);
    (void) posix_spawn_file_actions_destroy(&actions);
    return -r;
}

static int start(struct cron_mirror *m) {
    _cleanup_(freep) uv_poll_t *poll = malloc(sizeof(*poll));
    int fds[2], r;

    if (!poll || socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, fds) < 0)
        return -errno;
    r = spawn(m, fds[1]);
    (void) close(fds[1]);
    if (r == 0)
        r = uv_poll_init(m->loop, poll, fds[0]);
    if (r < 0) {
        (void) close(fds[0]);
        return r;
    }
    m->fd = fds[0];
    m->heard_ms = uv_now(m->loop);
    m->poll = TAKE_PTR(poll);
    m->poll->data = m;
    if (m->incarnation != 0)
        cron_mirror_refresh(m);
    return uv_poll_start(m->poll, UV_READABLE | UV_DISCONNECT, on_readable);
}

static bool has_stopped_cron(const struct cron_mirror *m) {
    char dir[PATH_MAX];

    return files_read_text(CRON_STOPPED_FILE, dir, sizeof(dir)) > 0 &&
           strcmp(dir, m->data_dir) == 0;
}

bool cron_mirror_note_stray(struct cron_mirror *m) {
    const enum cron_mode mode = worker_dir_mirror_mode(m->data_dir);
    char path[PATH_MAX];
    int r;

    if (mode == CRON_MODE_MIRROR || has_stopped_cron(m))
        return false;
    if (mode != CRON_MODE_OFF)
        return true;
    (void) mkdir(worker_dir_cron_path(m->data_dir, "", path), 0700); /* the next call fails too */
    r = files_replace(worker_dir_cron_path(m->data_dir, "stray", path), "");
    if (r < 0)
        log_warn(m->log, "cannot write to the data directory", "file=cron/stray error=\"%s\"",
                 err_name(r));
    return r == 0;
}

/* The loop blocks, because an assignment cannot wait without using up an attempt. A response takes
 * a few calls of stat(), and a process that misses the limit is not awaited again before it
 * responds. */
void cron_mirror_await_look(struct cron_mirror *m) {
    const struct mono now = clock_mono(), end = mono_add_ms(now, LOOK_MS);

    while (m->poll && receive(m))
        continue;
    if (!cron_mirror_is_running(m) || m->is_asked)
        return;
    while (m->poll && mono_reached(now, mono_add_ms(m->looked_at, FRESH_MS)) &&
           !mono_reached(clock_mono(), end)) {
        if (!m->is_asked)
            tell(m, CRON_MIRROR_LOOK);
        m->is_asked = true;
        (void) poll(&(struct pollfd){.fd = m->fd, .events = POLLIN}, 1, LOOK_MS / 10);
        (void) receive(m);
    }
}

void cron_mirror_check(struct cron_mirror *m) {
    const enum cron_mode mode = worker_dir_mirror_mode(m->data_dir);

    /* After a freeze, the timer precedes the tables that have arrived in the meantime. */
    while (m->poll && receive(m))
        continue;
    if (m->poll && uv_now(m->loop) - m->heard_ms > SILENCE_MS) {
        (void) kill(m->pid, SIGKILL); /* its socket is open, so the pid is still its own */
        hang_up(m);
        set_problem(m, "the schedules are out of date: reading the crontabs takes too long");
    }
    if (!m->poll && mode == CRON_MODE_OFF)
        set_problem(
            m,
            has_stopped_cron(m)
                ? "nothing runs the crontabs: cron is stopped, and this worker's data directory is "
                  "new; run \"chronos cron enable\" on that host"
                : "");
    else if (!m->poll && start(m) < 0)
        set_problem(m, "the schedules are out of date: the worker cannot start a process");
    if (mode != CRON_MODE_MIRROR)
        m->cb->on_table(m->arg, slice_of("", 0));
    if (mode != CRON_MODE_MIRROR || uv_now(m->loop) - m->created_ms >= READY_MS)
        be_ready(m);
}

bool cron_mirror_is_running(const struct cron_mirror *m) {
    return m->poll && m->is_ready;
}

int cron_mirror_new(uv_loop_t *loop, const struct logger *log, const char *data_dir,
                    const struct cron_mirror_callbacks *cb, void *arg, struct cron_mirror **ret) {
    struct cron_mirror *m = malloc(sizeof(*m));

    if (!m)
        return -ENOMEM;
    uv_update_time(loop);
    *m = (struct cron_mirror){.loop = loop,
                              .log = log,
                              .data_dir = data_dir,
                              .cb = cb,
                              .arg = arg,
                              .created_ms = uv_now(loop)};
    buf_init(&m->table, TABLE_BYTES_MAX);
    *ret = m;
    return 0;
}

struct cron_mirror *cron_mirror_free(struct cron_mirror *m) {
    if (m) {
        hang_up(m);
        buf_done(&m->table);
        free(m);
    }
    return NULL;
}

void cron_mirror_connected(struct cron_mirror *m, uint64_t incarnation, bool booted) {
    if (!m)
        return;
    m->incarnation = incarnation;
    tell(m, booted ? CRON_MIRROR_BOOTED : CRON_MIRROR_CONNECTED);
}

void cron_mirror_refresh(struct cron_mirror *m) {
    if (m)
        tell(m, CRON_MIRROR_CONNECTED);
}

const char *cron_mirror_problem(const struct cron_mirror *m) {
    return m ? m->problem : "";
}
