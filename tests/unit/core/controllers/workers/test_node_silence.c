/* Workers that are out of reach: what the leader takes from them and when, what they are told, and
 * what becomes of them when they come back. Method: streams of workers that know what they have
 * begun, at a hand-driven clock; leases of 15 s, a patience of 2 minutes. */
#include "unit/core/node/node_stream.h"
#include "unit/core/node/node_world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "core/node/replica_internal.h"

#include "unit/core/fsm/log_commands.h"
#include "lib/job/job_id.h"

#define MSG(kind) CHRONOS__V1__NODE_MESSAGE__BODY_##kind
#define LEASE_MS 15000
#define LOST_AFTER_MS 120000

/* One node, or the leader of @count, at the newest feature level. */
static struct fsm *begin(struct node_world *w, unsigned count, unsigned *ret_leader) {
    *ret_leader = node_world_begin(w, count);
    node_world_run(w, 1000);
    assert_int_equal(fsm_feature_level(replica_fsm(w->nodes[*ret_leader].replica)),
                     FSM_FEATURE_LEVEL_MAX);
    return replica_fsm(w->nodes[*ret_leader].replica);
}

static uint64_t submit(struct node_world *w, unsigned node, uint32_t max_attempts) {
    static const uint8_t spec[] = {
        0x1a, 0,    0x40, 0xff, 0xff, 0xff, 0xff,
        0xff, 0xff, 0xff, 0xff, 0xff, 0x01}; /* noop, without a time limit */
    struct answer a;

    assert_int_equal(
        node_world_propose(w, node, log_submit_for(slice_of(spec, sizeof(spec)), "", max_attempts),
                           0, MONO_NEVER, &a),
        0);
    node_world_settle(w);
    assert_int_equal(a.status, REPLICA_OK);
    return a.job_seq;
}

/* The @nth hello of a process of @directory, whose incarnation is its number, too. It still runs
 * the attempt @ref. */
static void hello(struct stream *s, uint64_t directory, uint64_t start, uint64_t nth,
                  Chronos__V1__AttemptRef *ref) {
    Chronos__V1__WorkerHello h = CHRONOS__V1__WORKER_HELLO__INIT;
    Chronos__V1__AttemptRef *running[] = {ref};

    h.incarnation = directory * 100 + start;
    h.hello = nth;
    h.slots = 4;
    h.directory = directory;
    h.start = start;
    h.tells_gone = true;
    h.running = running;
    h.n_running = ref ? 1 : 0;
    stream_greet(s, "w", &h);
}

/* Of job @seq, as the stream was last told of it. */
static Chronos__V1__Assignment *assigned(const struct stream *s, uint64_t seq) {
    Chronos__V1__Assignment *last = NULL;
    char id[JOB_ID_BYTES_MAX];

    job_id_format(seq, id);
    for (size_t i = 0; i < s->count; i++)
        for (size_t k = 0;
             s->got[i]->body_case == MSG(ASSIGN) && k < s->got[i]->assign->n_assignments; k++)
            if (strcmp(s->got[i]->assign->assignments[k]->attempt->job_id, id) == 0)
                last = s->got[i]->assign->assignments[k];
    return last;
}

static void report_done(struct stream *s, Chronos__V1__AttemptRef *ref) {
    Chronos__V1__WorkerMessage m = CHRONOS__V1__WORKER_MESSAGE__INIT;
    Chronos__V1__WorkerReports list = CHRONOS__V1__WORKER_REPORTS__INIT;
    Chronos__V1__AttemptReport r = CHRONOS__V1__ATTEMPT_REPORT__INIT, *reports[] = {&r};

    r.attempt = ref;
    r.outcome = CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_COMPLETED;
    list.reports = reports;
    list.n_reports = 1;
    m.body_case = CHRONOS__V1__WORKER_MESSAGE__BODY_REPORTS;
    m.reports = &list;
    stream_send(s, &m);
}

/* Goal: a silent worker gets nothing more after its lease; what may run again is taken from it
 * after two minutes, what may run once is not, and its result counts half an hour later. */
static void test_out_of_reach(void **state) {
    struct stream s, back;
    struct node_world w;
    uint64_t often, once;
    unsigned at;
    struct fsm *f = begin(&w, 1, &at);

    (void) state;
    stream_open(&s, w.nodes[0].replica);
    hello(&s, 7, 1, 1, NULL);
    node_world_settle(&w);
    often = submit(&w, 0, 3);
    once = submit(&w, 0, 1);
    assert_int_equal(assigned(&s, often)->lost_after_ms, LOST_AFTER_MS);
    assert_int_equal(assigned(&s, once)->lost_after_ms, -1);
    node_world_run(&w, LEASE_MS + 10);
    assert_true(fsm_worker_find(f, "w")->lost);
    assert_int_equal(s.end_code, 9);
    assert_int_equal(fsm_worker_find(f, "w")->running, 2);
    node_world_run(&w, LOST_AFTER_MS - LEASE_MS - 1000);
    assert_int_equal(fsm_worker_find(f, "w")->running, 2);
    node_world_run(&w, 1000);
    assert_int_equal(fsm_job_find(f, often)->state, CHRONOS__V1__JOB_STATE__JOB_STATE_PENDING);
    node_world_run(&w, 1800 * 1000);
    assert_int_equal(fsm_job_find(f, once)->state, CHRONOS__V1__JOB_STATE__JOB_STATE_RUNNING);
    stream_open(&back, w.nodes[0].replica);
    hello(&back, 7, 1, 2, assigned(&s, once)->attempt);
    node_world_settle(&w);
    assert_int_equal(stream_last(&back, MSG(WELCOME))->welcome->n_kill, 0);
    assert_int_equal(assigned(&back, often)->attempt->attempt, 2);
    report_done(&back, assigned(&s, once)->attempt);
    node_world_settle(&w);
    assert_int_equal(fsm_jobs_count(f, CHRONOS__V1__JOB_STATE__JOB_STATE_COMPLETED), 1);
    stream_close(&s);
    stream_close(&back);
    node_world_close(&w);
}

