/* Maintains the queue of notifications ("notices") of each notifier. Thread: the loop.
 *
 * A queue is a range of positions. Below level 4, each event takes one position, and a full queue
 * drops its oldest notice. From level 4 on:
 *
 * - If a backlog forms, an event joins a similar notice (notice_group.c).
 * - If the queue is full, a new event is lost, unless it is a state change or a test. Those are
 *   "tracked" when the queue is crowded: they are exempt from the limit, and a record per subject
 *   finds them again. A subject that keeps changing its state reuses its two newest notices, so
 *   storage is proportional to the number of subjects.
 * - If the receiver keeps rejecting the oldest notice, later ones overtake it and leave empty
 *   positions. The state changes of one subject never overtake each other.
 * - From level 9 on, the alarm of a queue "steps aside": it is overtaken after any failure.
 * - From level 10 on, the events of schedules with one cause are collected first (notice_cause.c).
 *   Nothing is collected for a full queue, so their groups exceed its limit by a bounded number.
 * - From level 10 on, the notices of a team pass the backlog of a larger one, and a full queue
 *   still accepts them (notice_turns.c).
 *
 * A notice that may have been sent is never modified, because receivers deduplicate by id. That is
 * the oldest one and any that is marked as offered. For the same reason, the leader masks the text
 * of a job once, and stores it in the notice before the first delivery. */
#include "core/fsm/notify/notices_internal.h"

#include "core/fsm/store.h"

#define TRY_SOONER_MS (5LL * 60 * 1000)
#define SUBJECT_KEY_BYTES_MAX (NOTIFIER_KEY_BYTES + NOTICE_SUBJECT_BYTES_MAX)
#define OVERTAKEN_MAX 400 /* limits the work of finding a notice to overtake */
#define PASSED_MAX 2000   /* limits the notices that are compared with one that takes its turn */
#define ASIDE_MAX 5000    /* so many notices that step aside do not count toward that limit */

static_assert(SUBJECT_KEY_BYTES_MAX <= RECORD_KEY_BYTES_MAX, "the store accepts the key");

/* ---- records --------------------------------------------------------------------------------- */

int fsm_read_notice(struct fsm *f, uint64_t notifier, uint64_t notice, struct arena *arena,
                    Chronos__Internal__V1__NoticeRecord **ret) {
    uint8_t key[NOTICE_KEY_BYTES];

    ASSERT(ret);
    return store_read_record(f, notices_key(notifier, notice, key),
                             &chronos__internal__v1__notice_record__descriptor, arena,
                             (ProtobufCMessage **) (void *) ret);
}

int notices_read(struct fsm *f, const struct record_notifier *rec, uint64_t at,
                 struct record_notice *ret) {
    uint8_t key[NOTICE_KEY_BYTES];

    *ret = (struct record_notice){0};
    return store_read_existing(f, notices_key(rec->number, at, key), &record_shape_notice, ret);
}

/* A queued notice that is open for a change. */
struct open_notice {
    struct record_notice x;
    struct overlay_entry *e;
};

static int open_notice(struct fsm *f, const struct record_notifier *rec, uint64_t at,
                       struct open_notice *ret) {
    uint8_t key[NOTICE_KEY_BYTES];

    return store_open_flat(f, notices_key(rec->number, at, key), &record_shape_notice, &ret->x,
                           &ret->e);
}

static int put_notice(struct fsm *f, const struct open_notice *o) {
    return store_put_flat(f, o->e, &record_shape_notice, &o->x);
}

/* Opens the NoticeSubjectRecord for the subject of @x. */
static int open_subject(struct fsm *f, const struct record_notifier *rec,
                        const struct record_notice *x, struct record_notice_subject *ret,
                        struct overlay_entry **ret_entry) {
    uint8_t key[SUBJECT_KEY_BYTES_MAX] = {NOTICE_SUBJECTS_KEY};
    size_t len = NOTIFIER_KEY_BYTES + notice_subject(x, key + NOTIFIER_KEY_BYTES).len;

    put_be64(key + 1, rec->number);
    return store_open_flat(f, slice_of(key, len), &record_shape_notice_subject, ret, ret_entry);
}

/* ---- removing -------------------------------------------------------------------------------- */

