#include "core/scheduler/sched.h"

#include "base/array.h"
#include "core/scheduler/worker_loads_internal.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

/* A plan stops after this much work (worker_loads.work), so that it never blocks the loop for long.
 * The next plan continues. */
#define WORK_MAX 20000
#define MOVE_WORK 10 /* units for parking or unparking one group, or for holding back one job */
/* The groups of a requirement that return to their lanes when a suitable slot becomes free. Lanes
 * are ordered exactly among these; beyond them, a fair queue falls back to round-robin. */
#define UNPARK_GROUPS 64

struct plan_item {
    uint64_t job_seq;      /* 0: an offer */
    uint64_t schedule_seq; /* 0 if the job has no schedule */
    struct worker_load *entry;
    bool is_trial;
    bool http; /* it takes an HTTP slot */
};

struct plan {
    uint64_t id;
    struct plan *next;
    size_t items_count;
    struct plan_item items[];
};

/* Consecutive reports of one worker in one log entry, for one kind of slot. */
struct finishing {
    uint64_t index;
    struct worker_load *entry;
    uint32_t count;
    bool http;
};

struct sched {
    struct worker_loads loads;
    struct plan *plans; /* owned, newest first */
    size_t plans_count;
    size_t in_flight;      /* jobs of the plans */
    struct plan *returned; /* owned: done, but their jobs may still be out of line */
    bool more;             /* the last plan did not look at all */
    int64_t wake_ms;       /* when a queue opens by time alone, as of the last plan */
    uint64_t last_plan;
    struct finishing *finishing; /* owned, in log order */
    size_t finishing_count, finishing_cap;
};

int sched_new(struct sched **ret) {
    struct sched *s = calloc(1, sizeof(*s));

    ASSERT(ret);
    if (!s)
        return -ENOMEM;
    s->wake_ms = INT64_MAX;
    *ret = s;
    return 0;
}

/* Its jobs go back into their lines when the next plan begins: until then nobody looks there. */
static void return_plan(struct sched *s, struct plan *p) {
    for (size_t i = 0; i < p->items_count; i++) {
        ASSERT(p->items[i].entry->in_flight > 0);
        p->items[i].entry->in_flight--;
        p->items[i].entry->http_in_flight -= p->items[i].http;
        fsm_slot_use_remove(&p->items[i].entry->scheduled, p->items[i].schedule_seq);
        p->items[i].entry = NULL;
    }
    ASSERT(s->in_flight >= p->items_count);
    s->in_flight -= p->items_count;
    p->next = s->returned;
    s->returned = p;
}

void sched_reset(struct sched *s) {
    ASSERT(s);
    while (s->plans) {
        struct plan *p = s->plans;

        s->plans = p->next;
        return_plan(s, p);
    }
    worker_loads_clear(&s->loads);
    /* last_plan continues, so that a late sched_plan_done() cannot hit a new plan. */
    s->plans_count = s->finishing_count = 0;
}

struct sched *sched_free(struct sched *s) {
    if (!s)
        return NULL;
    sched_reset(s);
    while (s->returned) {
        struct plan *p = s->returned;

        s->returned = p->next;
        free(p);
    }
    free(s->finishing);
    free(s);
    return NULL;
}

bool sched_has_more(const struct sched *s) {
    ASSERT(s);
    return s->more;
}

int64_t sched_wake_ms(const struct sched *s) {
    ASSERT(s);
    return s->wake_ms;
}

size_t sched_in_flight(const struct sched *s) {
    ASSERT(s);
    return s->in_flight;
}

/* ---- slots that are about to become free -------------------- */

/* Returns true if the end of @j can change which job is next. The planner must then see that end
 * before it fills the slot. */
static bool affects_order(const struct fsm *f, const struct fsm_job *j) {
    const struct fsm_queue_limits *l = &j->lane->queue->limits;

    return j->schedule_seq > 0 || fsm_after_needs(f, j->seq) || l->fair || l->max_running > 0 ||
           l->max_running_per_key > 0;
}

