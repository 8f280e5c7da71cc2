/* Golden files of the state machine: entries as a release encoded them, the digests they yielded
 * then, and the records they left. A program that reads them otherwise would not agree with the
 * nodes beside it, or with its own past, so these files are never changed
 * (docs/internals/formats.md).
 *
 *   test_state_golden FILE     state_file.h describes the format
 *
 * With CHRONOS_GOLDEN_REWRITE=1 it writes a new FILE for a new release instead. It overwrites
 * nothing: a file that exists is an error. */
#include "golden/state_writer.h"

#include "core/fsm/index/find.h"

#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "state_file.h"

#define BODY(x) CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_##x

/* By name: the numbers are of one program only. */
static const char *const answers[] = {
    [FSM_OK] = "ok",
    [FSM_EXISTING] = "existing",
    [FSM_KEY_CONFLICT] = "key_conflict",
    [FSM_NOT_FOUND] = "not_found",
    [FSM_TERMINAL] = "terminal",
    [FSM_NOT_PENDING] = "not_pending",
    [FSM_WORKER_GONE] = "worker_gone",
    [FSM_STALE] = "stale",
    [FSM_REFUSED] = "refused",
    [FSM_WORKER_DRAINING] = "worker_draining",
    [FSM_WORK_PAUSED] = "work_paused",
    [FSM_UNIQUE_TAKEN] = "unique_taken",
    [FSM_NAME_TAKEN] = "name_taken",
    [FSM_VERSION_MISMATCH] = "version_mismatch",
    [FSM_PARTIAL] = "partial",
    [FSM_QUEUE_CLOSED] = "queue_closed",
    [FSM_QUEUE_FULL] = "queue_full",
};

static const char *path; /* cmocka's tests take no argument of ours */

static void digest_text(const struct fixture *x, char out[33]) {
    uint8_t digest[16];

    fsm_digest(x->f, digest);
    for (size_t i = 0; i < sizeof(digest); i++)
        (void) snprintf(out + 2 * i, 3, "%02x", digest[i]);
}

static const char *apply(struct fixture *x, bool is_config, struct bytes *b) {
    enum fsm_code code;

    if (is_config) {
        fixture_config(x, b);
        return "none";
    }
    code = fixture_do(x, b);
    assert_true((size_t) code < ARRAY_LEN(answers) && answers[code]);
    return answers[code];
}

/* ---- reading -------------------- */

/* Goal: each entry is accepted, answers what it answered, and leaves the digest it left. */
static void test_script(void **state) {
    unsigned seen[COMMAND_BODY_MAX + 1] = {0};
    FILE *f = state_file_open(path, "r");
    struct state_entry e;
    char got[33];
    struct fixture x;

    (void) state;
    fixture_init(&x, NULL);
    while (state_file_next_entry(f, &e)) {
        if (!e.is_config) {
            struct command_view v;

            assert_int_equal(command_check(bytes_slice(e.bytes), &x.err), 0);
            assert_int_equal(command_parse(bytes_slice(e.bytes), &v, &x.err), 0);
            seen[v.kind]++;
        }
        assert_string_equal(apply(&x, e.is_config, e.bytes), e.result);
        digest_text(&x, got);
        if (strcmp(got, e.digest) != 0)
            fail_msg("%s: the digest is %s, it was %s", e.name, got, e.digest);
    }
    (void) fclose(f);
    /* These are the commands of the first release. tests/lint/check_golden.py checks the others. */
    for (size_t i = BODY(SUBMIT_JOB); i <= BODY(SET_SCHEDULE_ALARM); i++)
        assert_true(seen[i] > 0);
    fsm_check_invariants(x.f);
    fixture_done(&x);
}

static int count_job(void *arg, uint64_t seq, const struct record_job *rec) {
    uint64_t *count = arg;

    (void) seq;
    (void) rec;
    (*count)++;
    return 0;
}

