/* The audit trail: a record of each change, with its caller, time, source address and outcome.
 *
 * A command that a client requested names its caller, and applying it writes one record. The trail
 * is therefore identical on all nodes and survives a failover. Its size is bounded by removing the
 * oldest records. Submits are too numerous to audit; the job's own record names its submitter
 * instead. Thread: the loop. */
#pragma once

#include "base/arena.h"

#include "chronos/internal/v1/audit.pb-c.h"

#define FSM_AUDIT_LEVEL 3 /* first feature level at which commands record their caller */
#define FSM_AUDIT_RECORDS_MAX 100000UL
#define FSM_AUDIT_KEEP_MS (365LL * 24 * 3600 * 1000)
/* Limits on the fields of a caller. A command that exceeds one is rejected. */
#define FSM_AUDIT_NAME_BYTES_MAX 256
#define FSM_AUDIT_ADDRESS_BYTES_MAX 128
#define FSM_AUDIT_METHOD_BYTES_MAX 64
#define FSM_AUDIT_OBJECT_BYTES_MAX 128
/* From feature level 6 on, the records of sessions are a second sequence with its own limits, so
 * that logins displace no other records. This is added to their numbers. */
#define FSM_AUDIT_SESSIONS (1ULL << 62)

/* These lines of AuditRecord.values mark a pause or a drain that was already in force. */
#define FSM_AUDIT_PAUSE_KEPT "longer_pause=kept\n"
#define FSM_AUDIT_STOP_CONTINUES "already_stopped=true\n"
/* The values with these names refer to objects. */
#define FSM_AUDIT_WORKFLOW "workflow"
#define FSM_AUDIT_CANCELLED_RUN "cancelled.run"
#define FSM_AUDIT_CANCELLED_WORKFLOW "cancelled.workflow"

struct fsm;

/* A position in the trail: the next record of each sequence, without FSM_AUDIT_SESSIONS. */
struct fsm_audit_cursor {
    uint64_t change, session;
};

/* Reads one record into @arena. Returns 0, FSM_READ_NOT_FOUND, ERR_CORRUPT, -ENOMEM or a store
 * error. */
int fsm_read_audit(struct fsm *f, uint64_t number, struct arena *arena,
                   Chronos__Internal__V1__AuditRecord **ret) _must_check_;
/* Finds the first record that was written at or after @since_ms and whose log index is greater than
 * @after_index. Record times are corrected for later steps of the cluster clock before they are
 * compared. Returns 0 or a negative error. */
int fsm_find_audit(struct fsm *f, int64_t since_ms, uint64_t after_index,
                   struct fsm_audit_cursor *ret) _must_check_;
/* Gets the number of the record at @cursor for fsm_read_audit(), and advances @cursor in the order
 * of the log. Returns 0, FSM_READ_NOT_FOUND at the end of the trail, or a negative error. */
int fsm_next_audit(struct fsm *f, struct fsm_audit_cursor *cursor,
                   uint64_t *ret_number) _must_check_;
