/* What clients ask of a job beyond running it - whom it follows, which worker may have it - and the
 * labels that workers have.
 *
 * Drawn from the seed and the number of the operation, not from the world's stream of chance: the
 * worlds without wishes stay what they were. Thread: one. */
#include "sim/checkers/checker_model.h"

#define FOLLOWS_PERMILLE 250 /* worlds */
#define PLACES_PERMILLE 200
#define NEWEST 30 /* operations among which it looks for whom to follow */
#define TRIES 6

static const struct {
    const char *require, *prefer, *host;
} places[] = {
    {"gpu=true", "", ""}, {"zone in (a,b)", "gpu", ""},
    {"zone=c", "", ""},   {"gpu!=true, zone!=a", "", ""}, /* also where there is no such label */
    {"", "zone=b", ""},   {"zone not in (a, c)", "", ""},
    {"", "", "worker1"},  {"gpu", "", "worker2"},
    {"", "", "worker9"}, /* there is none */
};

void sim_wishes_draw(struct world *w) {
    struct rng rng = rng_seed(w->o.seed ^ 0x776973686573ULL);

    w->follows = rng_chance(&rng, FOLLOWS_PERMILLE);
    w->places = rng_chance(&rng, PLACES_PERMILLE);
    if (w->checker.model && w->checker.model->recording)
        w->follows = w->places = false; /* a history knows one job of each submit, which waits until
                                           a client's cancel */
}

static bool is_named(const struct sim_wishes *x, uint64_t seq) {
    for (unsigned i = 0; i < x->after_count; i++)
        if (x->after[i] == seq)
            return true;
    return false;
}

/* Some that were acknowledged; for a chain one that follows others itself. */
static void draw_leaders(const struct world *w, struct rng *rng, struct sim_wishes *x) {
    unsigned wanted = (unsigned) rng_range(rng, 1, SIM_AFTER_MAX);
    bool chain = rng_chance(rng, 400);

    x->when = (unsigned) rng_below(rng, 3);
    for (unsigned i = 0; i < TRIES && x->after_count < wanted && w->ops_count > 0; i++) {
        unsigned back = (unsigned) rng_range(rng, 1, MIN(w->ops_count, NEWEST));
        const struct sim_op *op = &w->ops[w->ops_count - back];

        if (op->state == OP_ACKED && !is_named(x, op->job_seq) &&
            (!chain || op->wishes.after_count > 0 || i > TRIES / 2))
            x->after[x->after_count++] = op->job_seq;
    }
}

void sim_wishes_of(const struct world *w, const struct sim_node *n, struct sim_op *op) {
    struct rng rng = rng_seed(w->o.seed ^ (op->number + 1) * 0x9e3779b97f4a7c15ULL);

    op->wishes = (struct sim_wishes){0};
    if (fsm_feature_level(replica_fsm(n->replica)) < 2)
        return; /* the API refuses it */
    if (w->follows && rng_chance(&rng, 400))
        draw_leaders(w, &rng, &op->wishes);
    if (w->places && rng_chance(&rng, 400))
        op->wishes.place = 1 + (unsigned) rng_below(&rng, ARRAY_LEN(places));
    if (w->places && (op->wishes.place == 0 || !places[op->wishes.place - 1].host[0]))
        op->wishes.each = rng_chance(&rng, 80);
}

static char *text(const char *s) {
    return (char *) (uintptr_t) s; /* protobuf-c only reads it */
}

size_t sim_wishes_encode(const struct sim_op *op, uint8_t out[SIM_WISHES_BYTES]) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    const struct sim_wishes *x = &op->wishes;
    char ids[SIM_AFTER_MAX][JOB_ID_BYTES_MAX], *after[SIM_AFTER_MAX];

    for (unsigned i = 0; i < x->after_count; i++) {
        job_id_format(x->after[i], ids[i]);
        after[i] = ids[i];
    }
    spec.after = after;
    spec.n_after = x->after_count;
    spec.when = (Chronos__V1__DependencyRule) x->when;
    if (x->place > 0) {
        spec.require = text(places[x->place - 1].require);
        spec.prefer = text(places[x->place - 1].prefer);
        spec.host = text(places[x->place - 1].host);
    }
    spec.run_on = x->each ? CHRONOS__V1__RUN_ON__RUN_ON_EACH : CHRONOS__V1__RUN_ON__RUN_ON_ONE;
    ASSERT(chronos__v1__job_spec__get_packed_size(&spec) <= SIM_WISHES_BYTES);
    return chronos__v1__job_spec__pack(&spec, out);
}

void sim_worker_label(const struct sim_worker *wk, struct sim_labels *x,
                      Chronos__V1__WorkerHello *h) {
    if (!wk->world->places)
        return;
    x->zone[0] = (char) ('a' + (wk->slot + wk->starts / 2) % 3); /* moves with every second start */
    x->zone[1] = '\0';
    for (unsigned i = 0; i < ARRAY_LEN(x->entries); i++) {
        chronos__v1__worker_hello__labels_entry__init(&x->entries[i]);
        x->at[i] = &x->entries[i];
    }
    x->entries[0].key = text("zone");
    x->entries[0].value = x->zone;
    x->entries[1].key = text("gpu");
    x->entries[1].value = text("true");
    h->labels = x->at;
    h->n_labels = wk->slot % 2 == 0 ? 2 : 1;
}
