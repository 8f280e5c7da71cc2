/* Requirements and their groups. See requirements.h. Thread: the loop. */
#include "core/fsm/queues/queues_internal.h"

#include <errno.h>
#include <stdlib.h>

#define REQUIREMENT_OF(n) CONTAINER_OF(n, struct fsm_requirement, node)
#define GROUP_OF(n) CONTAINER_OF(n, struct fsm_group, node)

/* ---- membership ------------------------------------------------------------------------------ */

/* Returns the requirement in @all that has @key, and adds it if necessary. Returns NULL if out of
 * memory. */
static struct fsm_requirement *intern(struct fsm *f, struct bytesmap *all, struct slice key) {
    struct fsm_requirement *q = bytesmap_get(all, key);

    if (q)
        return q;
    q = calloc(1, sizeof(*q) + key.len);
    if (!q || bytesmap_put(all, slice_of(memcpy(q->key, key.data, key.len), key.len), q) < 0) {
        free(q);
        return NULL;
    }
    q->key_bytes = key.len;
    q->node.tie = ++f->requirements.last_number;
    return q;
}

/* The key is the job's requirements, a NUL, its queue, a NUL, and the workers that could not start
 * it. */
static struct fsm_requirement *requirement_of(struct fsm *f, const struct fsm_job *j,
                                              const char *queue) {
    const char *requirements = j->requirements ? j->requirements : "";
    struct buf *key = &f->requirements.key;

    buf_clear(key);
    if (buf_append(key, requirements, strlen(requirements) + 1) < 0 ||
        buf_append(key, queue, strlen(queue) + 1) < 0 ||
        (j->refusals &&
         buf_append(key, j->refusals->who, j->refusals->count * sizeof(j->refusals->who[0])) < 0))
        return NULL;
    return intern(f, &f->requirements.by_key, slice_of(key->data, key->len));
}

/* The key is the address of the job's home group, its schedule and its losses. Jobs without a
 * requirement use the address of their queue, so that all its lanes share the requirement. */
static struct fsm_requirement *limited_requirement_of(struct fsm *f, const struct fsm_job *j) {
    const uint64_t key[] = {j->group->requirement ? (uintptr_t) j->group
                                                  : (uintptr_t) j->lane->queue,
                            j->schedule_seq, j->losses};

    return intern(f, &f->requirements.limited, slice_of(key, sizeof(key)));
}

static void requirement_free(struct fsm_requirement *q) {
    u64map_done(&q->groups);
    free(q);
}

static void drop_if_unused(struct fsm *f, struct fsm_requirement *q, bool limited) {
    if (q->groups.count > 0)
        return;
    ASSERT(!q->tree);
    (void) bytesmap_del(limited ? &f->requirements.limited : &f->requirements.by_key,
                        slice_of(q->key, q->key_bytes));
    f->requirements.http -= q->is_http;
    turns_unbind(f, q->share);
    requirement_free(q);
}

struct fsm_group *requirements_group(const struct fsm_requirement *q, const struct fsm_lane *l) {
    return u64map_get(&q->groups, (uintptr_t) l);
}

/* Adds @j to the group of @q in @l. @q is NULL if its allocation has failed. @home is NULL unless
 * the group is limited. Returns 0 or -ENOMEM. */
static int join(struct fsm *f, struct fsm_job *j, struct fsm_requirement *q, struct fsm_lane *l,
                struct fsm_group *home) {
    struct fsm_group *g;

    if (!q)
        return -ENOMEM;
    g = requirements_group(q, l);
    if (!g) {
        g = calloc(1, sizeof(*g));
        if (!g || u64map_put(&q->groups, (uintptr_t) l, g) < 0) {
            free(g);
            drop_if_unused(f, q, home != NULL);
            return -ENOMEM;
        }
        *g = (struct fsm_group){.lane = l, .requirement = q, .home = home};
        if (!home && q->groups.count == 1) {
            l->queue->turns.requirements++;
            q->is_http = fsm_job_is_http(j);
            f->requirements.http += q->is_http;
        }
    }
    g->jobs++;
    j->group = g;
    if (j->requirements && !home) /* all jobs of the requirement share its copy */
        j->requirements = (const char *) q->key;
    return 0;
}

