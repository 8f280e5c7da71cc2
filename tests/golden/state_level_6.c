/* Writes the entries of the golden state at feature level 6, and asserts their effects.
 *
 * The jobs have their own queue and notifier, so that the breaker and the queued notifications of
 * level 5 do not affect them. Each stored field of level 6 is set in at least one final record. */
#include "golden/state_writer.h"

#include "core/fsm/access/audit.h"
#include "core/fsm/access/hosts.h"
#include "core/fsm/access/logins.h"
#include "core/fsm/calendars/calendars.h"
#include "lib/job/job_id.h"

#include "chronos/v1/calendar_service.pb-c.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#define QUEUE "team-a"
#define WORKER "remote"
#define NOTIFIER "team"
/* An encoded RunParams in which DAY is declared and has the one-character @value. */
#define PARAMS(value)                                                                              \
    "\x0a\x08\x0a\x03"                                                                             \
    "DAY\x12\x01" value "\xa0\x0b\x01"

/* Writes a command whose result must be @code. */
static void put_expecting(struct writer *w, const char *name, enum fsm_code code, struct bytes *b) {
    put(w, name, false, b);
    if (w->x.out->results[0].code != code)
        fail_msg("%s: the result has the code %d", name, (int) w->x.out->results[0].code);
}

static Chronos__Internal__V1__JobRecord *job(struct writer *w, uint64_t seq) {
    return fixture_read_job(&w->x, seq);
}

static const struct fsm_worker *worker(struct writer *w, const char *id) {
    return fsm_worker_find(w->x.f, id);
}

static Chronos__Internal__V1__ScheduleRecord *schedule(struct writer *w, uint64_t seq) {
    Chronos__Internal__V1__ScheduleRecord *rec;

    assert_int_equal(fsm_read_schedule(w->x.f, seq, &w->x.arena, &rec), 0);
    return rec;
}

static Chronos__Internal__V1__TickRecord *last_tick(struct writer *w, uint64_t seq) {
    const uint64_t ordinal = schedule(w, seq)->next_ordinal - 1;
    Chronos__Internal__V1__TickRecord *rec;

    assert_int_equal(fsm_read_tick(w->x.f, seq, ordinal, &w->x.arena, &rec), 0);
    return rec;
}

/* Writes a command that the token "root" has requested, and returns its audit record. */
static Chronos__Internal__V1__AuditRecord *put_audited(struct writer *w, const char *name,
                                                       const char *method, struct bytes *b) {
    const uint64_t before = fsm_applied_index(w->x.f);
    Chronos__Internal__V1__AuditRecord *rec;
    struct fsm_audit_cursor cursor;
    uint64_t number;

    put_ok(w, name, cmd_asked(b, "root", "10.0.0.7:51000", method, w->now_ms));
    assert_int_equal(fsm_find_audit(w->x.f, 0, before, &cursor), 0);
    assert_int_equal(fsm_next_audit(w->x.f, &cursor, &number), 0);
    assert_int_equal(fsm_read_audit(w->x.f, number, &w->x.arena, &rec), 0);
    assert_int_equal(number > FSM_AUDIT_SESSIONS, strcmp(rec->kind, "session") == 0);
    return rec;
}

/* Empties the queue of NOTIFIER, so that the next event joins no group. */
static void write_deliveries(struct writer *w) {
    const struct fsm_notifier *n;

    while ((n = fsm_notifier_find(w->x.f, NOTIFIER))->waiting > 0)
        put_ok(w, "settle", cmd_settle(n->number, n->first, FSM_NOTICE_DELIVERED, 0, w->now_ms));
}

/* Returns the only notification of NOTIFIER, which must report the failure of job @seq. */
static Chronos__Internal__V1__NoticeRecord *failure_notice(struct writer *w, uint64_t seq) {
    const struct fsm_notifier *n = fsm_notifier_find(w->x.f, NOTIFIER);
    Chronos__Internal__V1__NoticeRecord *rec;

    assert_int_equal(n->waiting, 1);
    assert_int_equal(fsm_read_notice(w->x.f, n->number, n->first, &w->x.arena, &rec), 0);
    assert_int_equal(rec->event, FSM_NOTICE_BROKEN);
    assert_int_equal(rec->job_seq, seq);
    return rec;
}

static Chronos__Internal__V1__RegisterWorkerItem registration(const char *id,
                                                              const char *abilities) {
    Chronos__Internal__V1__RegisterWorkerItem item =
        CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__INIT;

    item.worker_id = pb_text(id);
    item.incarnation = item.node_id = item.directory = item.start = 1;
    item.slots = 8;
    item.tells_gone = true;
    item.abilities = pb_text(abilities);
    return item;
}

static void write_worker(struct writer *w, Chronos__Internal__V1__RegisterWorkerItem item) {
    put_ok(w, "register", COMMAND_OF(REGISTER_WORKER, RegisterWorker, item, w->now_ms));
}

/* Returns a command that submits @spec to QUEUE. */
static struct bytes *submission(const struct writer *w, Chronos__V1__JobSpec spec) {
    Chronos__Internal__V1__SubmitJobItem item = CHRONOS__INTERNAL__V1__SUBMIT_JOB_ITEM__INIT;
    uint8_t packed[256];

    item.queue = spec.queue = pb_text(QUEUE);
    item.max_attempts = spec.max_attempts > 0 ? spec.max_attempts : 3;
    item.spec.data = packed;
    item.spec.len = chronos__v1__job_spec__pack(&spec, packed);
    return COMMAND_OF(SUBMIT_JOB, SubmitJob, item, w->now_ms);
}

static uint64_t put_spec(struct writer *w, const char *name, Chronos__V1__JobSpec spec) {
    return put_job(w, name, submission(w, spec));
}

