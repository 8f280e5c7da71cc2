/* Goal: messages of Raft have the bytes that their schema says, so nodes of every release read
 * them. Method: random messages are compared with what protobuf-c packs, and read back whole and
 * cut. */
#include "core/node/raft_wire.h"

#include "base/rand.h"

#include "chronos/internal/v1/raft.pb-c.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#define SEED 17
#define ENTRIES 3
#define DATA_BYTES 200
#define PACKED_BYTES 1024

/* Of any length, zero too. */
static uint64_t number(struct rng *rng) {
    uint64_t shift = rng_below(rng, 64);

    return rng_next(rng) >> shift;
}

static size_t pack_random(struct rng *rng, uint8_t out[PACKED_BYTES], struct raft_message *want) {
    Chronos__Internal__V1__RaftMessage m = CHRONOS__INTERNAL__V1__RAFT_MESSAGE__INIT;
    Chronos__Internal__V1__LogEntry entries[ENTRIES], *pointers[ENTRIES];
    static uint8_t data[DATA_BYTES] = "of an entry";

    m.type = (uint32_t) rng_range(rng, 1, RAFT_MSG_TYPE_MAX - 1);
    want->type = (enum raft_message_type) m.type;
    want->from = m.from = number(rng);
    want->to = m.to = number(rng);
    want->term = m.term = number(rng) | 1;
    want->log_index = m.log_index = number(rng) / 2;
    want->log_term = m.log_term = m.term / 2;
    want->commit = m.commit = number(rng);
    m.reject = want->reject = rng_chance(rng, 500);
    want->match = m.match = number(rng);
    want->hint_index = m.hint_index = number(rng);
    want->hint_term = m.hint_term = number(rng);
    want->context = m.context = number(rng);
    want->session = m.session = number(rng);
    want->entries_count = m.n_entries = rng_below(rng, ENTRIES + 1);
    m.entries = pointers;
    for (size_t i = 0; i < m.n_entries; i++) {
        Chronos__Internal__V1__LogEntry *e = pointers[i] = &entries[i];

        chronos__internal__v1__log_entry__init(e);
        e->index = m.log_index + 1 + i;
        e->term = m.term;
        e->type = (uint32_t) rng_range(rng, RAFT_ENTRY_NOOP, RAFT_ENTRY_COMMAND);
        e->data.data = data;
        e->data.len = e->type == RAFT_ENTRY_NOOP ? 0 : rng_below(rng, DATA_BYTES);
        want->entries[i] = (struct raft_entry){.term = e->term,
                                               .index = e->index,
                                               .type = (enum raft_entry_type) e->type,
                                               .data = bytes_copy(data, e->data.len)};
    }
    return chronos__internal__v1__raft_message__pack(&m, out);
}

static void assert_bytes(const struct raft_message *m, const uint8_t *want, size_t len) {
    uint8_t got[PACKED_BYTES];

    assert_int_equal(raft_wire_bytes(m), len);
    raft_wire_put(m, got);
    assert_memory_equal(got, want, len);
}

static void test_as_protobuf(void **state) {
    struct rng rng = rng_seed(SEED);
    struct arena arena;

    (void) state;
    printf("seed %d\n", SEED);
    arena_init(&arena, PACKED_BYTES);
    for (int i = 0; i < 5000; i++) {
        struct raft_entry entries[ENTRIES];
        struct raft_message sent = {.entries = entries}, got;
        uint8_t packed[PACKED_BYTES];
        size_t len = pack_random(&rng, packed, &sent);

        assert_bytes(&sent, packed, len);
        assert_true(raft_wire_get(slice_of(packed, len), &arena, &got));
        assert_bytes(&got, packed, len);
        raft_wire_done(&got);
        assert_false(raft_wire_get(slice_of(packed, len - 1), &arena, &got));
        raft_wire_done(&got);
        raft_wire_done(&sent);
        arena_clear(&arena);
    }
    arena_done(&arena);
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_as_protobuf)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
