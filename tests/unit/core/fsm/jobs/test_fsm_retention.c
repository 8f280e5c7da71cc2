/* How long ended jobs stay, in the state machine: SetRetention, RemoveJobs, ForgetWorkers.
 *
 * Goal: a job goes when a rule says so and not a millisecond before; never while it has not ended,
 * a remembered key names it or it is one of its schedule's last runs; a clock that is set costs
 * nothing. What a look finds is exactly what may go.
 * Method: by hand, at the edges of each rule; a thousand jobs of all kinds, each asked for. */
#include "unit/core/fsm/schedule_steps.h"

#include "core/fsm/schedules/schedule_internal.h"

#include "base/rand.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#define HOUR_MS (3600LL * 1000)
#define DAY_MS (24 * HOUR_MS)

static void set_rules(struct fixture *x, Chronos__Internal__V1__SetRetention t) {
    assert_int_equal(fixture_do(x, cmd_retention(&t, x->now_ms)), FSM_OK);
}

static enum fsm_code try_remove(struct fixture *x, uint64_t seq) {
    enum fsm_code code = fixture_do(x, cmd_remove(seq, x->now_ms));

    assert_int_equal(x->out->events_count, 0);
    return code;
}

static bool is_there(struct fixture *x, uint64_t seq) {
    Chronos__Internal__V1__JobRecord *rec;
    struct arena a;
    int r;

    arena_init(&a, 1 << 20);
    r = fsm_read_job(x->f, seq, &a, &rec);
    arena_done(&a);
    assert_true(r == 0 || r == FSM_READ_NOT_FOUND);
    return r == 0;
}

static uint64_t ended_job(struct fixture *x, enum ending how, const char *key) {
    uint64_t seq;

    assert_int_equal(fixture_do(x, cmd_submit("a spec", key, key[0] ? "h" : "", 1, x->now_ms)),
                     FSM_OK);
    seq = x->out->results[0].job_seq;
    (void) steps_run_to_end(x, seq, how);
    return seq;
}

/* It stays for @stay_ms after its end, and not longer. */
static void check_stay(struct fixture *x, uint64_t seq, int64_t ended_ms, int64_t stay_ms) {
    x->now_ms = ended_ms + stay_ms - 1;
    assert_int_equal(try_remove(x, seq), FSM_REFUSED);
    assert_true(is_there(x, seq));
    x->now_ms++;
    assert_int_equal(try_remove(x, seq), FSM_OK);
    assert_false(is_there(x, seq));
    assert_int_equal(try_remove(x, seq), FSM_NOT_FOUND);
    fsm_check_invariants(x->f);
}

/* An entry at least each day: time did pass. */
static void live_until(struct fixture *x, int64_t ms) {
    while (x->now_ms + DAY_MS < ms) {
        x->now_ms += DAY_MS;
        (void) try_remove(x, 1000000);
    }
    x->now_ms = ms;
}

static void test_default(void **state) {
    struct fsm_retention t;
    struct fixture x;
    uint64_t done, failed;
    int64_t ended_ms;

    (void) state;
    steps_begin_cluster(&x);
    fsm_retention(x.f, &t);
    assert_true(t.ended_ms == 7 * DAY_MS && t.failed_ms == 30 * DAY_MS);
    assert_true(t.runs_ms == 30 * DAY_MS && t.last_runs == 100);
    done = ended_job(&x, SUCCESS, "");
    failed = ended_job(&x, FAILURE, "");
    ended_ms = x.now_ms;
    live_until(&x, ended_ms + 7 * DAY_MS - 2);
    check_stay(&x, done, ended_ms, 7 * DAY_MS);
    assert_true(fsm_was_removed(x.f, done));
    assert_false(fsm_was_removed(x.f, failed));
    live_until(&x, ended_ms + 30 * DAY_MS - 2);
    check_stay(&x, failed, ended_ms, 30 * DAY_MS);
    fixture_reopen(&x);
    assert_false(is_there(&x, done));
    fsm_check_invariants(x.f);
    steps_end(&x);
}

/* JobSpec.keep_ms shortens the cluster's rule, except for a failure. A queue's rule overrides it.
 */
