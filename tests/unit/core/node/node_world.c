#include "unit/core/node/node_world.h"

#include "sim/checkers/stale_controllers.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>
#include <errno.h>

#include "base/rand.h"
#include "core/controllers/controllers.h"
#include "unit/core/fsm/log_commands.h"
#include "sim/fakes/kv_mem.h"

#include "chronos/internal/v1/peer.pb-c.h"

#define ROUNDS_MAX 100000

static struct node_world *space_world; /* of the test that runs */

static struct mono fake_mono(void *ctx) {
    const struct node_world_node *n = ctx;

    return (struct mono){.ns = n->world->now_ns};
}

static struct wall fake_wall(void *ctx) {
    const struct node_world_node *n = ctx;

    return (struct wall){.ms = 1700000000000 + (int64_t) (n->world->now_ns / NS_PER_MS) +
                               n->wall_off_ms};
}

static uint64_t fake_random(void *ctx) {
    struct node_world_node *n = ctx;

    return n->random += 0x9e3779b97f4a7c15ULL;
}

static int fake_space(void *ctx, struct disk_usage *ret) {
    struct node_world_node *n = NULL;

    /* The disk's context is the simulated disk: find whose it is. */
    for (unsigned i = 0; space_world && i < space_world->count; i++)
        if (space_world->nodes[i].disk &&
            sim_disk_interface(space_world->nodes[i].disk)->ctx == ctx)
            n = &space_world->nodes[i];
    assert_non_null(n);
    *ret = (struct disk_usage){.total_bytes = n->disk_total > 0 ? n->disk_total : 1ULL << 40};
    ret->free_bytes = n->disk_total > 0 ? n->disk_free : ret->total_bytes;
    return 0;
}

static void queue_message(struct node_world *w, struct node_world_message m) {
    assert_true(w->tail - w->head < NODE_WORLD_MESSAGES);
    w->queue[w->tail++ % NODE_WORLD_MESSAGES] = m;
}

static bool fake_send_bulk(void *ctx, uint64_t to, struct bytes *payload) {
    struct node_world_node *n = ctx;
    struct node_world *w = n->world;

    if (n->bulk_full || !n->link[to - 1]) {
        (void) bytes_unref(payload);
        return false;
    }
    w->bulk_sent++;
    if (w->cut[n->id - 1][to - 1] || w->lose_bulk) {
        w->bulk_lost++;
        (void) bytes_unref(payload);
        return true;
    }
    w->bulk_bytes += payload->len;
    w->bulk_bytes_max = MAX(w->bulk_bytes_max, w->bulk_bytes);
    queue_message(w, (struct node_world_message){n->id, to, true, payload});
    return true;
}

/* Consumes @payload and returns the same message without the facts about divergence and stalls. */
static struct bytes *without_newer_facts(struct bytes *payload) {
    Chronos__Internal__V1__PeerMessage *m =
        chronos__internal__v1__peer_message__unpack(NULL, payload->len, payload->data);

    assert_non_null(m);
    if (m->facts) {
        chronos__internal__v1__divergence_facts__free_unpacked(TAKE_PTR(m->facts->divergence),
                                                               NULL);
        m->facts->write_ms = m->facts->wait_ms = m->facts->others_write_ms = 0;
        m->facts->stall_quarantined = false;
        payload->len = (uint32_t) chronos__internal__v1__peer_message__pack(m, payload->data);
    }
    chronos__internal__v1__peer_message__free_unpacked(m, NULL);
    return payload;
}

static void fake_send(void *ctx, uint64_t to, struct bytes *payload) {
    struct node_world_node *n = ctx;
    struct node_world *w = n->world;

    if (!n->link[to - 1] || w->cut[n->id - 1][to - 1]) {
        (void) bytes_unref(payload);
        return;
    }
    if (n->older_version || w->nodes[to - 1].older_version)
        payload = without_newer_facts(payload);
    queue_message(w, (struct node_world_message){n->id, to, false, payload});
}

static int fake_set_peer(void *ctx, uint64_t id, const char *address, const char *other) {
    struct node_world_node *n = ctx;

    assert_true(id > 0 && id <= NODE_WORLD_MAX && id != n->id);
    n->peer_set[id - 1] = true;
    (void) snprintf(n->peer_address[id - 1][0], sizeof(n->peer_address[0][0]), "%s", address);
    (void) snprintf(n->peer_address[id - 1][1], sizeof(n->peer_address[0][1]), "%s", other);
    return 0;
}

