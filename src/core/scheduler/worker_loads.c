/* See worker_loads_internal.h. Thread: the loop. */
#include "core/scheduler/worker_loads_internal.h"

#include "base/array.h"
#include "base/heap.h"
#include "base/rand.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

/* After every RECENT_WINDOW assignments, all counts of recent assignments are halved. */
#define RECENT_WINDOW 1024
#define LOADS_SLACK 16  /* entries of departed workers that are tolerated before a sweep */
#define POOLS_SLACK 256 /* likewise, for pools that no unfinished job needs */

/* A member of a pool, with its sort key as of its last examination. */
struct candidate {
    struct worker_load *entry;
    uint64_t recent;
    uint32_t load, slots, position;
    uint32_t handlers; /* the slots that are not for prefetching */
    bool preferred;
};

struct pool {
    struct slice key;    /* is stored after `members` */
    uint64_t hash;       /* of the members */
    uint64_t round;      /* in which the heap was built */
    uint64_t urgent_seq; /* see rival_of() in sched.c */
    bool http;           /* it is for HTTP jobs, and a member has separate slots for them */
    /* The first `heap_count` members are a heap. The others cannot take a job in this round. */
    size_t heap_count, count;
    struct candidate members[];
};

/* ---- entries --------------------------------------------------------------------------------- */

static void drop_pools(struct worker_loads *s) {
    struct bytesmap_slot *x;
    size_t pos = 0;

    while ((x = bytesmap_next(&s->pools, &pos)))
        free(x->value);
    bytesmap_done(&s->pools);
    u64map_done(&s->shared);
    memset(s->waitlists, 0, sizeof(s->waitlists));
}

static void entry_free(struct worker_load *t) {
    free(t->id);
    free(t);
}

void worker_loads_clear(struct worker_loads *s) {
    while (s->first) {
        struct worker_load *t = s->first;

        s->first = t->next;
        entry_free(t);
    }
    drop_pools(s);
    bytesmap_done(&s->by_id);
    free(s->connected);
    *s = (struct worker_loads){0};
}

struct worker_load *worker_loads_of(struct worker_loads *s, const char *id) {
    struct worker_load *t = bytesmap_get(&s->by_id, slice_of_text(id));

    if (t)
        return t;
    t = calloc(1, sizeof(*t));
    if (!t)
        return NULL;
    t->id = strdup(id);
    if (!t->id || bytesmap_put(&s->by_id, slice_of_text(t->id), t) < 0) {
        entry_free(t);
        return NULL;
    }
    t->away = true;
    t->next = s->first;
    s->first = t;
    return t;
}

/* Frees the entries of workers that the state machine has forgotten, so that they do not pile up.
 */
static void sweep(struct worker_loads *s, size_t workers) {
    struct worker_load **at = &s->first;

    if (s->by_id.count <= 2 * workers + LOADS_SLACK)
        return;
    while (*at) {
        struct worker_load *t = *at;

        if (t->in_flight > 0 || t->finishing > 0 || fsm_worker_find(s->fsm, t->id)) {
            at = &t->next;
            continue;
        }
        *at = t->next;
        (void) bytesmap_del(&s->by_id, slice_of_text(t->id));
        entry_free(t);
    }
}

static uint64_t recent_of(const struct worker_loads *s, const struct worker_load *t) {
    uint64_t age = s->assigned / RECENT_WINDOW - t->recent_at;

    ASSERT(t->recent_at <= s->assigned / RECENT_WINDOW);
    return age < 64 ? t->recent >> age : 0;
}

static void set_recent(const struct worker_loads *s, struct worker_load *t, uint64_t recent) {
    t->recent = recent;
    t->recent_at = s->assigned / RECENT_WINDOW;
}

void worker_loads_count(struct worker_loads *s, struct worker_load *t) {
    s->assigned++;
    set_recent(s, t, recent_of(s, t) + 1);
}

/* Returns the smallest count of recent assignments among the workers that are not away. A worker
 * that arrives starts with it. With a count of 0, it would get every job of an idle cluster until
 * it had caught up. */
