/* Schedules in memory: one small struct each, found by number; names are found through the store.
 *
 * A million idle schedules must fit beside everything else, so neither name nor definition is kept
 * here. Thread: the loop. */
#include "core/fsm/schedules/schedule_internal.h"
#include "core/fsm/schedules/schedule_names.h"
#include "core/fsm/workflows/workflows_shared.h"

#include "core/fsm/secrets/secrets_shared.h"
#include "core/fsm/store.h"
#include "base/array.h"

#include "base/chain.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#define SLAB_SCHEDULES 256

struct schedule_slab {
    struct schedule_slab *next;
    struct fsm_schedule schedules[SLAB_SCHEDULES];
};

static int slab_add(struct fsm *f) {
    struct schedule_slab *s = calloc(1, sizeof(*s));

    if (!s)
        return -ENOMEM;
    s->next = f->schedule_set->slabs;
    f->schedule_set->slabs = s;
    for (size_t i = SLAB_SCHEDULES; i > 0; i--) {
        s->schedules[i - 1].next = f->schedule_set->unused;
        f->schedule_set->unused = &s->schedules[i - 1];
    }
    return 0;
}

/* Returns the first schedule after the unused number @seq, or NULL. A search from the end of the
 * list alternates with one among the neighboring numbers, so that restoring many schedules in any
 * order does not take quadratic time. */
static struct fsm_schedule *successor(const struct fsm *f, uint64_t seq) {
    struct fsm_schedule *next = NULL, *s = f->schedule_set->last, *near;

    for (uint64_t distance = 1; s && s->seq > seq; next = s, s = s->prev, distance++) {
        if ((near = u64map_get(&f->schedules, seq + distance)))
            return near;
        if (distance < seq && (near = u64map_get(&f->schedules, seq - distance)))
            return near->next;
    }
    return next;
}

struct fsm_schedule *schedules_new(struct fsm *f, uint64_t seq) {
    struct fsm_schedule *s, *next = successor(f, seq);

    ASSERT(seq > 0);
    ASSERT(!u64map_get(&f->schedules, seq));
    if (!f->schedule_set->unused && slab_add(f) < 0)
        return NULL;
    s = f->schedule_set->unused;
    if (u64map_put(&f->schedules, seq, s) < 0)
        return NULL;
    f->schedule_set->unused = s->next;
    *s = (struct fsm_schedule){.seq = seq};
    f->schedule_set->health_counts[0]++;
    s->next = next;
    s->prev = next ? next->prev : f->schedule_set->last;
    *(s->prev ? &s->prev->next : &f->schedule_set->first) = s;
    *(next ? &next->prev : &f->schedule_set->last) = s;
    return s;
}

void schedules_set_slot_limit(struct fsm *f, struct fsm_schedule *s,
                              const struct record_schedule *rec) {
    if (s->max_per_worker == rec->max_per_worker && s->workflow == rec->workflow)
        return;
    s->max_per_worker = rec->max_per_worker;
    s->workflow = rec->workflow;
    fsm_requirements_limit_eased(f);
    f->output.jobs_released = true;
}

void schedules_remove(struct fsm *f, struct fsm_schedule *s) {
    void *was = u64map_del(&f->schedules, s->seq);

    ASSERT(was == s);
    ASSERT(s->prev || f->schedule_set->first == s);
    CHAIN_REMOVE_OF(f->schedule_set->first, f->schedule_set->last, s);
    f->schedules_paused -= s->paused;
    f->schedule_set->health_counts[s->counted]--;
    (void) u64map_del(&f->schedule_set->unwell, s->seq);
    (void) u64map_del(&f->schedule_set->troubled, s->seq);
    (void) u64map_del(&f->schedule_set->at_boot, s->seq);
    (void) u64map_del(&f->schedule_set->by_host, s->seq);
    (void) u64map_del(&f->schedule_set->deferred, s->seq);
    (void) u64map_del(&f->schedule_set->mixed, s->seq);
    deadlines_forget(f, s->seq);
    schedules_set_slot_limit(f, s, &(struct record_schedule){0});
    *s = (struct fsm_schedule){.next = f->schedule_set->unused};
    f->schedule_set->unused = s;
}

