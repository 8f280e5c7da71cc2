/* The edition that a node or worker has inherited from the cluster that it joined.
 *
 * It is stored in the data directory, so that a later start without --join keeps it. It applies
 * only while the host declares no edition itself. Thread: any. */
#pragma once

#include "base/err.h"

/* Returns 0 if this release knows the cluster's @edition, or else ERR_CONFIG with *reterr. */
int inherited_edition_check(uint32_t edition, struct errtext *reterr) _must_check_;
/* Reads the edition of the data directory @dir, which is EDITION_DEFAULT if none is stored.
 * Returns 0, or a negative error with *reterr. */
int inherited_edition_read(const char *dir, uint32_t *ret, struct errtext *reterr) _must_check_;
/* Stores the known @edition durably in @dir. Returns 0, or -errno with *reterr. */
int inherited_edition_store(const char *dir, uint32_t edition, struct errtext *reterr) _must_check_;