static void test_keep_of_job(void **state) {
    const struct {
        const char *queue;
        enum ending how;
        int64_t keep_ms, stay_ms;
    } cases[] = {{"a", SUCCESS, HOUR_MS, HOUR_MS},
                 {"a", SUCCESS, 8 * DAY_MS, 7 * DAY_MS},
                 {"a", FAILURE, 1000, 30 * DAY_MS},
                 {"set", SUCCESS, HOUR_MS, 2 * HOUR_MS}};
    struct fixture x;

    (void) state;
    steps_begin(&x);
    fixture_form_cluster(&x, FSM_JOB_KEEP_LEVEL);
    fixture_set_level(&x, FSM_JOB_KEEP_LEVEL);
    assert_int_equal(fixture_do(&x, cmd_keep("set", 2 * HOUR_MS, 0, 0, x.now_ms)), FSM_OK);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        const uint64_t seq =
            fixture_add_job(&x, JOB(.queue = cases[i].queue, .keep_ms = cases[i].keep_ms));
        int64_t ended_ms;

        (void) steps_run_to_end(&x, seq, cases[i].how);
        ended_ms = x.now_ms;
        fixture_check_reopen(&x);
        assert_int_equal(fsm_retention_earliest_ms(x.f), ended_ms + HOUR_MS);
        live_until(&x, ended_ms + cases[i].stay_ms - 2);
        check_stay(&x, seq, ended_ms, cases[i].stay_ms);
    }
    steps_end(&x);
}

/* The retry of a failure can include only the cancelled dependents that still exist. */
static void test_dependent_of_failure(void **state) {
    (void) state;
    for (uint32_t level = FSM_SAME_WORK_LEVEL - 1; level <= FSM_SAME_WORK_LEVEL; level++) {
        const int64_t stay_ms = level == FSM_SAME_WORK_LEVEL ? 30 * DAY_MS : 7 * DAY_MS;
        uint64_t failed, dependent;
        struct fixture x;
        int64_t ended_ms;

        steps_begin(&x);
        fixture_form_cluster(&x, level);
        fixture_set_level(&x, level);
        failed = fixture_add_job(&x, JOB(0));
        dependent = fixture_add_job(&x, JOB(.after = failed));
        (void) steps_run_to_end(&x, failed, FAILURE);
        ended_ms = x.now_ms;
        live_until(&x, ended_ms + stay_ms - 2);
        check_stay(&x, dependent, ended_ms, stay_ms);
        steps_end(&x);
    }
}

/* A cluster that an older release formed keeps everything until it is told otherwise; then what it
 * has from before goes, too. */
static void test_older_cluster(void **state) {
    struct fsm_retention t;
    struct fixture x;
    uint64_t seq, keyed;
    int64_t ended_ms;

    (void) state;
    steps_begin(&x);
    seq = ended_job(&x, SUCCESS, "");
    ended_ms = x.now_ms;
    live_until(&x, ended_ms + 100 * DAY_MS);
    keyed = ended_job(&x, SUCCESS, "k");
    fixture_form_cluster(&x, 2);
    fixture_set_level(&x, 2);
    fsm_retention(x.f, &t);
    assert_true(t.ended_ms == 0 && t.failed_ms == 0 && t.runs_ms == 0 && t.max_jobs == 0);
    assert_false(fsm_retention_is_on(x.f));
    assert_int_equal(try_remove(&x, seq), FSM_REFUSED);
    set_rules(&x, (Chronos__Internal__V1__SetRetention){.ended_ms = HOUR_MS});
    assert_true(x.out->retention_changed);
    assert_int_equal(try_remove(&x, seq), FSM_OK);
    x.now_ms += 2 * HOUR_MS;
    assert_int_equal(try_remove(&x, keyed), FSM_REFUSED); /* it does not tell of its key */
    x.now_ms += DAY_MS;
    assert_int_equal(try_remove(&x, keyed), FSM_OK);
    fsm_check_invariants(x.f);
    steps_end(&x);
}

