/* Goodbyes and places of workers (ADR-0088), and the alarm mail_server.
 *
 * Goal: a node distinguishes a shutdown from a loss and a copy from a restart, and warns if it
 * could not send mail as the leader. Method: three replicas in simulated time, which have no mail
 * server. The workers connect to a follower. */
#include "unit/core/fsm/fsm_fixture.h"
#include "unit/core/node/node_stream.h"
#include "unit/core/node/node_world.h"

#include "chronos/v1/notify_service.pb-c.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#define NODES 3
#define CODE_ABORTED 10
#define REBOOT_MS 600000
#define ALARM_AFTER_MS 60000 /* longer than the lease and the alarm delay together */

static struct node_world w;

static void begin(void) {
    node_world_init(&w, NODES);
    node_world_open(&w);
    node_world_run(&w, 5000);
}

static struct replica *follower(unsigned i) {
    return w.nodes[(node_world_lead(&w) + 1 + i) % NODES].replica;
}

static void propose(struct bytes *command) {
    struct answer a;

    assert_int_equal(node_world_propose(&w, node_world_lead(&w), command, 0, MONO_NEVER, &a), 0);
    node_world_run(&w, 500);
    assert_int_equal(a.code, FSM_OK);
}

/* ---- workers --------------------------------------------------------------------------------- */

static const struct fsm_worker *worker(void) {
    return fsm_worker_find(replica_fsm(follower(0)), "w");
}

/* Opens @s and sends the hello of process number @start of one data directory. */
static void greet(struct stream *s, uint64_t start, const char *abilities) {
    Chronos__V1__WorkerHello h = CHRONOS__V1__WORKER_HELLO__INIT;

    h.incarnation = h.start = start;
    h.hello = h.directory = 1;
    h.slots = 1;
    h.abilities = pb_text(abilities);
    stream_open(s, follower(start % 2));
    stream_greet(s, "w", &h);
    node_world_run(&w, 500);
}

static void send_goodbye(struct stream *s) {
    Chronos__V1__WorkerMessage m = CHRONOS__V1__WORKER_MESSAGE__INIT;
    Chronos__V1__WorkerGoodbye goodbye = CHRONOS__V1__WORKER_GOODBYE__INIT;

    m.body_case = CHRONOS__V1__WORKER_MESSAGE__BODY_GOODBYE;
    m.goodbye = &goodbye;
    stream_send(s, &m);
    node_world_run(&w, 500);
}

static uint64_t notices(void) {
    const struct fsm_notifier *n = fsm_notifier_first(replica_fsm(follower(0)));

    return n->next - n->first;
}

/* Goal: a worker that has sent a goodbye is lost at once, but raises an alarm only if it stays away
 * for longer than a reboot takes. */
static void test_goodbye(void **state) {
    struct stream s;

    (void) state;
    begin();
    propose(cmd_set_notifier(FSM_NOTIFIER_CREATE, "ops", NULL, 0));
    greet(&s, 1, "");
    send_goodbye(&s);
    assert_int_not_equal(s.end_code, 0);
    stream_close(&s);
    assert_true(worker()->lost && worker()->stopped);
    node_world_run(&w, ALARM_AFTER_MS);
    assert_int_equal(notices(), 0);
    node_world_run(&w, REBOOT_MS);
    assert_int_equal(notices(), 1);
    node_world_close(&w);
}

/* Goal: a goodbye is ignored while the worker has an attempt. */
static void test_goodbye_is_ignored(void **state) {
    struct stream s;

    (void) state;
    begin();
    greet(&s, 1, "");
    stream_beat(&s, 1);
    propose(log_submit((struct slice){0}, ""));
    assert_int_equal(worker()->running, 1);
    send_goodbye(&s);
    assert_int_equal(s.end_code, 0);
    assert_false(worker()->lost);
    stream_close(&s);
    node_world_close(&w);
}

/* Goal: a new process replaces the old one at once if it has the same place. With another place, it
 * must wait until the old one is lost. */
static void test_place(void **state) {
    struct stream s, copy;

    (void) state;
    begin();
    greet(&s, 1, "host:a place:1");
    stream_close(&s);
    greet(&s, 2, "host:a place:1");
    assert_int_equal(worker()->incarnation, 2);
    greet(&copy, 3, "host:b place:2");
    assert_int_equal(copy.end_code, CODE_ABORTED);
    assert_int_equal(worker()->incarnation, 2);
    stream_close(&copy);
    send_goodbye(&s);
    stream_close(&s);
    greet(&copy, 3, "host:b place:2");
    assert_int_equal(worker()->incarnation, 3);
    stream_close(&copy);
    node_world_close(&w);
}

/* Goal: an ephemeral worker gets at most max_jobs jobs. If its registration is applied again after
 * its exit, that record gets none, and is removed when its lease expires. */