void notices_count_lost(const struct fsm *f, const struct apply *a, struct record_notifier *rec,
                        const struct record_notice *x) {
    rec->lost += 1 + x->more;
    /* A lost test raises no alarm, because its sender sees the result. */
    if (f->feature_level >= FSM_NOTICE_GROUPS_LEVEL && x->event != (int32_t) FSM_NOTICE_TEST)
        rec->lost_ms = a->now_ms - f->clock_steps_ms;
}

static int untrack(struct fsm *f, struct record_notifier *rec, const struct record_notice *x,
                   uint64_t at) {
    struct record_notice_subject s;
    struct overlay_entry *e;
    int r = open_subject(f, rec, x, &s, &e);

    rec->tracked--;
    if (r == 0 && s.last == at)
        store_delete(f, e);
    return r;
}

/* Sets *ret to the position of the notice before @at. It searches from the start of the queue, or
 * backward through the empty positions if there are fewer of those. */
static int find_previous(struct fsm *f, const struct record_notifier *rec, uint64_t at,
                         uint64_t *ret) {
    uint8_t key[NOTICE_KEY_BYTES];
    struct record_notice x;
    struct slice value;
    int r;

    if (rec->holes >= notices_waiting(rec)) {
        for (*ret = rec->first;
             (r = notices_read(f, rec, *ret, &x)) == 0 && *ret + 1 + x.skip < at;)
            *ret += 1 + x.skip;
        return r;
    }
    for (*ret = at - 1; *ret > rec->first; --*ret)
        if ((r = store_read(f, notices_key(rec->number, *ret, key), &value)) != STORE_NOT_FOUND)
            return r;
    return 0;
}

/* Makes the notice before position @at skip @count more positions. */
static int leave_hole(struct fsm *f, const struct record_notifier *rec, uint64_t at,
                      uint64_t count) {
    struct open_notice before;
    uint64_t i;
    int r = find_previous(f, rec, at, &i);

    if (r == 0)
        r = open_notice(f, rec, i, &before);
    if (r != 0)
        return r;
    before.x.skip += count;
    return put_notice(f, &before);
}

static void forget_ahead(struct record_notifier *rec) {
    rec->ahead = 0;
    rec->ahead_tries = 0;
    rec->ahead_try_ms = 0;
}

int notices_remove(struct fsm *f, struct record_notifier *rec, uint64_t at) {
    struct open_notice o;
    int r = open_notice(f, rec, at, &o);

    ASSERT(at >= rec->first && at < rec->next);
    if (r < 0)
        return r;
    if (!o.e->exists)
        return ERR_CORRUPT;
    if (o.x.tracked)
        r = untrack(f, rec, &o.x, at);
    if (r == 0)
        r = notice_turns_remove(f, rec, at, o.x.holder, o.x.later);
    if (r < 0)
        return r;
    store_delete(f, o.e);
    forget_ahead(rec);
    if (at != rec->first) {
        rec->holes++;
        if (o.x.event == (int32_t) FSM_NOTICE_TEST)
            rec->tested = MAX(rec->tested, at);
        return leave_hole(f, rec, at, 1 + o.x.skip);
    }
    rec->first += 1 + o.x.skip;
    rec->holes -= o.x.skip;
    rec->tries = 0;
    rec->bypass = false;
    return 0;
}

int notices_store_masked(struct fsm *f, const struct record_notifier *rec, uint64_t at,
                         struct slice masked) {
    struct record_notice text;
    struct open_notice o;
    int r = open_notice(f, rec, at, &o);

    /* If two leaders have masked the notice, the first text may have been sent. */
    if (r != 0 || !o.x.needs_masking)
        return r;
    if (record_decode(&record_shape_notice, masked, &text, NULL) != 0)
        text = (struct record_notice){0};
    o.x.message = text.message;
    o.x.output = text.output;
    o.x.output_bytes = text.output_bytes;
    o.x.members = text.members;
    o.x.needs_masking = false;
    return put_notice(f, &o);
}

/* ---- overtaking ------------------------------------------------------------------------------ */

/* Adds the subjects of the state changes in @x to @seen. Sets *ret_blocked if an earlier notice has
 * added one of them. @mark must be different for each notice. */
