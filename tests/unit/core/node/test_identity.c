/* Whose id is whose, where nodes are, drains and feature levels, through real replicas. */
#include "unit/core/node/cluster_world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "unit/core/fsm/log_commands.h"
#include "core/node/replica_internal.h"
#include "unit/core/node/node_stream.h"

#include "chronos/v1/cluster_service.pb-c.h"

static const struct fsm_node *record(struct node_world *c, unsigned at, uint64_t id) {
    return fsm_node_find(replica_fsm(c->nodes[at].replica), id);
}

/* Goal: an id belongs to the disk it was first heard of with; a wiped node is refused with the
 * command that puts it right, and stops. Method: bootstrap 3, wipe one, bootstrap it anew, as
 * somebody would who does not know better. */
static void test_wiped_disk(void **state) {
    struct node_world *c = cluster_new(3);
    unsigned victim = (node_world_lead(c) + 1) % 3;
    struct raft_config bootstrap = *cluster_config(c, victim);
    uint8_t before[16];

    (void) state;
    memcpy(before, replica_disk(c->nodes[victim].replica), sizeof(before));
    for (unsigned i = 0; i < 3; i++) {
        assert_true(record(c, i, victim + 1)->bound);
        assert_memory_equal(record(c, i, victim + 1)->disk, before, sizeof(before));
    }
    /* The same disk again is no question. */
    node_world_stop(c, victim);
    cluster_restart(c, victim);
    node_world_run(c, 1000);
    assert_non_null(c->nodes[victim].replica);
    assert_memory_equal(replica_disk(c->nodes[victim].replica), before, sizeof(before));
    assert_int_equal(c->nodes[victim].refusals, 0);
    node_world_stop(c, victim);
    cluster_wipe(c, victim);
    assert_int_equal(bootstrap.count, 3);
    cluster_join(c, victim); /* --join under the old id: no better */
    assert_memory_not_equal(replica_disk(c->nodes[victim].replica), before, sizeof(before));
    node_world_run(c, 1000);
    assert_null(c->nodes[victim].replica);
    assert_int_equal(c->nodes[victim].failed, ERR_FOREIGN);
    assert_non_null(strstr(c->nodes[victim].failure.s, "is registered with another disk"));
    assert_non_null(strstr(c->nodes[victim].failure.s, "chronos cluster replace"));
    cluster_free(c);
}

/* Goal: before anything is agreed, the first disk of this life keeps the id. */
static void test_first_heard(void **state) {
    struct node_world *c = cluster_new(1);
    struct replica *r = c->nodes[0].replica;
    struct replica_hello h = {
        .node_id = 7, .version = RELEASE_MIN, .disk = {1}, .peer_address = "n7:7"};
    struct errtext why = {0};
    bool final = true;

    (void) state;
    assert_int_equal(replica_check_hello(r, &h, &final, &why), 0);
    assert_int_equal(replica_check_hello(r, &h, &final, &why), 0);
    h.disk[0] = 2;
    assert_int_equal(replica_check_hello(r, &h, &final, &why), ERR_FOREIGN);
    assert_false(final); /* nobody has agreed yet whose it is */
    assert_non_null(strstr(why.s, "another disk"));
    h.node_id = 1;
    assert_int_equal(replica_check_hello(r, &h, &final, &why), ERR_FOREIGN);
    assert_non_null(strstr(why.s, "used by this node"));
    h.node_id = 0;
    assert_int_equal(replica_check_hello(r, &h, &final, &why), ERR_FOREIGN);
    cluster_free(c);
}

/* Goal: the disk named with an addition is the only one that may come with the id. */
static void test_disk_named(void **state) {
    struct node_world *c = cluster_new(1);
    uint8_t disk[16] = {9};
    struct replica_change change = {
        .kind = REPLICA_CHANGE_ADD, .id = 2, .peer_address = c->nodes[1].address, .disk = disk};

    (void) state;
    assert_int_equal(cluster_change(c, 0, &change).code, 0);
    node_world_run(c, 100);
    assert_true(record(c, 0, 2)->bound);
    assert_memory_equal(record(c, 0, 2)->disk, disk, sizeof(disk));
    cluster_join(c, 1);
    node_world_run(c, 1000);
    assert_int_equal(c->nodes[1].failed, ERR_FOREIGN);
    cluster_free(c);
}

