/* Reads and writes records through the overlay in front of the key-value store. Thread: the loop.
 */
#pragma once

#include "core/fsm/fsm_state.h"

/* ---- store.c --------------------------------------------------------------------------------- */

enum { STORE_NOT_FOUND = 1 };
/* Reads a record. The bytes are borrowed until the next store call. Returns 0, STORE_NOT_FOUND or a
 * negative error. */
int store_read(struct fsm *f, struct slice key, struct slice *ret) _must_check_;
/* Reads a record and decodes it into @ret, whose slices are borrowed like the bytes of
 * store_read(). Returns 0, STORE_NOT_FOUND, ERR_CORRUPT if it is malformed, or another negative
 * error. */
int store_read_flat(struct fsm *f, struct slice key, const struct record_shape *shape,
                    void *ret) _must_check_;
/* Like store_read_flat(), for a record that must exist. Returns ERR_CORRUPT if it does not. */
int store_read_existing(struct fsm *f, struct slice key, const struct record_shape *shape,
                        void *ret) _must_check_;
/* Gets the record's overlay entry, loading it from the kv store if necessary. The entry's `exists`
 * field is false if there is no such record. */
int store_open(struct fsm *f, struct slice key, struct overlay_entry **ret) _must_check_;
/* Like store_open(), for a key that is known not to exist. Skips the kv store lookup. */
int store_create(struct fsm *f, struct slice key, struct overlay_entry **ret) _must_check_;
/* Sets the record's value and updates the digest. @value must not point into the overlay. */
int store_put(struct fsm *f, struct overlay_entry *e, struct slice value) _must_check_;
/* Encodes @rec in f->encode, and sets it as the record's value. */
int store_put_flat(struct fsm *f, struct overlay_entry *e, const struct record_shape *shape,
                   const void *rec) _must_check_;
void store_delete(struct fsm *f, struct overlay_entry *e);
/* Returns @r, a result of the kv store, and remembers it if it indicates corruption. */
int store_seen(struct fsm *f, int r);
/* Like store_read(), but also computes the record's digest. The bytes are borrowed until the next
 * store_weigh(). Pass both to store_drop() to delete the record without copying it into the
 * overlay, which would otherwise fill up when many records are deleted. */
int store_weigh(struct fsm *f, struct slice key, struct slice *ret,
                fsm_u128 *ret_digest) _must_check_;
int store_drop(struct fsm *f, struct slice key, struct slice value, fsm_u128 digest) _must_check_;
/* Returns the digest of one record. @hashed is its key, a zero byte and its value. */
fsm_u128 store_digest(struct slice hashed);
/* Unpacks a record into @arena. Returns 0, ERR_CORRUPT or -ENOMEM. */
int store_unpack(const ProtobufCMessageDescriptor *type, struct slice bytes, struct arena *arena,
                 ProtobufCMessage **ret) _must_check_;
/* Reads a record and unpacks it into @arena, for callers outside the state machine. Returns 0,
 * FSM_READ_NOT_FOUND, ERR_CORRUPT or another negative error. */
int store_read_record(struct fsm *f, struct slice key, const ProtobufCMessageDescriptor *type,
                      struct arena *arena, ProtobufCMessage **ret) _must_check_;
/* Ensures that f->ops can hold @n operations. */
int store_reserve_ops(struct fsm *f, size_t n) _must_check_;

/* ---- store_edit.c ---------------------------------------------------------------------------- */

/* Like store_open(), but also decodes the record into @ret, which is all zero if there is no such
 * record. Returns ERR_CORRUPT if it is malformed. */
int store_open_flat(struct fsm *f, struct slice key, const struct record_shape *shape, void *ret,
                    struct overlay_entry **ret_entry) _must_check_;
/* Encodes @rec in f->encode, and creates or replaces the record. */
int store_write_flat(struct fsm *f, struct slice key, const struct record_shape *shape,
                     const void *rec) _must_check_;
/* Deletes a record that must exist. Returns ERR_CORRUPT if it does not. */
int store_remove(struct fsm *f, struct slice key) _must_check_;
