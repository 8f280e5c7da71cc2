/* gzip for messages of gRPC, each packed by itself.
 *
 * Pure. Thread: any. */
#pragma once

#include "base/buf.h"
#include "base/err.h"

/* Unpack @in to the end of @out, whose maximum is the limit. 0; -ENOMEM; ERR_LIMIT when it is
 * larger than that; ERR_PROTO when it is no gzip, is damaged, or has something behind its end. */
int gzip_unpack(struct slice in, struct buf *out) _must_check_;
/* Pack @in quickly. How many bytes of @out were written; 0 when there is no memory or when that is
 * not less than @in has. @out has room for in.len. */
size_t gzip_pack(struct slice in, uint8_t *out);
