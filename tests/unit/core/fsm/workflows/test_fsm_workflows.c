/* Workflows: the creation of runs, the rules of steps, reruns and retention.
 * Method: commands are applied one by one, and the state machine is reopened from its store after
 * each step has finished. */
#include "core/fsm/record.h"
#include "lib/job/job_id.h"
#include "unit/core/fsm/schedule_steps.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

#define DAY_MS (24LL * 3600 * 1000)

static struct fixture x;
static uint64_t schedule;

static int set_up(void **state) {
    Chronos__Internal__V1__RegisterWorkerItem worker =
        CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__INIT;

    (void) state;
    fixture_init(&x, NULL);
    x.now_ms = 1000LL * 1000;
    fixture_set_level(&x, 4);
    worker.worker_id = pb_text(WORKER);
    worker.incarnation = worker.node_id = 1;
    worker.slots = 5000;
    worker.abilities = pb_text("workflows");
    assert_int_equal(fixture_do(&x, COMMAND_OF(REGISTER_WORKER, RegisterWorker, worker, x.now_ms)),
                     FSM_OK);
    return 0;
}

static int tear_down(void **state) {
    (void) state;
    fixture_restart(&x);
    fixture_done(&x);
    return 0;
}

static Chronos__Internal__V1__JobRecord *job(uint64_t seq) {
    Chronos__Internal__V1__JobRecord *rec = NULL;

    assert_true(fsm_read_job(x.f, seq, &x.arena, &rec) >= 0);
    return rec;
}

static Chronos__Internal__V1__RunSteps *steps_of(uint64_t run) {
    ProtobufCBinaryData b = job(run)->run_steps;

    return chronos__internal__v1__run_steps__unpack(arena_pb(&x.arena), b.len, b.data);
}

static uint64_t step(uint64_t run, char name) {
    const Chronos__Internal__V1__RunSteps *all = steps_of(run);

    for (size_t i = 0; i < all->n_steps; i++)
        if (all->steps[i]->name[0] == name)
            return all->steps[i]->job_seq;
    fail_msg("there is no step %c", name);
    return 0;
}

/* Returns the name and a state for each step: w(aiting), r(eady or running), + (completed),
 * = (reused), F(ailed), C(ancelled), U(pstream failed) or N(ot needed). */
static const char *states(uint64_t run) {
    const Chronos__Internal__V1__RunSteps *all = steps_of(run);
    char *text = arena_zalloc(&x.arena, 3 * all->n_steps), *p = text;

    for (size_t i = 0; i < all->n_steps; i++, p += 3) {
        const Chronos__Internal__V1__JobRecord *j = job(all->steps[i]->job_seq);

        p[0] = all->steps[i]->name[0];
        if (j->state == S(COMPLETED))
            p[1] = all->steps[i]->job_seq < run ? '=' : '+';
        else if (j->state == S(FAILED) || j->state == S(CANCELLED))
            p[1] = j->state == S(FAILED) ? 'F' : "CUN"[j->skipped];
        else
            p[1] = j->after && !j->after_met ? 'w' : 'r';
        p[2] = i + 1 < all->n_steps ? ' ' : '\0';
    }
    return text;
}

static uint64_t start(struct put_args p) {
    p.name = "flow";
    schedule = steps_put(&x, &p);
    return steps_tick(&x, schedule, 1001)->job_seq;
}

/* Runs steps in order. In @script, each name is followed by "+" for success or "F" for failure. */
static void finish(uint64_t run, const char *script) {
    for (const char *s = script; *s; s += 2) {
        (void) steps_run_job(&x, step(run, s[0]));
        steps_end_job(&x, step(run, s[0]), s[1] == '+' ? SUCCESS : FAILURE);
        fixture_restart(&x);
    }
}

