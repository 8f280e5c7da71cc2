/* Declarations that are private to access/. See fsm_state.h. Thread: the loop. */
#pragma once

#include "core/fsm/access/access_shared.h"

/* ---- tokens.c -------------------- */

bool tokens_record_ok(const struct record_token *rec);
/* Writes the token's record and updates the copy in memory. Returns 0, 1 if the token table is
 * full, or a negative error. */
int tokens_put(struct fsm *f, const struct record_token *rec) _must_check_;
int tokens_set_access(struct fsm *f, enum fsm_access access) _must_check_;
void tokens_free_all(struct fsm *f);
/* Loads one record for fsm_open. Returns 0, ERR_CORRUPT or -ENOMEM. */
int tokens_load(struct fsm *f, struct slice id, struct slice value) _must_check_;
/* Returns true if the state in memory matches the record. */
bool tokens_match(const struct fsm *f, struct slice id, struct slice value);

/* ---- audit.c -------------------- */

/* Initializes the audit trail for fsm_open. Returns 0, ERR_CORRUPT or a store error. */
int audit_load(struct fsm *f, uint64_t removed, uint64_t last) _must_check_;
/* Stores in @a the caller of the command being applied. @caller is an encoded Caller, or empty if a
 * node proposed the command. Returns 0 or ERR_PROTO. */
int audit_begin(const struct fsm *f, struct apply *a, struct slice caller) _must_check_;
/* Writes one audit record for the command @v, if it needs one. Call this after all of its items
 * have been applied. */
int audit_command(struct fsm *f, const struct apply *a, const struct command_view *v) _must_check_;
/* Removes a few records that exceed the age limit or the count limit. */
int audit_purge(struct fsm *f, const struct apply *a) _must_check_;