/* The release had no index of jobs: they are found before there is one, and with it. */
static void check_index(struct fixture *x) {
    uint64_t jobs = 0;
    struct arena arena;

    arena_init(&arena, 1UL << 24);
    for (int round = 0; round < 2; round++) {
        bool complete = fsm_index_complete(x->f);

        assert_true(complete || round == 0);
        for (unsigned state = 1; state <= CHRONOS__V1__JOB_STATE__JOB_STATE_CANCELLED; state++) {
            const struct fsm_query q = {.states = 1U << state};
            uint64_t count = 0, at = 1;

            /* What is not indexed is shown as it is, and left to the caller. */
            assert_int_equal(fsm_find_jobs(x->f, &q, &at, true, &arena, count_job, &count), 0);
            jobs = fsm_jobs_count(x->f, (Chronos__V1__JobState) state);
            assert_true(complete ? count == jobs : count >= jobs);
        }
        while (!fsm_index_complete(x->f))
            assert_int_equal(fsm_index_step(x->f), 0);
        fsm_check_invariants(x->f);
    }
    arena_done(&arena);
}

/* Goal: the records a release left are opened, with the digest it had at their index. */
static void test_records(void **state) {
    struct fixture x = {.now_ms = 1, .term = 1};
    FILE *f = state_file_open(path, "r");
    struct state_entry last = {0};
    char got[33];

    (void) state;
    while (state_file_next_entry(f, &last))
        (void) bytes_unref(last.bytes);
    (void) fclose(f);
    assert_int_equal(kv_mem_new(0, &x.kv), 0);
    state_file_load_records(path, x.kv);
    fixture_reopen(&x);
    digest_text(&x, got);
    assert_string_equal(got, last.digest);
    fsm_check_invariants(x.f);
    check_index(&x);
    digest_text(&x, got);
    assert_string_equal(got, last.digest); /* the index is no part of it */
    fixture_done(&x);
}

/* ---- writing -------------------- */

void put(struct writer *w, const char *name, bool is_config, struct bytes *b) {
    const char *answer = apply(&w->x, is_config, bytes_ref(b));
    char digest[33];

    digest_text(&w->x, digest);
    (void) fprintf(w->file, "%s %02u_%s %s %s ", is_config ? "config" : "command", ++w->count, name,
                   digest, answer);
    state_file_put_hex(w->file, bytes_slice(b), '\n');
    (void) bytes_unref(b);
}

static struct bytes *batch_update(uint64_t seq, uint64_t token) {
    Chronos__Internal__V1__BatchUpdateJobStatus body =
        CHRONOS__INTERNAL__V1__BATCH_UPDATE_JOB_STATUS__INIT;
    Chronos__Internal__V1__UpdateJobStatus item = CHRONOS__INTERNAL__V1__UPDATE_JOB_STATUS__INIT;
    Chronos__Internal__V1__UpdateJobStatus *items[] = {&item};
    char message[] = "exit code 3";

    item.job_seq = seq;
    item.fencing_token = token;
    item.outcome = O(FAILED);
    item.reason = CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_EXIT_CODE;
    item.message = message;
    item.exit_code = 3;
    item.output_truncated = true;
    body.items = items;
    body.n_items = 1;
    return COMMAND(BATCH_UPDATE_JOB_STATUS, body, 1700000009000);
}

