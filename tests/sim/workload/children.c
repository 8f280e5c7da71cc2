/* Generates parent and child jobs.
 *
 * The plan of a handler follows from the first job in its chain of retries, so that later attempts
 * repeat the submits of earlier ones. A handler learns the ids of its children from the model. An
 * actor adds the requests that no current attempt sends. The model judges every result. */
#include "sim/workload/children.h"

#include "sim/checkers/checker_model.h"

#include "lib/job/job_id.h"

#define DEPTH_MAX 3
#define ITEMS_MAX 4
#define WINDOW 80 /* the newest jobs, which the actor chooses from */

enum plan { PLAN_NONE, PLAN_JOBS, PLAN_BATCH };

struct request {
    struct sim_node *node;
    struct world *world;
    const struct job_model *model;
    const struct jm_job *parent;
    uint64_t token;
    Chronos__Internal__V1__SubmitJobItem *items[ITEMS_MAX];
    size_t count;
};

static struct request request_at(struct sim_node *n) {
    return (struct request){.node = n, .world = n->world, .model = n->world->checker.model->jobs};
}

/* Returns a generator that is the same for all jobs in the chain of @j. */
static struct rng rng_of(const struct world *w, const struct jm_job *j, uint64_t purpose) {
    const uint64_t facts[] = {w->o.seed, jm_origin(j), purpose};

    return rng_seed(job_model_hash(facts, sizeof(facts)));
}

static enum plan plan_of(const struct world *w, const struct jm_job *j) {
    struct rng rng = rng_of(w, j, 0);
    unsigned depth = 0;

    for (const struct jm_job *x = j; x->family.parent != 0; depth++)
        x = job_model_find(w->checker.model->jobs, x->family.parent);
    if (depth >= DEPTH_MAX || !rng_chance(&rng, depth > 0 ? 400 : 800))
        return PLAN_NONE;
    return rng_chance(&rng, depth > 0 ? 750 : 450) ? PLAN_JOBS : PLAN_BATCH;
}

bool sim_is_parent(const struct world *w, uint64_t seq) {
    const struct jm_job *j = job_model_find(w->checker.model->jobs, seq);

    return sim_has(w, SIM_CHILDREN) && j && plan_of(w, j) != PLAN_NONE;
}

/* Returns the newest child of the chain of @j that is @wanted, or NULL. */
static const struct jm_job *find_child(const struct job_model *m, const struct jm_job *j,
                                       bool (*wanted)(const struct jm_job *)) {
    for (uint64_t seq = m->next_seq - 1; seq > jm_origin(j); seq--) {
        const struct jm_job *x = job_model_find(m, seq);

        if (x && x->family.parent_origin == jm_origin(j) && wanted(x))
            return x;
    }
    return NULL;
}

static bool is_any(const struct jm_job *j) {
    return j->state != 0;
}

static bool is_batch(const struct jm_job *j) {
    return j->batch;
}

static bool is_callback(const struct jm_job *j) {
    return j->spec.name_hash == jm_text_hash("callback");
}

/* ---- requests -------------------------------------------------------------------------------- */

static char *id_of(struct world *w, uint64_t seq) {
    char *id = sim_alloc(w, JOB_ID_BYTES_MAX);

    job_id_format(seq, id);
    return id;
}

static void depend_on(struct world *w, Chronos__V1__JobSpec *spec, uint64_t seq) {
    spec->after = sim_alloc(w, sizeof(char *));
    spec->after[0] = id_of(w, seq);
    spec->n_after = 1;
}

/* Gives @spec, which has no dependencies, the one unique key that parents and children share. */
static void make_unique(struct world *w, struct rng *rng, Chronos__V1__JobSpec *spec) {
    static const Chronos__V1__UniqueConflict rules[] = {
        0, CHRONOS__V1__UNIQUE_CONFLICT__UNIQUE_CONFLICT_REPLACE,
        CHRONOS__V1__UNIQUE_CONFLICT__UNIQUE_CONFLICT_WAIT};

    spec->unique = sim_new(w, &chronos__v1__unique__descriptor);
    spec->unique->key = sim_text("family");
    spec->unique->on_conflict = rules[rng_below(rng, ARRAY_LEN(rules))];
}

