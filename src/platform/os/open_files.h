/* Raises the process's open file limit. Each client connection needs one descriptor. */
#pragma once

#include "base/err.h"

/* Raises the limit as far as @connections clients need and the hard limit allows. Stores the number
 * of possible connections, at most @connections, in *ret_connections. Returns 0, -errno, or
 * ERR_LIMIT with *reterr if the limit is too low to run a node. */
int open_files_raise(uint32_t connections, uint32_t *ret_connections,
                     struct errtext *reterr) _must_check_;
/* Returns the number of table files that the state store may keep open under the current limit. */
uint32_t open_files_tables(void);
