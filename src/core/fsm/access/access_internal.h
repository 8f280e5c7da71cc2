/* Declarations that are private to access/. See fsm_state.h. Thread: the loop. */
#pragma once

#include "core/fsm/access/access_shared.h"
#include "core/fsm/access/hosts.h"
#include "core/fsm/access/logins.h"

/* ---- tokens.c -------------------- */

bool tokens_record_ok(const struct record_token *rec);
/* Writes the token's record and updates the copy in memory. Returns 0, 1 if the token table is
 * full, or a negative error. */
int tokens_put(struct fsm *f, const struct record_token *rec) _must_check_;
int tokens_set_access(struct fsm *f, enum fsm_access access) _must_check_;
void tokens_free_all(struct fsm *f);
/* Loads one record for fsm_open. Returns 0, ERR_CORRUPT or -ENOMEM. */
int tokens_load(struct fsm *f, struct slice key, struct slice value) _must_check_;
/* Returns true if the state in memory matches the record. */
bool tokens_match(const struct fsm *f, struct slice key, struct slice value);

/* Builds a token from @rec in one allocation. Returns NULL if out of memory. */
struct fsm_token *tokens_new(const struct record_token *rec);
/* Reads the record of the existing token @id. It is valid until the store is used again. */
int tokens_read(struct fsm *f, struct slice id, struct record_token *ret) _must_check_;

/* ---- logins.c -------------------- */

bool logins_rule_ok(struct slice name, const struct record_login_rule *rec);
bool logins_session_ok(const struct fsm *f, const struct record_session *rec);
/* These write a valid record and update the copy in memory. The rule must have no sessions. */
int logins_put_rule(struct fsm *f, struct slice name,
                    const struct record_login_rule *rec) _must_check_;
int logins_put_session(struct fsm *f, const struct record_session *rec) _must_check_;
/* Deletes an existing rule that has no sessions. */
int logins_delete_rule(struct fsm *f, struct slice name) _must_check_;
/* Makes the copies of the session @id expire no later than @expires_ms. */
int logins_limit_copies(struct fsm *f, struct slice id, int64_t expires_ms) _must_check_;
/* Deletes the sessions for which @selects returns true, and their copies. Returns their number or a
 * negative error. */
int logins_delete_sessions(struct fsm *f, bool (*selects)(const struct fsm_session *, const void *),
                           const void *arg) _must_check_;
/* Returns true if @rec has the same definition as @rule. */
bool logins_same_rule(const struct fsm_login_rule *rule, const struct record_login_rule *rec);
/* Returns the record of @s, which points into @s. */
struct record_session logins_record_of(const struct fsm_session *s);
void logins_free_all(struct fsm *f);
/* These work like tokens_load() and tokens_match(). Rules must be loaded before sessions. */
int logins_load(struct fsm *f, struct slice key, struct slice value) _must_check_;
bool logins_match(const struct fsm *f, struct slice key, struct slice value);

/* ---- hosts.c -------------------- */

/* Admits the worker @id with a join token for @queues. Sets res->version to the generation of its
 * certificate, or rejects the command in @res. Returns 0 or a negative error. */
int hosts_join(struct fsm *f, const struct apply *a, struct slice id, const char *queues,
               struct fsm_result *res) _must_check_;
void hosts_free_all(struct fsm *f);
/* These work like tokens_load() and tokens_match(). */
int hosts_load(struct fsm *f, struct slice key, struct slice value) _must_check_;
bool hosts_match(const struct fsm *f, struct slice key, struct slice value);

/* ---- audit.c -------------------- */

/* Initializes the audit trail for fsm_open. Returns 0, ERR_CORRUPT or a store error. */
int audit_load(struct fsm *f) _must_check_;
/* Stores in @a the caller of the command being applied. @caller is an encoded Caller, or empty if a
 * node proposed the command. Returns 0 or ERR_PROTO. */
int audit_begin(const struct fsm *f, struct apply *a, struct slice caller) _must_check_;
/* Writes one audit record for the command @v, if it needs one. Call this after all of its items
 * have been applied. */
int audit_command(struct fsm *f, const struct apply *a, const struct command_view *v) _must_check_;
/* Writes an audit record for a->cancelled, which must not be empty, unless the command already has
 * a record. Returns 0 or a negative error. */
int audit_cancelled_steps(struct fsm *f, const struct apply *a) _must_check_;
/* Removes a few records that exceed the age limit or the count limit. */
int audit_purge(struct fsm *f, const struct apply *a) _must_check_;

/* ---- audit_values.c -------------------- */

/* Replaces the content of @out with AuditRecord.values for the item @i, which has the result @res.
 * Returns 0 or a negative error. */
int audit_values(struct fsm *f, Chronos__Internal__V1__LogCommand__BodyCase kind,
                 const union record_item *i, const struct fsm_result *res,
                 struct buf *out) _must_check_;
/* Appends the values that identify the run of the step @seq to @out, and reads the step's record.
 * That is valid until the store is used again. Returns 0 or a negative error. */
int audit_run_values(struct fsm *f, uint64_t seq, struct buf *out,
                     struct record_job *ret) _must_check_;
/* Appends the values that name the steps in a->cancelled to @out. If there are none, it names the
 * job @seq instead, provided that this is a step. Returns 0 or a negative error. */
int audit_cancelled_values(struct fsm *f, const struct apply *a, uint64_t seq,
                           struct buf *out) _must_check_;
/* Returns the first job that the successful item with the result @res has created, or 0. */
uint64_t audit_created_job(const struct fsm *f, Chronos__Internal__V1__LogCommand__BodyCase kind,
                           const struct fsm_result *res);