/* Two schedules: ticks of all kinds, a run that waits and starts, a pause, an edit, an end. */
static void write_schedules(struct writer *w) {
    static const struct tick_args ticks[] = {{1700000021, 1700000025, 5, R_(MISSED)},
                                             {1700000030, 0, 0, R_(CATCH_UP)},
                                             {1700000031, 0, 0, R_(ON_TIME)}};
    static const struct tick_args late = {1700000041, 0, 0, R_(FAILOVER)};
    static const int64_t past[] = {1600000000, 1600000060};
    struct put_args p = {.name = "nightly",
                         .key = "key-3",
                         .hash = "aaaa",
                         .overlap = P_(BUFFER_ALL),
                         .pause_on_failure = true,
                         .max_runs = 5};
    const int64_t t = 1700000020000;
    uint64_t made;

    put(w, "put_schedule", false, cmd_put_schedule(&p, t));
    made = w->x.out->results[0].version;
    p.key = NULL;
    put(w, "put_schedule_taken", false, cmd_put_schedule(&p, t));
    put(w, "process_ticks", false, cmd_ticks(1, 1, 1700000032, ticks, 3, t + 20000));
    put(w, "process_ticks_again", false, cmd_ticks(1, 1, 1700000032, ticks, 3, t + 20000));
    put(w, "cancel_run", false, cmd_cancel(6, t + 20500));
    put(w, "pause_schedule", false,
        cmd_pause_schedule("nightly", true, t + 100000, "by hand", t + 21000));
    put(w, "process_ticks_paused", false, cmd_ticks(1, 1, 1700000041, &late, 1, t + 22000));
    put(w, "pause_all", false, cmd_pause_schedule("", true, 0, "maintenance", t + 22500));
    put(w, "run_schedule", false,
        cmd_run_schedule("nightly", R_(BACKFILL), past, 2, false, "key-4", "bbbb", t + 23000));
    p.replace = true;
    p.new_generation = true;
    p.version = made;
    put(w, "put_schedule_edit", false, cmd_put_schedule(&p, t + 24000));
    put(w, "put_schedule_mismatch", false, cmd_put_schedule(&p, t + 24000));
    put(w, "set_schedule_alarm", false, cmd_schedule_alarm(1, "zone unreadable", t + 25000));
    p = (struct put_args){.name = "hourly", .overlap = P_(TERMINATE_OTHER)};
    put(w, "put_schedule_second", false, cmd_put_schedule(&p, t + 26000));
    made = w->x.out->results[0].version;
    put(w, "run_schedule_now", false,
        cmd_run_schedule("hourly", R_(TRIGGER), NULL, 0, false, NULL, NULL, t + 26000));
    put(w, "delete_schedule", false, cmd_delete_schedule("hourly", made, true, t + 27000));
}

#define WORKER_3 ((char[]){"worker-3"})

/* A worker whose attempts go on while it is cut off; @held: a job and its token, or 0. */
static struct bytes *hello_of_keeper(uint64_t start, uint64_t job_seq, uint64_t token, int64_t t) {
    Chronos__Internal__V1__RegisterWorkerItem item =
        CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__INIT;
    Chronos__Internal__V1__HeldAttempt held = CHRONOS__INTERNAL__V1__HELD_ATTEMPT__INIT;
    Chronos__Internal__V1__HeldAttempt *held_of[] = {&held};

    item.worker_id = WORKER_3;
    item.incarnation = 70 + start;
    item.slots = 4;
    item.node_id = 1;
    item.hello = 1;
    item.applied_index = 1000;
    item.directory = 0xd1f;
    item.start = start;
    item.tells_gone = true;
    item.others_gone = start == 1;
    held.job_seq = job_seq;
    held.fencing_token = token;
    item.held = held_of;
    item.n_held = job_seq != 0;
    return COMMAND_OF(REGISTER_WORKER, RegisterWorker, item, t);
}

static struct bytes *assign_for_long(uint64_t job_seq, int64_t t) {
    Chronos__Internal__V1__AssignJobItem item = CHRONOS__INTERNAL__V1__ASSIGN_JOB_ITEM__INIT;

    item.job_seq = job_seq;
    item.worker_id = WORKER_3;
    item.worker_incarnation = 71;
    item.lost_after_ms = 120000;
    item.lease_ms = 15000;
    return COMMAND_OF(ASSIGN_JOB, AssignJob, item, t);
}

static struct bytes *lose_keeper(uint64_t incarnation, int64_t silent_ms, bool declared,
                                 int64_t t) {
    Chronos__Internal__V1__LoseWorkerItem item = CHRONOS__INTERNAL__V1__LOSE_WORKER_ITEM__INIT;

    item.worker_id = WORKER_3;
    item.incarnation = incarnation;
    item.silent_ms = silent_ms;
    item.declared = declared;
    return COMMAND_OF(LOSE_WORKER, LoseWorker, item, t);
}