static void test_keys(void **state) {
    struct fixture x;
    uint64_t seq;

    (void) state;
    steps_begin_cluster(&x);
    set_rules(&x, (Chronos__Internal__V1__SetRetention){.ended_ms = HOUR_MS});
    seq = ended_job(&x, SUCCESS, "k");
    x.now_ms += DAY_MS - 1;
    assert_int_equal(try_remove(&x, seq), FSM_REFUSED);
    assert_int_equal(fixture_do(&x, cmd_submit("a spec", "k", "h", 1, x.now_ms)), FSM_EXISTING);
    assert_true(x.out->results[0].job_seq == seq && is_there(&x, seq));
    x.now_ms++;
    assert_int_equal(try_remove(&x, seq), FSM_OK);
    assert_int_equal(fixture_do(&x, cmd_submit("a spec", "k", "h", 1, x.now_ms)), FSM_OK);
    fsm_check_invariants(x.f);
    steps_end(&x);
}

/* A clock that is set makes no job older or younger, and for a day no age counts. */
static void test_clock(void **state) {
    static const int64_t steps_ms[] = {365 * DAY_MS, -300 * DAY_MS, 1000};

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(steps_ms); i++) {
        struct fixture x;
        uint64_t old, young, later;
        int64_t ended_ms;

        steps_begin_cluster(&x);
        x.now_ms = 1000 * DAY_MS;
        set_rules(&x, (Chronos__Internal__V1__SetRetention){.ended_ms = 2 * DAY_MS});
        old = ended_job(&x, SUCCESS, "");
        live_until(&x, x.now_ms + 2 * DAY_MS);
        young = ended_job(&x, SUCCESS, "");
        x.now_ms += steps_ms[i];
        assert_int_equal(fixture_do(&x, cmd_step_clock(steps_ms[i], x.now_ms)), FSM_OK);
        check_stay(&x, old, x.now_ms, DAY_MS);
        check_stay(&x, young, x.now_ms, DAY_MS);
        later = ended_job(&x, SUCCESS, ""); /* the step is no part of its age */
        ended_ms = x.now_ms;
        live_until(&x, ended_ms + 2 * DAY_MS - 1);
        check_stay(&x, later, ended_ms, 2 * DAY_MS);
        steps_end(&x);
    }
}

/* Nobody knows whether a time without any entry was one, or a clock that was ahead at the start. */
static void test_silence(void **state) {
    struct fixture x;
    uint64_t seq;

    (void) state;
    steps_begin_cluster(&x);
    set_rules(&x, (Chronos__Internal__V1__SetRetention){.ended_ms = HOUR_MS});
    seq = ended_job(&x, SUCCESS, "");
    x.now_ms += 60 * DAY_MS;
    assert_int_equal(try_remove(&x, seq), FSM_REFUSED);
    check_stay(&x, seq, x.now_ms, DAY_MS);
    steps_end(&x);
}

static uint64_t run_tick(struct fixture *x, uint64_t schedule, int64_t tick_s) {
    uint64_t seq = steps_tick(x, schedule, tick_s)->job_seq;

    (void) steps_run_to_end(x, seq, SUCCESS);
    return seq;
}

/* The last runs stay, however old; when the schedule is gone, they are jobs as others. */
static void test_last_runs(void **state) {
    struct fixture x;
    uint64_t s, runs[6];

    (void) state;
    steps_begin_cluster(&x);
    set_rules(&x, (Chronos__Internal__V1__SetRetention){.runs_ms = HOUR_MS, .last_runs = 3});
    s = steps_put(&x, &(struct put_args){.name = "s"});
    for (size_t i = 0; i < 5; i++)
        runs[i] = run_tick(&x, s, 1010 + 10 * (int64_t) i);
    live_until(&x, x.now_ms + 10 * DAY_MS);
    for (size_t i = 5; i > 0; i--) /* whichever is named first */
        assert_int_equal(try_remove(&x, runs[i - 1]), i <= 2 ? FSM_OK : FSM_REFUSED);
    runs[5] = run_tick(&x, s, x.now_ms / 1000 + 10);
    assert_int_equal(try_remove(&x, runs[3]), FSM_REFUSED);
    assert_int_equal(try_remove(&x, runs[2]), FSM_OK);
    assert_int_equal(fixture_do(&x, cmd_delete_schedule("s", 0, false, x.now_ms)), FSM_OK);
    assert_int_equal(try_remove(&x, runs[3]), FSM_OK);
    assert_int_equal(try_remove(&x, runs[5]), FSM_REFUSED);
    fsm_check_invariants(x.f);
    steps_end(&x);
}

