/* The operations of `chronos setup` on a node's data directory. Each function that returns an int
 * returns 0, or the exit code after printing the reason. Thread: the caller's. */
#pragma once

#include "base/defs.h"

#include <stdint.h>
#include <stdio.h>
#include <sys/types.h>

/* Returns true if @dir exists and contains something other than lost+found. */
bool setup_data_exists(const char *dir);
/* Renames @dir to DIR.old-TIME if it contains anything, and reports the new name on @out. Fails if
 * a node is using the directory. */
int setup_data_set_aside(const char *dir, FILE *out) _must_check_;
/* Fails if setup_data_set_aside() has left a renamed copy of @dir, because that contains keys. The
 * error starts with @command. */
int setup_data_check_none_aside(const char *dir, const char *command) _must_check_;
/* Prepares a restored directory that has a new CA. The node will listen on @host unless its
 * settings give an address, and will require tokens and create an admin token, as a new cluster
 * does. */
int setup_data_secure(const char *dir, uint64_t node_id, const char *host) _must_check_;
/* Changes the owner of @dir and its contents. An error starts with @command. */
int setup_data_give(const char *dir, uid_t uid, gid_t gid, const char *command) _must_check_;
/* Gives @dir and its contents to the user of the node's service, if that user exists. */
int setup_data_give_to_service(const char *dir) _must_check_;