/* A worker is silent for its lease and keeps its job, comes back with it, is silent again, and is
 * declared lost. */
static void write_silence(struct writer *w, int64_t t) {
    uint64_t job, token;

    put(w, "register_keeper", false, hello_of_keeper(1, 0, 0, t));
    put(w, "submit_long", false, cmd_submit("\x0a\x04long", "", "", 3, t));
    job = w->x.out->results[0].job_seq;
    put(w, "assign_long", false, assign_for_long(job, t));
    token = fsm_applied_index(w->x.f);
    put(w, "lose_silent", false, lose_keeper(71, 15000, false, t + 15000));
    put(w, "register_back", false, hello_of_keeper(2, job, token, t + 16000));
    put(w, "lose_silent_again", false, lose_keeper(72, 15000, false, t + 31000));
    put(w, "lose_declared", false, lose_keeper(72, 0, true, t + 32000));
}

/* Two days later a job of before may go, by a rule that is new; the worker that was lost is
 * forgotten. A queue has rules of its own, and counts what ends. */
static void write_ended(struct writer *w, int64_t t) {
    const Chronos__Internal__V1__SetRetention rules = {.failed_ms = 3600000, .last_runs = 10};

    put(w, "set_retention", false, cmd_retention(&rules, t));
    put(w, "remove_job", false, cmd_remove(2, t + 1));
    put(w, "remove_job_again", false, cmd_remove(2, t + 2));
    put(w, "set_queue_keep", false, cmd_keep("default", 30LL * 86400000, 3, 100000, t + 3));
    put(w, "remove_job_too_soon", false, cmd_remove(1, t + 4));
    put(w, "submit_counted", false,
        cmd_submit("\x0a\x04"
                   "soon",
                   "key-3", "0123", 1, t + 5));
    put(w, "cancel_counted", false, cmd_cancel(w->x.out->results[0].job_seq, t + 6));
    put(w, "forget_worker", false, cmd_forget(WORKER_3, t + 7));
}

/* What came with feature level 2: a pause of all work; a clock that is a day ahead for a while, in
 * which a schedule runs, and the same tick at its own time. */
static void write_level_2(struct writer *w) {
    static const struct tick_args tick = {1700086500, 0, 0, R_(ON_TIME)};
    const int64_t t = 1700000100000, day = 86400000;
    struct put_args p = {.name = "daily"};

    put(w, "set_node_knows_2", false, cmd_set_node(1, 0xd1, "", "", 2, t));
    put(w, "set_other_node_knows_2", false, cmd_set_node(3, 0xd3, "", "", 2, t));
    put(w, "set_feature_level_2", false, cmd_set_feature_level(2, t));
    put(w, "pause_work", false, cmd_pause_work(true, "upgrade", t));
    put(w, "resume_work", false, cmd_pause_work(false, "", t));
    put(w, "resume_all", false, cmd_pause_schedule("", false, 0, "", t));
    put(w, "put_schedule_third", false, cmd_put_schedule(&p, t));
    put(w, "step_clock_forward", false, cmd_step_clock(day, t + day));
    put(w, "process_ticks_ahead", false, cmd_ticks(3, 1, 1700086500, &tick, 1, t + day + 1000));
    put(w, "step_clock_back", false, cmd_step_clock(-day, t + 2000));
    put(w, "rewind_schedules", false, cmd_rewind(3, t + 3000));
    put(w, "process_ticks_in_time", false, cmd_ticks(3, 1, 1700086500, &tick, 1, t + day + 500));
    write_silence(w, t + day + 1000);
    write_ended(w, t + 3 * day);
}

