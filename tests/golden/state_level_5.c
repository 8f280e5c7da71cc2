/* Writes the entries of the golden state at feature level 5. */
#include "golden/state_writer.h"

#include "base/codec.h"
#include "core/fsm/secrets/secrets.h"
#include "lib/job/job_id.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

void put_ok(struct writer *w, const char *name, struct bytes *b) {
    put(w, name, false, b);
    if (w->x.out->results[0].code != FSM_OK)
        fail_msg("%s: the result has the code %d", name, (int) w->x.out->results[0].code);
}

/* Registers a worker that meets every need. With @tasks, it is an application worker. */
static void write_worker(struct writer *w, const char *id, const char *tasks) {
    Chronos__Internal__V1__RegisterWorkerItem item =
        CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__INIT;

    item.worker_id = pb_text(id);
    item.incarnation = item.node_id = 1;
    item.slots = 8;
    item.abilities = pb_text(tasks ? "" : "container for_each http params secrets workflows");
    item.tasks = pb_text(tasks);
    item.poll_hash = tasks != NULL;
    put_ok(w, "register", COMMAND_OF(REGISTER_WORKER, RegisterWorker, item, w->now_ms));
}

Chronos__Internal__V1__UpdateJobStatus write_start(struct writer *w, uint64_t seq,
                                                   const char *worker) {
    Chronos__Internal__V1__UpdateJobStatus end = CHRONOS__INTERNAL__V1__UPDATE_JOB_STATUS__INIT;

    put_ok(w, "assign", cmd_assign(seq, worker, 1, w->now_ms));
    end.job_seq = seq;
    end.fencing_token = fsm_applied_index(w->x.f);
    end.outcome = O(COMPLETED);
    return end;
}

void write_end(struct writer *w, Chronos__Internal__V1__UpdateJobStatus end, const char *result) {
    end.result = pb_text(result);
    if (!result) {
        end.outcome = O(FAILED);
        end.reason = CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_ERROR;
        end.message = pb_text("no such order");
        end.output_tail = pb_binary("order 17\n");
    }
    put_ok(w, result ? "complete" : "fail", COMMAND(UPDATE_JOB_STATUS, end, w->now_ms));
}

static void write_attempt(struct writer *w, uint64_t seq, const char *result) {
    write_end(w, write_start(w, seq, "host"), result);
}

static uint64_t put_spec(struct writer *w, const char *name, const Chronos__V1__JobSpec *spec) {
    return put_job(w, name, cmd_submit_spec(spec, 3, w->now_ms));
}

Chronos__V1__JobSpec shell_spec(void) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;

    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL;
    spec.shell = pb_text("true");
    return spec;
}

static void write_commands(struct writer *w) {
    Chronos__V1__Container container = CHRONOS__V1__CONTAINER__INIT;
    Chronos__V1__Command command = CHRONOS__V1__COMMAND__INIT;
    Chronos__V1__Noop noop = CHRONOS__V1__NOOP__INIT;
    Chronos__Internal__V1__UpdateJobStatus end;
    Chronos__V1__JobSpec spec = shell_spec();
    char *argv[] = {pb_text("true")};
    uint32_t ok_exit = 24;

    spec.like_cron = true;
    spec.mail_to = pb_text("root");
    spec.ok_exit_codes = &ok_exit;
    spec.n_ok_exit_codes = 1;
    end = write_start(w, put_spec(w, "submit_like_cron", &spec), "host");
    end.outcome = O(RELEASED);
    end.reason = CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_INTERRUPTED;
    end.started = true;
    put_ok(w, "interrupt", COMMAND(UPDATE_JOB_STATUS, end, w->now_ms));

    spec = shell_spec();
    container.image = pb_text("example.com/box:1");
    spec.container = &container;
    write_attempt(w, put_spec(w, "submit_container", &spec), "");

    spec = shell_spec();
    command.argv = argv;
    command.n_argv = 1;
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_COMMAND;
    spec.command = &command;
    spec.run_on = CHRONOS__V1__RUN_ON__RUN_ON_EACH;
    (void) put_spec(w, "submit_on_each", &spec);

    spec = shell_spec();
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_NOOP;
    spec.noop = &noop;
    write_attempt(w, put_spec(w, "submit_noop", &spec), "");
}