/* Returns a job that some worker can run, without dependencies or a unique key. */
static Chronos__V1__JobSpec *draw_plain(struct request *r, struct rng *rng, const char *name) {
    return sim_job_spec_draw(r->node, rng, SIM_JOB_OF_STEP, name, 0);
}

/* Returns true if a schedule waits for @j or for one of its ancestors. */
static bool is_scheduled(const struct job_model *m, const struct jm_job *j) {
    while (j->family.parent != 0)
        j = job_model_find(m, j->family.parent);
    return jm_schedule_of(m, j) != 0;
}

static Chronos__V1__JobSpec *draw_child(struct request *r, struct rng *rng) {
    const bool may_block = !is_scheduled(r->model, r->parent);
    Chronos__V1__JobSpec *spec;

    if (may_block && rng_chance(rng, 300))
        return sim_job_spec_draw(r->node, rng, SIM_JOB_IN_BATCH, "child", 0);
    spec = draw_plain(r, rng, "child");
    if (rng_chance(rng, 400)) /* so that it has not started, or keeps its parent waiting */
        spec->delay_ms = (int64_t) rng_range(rng, 50, 1500);
    if (rng_chance(rng,
                   r->parent->run ? 500 : 150)) { /* it fails, because no worker has this label */
        spec->require = sim_text("zone=none");
        spec->queue_timeout_ms = 100;
    }
    if (may_block && rng_chance(rng, 200))
        make_unique(r->world, rng, spec);
    else if (rng_chance(rng, 60))
        depend_on(r->world, spec, r->parent->seq);
    return spec;
}

/* Adds @spec as a child of r->parent. A few submits have no key, or have an idempotency key. */
static void add_child(struct request *r, struct rng *rng, const Chronos__V1__JobSpec *spec,
                      const char *key) {
    struct world *w = r->world;
    Chronos__Internal__V1__SubmitJobItem *item = sim_job_item(w, spec);
    const unsigned long long origin = jm_origin(r->parent);

    item->parent = sim_new(w, &chronos__internal__v1__parent_item__descriptor);
    item->parent->job_seq = r->parent->seq;
    item->parent->fencing_token = r->token;
    item->parent->key = sim_text(r->token != 0 && rng_chance(rng, 900) ? key : "");
    item->parent->is_hidden = rng_chance(rng, 50);
    if (rng_chance(rng, 80))
        item->idempotency_key = sim_format(w, "%llu:%s", origin, key);
    else if (rng_chance(rng, 300))
        item->idempotency_key =
            sim_format(w, "~auto:%llu:%llu:%s", origin, (unsigned long long) r->token, key);
    r->items[r->count++] = item;
}

static void submit(struct request *r) {
    Chronos__Internal__V1__SubmitJob body = CHRONOS__INTERNAL__V1__SUBMIT_JOB__INIT;
    Chronos__Internal__V1__LogCommand command = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;

    body.items = r->items;
    body.n_items = r->count;
    command.body_case = SIM_BODY(SUBMIT_JOB);
    command.submit_job = &body;
    if (r->count > 0)
        sim_propose(r->node, &command, r->items[0]->retry_of != 0 ? REPLICA_RETRY_SAFE : 0U);
}

/* ---- handlers -------------------------------------------------------------------------------- */

/* Both jobs can have the same key, which then stands for one child in each queue. Some attempts
 * submit the first job twice. */
static void add_jobs(struct request *r) {
    struct rng rng = rng_of(r->world, r->parent, 1);
    const bool has_two = rng_chance(&rng, 400), shares_key = rng_chance(&rng, 400);
    const Chronos__V1__JobSpec *first = draw_child(r, &rng);

    add_child(r, &rng, first, "first");
    if (has_two)
        add_child(r, &rng, draw_child(r, &rng), shares_key ? "first" : "second");
    if (r->parent->attempt > 1 && rng_chance(&r->world->rng, 300))
        add_child(r, &rng, first, "first");
}

