/* Finding jobs through the index, against a plain list of what they are.
 *
 * Goal: a search shows exactly the jobs that match, in order, whatever was written back, lost with
 * the power or not yet indexed. Method: thousands of jobs with random queues, workers, schedules'
 * names left out (runs have their own test) and labels, random transitions from a printed seed, and
 * a list in this file that follows the events. */
#include "unit/core/fsm/schedule_fixture.h"

#include "base/rand.h"
#include "base/patterns.h"
#include "core/fsm/index/find.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#define BODY(x) CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_##x
#define JOBS (3 * FIND_SET_JOBS + 500)
#define BATCH 500
#define LABELS 12 /* kinds of labels; a job with more than 8 is found another way */
#define WORKERS 3

struct known {
    int state;
    unsigned queue, labels; /* labels: a bit each */
    char worker[8];
    uint64_t token;
    int64_t created_ms;
};

struct world {
    struct fixture x;
    struct rng rng;
    struct known *jobs; /* by number */
    uint64_t count;
    struct arena arena;
};

static const char *const queues[] = {"default", "ceph", "ceph.eu-west.1", "ceph.us", "mail-"};
/* The index finds the queues of these scopes without reading other jobs. */
static const char *const scopes[] = {"ceph", "ceph.*", "ceph.eu-*", "mail-* default ceph.us",
                                     "none.*"};

/* ---- commands -------------------------------------------------------------------------------- */

static void follow(struct world *w) {
    const struct fsm_output *out = w->x.out;

    for (size_t i = 0; i < out->events_count; i++) {
        const struct fsm_event *e = &out->events[i];
        struct known *k = &w->jobs[e->job_seq];

        k->state = (int) e->to;
        k->token = e->fencing_token;
        (void) snprintf(k->worker, sizeof(k->worker), "%s", e->worker_id);
    }
}

static void apply(struct world *w, struct bytes *command) {
    int r = fixture_apply(&w->x, command);

    if (r < 0)
        fail_msg("%s", w->x.err.s);
    (void) bytes_unref(command);
    follow(w);
}

static size_t pack_spec(unsigned labels, uint8_t *out) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__JobSpec__LabelsEntry entries[LABELS], *pointers[LABELS];
    static char keys[LABELS][8], value[] = "yes";

    for (unsigned i = 0; i < LABELS; i++) {
        if (!(labels >> i & 1))
            continue;
        (void) snprintf(keys[i], sizeof(keys[i]), "l%u", i);
        chronos__v1__job_spec__labels_entry__init(&entries[i]);
        entries[i].key = keys[i];
        entries[i].value = value;
        pointers[spec.n_labels++] = &entries[i];
    }
    spec.labels = pointers;
    return chronos__v1__job_spec__pack(&spec, out);
}

static void submit(struct world *w, size_t count) {
    Chronos__Internal__V1__LogCommand c = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__SubmitJob body = CHRONOS__INTERNAL__V1__SUBMIT_JOB__INIT;
    static Chronos__Internal__V1__SubmitJobItem items[BATCH], *pointers[BATCH];
    static uint8_t specs[BATCH][LABELS * 16];

    assert_true(count <= BATCH && w->count + count <= JOBS);
    for (size_t i = 0; i < count; i++) {
        struct known *k = &w->jobs[++w->count];

        k->created_ms = w->x.now_ms;
        k->queue = (unsigned) rng_below(&w->rng, ARRAY_LEN(queues));
        /* Mostly few, sometimes all. */
        k->labels = (unsigned) (rng_next(&w->rng) & rng_next(&w->rng)) & ((1U << LABELS) - 1);
        if (rng_chance(&w->rng, 20))
            k->labels = (1U << LABELS) - 1;
        chronos__internal__v1__submit_job_item__init(&items[i]);
        items[i].spec.data = specs[i];
        items[i].spec.len = pack_spec(k->labels, specs[i]);
        items[i].queue = (char *) (uintptr_t) queues[k->queue];
        pointers[i] = &items[i];
    }
    body.items = pointers;
    body.n_items = count;
    c.body_case = BODY(SUBMIT_JOB);
    c.submit_job = &body;
    apply(w, fixture_encode(&c, w->x.now_ms));
}

