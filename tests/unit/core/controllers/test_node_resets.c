/* A node that loses the leadership keeps nothing of it.
 *
 * Goal: every controller returns to its initial state, even if the leadership ends while it has
 * work in progress. Method: a leader is given work for each controller and is then cut off.
 * node_world_settle() runs the general check (sim/checkers/stale_controllers.h) after every step.
 */
#include "unit/core/fsm/fsm_fixture.h"
#include "unit/core/node/node_stream.h"
#include "unit/core/node/node_world.h"

#include "core/controllers/workers/leases.h"
#include "core/node/replica_internal.h"

#include "chronos/generated/field_numbers.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define NODES 3
#define SENDS_MAX 8

/* The outbound calls of one node. They stay open until the test fails them. */
struct sender {
    struct {
        env_sent_fn done;
        void *arg;
    } open[SENDS_MAX];
    size_t count;
};

struct scene {
    struct node_world w;
    unsigned slot; /* of the first leader */
    struct replica *leader;
    struct sender sender;
    struct stream worker;
};

static int hold_send(void *ctx, const struct env_message *m, env_sent_fn done, void *arg) {
    struct sender *s = ctx;

    (void) m;
    assert_true(s->count < SENDS_MAX);
    s->open[s->count].done = done;
    s->open[s->count++].arg = arg;
    return 0;
}

static void fail_sends(struct scene *s) {
    const struct env_sent failure = {.code = ENV_SENT_FAILED, .why = "no route"};

    assert_true(s->sender.count > 0);
    while (s->sender.count > 0) {
        s->sender.count--;
        s->sender.open[s->sender.count].done(s->sender.open[s->sender.count].arg, &failure);
    }
    node_world_run(&s->w, 100);
}

static void propose(struct scene *s, struct bytes *command) {
    struct answer a;

    assert_int_equal(node_world_propose(&s->w, s->slot, command, 0, MONO_NEVER, &a), 0);
    node_world_settle(&s->w);
    assert_int_equal(a.status, REPLICA_OK);
    assert_int_equal(a.code, FSM_OK);
}

static void submit(struct scene *s, const Chronos__V1__JobSpec *spec) {
    propose(s, cmd_submit_spec(spec, 3, 0));
}

static void run_with_heartbeats(struct scene *s, unsigned seconds) {
    for (unsigned i = 0; i < seconds; i++) {
        stream_beat(&s->worker, i + 1);
        node_world_run(&s->w, 1000);
    }
}

static void scene_begin(struct scene *s) {
    *s = (struct scene){0};
    node_world_init(&s->w, NODES);
    s->w.options.heartbeat_url = "http://monitor.invalid/";
    node_world_open(&s->w);
    s->slot = node_world_lead(&s->w);
    s->leader = s->w.nodes[s->slot].replica;
    s->leader->env.sender = (struct env_sender){.send = hold_send, .ctx = &s->sender};
    node_world_run(&s->w, 5000);
    stream_open(&s->worker, s->leader);
    stream_hello(&s->worker, "w", 1, 4);
    node_world_settle(&s->w);
}

static void depose(struct scene *s) {
    node_world_cut_off(&s->w, s->slot, true);
    node_world_run(&s->w, 3000);
    node_world_cut_off(&s->w, s->slot, false);
    node_world_run(&s->w, 6000);
    assert_false(replica_is_leader(s->leader));
    assert_int_equal(replica_proposals_count(s->leader), 0); /* so the general check has run */
}

static void scene_end(struct scene *s) {
    stream_close(&s->worker);
    node_world_close(&s->w);
}

static void test_alarms_and_timers(void **state) {
    Chronos__V1__JobSpec picky = CHRONOS__V1__JOB_SPEC__INIT, later = picky, plain = picky;
    Chronos__Internal__V1__SetQueue pause = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;
    struct scene s;

    (void) state;
    scene_begin(&s);
    picky.require = pb_text("gpu");
    submit(&s, &picky);
    later.delay_ms = 3600000;
    submit(&s, &later);
    propose(&s, cmd_set_notifier(FSM_NOTIFIER_CREATE, "ops", NULL, 0));
    propose(&s, cmd_set_notifier(FSM_NOTIFIER_TEST, "ops", NULL, 0));
    fail_sends(&s);
    run_with_heartbeats(&s, 62);
    pause.name = pb_text("default");
    pause.fields = 1U << FIELD_SET_QUEUE_PAUSED;
    pause.paused = true;
    pause.paused_until_ms = replica_wall(s.leader).ms + 3600000;
    propose(&s, COMMAND(SET_QUEUE, pause, 0));
    submit(&s, &plain); /* the scheduler waits for the end of the pause */
    assert_int_equal(node_alarms_count(s.leader), 3); /* no_worker, heartbeat and notify */
    depose(&s);
    assert_int_equal(node_alarms_count(s.leader), 0);
    scene_end(&s);
}

