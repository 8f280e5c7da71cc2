/* The audit trail: who changed what, when, from where, and what came of it.
 *
 * A command that a person or program asked for names its caller; applying it leaves one record. So
 * the trail is the same on all nodes, and stays when the leader does not. It is bounded: the oldest
 * records go. Submits leave none, for they are too many: a job's own record names its submitter.
 * Thread: the loop. */
#pragma once

#include "base/arena.h"

#include "chronos/internal/v1/audit.pb-c.h"

#define FSM_AUDIT_LEVEL 3 /* the feature level from which on commands have callers */
#define FSM_AUDIT_RECORDS_MAX 100000UL
#define FSM_AUDIT_KEEP_MS (365LL * 24 * 3600 * 1000)
/* Of a caller; a command with a longer one is refused. */
#define FSM_AUDIT_NAME_BYTES_MAX 256
#define FSM_AUDIT_ADDRESS_BYTES_MAX 128
#define FSM_AUDIT_METHOD_BYTES_MAX 64
#define FSM_AUDIT_OBJECT_BYTES_MAX 128

struct fsm;

/* The numbers of the oldest and the newest record; none is missing between them. False: there is
 * none. */
bool fsm_audit_range(const struct fsm *f, uint64_t *ret_first, uint64_t *ret_last);
/* 0, FSM_READ_NOT_FOUND, ERR_CORRUPT, -ENOMEM, errors of the store. */
int fsm_read_audit(struct fsm *f, uint64_t number, struct arena *arena,
                   Chronos__Internal__V1__AuditRecord **ret) _must_check_;
/* The first record that is of @since_ms or later, by the clock as it is set now, and of an entry
 * behind @after_index; one more than the last when there is none. Uses @arena. */
int fsm_find_audit(struct fsm *f, int64_t since_ms, uint64_t after_index, struct arena *arena,
                   uint64_t *ret_number) _must_check_;