static const char *worker_name(uint64_t n) {
    static const char *const names[WORKERS] = {"w0", "w1", "w2"};

    return names[n];
}

/* One transition of some job, old or new. */
static void act(struct world *w) {
    static const Chronos__V1__AttemptOutcome outcomes[] = {
        CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_COMPLETED,
        CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_FAILED,
        CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_RELEASED};
    uint64_t seq = rng_range(&w->rng, 1, w->count);
    const struct known *k = &w->jobs[seq];

    if (rng_chance(&w->rng, 50))
        apply(w, cmd_cancel(seq, w->x.now_ms));
    else if (k->state == S(PENDING))
        apply(w, cmd_assign(seq, worker_name(rng_below(&w->rng, WORKERS)), 7, w->x.now_ms));
    else if (k->state == S(RUNNING))
        apply(w, cmd_update(seq, k->token, outcomes[rng_below(&w->rng, 3)],
                            CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_EXIT_CODE, w->x.now_ms));
}

/* ---- searches -------------------------------------------------------------------------------- */

struct question {
    struct fsm_query q;
    struct fsm_label labels[FIND_LABELS_MAX];
    char keys[FIND_LABELS_MAX][8];
    int queue; /* -1: any */
    unsigned wanted;
    uint64_t from;
    bool ascending;
};

static bool matches(const struct question *t, const struct known *k) {
    return (t->q.states == 0 || t->q.states >> k->state & 1) &&
           (t->queue < 0 || (unsigned) t->queue == k->queue) &&
           (!t->q.queue_patterns ||
            patterns_have(t->q.queue_patterns, slice_of_text(queues[k->queue]))) &&
           (!t->q.worker_id || strcmp(t->q.worker_id, k->worker) == 0) &&
           (k->labels & t->wanted) == t->wanted;
}

static void ask(struct world *w, struct question *t) {
    *t = (struct question){.queue = -1, .ascending = rng_chance(&w->rng, 500)};
    if (rng_chance(&w->rng, 600))
        t->q.states = (unsigned) rng_below(&w->rng, 32) << 1;
    if (rng_chance(&w->rng, 400)) {
        t->queue = (int) rng_below(&w->rng, ARRAY_LEN(queues));
        t->q.queue = queues[t->queue];
    }
    if (rng_chance(&w->rng, 300))
        t->q.queue_patterns = scopes[rng_below(&w->rng, ARRAY_LEN(scopes))];
    if (rng_chance(&w->rng, 300))
        t->q.worker_id = worker_name(rng_below(&w->rng, WORKERS));
    while (rng_chance(&w->rng, 400) && t->q.labels_count < FIND_LABELS_MAX) {
        size_t n = t->q.labels_count++;
        unsigned label = (unsigned) rng_below(&w->rng, LABELS);

        (void) snprintf(t->keys[n], sizeof(t->keys[n]), "l%u", label);
        t->labels[n] = (struct fsm_label){.key = t->keys[n], .value = "yes"};
        t->wanted |= 1U << label;
    }
    t->q.labels = t->labels;
    t->from = rng_chance(&w->rng, 300) ? rng_range(&w->rng, 1, w->count + 9)
                                       : (t->ascending ? 1 : w->count + 1);
}

struct seen {
    struct world *w;
    const struct question *t;
    uint64_t next; /* nothing that matches was passed over before it */
    uint64_t read, found;
    uint64_t stop_after;
};

static int see(void *arg, uint64_t seq, const struct record_job *rec) {
    struct seen *s = arg;
    const struct known *k = &s->w->jobs[seq];

    assert_int_equal(rec->state, k->state);
    for (; s->next != seq; s->next += s->t->ascending ? 1 : UINT64_MAX) {
        assert_in_range(s->next, 1, s->w->count);
        assert_false(matches(s->t, &s->w->jobs[s->next]));
    }
    s->next = seq + (s->t->ascending ? 1 : UINT64_MAX);
    s->read++;
    s->found += matches(s->t, k);
    return s->read == s->stop_after;
}