static void write_http(struct writer *w) {
    Chronos__V1__Http http = CHRONOS__V1__HTTP__INIT;
    Chronos__Internal__V1__UpdateJobStatus end;
    Chronos__V1__JobSpec spec = shell_spec();

    http.url = pb_text("https://example.com/");
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_HTTP;
    spec.http = &http;
    end = write_start(w, put_spec(w, "submit_http", &spec), "host");
    end.result_error = pb_text("the response is too large");
    write_end(w, end, "");
    http.no_result = true;
    (void) put_spec(w, "submit_http_no_result", &spec);
}

/* A task with a large input fails, which opens a rollup, and is dismissed. Two other tasks are lost
 * together when their worker stops. A command worker also stops, and keeps its record. */
static void write_tasks(struct writer *w) {
    Chronos__Internal__V1__DismissJobsItem dismiss = CHRONOS__INTERNAL__V1__DISMISS_JOBS_ITEM__INIT;
    Chronos__Internal__V1__LoseWorkerItem lose = CHRONOS__INTERNAL__V1__LOSE_WORKER_ITEM__INIT;
    Chronos__V1__Task task = CHRONOS__V1__TASK__INIT;
    Chronos__V1__JobSpec spec = shell_spec();
    char input[1100];

    write_worker(w, "app", "add");
    (void) snprintf(input, sizeof(input), "\"%01024d\"", 0);
    task.name = pb_text("add");
    task.input = input;
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK;
    spec.task = &task;
    dismiss.job_seq = put_spec(w, "submit_large_task", &spec);
    write_end(w, write_start(w, dismiss.job_seq, "app"), NULL);
    put_ok(w, "dismiss", COMMAND_OF(DISMISS_JOBS, DismissJobs, dismiss, w->now_ms));
    task.input = pb_text("[1,2]");
    for (int i = 0; i < 2; i++)
        (void) write_start(w, put_spec(w, "submit_task", &spec), "app");
    lose.worker_id = pb_text("app");
    lose.incarnation = 1;
    lose.stopped = true;
    put_ok(w, "lose_stopped", COMMAND_OF(LOSE_WORKER, LoseWorker, lose, w->now_ms));
    write_worker(w, "stopped", NULL);
    lose.worker_id = pb_text("stopped");
    put_ok(w, "lose_stopped_host", COMMAND_OF(LOSE_WORKER, LoseWorker, lose, w->now_ms));
}

/* A job replaces a waiting one and fails. The next job starts, and another waits for its key. */
static void write_replacement(struct writer *w) {
    Chronos__V1__Unique unique = CHRONOS__V1__UNIQUE__INIT;
    Chronos__V1__JobSpec spec = shell_spec();

    unique.key = pb_text("newest");
    unique.on_conflict = CHRONOS__V1__UNIQUE_CONFLICT__UNIQUE_CONFLICT_REPLACE;
    spec.unique = &unique;
    spec.delay_ms = 500;
    spec.max_delay_ms = 1000;
    (void) put_spec(w, "submit_replaceable", &spec);
    spec.delay_ms = 0;
    write_attempt(w, put_spec(w, "submit_replacement", &spec), NULL);
    (void) write_start(w, put_spec(w, "submit_key_holder", &spec), "host");
    (void) put_spec(w, "submit_awaits_key", &spec);
}

static char *id_of(uint64_t seq, char out[JOB_ID_BYTES_MAX]) {
    job_id_format(seq, out);
    return out;
}

/* Submits a batch with @count members, whose idempotency keys share one record. Returns the batch;
 * the members have the next numbers. */
static uint64_t write_batch(struct writer *w, unsigned count) {
    Chronos__V1__Batch batch = CHRONOS__V1__BATCH__INIT;
    Chronos__V1__JobSpec spec = shell_spec();
    char id[JOB_ID_BYTES_MAX], key[64];
    uint64_t seq;

    batch.close_timeout_ms = 60000;
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_BATCH;
    spec.batch = &batch;
    seq = put_spec(w, "submit_batch", &spec);
    spec = shell_spec();
    spec.in_batch = id_of(seq, id);
    spec.name = key; /* cmd_submit_spec uses the name as the key */
    for (unsigned i = 0; i < count; i++) {
        (void) snprintf(key, sizeof(key), "~auto:%s/%u", id, i);
        (void) put_spec(w, "submit_member", &spec);
    }
    return seq;
}

