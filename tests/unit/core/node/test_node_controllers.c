/* Duties: a replica calls the rows that it was given, and them alone. */
#include "unit/core/node/node_world.h"

#include "core/node/controller.h"
#include "core/node/peer_calls.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#define KIND_KNOWN 99
#define KIND_UNKNOWN 98

struct tally {
    unsigned inits, begun, turns, applied, led, heard;
    bool leads;
    struct mono due, came; /* asked to be woken; was woken */
};

static unsigned freed; /* by all replicas of a test */

static const struct controller first_controller, second_controller;

static struct tally *tally_of(const struct replica *r) {
    return controller_state(r, &first_controller);
}

static int first_init(struct replica *r) {
    struct tally *t = tally_of(r);

    t->inits++;
    t->due = MONO_NEVER;
    return 0;
}

static void first_free(struct replica *r) {
    assert_int_equal(tally_of(r)->inits, 1);
    freed++;
}

static void first_begin(struct replica *r) {
    struct tally *t = tally_of(r);

    t->begun++;
    if (mono_reached(replica_iteration_at(r), t->due)) {
        t->came = replica_iteration_at(r);
        t->due = MONO_NEVER;
    }
}

static void first_iterate(struct replica *r) {
    assert_true(tally_of(r)->begun > 0);
    tally_of(r)->turns++;
}

static struct mono first_deadline(const struct replica *r) {
    return tally_of(r)->due;
}

static void first_applied(struct replica *r, const struct fsm_output *out) {
    if (out->kind == CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_SUBMIT_JOB)
        tally_of(r)->applied++;
}

static void first_led(struct replica *r) {
    tally_of(r)->led++;
    tally_of(r)->leads = replica_is_leader(r);
}

static bool first_call(struct replica *r, uint64_t from,
                       const Chronos__Internal__V1__PeerCall *call) {
    if (call->kind != KIND_KNOWN)
        return false;
    peer_calls_reply(r, from, call->id, 0, "", slice_of("yes", 3), false);
    return true;
}

static void first_heard(struct replica *r, const Chronos__Internal__V1__NodeFacts *facts) {
    tally_of(r)->heard += facts->last_backup && facts->last_backup->number == 7;
}

static void second_tell(struct replica *r, Chronos__Internal__V1__NodeFacts *facts) {
    Chronos__Internal__V1__BackupFacts *f = controller_state(r, &second_controller);

    chronos__internal__v1__backup_facts__init(f);
    f->number = 7;
    facts->last_backup = f;
}

static const struct controller first_controller = {.state_bytes = sizeof(struct tally),
                                                   .init = first_init,
                                                   .free = first_free,
                                                   .begin = first_begin,
                                                   .iterate = first_iterate,
                                                   .deadline = first_deadline,
                                                   .applied = first_applied,
                                                   .led = first_led,
                                                   .call = first_call,
                                                   .heard = first_heard};
static const struct controller second_controller = {
    .state_bytes = sizeof(Chronos__Internal__V1__BackupFacts), .tell = second_tell};
static const struct controller *const both[] = {&first_controller, &second_controller, NULL};

struct reply {
    unsigned count;
    uint32_t code;
    char body[8];
};

static void on_reply(void *arg, uint32_t code, struct slice body, bool more) {
    struct reply *p = arg;

    assert_false(more);
    assert_true(body.len < sizeof(p->body));
    p->count++;
    p->code = code;
    if (body.len > 0)
        memcpy(p->body, body.data, body.len);
}

static struct reply ask(struct node_world *w, unsigned from, unsigned to, unsigned kind) {
    struct reply p = {0};
    uint64_t id;

    assert_int_equal(peer_call_start(w->nodes[from].replica, to + 1, (enum peer_call_kind) kind,
                                     slice_of(NULL, 0), MONO_NEVER, on_reply, &p, &id),
                     0);
    node_world_settle(w);
    assert_int_equal(p.count, 1);
    return p;
}

/* Goal: each function is called when its comment says so, with the state of its own row; calls
 * between nodes reach the row that takes them. Method: three nodes with two rows that count. */
static void test_rows_are_called(void **state) {
    struct node_world w;
    struct mono due;
    struct answer a;
    unsigned lead;

    (void) state;
    freed = 0;
    node_world_init(&w, 3);
    w.options.controllers = both;
    node_world_open(&w);
    lead = node_world_lead(&w);
    assert_int_equal(node_world_submit(&w, lead, "", 0, MONO_NEVER, &a), 0);
    node_world_run(&w, 2000);
    assert_int_equal(a.status, REPLICA_OK);
    for (unsigned i = 0; i < 3; i++) {
        const struct tally *t = tally_of(w.nodes[i].replica);

        assert_int_equal(t->applied, 1);
        assert_true(t->turns > 0 && t->heard > 0);
        assert_int_equal(t->leads, i == lead);
        assert_int_equal(t->led % 2, i == lead);
    }
    due = node_world_in_ms(&w, 7);
    tally_of(w.nodes[lead].replica)->due = due;
    node_world_run(&w, 20);
    assert_int_equal(tally_of(w.nodes[lead].replica)->came.ns, due.ns);
    assert_string_equal(ask(&w, lead, (lead + 1) % 3, KIND_KNOWN).body, "yes");
    assert_int_equal(ask(&w, lead, (lead + 1) % 3, KIND_UNKNOWN).code, 12);
    node_world_close(&w);
    assert_int_equal(freed, 3);
}

static int broken_init(struct replica *r) {
    (void) r;
    return -EIO;
}

/* Goal: a replica whose controller cannot begin does not open, and leaves nothing behind. */
static void test_init_fails(void **state) {
    static const struct controller broken = {.state_bytes = 1, .init = broken_init};
    static const struct controller *const with_broken[] = {&first_controller, &broken, NULL};
    struct errtext why = {0};
    struct node_world w;

    (void) state;
    freed = 0;
    node_world_init(&w, 1);
    w.options.controllers = both;
    node_world_open(&w);
    (void) node_world_lead(&w);
    node_world_crash(&w, 0, SIM_DISK_KEEP_NONE, 0);
    w.options.controllers = with_broken;
    assert_int_equal(node_world_start(&w, 0, &why), -EIO);
    assert_int_equal(freed, 2);
    w.options.controllers = both;
    node_world_restart(&w, 0);
    node_world_close(&w);
    assert_int_equal(freed, 3);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_rows_are_called),
        cmocka_unit_test(test_init_fails),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
