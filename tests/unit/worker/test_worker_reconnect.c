/* A worker starts each stream afresh.
 *
 * Goal: nothing that belonged to one stream affects the next. Method: the first test compares all
 * bytes of the session after a first welcome and after a troubled stream, so it also covers fields
 * that are added later. The second records the delays between streams. The others run a real
 * worker, as in test_worker_jobs.c. */
#include "unit/worker/worker_node.h"

static int start_session_timer(uv_timer_t *timer, uv_timer_cb cb, uint64_t ms, uint64_t repeat_ms);

#define uv_timer_start start_session_timer
#include "worker/session.c" /* NOLINT(bugprone-suspicious-include): struct session is private */
#undef uv_timer_start

#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <unistd.h>

#include <cmocka.h>

static void drop_stream(struct node *n) {
    rpc_call_finish(n->call, RPC_UNAVAILABLE, "going", NULL, 0);
    n->call = NULL;
    n->hellos = 0;
}

/* ---- the session ----------------------------------------------------------------------------- */

struct owner {
    struct session *session;
    bool draining;
    size_t welcomes;
    struct session at_welcome[2];
    size_t delays;
    uint64_t delay_ms[3]; /* before each reconnection */
};

static struct bytes *owner_hello(void *arg) {
    Chronos__V1__WorkerMessage m = CHRONOS__V1__WORKER_MESSAGE__INIT;
    Chronos__V1__WorkerHello hello = CHRONOS__V1__WORKER_HELLO__INIT;

    (void) arg;
    m.body_case = CHRONOS__V1__WORKER_MESSAGE__BODY_HELLO;
    m.hello = &hello;
    return session_pack(&m);
}

static uint32_t owner_running(void *arg) {
    (void) arg;
    return 0;
}

static bool owner_draining(void *arg) {
    return ((struct owner *) arg)->draining;
}

static void owner_describe(void *arg, struct arena *arena, Chronos__V1__WorkerHeartbeat *io) {
    (void) arena;
    (void) arg;
    (void) io;
}

#define FORGET(s, field) memset(&(s)->field, 0, sizeof((s)->field))

/* Copies the session without the fields that legitimately differ between two streams. */
static void owner_welcome(void *arg, const Chronos__V1__NodeWelcome *m) {
    struct owner *o = arg;
    struct session *s = &o->at_welcome[o->welcomes++];

    (void) m;
    assert_true(o->welcomes <= ARRAY_LEN(o->at_welcome));
    memcpy(s, o->session, sizeof(*s));
    s->channel = NULL;
    s->stream = NULL;
    FORGET(s, rng);
    FORGET(s, arena);
    FORGET(s, guard);
    FORGET(s, beat);
    FORGET(s, hello_sent);
    FORGET(s, heard);
    FORGET(s, warn_from); /* set again when the session is lost */
    FORGET(s, lease.renewed);
    FORGET(s, lease.pending); /* pending_count says that none is in use */
}

static void owner_message(void *arg, const Chronos__V1__NodeMessage *m) {
    (void) arg;
    (void) m;
}

static void owner_event(void *arg) {
    (void) arg;
}

static void owner_taken(void *arg, const char *node) {
    (void) arg;
    (void) node;
}

static const struct session_callbacks callbacks = {.hello = owner_hello,
                                                   .running = owner_running,
                                                   .draining = owner_draining,
                                                   .describe = owner_describe,
                                                   .on_welcome = owner_welcome,
                                                   .on_message = owner_message,
                                                   .on_writable = owner_event,
                                                   .on_lost = owner_event,
                                                   .on_taken = owner_taken};

/* Starts a timer of a session. If a struct owner owns the session, a delay before a reconnection is
 * recorded and skipped. The sessions of real workers are not affected. */
static int start_session_timer(uv_timer_t *timer, uv_timer_cb cb, uint64_t ms, uint64_t repeat_ms) {
    const struct session *s = timer->data;

    if (s->cb.hello == owner_hello && s->state == SESSION_BACKOFF) {
        struct owner *o = s->arg;

        assert_true(o->delays < ARRAY_LEN(o->delay_ms));
        o->delay_ms[o->delays++] = ms;
        ms = 0;
    }
    return uv_timer_start(timer, cb, ms, repeat_ms);
}

static bool is_welcomed(void *arg) {
    return session_state(((struct owner *) arg)->session) == SESSION_ACTIVE;
}

static bool is_welcomed_again(void *arg) {
    return ((struct owner *) arg)->welcomes == 2;
}

static bool is_drain_known(void *arg) {
    return ((struct owner *) arg)->session->drain_known;
}

static void test_session_is_reset(void **state) {
    struct owner o = {.draining = true};
    const uint8_t *first = (uint8_t *) &o.at_welcome[0], *second = (uint8_t *) &o.at_welcome[1];
    char address[32];
    struct errtext e;
    struct node n;

    (void) state;
    node_start(&n, uv_default_loop());
    n.heartbeat_ms = 30000;
    (void) snprintf(address, sizeof(address), "127.0.0.1:%d", n.port);
    assert_int_equal(
        session_new(n.loop, NULL, (const char *[]){address}, 1, 1, &callbacks, &o, &o.session, &e),
        0);
    session_start(o.session);
    node_wait(n.loop, is_welcomed, &o, "the first welcome");
    node_wait(n.loop, is_drain_known, &o, "a heartbeat is acknowledged");
    n.ack_heartbeats = false;
    session_tell(o.session); /* this heartbeat stays pending */
    n.refuse = 1;            /* and the next hello is rejected */
    drop_stream(&n);
    node_wait(n.loop, is_welcomed_again, &o, "the second welcome");
    for (size_t at = 0; at < sizeof(struct session); at++)
        if (first[at] != second[at])
            fail_msg("the field at offset %zu of struct session is not reset", at);
    (void) session_free(o.session);
    node_stop(&n);
}

