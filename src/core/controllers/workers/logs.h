/* Fetches the output of an attempt (GetJobLogs) from its worker, through whichever node the worker
 * is connected to. Thread: the loop. */
#pragma once

#include "core/node/replica.h"

#include "chronos/v1/worker_service.pb-c.h"

struct logs_stream; /* an open output stream */
struct worker_session;

struct logs_chunk {
    uint64_t offset;
    struct slice data; /* valid only during the callback */
    bool end;          /* the last call; the stream is freed afterwards */
    /* If `end` is set, this is NULL on success. Otherwise it explains why the worker cannot supply
     * the output, and the caller should use the tail that is stored in the job's record. */
    const char *error;
    /* Set together with `error` if the worker reports that the attempt finished and left no
     * output. */
    bool nothing_kept;
};
typedef void (*logs_fn)(void *arg, const struct logs_chunk *chunk);

/* Starts fetching an attempt's output. @done is called for each chunk, and the last chunk has `end`
 * set. Returns 0, REPLICA_FULL, REPLICA_REFUSED or -ENOMEM. */
int logs_open(struct replica *r, const char *worker_id, uint64_t job_seq, uint32_t attempt,
              uint64_t fencing_token, uint64_t offset, bool follow, logs_fn done, void *arg,
              struct logs_stream **ret) _must_check_;
/* Closes the stream. No further callbacks are made. */
void logs_close(struct logs_stream *l);

/* ---- for worker_session.c -------------------------------------------------------------------- */

void logs_on_data(struct replica *r, const struct worker_session *s,
                  const Chronos__V1__WorkerLogData *d);
void logs_session_gone(struct replica *r, const struct worker_session *s);
