#include "cli/bench/cluster.h"

#include "platform/os/files.h"
#include "platform/process/sibling.h"

#include <arpa/inet.h>
#include <errno.h>
#include <inttypes.h>
#include <netinet/in.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define STOP_MS 5000U
#define POLL_MS 10U
#define WORKERS_MAX (2 * CLUSTER_NODES) /* by the pid files, and orphans */

/* ---- ports --------------------------------------------------------------------------------- */

/* Ask the kernel for a free port. All sockets stay open until each port is chosen, or the same one
 * could come twice. 0 or -errno. */
static int reserve_port(int *ret_fd, unsigned *ret_port) {
    struct sockaddr_in a = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof(a);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    if (fd < 0)
        return -errno;
    if (bind(fd, (const struct sockaddr *) &a, sizeof(a)) < 0 ||
        getsockname(fd, (struct sockaddr *) &a, &len) < 0) {
        int r = -errno;

        (void) close(fd);
        return r;
    }
    *ret_fd = fd;
    *ret_port = ntohs(a.sin_port);
    return 0;
}

static int choose_ports(struct local_node *nodes, size_t count) {
    int fds[2 * CLUSTER_NODES] = {0};
    size_t n = 0;
    int r = 0;

    ASSERT(count <= CLUSTER_NODES);
    for (; n < 2 * count; n++) {
        struct local_node *node = &nodes[n / 2];
        unsigned port = 0;

        r = reserve_port(&fds[n], &port);
        if (r < 0)
            break;
        (void) snprintf(n % 2 == 0 ? node->address : node->peer_address, LOCAL_NODE_ADDRESS_BYTES,
                        "127.0.0.1:%u", port);
    }
    while (n > 0)
        (void) close(fds[--n]);
    return r < 0 ? bench_fail("no free port: %s", strerror(-r)) : BENCH_OK;
}

/* ---- processes ----------------------------------------------------------------------------- */

int cluster_start_node(struct cluster *c, size_t index) {
    struct local_node_words w;
    struct errtext why;

    ASSERT(index < CLUSTER_NODES);
    local_node_words(&w, c->nodes, CLUSTER_NODES, index, "bench");
    local_node_word(&w, "--worker.drain_timeout=0s"); /* what it measured is over */
    local_node_word(&w, "--worker.enabled=%s", c->with_workers ? "true" : "false");
    local_node_word(&w, "--worker.slots=%u", c->slots);
    local_node_word(&w, "--cluster.raft.lease_reads=%s", c->lease_reads ? "true" : "false");
    if (c->snapshot_interval_ms > 0)
        local_node_word(&w, "--cluster.raft.snapshot_interval=%" PRIu64 "ms",
                        c->snapshot_interval_ms);
    return local_node_start(&c->nodes[index], &w, &why) == 0 ? BENCH_OK : bench_fail("%s", why.s);
}

static int set_id(struct cluster *c, size_t index, uint64_t id) {
    struct local_node *n = &c->nodes[index];

    n->id = id;
    if (snprintf(n->data_dir, PATH_MAX, "%s/node%" PRIu64, c->dir, id) >= PATH_MAX)
        return bench_fail("%s: the path is too long", c->dir);
    return BENCH_OK;
}

static int prepare(struct cluster *c, const char *dir) {
    char base[PATH_MAX];

    if (!realpath(dir, base))
        return bench_fail("%s: %s", dir, strerror(errno));
    if (snprintf(c->dir, sizeof(c->dir), "%s/chronos-bench-XXXXXX", base) >= (int) sizeof(c->dir) ||
        !mkdtemp(c->dir)) {
        c->dir[0] = '\0';
        return bench_fail("could not create a directory in %s: %s", base, strerror(errno));
    }
    for (size_t i = 0; i < CLUSTER_NODES; i++) {
        if (set_id(c, i, i + 1) != BENCH_OK)
            return BENCH_FAILED;
    }
    return choose_ports(c->nodes, CLUSTER_NODES);
}

int cluster_start(struct cluster *c, const struct bench_options *o, bool with_workers,
                  uint32_t slots) {
    int r;

    *c = (struct cluster){
        .with_workers = with_workers, .slots = slots, .lease_reads = o->lease_reads};
    r = prepare(c, o->dir);
    for (size_t i = 0; r == BENCH_OK && i < CLUSTER_NODES; i++)
        r = cluster_start_node(c, i);
    return r;
}

void cluster_kill_begin(struct cluster *c, size_t index) {
    struct local_node *n = &c->nodes[index];

    ASSERT(n->pid > 0);
    if (c->orphans[index] == 0)
        c->orphans[index] = local_node_worker(n);
    (void) kill(n->pid, SIGKILL);
}

void cluster_kill_node(struct cluster *c, size_t index) {
    struct local_node *n = &c->nodes[index];

    cluster_kill_begin(c, index);
    (void) waitpid(n->pid, NULL, 0);
    n->pid = 0;
}

