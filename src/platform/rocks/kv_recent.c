#include "platform/rocks/kv_recent.h"

#include "base/codec.h"
#include "base/key_hash.h"

#include <stdlib.h>
#include <string.h>

#define SLOTS 32768
#define HEAD_BYTES 4 /* the lengths of key and value */

struct kv_recent {
    uint64_t end; /* total bytes ever added to the ring */
    /* The hash table. Each slot holds the value that `end` had when a record was added. A slot is
     * invalid once it is KV_RECENT_BYTES or more behind `end`, which is always true of 0. */
    uint64_t slots[SLOTS];
    /* The extra space at the end keeps a record contiguous instead of wrapping around. */
    uint8_t ring[KV_RECENT_BYTES + KV_RECENT_RECORD_BYTES_MAX];
};

struct kv_recent *kv_recent_new(void) {
    struct kv_recent *r = calloc(1, sizeof(*r));

    if (r)
        kv_recent_clear(r);
    return r;
}

void kv_recent_clear(struct kv_recent *r) {
    r->end += KV_RECENT_BYTES;
}

void kv_recent_note(struct kv_recent *r, const struct kv_op *op) {
    uint64_t *slot = &r->slots[key_hash(op->key) % SLOTS];
    uint8_t *at = r->ring + r->end % KV_RECENT_BYTES;
    size_t bytes = HEAD_BYTES + op->key.len + op->value.len;

    *slot = 0;
    if (op->del || op->key.len == 0 || op->value.len == 0 || bytes > KV_RECENT_RECORD_BYTES_MAX)
        return;
    put_le16(at, (uint16_t) op->key.len);
    put_le16(at + 2, (uint16_t) op->value.len);
    memcpy(at + HEAD_BYTES, op->key.data, op->key.len);
    memcpy(at + HEAD_BYTES + op->key.len, op->value.data, op->value.len);
    *slot = r->end;
    r->end += bytes;
}

bool kv_recent_find(const struct kv_recent *r, struct slice key, struct slice *ret) {
    uint64_t begin = r->slots[key_hash(key) % SLOTS];
    const uint8_t *at = r->ring + begin % KV_RECENT_BYTES;

    if (r->end - begin >= KV_RECENT_BYTES || get_le16(at) != key.len ||
        memcmp(at + HEAD_BYTES, key.data, key.len) != 0)
        return false;
    *ret = slice_of(at + HEAD_BYTES + key.len, get_le16(at + 2));
    return true;
}