/* In one go, or in pages. Returns the records that were read and did not match. */
static uint64_t search(struct world *w) {
    struct seen s = {.w = w};
    struct question t;
    uint64_t from;
    int r;

    ask(w, &t);
    from = t.from;
    s.t = &t;
    s.next = t.ascending ? t.from : MIN(t.from, w->count);
    do {
        s.stop_after = rng_chance(&w->rng, 500) ? s.read + rng_range(&w->rng, 1, 400) : 0;
        r = fsm_find_jobs(w->x.f, &t.q, &from, t.ascending, &w->arena, see, &s);
        assert_true(r >= 0);
        if (r == FSM_FIND_STOPPED)
            from = s.next;
    } while (r != FSM_FIND_END && from > 0);
    for (; s.next >= 1 && s.next <= w->count; s.next += t.ascending ? 1 : UINT64_MAX)
        assert_false(matches(&t, &w->jobs[s.next]));
    return s.read - s.found;
}

/* ---- tests ----------------------------------------------------------------------------------- */

static void world_init(struct world *w, uint64_t seed) {
    *w = (struct world){.rng = rng_seed(seed)};
    print_message("seed %llu\n", (unsigned long long) seed);
    w->jobs = calloc(JOBS + 2, sizeof(*w->jobs));
    assert_non_null(w->jobs);
    arena_init(&w->arena, 1UL << 20);
    fixture_init(&w->x, NULL);
    for (uint64_t i = 0; i < WORKERS; i++)
        assert_int_equal(fixture_register(&w->x, worker_name(i), 7, 10000), FSM_OK);
}

static void world_done(struct world *w) {
    fixture_done(&w->x);
    arena_done(&w->arena);
    free(w->jobs);
}

static void live(struct world *w, unsigned steps) {
    for (unsigned i = 0; i < steps; i++) {
        if (w->count + BATCH <= JOBS && rng_chance(&w->rng, 30))
            submit(w, rng_range(&w->rng, 1, BATCH));
        act(w);
        if (rng_chance(&w->rng, 10))
            assert_int_equal(fsm_write_back(w->x.f), 0);
    }
}

/* Goal: all combinations, both ways, in pages, while jobs change; and no search reads much more
 * than it finds. */
static void test_searches(void **state) {
    struct world w;

    (void) state;
    for (uint64_t seed = 1; seed <= 3; seed++) {
        uint64_t in_vain = 0;

        world_init(&w, seed);
        while (w.count + BATCH <= JOBS)
            submit(&w, BATCH);
        for (int i = 0; i < 60; i++) {
            live(&w, 100);
            in_vain += search(&w);
        }
        assert_true(fsm_index_complete(w.x.f));
        fsm_check_invariants(w.x.f);
        print_message("%llu records were read in vain\n", (unsigned long long) in_vain);
        assert_true(in_vain < 60 * JOBS / 25); /* those with too many labels */
        world_done(&w);
    }
}

/* Goal: a store without an index, as a snapshot or an older release leaves it, gets one in slices,
 * while jobs change and power is lost; searches are right all the time. */