int schedules_init(struct fsm *f) {
    f->schedule_set = calloc(1, sizeof(*f->schedule_set));
    f->work = calloc(1, sizeof(*f->work));
    return f->schedule_set && f->work ? 0 : -ENOMEM;
}

void schedules_free_all(struct fsm *f) {
    if (f->work)
        schedule_work_done(f->work);
    free(f->work);
    if (!f->schedule_set)
        return;
    links_free(f);
    while (f->schedule_set->slabs) {
        struct schedule_slab *s = f->schedule_set->slabs;

        f->schedule_set->slabs = s->next;
        free(s);
    }
    u64map_done(&f->schedules);
    u64map_done(&f->schedule_set->unwell);
    u64map_done(&f->schedule_set->troubled);
    u64map_done(&f->schedule_set->at_boot);
    u64map_done(&f->schedule_set->by_host);
    u64map_done(&f->schedule_set->deferred);
    u64map_done(&f->schedule_set->mixed);
    deadlines_free(f);
    deleted_free(f);
    free(f->schedule_set);
}

bool schedules_name_ok(struct slice name) {
    if (name.len == 0 || name.len > FSM_SCHEDULE_NAME_BYTES_MAX)
        return false;
    for (size_t i = 0; i < name.len; i++) {
        uint8_t c = name.data[i];

        if (!(c >= 'a' && c <= 'z') && !(c >= 'A' && c <= 'Z') && !(c >= '0' && c <= '9') &&
            c != '.' && c != '_' && c != '-')
            return false;
    }
    return true;
}

int schedules_find(struct fsm *f, struct slice name, struct fsm_schedule **ret,
                   struct errtext *err) {
    uint8_t key[RECORD_KEY_BYTES_MAX];
    struct record_name rec;
    struct slice value;
    size_t at = 0;
    int r;

    ASSERT(ret);
    if (!schedules_name_ok(name))
        return STORE_NOT_FOUND;
    r = store_read(f, record_name_key('i', name, key), &value);
    if (r != 0)
        return r;
    if (record_decode(&record_shape_name, value, &rec, &at) < 0) {
        errtext_set(err, "record of a schedule's name: malformed at byte %zu", at);
        return ERR_CORRUPT;
    }
    *ret = u64map_get(&f->schedules, rec.seq);
    if (!*ret) {
        errtext_set(err, "record of a schedule's name: there is no schedule %" PRIu64, rec.seq);
        return ERR_CORRUPT;
    }
    return 0;
}

bool schedules_by_hand(int32_t cause) {
    return cause == (int32_t) REASON(TRIGGER) || cause == (int32_t) REASON(BACKFILL) ||
           cause == (int32_t) REASON(RERUN);
}

/* Waiting ticks have their place under max_runs already. */
static uint64_t runs_left(const struct record_schedule *rec, const struct schedule_wait *waits,
                          size_t waits_count) {
    uint64_t used = rec->runs_counted;

    if (rec->max_runs == 0)
        return UINT64_MAX;
    for (size_t i = 0; i < waits_count; i++)
        used += !schedules_by_hand(waits[i].cause);
    return used < rec->max_runs ? rec->max_runs - used : 0;
}

static bool runs_at_boot(struct slice spec) {
    struct wire_reader fields = wire_reader_of(spec);
    struct slice cron;

    /* A host writes the times of such an entry in exactly this form. */
    return wire_next_bytes(&fields, FIELD_SCHEDULE_SPEC_CRON, &cron) == 0 &&
           slice_equal(cron, slice_of_text("@reboot"));
}

