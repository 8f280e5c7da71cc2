/* Maintains the notifiers: their records, and a list in memory sorted by name. Thread: the loop. */
#include "core/fsm/notify/notices_internal.h"

#include "core/fsm/secrets/secrets_shared.h"
#include "core/fsm/store.h"

#include <errno.h>
#include <stdlib.h>

/* The allocation of a notifier, which its name follows. */
struct notifier {
    struct fsm_notifier view;
    /* The cached result of notifiers_is_assigned(). It is derived from the rules, and not stored.
     */
    enum { ASSIGNMENT_UNKNOWN, ASSIGNMENT_NONE, ASSIGNMENT_SOME } assignment;
};

static struct notifier *whole(struct fsm_notifier *n) {
    static_assert(offsetof(struct notifier, view) == 0, "both have the same address");
    return (struct notifier *) n;
}

/* ---- views ----------------------------------------------------------------------------------- */

const struct fsm_notifier *fsm_notifier_first(const struct fsm *f) {
    ASSERT(f);
    return f->notify.first;
}

struct fsm_notifier *notifiers_find(const struct fsm *f, struct slice name) {
    struct fsm_notifier *n = f->notify.first;

    while (n && !slice_is(name, n->name))
        n = n->following;
    return n;
}

const struct fsm_notifier *fsm_notifier_find(const struct fsm *f, const char *name) {
    return notifiers_find(f, slice_of_text(name));
}

struct fsm_notifier *notifiers_by_number(const struct fsm *f, uint64_t number) {
    struct fsm_notifier *n = f->notify.first;

    while (n && n->number != number)
        n = n->following;
    return n;
}

struct slice fsm_notify_rule(const struct fsm *f) {
    ASSERT(f);
    return slice_of(f->notify.rule.data, f->notify.rule.len);
}

int fsm_read_notifier(struct fsm *f, uint64_t number, struct arena *arena,
                      Chronos__Internal__V1__NotifierRecord **ret) {
    uint8_t key[NOTIFIER_KEY_BYTES];

    ASSERT(ret);
    return store_read_record(f, record_number_key(NOTIFIERS_KEY, number, key),
                             &chronos__internal__v1__notifier_record__descriptor, arena,
                             (ProtobufCMessage **) (void *) ret);
}

int notifiers_use_key(struct fsm *f, uint64_t id) {
    for (const struct fsm_notifier *n = f->notify.first; n; n = n->following) {
        uint8_t key[NOTIFIER_KEY_BYTES];
        struct record_notifier rec;
        int r = store_read_existing(f, record_number_key(NOTIFIERS_KEY, n->number, key),
                                    &record_shape_notifier, &rec);

        if (r < 0)
            return r;
        if (fsm_sealed_key_id(rec.sealed_url) == id || fsm_sealed_key_id(rec.sealed_secret) == id ||
            fsm_sealed_key_id(rec.sealed_old_secret) == id)
            return 1;
    }
    return 0;
}

/* ---- memory ---------------------------------------------------------------------------------- */

static bool record_ok(const struct record_notifier *rec) {
    return rec->number > 0 && text_fits(rec->name, 1, FSM_NOTIFIER_NAME_BYTES_MAX) &&
           rec->address.len > 0 && rec->address.len <= FSM_NOTIFIER_ADDRESS_BYTES_MAX &&
           rec->first > 0 && rec->first <= rec->next && rec->holes <= rec->next - rec->first &&
           rec->tracked <= notices_waiting(rec) &&
           notices_waiting(rec) - rec->tracked <= NOTICES_SHARED_MAX + FSM_NOTICE_CAUSES_MAX &&
           (rec->ahead == 0 || (rec->ahead > rec->first && rec->ahead < rec->next));
}

static void view(struct fsm_notifier *n, const struct record_notifier *rec) {
    n->first = rec->first;
    n->next = rec->next;
    n->waiting = notices_waiting(rec);
    n->ahead = rec->ahead;
    n->ahead_goes_first = rec->ahead != 0 && !rec->bypass;
    n->lost = rec->lost;
    n->lost_ms = rec->lost_ms;
    n->try_ms = MAX(rec->try_ms, rec->asked_ms);
    n->ahead_try_ms = MAX(rec->ahead_try_ms, rec->asked_ms);
    n->off = rec->off;
    n->failing = rec->error.len > 0;
    n->only_named = rec->only_named;
}