static uint64_t least_recent(const struct worker_loads *s) {
    uint64_t least = UINT64_MAX;

    for (size_t i = 0; i < s->connected_count; i++)
        if (!s->connected[i]->away)
            least = MIN(least, recent_of(s, s->connected[i]));
    return least == UINT64_MAX ? 0 : least;
}

/* Returns the number of slots that will be occupied when the whole log is applied. A repeated
 * report makes the result too low; the state machine then rejects the excess assignments. */
static uint32_t load_of(const struct worker_load *t, bool http) {
    const uint32_t used = fsm_worker_slots_used(t->worker, http);
    const uint32_t finishing = http ? t->http_finishing : t->finishing - t->http_finishing;

    return used - MIN(finishing, used) +
           (http ? t->http_in_flight : t->in_flight - t->http_in_flight);
}

static bool takes_work(const struct worker_loads *s, const struct fsm_worker *w) {
    return !w->draining && (!s->live->alive || s->live->alive(s->live->ctx, w));
}

static bool has_slot(struct worker_loads *s, struct worker_load *t, bool http) {
    if (load_of(t, http) >= fsm_worker_slots(t->worker, http) ||
        fsm_worker_is_spent(t->worker, t->in_flight))
        return false;
    if (t->asked_in != s->round) {
        bool away = !takes_work(s, t->worker);

        if (t->away && !away)
            set_recent(s, t, MAX(recent_of(s, t), least_recent(s)));
        t->away = away;
        t->asked_in = s->round;
    }
    return !t->away;
}

static bool is_free(struct worker_loads *s, struct worker_load *t, bool http) {
    return has_slot(s, t, http) && (t->closed_until_ms == 0 || !separation_close(s, t));
}

static bool is_blocked(const struct worker_load *t) {
    return t->blocked[false] || t->blocked[true];
}

static void block(struct worker_loads *s, struct worker_load *t, bool http) {
    if (!is_blocked(t)) {
        t->next_blocked = s->blocked;
        s->blocked = t;
    }
    t->blocked[http] = true;
}

static void unblock_if_free(struct worker_loads *s, struct worker_load *t, bool http) {
    if (!t->blocked[http] || !is_free(s, t, http))
        return;
    t->blocked[http] = false;
    fsm_requirements_slot_freed(s->fsm);
}

/* Lists the connected workers again after they have changed. Returns 0 or -ENOMEM. */
static int connect_all(struct worker_loads *s) {
    size_t workers = 0;
    uint64_t least;

    drop_pools(s);
    s->generation = s->connected_count = s->free_at = 0;
    s->blocked = NULL;
    s->queues_matter = false;
    for (struct worker_load *t = s->first; t; t = t->next) {
        t->worker = NULL;
        t->blocked[false] = t->blocked[true] = false;
    }
    for (const struct fsm_worker *w = fsm_worker_first(s->fsm); w; w = w->next, workers++) {
        struct worker_load *t = worker_loads_of(s, w->id);

        if (!t || ARRAY_RESERVE(s->connected, s->connected_cap, s->connected_count + 1) < 0)
            return -ENOMEM;
        if (!fsm_worker_is_connected(s->fsm, w)) {
            t->away = true;
            continue;
        }
        t->worker = w;
        if (!t->adopted)
            separation_adopt(s, t);
        t->adopted = true;
        s->queues_matter = s->queues_matter || w->queues;
        t->position = (uint32_t) s->connected_count;
        s->connected[s->connected_count++] = t;
    }
    least = least_recent(s);
    for (size_t i = 0; i < s->connected_count; i++) {
        struct worker_load *t = s->connected[i];
        bool away = !takes_work(s, t->worker);

        if (t->away && !away)
            set_recent(s, t, MAX(recent_of(s, t), least));
        t->away = away;
        t->asked_in = s->round;
    }
    sweep(s, workers);
    s->generation = fsm_workers_generation(s->fsm);
    fsm_requirements_slot_freed(s->fsm); /* no entry is blocked any more */
    return 0;
}