static uint64_t bytes_of(struct fixture *x, uint64_t seq) {
    Chronos__Internal__V1__JobRecord *rec;
    struct arena a;
    uint64_t bytes;

    arena_init(&a, 1 << 20);
    assert_int_equal(fsm_read_job(x->f, seq, &a, &rec), 0);
    bytes = rec->bytes;
    arena_done(&a);
    return bytes;
}

/* What a schedule says itself goes before the cluster's rules, its last runs included; but age
 * never takes one of those that the cluster keeps. */
static void test_own_runs(void **state) {
    struct put_args p = {.name = "s", .keep_runs_max = 3};
    struct fixture x;
    uint64_t s, runs[6], bytes;

    (void) state;
    steps_begin_cluster(&x);
    s = steps_put(&x, &p);
    assert_true(x.out->retention_changed);
    for (size_t i = 0; i < 6; i++)
        runs[i] = run_tick(&x, s, 1010 + 10 * (int64_t) i);
    for (size_t i = 0; i < 6; i++)
        assert_int_equal(try_remove(&x, runs[i]), i < 3 ? FSM_OK : FSM_REFUSED);
    bytes = bytes_of(&x, runs[3]);
    p = (struct put_args){.name = "s", .replace = true, .keep_bytes_max = 2 * bytes};
    assert_int_equal(fixture_do(&x, cmd_put_schedule(&p, x.now_ms)), FSM_OK);
    assert_int_equal(try_remove(&x, runs[3]), FSM_OK);
    assert_int_equal(try_remove(&x, runs[4]), FSM_REFUSED);
    p = (struct put_args){.name = "s", .replace = true, .remove_after_ms = HOUR_MS};
    assert_int_equal(fixture_do(&x, cmd_put_schedule(&p, x.now_ms)), FSM_OK);
    x.now_ms += 2 * HOUR_MS;
    assert_int_equal(try_remove(&x, runs[4]), FSM_REFUSED);
    p.keep_runs = 1;
    assert_int_equal(fixture_do(&x, cmd_put_schedule(&p, x.now_ms)), FSM_OK);
    assert_int_equal(try_remove(&x, runs[4]), FSM_OK);
    assert_int_equal(try_remove(&x, runs[5]), FSM_REFUSED);
    fsm_check_invariants(x.f);
    steps_end(&x);
}

static void keep(struct fixture *x, int64_t ms, uint64_t jobs_max, uint64_t bytes_max) {
    assert_int_equal(fixture_do(x, cmd_keep("default", ms, jobs_max, bytes_max, x->now_ms)),
                     FSM_OK);
    assert_true(x->out->retention_changed);
}

/* A queue's jobs by number, size and age. What had ended before it counts is the oldest. */
static void test_queue(void **state) {
    struct fixture x;
    uint64_t jobs[6];

    (void) state;
    steps_begin_cluster(&x);
    jobs[0] = ended_job(&x, FAILURE, "");
    keep(&x, 0, 2, 0);
    jobs[1] = ended_job(&x, SUCCESS, "");
    assert_int_equal(try_remove(&x, jobs[0]), FSM_REFUSED);
    for (size_t i = 2; i < 6; i++)
        jobs[i] = ended_job(&x, i % 2 ? SUCCESS : FAILURE, "");
    fixture_restart(&x);
    for (size_t i = 6; i > 2; i--)
        assert_int_equal(try_remove(&x, jobs[i - 1]), i > 4 ? FSM_REFUSED : FSM_OK);
    assert_int_equal(try_remove(&x, jobs[0]), FSM_OK);
    keep(&x, 0, 0, bytes_of(&x, jobs[4]) + bytes_of(&x, jobs[5]) - 1);
    assert_int_equal(try_remove(&x, jobs[5]), FSM_REFUSED); /* the newest stays whatever it takes */
    assert_int_equal(try_remove(&x, jobs[4]), FSM_OK);
    keep(&x, HOUR_MS, 0, 0);
    check_stay(&x, jobs[5], x.now_ms, HOUR_MS);
    keep(&x, -1, 0, 0);
    jobs[5] = ended_job(&x, SUCCESS, "");
    live_until(&x, x.now_ms + 50 * DAY_MS);
    assert_int_equal(try_remove(&x, jobs[5]), FSM_REFUSED);
    keep(&x, 0, 0, 0);
    assert_null(fsm_queue_find(x.f, "default")); /* no settings, no record */
    assert_int_equal(try_remove(&x, jobs[5]), FSM_OK);
    assert_int_equal(fixture_do(&x, cmd_keep("default", -2, 0, 0, x.now_ms)), FSM_REFUSED);
    fsm_check_invariants(x.f);
    steps_end(&x);
}