/* Checks that the run's summary and the schedule's newest run both have @state. */
static void assert_outcome(uint64_t run, Chronos__V1__JobState state) {
    const Chronos__Internal__V1__ScheduleRecord *rec = steps_record(&x, schedule, &x.arena);
    struct fsm_run runs[FSM_SCHEDULE_RUNS_MAX];
    size_t count = fsm_schedule_runs(rec, runs);

    assert_int_equal(job(run)->run_summary->state, state);
    assert_int_equal(count, rec->fired);
    assert_int_equal(runs[count - 1].first_job, run);
    assert_int_equal(runs[count - 1].state, state);
    assert_int_equal(rec->consecutive_failures > 0, state == S(FAILED));
}

static uint64_t rerun(uint64_t run, bool current_definition, const char *from) {
    uint64_t created;

    assert_int_equal(fixture_do(&x, cmd_rerun(run, current_definition, from, false, x.now_ms)),
                     FSM_OK);
    created = x.out->results[0].job_seq;
    fixture_restart(&x);
    return created;
}

static void assert_refused(struct bytes *command, const char *text) {
    assert_int_equal(fixture_do(&x, command), FSM_REFUSED);
    assert_non_null(strstr(x.out->results[0].reason, text));
}

static void redefine(const char *steps) {
    const struct put_args p = {.name = "flow", .replace = true, .steps = steps};

    assert_int_equal(fixture_do(&x, cmd_put_schedule(&p, x.now_ms)), FSM_OK);
}

static void test_steps_are_created_in_dependency_order(void **state) {
    uint64_t run = start((struct put_args){.steps = "d<bc b<a c<a a"});

    (void) state;
    assert_int_equal(x.out->events_count, 4);
    assert_int_equal(x.out->ticks_count, 1);
    assert_string_equal(states(run), "ar bw cw dw");
    finish(run, "a+c+");
    assert_string_equal(states(run), "a+ br c+ dw");
    steps_assert_tick(steps_tick(&x, schedule, 1002), 1002, R_(OVERLAP), run + 1);
    finish(run, "b+d+");
    assert_outcome(run, S(COMPLETED));
}

static void test_invalid_graphs_are_refused(void **state) {
    static const char *const invalid[] = {"a<a", "a<b b<a", "a<x", "a a", "", "/"};

    (void) state;
    for (size_t i = 0; i < ARRAY_LEN(invalid); i++)
        assert_refused(
            cmd_put_schedule(&(struct put_args){.name = "flow", .steps = invalid[i]}, x.now_ms),
            "valid workflow");
}

static void test_rules(void **state) {
    static const struct {
        const char *steps, *script, *states;
        Chronos__V1__JobState outcome;
    } cases[] = {
        {"a b<a c*b", "aFc+", "aF bU c+", S(FAILED)},
        {"a b<a h!b", "aFh+", "aF bU h+", S(FAILED)},
        {"a h!a", "a+", "a+ hN", S(COMPLETED)},
        {"a h!a i!h j<h c*h", "a+c+", "a+ hN iN jN c+", S(COMPLETED)},
        {"a b h!ab", "aFh+b+", "aF b+ h+", S(FAILED)},
        /* The result must not depend on the order in which a and b finish. */
        {"a b h!a j<hb k!j", "a+bFk+", "a+ bF hN jU k+", S(FAILED)},
        {"a b h!a j<hb k!j", "bFa+k+", "a+ bF hN jU k+", S(FAILED)},
        {"a b h!a j<hb k!j", "a+b+", "a+ b+ hN jN kN", S(COMPLETED)},
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        uint64_t run = start((struct put_args){.steps = cases[i].steps});

        finish(run, cases[i].script);
        assert_string_equal(states(run), cases[i].states);
        assert_outcome(run, cases[i].outcome);
        (void) tear_down(state);
        (void) set_up(state);
    }
}

static void test_cleanup_waits_for_the_branch_next_to_a_failure(void **state) {
    uint64_t run = start((struct put_args){.steps = "a b c p<abc z*p"});

    (void) state;
    finish(run, "bFaF");
    assert_string_equal(states(run), "aF bF cr pw zw");
    finish(run, "c+");
    assert_string_equal(states(run), "aF bF c+ pU zr");
    assert_non_null(strstr(job(step(run, 'p'))->failure_message, "the step b did not complete"));
}

