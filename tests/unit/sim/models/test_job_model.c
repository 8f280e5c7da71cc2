/* The simulator's model of jobs against the state machine.
 * Goal: the two, written apart, agree on every answer, transition and record, also where the
 * simulated worlds do not come: keys that are forgotten after 24 hours or for want of room,
 * requests nobody sends, drains and times at their limits. Method: random commands with hours
 * between some of them, the same bytes for both; printed seed, CHRONOS_SEED repeats it. */
#include "unit/core/fsm/fsm_fixture.h"

#include "base/rand.h"
#include "lib/job/job_id.h"
#include "sim/models/job_model.h"
#include "unit/seed.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#define ENTRIES 24000
#define RUNS 48
#define WORKERS 4
#define NODES 3
#define KEYS 12
#define KEYS_MAX 6
#define OUTCOMES 6
#define ITEMS 3   /* of a call that submits several */
#define LEADERS 3 /* that a job follows */

struct pair {
    struct fixture x;
    struct job_model *m;
    struct arena arena;
    struct rng rng;
    uint64_t incarnations[WORKERS];
    unsigned codes[FSM_PARTIAL + 1];
};

static const char *worker_name(uint64_t i) {
    static const char *const names[WORKERS] = {"a", "bb", "ccc", "dddd"};

    return names[i];
}

static uint64_t some_job(struct pair *p) {
    uint64_t next = p->m->next_seq;

    if (rng_chance(&p->rng, 50))
        return rng_below(&p->rng, next + 2);
    return rng_range(&p->rng, next > 20 ? next - 20 : 0, next);
}

/* Mostly one in @state, when there is one. */
static uint64_t some_job_in(struct pair *p, int state) {
    uint64_t next = p->m->next_seq, from = rng_below(&p->rng, next);

    for (uint64_t i = 0; i < next && rng_chance(&p->rng, 990); i++) {
        const struct jm_job *j = job_model_find(p->m, (from + i) % next);

        if (j && j->state == state)
            return j->seq;
    }
    return some_job(p);
}

/* ---- jobs that follow others, and ask for a worker --------------------------------------------
 */

struct wishes {
    Chronos__Internal__V1__SubmitJobItem item;
    char ids[LEADERS][JOB_ID_BYTES_MAX], *after[LEADERS];
    uint8_t spec[256];
};

/* A job that there is or not, one of the same call, or no job at all. */
static void draw_leader(struct pair *p, char id[JOB_ID_BYTES_MAX]) {
    uint64_t dice = rng_below(&p->rng, 30), seq = some_job(p);

    if (dice < 6)
        (void) snprintf(id, JOB_ID_BYTES_MAX, "#%u", (unsigned) rng_below(&p->rng, ITEMS));
    else if (dice == 6)
        (void) snprintf(id, JOB_ID_BYTES_MAX, "%s", rng_chance(&p->rng, 500) ? "#" : "job");
    else
        job_id_format(MAX(seq, 1ULL), id);
}

static void draw_wishes(struct pair *p, struct wishes *x) {
    static const char *const requires[] = {"",
                                           "",
                                           "worker in (a, ccc)",
                                           "zone=a, worker!=bb",
                                           "!zone",
                                           "zone!=b,worker",
                                           "zone not in (b, a)"};
    static const char *const hosts[] = {"", "", "", "bb", "dddd", "nobody"};
    Chronos__V1__JobSpec s = CHRONOS__V1__JOB_SPEC__INIT;

    s.after = x->after;
    s.when = (Chronos__V1__DependencyRule) rng_below(&p->rng, 3);
    for (s.n_after = 0; s.n_after < LEADERS && rng_chance(&p->rng, 500); s.n_after++) {
        draw_leader(p, x->ids[s.n_after]);
        x->after[s.n_after] = x->ids[s.n_after];
    }
    if (rng_chance(&p->rng, 400)) {
        s.require = pb_text(requires[rng_below(&p->rng, ARRAY_LEN(requires))]);
        s.host = pb_text(hosts[rng_below(&p->rng, ARRAY_LEN(hosts))]);
        s.prefer = pb_text(rng_chance(&p->rng, 200) ? "zone" : "");
    }
    assert_true(chronos__v1__job_spec__get_packed_size(&s) <= sizeof(x->spec));
    chronos__internal__v1__submit_job_item__init(&x->item);
    x->item.spec.data = x->spec;
    x->item.spec.len = chronos__v1__job_spec__pack(&s, x->spec);
    x->item.max_attempts = (uint32_t) rng_range(&p->rng, 1, 3);
    x->item.queue = pb_text("default");
}