/* The result of an outbound call arrives after the leadership has ended. */
static void test_late_failure(void **state) {
    struct scene s;

    (void) state;
    scene_begin(&s);
    depose(&s);
    fail_sends(&s);
    assert_int_equal(node_alarms_count(s.leader), 0);
    scene_end(&s);
}

/* The leader has proposed an assignment and DueJobs, and is confirming a worker's heartbeat. None
 * of them succeeds. */
static void test_lost_proposals(void **state) {
    Chronos__V1__JobSpec soon = CHRONOS__V1__JOB_SPEC__INIT, plain = soon;
    struct buckets timed;
    struct scene s;
    struct answer a;

    (void) state;
    scene_begin(&s);
    soon.delay_ms = 100;
    submit(&s, &soon);
    node_world_cut_off(&s.w, s.slot, true);
    assert_int_equal(
        node_world_propose(&s.w, s.slot, cmd_submit_spec(&plain, 3, 0), 0, MONO_NEVER, &a), 0);
    stream_beat(&s.worker, 1);
    node_world_run(&s.w, 110);
    assert_int_equal(replica_proposals_count(s.leader), 3);
    timed = s.leader->metrics.commit;
    depose(&s);
    /* The entries that replaced the lost ones do not count as their commits. */
    assert_memory_equal(&s.leader->metrics.commit, &timed, sizeof(timed));
    scene_end(&s);
}

/* A follower that forwards proposals and heartbeats ends up with nothing left over either. */
static void test_follower(_unused_ void **state) {
    struct stream worker;
    struct answer a;
    struct scene s;
    unsigned follower;

    scene_begin(&s);
    follower = (s.slot + 1) % NODES;
    stream_open(&worker, s.w.nodes[follower].replica);
    stream_hello(&worker, "v", 1, 1);
    node_world_settle(&s.w);
    node_world_cut_off(&s.w, s.slot, true);
    assert_int_equal(node_world_submit(&s.w, follower, "key", REPLICA_RETRY_SAFE, MONO_NEVER, &a),
                     0);
    stream_beat(&worker, 1);
    depose(&s);
    assert_int_equal(a.count, 1);
    assert_int_equal(a.status, REPLICA_OK); /* it was forwarded again, to the new leader */
    stream_close(&worker);
    scene_end(&s);
}

/* A follower that has lost its leader, and finds it again in the same term, forwards a repeatable
 * proposal again. No new term would show that the first try was lost. */
static void test_same_leader_again(_unused_ void **state) {
    struct answer a;
    struct scene s;
    unsigned follower;

    scene_begin(&s);
    follower = (s.slot + 1) % NODES;
    node_world_cut_off(&s.w, follower, true);
    assert_int_equal(node_world_submit(&s.w, follower, "key", REPLICA_RETRY_SAFE, MONO_NEVER, &a),
                     0);
    node_world_run(&s.w, 1000);
    node_world_cut_off(&s.w, follower, false);
    node_world_run(&s.w, 1000);
    assert_int_equal(node_world_lead(&s.w), s.slot);
    assert_int_equal(a.count, 1);
    assert_int_equal(a.status, REPLICA_OK);
    scene_end(&s);
}

/* The reports of a worker's process do not apply to its successor. */
static void test_new_worker_process(void **state) {
    Chronos__V1__WorkerMessage m = CHRONOS__V1__WORKER_MESSAGE__INIT;
    Chronos__V1__WorkerHeartbeat beat = CHRONOS__V1__WORKER_HEARTBEAT__INIT;
    const struct fsm_worker *w;
    struct scene s;

    (void) state;
    scene_begin(&s);
    beat.draining = true;
    beat.trouble = pb_text("disk full");
    m.body_case = CHRONOS__V1__WORKER_MESSAGE__BODY_HEARTBEAT;
    m.heartbeat = &beat;
    stream_send(&s.worker, &m);
    node_world_settle(&s.w);
    w = fsm_worker_find(replica_fsm(s.leader), "w");
    assert_true(leases_draining(s.leader, w) && leases_trouble(s.leader, w));
    stream_close(&s.worker);
    stream_open(&s.worker, s.leader);
    stream_hello(&s.worker, "w", 2, 4);
    node_world_settle(&s.w);
    assert_string_equal(leases_state(s.leader, fsm_worker_find(replica_fsm(s.leader), "w")),
                        "live");
    scene_end(&s);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_alarms_and_timers), cmocka_unit_test(test_late_failure),
        cmocka_unit_test(test_lost_proposals),    cmocka_unit_test(test_follower),
        cmocka_unit_test(test_same_leader_again), cmocka_unit_test(test_new_worker_process),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