/* A batch fails, which cancels its callback, and is retried. Another is cancelled while a member
 * runs. A third one is not closed in time. */
static void write_batches(struct writer *w) {
    Chronos__Internal__V1__CancelJobItem cancel = CHRONOS__INTERNAL__V1__CANCEL_JOB_ITEM__INIT;
    Chronos__Internal__V1__CloseBatch close = CHRONOS__INTERNAL__V1__CLOSE_BATCH__INIT;
    Chronos__V1__JobSpec callback = shell_spec();
    char id[JOB_ID_BYTES_MAX], *after[] = {id};

    close.job_seq = write_batch(w, 3);
    (void) id_of(close.job_seq, id);
    callback.after = after;
    callback.n_after = 1;
    (void) put_spec(w, "submit_callback", &callback);
    put_ok(w, "close_batch", COMMAND(CLOSE_BATCH, close, w->now_ms));
    write_attempt(w, close.job_seq + 1, "4");
    write_attempt(w, close.job_seq + 2, NULL);
    cancel.job_seq = close.job_seq + 3;
    cancel.only_pending = true;
    put_ok(w, "cancel_pending", COMMAND_OF(CANCEL_JOB, CancelJob, cancel, w->now_ms));
    put_ok(w, "due", cmd_due(w->now_ms));
    (void) put_job(w, "retry_batch", cmd_retry(close.job_seq, w->now_ms));
    put_ok(w, "due", cmd_due(w->now_ms));

    (void) write_batch(w, 0);
    w->now_ms += 60000;
    put_ok(w, "due_expires", cmd_due(w->now_ms));

    cancel.job_seq = write_batch(w, 1);
    (void) write_start(w, cancel.job_seq + 1, "host");
    put_ok(w, "cancel_batch", cmd_cancel(cancel.job_seq, w->now_ms));
}

/* A workflow with a for_each step and a cleanup step fails and is rerun. A job waits for the rerun.
 */
static void write_for_each(struct writer *w) {
    const struct put_args flow = {.name = "fan", .steps = "a b@a c<b d+c", .job = "\x12\x04true"};
    Chronos__V1__JobSpec spec = shell_spec();
    char id[JOB_ID_BYTES_MAX], *after[] = {id};
    uint64_t run;

    put_ok(w, "put_for_each", cmd_put_schedule(&flow, w->now_ms));
    run = put_job(w, "trigger_for_each",
                  cmd_run_schedule("fan", R_(TRIGGER), NULL, 0, false, "", "", w->now_ms));
    write_attempt(w, run, "[1,2]");
    put_ok(w, "due_items", cmd_due(w->now_ms));
    write_attempt(w, run + 4, "1");
    write_attempt(w, run + 5, NULL);
    put_ok(w, "due", cmd_due(w->now_ms));
    write_attempt(w, run + 3, "");
    (void) id_of(put_job(w, "rerun_for_each", cmd_rerun(run, false, "", false, w->now_ms)), id);
    spec.after_run = after;
    spec.n_after_run = 1;
    (void) put_spec(w, "submit_after_run", &spec);
}

/* An encoded RunParams in which DAY is declared and has the value "1". */
#define PARAMS                                                                                     \
    "\x0a\x08\x0a\x03"                                                                             \
    "DAY\x12\x01"                                                                                  \
    "1\xa0\x0b\x01"

/* A workflow is rerun with parameters. The next run terminates the rerun while an item runs. The
 * cancellation of the items stays unfinished until the first DueJobs at level 6. */
