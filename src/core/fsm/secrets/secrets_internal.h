/* Declarations that are private to secrets/. See fsm_state.h. Thread: the loop. */
#pragma once

#include "core/fsm/secrets/secrets_shared.h"

#define SECRETS_KEY 'v'     /* first byte of a SecretRecord's key */
#define SECRET_KEYS_KEY 'e' /* first byte of a SecretKeyRecord's key */

/* ---- secrets.c -------------------- */

bool secrets_record_ok(struct slice name, const struct record_secret *rec);
/* Reads the record of @s. Its slices are valid until the next store call. */
int secrets_read(struct fsm *f, const struct fsm_secret *s, struct record_secret *ret) _must_check_;
/* Writes the record and updates the copy in memory. Earlier pointers to the secret are invalid. */
int secrets_put(struct fsm *f, struct slice name, const struct record_secret *rec) _must_check_;
int secrets_delete(struct fsm *f, struct slice name) _must_check_;
/* Loads one record for fsm_open. Returns 0, ERR_CORRUPT or -ENOMEM. */
int secrets_load(struct fsm *f, struct slice key, struct slice value) _must_check_;
/* Returns true if the state in memory matches the record. */
bool secrets_match(const struct fsm *f, struct slice key, struct slice value);
void secrets_free_all(struct fsm *f);

/* ---- secret_keys.c -------------------- */

/* Loads one record for fsm_open, oldest first. Returns 0, ERR_CORRUPT or -ENOMEM. */
int secret_keys_load(struct fsm *f, struct slice key, struct slice value) _must_check_;
bool secret_keys_match(const struct fsm *f, struct slice key, struct slice value);
void secret_keys_free_all(struct fsm *f);