/* Adds the notifier to the list in memory. Returns 0 or -ENOMEM. */
static int remember(struct fsm *f, const struct record_notifier *rec) {
    struct notifier *all = calloc(1, sizeof(*all) + rec->name.len + 1);
    struct fsm_notifier *n = all ? &all->view : NULL, **at = &f->notify.first;
    char *name = all ? (char *) (all + 1) : NULL;

    if (!n)
        return -ENOMEM;
    memcpy(name, rec->name.data, rec->name.len);
    n->name = name;
    n->number = rec->number;
    view(n, rec);
    while (*at && strcmp((*at)->name, name) < 0)
        at = &(*at)->following;
    n->following = *at;
    *at = n;
    f->notify.count++;
    return 0;
}

static void forget(struct fsm *f, struct fsm_notifier *n) {
    struct fsm_notifier **at = &f->notify.first;

    while (*at != n)
        at = &(*at)->following;
    *at = n->following;
    f->notify.count--;
    free(whole(n));
}

void notifiers_free_all(struct fsm *f) {
    while (f->notify.first)
        forget(f, f->notify.first);
    buf_done(&f->notify.rule);
    buf_done(&f->notify.queue_rules);
    buf_done(&f->notify.notice);
    buf_done(&f->notify.holders);
    memset(f->notify.rollups, 0, sizeof(f->notify.rollups));
}

/* ---- assignments ----------------------------------------------------------------------------- */

void notifiers_forget_assignments(struct fsm *f) {
    for (struct fsm_notifier *n = f->notify.first; n; n = n->following)
        whole(n)->assignment = ASSIGNMENT_UNKNOWN;
}

/* Marks the notifiers that the encoded @rule names. */
static void assign(struct fsm *f, struct slice rule) {
    struct wire_field x;

    for (struct wire_reader r = wire_reader_of(rule); wire_next(&r, &x) == 0;) {
        const bool is_name =
            x.number == FIELD_NOTIFY_RULE_TO || x.number == FIELD_NOTIFY_RULE_OUTPUT_TO;
        struct fsm_notifier *n = is_name ? notifiers_find(f, x.bytes) : NULL;

        if (n)
            whole(n)->assignment = ASSIGNMENT_SOME;
    }
}

static int find_assignments(struct fsm *f) {
    struct wire_field x;

    for (struct wire_reader r = wire_reader_of(fsm_notify_queue_rules(f)); wire_next(&r, &x) == 0;)
        if (!slice_is(wire_find(x.bytes, FIELD_QUEUE_NOTIFY_RULE_QUEUE), "*"))
            assign(f, wire_find(x.bytes, FIELD_QUEUE_NOTIFY_RULE_RULE));
    for (const struct fsm_queue *q = NULL; (q = fsm_queue_next_kept(f, q));) {
        uint8_t key[RECORD_KEY_BYTES_MAX];
        struct record_queue rec;
        int r;

        if (!q->limits.notifies)
            continue;
        r = store_read_existing(f, record_name_key('q', slice_of_text(q->name), key),
                                &record_shape_queue, &rec);
        if (r < 0)
            return r;
        assign(f, rec.notify);
    }
    for (struct fsm_notifier *n = f->notify.first; n; n = n->following)
        if (whole(n)->assignment == ASSIGNMENT_UNKNOWN)
            whole(n)->assignment = ASSIGNMENT_NONE;
    return 0;
}

int notifiers_is_assigned(struct fsm *f, struct fsm_notifier *n) {
    const int r = whole(n)->assignment == ASSIGNMENT_UNKNOWN ? find_assignments(f) : 0;

    return r < 0 ? r : whole(n)->assignment == ASSIGNMENT_SOME;
}

/* ---- records --------------------------------------------------------------------------------- */

int notifiers_open(struct fsm *f, struct apply *a, const struct fsm_notifier *n,
                   struct record_notifier *ret, struct overlay_entry **ret_entry) {
    uint8_t key[NOTIFIER_KEY_BYTES];
    int r = store_open(f, record_number_key(NOTIFIERS_KEY, n->number, key), ret_entry);

    *ret = (struct record_notifier){0};
    if (r < 0)
        return r;
    if ((*ret_entry)->exists &&
        record_decode(&record_shape_notifier, overlay_value(*ret_entry), ret, NULL) == 0)
        return 0;
    return errtext_fail(a->err, ERR_CORRUPT, "record of notifier %s: missing or malformed",
                        n->name);
}

int notifiers_put(struct fsm *f, struct fsm_notifier *n, const struct record_notifier *rec,
                  struct overlay_entry *e) {
    int r = record_encode(&record_shape_notifier, rec, &f->encode);

    ASSERT(record_ok(rec));
    if (r == 0)
        view(n, rec);
    return r < 0 ? r : store_put(f, e, slice_of(f->encode.data, f->encode.len));
}

