/* Declarations that are private to access/. See fsm_state.h. Thread: the loop. */
#pragma once

#include "core/fsm/access/access_shared.h"

/* ---- tokens.c -------------------- */

#define TOKENS_KEY 'u' /* of their records: first byte */
bool tokens_record_ok(const struct record_token *rec);
/* Write the record, and have it in memory. 0 or negative. */
int tokens_put(struct fsm *f, const struct record_token *rec) _must_check_;
int tokens_set_access(struct fsm *f, enum fsm_access access) _must_check_;
void tokens_free_all(struct fsm *f);
/* A record for fsm_open: 0, ERR_CORRUPT, -ENOMEM. */
int tokens_load(struct fsm *f, struct slice id, struct slice value) _must_check_;
/* Whether memory has what the record says. */
bool tokens_match(const struct fsm *f, struct slice id, struct slice value);

/* ---- audit.c -------------------- */

/* For fsm_open: 0, ERR_CORRUPT, errors of the store. */
int audit_load(struct fsm *f, uint64_t removed, uint64_t last) _must_check_;
/* What is applied was asked for by @caller, encoded; empty: by a node. 0 or ERR_PROTO. */
int audit_begin(const struct fsm *f, struct apply *a, struct slice caller) _must_check_;
/* The items of @v have their results: one record, if there is anything to tell. */
int audit_command(struct fsm *f, const struct apply *a, const struct command_view *v) _must_check_;
/* A few of the records go that are too old or too many. */
int audit_purge(struct fsm *f, const struct apply *a) _must_check_;