static void write_terminated_items(struct writer *w) {
    const struct put_args flow = {
        .name = "swap", .steps = "a b@a", .job = "\x12\x04true", .overlap = P_(TERMINATE_OTHER)};
    Chronos__Internal__V1__RerunWorkflow rerun = CHRONOS__INTERNAL__V1__RERUN_WORKFLOW__INIT;
    uint64_t run;

    put_ok(w, "put_terminating", cmd_put_schedule(&flow, w->now_ms));
    rerun.version = w->x.out->results[0].version;
    rerun.run = put_job(w, "trigger_terminating",
                        cmd_run_schedule("swap", R_(TRIGGER), NULL, 0, false, "", "", w->now_ms));
    write_attempt(w, rerun.run, NULL);
    put_ok(w, "due", cmd_due(w->now_ms));
    rerun.current_definition = true;
    rerun.params = pb_binary(PARAMS);
    run = put_job(w, "rerun_with_params", COMMAND(RERUN_WORKFLOW, rerun, w->now_ms));
    write_attempt(w, run, "[1,2]");
    put_ok(w, "due_items", cmd_due(w->now_ms));
    (void) write_start(w, run + 2, "host");
    put_ok(w, "trigger_terminates",
           cmd_run_schedule("swap", R_(TRIGGER), NULL, 0, false, "", "", w->now_ms));
}

/* Creates or replaces a schedule that has a parameter and skips a calendar's days. */
static void write_definition(struct writer *w, const char *name, bool create, bool required) {
    Chronos__Internal__V1__PutSchedule m = CHRONOS__INTERNAL__V1__PUT_SCHEDULE__INIT;
    Chronos__V1__ScheduleSpec spec = CHRONOS__V1__SCHEDULE_SPEC__INIT;
    Chronos__V1__Param param = CHRONOS__V1__PARAM__INIT, *params[] = {&param};
    char *cron[] = {pb_text("@daily")}, *calendars[] = {pb_text("holidays")};
    uint8_t packed[256];

    param.name = pb_text("DAY");
    param.required = required;
    param.default_value = pb_text(required ? "" : "1");
    spec.name = m.name = pb_text(name);
    spec.description = pb_text(create ? "first" : "second");
    spec.source = pb_text("team");
    spec.cron = cron;
    spec.skip_days = calendars;
    spec.params = params;
    spec.n_cron = spec.n_skip_days = spec.n_params = 1;
    spec.on_skipped_day = CHRONOS__V1__SKIPPED_DAY_POLICY__SKIPPED_DAY_POLICY_NEXT;
    m.spec.data = packed;
    m.spec.len = chronos__v1__schedule_spec__pack(&spec, packed);
    m.job = pb_binary("\x12\x04true");
    m.params = pb_binary(PARAMS);
    m.params_required = required;
    m.create = create;
    m.max_attempts = 1;
    m.queue = pb_text("default");
    m.overlap = P_(BUFFER_ALL);
    put_ok(w, "put_with_params", COMMAND(PUT_SCHEDULE, m, w->now_ms));
}

/* A calendar, a revision, a run with parameters, a buffered trigger and a postponed tick. */
static void write_calendar(struct writer *w) {
    Chronos__Internal__V1__SetCalendar calendar = CHRONOS__INTERNAL__V1__SET_CALENDAR__INIT;
    Chronos__Internal__V1__RunSchedule run = CHRONOS__INTERNAL__V1__RUN_SCHEDULE__INIT;
    const struct tick_args tick = {w->now_ms / 1000 + 1, 0, 0, R_(POSTPONED)};
    uint64_t schedule, first;
    uint8_t day[4];

    put_le32(day, (uint32_t) (w->now_ms / 86400000));
    calendar.name = pb_text("holidays");
    calendar.weekdays = 1;
    calendar.days = (ProtobufCBinaryData){.data = day, .len = sizeof(day)};
    calendar.labels = pb_text("Holiday\n");
    calendar.checks_users = true;
    put_ok(w, "set_calendar", COMMAND(SET_CALENDAR, calendar, w->now_ms));
    write_definition(w, "repair", true, true);
    calendar.users = w->x.out->results[0].version;
    calendar.weekdays = 0x41;
    put_ok(w, "change_calendar",
           cmd_asked(COMMAND(SET_CALENDAR, calendar, 0), "root", "10.0.0.7:51000", "SetCalendar",
                     w->now_ms));
    put_ok(w, "set_unused_calendar", cmd_set_calendar("unused", 1, w->now_ms));
    put_ok(w, "delete_calendar", cmd_set_calendar("unused", 0, w->now_ms));
    write_definition(w, "payroll", true, false);
    write_definition(w, "payroll", false, false);
    schedule = w->x.out->results[0].schedule_seq;
    run.name = pb_text("payroll");
    run.reason = R_(TRIGGER);
    run.version = w->x.out->results[0].version;
    run.params = pb_binary(PARAMS);
    run.run_only = true;
    first = put_job(w, "trigger_params", COMMAND(RUN_SCHEDULE, run, w->now_ms));
    write_attempt(w, first, "");
    (void) put_job(w, "trigger_again", COMMAND(RUN_SCHEDULE, run, w->now_ms));
    put_ok(w, "trigger_buffered",
           cmd_run_schedule("payroll", R_(TRIGGER), NULL, 0, false, "key-6", "dddd", w->now_ms));
    w->now_ms += 2000;
    put_ok(w, "tick_postponed", cmd_ticks(schedule, 1, tick.tick_s, &tick, 1, w->now_ms));
}