static void write_attempt(struct writer *w, uint64_t seq, const char *result) {
    write_end(w, write_start(w, seq, WORKER), result);
    assert_int_equal(job(w, seq)->state, result ? S(COMPLETED) : S(FAILED));
}

/* Writes an attempt that reports a skipped command with @message. */
static void write_skip(struct writer *w, uint64_t seq, const char *message) {
    Chronos__Internal__V1__UpdateJobStatus end = write_start(w, seq, WORKER);

    end.outcome = O(FAILED);
    end.reason = FAILURE_REASON(EXIT_CODE);
    end.exit_code = 1;
    end.message = pb_text(message);
    end.skipped = true;
    put_ok(w, "skip", COMMAND(UPDATE_JOB_STATUS, end, w->now_ms));
}

static void write_due(struct writer *w, int64_t after_ms) {
    w->now_ms += after_ms;
    put_ok(w, "due", cmd_due(w->now_ms));
}

/* ---- workers --------------------------------------------------------------------------------- */

/* The level rises while a node is drained, which releases only the node's remote worker. */
static void write_upgrade(struct writer *w) {
    put_ok(w, "set_node_knows_6", cmd_set_node(1, 0xd1, "", "", 6, w->now_ms));
    put_ok(w, "set_other_node_knows_6", cmd_set_node(3, 0xd3, "", "", 6, w->now_ms));
    write_worker(w, registration(WORKER, "params " FSM_REMOTE_WORD));
    put_ok(w, "drain_node", cmd_drain(1, "", true, 30000, w->now_ms));
    assert_true(worker(w, WORKER)->draining);
    put_ok(w, "set_feature_level_6", cmd_set_feature_level(6, w->now_ms));
    assert_true(worker(w, "host")->draining);
    write_attempt(w, put_spec(w, "submit_during_drain", shell_spec()), "");
    put_ok(w, "undrain_node", cmd_drain(1, "", false, 0, w->now_ms));
}

/* Assigns job @seq, and asserts that it gets the cluster's lost-worker timeout. */
static void write_assignment(struct writer *w, uint64_t seq, const char *id) {
    Chronos__Internal__V1__AssignJobItem item = CHRONOS__INTERNAL__V1__ASSIGN_JOB_ITEM__INIT;

    item.job_seq = seq;
    item.worker_id = pb_text(id);
    item.worker_incarnation = 1;
    item.lease_ms = 10000;
    item.lost_after_ms = 300000;
    put_ok(w, "assign_lost_after", COMMAND_OF(ASSIGN_JOB, AssignJob, item, w->now_ms));
    assert_int_equal(job(w, seq)->lost_after_ms, item.lost_after_ms);
}

/* One ephemeral worker leaves no record. Another reaches its limit on jobs. */
static void write_ephemeral(struct writer *w) {
    Chronos__Internal__V1__LoseWorkerItem lose = CHRONOS__INTERNAL__V1__LOSE_WORKER_ITEM__INIT;
    Chronos__Internal__V1__RegisterWorkerItem item = registration("spot-1", "");
    Chronos__V1__JobSpec spec = shell_spec();
    uint64_t seq;

    item.ephemeral = true;
    write_worker(w, item);
    put_ok(w, "lose_ephemeral", cmd_lose("spot-1", 1, w->now_ms));
    assert_null(worker(w, "spot-1"));
    item.worker_id = lose.worker_id = pb_text("spot-2");
    item.max_jobs = 2;
    item.jobs_taken = 1;
    write_worker(w, item);
    spec.max_attempts = 1;
    seq = put_spec(w, "submit_once", spec);
    write_assignment(w, seq, "spot-2");
    assert_int_equal(job(w, seq)->lost_not_before_ms, 0);
    assert_int_equal(worker(w, "spot-2")->jobs_taken, 2);
    seq = put_spec(w, "submit_once", spec);
    put_expecting(w, "assign_spent", FSM_WORKER_DRAINING, cmd_assign(seq, "spot-2", 1, w->now_ms));
    lose.incarnation = 1;
    lose.stopped = true;
    put_expecting(w, "stop_busy", FSM_STALE, COMMAND_OF(LOSE_WORKER, LoseWorker, lose, w->now_ms));
}

/* A task's time limit restarts after a late delivery, and is suspended while its worker is lost.
 * The attempt is lost as soon as the worker is known to have exited. */
static void write_task(struct writer *w) {
    Chronos__Internal__V1__LoseWorkerItem lose = CHRONOS__INTERNAL__V1__LOSE_WORKER_ITEM__INIT;
    Chronos__Internal__V1__RegisterWorkerItem item = registration("poller", "");
    Chronos__V1__Task task = CHRONOS__V1__TASK__INIT;
    Chronos__V1__JobSpec spec = shell_spec();
    int64_t until_ms;
    uint64_t seq;

    item.tasks = task.name = pb_text("send");
    item.poll_hash = 1;
    write_worker(w, item);
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK;
    spec.task = &task;
    spec.run_timeout_ms = spec.kill_grace_ms = 1000;
    seq = put_spec(w, "submit_task", spec);
    write_assignment(w, seq, "poller");
    until_ms = job(w, seq)->attempt_until_ms;
    w->now_ms += 1000;
    write_worker(w, item);
    assert_int_equal(job(w, seq)->attempt_until_ms, until_ms);
    item.late_token = job(w, seq)->fencing_token;
    write_worker(w, item);
    assert_int_equal(job(w, seq)->attempt_until_ms, until_ms + 1000);
    put_ok(w, "lose_poller", cmd_lose("poller", 1, w->now_ms));
    write_due(w, 8000);
    assert_int_equal(job(w, seq)->state, S(RUNNING));
    assert_int_equal(job(w, seq)->attempt_until_ms, 0);
    item.late_token = 0;
    write_worker(w, item);
    assert_int_equal(job(w, seq)->attempt_until_ms, until_ms + 9000);
    lose.worker_id = item.worker_id;
    lose.incarnation = 1;
    lose.exited = true;
    put_ok(w, "lose_exited", COMMAND_OF(LOSE_WORKER, LoseWorker, lose, w->now_ms));
    assert_int_equal(job(w, seq)->lost_attempts, 1);
}

