/* A node of a cluster that this program starts on this machine for as long as it runs itself:
 * `chronos dev`, `chronos bench`. Addresses, directory, command line and process.
 * What it is not: it does not ask whether the node is ready, and starts none again.
 * Thread: the one that started it; the node ends when that one does. */
#pragma once

#include "base/err.h"

#include <limits.h>
#include <sys/types.h>

#define LOCAL_NODE_ADDRESS_BYTES 32
#define LOCAL_NODE_WORDS_MAX 40
#define LOCAL_NODE_WORDS_BYTES (PATH_MAX + 2048)

struct local_node {
    uint64_t id;
    bool joins; /* the others; else it is one of those that form the cluster */
    char address[LOCAL_NODE_ADDRESS_BYTES];      /* gRPC */
    char peer_address[LOCAL_NODE_ADDRESS_BYTES]; /* Raft */
    char data_dir[PATH_MAX];
    pid_t pid; /* 0 = not running */
};

/* A command line under construction. */
struct local_node_words {
    char text[LOCAL_NODE_WORDS_BYTES];
    size_t len;
    const char *args[LOCAL_NODE_WORDS_MAX + 1]; /* ended by NULL */
    size_t count;
};

/* Begin the command line of nodes[index], one of the @count nodes of cluster @name. */
void local_node_words(struct local_node_words *w, const struct local_node *nodes, size_t count,
                      size_t index, const char *name);
/* Another word, such as "--worker.slots=%u". */
void local_node_word(struct local_node_words *w, const char *fmt, ...) _printf_(2, 3);

/* Make its directory and start its server, which logs to server.log there. 0, or 1 = *reterr. */
int local_node_start(struct local_node *n, const struct local_node_words *w,
                     struct errtext *reterr) _must_check_;
/* True when its process has ended since the last call: *ret_status is that of waitpid(2), NULL: no
 * matter. */
bool local_node_ended(struct local_node *n, int *ret_status);
/* The worker beside it, from its pid file; 0 = none. */
pid_t local_node_worker(const struct local_node *n);
/* The end of its log, on standard error. */
void local_node_print_log(const struct local_node *n);
