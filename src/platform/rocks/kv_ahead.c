#include "platform/rocks/kv_ahead.h"

#include "base/codec.h"

#define GAP_MAX 4
#define LENGTH_MIN 16 /* shorter runs do not pay for an iterator */
#define AHEAD_MAX 256

bool kv_ahead_note(struct kv_ahead *a, struct slice key, uint8_t ret_end[KV_AHEAD_KEY_BYTES]) {
    uint64_t number = key.len == KV_AHEAD_KEY_BYTES ? get_be64(key.data + 1) : UINT64_MAX;

    if (number > UINT64_MAX / 2)
        return false;
    for (struct kv_ahead_run *r = a->runs; r < a->runs + ARRAY_LEN(a->runs); r++) {
        if (r->kind != key.data[0] || number > r->last + GAP_MAX || number + r->length <= r->last)
            continue;
        if (number <= r->last) /* the cache has lost it, or it was too large */
            return false;
        r->length += number - r->last;
        r->last = number;
        if (r->length < LENGTH_MIN)
            return false;
        /* At most as many records are read in vain as have been used. */
        r->length = MIN(r->length, (uint64_t) AHEAD_MAX);
        r->last += r->length;
        r->length *= 2;
        ret_end[0] = r->kind;
        put_be64(ret_end + 1, r->last + 1);
        return true;
    }
    a->runs[a->replaced++ % ARRAY_LEN(a->runs)] =
        (struct kv_ahead_run){.last = number, .length = 1, .kind = key.data[0]};
    return false;
}
