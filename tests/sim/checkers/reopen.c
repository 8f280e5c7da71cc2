#include "sim/checkers/reopen.h"

#include "core/fsm/fsm_state.h"
#include "sim/fakes/kv_mem.h"

#include <errno.h>

#define BATCH_RECORDS 256

/* ---- a copy of the store --------------------------------------------------------------------- */

static int copy_records(struct kv_iter *it, struct kv *to, struct arena *arena) {
    struct kv_op ops[BATCH_RECORDS];
    int r = 0;

    it->ops->seek(it, slice_of("", 0));
    while (r == 0 && it->ops->valid(it)) {
        size_t n = 0;

        arena_clear(arena);
        for (; n < BATCH_RECORDS && it->ops->valid(it); it->ops->next(it), n++) {
            ops[n] = (struct kv_op){.key = it->ops->key(it), .value = it->ops->value(it)};
            ops[n].key.data = arena_memdup(arena, ops[n].key.data, ops[n].key.len);
            ops[n].value.data = arena_memdup(arena, ops[n].value.data, ops[n].value.len);
            if (!ops[n].key.data || !ops[n].value.data)
                return -ENOMEM;
        }
        r = to->ops->write(to, ops, n);
    }
    return r < 0 ? r : it->ops->status(it);
}

static int copy_store(struct kv *from, struct kv *to) {
    struct kv_iter *it;
    struct arena arena;
    int r = from->ops->iter_open(from, NULL, &it);

    if (r < 0)
        return r;
    arena_init(&arena, SIZE_MAX / 2);
    r = copy_records(it, to, &arena);
    arena_done(&arena);
    it->ops->close(it);
    return r;
}

/* A store that passes one write-back on to the copy and then reports a full disk. The state machine
 * keeps its overlay in that case, so the check does not change when the node writes to its store.
 */
struct tap {
    struct kv kv;
    struct kv *copy;
};

static int tap_get(struct kv *kv, struct slice key, struct buf *out) {
    struct kv *copy = CONTAINER_OF(kv, struct tap, kv)->copy;

    return copy->ops->get(copy, key, out);
}

static int tap_write(struct kv *kv, const struct kv_op *ops, size_t n) {
    struct kv *copy = CONTAINER_OF(kv, struct tap, kv)->copy;
    int r = copy->ops->write(copy, ops, n);

    return r < 0 ? r : -ENOSPC;
}

static int write_back_to(struct fsm *live, struct kv *copy) {
    static const struct kv_ops ops = {.get = tap_get, .write = tap_write};
    struct tap tap = {.kv = {.ops = &ops}, .copy = copy};
    struct kv *own = live->kv;
    int r;

    live->kv = &tap.kv;
    r = fsm_write_back(live);
    live->kv = own;
    return r == -ENOSPC ? 0 : r;
}

/* ---- the check ------------------------------------------------------------------------------- */

static int check_on(struct fsm *live, struct kv *copy, struct errtext *ret_why) {
    _cleanup_(fsm_freep) struct fsm *rebuilt = NULL;
    int r = copy_store(live->kv, copy);

    if (r == 0)
        r = write_back_to(live, copy);
    if (r < 0)
        return r;
    r = fsm_open(copy, &live->options, &rebuilt, ret_why);
    if (r == -ENOMEM)
        return r;
    return r == 0 && reopen_equal(live, rebuilt, ret_why) ? 0 : REOPEN_DIFFERENT;
}

int reopen_check(struct fsm *live, struct errtext *ret_why) {
    struct kv *copy;
    int r = kv_mem_new(1, &copy);

    if (r < 0)
        return r;
    r = check_on(live, copy, ret_why);
    copy->ops->close(copy);
    return r;
}