static void fake_remove_peer(void *ctx, uint64_t id) {
    struct node_world_node *n = ctx;

    assert_true(n->peer_set[id - 1]);
    n->peer_set[id - 1] = false;
    n->link[id - 1] = false;
    n->world->nodes[id - 1].reset[n->id - 1] = true;
}

/* NODE_WORLD_LOG=1 shows what the nodes log. */
static void fake_log(void *ctx, enum log_level level, const char *msg, const char *fields) {
    const struct node_world_node *n = ctx;

    if (getenv("NODE_WORLD_LOG"))
        (void) fprintf(stderr, "%8llu n%llu %s %s %s\n",
                       (unsigned long long) (n->world->now_ns / NS_PER_MS),
                       (unsigned long long) n->id, log_level_to_string(level), msg, fields);
}

void node_world_init(struct node_world *w, unsigned count) {
    memset(w, 0, sizeof(*w));
    space_world = w;
    w->count = count;
    w->now_ns = NS_PER_S;
    replica_options_default(&w->options, 1, 1);
    w->options.controllers = controllers_all;
    w->options.fsm.write_step_records = SIZE_MAX; /* a pause would need time to pass */
    w->options.wal.segment_bytes = WAL_SEGMENT_BYTES_MIN;
    w->options.wal.spare_segments = 1;
    w->options.client_address = "node:1";
    for (unsigned i = 0; i < count; i++) {
        struct node_world_node *n = &w->nodes[i];

        n->world = w;
        n->id = n->random = i + 1;
        n->zones[0].name = "Europe/Berlin";
        n->log = (struct logger){
            .level = getenv("NODE_WORLD_LOG") ? LOG_INFO : LOG_ERROR, .sink = fake_log, .ctx = n};
        (void) snprintf(n->address, sizeof(n->address), "n%u:7", i + 1);
    }
}

/* Told of one node, as an operator would. */
static void hint(const struct node_world_node *n, struct raft_config *hints) {
    const struct node_world *w = n->world;
    uint64_t id = n->told_of ? n->told_of : n->id == 1 ? 2 : 1;

    hints->count = 1;
    hints->members[0].id = id;
    (void) snprintf(hints->members[0].address, sizeof(hints->members[0].address), "%s",
                    w->nodes[id - 1].address);
}

int node_world_start(struct node_world *w, unsigned slot, struct errtext *reterr) {
    struct node_world_node *n = &w->nodes[slot];
    struct replica_options o = w->options;
    struct raft_config hints = {0};
    char client[64];
    struct env env = {
        .clock = {.mono = fake_mono, .wall = fake_wall, .ctx = n},
        .random = {.next = fake_random, .ctx = n},
        .disk_queue = {.submit = held_jobs_submit, .ctx = &n->jobs},
        .bulk_queue = {.submit = held_jobs_submit, .ctx = &n->bulk},
        .peers = {.send = fake_send,
                  .send_bulk = fake_send_bulk,
                  .set_peer = fake_set_peer,
                  .remove_peer = fake_remove_peer,
                  .ctx = n},
        .zones = fake_zones(n->zones),
        .log = &n->log,
    };

    assert_null(n->replica);
    if (!n->disk) {
        assert_int_equal(sim_disk_new(&n->disk), 0);
        assert_int_equal(kv_mem_new(0, &n->kv), 0);
    }
    memset(n->peer_set, 0, sizeof(n->peer_set));
    n->disk_ops = *sim_disk_interface(n->disk)->ops;
    n->disk_ops.space = fake_space;
    env.disk = (struct disk){.ops = &n->disk_ops, .ctx = sim_disk_interface(n->disk)->ctx};
    o.id = o.raft.id = n->id;
    o.raft.seed = n->id * 7919;
    o.bootstrap = n->joins ? NULL : &w->config;
    o.join = n->joins;
    if (w->servers) {
        (void) snprintf(client, sizeof(client), "client-%s", n->address);
        o.peer_address = n->address;
        o.client_address = client;
        hint(n, &hints);
        o.hints = n->joins ? &hints : NULL;
    }
    return replica_open(&o, &env, n->kv, &n->replica, reterr);
}

/* ---- links ----------------------------------------------------------------------------------- */