int cluster_find_dead(struct cluster *c) {
    for (size_t i = 0; i < CLUSTER_NODES; i++) {
        int status = 0;

        if (!local_node_ended(&c->nodes[i], &status))
            continue;
        (void) bench_fail("node %zu exited unexpectedly (%s %d)", i + 1,
                          WIFSIGNALED(status) ? "signal" : "exit code",
                          WIFSIGNALED(status) ? WTERMSIG(status) : WEXITSTATUS(status));
        local_node_print_log(&c->nodes[i]);
        return (int) i;
    }
    return -1;
}

/* ---- the end ------------------------------------------------------------------------------- */

/* True when no server is left. */
static bool all_gone(struct cluster *c) {
    bool gone = true;

    for (size_t i = 0; i < CLUSTER_NODES; i++) {
        (void) local_node_ended(&c->nodes[i], NULL);
        gone = gone && c->nodes[i].pid == 0;
    }
    return gone;
}

/* Workers are told, too: one whose server was killed has nobody else who would. */
static void signal_all(struct cluster *c, const pid_t *workers, int sig) {
    for (size_t i = 0; i < CLUSTER_NODES; i++) {
        if (c->nodes[i].pid > 0)
            (void) kill(c->nodes[i].pid, sig);
    }
    for (size_t i = 0; i < WORKERS_MAX; i++) {
        if (workers[i] > 0 && sibling_is(workers[i]))
            (void) kill(workers[i], sig);
    }
}

static bool workers_gone(const pid_t *workers) {
    for (size_t i = 0; i < WORKERS_MAX; i++) {
        if (workers[i] > 0 && sibling_is(workers[i]))
            return false;
    }
    return true;
}

void cluster_halt(struct cluster *c) {
    const struct timespec nap = {.tv_nsec = POLL_MS * 1000000L};
    pid_t workers[WORKERS_MAX];
    uint32_t waited = 0;

    for (size_t i = 0; i < CLUSTER_NODES; i++) {
        workers[i] = local_node_worker(&c->nodes[i]);
        workers[CLUSTER_NODES + i] = c->orphans[i] != workers[i] ? c->orphans[i] : 0;
    }
    signal_all(c, workers, SIGTERM);
    while ((!all_gone(c) || !workers_gone(workers)) && waited < 2 * STOP_MS) {
        if (waited == STOP_MS) {
            (void) bench_fail("the cluster did not stop within %u s; killing it", STOP_MS / 1000);
            signal_all(c, workers, SIGKILL);
        }
        (void) nanosleep(&nap, NULL);
        waited += POLL_MS;
    }
    for (size_t i = 0; i < CLUSTER_NODES; i++)
        c->orphans[i] = 0;
}

int cluster_resume(struct cluster *c) {
    int r = BENCH_OK;

    for (size_t i = 0; r == BENCH_OK && i < CLUSTER_NODES; i++)
        r = cluster_start_node(c, i);
    return r;
}

void cluster_stop(struct cluster *c) {
    if (!c->dir[0])
        return;
    cluster_halt(c);
    files_remove_tree(c->dir);
    c->dir[0] = '\0';
}

/* ---- another node, another command ----------------------------------------------------------- */

int cluster_replace_node(struct cluster *c, size_t index, uint64_t id) {
    struct local_node *n = &c->nodes[index];

    ASSERT(n->pid == 0);
    if (c->orphans[index] > 0 && sibling_is(c->orphans[index]))
        (void) kill(c->orphans[index], SIGKILL);
    c->orphans[index] = 0;
    *n = (struct local_node){.joins = true};
    if (set_id(c, index, id) != BENCH_OK)
        return BENCH_FAILED;
    return choose_ports(n, 1);
}

/* Its exit status, or -1 while it runs. */
static int exit_status(pid_t pid) {
    int status = 0;

    return waitpid(pid, &status, WNOHANG) == pid ? status : -1;
}

int cluster_run(struct cluster *c, struct bench *b, const char *const *args, uint64_t timeout_ms,
                uint64_t *ret_ms) {
    uint64_t begin = uv_hrtime(), give_up = begin + timeout_ms * NS_PER_MS;
    pid_t pid;
    int status = -1, r = sibling_start(args, c->dir, "command.log", &pid);

    if (r < 0)
        return bench_fail("could not start chronos %s: %s", args[0], strerror(-r));
    while (r == BENCH_OK && (status = exit_status(pid)) == -1) {
        r = bench_pause(b, POLL_MS);
        if (r == BENCH_OK && uv_hrtime() > give_up)
            r = bench_fail("chronos %s: did not finish within %" PRIu64 " s", args[0],
                           timeout_ms / 1000);
    }
    *ret_ms = (uv_hrtime() - begin) / NS_PER_MS;
    if (r != BENCH_OK) {
        (void) kill(pid, SIGKILL);
        (void) waitpid(pid, NULL, 0);
    } else if (status != 0) {
        r = bench_fail("chronos %s failed (status %d)", args[0], status);
        sibling_print_log(c->dir, "command.log");
    }
    return r;
}