static struct bytes *submit_wishes(struct pair *p) {
    Chronos__Internal__V1__SubmitJob body = CHRONOS__INTERNAL__V1__SUBMIT_JOB__INIT;
    Chronos__Internal__V1__SubmitJobItem *items[ITEMS];
    struct wishes x[ITEMS];

    body.items = items;
    for (body.n_items = 0; body.n_items < ITEMS; body.n_items++) {
        draw_wishes(p, &x[body.n_items]);
        items[body.n_items] = &x[body.n_items].item;
    }
    return COMMAND(SUBMIT_JOB, body, p->x.now_ms);
}

/* ---- one random command ---------------------------------------------------------------------- */

static struct bytes *submit(struct pair *p) {
    char key[16] = "", hash[2] = {rng_chance(&p->rng, 800) ? 'x' : 'y', 0};

    if (rng_chance(&p->rng, 500))
        (void) snprintf(key, sizeof(key), "key-%u", (unsigned) rng_below(&p->rng, KEYS));
    return cmd_submit("spec", key, hash, (uint32_t) rng_below(&p->rng, 4), p->x.now_ms);
}

/* One to which something happens by time, or after a failure. */
static struct bytes *submit_timed(struct pair *p) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__Retry retry = CHRONOS__V1__RETRY__INIT;
    uint32_t final[] = {rng_chance(&p->rng, 500) ? 3 : 200};

    if (rng_chance(&p->rng, 700))
        spec.retry = &retry;
    retry.times = (uint32_t) rng_below(&p->rng, 4);
    retry.delay_ms = (int64_t) rng_below(&p->rng, 3) * 700;
    retry.factor_milli = rng_chance(&p->rng, 300) ? 1500 : 0;
    retry.final_exit_codes = final;
    retry.n_final_exit_codes = rng_chance(&p->rng, 200);
    if (rng_chance(&p->rng, 100))
        spec.queue_timeout_ms = (int64_t) rng_below(&p->rng, 60000);
    if (rng_chance(&p->rng, 100))
        spec.total_timeout_ms = (int64_t) rng_below(&p->rng, 60000);
    if (rng_chance(&p->rng, 200))
        spec.delay_ms = (int64_t) rng_below(&p->rng, 20000);
    else if (rng_chance(&p->rng, 200))
        spec.run_at_ms = p->x.now_ms + (int64_t) rng_below(&p->rng, 20000) - 3000;
    return cmd_submit_spec(&spec, (uint32_t) rng_below(&p->rng, 4), p->x.now_ms);
}

static struct bytes *update(struct pair *p) {
    const struct jm_job *j = job_model_find(p->m, some_job_in(p, JM_STATE(RUNNING)));
    uint64_t seq = j ? j->seq : some_job(p), token = j ? j->token : 1;
    int outcome = (int) rng_below(&p->rng, OUTCOMES);
    uint64_t reason = rng_chance(&p->rng, 500) ? CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_START
                                               : rng_below(&p->rng, 9);

    token += rng_chance(&p->rng, 150);
    if (j && j->spec.times.tries > 0 && rng_chance(&p->rng, 700))
        return cmd_update(seq, token, CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_FAILED,
                          CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_EXIT_CODE, p->x.now_ms);
    if (outcome == CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_RELEASED)
        return cmd_release(seq, token, rng_chance(&p->rng, 500), p->x.now_ms);
    return cmd_update(seq, token, (Chronos__V1__AttemptOutcome) outcome,
                      (Chronos__V1__FailureReason) reason, p->x.now_ms);
}

static struct bytes *reg(struct pair *p, uint64_t w) {
    uint64_t held[16][2];
    size_t n = 0;

    for (uint64_t seq = 1; seq < p->m->next_seq && n < ARRAY_LEN(held); seq++) {
        const struct jm_job *j = job_model_find(p->m, seq);

        if (!j || j->state != (int) JM_STATE(RUNNING) || !rng_chance(&p->rng, 600))
            continue;
        held[n][0] = seq;
        held[n++][1] = j->token + rng_chance(&p->rng, 100);
    }
    if (rng_chance(&p->rng, 400))
        p->incarnations[w] = rng_range(&p->rng, 1, 1000);
    return cmd_register(worker_name(w), p->incarnations[w], (uint32_t) rng_below(&p->rng, 5),
                        rng_range(&p->rng, 1, NODES), (const uint64_t(*)[2]) held, n, p->x.now_ms);
}