static int note_subjects(struct u64map *seen, const struct record_notice *x, void *mark,
                         bool *ret_blocked) {
    struct wire_reader members = wire_reader_of(x->members);
    struct record_notice one = *x;
    int r = 0;

    *ret_blocked = false;
    for (bool more = notice_is_state_change(x); r == 0 && more;
         more = notice_next_member(&members, &one)) {
        uint8_t subject[NOTICE_SUBJECT_BYTES_MAX];
        uint64_t hash = (uint64_t) store_digest(notice_subject(&one, subject));
        const void *by = u64map_get(seen, hash);

        *ret_blocked = *ret_blocked || (by && by != mark);
        if (!by)
            r = u64map_put(seen, hash, mark);
    }
    return r;
}

bool notice_steps_aside(const struct fsm *f, const struct record_notice *x) {
    return f->feature_level >= FSM_ALARM_ASIDE_LEVEL && x->alarm.len > 0 && x->queue.len > 0;
}

/* Sets *ret to the position of the first notice after position @after that may overtake the earlier
 * ones, or to 0. If the oldest notice steps aside, a new notice must not wait for the retries of
 * other such notices, so those come last. */
static int find_ahead(struct fsm *f, const struct record_notifier *rec, uint64_t after,
                      uint64_t *ret) {
    char marks[OVERTAKEN_MAX + ASIDE_MAX];
    uint64_t at = rec->first, found = 0, retry = 0;
    bool oldest_is_aside = false;
    size_t aside_count = 0;
    struct u64map seen;
    int r = 0;

    u64map_init(&seen);
    for (size_t i = 0; r == 0 && found == 0 && at < rec->next && i < OVERTAKEN_MAX + aside_count;
         i++) {
        struct record_notice x;
        bool blocked = false, aside;

        r = notices_read(f, rec, at, &x);
        if (r == 0)
            r = note_subjects(&seen, &x, &marks[i], &blocked);
        aside = notice_steps_aside(f, &x);
        aside_count += aside && aside_count < ASIDE_MAX;
        if (i == 0)
            oldest_is_aside = aside;
        else if (!blocked && oldest_is_aside && aside && x.offered)
            retry = retry == 0 && at > after ? at : retry;
        else if (!blocked && (at > after || (oldest_is_aside && !x.offered)))
            found = at;
        at += 1 + x.skip;
    }
    u64map_done(&seen);
    *ret = found != 0 ? found : retry;
    return r;
}

/* Marks the notice at rec->ahead, if there is one, as offered. */
static int offer_ahead(struct fsm *f, const struct record_notifier *rec) {
    struct open_notice o;
    const int r = rec->ahead != 0 ? open_notice(f, rec, rec->ahead, &o) : 0;

    if (r != 0 || rec->ahead == 0)
        return r;
    o.x.offered = true;
    return put_notice(f, &o);
}

int notices_choose_ahead(struct fsm *f, struct record_notifier *rec, uint64_t after) {
    int r;

    forget_ahead(rec);
    r = find_ahead(f, rec, after, &rec->ahead);
    return r != 0 ? r : offer_ahead(f, rec);
}

/* Clears rec->ahead if that notice would pass an earlier change of one of its subjects. A schedule
 * can have another holder than an earlier one with the same name. */
static int keep_subjects_in_order(struct fsm *f, struct record_notifier *rec) {
    char marks[2];
    struct record_notice x;
    bool blocked = false;
    struct u64map seen;
    int r = notices_read(f, rec, rec->ahead, &x);

    if (r != 0 || x.schedule.len == 0 || !notice_is_state_change(&x))
        return r;
    u64map_init(&seen);
    r = note_subjects(&seen, &x, &marks[0], &blocked);
    for (uint64_t at = rec->first, n = 0; r == 0 && !blocked && at < rec->ahead && n < PASSED_MAX;
         at += 1 + x.skip, n++)
        if ((r = notices_read(f, rec, at, &x)) == 0)
            r = note_subjects(&seen, &x, &marks[1], &blocked);
    u64map_done(&seen);
    rec->ahead = blocked ? 0 : rec->ahead;
    return r;
}

int notices_choose_turn(struct fsm *f, struct record_notifier *rec) {
    int r = notice_turns_choose(f, rec);

    if (r == 0 && rec->ahead != 0)
        r = keep_subjects_in_order(f, rec);
    return r != 0 ? r : offer_ahead(f, rec);
}

/* ---- adding ---------------------------------------------------------------------------------- */