/* Goal: what was assigned to a worker and never reached it is delivered when it comes again, as the
 * same attempt. Method: its stream ends before the job is given; it comes as another process. */
static void test_never_begun(void **state) {
    struct stream s, back;
    struct node_world w;
    uint64_t once, token;
    unsigned at;
    struct fsm *f = begin(&w, 1, &at);

    (void) state;
    stream_open(&s, w.nodes[0].replica);
    hello(&s, 7, 1, 1, NULL);
    node_world_settle(&w);
    stream_close(&s);
    once = submit(&w, 0, 1);
    token = fsm_job_find(f, once)->fencing_token;
    assert_int_not_equal(token, 0);
    stream_open(&back, w.nodes[0].replica);
    hello(&back, 7, 2, 1, NULL);
    node_world_settle(&w);
    assert_non_null(assigned(&back, once));
    assert_int_equal(assigned(&back, once)->attempt->fencing_token, token);
    assert_int_equal(assigned(&back, once)->attempt->attempt, 1);
    stream_close(&back);
    node_world_close(&w);
}

/* Goal: a new leader counts a silence from its own beginning. Method: the old one is cut off when
 * the worker, whose stream is at nobody's, has been silent for most of its time. */
static void test_new_leader(void **state) {
    struct node_world w;
    struct stream s;
    uint64_t often;
    unsigned old, next;
    struct fsm *f = begin(&w, 3, &old);

    (void) state;
    stream_open(&s, w.nodes[old].replica);
    hello(&s, 7, 1, 1, NULL);
    node_world_settle(&w);
    often = submit(&w, old, 3);
    stream_close(&s);
    node_world_run(&w, LOST_AFTER_MS - 5000);
    assert_true(fsm_worker_find(f, "w")->lost);
    node_world_cut_off(&w, old, true);
    node_world_run(&w, 2000);
    next = replica_leads(w.nodes[(old + 1) % 3].replica) ? (old + 1) % 3 : (old + 2) % 3;
    assert_true(replica_leads(w.nodes[next].replica));
    f = replica_fsm(w.nodes[next].replica);
    node_world_run(&w, LOST_AFTER_MS - 5000);
    assert_int_equal(fsm_job_find(f, often)->state, CHRONOS__V1__JOB_STATE__JOB_STATE_RUNNING);
    node_world_run(&w, 5000);
    assert_int_equal(fsm_job_find(f, often)->state, CHRONOS__V1__JOB_STATE__JOB_STATE_PENDING);
    node_world_close(&w);
}

/* Goal: a host that is set up anew works under its id after a lease; the process that had it before
 * ends its job beside it, gets nothing new, and is then refused. */
static void test_host_set_up_anew(void **state) {
    struct stream old, anew, back;
    struct node_world w;
    uint64_t once, other;
    unsigned at;
    struct fsm *f = begin(&w, 1, &at);

    (void) state;
    stream_open(&old, w.nodes[0].replica);
    hello(&old, 7, 1, 1, NULL);
    node_world_settle(&w);
    once = submit(&w, 0, 1);
    node_world_run(&w, LEASE_MS + 10);
    stream_open(&anew, w.nodes[0].replica);
    hello(&anew, 8, 1, 1, NULL);
    node_world_settle(&w);
    assert_non_null(stream_last(&anew, MSG(WELCOME)));
    assert_null(assigned(&anew, once));
    stream_open(&back, w.nodes[0].replica);
    hello(&back, 7, 1, 2, assigned(&old, once)->attempt);
    node_world_settle(&w);
    assert_int_equal(stream_last(&back, MSG(WELCOME))->welcome->n_kill, 0);
    assert_int_equal(anew.end_code, 0);
    other = submit(&w, 0, 1);
    assert_non_null(assigned(&anew, other));
    stream_beat(&back, 1);
    node_world_settle(&w);
    assert_non_null(stream_last(&back, MSG(HEARTBEAT_ACK)));
    report_done(&back, assigned(&old, once)->attempt);
    node_world_settle(&w);
    assert_int_equal(fsm_jobs_count(f, CHRONOS__V1__JOB_STATE__JOB_STATE_COMPLETED), 1);
    assert_int_equal(stream_last(&back, MSG(REPORT_ACK))->report_ack->results[0]->stale, false);
    assert_int_not_equal(back.end_code, 0);
    assert_null(fsm_worker_first(f)->next);
    stream_close(&back);
    stream_open(&back, w.nodes[0].replica);
    hello(&back, 7, 1, 3, NULL);
    node_world_settle(&w);
    assert_int_equal(back.end_code, 6);
    stream_close(&old);
    stream_close(&anew);
    stream_close(&back);
    node_world_close(&w);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_out_of_reach),
        cmocka_unit_test(test_never_begun),
        cmocka_unit_test(test_new_leader),
        cmocka_unit_test(test_host_set_up_anew),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