/* A retired schedule, and one whose tick has no success. */
static void write_health(struct writer *w) {
    const struct tick_args due = {w->now_ms / 1000 + 1, 0, 0, R_(ON_TIME)};
    uint64_t schedule;

    put_ok(w, "put_retired",
           cmd_put_schedule(&(struct put_args){.name = "gone", .retired = true}, w->now_ms));
    put_ok(w, "put_failing", cmd_put_schedule(&(struct put_args){.name = "failing"}, w->now_ms));
    schedule = w->x.out->results[0].schedule_seq;
    w->now_ms += 2000;
    write_attempt(w, put_job(w, "tick", cmd_ticks(schedule, 1, due.tick_s, &due, 1, w->now_ms)),
                  NULL);
}

/* Two login rules, a session that switches between them, its copy, and a logged-out cookie. */
static void write_logins(struct writer *w) {
    static uint8_t hash[FSM_TOKEN_SECRET_BYTES] = "the hash of a session's secret";
    Chronos__Internal__V1__SetLoginRule set = CHRONOS__INTERNAL__V1__SET_LOGIN_RULE__INIT;
    Chronos__Internal__V1__LoginRuleRecord rule = CHRONOS__INTERNAL__V1__LOGIN_RULE_RECORD__INIT;
    Chronos__Internal__V1__TokenRecord grant = CHRONOS__INTERNAL__V1__TOKEN_RECORD__INIT;
    Chronos__Internal__V1__StartSession start = CHRONOS__INTERNAL__V1__START_SESSION__INIT;
    Chronos__Internal__V1__SessionRecord session = CHRONOS__INTERNAL__V1__SESSION_RECORD__INIT;
    Chronos__Internal__V1__SwitchSession change = CHRONOS__INTERNAL__V1__SWITCH_SESSION__INIT;
    Chronos__Internal__V1__EndSessions end = CHRONOS__INTERNAL__V1__END_SESSIONS__INIT;

    grant.role = FSM_ROLE_VIEWER;
    grant.queues = pb_text("team-*");
    rule.grant = &grant;
    rule.claims = pb_text("groups=ops");
    set.name = session.rule = pb_text("staff");
    set.rule = &rule;
    put_ok(w, "set_login_rule", COMMAND(SET_LOGIN_RULE, set, w->now_ms));
    rule.issuer = pb_text("https://ci.example.com");
    rule.audience = pb_text("chronos");
    rule.ttl_ms = 900000;
    set.name = change.rule = pb_text("deploy");
    set.replace = true;
    put_ok(w, "set_login_rule_ci", COMMAND(SET_LOGIN_RULE, set, w->now_ms));

    session.id = change.id = pb_text("s1");
    session.secret = (ProtobufCBinaryData){.data = hash, .len = sizeof(hash)};
    session.person = pb_text("user@example.com");
    session.matched = pb_text("deploy staff");
    session.matched_index = fsm_applied_index(w->x.f);
    start.session = &session;
    start.ttl_ms = 3600000;
    start.detail = pb_text("staff");
    put_ok(w, "start_session", COMMAND(START_SESSION, start, w->now_ms));
    put_ok(w, "switch_session", COMMAND(SWITCH_SESSION, change, w->now_ms));
    session.id = pb_text("s2");
    session.parent = pb_text("s1");
    put_ok(w, "copy_session", COMMAND(START_SESSION, start, w->now_ms));
    end.id = pb_text("a0");
    end.cookie_ms = w->now_ms + 3600000;
    put_ok(w, "end_cookie", COMMAND(END_SESSIONS, end, w->now_ms));
    end = (Chronos__Internal__V1__EndSessions) CHRONOS__INTERNAL__V1__END_SESSIONS__INIT;
    end.person = pb_text("other@example.com");
    put(w, "end_sessions", false, COMMAND(END_SESSIONS, end, w->now_ms));
}

