/* Reads a node's address and certificates from its data directory, for other processes on the same
 * host. Thread: any, but it modifies the environment. */
#pragma once

#include "base/defs.h"

#include <stddef.h>
#include <stdint.h>

/* The packaged service marks its first start with a file that has the path of its configuration
 * file and this suffix. The marker outlasts the loss of the data directory. */
#define NODE_STARTED_SUFFIX ".started"

/* Reads the advertised "host:port" of the node whose data directory is @dir. Returns false if no
 * node has recorded an address there. */
bool node_dir_address(const char *dir, char *out, size_t bytes) _must_check_;
/* Reads the id of that node's cluster, in hexadecimal. Returns false if it is not recorded. */
bool node_dir_cluster(const char *dir, char *out, size_t bytes) _must_check_;
/* Returns a number that changes whenever that node starts to serve, or 0 if it never has. */
int64_t node_dir_started(const char *dir);
/* Sets CHRONOS_TLS_* to the node's cluster-issued certificates, if there are any, and
 * RESOLVER_LOCAL_* to its addresses. Variables that are already set are kept. */
void node_dir_set_variables(const char *dir);