/* A restart of the worker alone counts as an interruption only if the job may start once. */
static void write_restarts(struct writer *w) {
    Chronos__V1__JobSpec spec = shell_spec();

    for (spec.max_attempts = 1; spec.max_attempts <= 2; spec.max_attempts++) {
        const uint64_t seq = put_spec(w, "submit_interrupted", spec);
        Chronos__Internal__V1__UpdateJobStatus end = write_start(w, seq, WORKER);

        end.outcome = O(RELEASED);
        end.reason = FAILURE_REASON(INTERRUPTED);
        end.started = end.host_continues = true;
        put_ok(w, "interrupt", COMMAND(UPDATE_JOB_STATUS, end, w->now_ms));
        assert_int_equal(job(w, seq)->state, spec.max_attempts == 1 ? S(FAILED) : S(PENDING));
        assert_true(spec.max_attempts == 1 || job(w, seq)->interruptions == 0);
    }
}

/* ---- jobs ------------------------------------------------------------------------------------ */

static void write_run_now(struct writer *w, uint64_t seq, uint32_t attempt, enum fsm_code code) {
    Chronos__Internal__V1__RunJobsNowItem item = CHRONOS__INTERNAL__V1__RUN_JOBS_NOW_ITEM__INIT;

    item.job_seq = seq;
    item.attempt = attempt;
    item.key = 7;
    put_expecting(w, "run_now", code, COMMAND_OF(RUN_JOBS_NOW, RunJobsNow, item, w->now_ms));
}

/* A scheduled job and a retrying job are run early. With a retry policy, a skip is a failure. */
static void write_waiting(struct writer *w) {
    Chronos__V1__Retry retry = CHRONOS__V1__RETRY__INIT;
    Chronos__V1__JobSpec spec = shell_spec();
    char message[301];
    uint64_t seq;

    spec.run_at_ms = w->now_ms + 86400000;
    seq = put_spec(w, "submit_scheduled", spec);
    write_run_now(w, seq, 0, FSM_OK);
    write_attempt(w, seq, NULL);
    seq = put_job(w, "retry_waived", cmd_retry(seq, w->now_ms));
    assert_true(job(w, seq)->start_waived);
    assert_int_equal(job(w, seq)->run_at_ms, 0);

    retry.times = 1;
    retry.delay_ms = retry.max_delay_ms = 3600000;
    retry.factor_milli = 1000;
    spec.run_at_ms = 0;
    spec.retry = &retry;
    seq = put_spec(w, "submit_retrying", spec);
    (void) snprintf(message, sizeof(message), "%0300d", 0);
    write_skip(w, seq, message);
    assert_string_equal(job(w, seq)->earlier->items[0]->message, message);
    write_run_now(w, seq, 0, FSM_EXISTING);
    write_run_now(w, seq, 1, FSM_OK);
    write_end(w, write_start(w, seq, WORKER), NULL);
    write_run_now(w, seq, 2, FSM_EXISTING);
    assert_int_equal(job(w, seq)->state, S(PENDING));
    assert_int_equal(job(w, seq)->extra_retries, 1);
    assert_int_equal(job(w, seq)->run_now_key, 7);
}

/* Three jobs share a unique key. The first finishes, the second runs, and the third waits. */
static void write_ordered(struct writer *w) {
    Chronos__V1__Unique unique = CHRONOS__V1__UNIQUE__INIT;
    Chronos__V1__JobSpec spec = shell_spec();
    const uint64_t first = fsm_next_seq(w->x.f);

    unique.key = pb_text("ordered");
    unique.on_conflict = CONFLICT(WAIT);
    spec.unique = &unique;
    for (int i = 0; i < 3; i++)
        (void) put_spec(w, "submit_ordered", spec);
    put_expecting(w, "assign_blocked", FSM_NOT_PENDING,
                  cmd_assign(first + 1, WORKER, 1, w->now_ms));
    w->now_ms += 1000;
    write_attempt(w, first, "");
    (void) write_start(w, first + 1, WORKER);
    assert_int_not_equal(job(w, first + 1)->key_released_ms, 0);
    assert_int_not_equal(job(w, first + 1)->first_start_ms, 0);
    assert_true(job(w, first + 2)->awaits_key);
    unique.on_conflict = CONFLICT(REPLACE);
    put_expecting(w, "replace_ordered", FSM_UNIQUE_TAKEN, submission(w, spec));
}

/* A limit key exhausts its rate, which does not delay another key. After the period, its next start
 * removes the other key's record. */