int notices_append(struct fsm *f, struct record_notifier *rec, const struct record_notice *x) {
    uint8_t key[NOTICE_KEY_BYTES];
    struct record_notice stored = *x;
    struct overlay_entry *e;
    int r = notice_turns_add(f, rec, &stored);

    if (r == 0)
        r = store_create(f, notices_key(rec->number, rec->next, key), &e);
    if (r == 0)
        r = store_put_flat(f, e, &record_shape_notice, &stored);
    if (r != 0)
        return r;
    rec->next++;
    return rec->bypass && rec->ahead == 0 ? notices_choose_ahead(f, rec, rec->next - 2) : 0;
}

static bool is_recovery(const struct record_notice *x) {
    return x->event == (int32_t) FSM_NOTICE_FIXED || x->event == (int32_t) FSM_NOTICE_ALARM_CLEARED;
}

/* Opens the notice at @at if it is still queued and may be modified. Otherwise sets ret->e to
 * NULL. */
static int open_unsent(struct fsm *f, const struct record_notifier *rec, uint64_t at,
                       struct open_notice *ret) {
    int r = 0;

    *ret = (struct open_notice){0};
    if (at > rec->first)
        r = open_notice(f, rec, at, ret);
    if (r == 0 && ret->e && (!ret->e->exists || ret->x.offered))
        ret->e = NULL;
    return r;
}

/* Replaces the event in @to with @x. The links to other notices stay. */
static void replace_event(struct record_notice *to, struct record_notice x) {
    x.skip = to->skip;
    x.holder = to->holder;
    x.later = to->later;
    *to = x;
}

/* Tries to store @x in the two newest notices of its subject. "Failed, recovered" followed by
 * "failed" becomes "recovered, failed twice", so every change is counted and the last notice has
 * the current state. Sets *ret_done on success. */
static int combine(struct fsm *f, const struct record_notifier *rec,
                   const struct record_notice_subject *s, const struct record_notice *x,
                   bool *ret_done) {
    struct open_notice previous = {0}, last;
    uint64_t replaced;
    int r = open_unsent(f, rec, s->last, &last);

    *ret_done = false;
    if (r != 0 || !last.e)
        return r;
    replaced = 1 + last.x.more;
    if (is_recovery(&last.x) != is_recovery(x)) {
        r = open_unsent(f, rec, s->previous, &previous);
        if (r != 0 || !previous.e || is_recovery(&previous.x) != is_recovery(x))
            return r;
        replaced = 1 + previous.x.more;
        replace_event(&previous.x, last.x);
        r = put_notice(f, &previous);
    }
    replace_event(&last.x, *x);
    last.x.more = replaced;
    *ret_done = true;
    return r < 0 ? r : put_notice(f, &last);
}

static int add_tracked(struct fsm *f, const struct apply *a, struct record_notifier *rec,
                       struct record_notice x, struct record_notice_subject s,
                       struct overlay_entry *e) {
    bool done = false;
    int r;

    x.tracked = true;
    r = combine(f, rec, &s, &x, &done);
    if (r < 0 || done)
        return r;
    if (rec->tracked >= NOTICES_TRACKED_MAX) {
        notices_count_lost(f, a, rec, &x);
        return 0;
    }
    s = (struct record_notice_subject){.previous = s.last, .last = rec->next};
    rec->tracked++;
    r = store_put_flat(f, e, &record_shape_notice_subject, &s);
    return r < 0 ? r : notices_append(f, rec, &x);
}

static int join(struct fsm *f, const struct record_notifier *rec, uint64_t at,
                const struct record_notice *x) {
    struct open_notice group;
    _cleanup_(buf_done) struct buf members = {.max = FSM_RECORD_BYTES_MAX};
    int r = open_notice(f, rec, at, &group);

    if (r == 0)
        r = notice_join_group(f, &group.x, x, &members);
    if (r == 0)
        r = put_notice(f, &group);
    return r;
}