static struct bytes *drain(struct pair *p, uint64_t w) {
    bool on = rng_chance(&p->rng, 300);
    int64_t timeout_ms = rng_chance(&p->rng, 100)
                             ? (int64_t) rng_range(&p->rng, 604799990, 604800010)
                             : (int64_t) rng_below(&p->rng, 9000) - 100;

    if (rng_chance(&p->rng, 500))
        return cmd_drain(rng_below(&p->rng, NODES + 2), "", on, timeout_ms, p->x.now_ms);
    return cmd_drain(rng_chance(&p->rng, 30), worker_name(w), on, timeout_ms, p->x.now_ms);
}

static struct bytes *command(struct pair *p) {
    uint64_t w = rng_below(&p->rng, WORKERS), dice = rng_below(&p->rng, 100);
    uint64_t incarnation = p->incarnations[w] + rng_chance(&p->rng, 50);

    if (rng_chance(&p->rng, 150))
        return cmd_due(p->x.now_ms);
    if (rng_chance(&p->rng, 30))
        return cmd_retry(some_job(p), p->x.now_ms);
    if (dice < 28)
        return dice < 9 ? submit_wishes(p) : dice < 18 ? submit_timed(p) : submit(p);
    if (dice < 58)
        return cmd_assign(some_job_in(p, JM_STATE(PENDING)), worker_name(w), incarnation,
                          p->x.now_ms);
    if (dice < 80)
        return update(p);
    if (dice < 86)
        return cmd_cancel(some_job(p), p->x.now_ms);
    if (dice < 89)
        return cmd_lose(worker_name(w), incarnation, p->x.now_ms);
    if (dice < 95)
        return reg(p, w);
    return dice < 98 ? drain(p, w) : cmd_pause_work(rng_chance(&p->rng, 200), "", p->x.now_ms);
}

/* ---- comparing ------------------------------------------------------------------------------- */

static void compare_output(struct pair *p, const struct fsm_output *out) {
    const struct jm_output *o = job_model_output(p->m, p->m->index);

    assert_int_equal(o->results, out->results_count);
    for (size_t i = 0; i < o->results; i++) {
        const struct jm_result *r = &p->m->results[o->first_result + i];

        assert_int_equal(r->code, out->results[i].code);
        assert_int_equal(r->seq, out->results[i].job_seq);
        p->codes[r->code]++;
    }
    assert_int_equal(o->events, out->events_count);
    for (size_t i = 0; i < o->events; i++) {
        const struct jm_event *x = &p->m->events[o->first_event + i];
        const struct fsm_event *e = &out->events[i];

        assert_int_equal(x->seq, e->job_seq);
        assert_int_equal(x->from, e->from);
        assert_int_equal(x->to, e->to);
        assert_int_equal(x->attempt, e->attempt);
        assert_int_equal(x->token, e->fencing_token);
        assert_int_equal(x->cancel, e->cancel_requested);
        assert_int_equal(x->failure_reason, e->failure_reason);
        assert_int_equal(x->released, e->released_attempts);
        assert_string_equal(x->worker ? x->worker->id : "", e->worker_id);
    }
}

static void compare_job(struct pair *p, uint64_t seq) {
    const struct jm_job *j = job_model_find(p->m, seq);
    Chronos__Internal__V1__JobRecord *r = NULL;

    arena_clear(&p->arena);
    if (!j) {
        assert_int_equal(fsm_read_job(p->x.f, seq, &p->arena, &r), FSM_READ_NOT_FOUND);
        return;
    }
    assert_int_equal(fsm_read_job(p->x.f, seq, &p->arena, &r), 0);
    assert_int_equal(r->state, j->state);
    assert_int_equal(r->attempt, j->attempt);
    assert_int_equal(r->max_attempts, j->max_attempts);
    assert_int_equal(r->lost_attempts, j->lost);
    assert_int_equal(r->released_attempts, j->released);
    assert_int_equal(r->failure_reason, j->failure_reason);
    assert_int_equal(r->failures, j->failures);
    assert_true((r->run_at_ms ? r->run_at_ms : r->wait_until_ms) == j->starts_ms);
    assert_true(r->queue_until_ms == j->queue_ends_ms);
    assert_true(r->end_by_ms < 0 ? j->over : r->end_by_ms == j->ends_ms);
    assert_int_equal(r->retry_of, j->retry_of);
    assert_int_equal(r->retried_as, j->retried_as);
    assert_true(r->created_at_ms == j->created_ms && r->started_at_ms == j->started_ms &&
                r->finished_at_ms == j->finished_ms);
    assert_int_equal(r->created_index, j->created_index);
    assert_int_equal(r->updated_index, j->updated_index);
    assert_int_equal(job_model_at(p->m, seq, p->m->index)->state, j->state);
    assert_null(job_model_at(p->m, seq, j->created_index - 1));
}

