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
#define ROTATION_GROUPS 500 /* the groups that are searched for a round-robin worker's next job */

struct plan_item {
    uint64_t job_seq;      /* 0: an offer */
    uint64_t schedule_seq; /* 0 if the job has no schedule */
    struct worker_load *entry;
    bool is_trial;
};

struct plan {
    uint64_t id;
    struct plan *next;
    size_t items_count;
    struct plan_item items[];
};

/* The reports of one worker in one log entry. */
struct finishing {
    uint64_t index;
    struct worker_load *entry;
    uint32_t count;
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

    if (!j || !j->worker || j->fencing_token != fencing_token || affects_order(f, j))
        return 0;
    if (!last || last->index != index || strcmp(last->entry->id, j->worker->id) != 0) {
        struct worker_load *t = worker_loads_of(&s->loads, j->worker->id);

        if (!t || ARRAY_RESERVE(s->finishing, s->finishing_cap, s->finishing_count + 1) < 0)
            return -ENOMEM;
        last = &s->finishing[s->finishing_count++];
        *last = (struct finishing){.index = index, .entry = t};
    }
    last->count++;
    last->entry->finishing++;
    return 1;
}

void sched_applied(struct sched *s, uint64_t index) {
    size_t n = 0;

    for (; n < s->finishing_count && s->finishing[n].index <= index; n++)
        s->finishing[n].entry->finishing -= s->finishing[n].count;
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

/* Gives job @seq to the worker of @t, as the next of @items. */
static void place(struct sched *s, struct plan *p, uint64_t seq, struct worker_load *t,
                  Chronos__Internal__V1__AssignJobItem *items) {
    Chronos__Internal__V1__AssignJobItem *item = &items[p->items_count];

    chronos__internal__v1__assign_job_item__init(item);
    item->job_seq = seq;
    item->worker_id = t->worker->id;
    item->worker_incarnation = t->worker->incarnation;
    p->items[p->items_count++] = (struct plan_item){.job_seq = seq, .entry = t};
    s->in_flight++;
    t->in_flight++;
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
        fsm_waitlist_park(f, list, j);
    else
        fsm_requirement_park(f, j, c->has_workers);
    return 0;
}

/* Returns the next job to start, or NULL. Older groups on the waitlists are unparked first if they
 * have a free worker. That leaves the last quarter of a plan's work to the other jobs. */
static struct fsm_job *next_job(struct sched *s, struct fsm *f, int64_t now_ms) {
    struct fsm_job *j = fsm_ready_queues_next(f, now_ms);
    const struct fsm_job *first;

    for (size_t i = fsm_waitlist_next(f, 0); i < FSM_WAITLISTS; i = fsm_waitlist_next(f, i + 1)) {
        while ((first = fsm_waitlist_first(f, i)) && (!j || order_before(&first->line, &j->line)) &&
               worker_loads_may_serve(&s->loads, i)) {
            if (s->loads.work >= WORK_MAX * 3 / 4) {
                s->more = true;
                return j;
            }
            s->loads.work += MOVE_WORK;
            fsm_waitlist_unpark(f, first);
            j = fsm_ready_queues_next(f, now_ms);
        }
    }
    return j;
}

static bool is_among(const struct fsm_queue *const *queues, size_t count,
                     const struct fsm_queue *q) {
    for (size_t i = 0; i < count; i++)
        if (queues[i] == q)
            return true;
    return false;
}

/* Replaces *@job, which is next and would go to the round-robin worker @t, with the next job of the
 * queue that @t has served longest ago. A job never yields to one with less head start, and none
 * overtakes a job of its own queue. A lost task may use its turn to reserve @t, which is left to
 * the caller. Returns 0 or -ENOMEM. */
static int rotate(struct sched *s, struct fsm *f, const struct sched_liveness *live,
                  struct worker_load *t, struct fsm_job **job) {
    uint64_t turn = worker_loads_turn(t, (*job)->lane->queue);
    const struct fsm_queue *declined[ROTATION_GROUPS]; /* their next job could not be chosen */
    size_t declined_count = 0;
    const struct fsm_job *passed;
    struct fsm_job *j;
    int r = 0;

    fsm_waitlist_park(f, FSM_WAITLIST_PASSED, *job);
    for (size_t n = 0;
         r == 0 && turn > 0 && n < ROTATION_GROUPS && (j = next_job(s, f, live->now_ms)); n++) {
        const uint64_t own_turn = worker_loads_turn(t, j->lane->queue);
        struct worker_loads_choice c;

        s->loads.work += MOVE_WORK;
        if (own_turn < turn && !is_among(declined, declined_count, j->lane->queue)) {
            const bool may_rotate = j->seq > live->jobs_above;

            if (may_rotate) {
                r = worker_loads_choose(&s->loads, j, /* with_limits= */ true, &c);
                /* Otherwise the groups that cannot start could use up every search. */
                if (r == 0 && !c.entry && !c.reserve) {
                    r = set_aside(s, f, j, &c);
                    continue;
                }
            }
            if (may_rotate && r == 0 && worker_loads_is_equal(&s->loads, &c, t, j) &&
                fsm_job_head_start_ms(f, j) >= fsm_job_head_start_ms(f, *job)) {
                *job = j;
                turn = own_turn;
            } else {
                declined[declined_count++] = j->lane->queue;
            }
        }
        fsm_waitlist_park(f, FSM_WAITLIST_PASSED, j);
    }
    while ((passed = fsm_waitlist_first(f, FSM_WAITLIST_PASSED)))
        fsm_waitlist_unpark(f, passed);
    return r < 0 ? r : worker_loads_take_turn(&s->loads, t, (*job)->lane->queue);
}

/* Assigns jobs in order, and moves the ones that cannot start now out of the way. */
static int fill(struct sched *s, struct fsm *f, const struct sched_liveness *live, struct plan *p,
                Chronos__Internal__V1__AssignJobItem *items, size_t items_max) {
    bool has_rotated = false;
    struct fsm_job *j;

    while (p->items_count < items_max && worker_loads_any_free(&s->loads) &&
           (j = next_job(s, f, live->now_ms))) {
        struct worker_loads_choice best;
        int r;

        /* A rotation needs the remaining work to unpark the groups of other queues. */
        if (s->loads.work >= (has_rotated ? WORK_MAX / 4 : WORK_MAX)) {
            s->more = true;
            break;
        }
        if (j->seq <= live->jobs_above) {
            s->loads.work += MOVE_WORK;
            fsm_ready_queues_take(f, j, FSM_PLACE_EARLIER);
            continue;
        }
        r = worker_loads_choose(&s->loads, j, /* with_limits= */ true, &best);
        if (r == 0 && best.entry && j->losses == 0 && worker_loads_is_round_robin(best.entry)) {
            r = rotate(s, f, live, best.entry, &j);
            has_rotated = true;
            if (r == 0 && j->losses > 0)
                r = worker_loads_choose(&s->loads, j, /* with_limits= */ true, &best);
        }
        if (r == 0)
            r = best.entry ? fsm_slot_use_add(&best.entry->scheduled, j->schedule_seq)
                           : set_aside(s, f, j, &best);
        if (r < 0)
            return r;
        if (!best.entry)
            continue;
        place(s, p, j->seq, best.entry, items);
        p->items[p->items_count - 1].schedule_seq = j->schedule_seq;
        p->items[p->items_count - 1].is_trial = j->losses > 0;
        if (j->losses > 0)
            separation_start(&s->loads, best.entry, j);
        fsm_ready_queues_take(f, j, FSM_PLACE_PROPOSED);
        if (j->group->requirement) /* its next parked group may be older than the next job */
            fsm_requirement_unpark(f, j->group->requirement, 1);
        /* Another worker may have been reserved for this job. Parked jobs get that worker first. */
        if (j->losses == FSM_LOSSES_ALONE) {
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
        s->more = s->more || worker_loads_any_free(&s->loads);
    }
    return r;
}

/* Creates an empty plan for @most items. *ret is NULL if nothing can be placed. */
static int plan_begin(struct sched *s, struct fsm *f, const struct sched_liveness *live,
                      size_t most, struct plan **ret) {
    struct fsm_work_pause pause;
    int r;

    *ret = NULL;
    fsm_work_pause(f, &pause);
    if (pause.paused || most == 0 || s->plans_count >= SCHED_PLANS_MAX)
        return 0;
    r = worker_loads_begin(&s->loads, f, live);
    if (r < 0 || !worker_loads_any_free(&s->loads))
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
    r = plan_begin(s, f, live, most, &p);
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
    r = plan_begin(s, f, live, jobs, &p);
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
        place(s, p, 0, best.entry, items);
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