/* A key that led to a job that was there already names it as long as one that made it. */
static void test_second_key(void **state) {
    static const char spec[] = "\xd2\x01\x03\x0a\x01u"; /* unique: u */
    struct fixture x;
    uint64_t seq;

    (void) state;
    steps_begin_cluster(&x);
    set_rules(&x, (Chronos__Internal__V1__SetRetention){.ended_ms = HOUR_MS});
    assert_int_equal(fixture_do(&x, cmd_submit(spec, "", "", 1, x.now_ms)), FSM_OK);
    seq = x.out->results[0].job_seq;
    x.now_ms += 30 * HOUR_MS;
    assert_int_equal(fixture_do(&x, cmd_submit(spec, "k", "h", 1, x.now_ms)), FSM_EXISTING);
    assert_int_equal(x.out->results[0].job_seq, seq);
    (void) steps_run_to_end(&x, seq, SUCCESS);
    x.now_ms += DAY_MS - HOUR_MS;
    assert_int_equal(try_remove(&x, seq), FSM_REFUSED);
    fsm_check_invariants(x.f);
    x.now_ms += HOUR_MS;
    assert_int_equal(try_remove(&x, seq), FSM_OK);
    steps_end(&x);
}

/* Whoever repeats a retry is told of the job that it made, and finds both. */
static void test_retried(void **state) {
    struct fixture x;
    uint64_t old, made;

    (void) state;
    steps_begin_cluster(&x);
    set_rules(&x, (Chronos__Internal__V1__SetRetention){.ended_ms = HOUR_MS, .failed_ms = HOUR_MS});
    old = ended_job(&x, FAILURE, "");
    x.now_ms += 2 * HOUR_MS;
    assert_int_equal(fixture_do(&x, cmd_retry(old, x.now_ms)), FSM_OK);
    made = x.out->results[0].job_seq;
    (void) steps_run_to_end(&x, made, SUCCESS);
    x.now_ms += DAY_MS - HOUR_MS;
    assert_int_equal(try_remove(&x, old), FSM_REFUSED);
    assert_int_equal(try_remove(&x, made), FSM_REFUSED);
    assert_int_equal(fixture_do(&x, cmd_retry(old, x.now_ms)), FSM_EXISTING);
    x.now_ms += 2 * HOUR_MS;
    assert_int_equal(try_remove(&x, made), FSM_OK);
    assert_int_equal(fixture_do(&x, cmd_retry(old, x.now_ms)), FSM_EXISTING); /* and it is gone */
    assert_int_equal(try_remove(&x, old), FSM_OK);
    assert_int_equal(fixture_do(&x, cmd_retry(old, x.now_ms)), FSM_NOT_FOUND);
    steps_end(&x);
}

