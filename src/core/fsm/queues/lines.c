/* The lines in which ready jobs stand. See queues.h.
 *
 * Invariants: a lane is open, in its queue's tree, when it has a ready job and may have another one
 * running; a queue is open when it has an open lane and nothing closes it. Both stand where their
 * next job, or in a fair queue their turn, puts them. Thread: the loop. */
#include "core/fsm/fsm_internal.h"

#define JOB_OF(n) CONTAINER_OF(n, struct fsm_job, line)
#define LANE_OF(n) CONTAINER_OF(n, struct fsm_lane, node)
#define QUEUE_OF(n) CONTAINER_OF(n, struct fsm_queue, node)

static bool lane_may(const struct fsm_lane *l) {
    uint32_t most = l->key ? l->queue->limits.max_running_per_key : 0;

    return l->ready.first && (most == 0 || l->running + l->proposed < most);
}

static bool queue_may(const struct fsm_queue *q) {
    const struct fsm_queue_limits *l = &q->limits;

    return q->lanes.first && q->closed_until_ms == 0 && !(l->paused && l->paused_until_ms == 0) &&
           (l->max_running == 0 || q->running + q->proposed < l->max_running);
}

/* Put @n where @at and @tie say, or out of @t. */
static void place(struct order_tree *t, struct order_node *n, bool *open, bool may, int64_t at,
                  uint64_t tie) {
    if (*open && may && n->at == at && n->tie == tie)
        return;
    if (*open)
        order_remove(t, n);
    *open = may;
    if (!may)
        return;
    n->at = at;
    n->tie = tie;
    order_insert(t, n);
}

static void queue_refresh(struct fsm *f, struct fsm_queue *q) {
    const struct order_node *next = q->lanes.first ? LANE_OF(q->lanes.first)->ready.first : NULL;

    place(&f->queues_open, &q->node, &q->open, queue_may(q), next ? next->at : 0,
          next ? next->tie : 0);
}

static void lane_refresh(struct fsm *f, struct fsm_lane *l) {
    const struct order_node *next = l->ready.first;
    bool may = lane_may(l);

    if (l->queue->limits.fair)
        place(&l->queue->lanes, &l->node, &l->open, may, (int64_t) l->running + l->proposed,
              l->turn);
    else
        place(&l->queue->lanes, &l->node, &l->open, may, next ? next->at : 0, next ? next->tie : 0);
    queue_refresh(f, l->queue);
}

void lines_refresh_queue(struct fsm *f, struct fsm_queue *q) {
    struct bytesmap_slot *x;
    size_t pos = 0;

    while (q->lanes.first) { /* what they are sorted by may be another thing now */
        LANE_OF(q->lanes.first)->open = false;
        order_remove(&q->lanes, q->lanes.first);
    }
    q->closed_until_ms = 0;
    lane_refresh(f, &q->plain);
    while ((x = bytesmap_next(&q->keys, &pos)))
        lane_refresh(f, x->value);
}

void lines_add(struct fsm *f, struct fsm_job *j) {
    ASSERT(j->state == S_PENDING);
    ASSERT(j->place == FSM_PLACE_NONE);
    j->place = FSM_PLACE_LINE;
    order_insert(&j->lane->ready, &j->line);
    if (j->lane->ready.first == &j->line) /* else nothing changes at the front */
        lane_refresh(f, j->lane);
}

static void count_proposed(struct fsm_lane *l, int by) {
    l->proposed = (uint32_t) ((int64_t) l->proposed + by);
    l->queue->proposed = (uint32_t) ((int64_t) l->queue->proposed + by);
}

void lines_remove(struct fsm *f, struct fsm_job *j) {
    enum fsm_place from = (enum fsm_place) j->place;

    j->place = FSM_PLACE_NONE;
    switch (from) {
    case FSM_PLACE_NONE:
        return;
    case FSM_PLACE_LINE:
        order_remove(&j->lane->ready, &j->line);
        break;
    case FSM_PLACE_PROPOSED:
        count_proposed(j->lane, -1);
        break;
    case FSM_PLACE_ASIDE:
        order_remove(&f->aside, &j->line);
        return;
    case FSM_PLACE_EARLIER:
        order_remove(&f->earlier_jobs, &j->line);
        return;
    }
    lane_refresh(f, j->lane);
}

void lines_running(struct fsm *f, struct fsm_job *j, int by) {
    struct fsm_lane *l = j->lane;

    ASSERT(by == 1 || (by == -1 && l->running > 0 && l->queue->running > 0));
    l->running = (uint32_t) ((int64_t) l->running + by);
    l->queue->running = (uint32_t) ((int64_t) l->queue->running + by);
    if (by > 0)
        l->turn = ++f->turns;
    lane_refresh(f, l);
}