static void add_batch(struct request *r) {
    struct rng rng = rng_of(r->world, r->parent, 2);
    Chronos__V1__JobSpec *spec = sim_new(r->world, &chronos__v1__job_spec__descriptor);

    spec->payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_BATCH;
    spec->batch = sim_new(r->world, &chronos__v1__batch__descriptor);
    spec->batch->close_timeout_ms = (int64_t) rng_range(&rng, 50, 3000);
    spec->name = sim_text("children");
    spec->queue = sim_queue_draw(&rng);
    add_child(r, &rng, spec, "batch");
}

static void add_members(struct request *r, const struct jm_job *batch) {
    static const char *const keys[ITEMS_MAX - 1] = {"a", "b", "c"};
    struct rng rng = rng_of(r->world, r->parent, 3);
    Chronos__V1__JobSpec *spec;

    for (size_t count = rng_range(&rng, 1, ARRAY_LEN(keys)); r->count < count;) {
        spec = draw_plain(r, &rng, "member");
        spec->in_batch = id_of(r->world, batch->seq);
        add_child(r, &rng, spec, keys[r->count]);
    }
    if (rng_chance(&rng, 500))
        return;
    spec = draw_plain(r, &rng, "callback");
    depend_on(r->world, spec, batch->seq);
    spec->when = (Chronos__V1__DependencyRule) (rng_below(&rng, 4) % 3);
    add_child(r, &rng, spec, "callback");
}

bool sim_parent_continue(struct sim_node *n, uint64_t seq, uint64_t token, unsigned sent) {
    struct request r = request_at(n);
    const struct jm_job *batch;
    enum plan plan;

    r.parent = job_model_find(r.model, seq);
    r.token = token;
    plan = plan_of(r.world, r.parent);
    batch = find_child(r.model, r.parent, is_batch);
    if (sent == 0)
        (plan == PLAN_BATCH ? add_batch : add_jobs)(&r);
    else if (plan != PLAN_BATCH || !batch || sent > 2)
        return false;
    else if (sent == 1)
        add_members(&r, batch);
    else
        sim_batch_close(n, batch->seq);
    submit(&r);
    return true;
}

void sim_parent_return(struct world *w, uint64_t seq, uint64_t ret[static 2]) {
    const struct job_model *m = w->checker.model->jobs;
    const struct jm_job *j = job_model_find(m, seq), *child, *callback;
    const bool has_batch = plan_of(w, j) == PLAN_BATCH;

    ret[0] = ret[1] = 0;
    if (rng_chance(&w->rng, 60)) { /* usually, these are not its children */
        ret[0] = m->next_seq - rng_below(&w->rng, MIN(m->next_seq, (uint64_t) 8));
        ret[1] = rng_chance(&w->rng, 300) ? seq : 0;
    } else if (rng_chance(&w->rng, has_batch && jm_schedule_of(m, j) != 0 ? 500 : 850)) {
        child = find_child(m, j, has_batch ? is_batch : is_any);
        callback = child && has_batch ? find_child(m, j, is_callback) : NULL;
        ret[0] = child ? child->seq : 0;
        ret[1] = callback ? callback->seq : 0;
    }
}

/* ---- the actor ------------------------------------------------------------------------------- */

/* Returns a recent job that is @wanted, or NULL. */
static const struct jm_job *choose(struct request *r, bool (*wanted)(const struct jm_job *)) {
    const uint64_t end = r->model->next_seq;

    for (uint64_t seq = end - 1; seq > 0 && end - seq <= WINDOW; seq--) {
        const struct jm_job *j = job_model_find(r->model, seq);

        if (j && wanted(j) && rng_chance(&r->world->rng, 500))
            return j;
    }
    return NULL;
}