int requirements_enter(struct fsm *f, struct fsm_job *j, struct fsm_lane *l) {
    struct fsm_requirement *q;

    ASSERT(j->place == FSM_PLACE_NONE);
    if (!j->requirements && !j->refusals) {
        j->group = &l->any;
        return 0;
    }
    q = requirement_of(f, j, l->queue->name);
    if (q && !q->backlog)
        q->backlog = backlogs_open(l->queue, fsm_job_task(j));
    return join(f, j, q && q->backlog ? q : NULL, l, NULL);
}

int fsm_requirement_limit(struct fsm *f, struct fsm_job *j) {
    int r;

    ASSERT(j->place == FSM_PLACE_LINE && !j->group->home);
    ready_queues_remove(f, j);
    r = join(f, j, limited_requirement_of(f, j), j->lane, j->group);
    ready_queues_add(f, j);
    return r;
}

void requirements_return_home(struct fsm *f, struct fsm_job *j) {
    struct fsm_group *g = j->group;

    if (!g->home)
        return;
    j->group = g->home;
    requirements_leave(f, g);
}

void requirements_leave(struct fsm *f, struct fsm_group *g) {
    struct fsm_requirement *q = g->requirement;

    if (!q || --g->jobs > 0)
        return;
    ASSERT(!g->tree);
    (void) u64map_del(&q->groups, (uintptr_t) g->lane);
    g->lane->queue->turns.requirements -= !g->home && q->groups.count == 0;
    drop_if_unused(f, q, g->home != NULL);
    free(g);
}

int requirements_change(struct fsm *f, struct fsm_job *j) {
    struct fsm_group *old = j->group;
    int r = requirements_enter(f, j, old->lane);

    if (r == 0)
        requirements_leave(f, old);
    return r;
}

static void free_all(struct bytesmap *all) {
    struct bytesmap_slot *x;
    struct u64map_slot *g;
    size_t pos = 0;

    while ((x = bytesmap_next(all, &pos))) {
        struct fsm_requirement *q = x->value;

        for (size_t i = 0; (g = u64map_next(&q->groups, &i));)
            free(g->value);
        requirement_free(q);
    }
    bytesmap_done(all);
}

void requirements_free_all(struct fsm *f) {
    free_all(&f->requirements.by_key);
    free_all(&f->requirements.limited);
    f->requirements.http = 0;
    buf_done(&f->requirements.key);
}

/* ---- matching -------------------------------------------------------------------------------- */

struct slice fsm_requirement_key(const struct fsm_job *j) {
    const struct fsm_requirement *q = (j->group->home ? j->group->home : j->group)->requirement;

    /* Unlike the key of a requirement, the name of a queue contains no NUL. */
    return q ? slice_of(q->key, q->key_bytes) : slice_of_text(j->lane->queue->name);
}

size_t fsm_requirements_count(const struct fsm *f) {
    return f->requirements.by_key.count + f->queues.count;
}

bool fsm_requirements_have_http(const struct fsm *f) {
    return f->requirements.http > 0;
}

uint64_t fsm_workers_generation(const struct fsm *f) {
    return f->requirements.generation;
}

void requirements_workers_changed(struct fsm *f) {
    f->requirements.generation++;
    fsm_requirements_slot_freed(f);
}

/* ---- parking --------------------------------------------------------------------------------- */

static void move(struct fsm_requirement *q, struct order_tree *to, int64_t at) {
    if (q->tree)
        order_remove(q->tree, &q->node);
    q->tree = to;
    q->node.at = at;
    if (to)
        order_insert(to, &q->node);
}

void requirements_group_unparked(struct fsm_requirement *q) {
    if (!q->parked.first && !q->parked_fair.first)
        move(q, NULL, 0);
}

