/* The ordered set, against a sorted array. */
#include "base/order.h"

#include "base/rand.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#define MEMBERS 300

static void compare(const struct order_tree *t, const struct order_node *const *sorted,
                    size_t count) {
    const struct order_node *n = t->first, *m = t->last;

    for (size_t i = 0; i < count; i++, n = order_next(n), m = order_prev(m)) {
        assert_ptr_equal(n, sorted[i]);
        assert_ptr_equal(m, sorted[count - 1 - i]);
    }
    assert_null(n);
    assert_null(m);
}

static size_t place_of(const struct order_node *const *sorted, size_t count,
                       const struct order_node *n) {
    size_t i = 0;

    while (i < count && order_before(sorted[i], n))
        i++;
    return i;
}

/* Goal: first, last and both ways through are those of the order, whatever was added and removed.
 * Method: drawn members, many with an equal `at`, in and out of the tree and of a sorted array. */
static void test_against_array(void **state) {
    static struct order_node nodes[MEMBERS];
    const struct order_node *sorted[MEMBERS];
    bool in[MEMBERS] = {false};
    struct rng rng = rng_seed(3);
    struct order_tree t = {0};
    size_t count = 0;

    (void) state;
    for (unsigned round = 0; round < 20000; round++) {
        size_t k = rng_below(&rng, MEMBERS), at;

        if (!in[k]) {
            nodes[k].at = (int64_t) rng_below(&rng, 40) - 20;
            nodes[k].tie = k;
            order_insert(&t, &nodes[k]);
            at = place_of(sorted, count, &nodes[k]);
            for (size_t i = count++; i > at; i--)
                sorted[i] = sorted[i - 1];
            sorted[at] = &nodes[k];
        } else {
            order_remove(&t, &nodes[k]);
            at = place_of(sorted, count, &nodes[k]);
            for (count--; at < count; at++)
                sorted[at] = sorted[at + 1];
        }
        in[k] = !in[k];
        compare(&t, sorted, count);
        k = rng_below(&rng, MEMBERS);
        nodes[k].at = in[k] ? nodes[k].at : (int64_t) rng_below(&rng, 40) - 20;
        nodes[k].tie = k;
        at = place_of(sorted, count, &nodes[k]) + in[k];
        assert_ptr_equal(order_behind(&t, nodes[k].at, k), at < count ? sorted[at] : NULL);
    }
}

static size_t depth_of(const struct order_node *n) {
    size_t left = n->left ? depth_of(n->left) : 0, right = n->right ? depth_of(n->right) : 0;

    return 1 + MAX(left, right);
}

/* Goal: a queue's use - always behind the last - does not make a list of the tree. */
static void test_stays_flat(void **state) {
    static struct order_node nodes[100000];
    struct order_tree t = {0};

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(nodes); i++) {
        nodes[i].tie = i + 1;
        order_insert(&t, &nodes[i]);
    }
    assert_in_range(depth_of(t.root), 17, 60);
    for (size_t i = 0; i < ARRAY_LEN(nodes); i++) {
        assert_ptr_equal(t.first, &nodes[i]);
        order_remove(&t, &nodes[i]);
    }
    assert_null(t.root);
    assert_null(t.first);
    assert_null(t.last);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_against_array),
        cmocka_unit_test(test_stays_flat),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