int worker_loads_begin(struct worker_loads *s, struct fsm *f, const struct sched_liveness *live) {
    s->fsm = f;
    s->live = live;
    s->work = 0;
    s->round++;
    s->now_ms = live->now_ms - fsm_clock_steps_ms(f);
    if (s->wake_ms != 0 && s->now_ms >= s->wake_ms) {
        s->wake_ms = 0; /* the waits that remain set it again when they are examined */
        fsm_requirements_slot_freed(f);
    }
    if (s->generation != fsm_workers_generation(f))
        return connect_all(s);
    if (s->pools.count > 2 * fsm_requirements_count(f) + POOLS_SLACK)
        drop_pools(s);
    for (struct worker_load **at = &s->blocked; *at;) {
        struct worker_load *t = *at;

        unblock_if_free(s, t, /* http= */ false);
        unblock_if_free(s, t, /* http= */ true);
        if (is_blocked(t))
            at = &t->next_blocked;
        else
            *at = t->next_blocked;
    }
    return 0;
}

bool worker_loads_any_free(struct worker_loads *s, bool with_http) {
    for (size_t i = 0; i < s->connected_count; i++) {
        struct worker_load *t = s->connected[s->free_at];

        if (has_slot(s, t, /* http= */ false) || (with_http && has_slot(s, t, /* http= */ true)))
            return true;
        s->free_at = s->free_at + 1 < s->connected_count ? s->free_at + 1 : 0;
    }
    return false;
}

/* ---- pools ----------------------------------------------------------------------------------- */

/* Preferred first, then fewest running per handler, then fewest running, then fewest recent, then
 * id.
 */
static inline bool before(struct candidate a, struct candidate b) {
    uint64_t x = (uint64_t) a.load * b.handlers, y = (uint64_t) b.load * a.handlers;

    if (a.preferred != b.preferred)
        return a.preferred;
    if (x != y)
        return x < y;
    if (a.load != b.load)
        return a.load < b.load;
    return a.recent != b.recent ? a.recent < b.recent : a.position < b.position;
}

static void heap_put(struct pool *p, size_t i, struct candidate c) {
    p->members[i] = c;
}

DEFINE_HEAP(heap, struct candidate, before, heap_put);

/* The workers that a pool is for: those that suit the job, or else those that admit the spec. */
struct wanted {
    struct slice key;
    const struct fsm_job *job;
    struct slice spec;
};

/* Returns true if the jobs of @p use the HTTP slots of its member @t. */
static bool uses_http(const struct pool *p, const struct worker_load *t) {
    return p->http && t->worker->http_slots > 0;
}

/* Returns a new pool, or NULL if out of memory. */
static struct pool *pool_new(struct worker_loads *s, const struct wanted *x) {
    struct slice host = x->job ? fsm_job_host(x->job) : (struct slice){0};
    struct worker_load *only = host.len > 0 ? bytesmap_get(&s->by_id, host) : NULL;
    struct worker_load *const *entries = host.len > 0 ? &only : s->connected;
    size_t n = host.len > 0 ? only && only->worker : s->connected_count;
    struct pool *p = malloc(sizeof(*p) + n * sizeof(p->members[0]) + x->key.len), *smaller;
    enum fsm_suitability rule = x->job ? fsm_suitability_of(s->fsm, x->job) : FSM_SUITS_ANY;
    const bool is_http = x->job ? fsm_job_is_http(x->job) : fsm_admission_is_http(x->key);

    if (!p)
        return NULL;
    *p = (struct pool){0};
    for (size_t i = 0; i < n; i++) {
        const struct fsm_worker *w = entries[i]->worker;

        if (x->job ? !fsm_is_suitable(rule, w, x->job) : !fsm_admits_spec(w, x->spec))
            continue;
        p->members[p->count] =
            (struct candidate){.entry = entries[i],
                               .position = entries[i]->position,
                               .preferred = x->job && fsm_is_preferred(w, x->job)};
        p->hash =
            rng_mix(p->hash + 2 * (entries[i]->position + 1UL) + p->members[p->count++].preferred);
        p->http = p->http || (is_http && w->http_slots > 0);
    }
    if (p->http)
        p->hash = rng_mix(p->hash + 1); /* a member adds at least 2 */
    s->work += n;
    if (u64map_get(&s->shared, p->hash))
        p->count = 0; /* a duplicate only refers to the shared pool */
    smaller = realloc(p, sizeof(*p) + p->count * sizeof(p->members[0]) + x->key.len);
    if (!smaller) {
        free(p);
        return NULL;
    }
    p = smaller;
    p->key = slice_of(memcpy(p->members + p->count, x->key.data, x->key.len), x->key.len);
    return p;
}