/* Adds @x to the queue by the rules of level 4. */
static int add_grouped(struct fsm *f, const struct apply *a, struct fsm_notifier *n,
                       struct record_notifier *rec, const struct record_notice *x) {
    uint64_t limited = notices_waiting(rec) - rec->tracked, group = 0;
    const bool test = x->event == (int32_t) FSM_NOTICE_TEST;
    const bool full = limited >= f->options.notices_max && !notice_turns_admit(f, rec, x->holder);
    struct record_notice_subject s = {0};
    struct overlay_entry *e = NULL;
    int r = 0;

    if (notice_is_state_change(x) || (test && full))
        r = open_subject(f, rec, x, &s, &e);
    /* The next change of a tracked subject could be combined with one that precedes the group. */
    if (r == 0 && !full && !(e && e->exists))
        r = notice_causes_add(f, a, n, rec, x);
    if (r != 0)
        return MIN(r, 0);
    /* During a bypass, a group would make its members wait for each other's subjects. */
    if (e && (e->exists || rec->bypass || limited >= f->options.notices_max / 2))
        return add_tracked(f, a, rec, *x, s, e);
    r = test ? 0 : notice_find_group(f, rec, x, &group);
    if (r < 0)
        return r;
    if (group != 0)
        return join(f, rec, group, x);
    if (!full)
        return notices_append(f, rec, x);
    notices_count_lost(f, a, rec, x);
    return 0;
}

/* Adds @x to the queue by the rules of level 3. */
static int add_displacing(struct fsm *f, struct record_notifier *rec,
                          const struct record_notice *x) {
    int r = 0;

    if (notices_waiting(rec) == FSM_NOTICES_MAX) {
        rec->lost++;
        r = notices_remove(f, rec, rec->first);
    }
    return r < 0 ? r : notices_append(f, rec, x);
}

/* Returns another cause for each @variant, so that a group never mixes events that reveal different
 * parts of their jobs. */
static uint64_t cause_variant(uint64_t cause, uint64_t variant) {
    return cause != 0 ? MAX(cause ^ variant, (uint64_t) 1) : 0;
}

/* Removes the text of the job from @x. */
static void omit_text(struct record_notice *x) {
    x->output = x->command = x->params = x->warnings = (struct slice){0};
    x->output_bytes = 0;
    x->cause = cause_variant(x->cause, 1);
    if (x->job_seq > 0)
        x->message =
            slice_of_text("the details are sent only to the notifiers that the rule names");
}

/* Adds the notice in f->notify.notice to the queue of @n. */
static int add_to(struct fsm *f, struct apply *a, struct fsm_notifier *n, bool with_text) {
    const struct buf *encoded = &f->notify.notice;
    int64_t now_ms = a->now_ms - f->clock_steps_ms;
    struct record_notifier rec;
    struct record_notice x;
    struct overlay_entry *e;
    int r = notifiers_open(f, a, n, &rec, &e);

    if (r == 0)
        r = record_decode(&record_shape_notice, slice_of(encoded->data, encoded->len), &x, NULL);
    if (r == 0 && !with_text)
        omit_text(&x);
    if (r == 0)
        r = notice_causes_release(f, n, &rec, &x);
    if (r == 0)
        r = f->feature_level >= FSM_NOTICE_GROUPS_LEVEL ? add_grouped(f, a, n, &rec, &x)
                                                        : add_displacing(f, &rec, &x);
    if (r != 0)
        return r;
    /* Shorten a long backoff: the receiver may have recovered, and there is a new event to
     * report. */
    rec.try_ms = MIN(rec.try_ms, MAX(rec.tried_ms + TRY_SOONER_MS, now_ms));
    if (rec.ahead_try_ms != 0)
        rec.ahead_try_ms = MIN(rec.ahead_try_ms, MAX(rec.tried_ms + TRY_SOONER_MS, now_ms));
    return notifiers_put(f, n, &rec, e);
}

/* Completes @x and encodes it into f->notify.notice. All notifiers share its id, which contains the
 * log index and the event's position within that entry. */
static int encode(struct fsm *f, struct apply *a, struct record_notice x) {
    _cleanup_(buf_done) struct buf command = {.max = FSM_RECORD_BYTES_MAX};
    int r = 0;

    x.at_ms = a->now_ms;
    x.clock_steps_ms = f->clock_steps_ms;
    x.index = a->index;
    x.ordinal = a->notices++;
    x.needs_masking = f->feature_level >= NOTICES_MASKING_LEVEL &&
                      fsm_notice_has_job_text(x.job_seq, x.output.len, x.failure_reason);
    if (f->feature_level >= FSM_NOTICE_GROUPS_LEVEL) {
        x.unique_id = true;
        r = notice_add_command(f, &x, &command);
    }
    if (r == 0)
        r = record_encode(&record_shape_notice, &x, &f->notify.notice);
    return r;
}