/* One command skips at most 1,000 dependents, and this graph has 1,275 edges. */
static void test_dense_graph_is_skipped_in_several_commands(void **state) {
    static const char names[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXY";
    char steps[2048] = "a", *p = steps + 1;
    uint64_t run;

    (void) state;
    for (size_t i = 1; names[i]; i++)
        p +=
            snprintf(p, sizeof(steps) - (size_t) (p - steps), " %c<%.*s", names[i], (int) i, names);
    run = start((struct put_args){.steps = steps});
    finish(run, "aF");
    assert_refused(cmd_rerun(run, false, "", false, x.now_ms), "has not finished");
    while (!job(run)->run_summary)
        (void) fixture_do(&x, cmd_due(x.now_ms));
    assert_outcome(run, S(FAILED));
    assert_int_equal(job(rerun(run, false, ""))->run_jobs, strlen(names));
}

static void test_replaced_run_starts_no_cleanup(void **state) {
    uint64_t run = start((struct put_args){.steps = "a c*a", .overlap = P_(CANCEL_OTHER)});

    (void) state;
    (void) steps_tick(&x, schedule, 1002);
    assert_string_equal(states(run), "aC cC");
    assert_string_equal(states(run + 2), "ar cw");
}

/* The run finishes only when the dependents of the failed step are processed. */
static void test_skip_starts_buffered_tick_and_dependent_schedule(void **state) {
    uint64_t run = start((struct put_args){.steps = "a b<a", .overlap = P_(BUFFER_ONE)});
    uint64_t next = steps_put(&x, &(struct put_args){.name = "next", .after = {"flow"}, .when = 1});

    (void) state;
    (void) steps_tick(&x, schedule, 1002);
    finish(run, "aF");
    assert_string_equal(states(run + 2), "ar bw");
    assert_int_equal(steps_record(&x, next, &x.arena)->fired, 1);
}

static void test_rerun_reuses_completed_steps(void **state) {
    uint64_t run = start((struct put_args){.steps = "a h!a k*h b<a c<b d*c e<a"}), second, third;
    uint64_t next = steps_put(&x, &(struct put_args){.name = "next", .after = {"flow"}});

    (void) state;
    finish(run, "a+k+bFd+");
    assert_refused(cmd_rerun(run, false, "", true, x.now_ms), "not finished");
    finish(run, "e+");
    assert_refused(cmd_retry(step(run, 'b'), x.now_ms), "workflow rerun");
    assert_int_equal(fixture_do(&x, cmd_rerun(run + 1, false, "", false, x.now_ms)), FSM_NOT_FOUND);
    second = rerun(run, false, "");
    assert_string_equal(states(second), "a= hN k= br cw dw e=");
    assert_int_equal(job(second)->tick_s, 1001);
    assert_int_equal(fixture_do(&x, cmd_rerun(run, true, "", false, x.now_ms)), FSM_EXISTING);
    assert_int_equal(x.out->results[0].job_seq, second);
    finish(second, "b+cFd+");
    third = rerun(second, false, "");
    assert_string_equal(states(third), "a= hN k= b= cr dw e=");
    assert_int_equal(steps_record(&x, next, &x.arena)->fired, 0);
    finish(third, "c+d+");
    assert_outcome(third, S(COMPLETED));
    assert_int_equal(steps_record(&x, next, &x.arena)->fired, 1);
    assert_refused(cmd_rerun(third, false, "", false, x.now_ms), "no step has failed");
    assert_refused(cmd_rerun(third, false, "b x ", false, x.now_ms), "no step named x");
    assert_string_equal(states(rerun(third, false, "c e ")), "a= hN k= b= cr dw er");
}

static void test_rerun_chooses_the_definition(void **state) {
    uint64_t run = start((struct put_args){.steps = "a b<a c"});

    (void) state;
    finish(run, "a+bFc+");
    redefine("n c<n a b<a");
    run = rerun(run, false, "");
    assert_string_equal(states(run), "a= br c=");
    finish(run, "bF");
    run = rerun(run, true, "");
    assert_string_equal(states(run), "nr cw a= br");
    finish(run, "n+c+bF");
    (void) steps_tick(&x, schedule, 1002);
    assert_refused(cmd_rerun(run, false, "", false, x.now_ms), "in progress");
    redefine(NULL);
    assert_refused(cmd_rerun(run, false, "", true, x.now_ms), "no longer has steps");
    assert_int_equal(fixture_do(&x, cmd_delete_schedule("flow", 0, true, x.now_ms)), FSM_OK);
    assert_refused(cmd_rerun(run, false, "", true, x.now_ms), "deleted");
}

static void test_secrets_of_steps(void **state) {
    const struct put_args p = {
        .name = "flow", .steps = "a", .job = "\xb2\x05\x06\x0a\x01V\x12\x01x"};
    uint64_t run;

    (void) state;
    assert_refused(cmd_put_schedule(&p, x.now_ms), "secret");
    assert_int_equal(fixture_do(&x, cmd_set_secret_key(1, x.now_ms)), FSM_OK);
    assert_int_equal(fixture_do(&x, cmd_set_secret("x", 1, x.now_ms)), FSM_OK);
    run = start(p);
    assert_refused(cmd_set_secret("x", 0, x.now_ms), "a schedule uses");
    assert_int_equal(fixture_do(&x, cmd_cancel(run, x.now_ms)), FSM_OK);
    redefine("a");
    assert_int_equal(fixture_do(&x, cmd_set_secret("x", 0, x.now_ms)), FSM_OK);
    assert_refused(cmd_rerun(run, false, "", false, x.now_ms), "secret");
    assert_string_equal(states(rerun(run, true, "")), "ar");
}

/* Advances the clock past every age limit, and past the day in which removal is then suspended. */
static void let_expire(void) {
    for (int i = 0; i < 40; i++)
        (void) fixture_do(&x, cmd_due(x.now_ms += DAY_MS));
}

static enum fsm_code remove_job(uint64_t seq) {
    return fixture_do(&x, cmd_remove(seq, x.now_ms));
}

/* Goal: a job is not retried on its own if the same command fails to retry its upstream step. */
static void test_retry_of_a_step_and_its_dependent(void **state) {
    Chronos__Internal__V1__SubmitJobItem first = CHRONOS__INTERNAL__V1__SUBMIT_JOB_ITEM__INIT;
    Chronos__Internal__V1__SubmitJobItem second = first, *items[] = {&first, &second};
    Chronos__Internal__V1__SubmitJob body = CHRONOS__INTERNAL__V1__SUBMIT_JOB__INIT;
    struct bytes *command;

    (void) state;
    first.retry_of = start((struct put_args){.steps = "a"});
    second.retry_of = fixture_add_job(
        &x, JOB(.after = first.retry_of,
                .when = CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ALL_DONE, .max_attempts = 1));
    assert_int_equal(fixture_do(&x, cmd_cancel(second.retry_of, x.now_ms)), FSM_OK);
    finish(first.retry_of, "aF");
    body.items = items;
    body.n_items = ARRAY_LEN(items);
    command = COMMAND(SUBMIT_JOB, body, x.now_ms);
    assert_int_equal(fixture_apply(&x, command), 0);
    bytes_unref(command);
    assert_int_equal(x.out->results[1].code, FSM_REFUSED);
}

static void test_run_is_removed_as_a_whole(void **state) {
    uint64_t run = start((struct put_args){.steps = "a b<a c<b"}), second, reader;

    (void) state;
    finish(run, "a+");
    let_expire();
    assert_int_equal(remove_job(run), FSM_REFUSED);
    finish(run, "bF");
    second = rerun(run, false, "");
    assert_int_equal(fixture_do(&x, cmd_delete_schedule("flow", 0, false, x.now_ms)), FSM_OK);
    finish(second, "b+c+");
    reader =
        fixture_add_job(&x, JOB(.after = step(second, 'c'),
                                .when = CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ALL_SUCCESS,
                                .max_attempts = 1));
    let_expire();
    fixture_restart(&x);
    assert_int_equal(remove_job(run), FSM_REFUSED);
    assert_int_equal(remove_job(second), FSM_REFUSED);
    (void) steps_run_to_end(&x, reader, SUCCESS);
    assert_int_equal(remove_job(second + 1), FSM_REFUSED);
    assert_int_equal(remove_job(second), FSM_OK);
    assert_int_equal(remove_job(run), FSM_OK);
    for (uint64_t seq = run; seq < reader; seq++)
        assert_null(job(seq));
}

/* ---- a run as a whole ------------------------------------------------------------------------ */

static void cancel(uint64_t seq) {
    assert_int_equal(fixture_do(&x, cmd_cancel(seq, x.now_ms)), FSM_OK);
    fixture_restart(&x);
}

/* Goal: a step waits for its indirect upstream steps, but only from feature level 5 on. */
static void test_cleanup_waits_behind_a_cancelled_step(void **state) {
    uint64_t old = start((struct put_args){.steps = "a b<a c*b h!b", .overlap = P_(ALLOW)}), run;

    (void) state;
    fixture_set_level(&x, FSM_WHOLE_RUN_LEVEL);
    run = steps_tick(&x, schedule, 1002)->job_seq;
    cancel(step(old, 'b'));
    assert_string_equal(states(old), "ar bC cr hr");
    cancel(step(run, 'b'));
    assert_string_equal(states(run), "ar bC cw hr");
    finish(run, "aF");
    assert_string_equal(states(run), "aF bC cr hr");
}

/* Goal: the outcome of an indirect upstream step does not count. */
static void test_step_after_a_handler_waits_for_its_upstream(void **state) {
    uint64_t run;

    (void) state;
    fixture_set_level(&x, FSM_WHOLE_RUN_LEVEL);
    run = start((struct put_args){.steps = "a b h!ab z<h"});
    finish(run, "aFh+");
    assert_string_equal(states(run), "aF br h+ zw");
    finish(run, "bF");
    assert_string_equal(states(run), "aF bF h+ zr");
}

static void test_cleanup_survives_all_but_termination(void **state) {
    struct put_args p = {.name = "flow", .steps = "a c*a k+c", .overlap = P_(CANCEL_OTHER)};
    uint64_t run;

    (void) state;
    fixture_set_level(&x, FSM_WHOLE_RUN_LEVEL);
    run = start(p);
    steps_assert_waits(steps_tick(&x, schedule, 1002), 1002, run);
    assert_string_equal(states(run), "aC cC kr");
    finish(run, "k+");
    assert_int_equal(job(run)->run_summary->state, S(CANCELLED));
    p.replace = true;
    p.overlap = P_(TERMINATE_OTHER);
    assert_int_equal(fixture_do(&x, cmd_put_schedule(&p, x.now_ms)), FSM_OK);
    (void) steps_tick(&x, schedule, 1003);
    assert_string_equal(states(run + 3), "aC cC kC");
    assert_int_equal(fixture_do(&x, cmd_delete_schedule("flow", 0, true, x.now_ms)), FSM_OK);
    assert_string_equal(states(run + 6), "aC cC kr");
}

static struct bytes *cmd_after_run(uint64_t run, Chronos__V1__DependencyRule when) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    char id[JOB_ID_BYTES_MAX], *runs[] = {id};

    job_id_format(run, id);
    spec.after_run = runs;
    spec.n_after_run = 1;
    spec.when = when;
    return cmd_submit_spec(&spec, 1, x.now_ms);
}

