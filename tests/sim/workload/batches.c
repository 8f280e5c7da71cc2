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