static void compare_state(struct pair *p) {
    const struct fsm_worker *k = fsm_worker_first(p->x.f);
    uint64_t waiting = 0;

    for (const struct jm_worker *w = p->m->workers; w; w = w->next, k = k->next) {
        int64_t until_ms;

        assert_non_null(k);
        assert_string_equal(k->id, w->id);
        assert_int_equal(k->running, w->running);
        assert_int_equal(k->lost, w->lost);
        assert_int_equal(k->draining, job_model_drains(p->m, w, &until_ms));
        assert_true(k->drain_until_ms == until_ms);
    }
    assert_null(k);
    for (const struct jm_job *j = p->m->waiting; j; j = j->next, waiting++) {
        const struct fsm_job *x = fsm_job_find(p->x.f, j->seq);

        assert_non_null(x);
        assert_int_equal(x->place, FSM_PLACE_LINE);
        assert_int_equal(x->refusals != NULL, j->refusals > 0);
    }
    assert_int_equal(fsm_ready_count(p->x.f), waiting);
    assert_int_equal(fsm_next_seq(p->x.f), p->m->next_seq);
    for (uint64_t seq = 1; seq <= p->m->next_seq; seq++)
        compare_job(p, seq);
}

/* ---- both ------------------------------------------------------------------------------------ */

static void apply_each(struct pair *p, struct bytes *b) {
    Chronos__Internal__V1__LogCommand *c;

    assert_int_equal(fixture_apply(&p->x, b), 0);
    arena_clear(&p->arena);
    c = chronos__internal__v1__log_command__unpack(arena_pb(&p->arena), b->len, b->data);
    assert_non_null(c);
    if (!job_model_apply(p->m, fsm_applied_index(p->x.f), c) &&
        !strstr(p->m->wrong, "which waits for longer"))
        fail_msg("%s", p->m->wrong);
    p->m->wrong[0] = '\0'; /* nobody here assigns in the order of waiting */
    bytes_unref(b);
}

static void apply_both(struct pair *p, struct bytes *b) {
    apply_each(p, b);
    compare_output(p, p->x.out);
}

/* The model gives no answers about nodes. A member that has not told what it knows is in the way.
 */
static void raise_level(struct pair *p) {
    for (uint64_t id = 1; id <= NODES; id++) {
        apply_each(p, cmd_set_feature_level(2, p->x.now_ms));
        assert_int_equal(p->m->level, fsm_feature_level(p->x.f));
        apply_each(p, cmd_set_node(id, (uint8_t) id, "", "", 2, p->x.now_ms));
    }
    apply_each(p, cmd_set_feature_level(2, p->x.now_ms));
    assert_int_equal(p->m->level, 2);
    assert_int_equal(fsm_feature_level(p->x.f), 2);
}

static void config_both(struct pair *p) {
    uint64_t ids[NODES];
    size_t n = 0;

    for (uint64_t id = 1; id <= NODES; id++)
        if (rng_chance(&p->rng, 800) || (id == NODES && n == 0))
            ids[n++] = id;
    fixture_config(&p->x, config_of(ids, n));
    assert_true(job_model_config(p->m, fsm_applied_index(p->x.f), ids, n));
}

static void pair_init(struct pair *p, uint64_t seed) {
    const struct fsm_options o = {.idempotency_max = KEYS_MAX};

    *p = (struct pair){.rng = rng_seed(seed)};
    fixture_init(&p->x, &o);
    arena_init(&p->arena, 1 << 24);
    p->m = job_model_new(&o);
    assert_non_null(p->m);
    config_both(p);
}

static void pair_done(struct pair *p) {
    job_model_free(p->m);
    arena_done(&p->arena);
    fixture_done(&p->x);
}