/* @from says hello to @to. Without servers only a node that nobody has added yet hears it. */
static bool hello_accepted(struct node_world_node *from, struct node_world_node *to) {
    struct replica_hello h = {.node_id = from->id,
                              .version = replica_settings(from->replica)->version,
                              .peer_address = from->address,
                              .client_address = ""};
    struct errtext why = {0};
    bool final = false;

    if (from->world->servers)
        memcpy(h.disk, replica_disk(from->replica), sizeof(h.disk));
    else if (!to->joins || replica_applied(to->replica) > 0)
        return true;
    if (replica_check_hello(to->replica, &h, &final, &why) == 0)
        return true;
    from->refusals++;
    if (final)
        replica_on_refused(from->replica, to->id, why.s);
    return false;
}

static bool lives(const struct node_world_node *n) {
    return n->replica && replica_failed(n->replica, NULL) == 0;
}

static bool wants_link(const struct node_world_node *n, const struct node_world_node *to) {
    const char(*told)[32] = n->peer_address[to->id - 1];

    return n->replica && to->replica && n->peer_set[to->id - 1] &&
           (strcmp(told[0], to->address) == 0 || strcmp(told[1], to->address) == 0);
}

static void drop_link(struct node_world_node *n, unsigned to) {
    if (n->link[to] && n->replica && n->peer_set[to])
        replica_on_peer_link(n->replica, to + 1, false);
    n->link[to] = false;
}

static bool make_link(struct node_world_node *n, struct node_world_node *to) {
    unsigned slot = (unsigned) to->id - 1;
    bool wanted = wants_link(n, to) && !n->reset[slot];

    n->reset[slot] = false; /* dialled again the next time */
    if (wanted == n->link[slot])
        return false;
    if (!wanted) {
        drop_link(n, slot);
        return true;
    }
    if (!lives(n) || !lives(to) || n->world->now_ns < n->dial_at[slot])
        return false;
    if (!hello_accepted(n, to) || !hello_accepted(to, n)) {
        n->dial_at[slot] = n->world->now_ns + 1; /* an accepted hello wakes its node */
        return false;
    }
    n->link[slot] = true;
    replica_on_peer_link(n->replica, to->id, true);
    return true;
}

static bool make_links(struct node_world *w) {
    bool moved = false;

    for (unsigned i = 0; i < w->count; i++)
        for (unsigned k = 0; k < w->count; k++)
            moved = (i != k && make_link(&w->nodes[i], &w->nodes[k])) || moved;
    return moved;
}

static void default_config(struct node_world *w) {
    w->config.count = w->count;
    for (unsigned i = 0; i < w->count; i++) {
        struct raft_member *m = &w->config.members[i];

        m->id = i + 1;
        m->flags = RAFT_MEMBER_VOTER;
        (void) snprintf(m->address, sizeof(m->address), "%s", w->nodes[i].address);
    }
}

void node_world_open(struct node_world *w) {
    if (w->config.count == 0)
        default_config(w);
    for (unsigned i = 0; i < w->count; i++) {
        struct node_world_node *n = &w->nodes[i];
        struct errtext why = {0};

        n->joins = !raft_config_find(&w->config, n->id);
        if (node_world_start(w, i, &why) != 0)
            fail_msg("node %u: %s", i + 1, why.s);
    }
}

static bool run_jobs(struct node_world_node *n) {
    bool moved = !n->hold_disk && held_jobs_run(&n->jobs);

    if (n->hold_bulk || (n->bulk_counted && n->bulk_budget == 0))
        return moved;
    if (!held_jobs_run(&n->bulk))
        return moved;
    n->bulk_budget -= n->bulk_counted;
    return true;
}

static void finish_jobs(struct node_world_node *n) {
    n->hold_disk = n->hold_bulk = n->bulk_counted = false;
    while (run_jobs(n))
        continue;
}

static int dead_get(struct kv *kv, struct slice key, struct buf *out) {
    (void) kv;
    (void) key;
    (void) out;
    return ERR_CRASHED;
}

static int dead_write(struct kv *kv, const struct kv_op *ops, size_t n) {
    (void) kv;
    (void) ops;
    (void) n;
    return ERR_CRASHED;
}

static int dead_call(struct kv *kv) {
    (void) kv;
    return ERR_CRASHED;
}

static int dead_verify(struct kv *kv, struct errtext *reterr) {
    (void) kv;
    (void) reterr;
    return ERR_CRASHED;
}

static int dead_iter(struct kv *kv, const struct kv_range *range, struct kv_iter **ret) {
    (void) kv;
    (void) range;
    (void) ret;
    return ERR_CRASHED;
}