int notices_queue(struct fsm *f, struct apply *a, struct fsm_notifier *n, struct record_notice *x) {
    int r = encode(f, a, *x);

    return r < 0 ? r : add_to(f, a, n, /* with_text= */ true);
}

static bool is_recipient(const struct fsm *f, const struct notify_rule *const *rules, size_t count,
                         int32_t event, const struct fsm_notifier *n) {
    for (size_t i = 0; i < count; i++)
        if (event == (int32_t) FSM_NOTICE_OUTPUT ? notify_rule_sends_output(f, rules[i], n)
                                                 : notify_rule_selects(f, rules[i], n))
            return true;
    return false;
}

int notices_queue_by_rule(struct fsm *f, struct apply *a, const struct notify_rule *rule,
                          struct record_notice *x) {
    return notices_queue_by_rules(f, a, &rule, 1, /* owner= */ NULL, x);
}

/* Returns the part of @x that describes only its schedule. */
static struct record_notice without_job(const struct record_notice *x) {
    const bool incomplete = x->state == (int32_t) S_FAILED || x->state == (int32_t) S_CANCELLED;

    return (struct record_notice){
        .event = x->event,
        .schedule = x->schedule,
        .state = x->state,
        .tick_s = x->tick_s,
        .last_tick_s = x->last_tick_s,
        .count = x->count,
        .tick_reason = x->tick_reason,
        .failures = x->failures,
        .broken_since_ms = x->broken_since_ms,
        .stall = x->stall,
        .single_run = x->single_run,
        .last_success_ms = x->last_success_ms,
        .cause = cause_variant(x->cause, 2),
        .holder = x->holder,
        .message = slice_of_text(
            incomplete ? "the details are sent only to the recipients of the job's queue" : "")};
}

static bool gets_details(const struct fsm *f, const struct notify_rule *owner,
                         const struct fsm_notifier *n) {
    return !owner || (!notify_rule_names(owner, "none") && notify_rule_selects(f, owner, n));
}

/* Returns 1 if @n gets the text of the job, 0 if not, or a negative error. Unless one of the @rules
 * names it, it may belong to another team: if it only replaces deleted or disabled notifiers, or if
 * it is assigned to other queues. */
static int gets_text(struct fsm *f, const struct notify_rule *const *rules, size_t count,
                     int32_t event, struct fsm_notifier *n) {
    bool is_default = false;
    int r;

    for (size_t i = 0; i < count; i++) {
        if (notify_rule_names(rules[i], n->name))
            return 1;
        for (size_t k = 0; event == (int32_t) FSM_NOTICE_OUTPUT && k < rules[i]->output_to_count;
             k++)
            if (slice_is(rules[i]->output_to[k], n->name))
                return 1;
        is_default = is_default || (rules[i]->to_count == 0 && !n->only_named);
    }
    if (!is_default)
        return f->feature_level < NOTICES_FALLBACK_LEVEL;
    r = f->feature_level >= NOTICES_ASSIGNED_LEVEL ? notifiers_is_assigned(f, n) : 0;
    return r < 0 ? r : r == 0;
}

int notices_queue_by_rules(struct fsm *f, struct apply *a, const struct notify_rule *const *rules,
                           size_t count, const struct notify_rule *owner, struct record_notice *x) {
    bool any = false, any_other = false;
    int r;

    /* The holder of a state change must not depend on the current tokens. */
    if (!notice_is_state_change(x))
        x->holder = notices_holder(f, x->queue);
    else if (x->circuit && f->feature_level >= NOTICES_TURNS_LEVEL)
        x->holder = NOTICE_HOLDER_CIRCUITS;
    r = encode(f, a, *x);
    for (struct fsm_notifier *n = f->notify.first; r == 0 && n; n = n->following) {
        if (!is_recipient(f, rules, count, x->event, n))
            continue;
        any = true;
        if (!gets_details(f, owner, n))
            any_other = true;
        else if ((r = gets_text(f, owner ? &owner : rules, owner ? 1 : count, x->event, n)) >= 0)
            r = add_to(f, a, n, /* with_text= */ r > 0);
    }
    if (r == 0 && any_other)
        r = encode(f, a, without_job(x));
    for (struct fsm_notifier *n = f->notify.first; r == 0 && any_other && n; n = n->following)
        if (is_recipient(f, rules, count, x->event, n) && !gets_details(f, owner, n))
            r = add_to(f, a, n, /* with_text= */ true);
    return r < 0 ? r : any;
}