static void write_key_rate(struct writer *w) {
    Chronos__Internal__V1__SetQueue queue = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;
    Chronos__V1__JobSpec spec = shell_spec();
    uint64_t third;

    queue.name = pb_text(QUEUE);
    queue.fields = 1U << FIELD_SET_QUEUE_KEY_RATE_STARTS | 1U << FIELD_SET_QUEUE_SCALE_UP_WITHIN_MS;
    queue.key_rate_starts = 2;
    queue.key_rate_period_ms = 3000;
    queue.scale_up_within_ms = 120000;
    put_ok(w, "set_key_rate", COMMAND(SET_QUEUE, queue, w->now_ms));
    assert_int_equal(fsm_queue_find(w->x.f, QUEUE)->limits.scale_up_within_ms, 120000);
    spec.limit_key = pb_text("tenant-1");
    for (int i = 0; i < 2; i++) {
        write_attempt(w, put_spec(w, "submit_limited", spec), "");
        w->now_ms += 1000;
    }
    third = put_spec(w, "submit_limited", spec);
    put_expecting(w, "assign_over_rate", FSM_QUEUE_CLOSED, cmd_assign(third, WORKER, 1, w->now_ms));
    spec.limit_key = pb_text("tenant-2");
    write_attempt(w, put_spec(w, "submit_other_key", spec), "");
    w->now_ms += 3001;
    write_attempt(w, third, "");
}

/* A batch fails with its member's error. Retention keeps its cancelled callback and the callback's
 * other upstream job, but removes an unrelated job of the same age. */
static void write_batch(struct writer *w) {
    Chronos__Internal__V1__CloseBatch close = CHRONOS__INTERNAL__V1__CLOSE_BATCH__INIT;
    Chronos__V1__Batch batch = CHRONOS__V1__BATCH__INIT;
    Chronos__V1__JobSpec spec = shell_spec();
    char ids[2][JOB_ID_BYTES_MAX], *after[] = {ids[0], ids[1]};
    const uint64_t unrelated = put_spec(w, "submit_unrelated", spec);
    const uint64_t upstream = put_spec(w, "submit_upstream", spec);
    uint64_t member, callback;

    batch.close_timeout_ms = 60000;
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_BATCH;
    spec.batch = &batch;
    close.job_seq = put_spec(w, "submit_batch", spec);
    job_id_format(close.job_seq, ids[0]);
    job_id_format(upstream, ids[1]);
    spec = shell_spec();
    spec.in_batch = ids[0];
    member = put_spec(w, "submit_member", spec);
    spec = shell_spec();
    spec.after = after;
    spec.n_after = 2;
    callback = put_spec(w, "submit_callback", spec);
    put_ok(w, "close_batch", COMMAND(CLOSE_BATCH, close, w->now_ms));
    write_attempt(w, unrelated, "");
    write_attempt(w, upstream, "");
    write_attempt(w, member, NULL);
    write_due(w, 0);
    assert_non_null(job(w, close.job_seq)->member_error);
    assert_int_equal(job(w, callback)->state, S(CANCELLED));
    assert_int_equal(job(w, upstream)->needed_by, callback);
    put_ok(w, "set_short_retention", cmd_keep(QUEUE, 1000, 0, 0, w->now_ms));
    w->now_ms += 2000;
    put_ok(w, "remove_unrelated", cmd_remove(unrelated, w->now_ms));
    put_expecting(w, "remove_upstream", FSM_REFUSED, cmd_remove(upstream, w->now_ms));
    put_expecting(w, "remove_callback", FSM_REFUSED, cmd_remove(callback, w->now_ms));
}

/* ---- schedules ------------------------------------------------------------------------------- */

/* Creates a schedule in QUEUE, and returns its number. @params may be NULL. */
static uint64_t write_schedule(struct writer *w, const char *name, const char *params,
                               bool on_each) {
    Chronos__Internal__V1__PutSchedule m = CHRONOS__INTERNAL__V1__PUT_SCHEDULE__INIT;
    Chronos__V1__ScheduleSpec spec = CHRONOS__V1__SCHEDULE_SPEC__INIT;
    uint8_t packed[64];

    m.name = spec.name = pb_text(name);
    m.spec.data = packed;
    m.spec.len = chronos__v1__schedule_spec__pack(&spec, packed);
    m.job = pb_binary("\x12\x04true");
    m.params = pb_binary(params);
    m.create = true;
    m.max_attempts = 1;
    m.queue = pb_text(QUEUE);
    m.overlap = P_(BUFFER_ALL);
    m.on_each = on_each;
    put_ok(w, "put_schedule", COMMAND(PUT_SCHEDULE, m, w->now_ms));
    return w->x.out->results[0].schedule_seq;
}

/* Triggers the schedule @seq, and returns the audit record. @params may be NULL. */
static Chronos__Internal__V1__AuditRecord *write_trigger(struct writer *w, uint64_t seq,
                                                         const char *params) {
    Chronos__Internal__V1__RunSchedule run = CHRONOS__INTERNAL__V1__RUN_SCHEDULE__INIT;

    run.name = schedule(w, seq)->name;
    run.reason = R_(TRIGGER);
    run.version = schedule(w, seq)->version;
    run.params = pb_binary(params);
    return put_audited(w, "trigger", "TriggerSchedule", COMMAND(RUN_SCHEDULE, run, 0));
}

/* A run is cancelled, and its failed retry is reported. The buffered run after it keeps its caller
 * and is skipped. */
static void write_runs(struct writer *w) {
    const uint64_t seq = write_schedule(w, "sync", NULL, /* on_each= */ false);
    uint64_t first, retry;

    write_skip(w, write_trigger(w, seq, NULL)->job_seq, "the lock sync.lock was held");
    assert_int_equal(schedule(w, seq)->skipped_runs, 0); /* skips count only after a success */
    write_attempt(w, write_trigger(w, seq, NULL)->job_seq, "");
    first = write_trigger(w, seq, NULL)->job_seq;
    assert_int_equal(write_trigger(w, seq, NULL)->job_seq, 0);
    put_ok(w, "cancel_run", cmd_cancel(first, w->now_ms));
    assert_string_equal(last_tick(w, seq)->started_by, "root");
    assert_string_equal(job(w, first + 1)->submitted_by, "root");
    write_skip(w, first + 1, "the lock sync.lock was held");
    assert_int_equal(job(w, first + 1)->state, S(CANCELLED));
    assert_true(job(w, first + 1)->command_skipped);
    write_deliveries(w);
    retry = put_job(w, "retry_cancelled", cmd_retry(first, w->now_ms));
    write_attempt(w, retry, NULL);
    assert_true(failure_notice(w, retry)->single_run);
    assert_int_equal(schedule(w, seq)->skipped_runs, 1);
    assert_int_not_equal(schedule(w, seq)->skipped_since_ms, 0);
}