/* Not more than so many, nor more bytes: the rest goes at once, and no more than that. */
static void test_bounds(void **state) {
    struct fsm_retention t;
    struct fixture x;
    uint64_t seqs[5];

    (void) state;
    steps_begin_cluster(&x);
    for (size_t i = 0; i < 5; i++)
        seqs[i] = ended_job(&x, SUCCESS, "");
    assert_false(fsm_retention_excess(x.f).jobs > 0);
    set_rules(&x, (Chronos__Internal__V1__SetRetention){.max_jobs = 3});
    assert_true(fsm_retention_excess(x.f).jobs > 0);
    for (size_t i = 0; i < 5; i++)
        assert_int_equal(try_remove(&x, seqs[i]), i < 2 ? FSM_OK : FSM_REFUSED);
    fsm_retention(x.f, &t);
    assert_true(t.bytes >= 3 * FSM_RETENTION_JOB_BYTES && t.removed == 2);
    set_rules(&x, (Chronos__Internal__V1__SetRetention){.max_jobs = -1,
                                                        .max_bytes = (int64_t) t.bytes - 1});
    assert_int_equal(try_remove(&x, seqs[2]), FSM_OK);
    assert_int_equal(try_remove(&x, seqs[3]), FSM_REFUSED);
    fsm_check_invariants(x.f);
    fixture_reopen(&x);
    fsm_check_invariants(x.f);
    steps_end(&x);
}

static void test_not_ended(void **state) {
    struct fixture x;
    uint64_t seq;

    (void) state;
    steps_begin_cluster(&x);
    set_rules(&x,
              (Chronos__Internal__V1__SetRetention){.ended_ms = 1, .failed_ms = 1, .max_jobs = 1});
    assert_int_equal(fixture_submit(&x, 1), FSM_OK);
    seq = x.out->results[0].job_seq;
    x.now_ms += HOUR_MS;
    assert_int_equal(try_remove(&x, seq), FSM_REFUSED);
    (void) steps_run_job(&x, seq);
    x.now_ms += HOUR_MS;
    assert_int_equal(try_remove(&x, seq), FSM_REFUSED);
    steps_end_job(&x, seq, SUCCESS);
    x.now_ms++;
    assert_int_equal(try_remove(&x, seq), FSM_OK);
    steps_end(&x);
}

/* What a waiting job follows stays until that one goes on. */
static void test_followed(void **state) {
    static const char spec[] = "\x82\x02\x03j11\x82\x02\x03j12"; /* after: j11, j12 */
    struct fixture x;
    uint64_t first;

    (void) state;
    steps_begin_cluster(&x);
    set_rules(&x, (Chronos__Internal__V1__SetRetention){.ended_ms = HOUR_MS});
    first = ended_job(&x, SUCCESS, "");
    assert_int_equal(first, 1);
    assert_int_equal(fixture_submit(&x, 1), FSM_OK);
    assert_int_equal(fixture_do(&x, cmd_submit(spec, "", "", 1, x.now_ms)), FSM_OK);
    x.now_ms += 2 * HOUR_MS;
    assert_int_equal(try_remove(&x, first), FSM_REFUSED);
    (void) steps_run_to_end(&x, 2, SUCCESS);
    assert_int_equal(try_remove(&x, first), FSM_OK);
    steps_end(&x);
}

static void test_bad_rules(void **state) {
    struct fixture x;

    (void) state;
    steps_begin_cluster(&x);
    assert_int_equal(
        fixture_do(
            &x, cmd_retention(&(Chronos__Internal__V1__SetRetention){.failed_ms = -2}, x.now_ms)),
        FSM_REFUSED);
    assert_non_null(x.out->results[0].reason);
    steps_end(&x);
}

/* ---- looking for what may go ------------------------------------------------------------------
 */

#define JOBS 1000

static void make_jobs(struct fixture *x, struct rng *rng, uint64_t schedule) {
    for (unsigned i = 0; i < JOBS; i++) {
        uint64_t dice = rng_below(rng, 10);

        x->now_ms += (int64_t) rng_below(rng, 2 * HOUR_MS);
        if (dice == 0)
            assert_int_equal(fixture_submit(x, 1), FSM_OK); /* waits for ever */
        else if (dice <= 3)
            (void) run_tick(x, schedule, x->now_ms / 1000 + 1);
        else
            (void) ended_job(x, dice <= 5 ? FAILURE : SUCCESS, "");
        if (rng_below(rng, 100) == 0)
            assert_int_equal(fsm_write_back(x->f), 0);
    }
}