static bool all_agree(struct node_world *c, void *arg) {
    (void) arg;
    for (unsigned i = 0; i < 3; i++)
        for (unsigned k = 0; k < 3; k++) {
            const struct fsm_node *n = record(c, i, k + 1);

            if (!n || strcmp(n->peer_address, c->nodes[k].address) != 0)
                return false;
        }
    return cluster_has(c, 3, 0);
}

/* Goal: a node that comes back at another address makes it known by itself; so do two of three at
 * once. Method: stop, move, start; nobody's files are edited. */
static void test_moved(void **state) {
    struct node_world *c = cluster_new(3);
    unsigned a = (node_world_lead(c) + 1) % 3, b = (a + 1) % 3;

    (void) state;
    node_world_stop(c, a);
    cluster_move(c, a, "elsewhere:1");
    cluster_restart(c, a);
    assert_true(cluster_until(c, all_agree, NULL, 10000));
    node_world_stop(c, a);
    node_world_stop(c, b);
    cluster_move(c, a, "third:1");
    cluster_move(c, b, "third:2");
    cluster_restart(c, a);
    cluster_restart(c, b);
    assert_true(cluster_until(c, all_agree, NULL, 10000));
    cluster_free(c);
}

/* Goal: so does a node alone, which nobody tells where it is. */
static void test_moved_alone(void **state) {
    struct node_world *c = cluster_new(1);

    (void) state;
    node_world_stop(c, 0);
    cluster_move(c, 0, "elsewhere:1");
    cluster_restart(c, 0);
    node_world_run(c, 2000);
    assert_string_equal(record(c, 0, 1)->peer_address, "elsewhere:1");
    cluster_free(c);
}

/* Goal: a join that told a wrong address goes on when the same disk tells the right one; any other
 * disk, or an address that another member has, is refused. */
static void test_join_told_wrong(void **state) {
    struct node_world *c = cluster_new(1);
    uint8_t disk[16] = {9}, other[16] = {8};
    struct replica_change change = {
        .kind = REPLICA_CHANGE_ADD, .id = 2, .peer_address = "127.0.0.1:7402", .disk = disk};
    struct change_answer a;

    (void) state;
    assert_int_equal(cluster_change(c, 0, &change).code, 0);
    node_world_run(c, 100);
    change.peer_address = c->nodes[0].address;
    assert_int_equal(cluster_change(c, 0, &change).code, 6);
    change.peer_address = c->nodes[1].address;
    change.disk = other;
    assert_int_equal(cluster_change(c, 0, &change).code, 9);
    change.disk = disk;
    a = cluster_change(c, 0, &change);
    assert_int_equal(a.code, 0);
    assert_false(a.changed);
    node_world_run(c, 100);
    assert_string_equal(record(c, 0, 2)->peer_address, c->nodes[1].address);
    cluster_free(c);
}

static struct replica_change replacement(struct node_world *c, unsigned old, unsigned slot) {
    return (struct replica_change){.kind = REPLICA_CHANGE_REPLACE,
                                   .id = old + 1,
                                   .new_id = slot + 1,
                                   .peer_address = c->nodes[slot].address};
}

static bool found_again(struct node_world *c, void *arg) {
    const unsigned *slot = arg;
    const struct fsm_node *n = record(c, 4, *slot + 1);

    return replica_leader(c->nodes[*slot].replica) != 0 && n &&
           strcmp(n->peer_address, c->nodes[*slot].address) == 0;
}

/* Goal: a member that was away while all others it knows were replaced, and that comes back at
 * another address, finds the cluster by the place in its configuration file, of a node that it does
 * not know as a member. Method: nobody of its configuration runs any more; it must not wait for
 * them longer than a few election timeouts. */
static void test_moved_and_all_replaced(void **state) {
    struct node_world *c = cluster_new(3);
    unsigned leader = node_world_lead(c), away = (leader + 1) % 3, other = (leader + 2) % 3;
    struct replica_change change;

    (void) state;
    node_world_stop(c, away);
    change = replacement(c, other, 3);
    cluster_join(c, 3);
    assert_int_equal(cluster_change(c, leader, &change).code, 0);
    cluster_await(c, 3, 0);
    change = replacement(c, leader, 4);
    cluster_join(c, 4);
    assert_int_equal(cluster_change(c, leader, &change).code, 0);
    cluster_await(c, 3, 0);
    node_world_run(c, 40000); /* nobody remembers where it was but by the state */
    assert_null(c->nodes[leader].replica);
    cluster_move(c, away, "elsewhere:1");
    c->nodes[away].told_of = 5;
    cluster_restart(c, away);
    assert_true(cluster_until(c, found_again, &away, 10000));
    cluster_await(c, 3, 0);
    cluster_free(c);
}