static void dead_drop(struct kv *kv) {
    (void) kv;
}

static uint64_t dead_bytes(struct kv *kv) {
    (void) kv;
    return 0;
}

/* A store whose power is gone. */
static const struct kv_ops dead_kv = {
    .get = dead_get,
    .write = dead_write,
    .write_behind = dead_write,
    .flush = dead_call,
    .verify = dead_verify,
    .iter_open = dead_iter,
    .stage_begin = dead_call,
    .stage_write = dead_write,
    .stage_commit = dead_call,
    .stage_adopt = dead_call,
    .stage_drop = dead_drop,
    .disk_bytes = dead_bytes,
};

/* The process of node @slot is gone, with what was on the way from it and to it. */
static void gone(struct node_world *w, unsigned slot) {
    struct node_world_node *n = &w->nodes[slot];

    n->replica = replica_free(n->replica);
    for (size_t i = w->head; i != w->tail; i++) {
        struct node_world_message *m = &w->queue[i % NODE_WORLD_MESSAGES];

        if (m->from == n->id || m->to == n->id)
            m->to = 0;
    }
    for (unsigned k = 0; k < w->count; k++) {
        drop_link(&w->nodes[k], slot);
        n->link[k] = false;
    }
}

void node_world_stop(struct node_world *w, unsigned slot) {
    finish_jobs(&w->nodes[slot]);
    gone(w, slot);
}

void node_world_crash(struct node_world *w, unsigned slot, enum sim_disk_model model,
                      size_t keep_batches) {
    struct node_world_node *n = &w->nodes[slot];
    const struct kv_ops *ops = n->kv->ops;
    struct rng rng = {.state = slot + 1};

    /* Power first: the jobs under way then do nothing any more, and the process goes. */
    sim_disk_crash(n->disk, &rng, model);
    n->kv->ops = &dead_kv;
    finish_jobs(n);
    gone(w, slot);
    n->kv->ops = ops;
    kv_mem_crash(n->kv, keep_batches);
}

void node_world_restart(struct node_world *w, unsigned slot) {
    struct errtext why = {0};

    if (node_world_start(w, slot, &why) != 0)
        fail_msg("node %u does not start: %s", slot + 1, why.s);
}

static bool deliver(struct node_world *w) {
    struct node_world_message m;

    if (w->head == w->tail || w->hold_delivery)
        return false;
    m = w->queue[w->head++ % NODE_WORLD_MESSAGES];
    if (m.bulk)
        w->bulk_bytes -= m.payload->len;
    if (m.to > 0 && w->nodes[m.to - 1].replica && w->nodes[m.from - 1].link[m.to - 1])
        replica_on_peer_message(w->nodes[m.to - 1].replica, m.from, bytes_slice(m.payload));
    (void) bytes_unref(m.payload);
    return true;
}

/* Its jobs and its turn. True when something moved. */
static bool step(struct node_world *w, unsigned slot) {
    struct node_world_node *n = &w->nodes[slot];
    struct errtext why = {0};
    bool moved;
    int rc;

    if (!n->replica || (n->may_fail && replica_failed(n->replica, NULL) != 0))
        return false;
    moved = run_jobs(n);
    if (replica_wants_turn(n->replica) || replica_deadline(n->replica).ns <= w->now_ns) {
        replica_turn(n->replica);
        moved = true;
    }
    rc = replica_failed(n->replica, &why);
    if (rc == 0 || n->may_fail)
        return moved;
    if (!w->servers)
        fail_msg("node %u failed: %s", slot + 1, why.s);
    n->failed = rc;
    n->failure = why;
    node_world_stop(w, slot);
    return true;
}

void node_world_settle(struct node_world *w) {
    bool moved = true;

    for (int rounds = 0; moved; rounds++) {
        assert_true(rounds < ROUNDS_MAX);
        moved = make_links(w);
        for (unsigned i = 0; i < w->count; i++)
            moved = step(w, i) || moved;
        moved = deliver(w) || moved;
    }
    for (unsigned i = 0; i < w->count; i++) {
        struct errtext why;

        if (w->nodes[i].replica && stale_controllers_found(w->nodes[i].replica, &why))
            fail_msg("node %u: %s", i + 1, why.s);
    }
}

