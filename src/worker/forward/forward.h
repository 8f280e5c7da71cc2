/* Forwards the output of attempts as JSON lines (ADR-0092).
 *
 * A thread reads the masked output files while they grow, so a slow destination delays neither the
 * jobs nor the event loop. Each attempt has a file in forward/ with its position, from which the
 * next worker continues. Thread: the loop. All functions but forward_new() do nothing if @f is
 * NULL. */
#pragma once

#include "base/err.h"
#include "base/log.h"
#include "worker/ref.h"

struct forward;

struct forward_options {
    const char *setting;   /* see sink.h; borrowed until forward_free() */
    const char *worker_id; /* borrowed until forward_free() */
    int data_fd, output_fd;
    const struct logger *log;
};

/* Loads the attempts of the previous worker, and starts the thread. Stores NULL in *ret if
 * forwarding is off. Returns 0, or a negative error with *reterr. */
int forward_new(const struct forward_options *o, struct forward **ret,
                struct errtext *reterr) _must_check_;
/* Stops forwarding. It abandons a thread that is blocked in a write. Returns NULL. */
struct forward *forward_free(struct forward *f);

/* Adds an attempt before it starts. @a is NULL for an adopted attempt, which may be known already.
 * Returns 0 or -ENOMEM. */
int forward_add(struct forward *f, const struct ref *ref,
                const Chronos__V1__Assignment *a) _must_check_;
/* Marks the output of an attempt as complete. @report may be NULL. Only the first call counts. */
void forward_end(struct forward *f, const struct ref *ref,
                 const Chronos__V1__AttemptReport *report);
/* Calls forward_end() for each attempt for which @is_running returns false. */
void forward_end_others(struct forward *f, bool (*is_running)(void *arg, const struct ref *ref),
                        void *arg);

struct forward_status {
    uint32_t waiting;         /* finished attempts whose output has not been forwarded yet */
    uint64_t waiting_bytes;   /* the size of that output */
    uint32_t lost;            /* attempts whose output was deleted before it was forwarded */
    struct mono delivered_at; /* when the destination last accepted lines, or 0 */
};
/* Returns the progress of forwarding. Examines every unforwarded attempt. */
struct forward_status forward_status(struct forward *f);
/* Sets the forward_* fields of @io, which then borrows from @f, and logs a change of the problem.
 */
void forward_describe(struct forward *f, Chronos__V1__WorkerHeartbeat *io);