/* ---- drains ------------------------------------------------------------------------------------
 */

struct drained {
    bool done;
    enum replica_status status;
    int code;
};

static void on_drained(void *arg, const struct replica_proposed *res) {
    struct drained *d = arg;

    d->done = true;
    d->status = res->status;
    d->code = res->status == REPLICA_OK ? (int) res->output->results[0].code : -1;
}

static int drain(struct node_world *c, unsigned at, uint64_t node_id, const char *worker, bool on) {
    struct drained d = {0};

    assert_int_equal(replica_propose(c->nodes[at].replica,
                                     log_drain(node_id, worker, on, on ? 30000 : 0), 0, MONO_NEVER,
                                     on_drained, &d),
                     0);
    for (int i = 0; i < 100 && !d.done; i++)
        node_world_run(c, 20);
    assert_true(d.done);
    assert_int_equal(d.status, REPLICA_OK);
    return d.code;
}

static bool leads_elsewhere(struct node_world *c, void *arg) {
    const unsigned *slot = arg;

    return raft_role(replica_raft(c->nodes[*slot].replica)) != RAFT_LEADER &&
           replica_leader(c->nodes[*slot].replica) != 0;
}

/* Goal: a drained node does not lead while another one can: it hands over when it is drained, when
 * it is elected, and keeps leading when all are drained. */
static void test_drain_leader(void **state) {
    struct node_world *c = cluster_new(3);
    unsigned first = node_world_lead(c), second, third;

    (void) state;
    assert_int_equal(drain(c, first, 9, "", true), FSM_NOT_FOUND);
    assert_int_equal(drain(c, first, first + 1, "", true), FSM_OK);
    assert_true(cluster_until(c, leads_elsewhere, &first, 3000));
    second = node_world_lead(c);
    third = 3 - first - second;
    assert_int_equal(drain(c, second, second + 1, "", true), FSM_OK);
    assert_true(cluster_until(c, leads_elsewhere, &second, 3000));
    assert_int_equal(node_world_lead(c), third);
    /* An operator may still say so; it comes back. */
    (void) cluster_transfer(c, third, first + 1);
    assert_true(cluster_until(c, leads_elsewhere, &first, 5000));
    node_world_run(c, 2000);
    assert_int_equal(node_world_lead(c), third);
    /* All: somebody must. */
    assert_int_equal(drain(c, third, third + 1, "", true), FSM_OK);
    node_world_run(c, 3000);
    assert_int_equal(node_world_lead(c), third);
    assert_int_equal(drain(c, third, first + 1, "", false), FSM_OK);
    assert_true(cluster_until(c, leads_elsewhere, &third, 3000));
    assert_int_equal(node_world_lead(c), first);
    cluster_free(c);
}

/* How often the worker was told that it drains (@on), or that it does no more. */
static unsigned drains(const struct stream *s, bool on) {
    unsigned n = 0;

    for (size_t i = 0; i < s->count; i++)
        n += s->got[i]->body_case == CHRONOS__V1__NODE_MESSAGE__BODY_DRAIN &&
             s->got[i]->drain->on == on;
    return n;
}

static size_t assignments(const struct stream *s) {
    size_t n = 0;

    for (size_t i = 0; i < s->count; i++)
        if (s->got[i]->body_case == CHRONOS__V1__NODE_MESSAGE__BODY_ASSIGN)
            n += s->got[i]->assign->n_assignments;
    return n;
}

static int64_t time_left_ms(const struct stream *s) {
    return stream_last(s, CHRONOS__V1__NODE_MESSAGE__BODY_DRAIN)->drain->timeout_ms;
}

static void hello(struct stream *s, struct replica *r) {
    stream_open(s, r);
    stream_hello(s, "w", 77, 8);
}