int sched_expect_completion(struct sched *s, const struct fsm *f, uint64_t index, uint64_t job_seq,
                            uint64_t fencing_token) {
    const struct fsm_job *j = fsm_job_find(f, job_seq);
    struct finishing *last = s->finishing_count > 0 ? &s->finishing[s->finishing_count - 1] : NULL;
    bool http;

    if (!j || !j->worker || j->fencing_token != fencing_token || affects_order(f, j))
        return 0;
    http = fsm_uses_http_slot(j->worker, j);
    if (!last || last->index != index || last->http != http ||
        strcmp(last->entry->id, j->worker->id) != 0) {
        struct worker_load *t = worker_loads_of(&s->loads, j->worker->id);

        if (!t || ARRAY_RESERVE(s->finishing, s->finishing_cap, s->finishing_count + 1) < 0)
            return -ENOMEM;
        last = &s->finishing[s->finishing_count++];
        *last = (struct finishing){.index = index, .entry = t, .http = http};
    }
    last->count++;
    last->entry->finishing++;
    last->entry->http_finishing += http;
    return 1;
}

void sched_applied(struct sched *s, uint64_t index) {
    size_t n = 0;

    for (; n < s->finishing_count && s->finishing[n].index <= index; n++) {
        const struct finishing *x = &s->finishing[n];

        x->entry->finishing -= x->count;
        x->entry->http_finishing -= x->http ? x->count : 0;
    }
    if (n == 0)
        return;
    s->finishing_count -= n;
    memmove(s->finishing, s->finishing + n, s->finishing_count * sizeof(*s->finishing));
}

/* ---- plans -------------------- */

/* What was proposed and did not become true is ready again. */
static void give_back(struct sched *s, struct fsm *f) {
    while (s->returned) {
        struct plan *p = s->returned;

        for (size_t i = 0; i < p->items_count; i++) {
            fsm_ready_queues_give_back(f, p->items[i].job_seq);
            if (p->items[i].schedule_seq > 0 || p->items[i].is_trial)
                fsm_requirements_limit_eased(f);
        }
        s->returned = p->next;
        free(p);
    }
}

/* Gives job @seq to the worker in @c, as the next of @items. */
static void place(struct sched *s, struct plan *p, uint64_t seq,
                  const struct worker_loads_choice *c,
                  Chronos__Internal__V1__AssignJobItem *items) {
    Chronos__Internal__V1__AssignJobItem *item = &items[p->items_count];
    struct worker_load *t = c->entry;

    chronos__internal__v1__assign_job_item__init(item);
    item->job_seq = seq;
    item->worker_id = t->worker->id;
    item->worker_incarnation = t->worker->incarnation;
    p->items[p->items_count++] = (struct plan_item){.job_seq = seq, .entry = t, .http = c->http};
    s->in_flight++;
    t->in_flight++;
    t->http_in_flight += c->http;
    if (seq > 0)
        worker_loads_count(&s->loads, t);
}

/* Unparks the groups whose requirement now has a free worker. It may use half of a plan's work.
 * *ret_left_parked is true if such a requirement has more groups than were unparked. */
static int unpark(struct sched *s, struct fsm *f, bool *ret_left_parked) {
    const struct fsm_job *j;

    *ret_left_parked = false;
    while ((j = fsm_requirements_next_to_examine(f)) && s->loads.work < WORK_MAX / 2) {
        struct fsm_requirement *q = j->group->requirement;
        struct worker_loads_choice best;
        /* Only in a limited group do all jobs have the same schedule and losses. */
        int r = worker_loads_choose(&s->loads, j, /* with_limits= */ j->group->home != NULL, &best);

        if (r < 0)
            return r;
        fsm_requirement_examined(f, q, best.has_workers);
        if (!best.entry && !best.reserve)
            continue;
        s->loads.work += MOVE_WORK * MIN(q->groups.count, (size_t) UNPARK_GROUPS);
        fsm_requirement_unpark(f, q, UNPARK_GROUPS);
        *ret_left_parked = *ret_left_parked || q->tree;
    }
    s->more = s->more || j;
    return 0;
}

