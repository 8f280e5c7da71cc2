/* Sends and reads broadcasts. See broadcasts.h.
 *
 * J103: the network may lose, repeat and reorder broadcasts, so only those that the reader's own
 * node has accepted must arrive once and in order. No broadcast is altered or changes its queue. */
#include "sim/checkers/checker_model.h"

#include <inttypes.h>
#include <string.h>

static const char *const queues[SIM_CHANNELS] = {"events", "events.other"};

struct payload {
    uint64_t channel, number, slot, life;
    uint64_t hash; /* of the other fields */
};

struct reading {
    struct sim_node *node;
    unsigned channel;
    uint64_t capacity; /* the response has space for this many more broadcasts */
    uint64_t own;      /* it has this many that the node has accepted itself */
    uint64_t last_own;
    bool is_first;
};

static uint64_t hash_of(const struct payload *p) {
    return job_model_hash(p, offsetof(struct payload, hash));
}

static bool has_reader_at(const struct sim_channel *c, struct sim_node *n) {
    return c->cursor.epoch != 0 && c->slot == n->slot && c->life == n->life &&
           !mono_reached(sim_clock_mono(n), c->until);
}

static void send_one(struct sim_node *n, unsigned channel) {
    struct sim_channel *c = &n->world->channels[channel];
    struct payload p = {
        .channel = channel, .number = c->sent + 1, .slot = n->slot, .life = n->life};

    p.hash = hash_of(&p);
    if (broadcasts_send(n->replica, queues[channel], slice_of(&p, sizeof(p)))) {
        c->sent++;
        c->owed += has_reader_at(c, n);
    } else if (has_reader_at(c, n)) {
        sim_fail(n->world, "node %u discards a broadcast although it has a reader", n->slot + 1);
    }
}

static bool take(void *arg, struct slice data) {
    struct reading *r = arg;
    struct sim_node *n = r->node;
    struct payload p = {0};
    bool is_own;

    if (r->capacity == 0)
        return false;
    r->capacity--;
    memcpy(&p, data.data, MIN(data.len, sizeof(p)));
    is_own = p.slot == n->slot && p.life == n->life;
    if (data.len != sizeof(p) || p.hash != hash_of(&p) || p.channel != r->channel ||
        p.number > n->world->channels[r->channel].sent)
        sim_fail(n->world, "node %u returns a broadcast that was not sent to %s", n->slot + 1,
                 queues[r->channel]);
    else if (r->is_first || (is_own && p.number <= r->last_own))
        sim_fail(n->world, "node %u returns the old broadcast %" PRIu64, n->slot + 1, p.number);
    sim_count(n->world, is_own ? SIM_STAT_BROADCASTS_LOCAL : SIM_STAT_BROADCASTS_REMOTE);
    r->own += is_own;
    r->last_own = is_own ? p.number : r->last_own;
    return true;
}

/* Reads all new broadcasts in small responses. */
static void read_all(struct sim_node *n, unsigned channel) {
    struct world *w = n->world;
    struct sim_channel *c = &w->channels[channel];
    struct reading r = {.node = n, .channel = channel, .is_first = c->cursor.epoch == 0};
    const bool continues = has_reader_at(c, n);

    do
        r.capacity = rng_range(&w->rng, 1, 3);
    while (broadcasts_read(n->replica, queues[channel], &c->cursor, take, &r) && !w->failed);
    if (continues && r.own != c->owed)
        sim_fail(w, "node %u returns %" PRIu64 " of its %" PRIu64 " new broadcasts", n->slot + 1,
                 r.own, c->owed);
    c->slot = n->slot;
    c->life = n->life;
    c->until = mono_add_ms(sim_clock_mono(n), BROADCASTS_KEEP_MS);
    c->owed = 0;
}

void sim_broadcasts_exchange(struct sim_node *n) {
    struct world *w = n->world;

    for (unsigned i = 0; i < SIM_CHANNELS; i++) {
        struct sim_channel *c = &w->channels[i];

        if (rng_chance(&w->rng, 20))
            c->cursor = (struct broadcast_cursor){0}; /* another reader starts */
        if (rng_chance(&w->rng, c->cursor.epoch == 0 || c->slot == n->slot ? 700 : 100))
            read_all(n, i);
        for (uint64_t left = rng_below(&w->rng, 3); left > 0; left--)
            send_one(n, i);
    }
}