static struct candidate examined(const struct worker_loads *s, const struct pool *p,
                                 struct candidate c) {
    const bool http = uses_http(p, c.entry);

    c.load = load_of(c.entry, http);
    c.slots = fsm_worker_slots(c.entry->worker, http);
    c.handlers =
        c.entry->worker->concurrency > 0 ? MIN(c.entry->worker->concurrency, c.slots) : c.slots;
    c.recent = recent_of(s, c.entry);
    return c;
}

/* Moves the member at @i out of the heap. The heap's last member takes its place. */
static void pass_over(struct worker_loads *s, struct pool *p, size_t i) {
    struct candidate c = p->members[i];

    block(s, c.entry, uses_http(p, c.entry));
    p->members[i] = p->members[--p->heap_count];
    p->members[p->heap_count] = c;
}

static void build_heap(struct worker_loads *s, struct pool *p) {
    p->round = s->round;
    p->heap_count = p->count;
    for (size_t i = p->count; i-- > 0;) {
        p->members[i] = examined(s, p, p->members[i]);
        if (p->members[i].load >= p->members[i].slots)
            pass_over(s, p, i);
    }
    for (size_t i = p->heap_count / 2; i > 0; i--)
        heap_down(p, p->members, p->heap_count, i - 1, p->members[i - 1]);
    s->work += p->count / 16; /* a cached match is much cheaper than a new one */
}

/* Returns the best free member, or NULL. Other pools may have given jobs to its members, but that
 * only moves them down. It is therefore enough to examine the top of the heap. */
static struct worker_load *best_of(struct worker_loads *s, struct pool *p) {
    if (p->round != s->round)
        build_heap(s, p);
    while (p->heap_count > 0) {
        struct candidate top = p->members[0];
        const bool http = uses_http(p, top.entry);

        if (!is_free(s, top.entry, http))
            pass_over(s, p, 0);
        else if (load_of(top.entry, http) != top.load || recent_of(s, top.entry) > top.recent)
            p->members[0] = examined(s, p, top);
        else
            return top.entry;
        if (p->heap_count > 0)
            heap_down(p, p->members, p->heap_count, 0, p->members[0]);
    }
    return NULL;
}

static bool is_at_limit(const struct worker_loads *s, const struct pool *p,
                        const struct worker_load *t, uint64_t schedule_seq) {
    return schedule_seq > 0 &&
           fsm_slot_limit_reached(s->fsm, t->worker, schedule_seq, uses_http(p, t),
                                  fsm_slot_use_count(&t->scheduled, schedule_seq));
}

/* Returns the best free member that is below the slot limit of @schedule_seq, or NULL. */
static struct worker_load *best_below_limit(struct worker_loads *s, struct pool *p,
                                            uint64_t schedule_seq) {
    struct candidate best = {0};

    s->work += p->heap_count / 16;
    for (size_t i = 0; i < p->heap_count; i++) {
        struct candidate c = p->members[i];

        if (!is_free(s, c.entry, uses_http(p, c.entry))) {
            block(s, c.entry, uses_http(p, c.entry));
            continue;
        }
        c = examined(s, p, c);
        if ((!best.entry || before(c, best)) && !is_at_limit(s, p, c.entry, schedule_seq))
            best = c;
    }
    return best.entry;
}