/* Moves @j, which no free worker can take, out of the way. If a slot limit or a separated attempt
 * is the cause, the other jobs of its group may still start. Returns 0 or -ENOMEM. */
static int set_aside(struct sched *s, struct fsm *f, struct fsm_job *j,
                     const struct worker_loads_choice *c) {
    size_t list = FSM_WAITLISTS;

    s->loads.work += MOVE_WORK;
    if (c->reserve)
        separation_reserve(&s->loads, c->reserve, j);
    if ((c->limited || !j->group->requirement) && !j->group->home)
        return fsm_requirement_limit(f, j);
    /* Pinned jobs would use up the waitlists, because each host is a pool of its own. */
    if (c->has_workers && !c->limited && !j->lane->queue->limits.fair && !fsm_job_is_pinned(j))
        list = worker_loads_waitlist(&s->loads, c->pool);
    if (list < FSM_WAITLISTS)
        return fsm_waitlist_park(f, list, j);
    fsm_requirement_park(f, j, c->has_workers);
    return 0;
}

/* Returns the job that has the best rank (turns.h) among @j, which is the next job that is not
 * parked or NULL, and the first jobs of the waitlists that have a free worker. */
static struct fsm_job *best_ranked(struct sched *s, struct fsm *f, struct fsm_job *j) {
    const struct order_node *best = j ? &j->lane->queue->node : NULL;

    for (size_t i = fsm_waitlist_next(f, 0); i < FSM_WAITLISTS; i = fsm_waitlist_next(f, i + 1)) {
        const struct fsm_waiting *w = fsm_waitlist_first(f, i);

        if ((!best || order_before(&w->node, best)) && worker_loads_may_serve(&s->loads, i)) {
            best = &w->node;
            j = fsm_waiting_job(w);
        }
    }
    return j;
}

/* Returns the oldest job of @q that is on a waitlist with a free worker, if it precedes @j or @j is
 * NULL. Otherwise returns NULL. */
static struct fsm_job *oldest_listed(struct sched *s, const struct fsm_queue *q,
                                     const struct fsm_job *j) {
    struct fsm_job *oldest = NULL;

    for (const struct fsm_waiting *w = q->turns.waiting; w; w = w->next) {
        struct fsm_job *first = fsm_waiting_job(w);

        if (first && (!j || order_before(&first->line, &j->line)) &&
            worker_loads_may_serve(&s->loads, w->list))
            j = oldest = first;
    }
    return oldest;
}

/* The next job to start, and the job that has won the turn for their queue. They differ if the
 * winner is not the oldest job of its queue that may have a free worker. */
struct next {
    struct fsm_job *job, *winner;
};

/* Returns the next job to start, which is NULL if there is none. It unparks a group from a waitlist
 * if necessary, but leaves the last quarter of a plan's work to the other jobs. */
static struct next next_job(struct sched *s, struct fsm *f, int64_t now_ms) {
    for (;;) {
        struct fsm_job *j = fsm_ready_queues_next(f, now_ms), *winner = best_ranked(s, f, j);
        struct fsm_job *own, *listed;

        if (!winner)
            return (struct next){};
        own = winner == j ? j : fsm_ready_queues_next_in(f, winner->lane->queue, now_ms);
        listed = oldest_listed(s, winner->lane->queue, own);
        if (!listed)
            return (struct next){.job = own, .winner = winner};
        if (s->loads.work >= WORK_MAX * 3 / 4) {
            s->more = true;
            j = fsm_ready_queues_next(f, now_ms);
            return (struct next){.job = j, .winner = j};
        }
        s->loads.work += MOVE_WORK;
        fsm_waitlist_unpark(f, listed);
        if (fsm_ready_queues_next_in(f, listed->lane->queue, now_ms) == listed)
            return (struct next){.job = listed, .winner = winner};
    }
}