static uint64_t created_by(struct bytes *command) {
    assert_int_equal(fixture_do(&x, command), FSM_OK);
    return x.out->results[0].job_seq;
}

static void test_after_run(void **state) {
    uint64_t run, success, done, failure, second;

    (void) state;
    fixture_set_level(&x, FSM_WHOLE_RUN_LEVEL);
    run = start((struct put_args){.steps = "a b h!a"});
    success = created_by(cmd_after_run(run + 1, RULE(ALL_SUCCESS)));
    done = created_by(cmd_after_run(run, RULE(ALL_DONE)));
    assert_refused(cmd_after_run(done, RULE(ALL_DONE)), "not a step");
    assert_int_equal(fixture_do(&x, cmd_after_run(999, RULE(ALL_DONE))), FSM_NOT_FOUND);
    finish(run, "bF");
    failure = created_by(cmd_after_run(run, RULE(ANY_FAILED)));
    for (uint64_t seq = success; seq <= failure; seq++)
        assert_true(job(seq)->state == S(PENDING) && !job(seq)->after_met);
    finish(run, "a+");
    assert_int_equal(job(success)->state, S(CANCELLED));
    assert_true(job(done)->after_met && job(failure)->after_met);

    assert_refused(cmd_retry(success, x.now_ms), "rerun");
    assert_int_equal(x.out->results[0].job_seq, success);
    second = rerun(run, false, "");
    success = created_by(cmd_retry(success, x.now_ms));
    failure = created_by(cmd_after_run(second, RULE(ANY_FAILED)));
    finish(second, "b+");
    assert_string_equal(states(second), "a= b+ hN");
    assert_true(job(success)->after_met);
    assert_int_equal(job(failure)->state, S(CANCELLED));
}