/* Five skipped runs that span a day are reported as a lack of success. */
static void write_skipped_day(struct writer *w) {
    const uint64_t seq = write_schedule(w, "locked", NULL, /* on_each= */ false);

    write_attempt(w, write_trigger(w, seq, NULL)->job_seq, "");
    write_deliveries(w);
    for (int i = 1; i <= 5; i++) {
        w->now_ms += 6LL * 3600 * 1000;
        write_skip(w, write_trigger(w, seq, NULL)->job_seq, "the lock sync.lock was held");
        assert_int_equal(fsm_notifier_find(w->x.f, NOTIFIER)->waiting, i == 5);
    }
}

/* A pause drops a postponed tick, which keeps its cause. */
static void write_postponed(struct writer *w) {
    const struct tick_args tick = {w->now_ms / 1000 + 1, 0, 0, R_(POSTPONED)};
    const uint64_t seq = write_schedule(w, "dropped", NULL, /* on_each= */ false);

    put_ok(w, "pause", cmd_pause_schedule("dropped", true, 0, "", w->now_ms));
    w->now_ms += 2000;
    put_ok(w, "tick_dropped", cmd_ticks(seq, 1, tick.tick_s, &tick, 1, w->now_ms));
    assert_int_equal(last_tick(w, seq)->reason, R_(SKIPPED_DAY));
    assert_int_equal(last_tick(w, seq)->cause, R_(POSTPONED));
}

/* Fails the first job from @seq on that is pinned to the worker @id, and returns that job. */
static uint64_t write_pinned_failure(struct writer *w, uint64_t seq, const char *id) {
    const struct fsm_job *j;

    while (!(j = fsm_job_find(w->x.f, seq)) || !slice_is(fsm_job_host(j), id))
        assert_true(++seq < fsm_next_seq(w->x.f));
    write_end(w, write_start(w, seq, id), NULL);
    return seq;
}

/* A run on each worker names the lost workers. Another schedule is deleted during such a run, and
 * the failures before and after the deletion are reported. */
static void write_on_each(struct writer *w) {
    uint64_t seq = write_schedule(w, "fleet", NULL, /* on_each= */ true), first, failed;

    (void) write_trigger(w, seq, NULL);
    assert_int_not_equal(last_tick(w, seq)->lost_workers, 0);
    assert_non_null(strstr(last_tick(w, seq)->lost_worker_ids, "stopped "));
    seq = write_schedule(w, "deleted", NULL, /* on_each= */ true);
    first = write_trigger(w, seq, NULL)->job_seq;
    failed = write_pinned_failure(w, first, WORKER);
    write_deliveries(w);
    put_ok(w, "delete_running", cmd_delete_schedule("deleted", 0, false, w->now_ms));
    (void) failure_notice(w, failed);
    write_deliveries(w);
    (void) failure_notice(w, write_pinned_failure(w, first, "host"));
}

/* The output of a run goes to the recipients of its queue, unless its schedule has been deleted. */
static void write_deleted_output(struct writer *w) {
    Chronos__Internal__V1__SetNotifier set = CHRONOS__INTERNAL__V1__SET_NOTIFIER__INIT;
    const uint64_t seq = write_schedule(w, "prints", NULL, /* on_each= */ false);

    set.action = FSM_NOTIFIER_RULE;
    set.queue = pb_text("team-*");
    set.rule = pb_binary("\x2a\x04" NOTIFIER); /* output_to */
    put_ok(w, "set_pattern", COMMAND(SET_NOTIFIER, set, w->now_ms));
    for (int deleted = 0; deleted <= 1; deleted++) {
        Chronos__Internal__V1__UpdateJobStatus end =
            write_start(w, write_trigger(w, seq, NULL)->job_seq, WORKER);

        if (deleted)
            put_ok(w, "delete_running", cmd_delete_schedule("prints", 0, false, w->now_ms));
        write_deliveries(w);
        end.output_tail = pb_binary("17 orders\n");
        write_end(w, end, "");
        assert_int_equal(fsm_notifier_find(w->x.f, NOTIFIER)->waiting, !deleted);
    }
    set.rule = pb_binary("\x0a\x04" NOTIFIER);
    put_ok(w, "set_pattern", COMMAND(SET_NOTIFIER, set, w->now_ms));
}

/* Three runs with their own values fail. The first is retried, and the second is dismissed. The
 * notification of the third stays queued, so no delivery may follow. */
