/* Links the jobs that a handler submits to its job, and keeps later attempts from repeating them
 * (ADR-0166).
 *
 * A child names its parent, and the job index finds the children of a job. A submit with a key has
 * a ChildRecord, which is deleted with its child. All jobs in a chain of retries and reruns share
 * these records. A record has the fencing token of the last attempt that used it, and the parent
 * has the log indexes of its last fresh start and its last failure. Fencing tokens are log indexes
 * too, so a comparison shows what has happened to the parent since.
 *
 * A key that one attempt uses twice does not identify a child, and is ambiguous from then on. The
 * node counts the uses, because the SDK cannot know which rows of an outbox have been committed.
 * Thread: the loop. */
#include "core/fsm/jobs/children_internal.h"

#include "core/fsm/jobs/batch_internal.h"
#include "core/fsm/schedules/schedules_shared.h"
#include "core/fsm/store.h"

#include <errno.h>
#include <xxhash.h>

#define HASH_BYTES sizeof(XXH128_canonical_t)
#define KEY_BYTES (1 + sizeof(uint64_t) + HASH_BYTES)
#define REASON(x) ((int32_t) CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_##x)

/* ---- the record ------------------------------------------------------------------------------ */

struct record_family fsm_family_of(const struct record_job *rec) {
    struct record_family x;

    return rec->family.len > 0 && record_decode(&record_shape_family, rec->family, &x, NULL) == 0
               ? x
               : (struct record_family){};
}

int fsm_family_encode(const struct record_family *family, struct arena *arena, struct slice *ret) {
    const struct record_shape *s = &record_shape_family;
    uint8_t *out = arena_alloc(arena, wire_encode_bytes_max(s->table, s->len, family));

    if (!out)
        return -ENOMEM;
    *ret = slice_of(out, (size_t) (wire_encode(s->table, s->len, family, out) - out));
    return 0;
}

/* Opens the record of the job @seq, which must exist. */
static int open_job(struct fsm *f, struct apply *a, uint64_t seq, struct record_job *ret,
                    struct overlay_entry **ret_entry) {
    const struct fsm_job *j = seqmap_get(&f->jobs, seq);

    return j ? jobs_load(f, a, j, ret, ret_entry) : jobs_open_ended(f, a, seq, ret, ret_entry);
}

static int put_family(struct fsm *f, struct record_job *rec, struct overlay_entry *e,
                      const struct record_family *family) {
    const int r = family_set(f, rec, family);

    return r < 0 ? r : store_put_flat(f, e, &record_shape_job, rec);
}

int children_move(struct fsm *f, struct apply *a, uint64_t seq, uint64_t parent, bool is_returned) {
    struct record_family family;
    struct overlay_entry *e;
    struct record_job rec;
    const int r = open_job(f, a, seq, &rec, &e);

    if (r < 0)
        return r;
    family = fsm_family_of(&rec);
    if (family.parent == parent && family.is_returned == is_returned)
        return 0;
    family.parent = parent;
    family.is_returned = is_returned;
    return put_family(f, &rec, e, &family);
}

int children_note_key(struct fsm *f, struct apply *a, uint64_t seq) {
    struct overlay_entry *e;
    struct record_job rec;
    const int r = open_job(f, a, seq, &rec, &e);

    if (r < 0)
        return r;
    retention_note_key(f, a, &rec);
    return store_put_flat(f, e, &record_shape_job, &rec);
}

/* ---- submits --------------------------------------------------------------------------------- */

/* The facts about a parent that the submit of a child needs. */
struct parent {
    struct item_parent named;
    struct record_family own;   /* without its key */
    struct record_family child; /* the relations of the new job */
};

static struct slice child_key(const struct record_family *child, uint8_t out[KEY_BYTES]) {
    ASSERT(child->key.len == HASH_BYTES);
    out[0] = CHILD_KEY;
    put_be64(out + 1, child->parent_origin);
    memcpy(out + 1 + sizeof(uint64_t), child->key.data, HASH_BYTES);
    return slice_of(out, KEY_BYTES);
}

static bool has_attempt(const struct record_job *rec, uint64_t fencing_token) {
    struct wire_reader items = wire_reader_of(rec->earlier);
    struct record_attempt x = {.fencing_token = rec->fencing_token};
    struct wire_field item;

    while (x.fencing_token != fencing_token && wire_next(&items, &item) == 0)
        if (record_decode(&record_shape_attempt, item.bytes, &x, NULL) < 0)
            return false;
    return x.fencing_token == fencing_token;
}