/* Goal: a drained worker gets no work and is told once, with what is left of the time; a new stream
 * of it is told again; lifted, it is told and works again. Both by its name and through its node.
 */
static void test_drain_worker(void **state) {
    struct node_world *c = cluster_new(1);
    struct cluster_load load = {0};
    struct stream s;

    (void) state;
    hello(&s, c->nodes[0].replica);
    node_world_run(c, 100);
    cluster_submit(c, 0, &load);
    node_world_run(c, 100);
    assert_int_equal(assignments(&s), 1);
    for (int through_node = 0; through_node < 2; through_node++) {
        size_t assigned = assignments(&s);
        uint64_t node = through_node ? 1 : 0;
        const char *worker = through_node ? "" : "w";

        assert_int_equal(drain(c, 0, node, worker, true), FSM_OK);
        assert_int_equal(drains(&s, true), through_node + 1);
        assert_in_range(time_left_ms(&s), 29001, 30000);
        cluster_submit(c, 0, &load);
        node_world_run(c, 1000);
        assert_int_equal(assignments(&s), assigned);
        assert_int_equal(drain(c, 0, node, worker, false), FSM_OK);
        node_world_run(c, 100);
        assert_int_equal(drains(&s, false), through_node + 1);
        assert_int_equal(assignments(&s), assigned + 1);
    }
    assert_int_equal(drains(&s, true), 2);
    assert_int_equal(drain(c, 0, 0, "w", true), FSM_OK);
    stream_close(&s);
    node_world_run(c, 4000);
    hello(&s, c->nodes[0].replica);
    node_world_run(c, 100);
    assert_int_equal(drains(&s, true), 1);
    assert_in_range(time_left_ms(&s), 20001, 26999);
    assert_int_equal(drain(c, 0, 0, "nobody", true), FSM_NOT_FOUND);
    stream_close(&s);
    cluster_free(c);
}

/* ---- the rest ----------------------------------------------------------------------------------
 */

/* Goal: every command has a level that this program knows, and what nobody knows is above all. */
static void test_feature_table(void **state) {
    (void) state;
    for (unsigned kind = CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_SUBMIT_JOB;
         kind <= COMMAND_BODY_MAX; kind++) {
        uint32_t level;

        if (!protobuf_c_message_descriptor_get_field(
                &chronos__internal__v1__log_command__descriptor, kind))
            continue; /* a number that no command has */
        level = command_level_of((Chronos__Internal__V1__LogCommand__BodyCase) kind);
        assert_true(level >= 1);
        assert_true(level <= FSM_FEATURE_LEVEL_MAX);
    }
    assert_int_equal(command_level_of(CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY__NOT_SET),
                     UINT32_MAX);
}

static void assert_levels(struct node_world *c, uint32_t level) {
    for (unsigned i = 0; i < 3; i++)
        assert_int_equal(fsm_feature_level(replica_fsm(c->nodes[i].replica)), level);
}

static bool all_at_two(struct node_world *c, void *arg) {
    (void) arg;
    for (unsigned i = 0; i < 3; i++)
        if (fsm_feature_level(replica_fsm(c->nodes[i].replica)) != 2)
            return false;
    return true;
}

/* Goal: a new cluster accepts no work at level 1, and does not wait long for a missing member. If
 * that member runs an older program, it stops instead of applying entries under older rules. */
static void test_missing_founder(void **state) {
    struct node_world *c = malloc(sizeof(*c));
    struct answer submit, read = {.world = c};
    unsigned leader;

    (void) state;
    assert_non_null(c);
    cluster_init(c);
    cluster_bootstrap(c, 3);
    node_world_stop(c, 2);
    leader = node_world_lead(c);
    assert_int_equal(node_world_submit(c, leader, "", 0, MONO_NEVER, &submit), ERR_VERSION);
    assert_int_equal(replica_read(c->nodes[leader].replica, MONO_NEVER, answer_read, &read), 0);
    node_world_run(c, 500);
    assert_int_equal(read.count, 0);
    node_world_run(c, 2500);
    assert_int_equal(read.count, 1);
    assert_int_equal(read.status, REPLICA_OK);
    assert_int_equal(fsm_feature_level(replica_fsm(c->nodes[leader].replica)),
                     FSM_FEATURE_LEVEL_MAX);
    c->options.fsm.feature_level_max = FSM_FOUNDING_LEVEL - 1;
    cluster_restart(c, 2);
    node_world_run(c, 3000);
    assert_int_equal(c->nodes[2].failed, ERR_VERSION);
    c->options.fsm.feature_level_max = FSM_FEATURE_LEVEL_MAX;
    cluster_restart(c, 2);
    node_world_run(c, 3000);
    assert_levels(c, FSM_FEATURE_LEVEL_MAX);
    cluster_free(c);
}

