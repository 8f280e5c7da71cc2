/* Common edits of a record, built from the functions of store.c. Thread: the loop. */
#include "core/fsm/store.h"

int store_open_flat(struct fsm *f, struct slice key, const struct record_shape *shape, void *ret,
                    struct overlay_entry **ret_entry) {
    int r = store_open(f, key, ret_entry);

    if (r < 0)
        return r;
    if (!(*ret_entry)->exists) {
        memset(ret, 0, shape->struct_bytes);
        return 0;
    }
    return record_decode(shape, overlay_value(*ret_entry), ret, NULL) < 0 ? ERR_CORRUPT : 0;
}

int store_write_flat(struct fsm *f, struct slice key, const struct record_shape *shape,
                     const void *rec) {
    struct overlay_entry *e;
    /* @rec is encoded first, because it may borrow from an earlier read. */
    int r = record_encode(shape, rec, &f->encode);

    if (r == 0)
        r = store_open(f, key, &e);
    return r != 0 ? r : store_put(f, e, slice_of(f->encode.data, f->encode.len));
}

int store_remove(struct fsm *f, struct slice key) {
    struct overlay_entry *e;
    int r = store_open(f, key, &e);

    if (r < 0)
        return r;
    if (!e->exists)
        return ERR_CORRUPT;
    store_delete(f, e);
    return 0;
}
