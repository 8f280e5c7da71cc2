/* A single server: a node that listens only on loopback, with its worker. It has a CA and tokens
 * like any other cluster, so that local users have no access, and so that it can grow later. One
 * line of chronos.yaml identifies it. Thread: the caller's. */
#pragma once

#include "base/defs.h"

#define SETUP_CONFIG_DIR "/etc/chronos"
#define SETUP_WORKER_DIR "/var/lib/chronos-worker" /* of the worker's service */
#define SETUP_SINGLE_HOST "127.0.0.1"
#define SETUP_SINGLE_ADDRESS SETUP_SINGLE_HOST ":7400"
#define SETUP_SINGLE_LINE "  listen: \"" SETUP_SINGLE_ADDRESS "\" # a single server\n"

/* Returns true if the settings in the directory @dir are those of a single server. */
bool setup_single_is(const char *dir);
/* Makes a single server listen on @address instead, or removes its address if that is NULL. Returns
 * 0, or the exit code after printing the error. */
int setup_single_leave(const char *dir, const char *address) _must_check_;

/* Removes the line of chronos.yaml in @dir that sets node.listen to @address. Returns 0, or the
 * exit code after printing the error. */
int setup_yaml_remove_listen(const char *dir, const char *address) _must_check_;

/* ---- cmd_setup.c -------------------- */

/* Returns true if the services have neither settings nor the data of a node. */
bool setup_is_missing(void);
/* Writes the settings of a single server. Returns 0, or the exit code after
 * printing the error. */
int setup_write_single(void) _must_check_;