static bool is_batch(struct slice encoded) {
    struct record_job_spec spec;

    return wire_bytes_below(encoded, FIELD_JOB_SPEC_BATCH) < encoded.len &&
           record_decode(&record_shape_job_spec, encoded, &spec, NULL) == 0 && spec.batch.data;
}

/* Reads the parent of the submit @s. Returns 0, STORE_NOT_FOUND or a negative error. */
static int read_parent(struct fsm *f, const struct item_submit *s, struct parent *ret) {
    struct record_job rec;
    int r;

    *ret = (struct parent){};
    if (record_decode(&record_shape_parent, s->parent, &ret->named, NULL) < 0)
        return STORE_NOT_FOUND;
    r = jobs_peek(f, ret->named.job_seq, &rec);
    if (r != 0)
        return r;
    if (ret->named.fencing_token != 0 && !has_attempt(&rec, ret->named.fencing_token))
        return STORE_NOT_FOUND;
    ret->own = fsm_family_of(&rec);
    ret->own.key = (struct slice){};
    ret->child.parent = ret->named.job_seq;
    ret->child.parent_origin = record_job_origin(ret->named.job_seq, &rec);
    ret->child.in_parent_queue = slice_equal(rec.queue, s->queue);
    if (ret->named.is_hidden || record_job_schedule(&rec) == 0 || !is_batch(s->spec))
        return 0;
    /* A run with its own values is separate work, whose failures do not add up. An item does not
     * record that, but its step does. */
    r = rec.item_run > 0 ? jobs_peek(f, rec.member_of, &rec) : 0;
    if (r == 0 && !rec.own_values) {
        ret->child.schedule = record_job_schedule(&rec);
        ret->child.tick_s = rec.tick_s;
    }
    return MIN(r, 0);
}

/* Returns true if @child must not be submitted again, even though its parent has failed. */
static bool survives_failure(const struct record_job *child) {
    if (child->batch.len > 0)
        return true;
    return child->attempt > 0 ? child->max_attempts == 1
                              : child->state == (int32_t) S_PENDING && !child->awaits_child;
}

/* Sets @res to the child in @known if the attempt of @p receives it instead of a new job. */
static int reuse(struct fsm *f, struct apply *a, const struct parent *p,
                 const struct record_child *known, struct fsm_result *res) {
    const bool has_failed = known->fencing_token < p->own.failure_index &&
                            p->own.failure_index < p->named.fencing_token;
    uint64_t seq = known->job_seq;
    Chronos__V1__JobState state;
    struct record_job child;
    int r;

    r = known->more_jobs > 0 ? 0 : jobs_latest_retry(f, a, &seq, &state);
    if (r == 0)
        r = jobs_peek(f, seq, &child);
    if (r != 0 || (has_failed && !survives_failure(&child)))
        return MIN(r, 0);
    res->code = FSM_EXISTING;
    res->job_seq = seq;
    res->more_jobs = known->more_jobs;
    /* The newest job of the parent's chain keeps the child from retention. */
    return fsm_family_of(&child).parent < p->child.parent
               ? children_move(f, a, seq, p->child.parent, /* is_returned= */ false)
               : 0;
}

static int note_children(struct fsm *f, struct apply *a, uint64_t parent) {
    struct record_family family;
    struct overlay_entry *e;
    struct record_job rec;
    const int r = open_job(f, a, parent, &rec, &e);

    if (r < 0)
        return r;
    family = fsm_family_of(&rec);
    family.has_children = true;
    return put_family(f, &rec, e, &family);
}

/* Creates a job for @x if the rules allow it, and makes it the child in @known. */
static int create(struct fsm *f, struct apply *a, struct admission x, struct record_child *known,
                  struct fsm_result *res) {
    const int r = batch_admit(f, a, &x, res);

    if (r == 0 && res->code == FSM_OK) {
        known->job_seq = res->job_seq;
        known->more_jobs = res->more_jobs;
        known->is_received = false;
    }
    return r;
}

/* Returns true if the attempt @token may have used the key of @known before. The row of an outbox
 * can arrive after the submits of a later attempt. */
static bool has_used(const struct record_child *known, uint64_t token) {
    return token == known->fencing_token || (token < known->fencing_token && known->is_received);
}

/* Returns true if the job of @x must not be created in case it is needed. Its submitter prefers a
 * missing job to a second one. */
static bool forbids_duplicates(const struct admission *x) {
    struct record_job_spec spec;
    struct record_unique unique;

    return x->job.max_attempts == 1 ||
           (record_decode(&record_shape_job_spec, x->job.spec, &spec, NULL) == 0 &&
            record_decode(&record_shape_unique, spec.unique, &unique, NULL) == 0 &&
            unique.on_conflict == CHRONOS__V1__UNIQUE_CONFLICT__UNIQUE_CONFLICT_REFUSE);
}