/* A schedule that promises something breaks its word, and its run fails: somebody is told. */
static void write_notices(struct writer *w, int64_t t) {
    static const struct tick_args missed = {1700500000, 0, 0, R_(MISSED)};
    static const struct tick_args due = {1700500060, 0, 0, R_(ON_TIME)};
    struct put_args p = {.name = "promised", .start_within_ms = 60000, .finish_within_ms = 7200000};
    Chronos__Internal__V1__UpdateJobStatus end = CHRONOS__INTERNAL__V1__UPDATE_JOB_STATUS__INIT;
    Chronos__V1__NotifyRule rule = CHRONOS__V1__NOTIFY_RULE__INIT;
    char *to[] = {pb_text("ops")};
    uint64_t schedule, notifier;

    rule.to = to;
    rule.n_to = 1;
    put(w, "set_notifier", false, cmd_set_notifier(FSM_NOTIFIER_CREATE, "ops", NULL, t));
    notifier = fsm_notifier_find(w->x.f, "ops")->number;
    put(w, "set_notify_rule", false, cmd_set_notifier(FSM_NOTIFIER_RULE, "", &rule, t));
    put(w, "put_schedule_promised", false, cmd_put_schedule(&p, t));
    schedule = w->x.out->results[0].schedule_seq;
    put(w, "process_ticks_missed", false,
        cmd_ticks(schedule, 1, 1700500000, &missed, 1, 1700500000000));
    put(w, "process_ticks_promised", false,
        cmd_ticks(schedule, 1, 1700500060, &due, 1, 1700500060000));
    end.job_seq = w->x.out->ticks[0].job_seq;
    put(w, "register_last", false, cmd_register("worker-4", 1, 1, 1, NULL, 0, 1700500061000));
    put(w, "assign_promised", false, cmd_assign(end.job_seq, "worker-4", 1, 1700500061000));
    end.fencing_token = fsm_applied_index(w->x.f);
    end.outcome = O(FAILED);
    end.reason = CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_EXIT_CODE;
    end.exit_code = 7;
    end.output_tail = pb_binary("disk is full\n");
    put(w, "update_with_output", false, COMMAND(UPDATE_JOB_STATUS, end, 1700500062000));
    put(w, "settle_later", false, cmd_settle(notifier, 1, FSM_NOTICE_FAILED, 60000, 1700500063000));
    put(w, "settle_delivered", false,
        cmd_settle(notifier, 1, FSM_NOTICE_DELIVERED, 0, 1700500130000));
}

/* An offer is void while an older job waits, and accepted when none does. */
static void write_offers(struct writer *w, int64_t t) {
    uint64_t newest;

    put(w, "submit_ahead", false, cmd_submit("ahead", "", "", 1, t));
    put(w, "submit_offered", false, cmd_submit("offered", "", "", 1, t));
    newest = w->x.out->results[0].job_seq;
    put(w, "offer_void", false, cmd_offer(1, "worker-4", 1, t));
    for (uint64_t seq = 1; seq < newest; seq++)
        if (fsm_job_find(w->x.f, seq))
            put(w, "cancel_ahead", false, cmd_cancel(seq, t));
    put(w, "offer", false, cmd_offer(1, "worker-4", 1, t));
}

/* What came with feature level 3: tokens, invitations of new machines, who asked for a command,
 * promises of schedules, messages, and offers. */