static void test_growing(void **state) {
    struct world w;
    unsigned steps = 0;

    (void) state;
    world_init(&w, 7);
    while (w.count + 4UL * BATCH <= JOBS)
        submit(&w, BATCH);
    live(&w, 2000);
    assert_int_equal(fsm_write_back(w.x.f), 0);
    for (int round = 0; round < 2; round++) {
        struct kv *copy = fixture_copy_store(w.x.kv, fsm_applied_index(w.x.f), w.x.term);

        fixture_done(&w.x);
        w.x.kv = copy;
        w.x.options = (struct fsm_options){0};
        fixture_reopen(&w.x);
        assert_false(fsm_index_complete(w.x.f));
        for (steps = 0; !fsm_index_complete(w.x.f); steps++) {
            assert_true(steps < 800);
            assert_int_equal(fsm_index_step(w.x.f), 0);
            live(&w, 20);
            (void) search(&w);
            if (steps % 5 == 0)
                fsm_check_invariants(w.x.f);
            if (steps % 7 != 0)
                continue;
            /* The power is cut where nothing applied is lost, or this file would know more. */
            assert_int_equal(fsm_write_back(w.x.f), 0);
            assert_int_equal(fsm_index_step(w.x.f), 0);
            fixture_crash(&w.x, kv_mem_unflushed(w.x.kv) - (size_t) (steps % 2));
        }
        fsm_check_invariants(w.x.f);
        assert_true(steps > JOBS / 600); /* in slices */
    }
    (void) search(&w);
    world_done(&w);
}

/* Goal: the first job from an instant on, also at both ends; after the clock was set nobody can
 * say.
 */
static void test_times(void **state) {
    struct world w;
    uint64_t got = 0;

    (void) state;
    world_init(&w, 5);
    while (w.count < 5000) {
        submit(&w, rng_range(&w.rng, 1, 40));
        w.x.now_ms += (int64_t) rng_below(&w.rng, 3);
    }
    for (int64_t ms = w.jobs[1].created_ms - 2; ms < w.x.now_ms + 3; ms++) {
        uint64_t want = 1;

        while (want <= w.count && w.jobs[want].created_ms < ms)
            want++;
        assert_int_equal(fsm_first_created(w.x.f, ms, &got), 0);
        assert_int_equal(got, want);
    }
    assert_int_equal(fixture_do(&w.x, cmd_step_clock(-5, w.x.now_ms)), FSM_OK);
    assert_int_equal(fsm_first_created(w.x.f, w.x.now_ms, &got), FSM_TIMES_UNSURE);
    world_done(&w);
}

static void put_raw(struct kv *kv, const char *key, size_t key_len, struct slice value) {
    struct kv_op op = {.key = slice_of(key, key_len), .value = value, .del = value.len == 0};

    assert_int_equal(kv->ops->write(kv, &op, 1), 0);
}

/* Goal: an index that an older release has left behind is not believed: it is removed and made
 * anew. Method: the index as it was is put back beside newer records. */
static void test_left_behind(void **state) {
    struct buf head = {.max = 64};
    struct world w;

    (void) state;
    world_init(&w, 11);
    submit(&w, BATCH);
    assert_int_equal(fsm_write_back(w.x.f), 0);
    assert_int_equal(w.x.kv->ops->get(w.x.kv, slice_of("lx", 2), &head), 0);
    live(&w, 500);
    assert_int_equal(fsm_write_back(w.x.f), 0);
    w.x.f = fsm_free(w.x.f);
    put_raw(w.x.kv, "lx", 2, slice_of(head.data, head.len));
    put_raw(w.x.kv, "lxstale", 7, slice_of("x", 1));
    fixture_reopen(&w.x);
    assert_false(fsm_index_complete(w.x.f));
    (void) search(&w);
    /* Whatever is written meanwhile leaves no trace of what was. */
    live(&w, 50);
    assert_int_equal(fsm_write_back(w.x.f), 0);
    buf_clear(&head);
    assert_int_equal(w.x.kv->ops->get(w.x.kv, slice_of("lx", 2), &head), KV_NOT_FOUND);
    while (!fsm_index_complete(w.x.f))
        assert_int_equal(fsm_index_step(w.x.f), 0);
    fsm_check_invariants(w.x.f);
    for (int i = 0; i < 20; i++)
        (void) search(&w);
    fixture_reopen(&w.x);
    assert_true(fsm_index_complete(w.x.f));
    buf_done(&head);
    world_done(&w);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_searches),
        cmocka_unit_test(test_growing),
        cmocka_unit_test(test_times),
        cmocka_unit_test(test_left_behind),
    };

    return cmocka_run_group_tests_name("fsm_find", tests, NULL, NULL);
}
