/* Runs a node as a child process, for `chronos dev` and `chronos bench`.
 *
 * It does not check readiness, and does not restart the node. Thread: the one that started the
 * node. The node exits when that thread does. */
#pragma once

#include "base/err.h"

#include <limits.h>
#include <sys/types.h>

#define LOCAL_NODE_ADDRESS_BYTES 32
#define LOCAL_NODE_WORDS_MAX 40
#define LOCAL_NODE_WORDS_BYTES (PATH_MAX + 2048)

struct local_node {
    uint64_t id;
    bool joins;                             /* joins an existing cluster instead of bootstrapping */
    char address[LOCAL_NODE_ADDRESS_BYTES]; /* gRPC */
    char peer_address[LOCAL_NODE_ADDRESS_BYTES]; /* Raft */
    char data_dir[PATH_MAX];
    pid_t pid; /* 0 = not running */
};

/* A command line under construction. */
struct local_node_words {
    char text[LOCAL_NODE_WORDS_BYTES];
    size_t len;
    const char *args[LOCAL_NODE_WORDS_MAX + 1]; /* NULL-terminated */
    size_t count;
};

/* Starts the command line for nodes[index], one of the @count nodes of the cluster @name. */
void local_node_words(struct local_node_words *w, const struct local_node *nodes, size_t count,
                      size_t index, const char *name);
/* Appends an argument, such as "--worker.slots=%u". */
void local_node_word(struct local_node_words *w, const char *fmt, ...) _printf_(2, 3);

/* Creates the data directory and starts the server, which logs to server.log there. Returns 0, or 1
 * with *reterr. */
int local_node_start(struct local_node *n, const struct local_node_words *w,
                     struct errtext *reterr) _must_check_;
/* Returns true if the process has exited since the last call. Stores the waitpid(2) status in
 * *ret_status, which may be NULL. */
bool local_node_ended(struct local_node *n, int *ret_status);
/* Returns the pid of the node's co-located worker from its pid file, or 0. */
pid_t local_node_worker(const struct local_node *n);
/* Prints the end of the node's log to standard error. */
void local_node_print_log(const struct local_node *n);