static void write_level_3(struct writer *w) {
    static uint8_t hash[FSM_TOKEN_SECRET_BYTES] = "of a secret that nobody has";
    Chronos__Internal__V1__SetAccess access = CHRONOS__INTERNAL__V1__SET_ACCESS__INIT;
    Chronos__Internal__V1__TokenRecord token = CHRONOS__INTERNAL__V1__TOKEN_RECORD__INIT;
    const int64_t t = 1700499000000;

    put(w, "set_node_knows_3", false, cmd_set_node(1, 0xd1, "", "", 3, t));
    put(w, "set_other_node_knows_3", false, cmd_set_node(3, 0xd3, "", "", 3, t));
    put(w, "set_feature_level_3", false, cmd_set_feature_level(3, t));
    token.id = pb_text("a0");
    token.name = pb_text("root");
    token.role = FSM_ROLE_ADMIN;
    token.queues = pb_text("");
    token.secret.data = hash;
    token.secret.len = sizeof(hash);
    access.access = FSM_ACCESS_TOKENS;
    access.token = &token;
    put(w, "set_access", false, COMMAND(SET_ACCESS, access, t));
    put(w, "put_join_token", false, cmd_put_join_token(1, FSM_JOIN_NODE, 1, t));
    put(w, "use_join_token", false, cmd_use_join_token(1, FSM_JOIN_NODE, 'a', 0, t + 1));
    put(w, "use_join_token_again", false, cmd_use_join_token(1, FSM_JOIN_NODE, 'b', 0, t + 2));
    put(w, "pause_work_asked", false,
        cmd_asked(cmd_pause_work(true, "upgrade", 0), "root", "10.0.0.7:51000", "SetWorkPause",
                  t + 3));
    put(w, "resume_work_asked", false,
        cmd_asked(cmd_pause_work(false, "", 0), "root", "10.0.0.7:51000", "SetWorkPause", t + 4));
    write_notices(w, t + 5);
    write_offers(w, 1700500140000);
}

/* Assigns job @seq and finishes it. Returns @seq. */
static uint64_t write_run(struct writer *w, uint64_t seq, bool completes, int64_t t) {
    const Chronos__V1__FailureReason exited = CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_EXIT_CODE;

    put(w, "assign", false, cmd_assign(seq, "worker-5", 1, t));
    put(w, completes ? "complete" : "fail", false,
        cmd_update(seq, fsm_applied_index(w->x.f), completes ? O(COMPLETED) : O(FAILED),
                   completes ? 0 : exited, t));
    return seq;
}

uint64_t put_job(struct writer *w, const char *name, struct bytes *b) {
    uint64_t seq = fsm_next_seq(w->x.f);

    put(w, name, false, b);
    assert_non_null(fsm_job_find(w->x.f, seq));
    return seq;
}

struct bytes *from_scoped_token(struct bytes *command, int64_t t) {
    Chronos__Internal__V1__Caller caller = CHRONOS__INTERNAL__V1__CALLER__INIT;
    Chronos__Internal__V1__LogCommand *c =
        chronos__internal__v1__log_command__unpack(NULL, command->len, command->data);
    struct bytes *b;

    assert_non_null(c);
    caller.name = pb_text("team");
    caller.scoped = true;
    c->caller = &caller;
    b = fixture_encode(c, t);
    c->caller = NULL;
    chronos__internal__v1__log_command__free_unpacked(c, NULL);
    (void) bytes_unref(command);
    return b;
}

/* Level 4: a retry obeys its unique key, and the keys of scoped tokens belong to their queue. */
static void write_keys(struct writer *w, int64_t t) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__Unique unique = CHRONOS__V1__UNIQUE__INIT;
    uint64_t failed, holder;

    unique.key = pb_text("report");
    unique.on_conflict = CHRONOS__V1__UNIQUE_CONFLICT__UNIQUE_CONFLICT_REFUSE;
    spec.unique = &unique;
    failed = write_run(w, put_job(w, "submit_unique", cmd_submit_spec(&spec, 1, t)), false, t);
    holder = put_job(w, "submit_holder", cmd_submit_spec(&spec, 1, t));
    put(w, "retry_key_held", false, cmd_retry(failed, t));
    put(w, "cancel_holder", false, cmd_cancel(holder, t));
    (void) put_job(w, "retry_key_free", cmd_retry(failed, t));
    put(w, "submit_key_of_retry", false, cmd_submit_spec(&spec, 1, t));
    unique.key = pb_text("scoped");
    (void) put_job(w, "submit_scoped_unique", from_scoped_token(cmd_submit_spec(&spec, 1, t), t));
    (void) put_job(w, "submit_scoped_key",
                   from_scoped_token(cmd_submit("\x0a\x04true", "key-5", "cccc", 1, t), t));
}

