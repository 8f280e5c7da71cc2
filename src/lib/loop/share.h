/* Divides each iteration of a node's event loop among the kinds of work, so that none of them
 * delays a heartbeat (ADR-0105).
 *
 * Work consists of slices, such as one read from a socket or one log entry. The code that runs them
 * enters its share, and leaves the remaining slices for the next iteration when the share is spent.
 * A NULL meter never limits the work. Thread: the loop. */
#pragma once

#include "base/env.h"

#define SHARE_NS (4 * NS_PER_MS)

enum share {
    SHARE_OTHER,       /* peer messages, completed disk jobs and timers; it is not measured */
    SHARE_REPLICA,     /* Raft and the controllers */
    SHARE_APPLY,       /* committed entries, and the write-back of their changes */
    SHARE_MAINTENANCE, /* retention and the rebuild of the job index */
    SHARE_HANDSHAKES,  /* the first input of TLS connections */
    SHARE_REQUESTS,    /* other input of clients, and its handlers */
    SHARE_RESPONSES,   /* output to clients */
    SHARE_READS,       /* handlers that have waited for a read barrier */
    SHARE_LONG_CALLS,  /* listings, and handlers that have yielded */
    SHARE_KINDS,
};

struct share_meter {
    struct env_clock clock;
    uint64_t limit_ns; /* of a share and of a slice */
    enum share current;
    struct mono since; /* the start of the current slice */
    uint64_t spent_ns[SHARE_KINDS];
    uint64_t longest_ns; /* of all finished iterations and suspensions */
    struct mono log_at;  /* before this time, a stall is logged only if it is the longest */
};

/* Ends the current slice, and starts one of @kind. */
void share_enter(struct share_meter *m, enum share kind);
/* Starts another slice of the current kind. Returns true if its share has no time left for it. */
bool share_is_spent(struct share_meter *m);
/* Returns true if the current slice has run so long that it must yield. */
bool share_slice_is_over(const struct share_meter *m);
/* Finishes the iteration that started at @start, logs it if it was a stall, and renews all shares.
 */
void share_finish(struct share_meter *m, struct mono start, const struct logger *log);
/* Records a wait for events that should have ended at @due and has ended at @woke. A long delay
 * counts as a stall, because the process was suspended or received no CPU time. */
void share_note_wait(struct share_meter *m, struct mono due, struct mono woke,
                     const struct logger *log);