/* Creates the child, or finds the one of an earlier attempt. */
static int admit_keyed(struct fsm *f, struct apply *a, const struct parent *p,
                       const struct admission *x, struct fsm_result *res) {
    const uint64_t token = p->named.fencing_token;
    uint8_t key[KEY_BYTES];
    struct record_child known;
    struct overlay_entry *e;
    int r = store_open_flat(f, child_key(&p->child, key), &record_shape_child, &known, &e);

    if (r < 0)
        return r;
    if (known.fencing_token <= p->own.start_index)
        known = (struct record_child){};
    known.is_ambiguous |= has_used(&known, token);
    if (known.job_seq > 0 && !known.is_ambiguous)
        r = reuse(f, a, p, &known, res);
    else if (known.is_received && !forbids_duplicates(x)) /* that use may have meant other work */
        r = create(f, a, *x, &known, &(struct fsm_result){.code = FSM_OK});
    if (r == 0 && res->code == FSM_EXISTING)
        known.is_received = true;
    else if (r == 0)
        r = create(f, a, *x, &known, res);
    if (r < 0 || !(res->code == FSM_OK || known.is_ambiguous ||
                   (res->code == FSM_EXISTING && !res->unique_held)))
        return r;
    known.fencing_token = MAX(known.fencing_token, token);
    return store_put_flat(f, e, &record_shape_child, &known);
}

int children_admit(struct fsm *f, struct apply *a, const struct item_submit *s, struct admission *x,
                   struct fsm_result *res) {
    /* An idempotency key must keep all its jobs, and some of an earlier attempt's may be gone. */
    const bool may_reuse = !s->on_each || !keys_keep_jobs(f, s->idempotency_key);
    const uint64_t next_seq = f->next_seq;
    XXH128_canonical_t hash;
    struct parent p;
    int r = read_parent(f, s, &p);

    if (r < 0)
        return r;
    if (r != 0) /* with a fencing token, the parent is a job of another cluster */
        return p.named.fencing_token != 0
                   ? batch_admit(f, a, x, res)
                   : refuse(res, "parent.job_id: the job does not exist or has been removed");
    /* The request of an attempt from before the last fresh start can arrive late. */
    if (may_reuse && p.named.key.len > 0 && p.named.fencing_token > p.own.start_index) {
        XXH128_canonicalFromHash(&hash, XXH3_128bits_withSeed(p.named.key.data, p.named.key.len,
                                                              fsm_queue_hash(s->queue)));
        p.child.key = slice_of(&hash, sizeof(hash));
    }
    r = family_set(f, &x->job, &p.child);
    if (r == 0)
        r = p.child.key.len > 0 ? admit_keyed(f, a, &p, x, res) : batch_admit(f, a, x, res);
    if (r < 0 || (f->next_seq == next_seq && (res->code != FSM_EXISTING || res->unique_held)))
        return r;
    return p.own.has_children || p.named.is_hidden ? 0 : note_children(f, a, p.child.parent);
}

/* ---- attempts and retries -------------------------------------------------------------------- */

int children_note_attempt(struct fsm *f, const struct apply *a, const struct item_update *s,
                          enum job_event event, struct record_job *rec) {
    const bool has_snoozed =
        event == JOB_EVENT_RELEASE && s->reason != REASON(INTERRUPTED) &&
        s->outcome == (int32_t) CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_SNOOZED;
    struct record_family family;

    if (f->feature_level < FSM_CHILDREN_LEVEL || (!has_snoozed && event != JOB_EVENT_FAIL_RETRY))
        return 0;
    family = fsm_family_of(rec);
    *(has_snoozed ? &family.start_index : &family.failure_index) = a->index;
    return family_set(f, rec, &family);
}

/* Copies the children that the job rec->resumes has returned to @family. */
static int take_over(struct fsm *f, struct record_job *rec, struct record_family *family) {
    struct record_job old;
    const int r = jobs_peek(f, rec->resumes, &old);

    if (r != 0 || !old.awaits_child)
        return r > 0 ? ERR_CORRUPT : r;
    rec->resumes = 0;
    /* A newer job could replace this one before it has taken the children over. */
    if (unique_replaces(rec->spec))
        return 0;
    rec->awaits_child = family->has_children = true;
    family->repairs = !rec->keeps_work;
    family->child = fsm_family_of(&old).child;
    family->callback = fsm_family_of(&old).callback;
    return 0;
}