static bool has_waiting_run(const struct job_model *m) {
    const struct jm_job *j = m->waiting;

    while (j && (!j->spec.wants.task[0] || jm_schedule_of(m, j) == 0))
        j = j->next;
    return j;
}

/* These parents leave the few slots of the application workers to the runs of schedules. */
static void submit_parent(struct request *r) {
    struct rng *rng = &r->world->rng;
    Chronos__V1__JobSpec *spec = draw_plain(r, rng, "parent");

    if (spec->payload_case != CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK || has_waiting_run(r->model))
        return;
    if (rng_chance(rng, 300))
        spec->total_timeout_ms = (int64_t) rng_range(rng, 100, 1500);
    if (rng_chance(rng, 250))
        make_unique(r->world, rng, spec);
    r->items[r->count++] = sim_job_item(r->world, spec);
}

static bool is_started_task(const struct jm_job *j) {
    return j->attempt > 0 && j->spec.wants.task[0];
}

/* Submits for a lost, finished or unknown attempt, or without one, as the CLI does. */
static void submit_stray(struct request *r) {
    struct rng *rng = &r->world->rng;
    const bool has_token = rng_chance(rng, 750);

    r->parent = choose(r, has_token ? is_started_task : is_any);
    if (!r->parent)
        return;
    if (has_token) {
        const size_t count = r->parent->versions_count;

        r->token = r->parent->versions[count - 1 - rng_below(rng, MIN(count, (size_t) 6))].token;
        r->token += rng_chance(rng, 150);
    }
    (plan_of(r->world, r->parent) == PLAN_BATCH ? add_batch : add_jobs)(r);
    if (rng_chance(rng, 100))
        r->items[0]->parent->job_seq = UINT32_MAX;
}

static bool is_waiting_parent(const struct jm_job *j) {
    return j->state < JM_STATE(COMPLETED) && j->awaits_child;
}

static bool is_awaited_child(const struct jm_job *j) {
    return j->state < JM_STATE(COMPLETED) && j->family.is_returned;
}

static void cancel(struct request *r) {
    const struct jm_job *j =
        choose(r, rng_chance(&r->world->rng, 600) ? is_waiting_parent : is_awaited_child);

    if (j)
        sim_job_cancel(r->node, j->seq);
}

static bool can_retry(const struct jm_job *j) {
    return j->state > JM_STATE(COMPLETED) && j->retried_as == 0 && !j->run && !j->item_of;
}

static bool is_failed_parent(const struct jm_job *j) {
    return can_retry(j) && j->family.has_children;
}

static bool is_failed_child(const struct jm_job *j) {
    return can_retry(j) && j->family.parent != 0 && (j->family.is_returned || j->member_of != 0);
}

static bool is_failed_batch_of_run(const struct jm_job *j) {
    return can_retry(j) && j->family.schedule != 0;
}

static void retry(struct request *r) {
    static bool (*const kinds[])(const struct jm_job *) = {is_failed_parent, is_failed_parent,
                                                           is_failed_child, is_failed_batch_of_run};
    struct rng *rng = &r->world->rng;
    const struct jm_job *j = choose(r, kinds[rng_below(rng, ARRAY_LEN(kinds))]);

    if (!j)
        return;
    r->items[0] = sim_new(r->world, &chronos__internal__v1__submit_job_item__descriptor);
    r->items[0]->retry_of = j->seq;
    r->items[0]->from_start = rng_chance(rng, 200);
    r->count = 1;
}

static void manage_workflows(struct request *r) {
    if (sim_has(r->world, SIM_WORKFLOWS))
        (rng_chance(&r->world->rng, 300) ? sim_trigger_workflows
                                         : sim_workflow_runs_manage)(r->node);
}

void sim_families_manage(struct sim_node *n) {
    static void (*const actions[])(struct request *) = {
        submit_parent, submit_parent, submit_parent, submit_parent, submit_stray,
        cancel,        retry,         retry,         retry,         manage_workflows};
    struct request r = request_at(n);

    actions[rng_below(&r.world->rng, ARRAY_LEN(actions))](&r);
    submit(&r);
}
