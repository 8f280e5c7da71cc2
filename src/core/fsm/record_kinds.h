/* The kinds of record in the state store, which the first byte of a key distinguishes.
 *
 * fsm_open() loads the records by this table, and fsm_check_invariants() compares them with memory.
 * docs/internals/state-store.md describes each kind. Thread: the loop. */
#pragma once

#include "core/fsm/fsm_state.h"

/* Each function may be NULL. */
struct record_kind {
    uint8_t prefix;
    const char *noun; /* for error messages */
    /* Adds a record to memory. Returns 0, ERR_CORRUPT or -ENOMEM. */
    int (*load)(struct fsm *f, struct slice key, struct slice value);
    /* Returns true if memory agrees with a record. */
    bool (*match)(const struct fsm *f, struct slice key, struct slice value);
    /* Returns the number of records that the store must have, according to memory. */
    uint64_t (*count)(const struct fsm *f);
    size_t counted_key_bytes_min; /* `count` omits the records with shorter keys */
};

extern const struct record_kind record_kinds[];
extern const size_t record_kinds_count;