/* Chooses among the members of @p for the lost task @j. */
static struct worker_loads_choice choose_for_lost_task(struct worker_loads *s, const struct pool *p,
                                                       const struct fsm_job *j) {
    enum separation_fit best_fit = SEPARATION_NO;
    struct candidate best = {0};

    s->work += p->count / 4;
    for (size_t i = 0; i < p->count; i++) {
        const struct candidate c = examined(s, p, p->members[i]);
        enum separation_fit fit = SEPARATION_NO;

        if (!has_slot(s, c.entry, /* http= */ false))
            block(s, c.entry, /* http= */ false);
        else if (!is_at_limit(s, p, c.entry, j->schedule_seq))
            fit = separation_fit(s, c.entry, c.load, j);
        if (fit > best_fit || (fit == best_fit && best.entry && before(c, best))) {
            best_fit = fit;
            best = c;
        }
    }
    return (struct worker_loads_choice){.entry = best_fit == SEPARATION_STARTS ? best.entry : NULL,
                                        .reserve =
                                            best_fit == SEPARATION_RESERVES ? best.entry : NULL,
                                        .has_workers = p->count > 0,
                                        .limited = true};
}

static int choose(struct worker_loads *s, const struct wanted *x, bool with_limits,
                  struct worker_loads_choice *ret) {
    const uint64_t schedule_seq = with_limits ? x->job->schedule_seq : 0;
    struct pool *p = bytesmap_get(&s->pools, x->key);

    if (!p) {
        p = pool_new(s, x);
        if (!p || bytesmap_put(&s->pools, p->key, p) < 0) {
            free(p);
            return -ENOMEM;
        }
    }
    if (!u64map_get(&s->shared, p->hash) && u64map_put(&s->shared, p->hash, p) < 0)
        return -ENOMEM;
    p = u64map_get(&s->shared, p->hash);
    s->work++;
    if (with_limits && x->job->losses > 0) {
        *ret = choose_for_lost_task(s, p, x->job);
        ret->pool = p;
        return 0;
    }
    *ret = (struct worker_loads_choice){
        .entry = best_of(s, p), .pool = p, .has_workers = p->count > 0};
    if (ret->entry && is_at_limit(s, p, ret->entry, schedule_seq)) {
        ret->limited = true;
        ret->entry = best_below_limit(s, p, schedule_seq);
    }
    ret->http = ret->entry && uses_http(p, ret->entry);
    return 0;
}

int worker_loads_choose(struct worker_loads *s, const struct fsm_job *j, bool with_limits,
                        struct worker_loads_choice *ret) {
    struct wanted x = {.key = fsm_requirement_key(j), .job = j};

    if (!s->queues_matter && !j->requirements && !j->refusals)
        x.key = slice_of("", 1); /* the plain commands of all queues share a pool */
    return choose(s, &x, with_limits, ret);
}

int worker_loads_choose_for_spec(struct worker_loads *s, struct slice spec,
                                 struct worker_loads_choice *ret) {
    char key[FSM_ADMISSION_KEY_BYTES_MAX];
    const struct wanted x = {.key = fsm_admission_key(spec, key), .spec = spec};

    return choose(s, &x, /* with_limits= */ false, ret);
}

bool worker_loads_is_member(struct worker_loads *s, const struct pool *p,
                            const struct worker_loads_choice *c) {
    s->work += p->count / 16;
    for (size_t i = 0; i < p->count; i++)
        if (p->members[i].entry == c->entry)
            return uses_http(p, c->entry) == c->http;
    return false;
}

uint64_t worker_loads_pool_hash(const struct pool *p) {
    return p->hash;
}

uint64_t *worker_loads_urgent_seq(struct pool *p) {
    return &p->urgent_seq;
}

size_t worker_loads_waitlist(struct worker_loads *s, struct pool *p) {
    size_t unused = FSM_WAITLISTS;

    for (size_t i = 0; i < FSM_WAITLISTS; i++) {
        if (s->waitlists[i] == p)
            return i;
        if (unused == FSM_WAITLISTS && !fsm_waitlist_first(s->fsm, i))
            unused = i;
    }
    if (unused < FSM_WAITLISTS)
        s->waitlists[unused] = p;
    return unused;
}

bool worker_loads_may_serve(struct worker_loads *s, size_t list) {
    return !s->waitlists[list] || best_of(s, s->waitlists[list]);
}