static void test_agrees(void **state) {
    uint64_t seed = test_seed();
    unsigned codes[FSM_PARTIAL + 1] = {0}, refused = 0, again = 0, over = 0;
    uint64_t released = 0, cancelled = 0, placed = 0;
    struct pair p;

    (void) state;
    for (uint64_t run = 0; run < RUNS; run++) {
        pair_init(&p, seed + run);
        if (run % 4 != 0)
            raise_level(&p);
        for (int i = 0; i < ENTRIES / RUNS; i++) {
            p.x.now_ms += rng_chance(&p.rng, 20) ? (int64_t) rng_below(&p.rng, 90000000)
                                                 : (int64_t) rng_below(&p.rng, 3000) - 500;
            if (rng_chance(&p.rng, 10))
                config_both(&p);
            apply_both(&p, command(&p));
            if (i % 50 == 0)
                compare_state(&p);
        }
        compare_state(&p);
        for (size_t i = 0; i < ARRAY_LEN(codes); i++)
            codes[i] += p.codes[i];
        for (uint64_t seq = 1; seq < p.m->next_seq; seq++) {
            const struct jm_job *j = job_model_find(p.m, seq);

            refused += j && j->released > 0 && j->refusals > 0;
            again += j && j->failures > 0 && j->attempt > j->lost + j->released + 1;
            over += j && j->failure_reason >=
                             (int) CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_QUEUE_TIMEOUT;
        }
        released += p.m->stats[SIM_STAT_FOLLOWERS_RELEASED];
        cancelled += p.m->stats[SIM_STAT_FOLLOWERS_CANCELLED];
        placed += p.m->stats[SIM_STAT_PLACED];
        pair_done(&p);
    }
    for (int code = FSM_OK; code <= FSM_WORK_PAUSED; code++)
        if (codes[code] == 0)
            fail_msg("no command was answered with code %d", code);
    print_message("jobs that went on after a refusal: %u\n", refused);
    assert_true(refused >= 10);
    print_message("jobs that began again after a failure: %u, whose time was over: %u\n", again,
                  over);
    assert_true(again >= 5 && over >= 10);
    print_message("followers: %llu released, %llu cancelled; placed by labels: %llu\n",
                  (unsigned long long) released, (unsigned long long) cancelled,
                  (unsigned long long) placed);
    assert_true(released >= 10 && cancelled >= 10 && placed >= 10);
}

static void submit_followers(struct pair *p, uint64_t leader, unsigned count) {
    char id[JOB_ID_BYTES_MAX], *after[] = {id};
    Chronos__V1__JobSpec s = CHRONOS__V1__JOB_SPEC__INIT;
    uint8_t spec[64];

    job_id_format(leader, id);
    s.after = after;
    s.n_after = 1;
    s.when = CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ANY_FAILED;
    for (unsigned i = 0; i < count; i++)
        apply_each(p, log_submit(slice_of(spec, chronos__v1__job_spec__pack(&s, spec)), ""));
}

/* Two that end with one entry have more followers than one entry may tell. */
static void test_many_followers(void **state) {
    struct pair p;

    (void) state;
    pair_init(&p, 1);
    raise_level(&p);
    apply_both(&p, cmd_register("a", 1, 2, 1, NULL, 0, p.x.now_ms));
    for (uint64_t seq = 1; seq <= 2; seq++) {
        apply_both(&p, cmd_submit("spec", "", "", 1, p.x.now_ms));
        apply_both(&p, cmd_assign(seq, "a", 1, p.x.now_ms));
    }
    submit_followers(&p, 1, FSM_DEPENDENTS_MAX - 300);
    submit_followers(&p, 2, 400);
    apply_both(&p, cmd_lose("a", 1, p.x.now_ms));
    assert_int_equal(p.m->stats[SIM_STAT_FOLLOWERS_RELEASED], FSM_DEPENDENTS_MAX - 300);
    assert_int_equal(p.m->untold, 1);
    compare_state(&p);
    apply_both(&p, cmd_due(p.x.now_ms));
    assert_int_equal(p.m->stats[SIM_STAT_FOLLOWERS_RELEASED], FSM_DEPENDENTS_MAX + 100);
    compare_state(&p);
    pair_done(&p);
}

/* What nobody may do, the model says in words: here the younger job starts first (J20). */
static void test_objects(void **state) {
    Chronos__Internal__V1__LogCommand *c;
    struct bytes *b;
    struct pair p;

    (void) state;
    pair_init(&p, 1);
    apply_both(&p, cmd_register("a", 1, 2, 1, NULL, 0, p.x.now_ms));
    apply_both(&p, cmd_submit("spec", "", "", 1, p.x.now_ms));
    apply_both(&p, cmd_submit("spec", "", "", 1, p.x.now_ms));
    b = cmd_assign(2, "a", 1, p.x.now_ms);
    arena_clear(&p.arena);
    c = chronos__internal__v1__log_command__unpack(arena_pb(&p.arena), b->len, b->data);
    assert_non_null(c);
    assert_false(job_model_apply(p.m, p.m->index + 1, c));
    assert_non_null(strstr(p.m->wrong, "job 2 starts before job 1"));
    bytes_unref(b);
    pair_done(&p);
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_agrees),
                                       cmocka_unit_test(test_many_followers),
                                       cmocka_unit_test(test_objects)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
