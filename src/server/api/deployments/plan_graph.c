/* Checks the dependencies between schedules as they will be after a plan, and orders its steps. The
 * state machine checks each write too, but it cannot know the writes that follow. See plan.h. */
#include "server/api/deployments/plan.h"

#include "lib/secrets/masked.h"
#include "server/api/schedules/shared_ticks.h"

#include <string.h>

static bool is_deleted(const struct plan_entry *e) {
    return e->step.action == PLAN_ACTION(DELETE);
}

static struct plan_entry *group_of(struct plan_entry *e) {
    while (e->group)
        e = e->group;
    return e;
}

static void join(struct plan *p, struct plan_entry *e, struct plan_entry *upstream) {
    struct plan_entry *own = group_of(e), *other = group_of(upstream);

    if (own == other)
        return;
    if (own->group_size + other->group_size + 2 > FSM_SCHEDULE_GROUP_MAX) {
        /* One error is enough for a chain of any length. */
        if (p->risks[PLAN_RISK(NONE)].count == 0)
            plan_reject(p, e, RPC_INVALID_ARGUMENT,
                        "after: at most %d schedules can be connected by dependencies",
                        FSM_SCHEDULE_GROUP_MAX);
        return;
    }
    own->group = other;
    other->group_size += own->group_size + 1;
}

/* Adds an entry for @stored, which only completes the graph. It is linked later. */
static struct plan_entry *add_neighbor(struct plan *p, const struct plan_stored *stored) {
    struct plan_entry *e = plan_add(p, stored->spec->name, PLAN_ACTION(KEEP));

    if (e && p->changes_graph)
        plan_set_after(p, e, stored->spec);
    return e;
}

/* Adds the stored schedules that run after @e, because they count towards the size of its group. */
static void add_dependents(struct plan *p, const struct plan_entry *e) {
    struct fsm *f = replica_fsm(p->api->replica);
    const char *name = e->write.old_name[0] ? e->write.old_name : e->step.name;
    const struct fsm_schedule *s;
    const uint64_t *seqs = NULL;
    const size_t count = plan_check(p, fsm_schedule_find(f, slice_of_text(name), &s))
                             ? fsm_schedule_dependents(f, s->seq, &seqs)
                             : 0;

    for (size_t i = 0; i < count; i++) {
        Chronos__Internal__V1__ScheduleRecord *rec;
        struct plan_stored stored;

        arena_clear(&p->api->scratch);
        if (plan_check(p, fsm_read_schedule(f, seqs[i], &p->api->scratch, &rec)) &&
            !plan_find(p, rec->name) && plan_view(p, fsm_schedule_by_seq(f, seqs[i]), rec, &stored))
            (void) add_neighbor(p, &stored);
    }
}

static struct slice planned_times(void *arg, const char *name) {
    const struct plan_entry *e = plan_find(arg, name);

    return e ? e->times : (struct slice){0};
}

static void check_shared_ticks(struct plan *p, struct plan_entry *e) {
    struct errtext why;
    const int r =
        shared_ticks_find_mistake(p->outer.call, e->after, e->after_count, planned_times, p, &why);

    if (!plan_check(p, r) && r > 0)
        plan_reject(p, e, RPC_INVALID_ARGUMENT, "%s", why.s);
}

void plan_graph_link(struct plan *p, struct plan_entry *e) {
    if (e->changes_upstreams)
        check_shared_ticks(p, e);
    if (p->changes_graph && !is_deleted(e))
        add_dependents(p, e);
    for (size_t i = 0; !is_deleted(e) && i < e->after_count; i++) {
        struct plan_entry *upstream = plan_find(p, e->after[i]);
        struct plan_stored stored;

        if (strcmp(e->after[i], MASKED_VALUE) == 0)
            continue;
        if (!upstream && plan_lookup(p, e->after[i], &stored))
            upstream = add_neighbor(p, &stored);
        if (upstream && !is_deleted(upstream))
            join(p, e, upstream);
        else if (upstream && e->is_defined)
            plan_reject(p, e, RPC_INVALID_ARGUMENT, "after: %s would delete %s",
                        plan_option(p, "prune"), e->after[i]);
        else if (upstream)
            plan_reject(p, upstream, RPC_INVALID_ARGUMENT,
                        "%s would delete %s, but %s runs after it; change or delete that schedule "
                        "first",
                        plan_option(p, "prune"), e->after[i], e->step.name);
        else if (e->is_defined && !e->hides_upstreams)
            plan_reject(p, e, RPC_INVALID_ARGUMENT, "after: schedule %.128s does not exist",
                        e->after[i]);
    }
}