int children_inherit(struct fsm *f, struct apply *a, uint64_t seq, struct record_job *rec) {
    struct record_family family;
    struct record_job old = {};
    uint64_t earlier;
    int r;

    if (f->feature_level < FSM_CHILDREN_LEVEL)
        return 0;
    r = jobs_find_repeated(f, seq, rec, &earlier);
    if (r == 0)
        r = jobs_peek(f, earlier, &old);
    if (r < 0)
        return r;
    family = fsm_family_of(&old);
    family.key = (struct slice){};
    family.has_children = family.repairs = false;
    family.child = family.callback = family.quoted_job = 0;
    if (rec->starts_over)
        family.start_index = a->index;
    else if (old.attempt > 0 && old.failure_reason != REASON(WORKER_LOST) &&
             old.failure_reason != REASON(INTERRUPTED))
        family.failure_index = a->index;
    r = rec->resumes > 0 ? take_over(f, rec, &family) : 0;
    return r < 0 ? r : family_set(f, rec, &family);
}

/* ---- finished children ----------------------------------------------------------------------- */

/* Returns true if the failure of the batch @rec makes the schedule of its parent fail. */
static bool fails_schedule(const struct fsm *f, const struct record_job *rec,
                           const struct record_family *family) {
    return rec->state == (int32_t) S_FAILED && rec->retry_of == 0 && !family->is_returned &&
           family->schedule != 0 && u64map_get(&f->schedules, family->schedule);
}

/* Returns the parent of a job with @family if it waits for that job, and otherwise NULL. */
static struct fsm_job *waiting_parent(const struct fsm *f, const struct record_family *family) {
    struct fsm_job *parent = family->is_returned ? seqmap_get(&f->jobs, family->parent) : NULL;

    return parent && parent->holds == FSM_HOLD_CHILD ? parent : NULL;
}

/* The recipients of another queue would not learn of the end from the parent. */
bool children_is_reported(const struct fsm *f, const struct record_job *rec) {
    const struct record_family family = fsm_family_of(rec);

    return family.in_parent_queue &&
           (waiting_parent(f, &family) || fails_schedule(f, rec, &family));
}

int children_ended(struct fsm *f, struct apply *a, uint64_t seq, const struct record_job *rec) {
    const struct record_family family = fsm_family_of(rec);
    struct fsm_job *parent = waiting_parent(f, &family);
    struct overlay_entry *e;
    struct record_job own;
    int r = 0;

    if (fails_schedule(f, rec, &family))
        r = schedules_batch_failed(f, a, family.schedule, family.tick_s, seq);
    else if (family.schedule != 0 && rec->state == (int32_t) S_COMPLETED && rec->retry_of > 0)
        r = schedules_batch_repaired(f, a, family.schedule, record_job_origin(seq, rec), seq);
    if (r < 0 || !parent)
        return r;
    r = jobs_load(f, a, parent, &own, &e);
    return r < 0 ? r : child_wait_wake(f, a, parent, &own, e);
}

/* A job that runs for weeks must not keep all its children, so their age is limited. A failed job
 * keeps the child that its retry needs, unless both belong to a chain of returned children, which
 * retention could otherwise remove only one job at a time. */
int children_find_user(struct fsm *f, const struct record_family *family, int64_t created_ms) {
    const bool is_recent =
        f->last_now_ms - f->clock_steps_ms - created_ms < FSM_IDEMPOTENCY_KEEP_MS;
    uint8_t key[RECORD_JOB_KEY_BYTES];
    struct record_job parent;
    int r;

    if (seqmap_get(&f->jobs, family->parent))
        return family->is_returned || (family->key.len > 0 && is_recent) ? 0 : STORE_NOT_FOUND;
    if (!family->is_returned)
        return STORE_NOT_FOUND;
    r = store_read_flat(f, record_job_key(family->parent, key), &record_shape_job, &parent);
    if (r != 0)
        return r;
    return fsm_job_can_resume(&parent) && !fsm_family_of(&parent).is_returned ? 0 : STORE_NOT_FOUND;
}

int children_drop(struct fsm *f, uint64_t seq, const struct record_job *rec) {
    const struct record_family family = fsm_family_of(rec);
    struct record_child known;
    uint8_t key[KEY_BYTES];
    struct overlay_entry *e;
    int r;

    if (family.key.len != HASH_BYTES)
        return 0;
    r = store_open_flat(f, child_key(&family, key), &record_shape_child, &known, &e);
    if (r == 0 && known.job_seq == seq)
        store_delete(f, e);
    return r;
}
