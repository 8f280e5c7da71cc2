/* Lets the notices of a team pass the backlog of a larger one (ADR-0171). Thread: the loop.
 *
 * From level 10 on, each queued notice belongs to a holder. NotifierRecord.holders has a row for
 * each holder, and NoticeRecord.later links its notices in the order of the queue. After each
 * delivery from a backlog, the oldest notice of one smaller holder goes next, round-robin.
 *
 * The notices of one holder stay in order. The queued state changes of one subject normally have
 * the same holder. If they do not, notices_choose_turn() keeps them in order. */
#include "core/fsm/notify/notices_internal.h"

#include "lib/holders/holders.h"
#include "core/fsm/store.h"

#include <errno.h>

#define ROW_BYTES 32UL
#define BACKLOG_DIVISOR 20 /* a holder with this fraction of the queue's limit has a backlog */
#define WALK_MAX 2000      /* limits the positions that the removal of a passing notice reads */
#define OTHERS UINT64_MAX  /* the holder of the notices whose own holder has found no free row */

struct row {
    uint64_t holder, count;
    uint64_t first, last; /* positions */
};

struct rows {
    struct row items[NOTICE_HOLDERS_MAX];
    size_t count;
};

static void read_rows(const struct record_notifier *rec, struct rows *ret) {
    ret->count = MIN(rec->holders.len / ROW_BYTES, (size_t) NOTICE_HOLDERS_MAX);
    for (size_t i = 0; i < ret->count; i++) {
        const uint8_t *p = rec->holders.data + i * ROW_BYTES;

        ret->items[i] =
            (struct row){get_le64(p), get_le64(p + 8), get_le64(p + 16), get_le64(p + 24)};
    }
}

/* Stores the rows that have notices in @rec, which then points into f->notify.holders. */
static int write_rows(struct fsm *f, const struct rows *rows, struct record_notifier *rec) {
    struct buf *out = &f->notify.holders;

    buf_clear(out);
    out->max = NOTICE_HOLDERS_MAX * ROW_BYTES;
    if (buf_reserve(out, out->max) < 0)
        return -ENOMEM;
    for (const struct row *x = rows->items; x < rows->items + rows->count; x++) {
        if (x->count == 0)
            continue;
        put_le64(out->data + out->len, x->holder);
        put_le64(out->data + out->len + 8, x->count);
        put_le64(out->data + out->len + 16, x->first);
        put_le64(out->data + out->len + 24, x->last);
        out->len += ROW_BYTES;
    }
    rec->holders = slice_of(out->data, out->len);
    return 0;
}

static struct row *find(struct rows *rows, uint64_t holder) {
    for (size_t i = 0; i < rows->count; i++)
        if (rows->items[i].holder == holder)
            return &rows->items[i];
    return NULL;
}

/* Returns the row for a new notice of @holder, which may be a new one. While OTHERS has notices, no
 * holder gets a new row, because its earlier notices may be among them. */
static struct row *row_for(struct rows *rows, uint64_t holder) {
    struct row *x = find(rows, holder);

    if (!x)
        x = find(rows, OTHERS);
    if (x)
        return x;
    ASSERT(rows->count < NOTICE_HOLDERS_MAX);
    x = &rows->items[rows->count++];
    *x = (struct row){.holder = rows->count == NOTICE_HOLDERS_MAX ? OTHERS : holder};
    return x;
}

/* Returns the number of queued notices that have no holder, because they precede level 10. */
static uint64_t count_older(const struct record_notifier *rec, const struct rows *rows) {
    uint64_t count = notices_waiting(rec);

    for (size_t i = 0; i < rows->count; i++)
        count -= rows->items[i].count;
    return count;
}

static int set_later(struct fsm *f, const struct record_notifier *rec, uint64_t at,
                     uint64_t later) {
    uint8_t key[NOTICE_KEY_BYTES];
    struct record_notice x;
    struct overlay_entry *e;
    int r = store_open_flat(f, notices_key(rec->number, at, key), &record_shape_notice, &x, &e);

    if (r != 0 || !e->exists)
        return r != 0 ? r : ERR_CORRUPT;
    x.later = later;
    return store_put_flat(f, e, &record_shape_notice, &x);
}

bool notice_turns_admit(const struct fsm *f, const struct record_notifier *rec, uint64_t holder) {
    struct rows rows;
    size_t holders;

    read_rows(rec, &rows);
    holders = rows.count;
    return holders > 0 && notices_waiting(rec) - rec->tracked < NOTICES_SHARED_MAX &&
           count_older(rec, &rows) == 0 &&
           holders_is_below_share(row_for(&rows, holder)->count, holders, f->options.notices_max);
}

int notice_turns_add(struct fsm *f, struct record_notifier *rec, struct record_notice *x) {
    struct rows rows;
    struct row *own;
    int r = 0;

    if (f->feature_level < NOTICES_TURNS_LEVEL)
        return 0;
    read_rows(rec, &rows);
    own = row_for(&rows, x->holder);
    if (own->count++ == 0)
        own->first = rec->next;
    else
        r = set_later(f, rec, own->last, rec->next);
    own->last = rec->next;
    x->holder = own->holder;
    return r != 0 ? r : write_rows(f, &rows, rec);
}

int notice_turns_remove(struct fsm *f, struct record_notifier *rec, uint64_t at, uint64_t holder,
                        uint64_t later) {
    struct record_notice x;
    struct rows rows;
    struct row *own;
    uint64_t before;
    int r;

    read_rows(rec, &rows);
    own = find(&rows, holder);
    if (!own || at < own->first) /* the notice precedes level 10 */
        return 0;
    own->count--;
    if (at == own->first) {
        own->first = later;
        return write_rows(f, &rows, rec);
    }
    /* The notice has overtaken a rejected one, so it is near the start of the queue. */
    for (before = own->first; (r = notices_read(f, rec, before, &x)) == 0 && x.later != at;)
        before = x.later;
    own->last = own->last == at ? before : own->last;
    if (r == 0)
        r = set_later(f, rec, before, later);
    return r != 0 ? r : write_rows(f, &rows, rec);
}

int notice_turns_choose(struct fsm *f, struct record_notifier *rec) {
    uint64_t backlog = 0;
    struct rows rows;

    ASSERT(rec->ahead == 0 && !rec->bypass);
    read_rows(rec, &rows);
    for (size_t i = 0; i < rows.count; i++)
        backlog = rows.items[i].first == rec->first ? rows.items[i].count : backlog;
    if (backlog < f->options.notices_max / BACKLOG_DIVISOR || count_older(rec, &rows) > 0 ||
        MIN(rec->holes, notices_waiting(rec)) > WALK_MAX)
        return 0;
    for (size_t i = 0; i < rows.count; i++) {
        const struct row x = rows.items[i];

        if (x.count >= backlog)
            continue;
        memmove(&rows.items[i], &rows.items[i + 1], (rows.count - i - 1) * sizeof(x));
        rows.items[rows.count - 1] = x;
        rec->ahead = x.first;
        return write_rows(f, &rows, rec);
    }
    return 0;
}

uint64_t notices_holder(const struct fsm *f, struct slice queue) {
    return f->feature_level >= NOTICES_TURNS_LEVEL ? fsm_queue_holder(f, queue) : HOLDER_UNSCOPED;
}

bool notices_are_idle(const struct fsm *f) {
    for (const struct fsm_notifier *n = f->notify.first; n; n = n->following)
        if (n->waiting > 0 || n->causes_count > 0)
            return false;
    return true;
}
