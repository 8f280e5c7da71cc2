/* Reads and writes records through the overlay in front of the key-value store. Thread: the loop.
 */
#pragma once

#include "core/fsm/fsm_state.h"

/* ---- store.c: records, overlay before kv -------------------- */

enum { STORE_NOT_FOUND = 1 };
/* The bytes of a record, borrowed until the next store call. 0, STORE_NOT_FOUND, negative. */
int store_read(struct fsm *f, struct slice key, struct slice *ret) _must_check_;
/* The record's entry in the overlay, fetched from the kv store when needed; e->exists tells whether
 * there is such a record. */
int store_open(struct fsm *f, struct slice key, struct overlay_entry **ret) _must_check_;
/* The same for a key that cannot exist yet: saves asking the kv store. */
int store_create(struct fsm *f, struct slice key, struct overlay_entry **ret) _must_check_;
/* New content, kept in the digest. @value must not point into the overlay. */
int store_put(struct fsm *f, struct overlay_entry *e, struct slice value) _must_check_;
void store_delete(struct fsm *f, struct overlay_entry *e);
/* @r, which the store returned: damage is remembered. */
int store_seen(struct fsm *f, int r);
/* As store_read, with the record's digest; borrowed until the next store_weigh(). The record goes
 * that was read so: it is not copied, or removing many would fill the overlay. */
int store_weigh(struct fsm *f, struct slice key, struct slice *ret,
                fsm_u128 *ret_digest) _must_check_;
int store_drop(struct fsm *f, struct slice key, struct slice value, fsm_u128 digest) _must_check_;
/* Digest of one record, as it is summed up. @hashed: key, 0x00, value. */
fsm_u128 store_digest(struct slice hashed);
/* A record unpacked into @arena. 0, ERR_CORRUPT, -ENOMEM. */
int store_unpack(const ProtobufCMessageDescriptor *type, struct slice bytes, struct arena *arena,
                 ProtobufCMessage **ret) _must_check_;
/* For readers outside: a record unpacked into @arena. 0, FSM_READ_NOT_FOUND, ERR_CORRUPT, negative.
 */
int store_read_record(struct fsm *f, struct slice key, const ProtobufCMessageDescriptor *type,
                      struct arena *arena, ProtobufCMessage **ret) _must_check_;
/* Room for @n operations in f->ops. */
int store_reserve_ops(struct fsm *f, size_t n) _must_check_;
/* StateMeta as of now into @b. */
int store_encode_meta(struct fsm *f, struct buf *b) _must_check_;