static void write_own_values(struct writer *w) {
    Chronos__Internal__V1__DismissJobsItem dismiss = CHRONOS__INTERNAL__V1__DISMISS_JOBS_ITEM__INIT;
    const uint64_t seq = write_schedule(w, "export", PARAMS("1"), /* on_each= */ false);
    const Chronos__Internal__V1__AuditRecord *audit = write_trigger(w, seq, PARAMS("2"));
    const Chronos__Internal__V1__NoticeRecord *notice;
    uint64_t third;

    assert_string_equal(audit->values, "DAY=2\n");
    assert_true(job(w, audit->job_seq)->own_values);
    write_attempt(w, audit->job_seq, NULL);
    write_attempt(w, put_job(w, "retry_own_values", cmd_retry(audit->job_seq, w->now_ms)), "");
    dismiss.job_seq = write_trigger(w, seq, PARAMS("3"))->job_seq;
    write_attempt(w, dismiss.job_seq, NULL);
    put_ok(w, "dismiss", COMMAND_OF(DISMISS_JOBS, DismissJobs, dismiss, w->now_ms));
    assert_int_equal(schedule(w, seq)->open_failures, 0);
    write_deliveries(w);
    third = write_trigger(w, seq, PARAMS("4"))->job_seq;
    write_attempt(w, third, NULL);
    assert_int_equal(schedule(w, seq)->consecutive_failures, 0);
    assert_int_equal(schedule(w, seq)->open_failures, 1);
    assert_int_equal(schedule(w, seq)->open_failures_since_ms, w->now_ms);
    notice = failure_notice(w, third);
    assert_true(notice->single_run);
    assert_string_equal(notice->started_by, "root");
    assert_non_null(notice->params);
}

/* ---- crontab entries that their host starts -------------------------------------------------- */

/* Lets @count ticks of the schedule @seq pass, one per second, and returns the host's report of
 * them. If @count is 0, the report takes the schedule over. */
static Chronos__Internal__V1__RecordHostTicksItem
host_report(struct writer *w, uint64_t seq, uint32_t count, Chronos__V1__TickReason reason) {
    Chronos__Internal__V1__RecordHostTicksItem item =
        CHRONOS__INTERNAL__V1__RECORD_HOST_TICKS_ITEM__INIT;

    w->now_ms += 1000LL * count;
    item.worker_id = pb_text("cron");
    item.registered_index = worker(w, "cron")->registered_index;
    item.schedule_seq = seq;
    item.version = schedule(w, seq)->version;
    item.from_s = schedule(w, seq)->watermark_s;
    item.watermark_s = w->now_ms / 1000;
    item.next_s = item.watermark_s + 1;
    item.by_host = count == 0;
    if (count == 0)
        return item;
    item.count = count;
    item.tick_s = item.next_s - count;
    item.last_tick_s = item.watermark_s;
    item.following_s = item.next_s;
    item.reason = reason;
    item.entry = 0xe1;
    item.run = reason == R_(ON_TIME) ? w->now_ms : 0;
    return item;
}

/* Writes @item, and returns the job of its run, or 0. */
static uint64_t put_report(struct writer *w, const char *name,
                           Chronos__Internal__V1__RecordHostTicksItem item) {
    put_ok(w, name, COMMAND_OF(RECORD_HOST_TICKS, RecordHostTicks, item, w->now_ms));
    return w->x.out->results[0].job_seq;
}

/* The host reports a tick that the cluster has already decided with @reason. The run takes over the
 * cluster's job, or replaces the line of the history. */
static void write_decided_tick(struct writer *w, uint64_t seq, int reason) {
    Chronos__Internal__V1__RecordHostTicksItem item = host_report(w, seq, 1, R_(ON_TIME));
    Chronos__Internal__V1__UpdateJobStatus end = CHRONOS__INTERNAL__V1__UPDATE_JOB_STATUS__INIT;
    const struct tick_args tick = {item.tick_s, 0, 0, reason};
    const uint64_t run = fsm_next_seq(w->x.f);

    put_ok(w, "tick", cmd_ticks(seq, 1, tick.tick_s, &tick, 1, w->now_ms));
    put_expecting(w, "host_stale", FSM_STALE,
                  COMMAND_OF(RECORD_HOST_TICKS, RecordHostTicks, item, w->now_ms));
    item.from_s = item.tick_s;
    end.outcome = O(COMPLETED);
    item.result = &end;
    assert_int_equal(put_report(w, "host_decided_tick", item), run);
    assert_int_equal(job(w, run)->state, S(COMPLETED));
    assert_int_equal(last_tick(w, seq)->host_run, item.run);
}

/* The host takes a schedule over and returns it, first by a report and then by a downgrade. It
 * takes the schedule again and is lost. Finally, a report is overdue. */
static void write_host_handover(struct writer *w) {
    const uint64_t seq = write_schedule(w, "silent", NULL, /* on_each= */ false);
    Chronos__Internal__V1__RecordHostTicksItem item;

    write_worker(w, registration("cron", "cron"));
    write_decided_tick(w, seq, R_(ON_TIME));
    write_decided_tick(w, seq, R_(MISSED));
    (void) put_report(w, "host_takes", host_report(w, seq, 0, 0));
    assert_string_equal(schedule(w, seq)->host, "cron");
    item = host_report(w, seq, 0, 0);
    item.by_host = false;
    (void) put_report(w, "host_returns", item);
    assert_string_equal(schedule(w, seq)->host, "");
    (void) put_report(w, "host_takes", host_report(w, seq, 0, 0));
    write_worker(w, registration("cron", "pam"));
    assert_string_equal(schedule(w, seq)->host, "");
    write_worker(w, registration("cron", "cron"));
    (void) put_report(w, "host_takes", host_report(w, seq, 0, 0));
    put_ok(w, "lose_cron", cmd_lose("cron", 1, w->now_ms));
    assert_true(schedule(w, seq)->host_silent);
    write_worker(w, registration("cron", "cron"));
    (void) put_report(w, "host_reconnects", host_report(w, seq, 0, 0));
    assert_false(schedule(w, seq)->host_silent);
    write_due(w, 62000);
    assert_true(schedule(w, seq)->host_silent);
}