/* A schedule on the path of the search, and the next of its upstream schedules to visit. */
struct frame {
    struct plan_entry *entry;
    size_t next;
};

/* Rejects the cycle from @start, which is on the path that ends at @top, back to it. */
static void reject_cycle(struct plan *p, const struct frame *top, struct plan_entry *start) {
    const struct frame *first = top;
    const char *text = start->step.name;

    /* NOLINTNEXTLINE(clang-analyzer-core.UndefinedBinaryOperatorResult): @start is on the path. */
    while (first->entry != start)
        first--;
    for (const struct frame *f = first; f <= top && strlen(text) < 400; f++)
        text = plan_text(p, "%s%s runs after %s", text, f > first ? ", which" : "",
                         (f < top ? f[1].entry : start)->step.name);
    while (first < top && !first->entry->is_defined)
        first++;
    plan_reject(p, first->entry, RPC_INVALID_ARGUMENT, "after: dependency cycle: %.400s", text);
}

void plan_graph_order(struct plan *p, struct plan_entry *e) {
    struct frame path[FSM_SCHEDULE_GROUP_MAX];
    size_t count = 0;

    if (e->visit == PLAN_UNVISITED)
        path[count++] = (struct frame){.entry = e};
    while (count > 0) {
        struct frame *top = &path[count - 1];
        struct plan_entry *at = top->entry;
        struct plan_entry *up =
            top->next < at->after_count ? plan_find(p, at->after[top->next]) : NULL;

        at->visit = top->next < at->after_count ? PLAN_VISITING : PLAN_VISITED;
        if (up && is_deleted(up) != is_deleted(at))
            up = NULL;
        /* The deleted schedules were read at different times, so their chains have no bound. */
        if (up && up->visit == PLAN_UNVISITED && count < ARRAY_LEN(path)) {
            path[count++] = (struct frame){.entry = up};
            continue;
        }
        if (up && up->visit == PLAN_VISITING)
            reject_cycle(p, top, up);
        else if (up)
            at->depth = MIN(MAX(at->depth, up->depth + 1), (uint32_t) FSM_SCHEDULE_GROUP_MAX - 1);
        count -= top->next++ == at->after_count;
    }
}

static void append(struct plan *p, struct plan_entry *e, uint32_t stage) {
    e->write.stage = stage;
    e->write.action = e->step.action;
    *(p->stages[stage].last ? &p->stages[stage].last->next_in_stage : &p->stages[stage].first) = e;
    p->stages[stage].last = e;
}

/* Adds a step that records the new source of @e. It comes after the deletions, because a repetition
 * of a failed prune needs the old sources. */
static void add_source_step(struct plan *p, const struct plan_entry *e) {
    struct plan_entry *s = plan_have(p, arena_zalloc(&p->arena, sizeof(*s)));

    if (!s)
        return;
    chronos__v1__plan_step__init(&s->step);
    chronos__v1__schedule_write__init(&s->write);
    s->step.name = s->write.name = e->step.name;
    s->step.action = PLAN_ACTION(RECORD_SOURCE);
    s->step.version = e->step.version;
    s->step.source = e->step.source;
    s->write.source = e->new_source;
    /* An update of the definition increments the version. */
    s->write.version = e->write.keep_definition ? e->write.version : 0;
    append(p, s, PLAN_STAGE_SOURCE);
}

void plan_graph_stage(struct plan *p, struct plan_entry *e) {
    if (e->step.action == PLAN_ACTION(KEEP) && e->step.n_risks == 0 && !e->step.error)
        return; /* It is only a part of the graph. */
    append(p, e, is_deleted(e) ? PLAN_STAGE_SOURCE - 1 - e->depth : e->depth);
    if (!e->new_source || (!e->write.keep_definition && p->deleted_count == 0))
        return;
    e->write.keep_source = true;
    add_source_step(p, e);
}