void schedules_view(struct fsm_schedule *s, const struct record_schedule *rec, size_t open_count,
                    const struct schedule_wait *waits, size_t waits_count) {
    ASSERT(s->seq == rec->seq);
    s->generation = rec->generation;
    s->watermark_s = rec->watermark_s;
    s->paused = rec->paused;
    s->paused_in_group = rec->paused && rec->paused_in_group && !rec->paused_by_failure;
    s->paused_until_ms = rec->paused_until_ms;
    s->runs_left = runs_left(rec, waits, waits_count);
    s->open_runs = (uint32_t) open_count;
    s->buffered = (uint32_t) waits_count;
    s->job_bytes = (uint32_t) workflow_run_bytes(rec);
    s->max_per_worker = rec->max_per_worker;
    s->workflow = rec->workflow;
    s->boot_worker = fsm_host_hash(rec->boot_worker);
    s->host = fsm_host_hash(rec->host);
    s->host_next_s = rec->host_next_s;
    s->secrets = secrets_filter_of(rec);
    s->skips_days = rec->skips_days;
    schedule_names_view(s, rec);
    s->mixed = workflow_has_mixed_step(rec);
    s->postponed = rec->postponed_s != 0;
    s->boot_deferred = rec->deferred_boot_s != 0;
    s->boot_retired = rec->retired && runs_at_boot(rec->spec);
    s->alarmed = rec->alarm.len > 0;
    s->promised = rec->promised.len > 0;
    health_view(s, rec);
}

/* Adds @s to @m if @is_in is true, and otherwise removes it. Returns 0 or -ENOMEM. */
static int keep_in(struct u64map *m, struct fsm_schedule *s, bool is_in) {
    if (is_in)
        return u64map_put(m, s->seq, s);
    if (m->count > 0)
        (void) u64map_del(m, s->seq);
    return 0;
}

int schedules_list(struct fsm *f, struct fsm_schedule *s) {
    int r = keep_in(&f->schedule_set->unwell, s, s->health != 0);

    f->schedule_set->health_counts[s->counted]--;
    f->schedule_set->health_counts[s->health]++;
    s->counted = s->health;
    if (r == 0)
        r = keep_in(&f->schedule_set->troubled, s, s->broken || s->late);
    if (r == 0)
        r = keep_in(&f->schedule_set->by_host, s, s->host != 0);
    if (r == 0)
        r = keep_in(&f->schedule_set->deferred, s,
                    s->boot_deferred || (s->buffered > 0 && s->open_runs == 0));
    if (r == 0)
        r = keep_in(&f->schedule_set->mixed, s, s->mixed);
    return r < 0 ? r : keep_in(&f->schedule_set->at_boot, s, s->boot_worker != 0);
}

const struct u64map *fsm_mixed_workflows(const struct fsm *f) {
    return &f->schedule_set->mixed;
}

int schedules_walk(struct fsm *f, struct apply *a, const struct u64map *set,
                   const struct schedules_walk *w) {
    _cleanup_(freep) uint64_t *seqs = NULL;
    const struct u64map_slot *slot;
    size_t count = 0, pos = 0;
    int r = 0;

    if (set->count == 0)
        return 0;
    seqs = calloc(set->count, sizeof(*seqs));
    if (!seqs)
        return -ENOMEM;
    while ((slot = u64map_next(set, &pos)))
        if (w->wanted(slot->value, w->arg))
            seqs[count++] = ((const struct fsm_schedule *) slot->value)->seq;
    /* The order of the map differs between nodes. */
    qsort(seqs, count, sizeof(*seqs), array_compare_u64);
    for (size_t i = 0; r == 0 && i < MIN(count, w->max); i++) {
        r = schedule_load(f, a, u64map_get(&f->schedules, seqs[i]));
        if (r == 0)
            r = w->each(f, a, w->arg);
        f->work->view = NULL;
    }
    return r;
}

int schedules_emit(struct fsm *f, struct fsm_schedule_event event) {
    ASSERT(event.seq > 0);
    if (ARRAY_RESERVE(f->schedule_events, f->schedule_events_cap, f->output.schedules_count + 1) <
        0)
        return -ENOMEM;
    f->schedule_events[f->output.schedules_count++] = event;
    return 0;
}