/* The host reports a run twice, its result, ticks without runs, and a run during a pause. */
static void write_host_runs(struct writer *w) {
    const Chronos__V1__TickReason reasons[] = {R_(MISSED), R_(HELD), R_(UNRECORDED)};
    const uint64_t seq = write_schedule(w, "entry", NULL, /* on_each= */ false);
    Chronos__Internal__V1__UpdateJobStatus end = CHRONOS__INTERNAL__V1__UPDATE_JOB_STATUS__INIT;
    Chronos__Internal__V1__RecordHostTicksItem item;
    uint64_t run;

    (void) put_report(w, "host_takes", host_report(w, seq, 0, 0));
    item = host_report(w, seq, 1, R_(ON_TIME));
    run = put_report(w, "host_run", item);
    assert_int_equal(job(w, run)->host_attempt, 1);
    assert_int_equal(job(w, run)->host_entry, item.entry);
    assert_int_equal(job(w, run)->host_run, item.run);
    item.from_s = item.watermark_s;
    item.resent = true;
    assert_int_equal(put_report(w, "host_resent", item), run);
    end.job_seq = run;
    end.fencing_token = job(w, run)->fencing_token;
    end.outcome = O(COMPLETED);
    end.finished_at_ms = w->now_ms + 100;
    w->now_ms += 200;
    item.schedule_seq = 0;
    item.result = &end;
    (void) put_report(w, "host_result", item);
    assert_int_equal(job(w, run)->finished_at_ms, end.finished_at_ms);
    for (size_t i = 0; i < ARRAY_LEN(reasons); i++) {
        item = host_report(w, seq, 2, reasons[i]);
        item.quiet = reasons[i] == R_(MISSED);
        (void) put_report(w, "host_range", item);
        assert_int_equal(last_tick(w, seq)->reason, reasons[i]);
    }
    put_ok(w, "pause", cmd_pause_schedule("entry", true, 0, "", w->now_ms));
    assert_int_equal(schedule(w, seq)->paused_at_ms, w->now_ms);
    run = put_report(w, "host_run_in_pause", host_report(w, seq, 1, R_(ON_TIME)));
    assert_int_equal(last_tick(w, seq)->reason, R_(PAUSE_UNSEEN));
    write_worker(w, registration("cron", "cron"));
    assert_int_equal(job(w, run)->state, S(RUNNING));
    item = host_report(w, seq, 0, 0);
    item.paused_until_ms = -1;
    (void) put_report(w, "host_confirms_pause", item);
    assert_int_equal(schedule(w, seq)->host_paused_until_ms, -1);
    assert_int_equal(schedule(w, seq)->host_next_s, item.next_s);
    assert_int_not_equal(schedule(w, seq)->host_due_ms, 0);
}

/* ---- access and settings --------------------------------------------------------------------- */

/* A rule for a pattern sends the events of QUEUE to NOTIFIER. A second rule is deleted again. */
static void write_notify_rules(struct writer *w) {
    Chronos__Internal__V1__SetNotifier set = CHRONOS__INTERNAL__V1__SET_NOTIFIER__INIT;
    size_t bytes;

    put_ok(w, "set_notifier", cmd_set_notifier(FSM_NOTIFIER_CREATE, NOTIFIER, NULL, w->now_ms));
    set.action = FSM_NOTIFIER_RULE;
    set.rule = pb_binary("\x0a\x04" NOTIFIER);
    set.queue = pb_text("team-*");
    assert_string_equal(
        put_audited(w, "set_pattern", "SetNotifyRule", COMMAND(SET_NOTIFIER, set, 0))->values,
        "queues=team-*\nto=team\n");
    bytes = fsm_notify_queue_rules(w->x.f).len;
    set.queue = pb_text("other-*");
    put_ok(w, "set_pattern", COMMAND(SET_NOTIFIER, set, w->now_ms));
    assert_true(fsm_notify_queue_rules(w->x.f).len > bytes);
    set.rule.len = 0;
    put_ok(w, "delete_pattern", COMMAND(SET_NOTIFIER, set, w->now_ms));
    assert_int_equal(fsm_notify_queue_rules(w->x.f).len, bytes);
}

/* A host joins with a scoped token, is limited and is revoked, which invalidates the token. */
static void write_hosts(struct writer *w) {
    static uint8_t hash[FSM_JOIN_HASH_BYTES] = "the hash of a join token",
                   key[FSM_JOIN_KEY_BYTES] = "a public key";
    Chronos__Internal__V1__PutJoinToken token = CHRONOS__INTERNAL__V1__PUT_JOIN_TOKEN__INIT;
    Chronos__Internal__V1__UseJoinToken use = CHRONOS__INTERNAL__V1__USE_JOIN_TOKEN__INIT;
    Chronos__Internal__V1__SetHost set = CHRONOS__INTERNAL__V1__SET_HOST__INIT;
    Chronos__Internal__V1__RegisterWorkerItem hello = registration("web1", "");
    const struct slice id = slice_of_text("web1");

    token.hash = use.hash = (ProtobufCBinaryData){.data = hash, .len = sizeof(hash)};
    token.kind = use.kind = FSM_JOIN_WORKER;
    token.ttl_ms = 900000;
    token.uses = 3;
    token.queues = pb_text("team-*");
    (void) put_audited(w, "put_scoped_join_token", "CreateJoinToken",
                       COMMAND(PUT_JOIN_TOKEN, token, 0));
    use.key = (ProtobufCBinaryData){.data = key, .len = sizeof(key)};
    use.worker_id = pb_text("host");
    put_expecting(w, "join_id_taken", FSM_REFUSED, COMMAND(USE_JOIN_TOKEN, use, w->now_ms));
    use.worker_id = set.worker_id = pb_text("web1");
    assert_string_equal(put_audited(w, "join", "Join", COMMAND(USE_JOIN_TOKEN, use, 0))->detail,
                        "team-*");
    assert_int_equal(fsm_host_find(w->x.f, id)->generation, fsm_applied_index(w->x.f));
    put_expecting(w, "register_before_join", FSM_STALE,
                  COMMAND_OF(REGISTER_WORKER, RegisterWorker, hello, w->now_ms));
    hello.applied_index = fsm_applied_index(w->x.f);
    write_worker(w, hello);
    set.queues = pb_text(QUEUE);
    (void) put_audited(w, "limit_host", "LimitHost", COMMAND(SET_HOST, set, 0));
    assert_string_equal(fsm_host_find(w->x.f, id)->token.queues, QUEUE);
    assert_true(worker(w, "web1")->lost);
    set.revoke = true;
    (void) put_audited(w, "revoke_host", "RevokeHost", COMMAND(SET_HOST, set, 0));
    assert_int_equal(fsm_host_find(w->x.f, id)->token.revoked_ms, w->now_ms);
    set.revoke = false;
    put_expecting(w, "limit_revoked", FSM_REFUSED, COMMAND(SET_HOST, set, w->now_ms));
    use.worker_id = set.worker_id = pb_text("web2");
    put_expecting(w, "join_exposed", FSM_REFUSED, COMMAND(USE_JOIN_TOKEN, use, w->now_ms));
    put_ok(w, "limit_unknown", COMMAND(SET_HOST, set, w->now_ms));
    assert_true(fsm_host_is_valid(w->x.f, slice_of_text("web2"), 0));
}