/* Finds the best free worker for @j. Returns 0, 1 if the rank of @j has changed, or -ENOMEM. */
static int examine(struct sched *s, struct fsm *f, const struct fsm_job *j,
                   struct worker_loads_choice *ret) {
    int r = worker_loads_choose(&s->loads, j, /* with_limits= */ true, ret);

    return r < 0 || !fsm_turns_are_contested(f, j->lane->queue)
               ? r
               : fsm_turns_bind(f, j, worker_loads_pool_hash(ret->pool));
}

/* Returns the greater head start of another queue's backlog that @j has outwaited in the pool @p,
 * or FSM_NO_RIVAL. Without it, each job of a queue would have to wait for that time again. @j has
 * just left its group, whose next job becomes the pool's rival unless that is more urgent. */
static int64_t rival_of(const struct fsm *f, struct pool *p, const struct fsm_job *j,
                        int64_t now_ms) {
    uint64_t *seq = worker_loads_urgent_seq(p);
    const struct fsm_job *urgent = *seq > 0 ? fsm_job_find(f, *seq) : NULL;
    const struct order_node *next = j->group->ready.first;
    int64_t until_ms;

    if (urgent && urgent->place == FSM_PLACE_LINE && urgent->lane->queue != j->lane->queue &&
        fsm_job_head_start_ms(f, urgent) > fsm_job_head_start_ms(f, j) &&
        fsm_queue_waits(f, urgent, now_ms, &until_ms) == FSM_QUEUE_OPEN)
        return fsm_job_head_start_ms(f, urgent);
    *seq = next ? next->tie : 0;
    return FSM_NO_RIVAL;
}

/* Settles the turn that @winner has won for an older job, which got the slot @taken. The turn is
 * used up only if @winner could have run there. Returns 0 or -ENOMEM. */
static int settle_turn(struct sched *s, struct fsm *f, struct fsm_job *winner,
                       const struct worker_loads_choice *taken) {
    struct worker_loads_choice c;
    int r = examine(s, f, winner, &c);

    if (r < 0)
        return r;
    if (worker_loads_is_member(&s->loads, c.pool, taken))
        fsm_turns_take(f, winner, FSM_NO_RIVAL);
    return c.entry ? 0 : set_aside(s, f, winner, &c);
}

/* Parks the next jobs of @q while they have no free worker. They carry the turn that @q has just
 * used, and would hide the jobs that have waited longer for other workers. Returns 0 or -ENOMEM. */
static int uncover(struct sched *s, struct fsm *f, struct fsm_queue *q,
                   const struct sched_liveness *live) {
    struct fsm_job *j;
    int r = 0;

    while (r >= 0 && s->loads.work < WORK_MAX / 2 &&
           (j = fsm_ready_queues_next_in(f, q, live->now_ms)) && j->seq > live->jobs_above) {
        struct worker_loads_choice c;

        if (j->losses > 0) /* it may reserve a worker only at its turn */
            break;
        r = examine(s, f, j, &c);
        if (r < 0 || c.entry)
            break;
        r = set_aside(s, f, j, &c);
    }
    return MIN(r, 0);
}