/* Level 4: a retry waits for the open run, and then reruns the dependent schedule. */
static void write_rerun(struct writer *w, int64_t t_s) {
    struct tick_args due = {t_s + 1, 0, 0, R_(ON_TIME)};
    const int64_t t = (t_s + 2) * 1000;
    uint64_t upstream, failed, open, retry;

    put(w, "put_upstream", false, cmd_put_schedule(&(struct put_args){.name = "dump"}, t_s * 1000));
    upstream = w->x.out->results[0].schedule_seq;
    put(w, "put_dependent", false,
        cmd_put_schedule(&(struct put_args){.name = "upload", .after = {"dump"}}, t_s * 1000));
    failed = put_job(w, "tick_fails", cmd_ticks(upstream, 1, t_s + 1, &due, 1, t));
    (void) write_run(w, failed, false, t);
    due = (struct tick_args){t_s + 2, 0, 0, R_(ON_TIME)};
    open = put_job(w, "tick_stays_open", cmd_ticks(upstream, 1, t_s + 2, &due, 1, t));
    retry = put_job(w, "retry_waits", cmd_retry(failed, t));
    put(w, "cancel_open_run", false, cmd_cancel(open, t));
    (void) write_run(w, retry, true, t);
    assert_non_null(fsm_job_find(w->x.f, retry + 1));
}

/* Level 4: a workflow whose steps use a secret fails, and its rerun remains open. */
static void write_workflow(struct writer *w, int64_t t) {
    const struct put_args flow = {
        .name = "flow", .steps = "a b<a c<b h!a", .job = "\xb2\x05\x06\x0a\x01V\x12\x01x"};
    uint64_t run;

    put(w, "set_secret_key", false, cmd_set_secret_key(1, t));
    put(w, "set_secret", false, cmd_set_secret("x", 1, t));
    put(w, "put_workflow", false, cmd_put_schedule(&flow, t));
    run = put_job(w, "trigger_workflow",
                  cmd_run_schedule("flow", R_(TRIGGER), NULL, 0, false, "", "", t));
    (void) write_run(w, run, true, t);
    (void) write_run(w, run + 1, false, t);
    (void) put_job(w, "rerun_workflow", cmd_rerun(run, false, "", false, t));
}

static void write_level_4(struct writer *w) {
    Chronos__Internal__V1__RegisterWorkerItem worker =
        CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__INIT;
    const int64_t t = 1700600000000;

    put(w, "set_node_knows_4", false, cmd_set_node(1, 0xd1, "", "", 4, t));
    put(w, "set_other_node_knows_4", false, cmd_set_node(3, 0xd3, "", "", 4, t));
    put(w, "set_feature_level_4", false, cmd_set_feature_level(4, t));
    worker.worker_id = pb_text("worker-5");
    worker.incarnation = worker.node_id = 1;
    worker.slots = 4;
    worker.abilities = pb_text("secrets workflows");
    put(w, "register_level_4", false, COMMAND_OF(REGISTER_WORKER, RegisterWorker, worker, t));
    write_keys(w, t);
    write_rerun(w, t / 1000);
    write_workflow(w, t + 10000);
}