/* An alarm, a secret that is sealed with a new key, and a job that opens a circuit. */
static void write_maintenance(struct writer *w) {
    Chronos__Internal__V1__SetAlarmsItem alarm = CHRONOS__INTERNAL__V1__SET_ALARMS_ITEM__INIT;
    Chronos__Internal__V1__ResealItem reseal = CHRONOS__INTERNAL__V1__RESEAL_ITEM__INIT;
    Chronos__Internal__V1__SetQueue queue = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;
    const struct fsm_notifier *ops = fsm_notifier_find(w->x.f, "ops");
    const Chronos__Internal__V1__SetRetention rules = {.max_keys = 5000};
    uint8_t sealed[32] = {[FSM_SEALED_ID_BYTES - 1] = 2};
    Chronos__V1__Retry retry = CHRONOS__V1__RETRY__INIT;
    Chronos__V1__JobSpec spec = shell_spec();

    put_ok(w, "set_max_keys", cmd_retention(&rules, w->now_ms));
    /* After two rejections, state changes get a record for their subject. */
    for (int i = 0; i < 2; i++)
        put_ok(w, "settle_rejected",
               cmd_settle(ops->number, ops->first, FSM_NOTICE_REFUSED, 0, w->now_ms));
    alarm.name = pb_text("disk_full");
    alarm.subject = pb_text("node 3");
    alarm.raised = true;
    alarm.text = pb_text("the disk is full");
    put_ok(w, "set_alarms", COMMAND_OF(SET_ALARMS, SetAlarms, alarm, w->now_ms));
    put_ok(w, "rotate_secret_key", cmd_set_secret_key(2, w->now_ms));
    reseal.name = pb_text("x");
    reseal.version = fsm_secret_find(w->x.f, slice_of_text("x"))->version;
    reseal.sealed = (ProtobufCBinaryData){.data = sealed, .len = sizeof(sealed)};
    put_ok(w, "reseal", COMMAND_OF(RESEAL, Reseal, reseal, w->now_ms));

    queue.name = pb_text("default");
    queue.fields = 1U << FIELD_SET_QUEUE_BREAKER_FAILURES;
    queue.breaker_failures = 1;
    queue.breaker_cooldown_ms = 30000;
    put_ok(w, "set_breaker", COMMAND(SET_QUEUE, queue, w->now_ms));
    retry.times = 2;
    retry.delay_ms = retry.max_delay_ms = 1000;
    retry.factor_milli = 1000;
    spec.retry = &retry;
    spec.limit_key = pb_text("db1");
    write_attempt(w, put_spec(w, "submit_opens_circuit", &spec), NULL);
}

void write_level_5(struct writer *w) {
    Chronos__Internal__V1__SetFeatureLevel first = CHRONOS__INTERNAL__V1__SET_FEATURE_LEVEL__INIT;

    w->now_ms = 1700600100000;
    put_ok(w, "set_node_knows_5", cmd_set_node(1, 0xd1, "", "", 5, w->now_ms));
    put_ok(w, "set_other_node_knows_5", cmd_set_node(3, 0xd3, "", "", 5, w->now_ms));
    put_ok(w, "set_feature_level_5", cmd_set_feature_level(5, w->now_ms));
    first.level = 5;
    put(w, "set_first_level_late", false, COMMAND(SET_FIRST_LEVEL, first, w->now_ms));
    write_worker(w, "host", NULL);
    write_commands(w);
    write_http(w);
    write_tasks(w);
    write_replacement(w);
    write_batches(w);
    write_for_each(w);
    write_calendar(w);
    write_health(w);
    write_terminated_items(w);
    write_logins(w);
    write_maintenance(w);
}