static uint64_t trigger(const char *name) {
    assert_int_equal(
        fixture_do(&x, cmd_run_schedule(name, R_(TRIGGER), NULL, 0, true, NULL, NULL, x.now_ms)),
        FSM_OK);
    return x.out->ticks[0].job_seq;
}

/* Goal: a tick of the clock and two triggers in its second are three ticks for a dependent. */
static void test_runs_in_the_same_second(void **state) {
    uint64_t runs[3], next;

    (void) state;
    fixture_set_level(&x, FSM_WHOLE_RUN_LEVEL);
    runs[0] = start((struct put_args){.steps = "a"});
    next =
        steps_put(&x, &(struct put_args){.name = "next", .after = {"flow"}, .overlap = P_(ALLOW)});
    runs[1] = trigger("flow");
    runs[2] = trigger("flow");
    finish(runs[0], "aF");
    finish(runs[1], "a+");
    finish(runs[2], "aF");
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(steps_record(&x, next, &x.arena)->fired, i + 1);
        finish(rerun(runs[2 * i], false, ""), "a+");
    }
    assert_int_equal(steps_record(&x, next, &x.arena)->fired, 3);
}

int main(void) {
    const struct CMUnitTest tests[] = {
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
        TEST(test_steps_are_created_in_dependency_order),
        TEST(test_invalid_graphs_are_refused),
        TEST(test_rules),
        TEST(test_cleanup_waits_for_the_branch_next_to_a_failure),
        TEST(test_dense_graph_is_skipped_in_several_commands),
        TEST(test_replaced_run_starts_no_cleanup),
        TEST(test_skip_starts_buffered_tick_and_dependent_schedule),
        TEST(test_rerun_reuses_completed_steps),
        TEST(test_rerun_chooses_the_definition),
        TEST(test_secrets_of_steps),
        TEST(test_retry_of_a_step_and_its_dependent),
        TEST(test_run_is_removed_as_a_whole),
        TEST(test_cleanup_waits_behind_a_cancelled_step),
        TEST(test_step_after_a_handler_waits_for_its_upstream),
        TEST(test_cleanup_survives_all_but_termination),
        TEST(test_after_run),
        TEST(test_runs_in_the_same_second),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