/* All that a look names, over the whole store. Young ones may be passed over by their age alone. */
static size_t look(struct fixture *x, bool named[2 * JOBS]) {
    struct fsm_old_jobs o = {.next_seq = 1, .next_due.at_ms = INT64_MIN};
    size_t looked_at = 0;

    memset(named, 0, 2 * JOBS * sizeof(*named));
    while (o.next_due.at_ms <= x->now_ms) {
        assert_int_equal(fsm_look_for_old(x->f, o.next_seq, UINT64_MAX, fsm_retention_excess(x->f),
                                          x->now_ms, &o),
                         0);
        for (size_t i = 0; i < o.count; i++)
            named[o.seqs[i]] = true;
        looked_at += o.looked_at;
    }
    return looked_at;
}

static void test_look(void **state) {
    static bool named[2 * JOBS];
    struct rng rng = rng_seed(13);
    struct fixture x;
    uint64_t s, end;
    size_t removed = 0;

    (void) state;
    steps_begin_cluster(&x);
    set_rules(&x, (Chronos__Internal__V1__SetRetention){
                      .ended_ms = 5 * DAY_MS, .failed_ms = 9 * DAY_MS, .last_runs = 20});
    set_rules(&x, (Chronos__Internal__V1__SetRetention){.runs_ms = 6 * DAY_MS});
    s = steps_put(&x, &(struct put_args){.name = "s"});
    make_jobs(&x, &rng, s);
    end = fsm_next_seq(x.f);
    for (unsigned round = 0; round < 8; round++) {
        size_t looked_at;

        if (round % 2 == 0) /* what is only in memory is found, too */
            assert_int_equal(fsm_write_back(x.f), 0);
        looked_at = look(&x, named);
        assert_true(looked_at < JOBS); /* never the young end */
        for (uint64_t seq = 1; seq < end; seq++) {
            enum fsm_code code;

            if (!is_there(&x, seq))
                continue;
            code = try_remove(&x, seq);
            assert_int_equal(code, named[seq] ? FSM_OK : FSM_REFUSED);
            removed += code == FSM_OK;
        }
        fsm_check_invariants(x.f);
        x.now_ms += DAY_MS;
    }
    assert_true(removed > JOBS / 2);
    steps_end(&x);
}

/* ---- workers ----------------------------------------------------------------------------------
 */

static void test_forget(void **state) {
    struct fixture x;
    uint64_t seq;

    (void) state;
    steps_begin_cluster(&x);
    assert_int_equal(fixture_do(&x, cmd_forget("nobody", x.now_ms)), FSM_NOT_FOUND);
    assert_int_equal(fixture_do(&x, cmd_forget(WORKER, x.now_ms)), FSM_REFUSED);
    assert_int_equal(fixture_submit(&x, 1), FSM_OK);
    seq = x.out->results[0].job_seq;
    (void) steps_run_job(&x, seq);
    assert_int_equal(fixture_do(&x, cmd_forget(WORKER, x.now_ms)), FSM_REFUSED);
    steps_end_job(&x, seq, LOSS);
    assert_int_equal(fixture_do(&x, cmd_forget(WORKER, x.now_ms)), FSM_OK);
    assert_true(x.out->workers_changed);
    assert_null(fsm_worker_find(x.f, WORKER));
    fsm_check_invariants(x.f);
    fixture_reopen(&x);
    assert_null(fsm_worker_find(x.f, WORKER));
    assert_int_equal(fixture_register(&x, WORKER, 99, 4), FSM_OK); /* it has come back */
    fsm_check_invariants(x.f);
    steps_end(&x);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_default),     cmocka_unit_test(test_older_cluster),
        cmocka_unit_test(test_keys),        cmocka_unit_test(test_clock),
        cmocka_unit_test(test_silence),     cmocka_unit_test(test_last_runs),
        cmocka_unit_test(test_bounds),      cmocka_unit_test(test_not_ended),
        cmocka_unit_test(test_bad_rules),   cmocka_unit_test(test_followed),
        cmocka_unit_test(test_look),        cmocka_unit_test(test_forget),
        cmocka_unit_test(test_own_runs),    cmocka_unit_test(test_queue),
        cmocka_unit_test(test_retried),     cmocka_unit_test(test_second_key),
        cmocka_unit_test(test_keep_of_job), cmocka_unit_test(test_dependent_of_failure),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