void fsm_requirement_examined(struct fsm *f, struct fsm_requirement *q, bool has_workers) {
    struct requirements *all = &f->requirements;

    if (has_workers)
        move(q, &all->busy, all->sweep);
    else
        move(q, &all->unmatched, (int64_t) all->generation);
}

void fsm_requirement_park(struct fsm *f, const struct fsm_job *j, bool has_workers) {
    struct fsm_group *g = j->group;
    struct fsm_requirement *q = g->requirement;

    ASSERT(j->place == FSM_PLACE_LINE);
    ready_queues_move_group(f, g, g->lane->queue->limits.fair ? &q->parked_fair : &q->parked);
    fsm_requirement_examined(f, q, has_workers);
}

void fsm_requirement_unpark(struct fsm *f, struct fsm_requirement *q, size_t most) {
    struct order_tree *trees[] = {&q->parked, &q->parked_fair};

    for (size_t i = 0; i < ARRAY_LEN(trees); i++) {
        for (size_t n = 0; n < most && trees[i]->first; n++) {
            struct fsm_group *g = GROUP_OF(trees[i]->first);

            ready_queues_move_group(f, g, &g->lane->groups);
        }
    }
}

int fsm_waitlist_park(struct fsm *f, size_t list, const struct fsm_job *j) {
    struct fsm_waiting **at = &j->lane->queue->turns.waiting;

    while (*at && (*at)->list != list)
        at = &(*at)->next;
    if (!*at) {
        *at = calloc(1, sizeof(**at));
        if (!*at)
            return -ENOMEM;
        (*at)->list = (uint8_t) list;
    }
    ready_queues_enlist_group(f, j->group, *at);
    return 0;
}

size_t fsm_waitlist_next(const struct fsm *f, size_t list) {
#pragma GCC unroll 8 /* it runs for each assignment, and usually all lists are empty */
    while (list < FSM_WAITLISTS && !f->requirements.waitlists[list].first)
        list++;
    return list;
}

const struct fsm_waiting *fsm_waitlist_first(const struct fsm *f, size_t list) {
    const struct order_node *n = f->requirements.waitlists[list].first;

    return n ? CONTAINER_OF(n, struct fsm_waiting, node) : NULL;
}

struct fsm_job *fsm_waiting_job(const struct fsm_waiting *w) {
    const struct order_node *n = w->groups.first;

    return n ? CONTAINER_OF(GROUP_OF(n)->ready.first, struct fsm_job, line) : NULL;
}

void fsm_waitlist_unpark(struct fsm *f, const struct fsm_job *j) {
    ready_queues_move_group(f, j->group, &j->lane->groups);
}

void fsm_requirements_slot_freed(struct fsm *f) {
    f->requirements.sweep++;
}

void fsm_requirements_limit_eased(struct fsm *f) {
    if (f->requirements.limited.count > 0)
        fsm_requirements_slot_freed(f);
}

static const struct fsm_job *first_parked(const struct order_node *n) {
    const struct fsm_requirement *q = REQUIREMENT_OF(n);
    const struct fsm_group *g = GROUP_OF(q->parked.first ? q->parked.first : q->parked_fair.first);

    return CONTAINER_OF(g->ready.first, struct fsm_job, line);
}

const struct fsm_job *fsm_requirements_next_to_examine(const struct fsm *f) {
    const struct requirements *all = &f->requirements;

    if (all->busy.first && all->busy.first->at < all->sweep)
        return first_parked(all->busy.first);
    if (all->unmatched.first && all->unmatched.first->at < (int64_t) all->generation)
        return first_parked(all->unmatched.first);
    return NULL;
}

const struct fsm_job *fsm_unmatched_next(const struct fsm *f,
                                         struct fsm_requirement_cursor *cursor) {
    const struct order_node *n = order_behind(&f->requirements.unmatched, cursor->at, cursor->tie);

    if (!n)
        return NULL;
    *cursor = (struct fsm_requirement_cursor){.at = n->at, .tie = n->tie};
    return first_parked(n);
}
