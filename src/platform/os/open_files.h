/* This process's limit of open files: each connection of a client needs one. */
#pragma once

#include "base/err.h"

/* Raise it as far as needed and allowed for @connections clients.
 * *ret_connections: how many there can be (at most @connections). 0; ERR_LIMIT with a reason when
 * there is not enough even for the node itself. */
int open_files_raise(uint32_t connections, uint32_t *ret_connections,
                     struct errtext *reterr) _must_check_;