void node_world_run(struct node_world *w, uint64_t ms) {
    uint64_t end = w->now_ns + ms * NS_PER_MS;

    for (;;) {
        uint64_t next = end;

        node_world_settle(w);
        for (unsigned i = 0; i < w->count; i++)
            if (lives(&w->nodes[i]))
                next = MIN(next, replica_deadline(w->nodes[i].replica).ns);
        if (w->now_ns >= end)
            return;
        w->now_ns = MAX(next, w->now_ns + 1);
    }
}

int node_world_leader(const struct node_world *w) {
    for (unsigned i = 0; i < w->count; i++)
        if (w->nodes[i].replica && raft_role(replica_raft(w->nodes[i].replica)) == RAFT_LEADER &&
            raft_leader_ready(replica_raft(w->nodes[i].replica)))
            return (int) i;
    return -1;
}

unsigned node_world_lead(struct node_world *w) {
    for (int tries = 0; tries < 1000; tries++) {
        int leader;

        node_world_run(w, 10);
        leader = node_world_leader(w);
        if (leader >= 0)
            return (unsigned) leader;
    }
    fail_msg("no leader after 10 s");
    return 0;
}

unsigned node_world_begin(struct node_world *w, unsigned count) {
    node_world_init(w, count);
    node_world_open(w);
    return node_world_lead(w);
}

void node_world_cut_off(struct node_world *w, unsigned slot, bool cut) {
    for (unsigned i = 0; i < w->count; i++)
        w->cut[i][slot] = w->cut[slot][i] = i != slot && cut;
}

void node_world_close(struct node_world *w) {
    for (; w->head != w->tail; w->head++)
        (void) bytes_unref(w->queue[w->head % NODE_WORLD_MESSAGES].payload);
    for (unsigned i = 0; i < w->count; i++) {
        struct node_world_node *n = &w->nodes[i];

        if (!n->disk)
            continue;
        finish_jobs(n);
        n->replica = replica_free(n->replica);
        n->kv->ops->close(n->kv);
        assert_int_equal(sim_disk_open_handles(n->disk), 0);
        (void) sim_disk_free(n->disk);
    }
    for (; w->head != w->tail; w->head++)
        (void) bytes_unref(w->queue[w->head % NODE_WORLD_MESSAGES].payload);
}

/* ---- calls ---------------------------------------------------------------------------------- */

void answer_proposed(void *arg, const struct replica_proposed *res) {
    struct answer *a = arg;

    a->count++;
    a->status = res->status;
    a->index = res->index;
    a->code = -1;
    a->at_ns = a->world->now_ns;
    if (res->status == REPLICA_OK && res->output->results_count > 0) {
        a->code = (int) res->output->results[0].code;
        a->job_seq = res->output->results[0].job_seq;
    }
}

void answer_read(void *arg, enum replica_status status, uint64_t index) {
    struct answer *a = arg;

    a->count++;
    a->status = status;
    a->index = index;
    a->at_ns = a->world->now_ns;
}

struct mono node_world_in_ms(const struct node_world *w, uint64_t ms) {
    return (struct mono){.ns = w->now_ns + ms * NS_PER_MS};
}

int node_world_propose(struct node_world *w, unsigned slot, struct bytes *command, unsigned flags,
                       struct mono deadline, struct answer *a) {
    *a = (struct answer){.world = w, .code = -1};
    return replica_propose(w->nodes[slot].replica, command, flags, deadline, answer_proposed, a);
}

int node_world_submit(struct node_world *w, unsigned slot, const char *key, unsigned flags,
                      struct mono deadline, struct answer *a) {
    static const uint8_t spec[] = {0x1a, 0};

    return node_world_propose(w, slot, log_submit(slice_of(spec, sizeof(spec)), key), flags,
                              deadline, a);
}

struct alarm_search {
    enum alarm_kind kind;
    struct alarm found;
    size_t count;
};

static void search_alarm(void *arg, const struct alarm *x) {
    struct alarm_search *s = arg;

    if (x->state == ALARM_UNKNOWN)
        return;
    s->count++;
    if (alarm_is(x, s->kind))
        s->found = *x;
}

size_t node_alarms_count(struct replica *r) {
    struct alarm_search s = {0};

    replica_own_alarms(r, &(struct alarm_sink){.take = search_alarm, .arg = &s});
    return s.count;
}

const struct alarm *node_alarm(struct replica *r, enum alarm_kind kind) {
    static struct alarm_search s;

    s = (struct alarm_search){.kind = kind};
    replica_own_alarms(r, &(struct alarm_sink){.take = search_alarm, .arg = &s});
    return &s.found;
}