/* Goal: a rolling upgrade raises the cluster's level when the last member's program knows the new
 * one and not before; an older program then neither starts on such a state nor joins, and says why;
 * the others go on. Method: the newest level that a program knows is an option; three nodes are
 * restarted one after the other. */
static void test_upgrade(void **state) {
    struct node_world *c = malloc(sizeof(*c));
    unsigned old, leader;
    struct replica_change add = {.kind = REPLICA_CHANGE_ADD, .id = 4};

    (void) state;
    assert_non_null(c);
    cluster_init(c);
    c->options.fsm.feature_level_max = 1;
    cluster_bootstrap(c, 3);
    (void) node_world_lead(c);
    node_world_run(c, 2500);
    assert_levels(c, 1);
    for (unsigned i = 0; i < 3; i++) {
        node_world_stop(c, i);
        c->options.fsm.feature_level_max = 2;
        cluster_restart(c, i);
        leader = node_world_lead(c);
        if (i == 2)
            break;
        node_world_run(c, 5000);
        assert_levels(c, 1);
        assert_int_equal(record(c, leader, i + 1)->feature_max, 2);
        assert_int_equal(record(c, leader, 3)->feature_max, 1);
    }
    assert_true(cluster_until(c, all_at_two, NULL, 5000));
    leader = node_world_lead(c);
    old = (leader + 1) % 3;
    node_world_stop(c, old);
    c->options.fsm.feature_level_max = 1;
    cluster_restart(c, old);
    node_world_run(c, 1000);
    assert_null(c->nodes[old].replica);
    assert_int_equal(c->nodes[old].failed, ERR_VERSION);
    assert_non_null(strstr(c->nodes[old].failure.s, "feature level to 2"));
    cluster_join(c, 3);
    add.peer_address = c->nodes[3].address;
    assert_int_equal(cluster_change(c, leader, &add).code, 0);
    node_world_run(c, 3000);
    assert_null(c->nodes[3].replica);
    assert_int_equal(c->nodes[3].failed, ERR_VERSION);
    assert_non_null(strstr(c->nodes[3].failure.s, "level"));
    assert_int_equal(c->nodes[leader].failed, 0);
    c->options.fsm.feature_level_max = 2;
    cluster_restart(c, old);
    assert_true(cluster_until(c, all_at_two, NULL, 5000));
    cluster_free(c);
}

static void take_status(void *arg, enum replica_status status, struct slice bytes) {
    assert_int_equal(status, REPLICA_OK);
    *(Chronos__V1__GetClusterStatusResponse **) arg =
        chronos__v1__get_cluster_status_response__unpack(NULL, bytes.len, bytes.data);
}

static Chronos__V1__GetClusterStatusResponse *status_of(struct node_world *c, unsigned slot) {
    Chronos__V1__GetClusterStatusResponse *s = NULL;

    assert_int_equal(replica_cluster_status(c->nodes[slot].replica, 0, MONO_NEVER, take_status, &s),
                     0);
    for (int i = 0; i < 100 && !s; i++)
        node_world_run(c, 10);
    assert_non_null(s);
    return s;
}