/* ---- the planner ----------------------------------------------------------------------------- */

void fsm_lines_begin(struct fsm *f, int64_t now_ms) {
    for (struct fsm_queue *q = f->queues_kept; q; q = q->next) {
        if (q->closed_until_ms == 0 || q->closed_until_ms > now_ms)
            continue;
        q->closed_until_ms = 0;
        queue_refresh(f, q);
    }
}

int64_t fsm_lines_wake_ms(const struct fsm *f) {
    int64_t at_ms = INT64_MAX;

    for (const struct fsm_queue *q = f->queues_kept; q; q = q->next)
        if (q->closed_until_ms != 0)
            at_ms = MIN(at_ms, q->closed_until_ms);
    return at_ms;
}

struct fsm_job *fsm_lines_next(struct fsm *f, int64_t now_ms) {
    while (f->queues_open.first) {
        struct fsm_queue *q = QUEUE_OF(f->queues_open.first);

        if (queues_open_at(f, q, now_ms, q->proposed, &q->closed_until_ms) == FSM_QUEUE_OPEN)
            return JOB_OF(LANE_OF(q->lanes.first)->ready.first);
        ASSERT(q->closed_until_ms > 0);
        queue_refresh(f, q);
        ASSERT(!q->open);
    }
    return NULL;
}

void fsm_lines_take(struct fsm *f, struct fsm_job *j, enum fsm_place to) {
    ASSERT(j->place == FSM_PLACE_LINE);
    ASSERT(to > FSM_PLACE_LINE);
    order_remove(&j->lane->ready, &j->line);
    j->place = (uint8_t) to;
    if (to == FSM_PLACE_PROPOSED)
        count_proposed(j->lane, 1);
    else
        order_insert(to == FSM_PLACE_ASIDE ? &f->aside : &f->earlier_jobs, &j->line);
    lane_refresh(f, j->lane);
}

void fsm_lines_give_back(struct fsm *f, uint64_t seq) {
    struct fsm_job *j = seqmap_get(&f->jobs, seq);

    if (!j || j->place != FSM_PLACE_PROPOSED)
        return;
    lines_remove(f, j);
    lines_add(f, j);
}

bool fsm_lines_return(struct fsm *f, enum fsm_place from, size_t most) {
    struct order_tree *t = from == FSM_PLACE_ASIDE ? &f->aside : &f->earlier_jobs;

    ASSERT(from == FSM_PLACE_ASIDE || from == FSM_PLACE_EARLIER);
    for (; t->first && most > 0; most--) {
        struct fsm_job *j = JOB_OF(t->first);

        lines_remove(f, j);
        lines_add(f, j);
    }
    return !t->first;
}

/* ---- looking in ------------------------------------------------------------------------------ */

uint64_t fsm_ready_count(const struct fsm *f) {
    return f->counts[S_PENDING] - f->held;
}

const struct fsm_job *fsm_ready_first(const struct fsm *f) {
    struct order_node *q = f->queues_open.first;

    return q ? JOB_OF(LANE_OF(QUEUE_OF(q)->lanes.first)->ready.first) : NULL;
}

const struct fsm_job *fsm_ready_after(const struct fsm_job *j) {
    struct order_node *next = order_next(&j->line);

    ASSERT(j->place == FSM_PLACE_LINE);
    return next ? JOB_OF(next) : NULL;
}

const struct fsm_job *fsm_aside_behind(const struct fsm *f, const struct fsm_line_place *before) {
    struct order_node *n = order_behind(&f->aside, before->at, before->seq);

    return n ? JOB_OF(n) : NULL;
}

static size_t before_in(const struct fsm_lane *l, const struct fsm_job *j, size_t max) {
    size_t n = 0;

    for (const struct order_node *x = l->ready.first; x && n < max && order_before(x, &j->line);
         x = order_next(x))
        n++;
    return n;
}

static size_t before_in_queue(const struct fsm_queue *q, const struct fsm_job *j, size_t max) {
    size_t n = before_in(&q->plain, j, max), pos = 0;
    struct bytesmap_slot *x;

    while (n < max && (x = bytesmap_next(&q->keys, &pos)))
        n += before_in(x->value, j, max - n);
    return n;
}

size_t fsm_lines_before(const struct fsm *f, const struct fsm_job *j, size_t max) {
    const struct fsm_queue *own = j->lane->queue;
    struct bytesmap_slot *x;
    size_t pos = 0, n;

    /* In a fair queue the other keys have their turns beside it. */
    n = own->limits.fair ? before_in(j->lane, j, max) : before_in_queue(own, j, max);
    while (n < max && (x = bytesmap_next(&f->queues, &pos))) {
        const struct fsm_queue *q = x->value;

        if (q != own && q->open)
            n += before_in_queue(q, j, max - n);
    }
    return n;
}
