/* Masks a stream of output for a caller who may not see the job's values.
 *
 * The result does not depend on how the stream is split, or on the offset that the caller asks for.
 * An incomplete line is therefore held back, and the stream must be read from log_mask_start() on.
 * Thread: the loop. */
#pragma once

#include "base/buf.h"
#include "lib/secrets/text_mask.h"

struct log_mask {
    struct text_mask mask;
    uint64_t wanted;   /* the offset of the next byte for the caller */
    uint64_t offset;   /* the offset of `line` */
    struct buf line;   /* the unmasked end of the current line */
    struct buf masked; /* the last result */
};

/* Initializes @m for a caller who asks for @offset. Returns the offset from which to read. */
uint64_t log_mask_start(struct log_mask *m, uint64_t offset);
void log_mask_done(struct log_mask *m);

/* Takes the output *@data at *@offset, and replaces both with the part to send, which may be empty.
 * It is valid until the next call. Returns 0 or a negative error. */
int log_mask_next(struct log_mask *m, struct slice *data, uint64_t *offset,
                  bool is_last) _must_check_;