/* Goal: the status says who is what, what is open, what drains, and whose clock is off. */
static void test_status(void **state) {
    struct node_world *c = cluster_new(3);
    unsigned leader = node_world_lead(c), other = (leader + 1) % 3;
    struct replica_change change = {
        .kind = REPLICA_CHANGE_ADD, .id = 4, .peer_address = c->nodes[3].address};
    Chronos__V1__GetClusterStatusResponse *s = status_of(c, other);

    (void) state;
    assert_int_equal(s->n_nodes, 3);
    assert_string_equal(s->open_change, "");
    assert_int_equal(s->feature_level, FSM_FEATURE_LEVEL_MAX);
    assert_int_equal(s->n_alarms, 0);
    for (unsigned i = 0; i < 3; i++) {
        assert_string_equal(s->nodes[i]->membership, "voter");
        assert_string_equal(s->nodes[i]->peer_address, c->nodes[i].address);
        assert_false(s->nodes[i]->draining);
    }
    chronos__v1__get_cluster_status_response__free_unpacked(s, NULL);
    c->nodes[other].wall_off_ms = -1500;
    assert_int_equal(drain(c, leader, other + 1, "", true), FSM_OK);
    assert_int_equal(cluster_change(c, leader, &change).code, 0);
    node_world_run(c, 2500);
    s = status_of(c, other);
    assert_int_equal(s->n_nodes, 4);
    assert_string_equal(s->nodes[3]->membership, "catching_up");
    assert_true(s->nodes[other]->draining);
    assert_non_null(strstr(s->open_change, "node 4 at n4:7 is catching up"));
    /* It was set, and it is not like the others'. */
    assert_int_equal(s->n_alarms, 2);
    assert_non_null(strstr(s->alarms[0], "clock_suspect: the clock was set 1.5s back"));
    assert_non_null(strstr(s->alarms[1], "clock_suspect: the node's clock is 1.5s behind"));
    assert_int_equal(s->nodes[other]->n_alarms, 2);
    chronos__v1__get_cluster_status_response__free_unpacked(s, NULL);
    cluster_free(c);
}

/* True when exactly this node is called dead, with the words @since. */
static bool is_dead(struct node_world *c, unsigned at, unsigned slot, const char *since) {
    Chronos__V1__GetClusterStatusResponse *s = status_of(c, at);
    char begin[32], cure[64];
    bool found;

    (void) snprintf(begin, sizeof(begin), "node %u: dead: ", slot + 1);
    (void) snprintf(cure, sizeof(cure), "chronos cluster replace %u ", slot + 1);
    found = s->n_alarms == 1 && strncmp(s->alarms[0], begin, strlen(begin)) == 0 &&
            strstr(s->alarms[0], since) && strstr(s->alarms[0], cure);
    if (!found && s->n_alarms > 0)
        print_message("%s\n", s->alarms[0]);
    chronos__v1__get_cluster_status_response__free_unpacked(s, NULL);
    return found;
}

static size_t alarms(struct node_world *c, unsigned at) {
    Chronos__V1__GetClusterStatusResponse *s = status_of(c, at);
    size_t n = s->n_alarms;

    chronos__v1__get_cluster_status_response__free_unpacked(s, NULL);
    return n;
}

/* Goal: a member that does not answer is an alarm that says since when and what to do, also when it
 * led; a new leader accuses nobody, a member that never came is none, and the alarm ends with its
 * cause. */
static void test_dead_member(void **state) {
    struct node_world *c = cluster_new(3);
    unsigned first = node_world_lead(c), next, other;
    struct replica_change change = {
        .kind = REPLICA_CHANGE_ADD, .id = 4, .peer_address = c->nodes[3].address};

    (void) state;
    node_world_stop(c, first);
    next = node_world_lead(c);
    other = 3 - first - next;
    assert_int_equal(alarms(c, next), 0);
    node_world_run(c, 65000);
    assert_true(is_dead(c, next, first, "(1m5s)") || is_dead(c, next, first, "(1m6s)"));
    assert_true(is_dead(c, other, first, "unreachable since "));
    cluster_restart(c, first);
    node_world_run(c, 2000);
    assert_int_equal(alarms(c, other), 0);
    assert_int_equal(cluster_change(c, next, &change).code, 0);
    node_world_run(c, 10000);
    assert_int_equal(alarms(c, other), 0);
    cluster_free(c);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_wiped_disk),
        cmocka_unit_test(test_first_heard),
        cmocka_unit_test(test_disk_named),
        cmocka_unit_test(test_moved),
        cmocka_unit_test(test_moved_alone),
        cmocka_unit_test(test_join_told_wrong),
        cmocka_unit_test(test_moved_and_all_replaced),
        cmocka_unit_test(test_drain_leader),
        cmocka_unit_test(test_drain_worker),
        cmocka_unit_test(test_feature_table),
        cmocka_unit_test(test_missing_founder),
        cmocka_unit_test(test_upgrade),
        cmocka_unit_test(test_status),
        cmocka_unit_test(test_dead_member),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
