/* The broadcasts of queues.
 *
 * Goal: broadcasts and readers expire, and the limits on queues and traffic apply as broadcasts.h
 * states. Method: the test sends and reads at different nodes of a cluster in simulated time. */
#include "unit/core/node/node_world.h"

#include "core/controllers/queues/broadcasts.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#define SENDER 0
#define READER 1
#define LARGE_BYTES (256UL * 1024)

static struct node_world w;

static bool count_broadcast(void *arg, _unused_ struct slice data) {
    ++*(size_t *) arg;
    return true;
}

/* Returns the number of broadcasts after *@cursor. */
static size_t read_at(unsigned slot, const char *queue, struct broadcast_cursor *cursor) {
    size_t count = 0;

    assert_false(broadcasts_read(w.nodes[slot].replica, queue, cursor, count_broadcast, &count));
    node_world_run(&w, 1);
    return count;
}

static struct broadcast_cursor subscribe(unsigned slot, const char *queue) {
    struct broadcast_cursor cursor = {0};

    assert_int_equal(read_at(slot, queue, &cursor), 0);
    return cursor;
}

/* Returns true if the sender's node knows a reader. With @len 0, nothing is sent. */
static bool send_bytes(const char *queue, size_t len) {
    static const uint8_t data[LARGE_BYTES];
    const bool has_readers = broadcasts_send(w.nodes[SENDER].replica, queue, slice_of(data, len));

    node_world_run(&w, 1);
    return has_readers;
}

static void subscribe_to_many(unsigned slot, unsigned count) {
    for (unsigned i = 0; i < count; i++) {
        char queue[32];

        (void) snprintf(queue, sizeof(queue), "q%u", i);
        (void) subscribe(slot, queue);
    }
}

static int set_up(_unused_ void **state) {
    (void) node_world_begin(&w, 3);
    node_world_run(&w, 5000);
    return 0;
}

static int tear_down(_unused_ void **state) {
    node_world_close(&w);
    return 0;
}

static void test_reader_expires(_unused_ void **state) {
    assert_false(send_bytes("news", 1));
    (void) subscribe(READER, "news");
    node_world_run(&w, BROADCASTS_KEEP_MS - 100);
    assert_true(send_bytes("news", 1));
    assert_false(send_bytes("other", 1));
    node_world_run(&w, 100);
    assert_false(send_bytes("news", 1));
}

static void test_broadcast_expires(_unused_ void **state) {
    struct broadcast_cursor early = subscribe(READER, "news"), late = early;

    assert_true(send_bytes("news", 1));
    node_world_run(&w, BROADCASTS_KEEP_MS - 100);
    assert_int_equal(read_at(READER, "news", &early), 1);
    assert_int_equal(read_at(READER, "news", &early), 0);
    node_world_run(&w, 1000);
    assert_int_equal(read_at(READER, "news", &late), 0);
}

static void test_active_reader_is_not_evicted(_unused_ void **state) {
    (void) subscribe(READER, "news");
    subscribe_to_many(READER, 2 * BROADCASTS_QUEUES_MAX);
    assert_true(send_bytes("news", 0));
    assert_true(send_bytes("q254", 0));
    assert_false(send_bytes("q255", 0));
}

static void test_least_recent_reader_is_evicted(_unused_ void **state) {
    subscribe_to_many(READER, BROADCASTS_QUEUES_MAX);
    node_world_run(&w, BROADCASTS_ACTIVE_MS);
    (void) subscribe(READER, "q0");
    (void) subscribe(READER, "news");
    assert_true(send_bytes("news", 0));
    assert_true(send_bytes("q0", 0));
    assert_false(send_bytes("q1", 0));
    assert_true(send_bytes("q2", 0));
}

/* The reports of readers do not count, although they exceed the margin of these broadcasts. */
static void test_rate(_unused_ void **state) {
    const size_t allowed = BROADCASTS_RATE_BYTES_MAX / LARGE_BYTES, len = LARGE_BYTES - 256;
    struct broadcast_cursor remote = subscribe(READER, "news"), local = subscribe(SENDER, "news");

    subscribe_to_many(SENDER, 100);
    for (size_t i = 0; i < allowed + 2; i++)
        assert_true(send_bytes("news", len));
    assert_int_equal(read_at(SENDER, "news", &local), allowed + 2);
    assert_int_equal(read_at(READER, "news", &remote), allowed);
    node_world_run(&w, 1000);
    assert_true(send_bytes("news", len));
    assert_int_equal(read_at(READER, "news", &remote), 1);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_reader_expires, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_broadcast_expires, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_active_reader_is_not_evicted, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_least_recent_reader_is_evicted, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_rate, set_up, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
