/* What a node's data directory tells those who run beside it on its host, and may read it: where
 * the node is, and certificates that open it. Thread: any; the environment is changed. */
#pragma once

#include "base/defs.h"

#include <stddef.h>

/* The address that the node in @dir tells others, "host:port". False: no node has served there. */
bool node_dir_address(const char *dir, char *out, size_t bytes) _must_check_;
/* Have this process show the node's own certificate, of the cluster's making, unless the
 * environment names others. Nothing when there are none. */
void node_dir_use_certificates(const char *dir);
