#include "platform/process/local_node.h"

#include "platform/process/sibling.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>

#define LOG_NAME "server.log"

void local_node_word(struct local_node_words *w, const char *fmt, ...) {
    size_t room = sizeof(w->text) - w->len;
    va_list ap;
    int n;

    ASSERT(w->count < LOCAL_NODE_WORDS_MAX);
    va_start(ap, fmt);
    n = vsnprintf(w->text + w->len, room, fmt, ap);
    va_end(ap);
    ASSERT(n >= 0 && (size_t) n < room);
    w->args[w->count++] = w->text + w->len;
    w->args[w->count] = NULL;
    w->len += (size_t) n + 1;
}

void local_node_words(struct local_node_words *w, const struct local_node *nodes, size_t count,
                      size_t index, const char *name) {
    const struct local_node *n = &nodes[index];

    ASSERT(index < count);
    w->len = w->count = 0;
    local_node_word(w, "server");
    local_node_word(w, "--node.id=%" PRIu64, n->id);
    local_node_word(w, "--node.data_dir=%s", n->data_dir);
    local_node_word(w, "--node.listen=%s", n->address);
    local_node_word(w, "--node.peer_listen=%s", n->peer_address);
    local_node_word(w, "--cluster.name=%s", name);
    if (n->joins) {
        local_node_word(w, "--join=%s", nodes[(index + 1) % count].address);
        return;
    }
    local_node_word(w, "--bootstrap");
    for (size_t i = 0; i < count; i++) {
        if (!nodes[i].joins)
            local_node_word(w, "--member=%" PRIu64 "=%s,%s", nodes[i].id, nodes[i].peer_address,
                            nodes[i].address);
    }
}

int local_node_start(struct local_node *n, const struct local_node_words *w,
                     struct errtext *reterr) {
    int r = 0;

    ASSERT(n->pid == 0);
    if (mkdir(n->data_dir, 0700) < 0 && errno != EEXIST)
        r = -errno;
    if (r == 0)
        r = sibling_start(w->args, n->data_dir, LOG_NAME, &n->pid);
    if (r == 0)
        return 0;
    return errtext_fail(reterr, 1, "cannot start node %" PRIu64 " in %.300s: %s", n->id,
                        n->data_dir, strerror(-r));
}

bool local_node_ended(struct local_node *n, int *ret_status) {
    if (n->pid == 0 || waitpid(n->pid, ret_status, WNOHANG) != n->pid)
        return false;
    n->pid = 0;
    return true;
}

pid_t local_node_worker(const struct local_node *n) {
    return sibling_pid(n->data_dir, "worker.pid");
}

void local_node_print_log(const struct local_node *n) {
    sibling_print_log(n->data_dir, LOG_NAME);
}