int notifiers_create(struct fsm *f, struct record_notifier *rec) {
    uint8_t key[NOTIFIER_KEY_BYTES];
    struct overlay_entry *e;
    int r = remember(f, rec);

    if (r == 0)
        r = store_create(f, record_number_key(NOTIFIERS_KEY, rec->number, key), &e);
    return r != 0 ? r : notifiers_put(f, notifiers_by_number(f, rec->number), rec, e);
}

int notifiers_delete(struct fsm *f, struct apply *a, struct fsm_notifier *n) {
    struct record_notifier rec;
    struct overlay_entry *e;
    int r = notifiers_open(f, a, n, &rec, &e);

    while (r == 0 && rec.first < rec.next)
        r = notices_remove(f, &rec, rec.first);
    if (r == 0)
        r = notice_causes_drop(f, a, n, &rec);
    if (r < 0)
        return r;
    store_delete(f, e);
    forget(f, n);
    return 0;
}

int notifiers_set_rule(struct fsm *f, const char *key, struct buf *copy, struct slice rule) {
    struct overlay_entry *e;
    int r = store_open(f, slice_of_text(key), &e);

    buf_clear(copy);
    if (r == 0 && rule.len > 0)
        r = buf_append(copy, rule.data, rule.len);
    if (r == 0 && rule.len > 0)
        r = store_put(f, e, rule);
    else if (r == 0 && e->exists)
        store_delete(f, e);
    return r;
}

/* ---- loading --------------------------------------------------------------------------------- */

int notifiers_load(struct fsm *f, struct slice key, struct slice value) {
    struct record_notifier rec;

    if (key.len == 1)
        return fsm_notify_rule_ok(value) ? buf_append(&f->notify.rule, value.data, value.len)
                                         : ERR_CORRUPT;
    if (slice_is(key, QUEUE_RULES_KEY))
        return buf_append(&f->notify.queue_rules, value.data, value.len);
    if (key.len == ROLLUP_KEY_BYTES)
        return rollups_load(f, key, value);
    if (key.len != NOTIFIER_KEY_BYTES ||
        record_decode(&record_shape_notifier, value, &rec, NULL) < 0 || !record_ok(&rec) ||
        rec.number != get_be64(key.data + 1) || notifiers_by_number(f, rec.number))
        return ERR_CORRUPT;
    return remember(f, &rec);
}

bool notifiers_match(const struct fsm *f, struct slice key, struct slice value) {
    const struct fsm_notifier *n;
    struct record_notifier rec;
    struct fsm_notifier want = {0};

    if (key.len == 1)
        return slice_equal(value, fsm_notify_rule(f));
    if (slice_is(key, QUEUE_RULES_KEY))
        return slice_equal(value, fsm_notify_queue_rules(f));
    if (key.len == ROLLUP_KEY_BYTES)
        return rollups_match(f, key, value);
    n = notifiers_by_number(f, get_be64(key.data + 1));
    if (!n || record_decode(&record_shape_notifier, value, &rec, NULL) < 0)
        return false;
    view(&want, &rec);
    return slice_is(rec.name, n->name) && want.first == n->first && want.next == n->next &&
           want.waiting == n->waiting && want.ahead == n->ahead && want.lost == n->lost &&
           want.lost_ms == n->lost_ms && want.try_ms == n->try_ms &&
           want.ahead_try_ms == n->ahead_try_ms && want.ahead_goes_first == n->ahead_goes_first &&
           want.off == n->off && want.failing == n->failing && want.only_named == n->only_named;
}

bool notices_match(const struct fsm *f, struct slice key, _unused_ struct slice value) {
    const struct fsm_notifier *n =
        key.len == NOTICE_KEY_BYTES ? notifiers_by_number(f, get_be64(key.data + 1)) : NULL;

    return n && get_be64(key.data + 9) >= n->first && get_be64(key.data + 9) < n->next;
}

bool notice_subjects_match(const struct fsm *f, struct slice key, struct slice value) {
    const struct fsm_notifier *n =
        key.len >= NOTIFIER_KEY_BYTES ? notifiers_by_number(f, get_be64(key.data + 1)) : NULL;
    struct record_notice_subject s;

    return n && record_decode(&record_shape_notice_subject, value, &s, NULL) == 0 &&
           s.previous < s.last && s.last >= n->first && s.last < n->next;
}

uint64_t notices_count(const struct fsm *f) {
    uint64_t count = 0;

    for (const struct fsm_notifier *n = f->notify.first; n; n = n->following)
        count += n->waiting;
    return count;
}
