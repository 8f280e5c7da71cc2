/* An actor that submits several jobs in one command, as a scoped or an unscoped caller.
 *
 * The batches draw on few unique and idempotency keys, so that the keys collide within and across
 * scopes. The model judges every result. */
#include "sim/checkers/checker_model.h"

#define ITEMS_MAX 4
#define KEY_WINDOW 4 /* the newest idempotency keys, which are still in use */
#define REQUESTS_PER_KEY 3
#define BATCH_KEYS 4

/* Returns the text of the key with the number @key. A third of the keys belong to batches. */
static char *key_text(struct world *w, uint64_t key) {
    unsigned long long batch = key / BATCH_KEYS, position = key % BATCH_KEYS;

    if (batch % 3 != 0)
        return sim_format(w, "%sb-%llu", key % 2 == 0 ? "~auto:" : "", (unsigned long long) key);
    return batch % 2 == 0 ? sim_format(w, "~auto:%llu/%llu", batch, position)
                          : sim_format(w, "batch-%032llx-%llu", batch, position);
}

/* The specification follows from the key and a small number, so a request is often repeated. Now
 * and then, the key is one of an earlier request, which may have expired. */
static Chronos__Internal__V1__SubmitJobItem *draw_keyed(struct sim_node *n, size_t position) {
    struct world *w = n->world;
    uint64_t newest = w->batch_keys++ / 2 + rng_below(&w->rng, KEY_WINDOW);
    uint64_t key = rng_chance(&w->rng, 200) ? rng_below(&w->rng, newest + 1) : newest;
    const uint64_t request[] = {w->o.seed, key, rng_below(&w->rng, REQUESTS_PER_KEY)};
    struct rng rng = rng_seed(job_model_hash(request, sizeof(request)));
    Chronos__Internal__V1__SubmitJobItem *item =
        sim_job_item(w, sim_job_spec_draw(n, &rng, SIM_JOB_IN_BATCH, "batch", position));
    uint64_t *hash = sim_alloc(w, sizeof(*hash));

    *hash = job_model_hash(item->spec.data, item->spec.len);
    item->idempotency_key = key_text(w, key);
    item->request_hash = (ProtobufCBinaryData){.data = (uint8_t *) hash, .len = sizeof(*hash)};
    return item;
}

void sim_batch_submit(struct sim_node *n) {
    Chronos__Internal__V1__LogCommand command = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__SubmitJob body = CHRONOS__INTERNAL__V1__SUBMIT_JOB__INIT;
    Chronos__Internal__V1__SubmitJobItem *items[ITEMS_MAX];
    struct world *w = n->world;
    bool keyed = rng_chance(&w->rng, 500);

    body.items = items;
    body.n_items = rng_range(&w->rng, 1, ITEMS_MAX);
    for (size_t i = 0; i < body.n_items; i++)
        items[i] =
            keyed ? draw_keyed(n, i)
                  : sim_job_item(w, sim_job_spec_draw(n, &w->rng, SIM_JOB_IN_BATCH, "batch", i));
    if (sim_level(n) >= FSM_TRACE_LEVEL && sim_has(w, SIM_OPAQUE_FIELDS)) {
        items[0]->traceparent = sim_text("00-11111111111111111111111111111111-2222222222222222-01");
        items[0]->tracestate = sim_text("vendor=1");
    }
    command.body_case = SIM_BODY(SUBMIT_JOB);
    command.submit_job = &body;
    command.caller = sim_caller(n, "", rng_chance(&w->rng, 500));
    sim_propose(n, &command, keyed ? REPLICA_RETRY_SAFE : 0U);
}

/* Submits a task with two upstream jobs. The failure of the first one starts it, and the second one
 * finishes later, so its inputs can change between two attempts. */
void sim_failure_handler_submit(struct sim_node *n) {
    Chronos__Internal__V1__LogCommand command = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__SubmitJob body = CHRONOS__INTERNAL__V1__SUBMIT_JOB__INIT;
    Chronos__Internal__V1__SubmitJobItem *items[3];
    struct world *w = n->world;
    char *after[] = {sim_text("#0"), sim_text("#1")};

    if (!sim_has(w, SIM_DEPENDENCIES) || !sim_has(w, SIM_TIMING) || !sim_has(w, SIM_BATCHES))
        return;
    for (size_t i = 0; i < ARRAY_LEN(items); i++) {
        Chronos__V1__JobSpec *spec = sim_job_spec_draw(n, &w->rng, SIM_JOB_IN_BULK, "handled", i);

        spec->payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK;
        spec->task = sim_new(w, &chronos__v1__task__descriptor);
        spec->task->name = sim_text(i < ARRAY_LEN(after) ? "unknown" : "add");
        spec->queue_timeout_ms = i == 0 ? 1 : i == 1 ? (int64_t) rng_range(&w->rng, 50, 600) : 0;
        spec->delay_ms = spec->total_timeout_ms = 0;
        spec->max_attempts = 3;
        if (i == ARRAY_LEN(after)) {
            spec->after = after;
            spec->n_after = ARRAY_LEN(after);
            spec->when = CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ANY_FAILED;
        }
        items[i] = sim_job_item(w, spec);
    }
    body.items = items;
    body.n_items = ARRAY_LEN(items);
    command.body_case = SIM_BODY(SUBMIT_JOB);
    command.submit_job = &body;
    sim_propose(n, &command, 0);
}
