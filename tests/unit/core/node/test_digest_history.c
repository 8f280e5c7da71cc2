/* Goal: digest histories overlap however far apart two nodes are, and a verdict requires a quorum
 * of the voters at one index. Method: histories are filled with synthetic digests. */
#include "core/node/digest_history.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#define V RAFT_MEMBER_VOTER
#define OLD RAFT_MEMBER_VOTER_OLD
#define L RAFT_MEMBER_LEARNER

/* Adds the indexes @first to @last. Equal @state and index give equal digests. */
static void fill(struct digest_history *h, uint64_t first, uint64_t last, char state) {
    for (uint64_t i = first; i <= last; i++) {
        uint8_t digest[DIGEST_BYTES] = {[DIGEST_BYTES - 1] = (uint8_t) state};

        memcpy(digest, &i, sizeof(i));
        digest_history_add(h, i, digest);
    }
}

static struct digest_verdict judge_two(const struct digest_history *a,
                                       const struct digest_history *b) {
    const struct raft_config c = {.count = 2, .members = {{1, V, "", 0}, {2, V, "", 0}}};
    const struct digest_history *members[] = {a, b};
    struct digest_verdict v;

    digest_history_judge(a, &c, members, &v);
    return v;
}

static void test_histories_overlap_at_any_distance(void **state) {
    static const uint64_t slow_index = 1000003;
    struct digest_history slow = {0}, fast;
    uint64_t at = slow_index;

    (void) state;
    fill(&slow, 1, slow_index, 'a');
    fast = slow;
    for (uint64_t distance = 0; distance < 700000; distance += 1 + distance / 7) {
        struct digest_verdict v;

        fill(&fast, at + 1, slow_index + distance, 'a');
        at = slow_index + distance;
        v = judge_two(&slow, &fast);
        assert_true(v.agrees);
        assert_in_range(v.index, slow_index - MIN(2 * distance, slow_index - 1), slow_index);
    }
}

/* A receiver rebuilds the history from the list, in whatever order the samples arrive. */
static void test_list_is_complete(void **state) {
    const struct digest_sample *sent[DIGEST_SAMPLES_MAX], *received[DIGEST_SAMPLES_MAX];
    struct digest_history h = {0}, copy = {0};
    size_t count;

    (void) state;
    assert_int_equal(digest_history_list(&h, sent), 0);
    fill(&h, 1, 1234567, 'a');
    count = digest_history_list(&h, sent);
    assert_int_equal(count, DIGEST_SLOTS + (DIGEST_LEVELS - 1) * (DIGEST_SLOTS - 1));
    for (size_t i = 0; i < count; i++)
        digest_history_add(&copy, sent[i]->index, sent[i]->digest);
    assert_int_equal(digest_history_list(&copy, received), count);
    assert_memory_equal(&copy, &h, sizeof(h));
}

static void test_different_indexes_are_not_compared(void **state) {
    struct digest_history a = {0}, b = {0};
    struct digest_verdict v;

    (void) state;
    fill(&a, 101, 101, 'a');
    fill(&b, 105, 105, 'a'); /* the same slot */
    v = judge_two(&a, &b);
    assert_int_equal(v.index, 0);
    assert_int_equal(v.disputed_index, 0);
}

static void test_verdicts(void **state) {
    enum outcome { UNKNOWN, AGREES, OUTVOTED, DISPUTED };
    /* The subject is the first member. Each letter is a state; '-' is a member without digests. */
    static const struct {
        const char *states;
        uint32_t flags[7];
        enum outcome outcome;
    } cases[] = {
        {"a", {V}, AGREES},
        {"a-", {V, V}, UNKNOWN},
        {"ab", {V, V}, DISPUTED},
        {"ab", {V, L}, AGREES},
        {"ab", {L, V}, OUTVOTED},
        {"aab", {V, V, V}, AGREES},
        {"abb", {V, V, V}, OUTVOTED},
        {"ab-", {V, V, V}, DISPUTED},
        {"abc", {V, V, V}, DISPUTED},
        {"abb", {V, V, L}, DISPUTED},
        {"a-b", {V, V, L}, UNKNOWN},
        {"aabb", {V, V, V, V}, DISPUTED},
        {"abb--", {V, V, V, V, V}, DISPUTED},
        {"abbcd", {V, V, V, V, V}, DISPUTED},
        {"aaabbbb", {V, V, V, V, V, V, V}, OUTVOTED},
        {"abb", {V | OLD, V | OLD, V}, DISPUTED},
        {"abb", {V | OLD, V | OLD, OLD}, DISPUTED},
        {"abbb", {V | OLD, V | OLD, V, OLD}, OUTVOTED},
    };

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct raft_config c = {.count = strlen(cases[i].states)};
        const struct digest_history *members[7] = {0};
        struct digest_history histories[7] = {0};
        struct digest_verdict v;
        enum outcome got = UNKNOWN;

        for (size_t k = 0; k < c.count; k++) {
            c.members[k] = (struct raft_member){.id = k + 1, .flags = cases[i].flags[k]};
            c.joint = c.joint || cases[i].flags[k] & OLD;
            fill(&histories[k], 50, 50, cases[i].states[k]);
            members[k] = cases[i].states[k] == '-' ? NULL : &histories[k];
        }
        digest_history_judge(&histories[0], &c, members, &v);
        if (v.index != 0)
            got = v.agrees ? AGREES : OUTVOTED;
        if (v.disputed_index != 0)
            got = DISPUTED;
        if (got != cases[i].outcome)
            fail_msg("wrong verdict in case %zu (%s): %d", i, cases[i].states, got);
    }
}

/* Agreement before the divergence must not hide it, and a past difference is no longer one. */
static void test_newest_index_decides(void **state) {
    struct digest_history a = {0}, b = {0};
    struct digest_verdict v;

    (void) state;
    fill(&a, 1, 100, 'a');
    fill(&b, 1, 98, 'a');
    fill(&b, 99, 100, 'b');
    v = judge_two(&a, &b);
    assert_int_equal(v.index, 98);
    assert_int_equal(v.disputed_index, 100);
    assert_int_equal(v.disputed_by, 2);
    fill(&a, 101, 101, 'a');
    fill(&b, 101, 101, 'a');
    v = judge_two(&a, &b);
    assert_int_equal(v.index, 101);
    assert_int_equal(v.disputed_index, 0);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_histories_overlap_at_any_distance),
        cmocka_unit_test(test_list_is_complete),
        cmocka_unit_test(test_different_indexes_are_not_compared),
        cmocka_unit_test(test_verdicts),
        cmocka_unit_test(test_newest_index_decides),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
