/* Detection and repair of a diverged state: the structs, and the calls between the files of node/.
 * Included by replica_internal.h. The design is described in divergence.c. */
#pragma once

#include "base/buf.h"
#include "core/node/digest_history.h"
#include "core/node/local_record.h"
#include "core/node/snapshot_internal.h"
#include "lib/diagnosis/alarm.h"

/* What a peer last reported. */
struct peer_divergence {
    bool reports; /* false: it has not reported yet */
    struct mono at;
    struct digest_history history;
    bool quarantined;
    uint64_t repair_source;
    uint64_t verified_index;
    struct repair repair;
};

/* Saves the state of a quarantined node to a file. */
struct diverged_copy {
    struct replica *replica;
    struct replica_view *view; /* owned; NULL unless a copy is being made */
    bool busy;                 /* a job is running and owns the fields below */
    struct disk_job job;
    struct disk_file *file; /* owned */
    uint64_t offset;
    struct buf piece;
    bool last;
    int result;
};

struct divergence {
    struct digest_history history;
    bool compare_due;
    uint64_t verified_index;
    /* A voter has had a different digest since this time, and no majority has decided. */
    uint64_t disputed_index; /* 0: there is no dispute */
    struct mono disputed_at;
    struct local_record record; /* as in the current store, or about to be written to it */
    struct diverged_copy copy;
    uint64_t source;         /* the leader that is asked for its state; 0 = none */
    struct mono transfer_at; /* when to ask a leader that cannot be the source to step aside */
    struct mono repaired_at; /* 0: no repair since the process started */
    struct alarm alarm;
};

/* Storage for the DivergenceFacts of one message. */
struct divergence_report {
    Chronos__Internal__V1__DivergenceFacts facts;
    Chronos__Internal__V1__RepairRecord repair;
    Chronos__Internal__V1__DigestSample samples[DIGEST_SAMPLES_MAX];
    Chronos__Internal__V1__DigestSample *pointers[DIGEST_SAMPLES_MAX];
};

struct peer;

/* ---- divergence.c ---------------------------------------------------------------------------- */

/* Loads the local record and restarts the digest history from the state that was just opened.
 * Returns 0 or an error of local_record_read(). */
int divergence_load(struct replica *r) _must_check_;
/* Records the digest at the applied index. */
void divergence_sample(struct replica *r);
/* Returns the facts to send to a peer. They point into @out and into the replica. */
Chronos__Internal__V1__DivergenceFacts *divergence_report(struct replica *r,
                                                          struct divergence_report *out);
/* Stores the facts of a peer. @facts is NULL if the peer has omitted them. */
void divergence_heard(struct replica *r, struct peer *p,
                      const Chronos__Internal__V1__DivergenceFacts *facts);
/* Compares the digests if that is due, and advances a repair. It needs no deadline of its own,
 * because sending the facts causes an iteration every second. */
void divergence_iterate(struct replica *r);
/* Ends a quarantine, if there is one, after a received state has replaced the old one. */
void divergence_installed(struct replica *r);
/* Returns true if a snapshot from @leader may replace this node's state. */
bool divergence_accepts_from(const struct replica *r, uint64_t leader);
/* Returns the repair to record in a store that is received from @leader. */
struct repair divergence_repair_from(struct replica *r, uint64_t leader);
/* Returns true if member @id, which may be this node, is known to be quarantined. */
bool divergence_is_quarantined(const struct replica *r, uint64_t id);

/* ---- diverged_copy.c ------------------------------------------------------------------------- */

/* Makes the quarantine mark durable and saves the state, one piece per call. Sets copy_finished in
 * the quarantine record when it is done. */
void diverged_copy_iterate(struct replica *r);
void diverged_copy_free(struct replica *r);