/* If its id is in use, a session retries once after the usual delay, because the other stream may
 * belong to its dead predecessor. After a second rejection or an eviction, it waits much longer. It
 * never moves to another node. */
static void test_delays_if_id_in_use(void **state) {
    struct owner o = {0};
    char addresses[2][32];
    struct node n, second;
    struct errtext e;

    (void) state;
    node_start(&n, uv_default_loop());
    node_start(&second, uv_default_loop());
    n.heartbeat_ms = 30000;
    n.refuse = 2;
    (void) snprintf(addresses[0], sizeof(addresses[0]), "127.0.0.1:%d", n.port);
    (void) snprintf(addresses[1], sizeof(addresses[1]), "127.0.0.1:%d", second.port);
    assert_int_equal(session_new(n.loop, NULL, (const char *[]){addresses[0], addresses[1]}, 2, 1,
                                 &callbacks, &o, &o.session, &e),
                     0);
    session_start(o.session);
    node_wait(n.loop, is_welcomed, &o, "the first welcome");
    assert_int_equal(n.calls, 3);
    rpc_call_finish(n.call, RPC_ALREADY_EXISTS, "the id is in use", NULL, 0);
    n.call = NULL;
    node_wait(n.loop, is_welcomed_again, &o, "the welcome after the eviction");
    assert_int_equal(o.delays, 3);
    assert_in_range(o.delay_ms[0], SESSION_BACKOFF_MS_MIN / 2, SESSION_BACKOFF_MS_MIN);
    assert_in_range(o.delay_ms[1], SESSION_TAKEN_MS_MIN, SESSION_TAKEN_MS_MAX);
    assert_in_range(o.delay_ms[2], SESSION_TAKEN_MS_MIN, SESSION_TAKEN_MS_MAX);
    assert_int_equal(n.calls, 4);
    assert_int_equal(second.calls, 0);
    (void) session_free(o.session);
    node_stop(&second);
    node_stop(&n);
}

/* ---- the worker ------------------------------------------------------------------------------ */

static void create_file(const char *path) {
    assert_int_equal(close(open(path, O_CREAT | O_WRONLY | O_CLOEXEC, 0600)), 0);
}

static bool has_output(void *arg) {
    return ((struct node *) arg)->log_bytes > 0;
}

/* The ids of log requests belong to one node, so a request must end with its stream. */
static void test_log_request_ends(void **state) {
    char line[200], path[100];
    struct worker_process p;
    struct node n;
    size_t bytes;

    (void) state;
    node_begin(&n, &p, NULL);
    (void) snprintf(path, sizeof(path), "%s/go", p.dir);
    (void) snprintf(line, sizeof(line), "echo one; until test -e %s; do sleep 0.02; done; echo two",
                    path);
    node_assign_shell(&n, "j1", line);
    worker_wait_processes(path, 1);
    node_ask_log(&n, 1, "j1", 0, true);
    node_wait(n.loop, has_output, &n, "the first line");
    bytes = n.log_bytes;
    drop_stream(&n);
    node_wait_active(&n);
    create_file(path);
    (void) node_wait_report(&n, "j1");
    node_assign_shell(&n, "j2", "sleep 0.2"); /* the rest of the output would arrive meanwhile */
    (void) node_wait_report(&n, "j2");
    assert_int_equal(n.log_bytes, bytes);
    assert_false(n.log_end);
    node_finish(&n, &p);
}

static bool has_reports(void *arg) {
    return ((struct node *) arg)->messages_with_reports > 0;
}

/* The stream ends while the worker is waiting for it to become writable. The next stream will not
 * report that it is writable, so the worker must not keep waiting. */
static void test_full_stream_ends(void **state) {
    enum { JOBS = 100 }; /* 6 MiB of reports, which is more than the stream's buffers hold */
    struct worker_process p;
    struct node n;
    char job[16];

    (void) state;
    node_begin(&n, &p, NULL);
    n.ack_reports = false;
    for (int i = 0; i < JOBS; i++) {
        (void) snprintf(job, sizeof(job), "j%d", i);
        node_assign_shell(&n, job, "head -c 65536 /dev/zero");
        (void) node_wait_report(&n, job);
    }
    drop_stream(&n);
    n.messages_with_reports = 0;
    node_wait(n.loop, has_reports, &n, "the worker starts to repeat its reports");
    drop_stream(&n);
    n.ack_reports = true;
    node_wait_active(&n);
    node_assign_shell(&n, "last", "true");
    (void) node_wait_report(&n, "last");
    node_finish(&n, &p);
}

int main(int argc, char **argv) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_session_is_reset),
        cmocka_unit_test(test_delays_if_id_in_use),
        cmocka_unit_test(test_log_request_ends),
        cmocka_unit_test(test_full_stream_ends),
    };

    return worker_tests_main(argc, argv, tests, ARRAY_LEN(tests));
}
