/* Secrets and their data keys, as the rest of the node sees them (ADR-0071).
 *
 * The state machine stores values only in sealed form and never decrypts them. A sealed value
 * starts with the id of its data key. Invariant: every sealed value in a secret or a notifier has
 * its data key in the state. Pointers are valid until the next apply. Thread: the loop. */
#pragma once

#include "base/codec.h"
#include "core/fsm/fsm.h"

#define FSM_SECRETS_LEVEL 4
#define FSM_SECRETS_MASKABLE_LEVEL 10
#define FSM_SECRETS_MAX 2000
#define FSM_SECRET_NAME_BYTES_MAX 128
#define FSM_SECRET_QUEUES_BYTES_MAX 4096
#define FSM_SECRET_KEYS_MAX 8
#define FSM_SECRET_MATERIAL_BYTES_MAX 96
#define FSM_SEALED_ID_BYTES 8
#define FSM_SEALED_BYTES_MAX (65 * 1024)

/* SetSecretKey.action */
enum { FSM_SECRET_KEY_FIRST = 1, FSM_SECRET_KEY_ROTATE, FSM_SECRET_KEY_RETIRE };

struct fsm_secret {
    const char *name;
    const char *queues; /* patterns, separated by spaces */
    const char *updated_by;
    uint64_t key_id;
    uint64_t version;
    uint64_t maskable_since; /* as in SecretRecord */
    bool is_short;           /* a worker cannot mask the value */
    int64_t created_at_ms, updated_at_ms;
    struct fsm_secret *next; /* sorted by name */
};

/* See SecretKeyRecord. */
struct fsm_secret_key {
    uint64_t id, wrapped_by, index;
    int64_t created_at_ms;
    size_t material_bytes;
    uint8_t material[FSM_SECRET_MATERIAL_BYTES_MAX];
    struct fsm_secret_key *earlier;
};

/* Returns the id of the data key of @sealed, or 0 if it is not a sealed value. */
static inline uint64_t fsm_sealed_key_id(struct slice sealed) {
    return sealed.len > FSM_SEALED_ID_BYTES ? get_be64(sealed.data) : 0;
}

const struct fsm_secret *fsm_secret_first(const struct fsm *f); /* iterate with ->next */
const struct fsm_secret *fsm_secret_find(const struct fsm *f, struct slice name);
/* Copies the sealed value of @s into @arena. Returns 0 or a negative error. */
int fsm_read_secret(struct fsm *f, const struct fsm_secret *s, struct arena *arena,
                    struct slice *ret_sealed) _must_check_;
/* Returns true if a job of @queue may use the secret @name. Otherwise, it explains the problem in
 * *ret_why, without revealing whether the secret exists for other queues. */
bool fsm_secret_is_usable(const struct fsm *f, struct slice name, struct slice queue,
                          struct errtext *ret_why);

/* Returns the bits that the secret @name sets in fsm_schedule.secrets. */
uint32_t secrets_filter_bits(struct slice name);

/* Returns the current data key, or NULL if there is none. Iterate with ->earlier. */
const struct fsm_secret_key *fsm_secret_key_current(const struct fsm *f);
const struct fsm_secret_key *fsm_secret_key_find(const struct fsm *f, uint64_t id);
/* Returns 1 if a secret or a notifier is sealed with the key @id, 0 if not, or a negative error. */
int fsm_secret_key_is_used(struct fsm *f, uint64_t id) _must_check_;