/* Adds the assignment of @x.job to the worker in @c to the plan. Returns 0 or -ENOMEM. */
static int assign(struct sched *s, struct fsm *f, const struct sched_liveness *live, struct next x,
                  const struct worker_loads_choice *c, struct plan *p,
                  Chronos__Internal__V1__AssignJobItem *items) {
    struct fsm_job *j = x.job;
    struct fsm_queue *q = j->lane->queue;
    int r = fsm_slot_use_add(&c->entry->scheduled, j->schedule_seq);

    if (r < 0)
        return r;
    place(s, p, j->seq, c, items);
    p->items[p->items_count - 1].schedule_seq = j->schedule_seq;
    p->items[p->items_count - 1].is_trial = j->losses > 0;
    if (j->losses > 0)
        separation_start(&s->loads, c->entry, j);
    fsm_ready_queues_take(f, j, FSM_PLACE_PROPOSED);
    if (j->group->requirement) /* its next parked group may be older than the next job */
        fsm_requirement_unpark(f, j->group->requirement, 1);
    if (!fsm_turns_are_contested(f, q))
        return 0;
    fsm_turns_take(f, j, rival_of(f, c->pool, j, live->now_ms));
    if (x.winner != j)
        r = settle_turn(s, f, x.winner, c);
    return r < 0 || !fsm_turns_are_mixed(q) ? r : uncover(s, f, q, live);
}

/* Returns true if a slot is free that a waiting job might use. Without HTTP jobs, the idle HTTP
 * slots do not count, so that the planner need not set a whole backlog of commands aside. */
static bool any_free(struct sched *s, const struct fsm *f) {
    return worker_loads_any_free(&s->loads, fsm_requirements_have_http(f));
}

/* Assigns jobs in order, and moves the ones that cannot start now out of the way. */
static int fill(struct sched *s, struct fsm *f, const struct sched_liveness *live, struct plan *p,
                Chronos__Internal__V1__AssignJobItem *items, size_t items_max) {
    while (p->items_count < items_max && any_free(s, f)) {
        const struct next x = next_job(s, f, live->now_ms);
        struct worker_loads_choice best;
        int r;

        if (!x.job)
            break;
        if (s->loads.work >= WORK_MAX) {
            s->more = true;
            break;
        }
        if (x.job->seq <= live->jobs_above) {
            s->loads.work += MOVE_WORK;
            fsm_ready_queues_take(f, x.job, FSM_PLACE_EARLIER);
            continue;
        }
        r = examine(s, f, x.job, &best);
        if (r == 0)
            r = best.entry ? assign(s, f, live, x, &best, p, items) : set_aside(s, f, x.job, &best);
        if (r < 0)
            return r;
        /* Another worker may have been reserved for this job. Parked jobs get that worker first. */
        if (x.job->place == FSM_PLACE_PROPOSED && x.job->losses == FSM_LOSSES_ALONE) {
            fsm_requirements_slot_freed(f);
            s->more = true;
            break;
        }
    }
    return 0;
}

static int plan_fill(struct sched *s, struct fsm *f, const struct sched_liveness *live,
                     struct plan *p, Chronos__Internal__V1__AssignJobItem *items,
                     size_t items_max) {
    bool left_parked;
    int r;

    give_back(s, f);
    fsm_ready_queues_begin(f, live->now_ms);
    s->more = live->jobs_above == 0 && !fsm_ready_queues_return_earlier(f, WORK_MAX / MOVE_WORK);
    r = unpark(s, f, &left_parked);
    if (r == 0)
        r = fill(s, f, live, p, items, items_max);
    if (left_parked) { /* the unparked groups may all have been at a limit of their queue */
        fsm_requirements_slot_freed(f);
        s->more = s->more || any_free(s, f);
    }
    return r;
}

/* Creates an empty plan for @most items. *ret is NULL if nothing can be placed. @with_http
 * is true if the items may be HTTP jobs. */
static int plan_begin(struct sched *s, struct fsm *f, const struct sched_liveness *live,
                      size_t most, bool with_http, struct plan **ret) {
    struct fsm_work_pause pause;
    int r;

    *ret = NULL;
    fsm_work_pause(f, &pause);
    if (pause.paused || most == 0 || s->plans_count >= SCHED_PLANS_MAX)
        return 0;
    r = worker_loads_begin(&s->loads, f, live);
    if (r < 0 || !worker_loads_any_free(&s->loads, with_http))
        return r;
    *ret = malloc(sizeof(**ret) + most * sizeof((*ret)->items[0]));
    if (!*ret)
        return -ENOMEM;
    (*ret)->items_count = 0;
    return 0;
}