/* A private calendar stays private when an edit does not specify its sharing. */
static void write_calendar(struct writer *w) {
    Chronos__Internal__V1__SetCalendar set = CHRONOS__INTERNAL__V1__SET_CALENDAR__INIT;
    Chronos__Internal__V1__CalendarRecord *rec;
    const struct calendar *c;

    set.name = pb_text("team-days");
    set.weekdays = 1;
    set.sharing = CHRONOS__V1__CALENDAR_SHARING__CALENDAR_SHARING_PRIVATE;
    put_ok(w, "set_private_calendar", COMMAND(SET_CALENDAR, set, w->now_ms));
    set.weekdays = 3;
    set.sharing = 0;
    put_ok(w, "edit_private_calendar", COMMAND(SET_CALENDAR, set, w->now_ms));
    c = calendars_find(fsm_calendars(w->x.f), slice_of_text(set.name));
    assert_int_equal(fsm_read_calendar(w->x.f, c, &w->x.arena, &rec), 0);
    assert_true(rec->is_private);
}

/* A rule forbids tokens. The audit record of its first session expires when the second starts. */
static void write_logins(struct writer *w) {
    static uint8_t hash[FSM_TOKEN_SECRET_BYTES] = "the hash of another secret";
    Chronos__Internal__V1__SetLoginRule set = CHRONOS__INTERNAL__V1__SET_LOGIN_RULE__INIT;
    Chronos__Internal__V1__LoginRuleRecord rule = CHRONOS__INTERNAL__V1__LOGIN_RULE_RECORD__INIT;
    Chronos__Internal__V1__TokenRecord grant = CHRONOS__INTERNAL__V1__TOKEN_RECORD__INIT;
    Chronos__Internal__V1__StartSession start = CHRONOS__INTERNAL__V1__START_SESSION__INIT;
    Chronos__Internal__V1__SessionRecord session = CHRONOS__INTERNAL__V1__SESSION_RECORD__INIT;
    Chronos__Internal__V1__AuditRecord *audit;

    grant.role = FSM_ROLE_ADMIN;
    rule.grant = &grant;
    rule.claims = pb_text("groups=admins");
    rule.no_tokens = true;
    set.name = session.rule = session.matched = pb_text("admins");
    set.rule = &rule;
    audit = put_audited(w, "set_no_tokens", "CreateLoginRule", COMMAND(SET_LOGIN_RULE, set, 0));
    assert_string_equal(audit->values, "role=admin\nno_tokens=true\nclaim=groups=admins\n");
    assert_true(fsm_login_rule_find(w->x.f, slice_of_text("admins"))->no_tokens);
    session.id = pb_text("s3");
    session.secret = (ProtobufCBinaryData){.data = hash, .len = sizeof(hash)};
    session.person = pb_text("admin@example.com");
    session.matched_index = fsm_applied_index(w->x.f);
    start.session = &session;
    start.ttl_ms = 3600000;
    (void) put_audited(w, "start_session", "Login", COMMAND(START_SESSION, start, 0));
    w->now_ms += FSM_AUDIT_KEEP_MS + 1;
    session.id = pb_text("s4");
    (void) put_audited(w, "start_session", "Login", COMMAND(START_SESSION, start, 0));
    assert_int_equal(fsm_read_audit(w->x.f, FSM_AUDIT_SESSIONS + 1, &w->x.arena, &audit),
                     FSM_READ_NOT_FOUND);
}

void write_level_6(struct writer *w) {
    write_upgrade(w);
    write_notify_rules(w);
    write_ephemeral(w);
    write_task(w);
    write_restarts(w);
    write_waiting(w);
    write_ordered(w);
    write_batch(w);
    write_runs(w);
    write_postponed(w);
    write_deleted_output(w);
    write_on_each(w);
    write_host_handover(w);
    write_host_runs(w);
    /* The next call advances the time by a year, so the earlier audit records and idempotency keys
     * expire. No DueJobs may follow, because it would clear the stored deadlines. */
    write_logins(w);
    write_skipped_day(w);
    write_own_values(w);
    write_key_rate(w);
    write_hosts(w);
    write_calendar(w);
    (void) put_job(w, "submit_keyed", cmd_submit("\x12\x04true", "key-7", "eeee", 1, w->now_ms));
}
