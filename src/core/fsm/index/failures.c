/* Encodes and reads the open failures of the job index.
 *
 * The key "ly" + piece (64-bit big-endian) holds one entry for each open failure of the piece, in
 * no particular order. An entry has the job's position in the piece (16 bits), followed by the
 * members of struct fsm_failure (64 bits each), all little-endian. Thread: the loop. */
#include "core/fsm/store.h"

void failures_put(uint8_t out[FAILURES_ENTRY_BYTES], uint16_t place, const struct fsm_failure *x) {
    put_le16(out, place);
    put_le64(out + 2, x->cause);
    put_le64(out + 10, x->source);
    put_le64(out + 18, (uint64_t) x->at_ms);
}

bool failures_are_valid(struct slice piece) {
    if (piece.len % FAILURES_ENTRY_BYTES != 0 || piece.len > FAILURES_PIECE_BYTES_MAX)
        return false;
    for (size_t at = 0; at < piece.len; at += FAILURES_ENTRY_BYTES)
        if (get_le16(piece.data + at) >= FAILURES_PIECE_JOBS)
            return false;
    return true;
}

static int scan(struct kv_iter *it, uint64_t *io_seq, uint64_t least, fsm_failure_visitor *each,
                bool (*is_over)(void *arg), void *arg) {
    uint8_t key_bytes[FAILURES_KEY_BYTES];

    it->ops->seek_for_prev(it, failures_key(*io_seq / FAILURES_PIECE_JOBS, key_bytes));
    for (; it->ops->valid(it); it->ops->prev(it)) {
        const struct slice key = it->ops->key(it), piece = it->ops->value(it);
        uint64_t first;
        int r = 0;

        if (key.len != FAILURES_KEY_BYTES)
            break;
        if (!failures_are_valid(piece))
            return ERR_CORRUPT;
        first = get_be64(key.data + INDEX_PREFIX_BYTES) * FAILURES_PIECE_JOBS;
        for (size_t at = piece.len; r == 0 && at > 0; at -= FAILURES_ENTRY_BYTES) {
            const uint8_t *p = piece.data + at - FAILURES_ENTRY_BYTES;
            const struct fsm_failure x = {get_le64(p + 2), get_le64(p + 10),
                                          (int64_t) get_le64(p + 18)};
            const uint64_t seq = first + get_le16(p);

            if (seq >= least && seq <= *io_seq)
                r = each(arg, seq, &x);
        }
        if (r != 0)
            return r;
        if (first <= least)
            break;
        *io_seq = first - 1;
        if (is_over(arg))
            return 0;
    }
    *io_seq = 0;
    return it->ops->status(it);
}

int fsm_scan_failures(struct fsm *f, uint64_t *io_seq, uint64_t least, fsm_failure_visitor *each,
                      bool (*is_over)(void *arg), void *arg) {
    uint8_t first[FAILURES_KEY_BYTES], end[FAILURES_KEY_BYTES];
    const struct kv_range all = {failures_key(0, first), failures_key(UINT64_MAX, end)};
    struct kv_iter *it;
    int r = fsm_write_back(f);

    ASSERT(fsm_index_complete(f));
    if (r == 0)
        r = store_seen(f, f->kv->ops->iter_open(f->kv, &all, &it));
    if (r != 0)
        return r;
    r = scan(it, io_seq, least, each, is_over, arg);
    (void) store_seen(f, it->ops->status(it));
    it->ops->close(it);
    return r;
}