static void plan_end(struct sched *s, struct plan *p, size_t *ret_count, uint64_t *ret_plan) {
    if (p->items_count == 0) {
        free(p);
        return;
    }
    p->id = ++s->last_plan;
    p->next = s->plans;
    s->plans = p;
    s->plans_count++;
    *ret_count = p->items_count;
    *ret_plan = p->id;
}

int sched_plan(struct sched *s, struct fsm *f, const struct sched_liveness *live,
               Chronos__Internal__V1__AssignJobItem *items, size_t items_max, size_t *ret_count,
               uint64_t *ret_plan) {
    const struct sched_liveness all = {.now_ms = fsm_last_now_ms(f)};
    size_t most;
    struct plan *p;
    int r;

    ASSERT(s);
    ASSERT(ret_count);
    ASSERT(ret_plan);
    live = live ? live : &all;
    most = MIN(items_max, fsm_jobs_count(f, CHRONOS__V1__JOB_STATE__JOB_STATE_PENDING));
    *ret_count = 0;
    s->more = false;
    s->wake_ms = INT64_MAX;
    r = plan_begin(s, f, live, most, fsm_requirements_have_http(f), &p);
    if (!p)
        return r;
    r = plan_fill(s, f, live, p, items, most);
    if (r < 0) {
        return_plan(s, p);
        return r;
    }
    s->wake_ms = fsm_ready_queues_wake_ms(f);
    if (s->loads.wake_ms != 0)
        s->wake_ms = MIN(s->wake_ms, s->loads.wake_ms + fsm_clock_steps_ms(f));
    plan_end(s, p, ret_count, ret_plan);
    return 0;
}

int sched_offer(struct sched *s, struct fsm *f, const struct sched_liveness *live,
                const struct slice *specs, Chronos__Internal__V1__AssignJobItem *items, size_t jobs,
                size_t *ret_count, uint64_t *ret_plan) {
    struct plan *p;
    int r;

    ASSERT(jobs <= FSM_OFFERS_MAX);
    *ret_count = 0;
    if (live->jobs_above > 0) /* the newest job might be one that has to wait */
        return 0;
    r = plan_begin(s, f, live, jobs, /* with_http= */ true, &p);
    if (!p)
        return r;
    give_back(s, f); /* while all offers are taken no other plan frees those that are done */
    for (size_t i = 0; i < jobs; i++) {
        struct worker_loads_choice best;

        r = worker_loads_choose_for_spec(&s->loads, specs[i], &best);
        if (r < 0) {
            return_plan(s, p);
            return r;
        }
        if (!best.entry)
            break;
        place(s, p, 0, &best, items);
        items[i].newest = (uint32_t) (jobs - i);
    }
    plan_end(s, p, ret_count, ret_plan);
    return 0;
}

/* Void offers do not count as recent: with two workers, one would get all offers and the other all
 * jobs. */
void sched_plan_applied(struct sched *s, uint64_t plan, const struct fsm_output *out) {
    const struct plan *p = s->plans;

    while (p && p->id != plan)
        p = p->next;
    ASSERT(!p || p->items_count == out->results_count);
    for (size_t i = 0; p && i < p->items_count && p->items[i].job_seq == 0; i++)
        if (out->results[i].code == FSM_OK)
            worker_loads_count(&s->loads, p->items[i].entry);
}

void sched_plan_done(struct sched *s, uint64_t plan) {
    struct plan **at = &s->plans;

    ASSERT(s);
    ASSERT(plan <= s->last_plan);
    while (*at && (*at)->id != plan)
        at = &(*at)->next;
    if (*at) { /* else forgotten by sched_reset */
        struct plan *p = *at;

        *at = p->next;
        s->plans_count--;
        return_plan(s, p);
    }
}