static void write_entries(struct writer *w) {
    static const uint64_t three[] = {1, 2, 3}, two[] = {1, 3};
    const int64_t t = 1700000000000;
    uint64_t held[1][2] = {{3, 0}};

    put(w, "config_three", true, config_of(three, ARRAY_LEN(three)));
    put(w, "set_node", false, cmd_set_node(1, 0xd1, "10.0.0.1:7400", "10.0.0.1:7401", 1, t));
    put(w, "set_node_other_disk", false, cmd_set_node(1, 0xd2, "10.0.0.9:7400", "", 1, t));
    put(w, "register", false, cmd_register("worker-1", 7, 4, 1, NULL, 0, t + 1));
    put(w, "submit_keyed", false, cmd_submit("\x0a\x04true", "key-1", "0123456789abcdef", 2, t));
    put(w, "submit", false,
        cmd_submit("\x0a\x05"
                   "false",
                   "", "", 1, t + 2));
    put(w, "submit_third", false, cmd_submit("\x0a\x04idle", "", "", 0, t + 3));
    put(w, "submit_fourth", false, cmd_submit("\x0a\x04last", "key-2", "fedcba", 5, t + 3));
    put(w, "assign_1", false, cmd_assign(1, "worker-1", 7, t + 4));
    put(w, "update_completed", false, cmd_update(1, 9, O(COMPLETED), 0, t + 5));
    put(w, "assign_2", false, cmd_assign(2, "worker-1", 7, t + 6));
    put(w, "batch_failed", false, batch_update(2, 11));
    put(w, "assign_3", false, cmd_assign(3, "worker-1", 7, t + 7));
    put(w, "release", false, cmd_release(3, 13, true, t + 8));
    put(w, "assign_3_again", false, cmd_assign(3, "worker-1", 7, t + 9));
    held[0][1] = 15;
    put(w, "register_held", false,
        cmd_register("worker-1", 8, 2, 3, (const uint64_t(*)[2]) held, 1, t + 10));
    put(w, "drain_node", false, cmd_drain(3, "", true, 30000, t + 11));
    put(w, "assign_draining", false, cmd_assign(4, "worker-1", 8, t + 12));
    put(w, "drain_worker", false, cmd_drain(0, "worker-1", true, 10000, t + 13));
    put(w, "undrain_node", false, cmd_drain(3, "", false, 0, t + 14));
    put(w, "cancel", false, cmd_cancel(4, t + 15));
    put(w, "set_feature_level", false, cmd_set_feature_level(1, t + 16));
    put(w, "config_two", true, config_of(two, ARRAY_LEN(two)));
    put(w, "lose", false, cmd_lose("worker-1", 8, t + 17));
    put(w, "register_again", false, cmd_register("worker-2", 1, 1, 1, NULL, 0, t + 18));
    put(w, "assign_3_last", false, cmd_assign(3, "worker-2", 1, t + 19));
    write_schedules(w);
    write_level_2(w);
    write_level_3(w);
    write_level_4(w);
    write_level_5(w);
    write_level_6(w);
    write_level_7(w);
    write_level_8(w);
    write_level_9(w);
    write_level_10(w);
}

static void write_records(FILE *f, struct kv *kv) {
    struct kv_iter *it;

    assert_int_equal(kv->ops->iter_open(kv, NULL, &it), 0);
    for (it->ops->seek(it, slice_of("", 0)); it->ops->valid(it); it->ops->next(it)) {
        (void) fputs("record ", f);
        state_file_put_hex(f, it->ops->key(it), '=');
        state_file_put_hex(f, it->ops->value(it), '\n');
    }
    it->ops->close(it);
}

static void write_all(void **state) {
    struct writer w = {.count = 0};

    (void) state;
    w.file = state_file_open(path, "wx");
    (void) fprintf(w.file,
                   "# Entries as they were encoded, the digest each left, what it answered. Never "
                   "changed.\n");
    fixture_init(&w.x, NULL);
    write_entries(&w);
    fsm_check_invariants(w.x.f);
    assert_int_equal(fsm_write_back(w.x.f), 0);
    write_records(w.file, w.x.kv);
    assert_int_equal(fclose(w.file), 0);
    fixture_done(&w.x);
}

int main(int argc, char **argv) {
    const struct CMUnitTest writing[] = {cmocka_unit_test(write_all)};
    const struct CMUnitTest reading[] = {
        cmocka_unit_test(test_script),
        cmocka_unit_test(test_records),
    };
    const char *rewrite = getenv("CHRONOS_GOLDEN_REWRITE");

    if (argc != 2) {
        (void) fprintf(stderr, "usage: %s FILE\n", argv[0]);
        return 2;
    }
    path = argv[1];
    if (rewrite && strcmp(rewrite, "1") == 0)
        return cmocka_run_group_tests_name("state golden, writing", writing, NULL, NULL);
    return cmocka_run_group_tests_name("state golden", reading, NULL, NULL);
}
