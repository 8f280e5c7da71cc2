/* Encrypts and decrypts secret values with the data keys in the state (ADR-0071).
 *
 * A value is bound to its purpose and to the name of its secret or notifier, so that it cannot be
 * decrypted as any other value. Thread: the loop. */
#pragma once

#include "core/fsm/secrets/secrets.h"
#include "core/node/controller.h"

#include "chronos/v1/worker_service.pb-c.h"

/* The limit for the values of one job. It keeps an assignment below the size limit of a message. */
#define SEALING_JOB_BYTES_MAX ((size_t) 512 * 1024)

enum sealing_purpose { SEALING_SECRET, SEALING_NOTIFIER_URL, SEALING_NOTIFIER_SECRET };

/* The functions below return 0, SEALING_FAILED with the reason in *ret_why, or a negative error.
 * Their results are allocated in @arena. */
enum { SEALING_FAILED = 1 };

/* Returns true if this node can use @key. Otherwise it stores the reason in *ret_why. */
bool sealing_can_use(const struct replica *r, const struct fsm_secret_key *key,
                     struct errtext *ret_why);
/* Seals @value with the current data key, which must exist. An empty value stays empty. */
int sealing_seal(struct replica *r, enum sealing_purpose purpose, const char *name,
                 struct slice value, struct arena *arena, ProtobufCBinaryData *ret,
                 struct errtext *ret_why) _must_check_;
/* Decrypts the value of @s. A NUL follows the result. */
int sealing_open_secret(struct replica *r, const struct fsm_secret *s, struct arena *arena,
                        struct slice *ret, struct errtext *ret_why) _must_check_;
/* Replaces the URL and the signing secrets in @rec with their sealed forms, and its address with
 * the origin of the URL. @rec must not be an email notifier. */
int sealing_seal_notifier(struct replica *r, const char *name,
                          Chronos__Internal__V1__NotifierRecord *rec, struct arena *arena,
                          struct errtext *ret_why) _must_check_;
/* Decrypts the sealed fields of @rec, if it has any, into address, secret and old_secret. */
int sealing_open_notifier(struct replica *r, Chronos__Internal__V1__NotifierRecord *rec,
                          struct arena *arena, struct errtext *ret_why) _must_check_;
/* Encodes a SetSecretKey command's key fields with a new data key. If @wrap is true, the key is
 * protected by this node's key file, if it has one. */
int sealing_new_key(struct replica *r, bool wrap, struct arena *arena,
                    Chronos__Internal__V1__SetSecretKey *body,
                    struct errtext *ret_why) _must_check_;
/* Adds to @a the current values of the secrets that its job, which is in @queue, uses. If one is
 * unavailable, it sets a->secrets_error instead. Returns 0 or a negative error. */
int sealing_fill_assignment(struct replica *r, struct slice queue, struct arena *arena,
                            Chronos__Internal__V1__AssignmentBytes *a) _must_check_;