static void test_ephemeral(void **state) {
    Chronos__Internal__V1__RegisterWorkerItem late =
        CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__INIT;
    Chronos__V1__WorkerHello h = CHRONOS__V1__WORKER_HELLO__INIT;
    struct stream s;

    (void) state;
    begin();
    for (int i = 0; i < 2; i++)
        propose(log_submit((struct slice){0}, ""));
    late.worker_id = pb_text("w");
    late.incarnation = late.start = h.incarnation = h.start = 1;
    late.hello = late.directory = h.hello = h.directory = 1;
    late.slots = h.slots = 4;
    late.max_jobs = h.max_jobs = 1;
    late.ephemeral = h.ephemeral = true;
    stream_open(&s, follower(0));
    stream_greet(&s, "w", &h);
    node_world_run(&w, 500);
    stream_beat(&s, 1);
    node_world_run(&w, 500);
    assert_int_equal(worker()->running, 1);
    propose(cmd_update(1, worker()->first_job->fencing_token, O(COMPLETED), 0, 0));
    send_goodbye(&s);
    assert_non_null(stream_last(&s, CHRONOS__V1__NODE_MESSAGE__BODY_GOODBYE));
    assert_null(worker());
    stream_close(&s);

    propose(COMMAND_OF(REGISTER_WORKER, RegisterWorker, late, 0));
    assert_non_null(worker());
    node_world_run(&w, ALARM_AFTER_MS);
    assert_int_equal(fsm_job_find(replica_fsm(follower(0)), 2)->attempt, 0);
    assert_null(worker());
    node_world_close(&w);
}

/* Goal: a new leader gives no job to a worker that has stopped, but does not wait for the next
 * heartbeat of one that is connected. */
static void test_failover(void **state) {
    (void) state;
    for (uint32_t is_connected = 0; is_connected <= 1; is_connected++) {
        struct stream s;
        unsigned old;

        begin();
        old = node_world_lead(&w);
        greet(&s, 1, "");
        if (!is_connected)
            stream_close(&s);
        node_world_stop(&w, old);
        (void) node_world_lead(&w);
        propose(log_submit((struct slice){0}, ""));
        node_world_restart(&w, old);
        node_world_run(&w, 1000);
        assert_false(worker()->lost);
        assert_int_equal(worker()->running, is_connected);
        if (is_connected) {
            assert_null(stream_last(&s, CHRONOS__V1__NODE_MESSAGE__BODY_HEARTBEAT_ACK));
            stream_close(&s);
        }
        node_world_close(&w);
    }
}

/* Goal: a worker whose registration spans a failover gets a job without sending a heartbeat. The
 * old leader replicates the registration, but receives no acknowledgment and cannot commit it. */
static void test_failover_during_hello(void **state) {
    struct stream s;
    unsigned old;

    (void) state;
    begin();
    old = node_world_lead(&w);
    propose(log_submit((struct slice){0}, ""));
    stream_open(&s, follower(0));
    for (unsigned i = 0; i < NODES; i++)
        w.nodes[i].hold_disk = i != old;
    stream_hello(&s, "w", 1, 1);
    node_world_settle(&w);
    assert_null(worker());
    node_world_stop(&w, old);
    for (unsigned i = 0; i < NODES; i++)
        w.nodes[i].hold_disk = false;
    (void) node_world_lead(&w);
    node_world_restart(&w, old);
    node_world_run(&w, 1000);
    assert_int_equal(s.end_code, 0);
    assert_int_equal(worker()->running, 1);
    stream_close(&s);
    node_world_close(&w);
}

/* ---- the mail server ------------------------------------------------------------------------- */

static struct bytes *cmd_email_notifier(const char *name) {
    Chronos__Internal__V1__SetNotifier body = CHRONOS__INTERNAL__V1__SET_NOTIFIER__INIT;
    Chronos__Internal__V1__NotifierRecord rec = CHRONOS__INTERNAL__V1__NOTIFIER_RECORD__INIT;
    uint8_t packed[64];

    rec.format = CHRONOS__V1__NOTIFIER_FORMAT__NOTIFIER_FORMAT_EMAIL;
    rec.address = pb_text("ops@example.com");
    body.name = pb_text(name);
    body.action = FSM_NOTIFIER_CREATE;
    body.notifier.data = packed;
    body.notifier.len = chronos__internal__v1__notifier_record__pack(&rec, packed);
    return COMMAND(SET_NOTIFIER, body, 0);
}

/* Checks that all followers have the alarm if @raised is true, and that no other node has it. */
static void assert_mail_alarms(bool raised) {
    for (unsigned slot = 0; slot < NODES; slot++) {
        const bool found = node_alarm(w.nodes[slot].replica, ALARM_MAIL_SERVER)->kind != ALARM_NONE;

        assert_int_equal(found, raised && slot != node_world_lead(&w));
    }
}

/* Goal: the followers have the alarm while an email notifier exists, also after a restart and a
 * change of the leader. */
static void test_mail_server(void **state) {
    unsigned first;

    (void) state;
    begin();
    propose(cmd_set_notifier(FSM_NOTIFIER_CREATE, "hook", NULL, 0));
    assert_mail_alarms(false);
    propose(cmd_email_notifier("mail"));
    assert_mail_alarms(true);
    first = node_world_lead(&w);
    node_world_stop(&w, first);
    node_world_run(&w, 5000);
    node_world_restart(&w, first);
    node_world_run(&w, 2000);
    assert_mail_alarms(true);
    first = node_world_lead(&w);
    node_world_cut_off(&w, first, true);
    node_world_run(&w, 5000);
    node_world_cut_off(&w, first, false);
    node_world_run(&w, 2000);
    assert_int_not_equal(node_world_lead(&w), first);
    assert_mail_alarms(true);
    propose(cmd_set_notifier(FSM_NOTIFIER_DELETE, "mail", NULL, 0));
    assert_mail_alarms(false);
    node_world_close(&w);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_goodbye),     cmocka_unit_test(test_goodbye_is_ignored),
        cmocka_unit_test(test_place),       cmocka_unit_test(test_ephemeral),
        cmocka_unit_test(test_failover),    cmocka_unit_test(test_failover_during_hello),
        cmocka_unit_test(test_mail_server),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
