/* Output of attempts (GetJobLogs), from the worker that has it, wherever its stream ends.
 * Thread: the loop's. */
#pragma once

#include "core/node/replica.h"

#include "chronos/v1/worker_service.pb-c.h"

struct logs_stream; /* one that is open */
struct worker_session;

struct logs_chunk {
    uint64_t offset;
    struct slice data; /* borrowed for the callback */
    bool end;          /* the last call; the stream is gone after it */
    const char *error; /* with end: NULL, or why the worker's copy cannot be had (use the tail) */
    bool nothing_kept; /* with error: the worker says that the attempt has ended and left nothing */
};
typedef void (*logs_fn)(void *arg, const struct logs_chunk *chunk);

/* Fetch an attempt's output. @done is called for each chunk, finally with end. 0, REPLICA_FULL,
 * REPLICA_REFUSED, -ENOMEM. */
int logs_open(struct replica *r, const char *worker_id, uint64_t job_seq, uint32_t attempt,
              uint64_t fencing_token, uint64_t offset, bool follow, logs_fn done, void *arg,
              struct logs_stream **ret) _must_check_;
/* No further callback. */
void logs_close(struct logs_stream *l);

/* ---- for worker_session.c -------------------------------------------------------------------- */

void logs_on_data(struct replica *r, const struct worker_session *s,
                  const Chronos__V1__WorkerLogData *d);
void logs_session_gone(struct replica *r, const struct worker_session *s);
