#include "unit/core/fsm/fsm_fixture.h"

#include "core/fsm/secrets/secrets.h"

#include "core/fsm/fsm_state.h"
#include "lib/job/job_id.h"
#include "sim/checkers/reopen.h"

#include "chronos/internal/v1/raft.pb-c.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

static void open_fsm(struct fixture *x) {
    int r = fsm_open(x->kv, &x->options, &x->f, &x->err);

    if (r < 0)
        fail_msg("fsm_open: %s: %s", err_name(r), x->err.s);
}

void fixture_init(struct fixture *x, const struct fsm_options *o) {
    *x = (struct fixture){.now_ms = 1000000, .term = 1, .queue = "default"};
    arena_init(&x->arena, SIZE_MAX / 2);
    if (o)
        x->options = *o;
    assert_int_equal(kv_mem_new(0, &x->kv), 0);
    open_fsm(x);
}

void fixture_check_reopen(struct fixture *x) {
    struct errtext why;
    int r = reopen_check(x->f, &why);

    if (r != 0)
        fail_msg("after a reopen: %s", r > 0 ? why.s : err_name(r));
}

/* A state machine whose apply has failed may only be freed. */
static void close_fsm(struct fixture *x) {
    if (x->f && !x->f->failed && !fsm_store_damaged(x->f))
        fixture_check_reopen(x);
    x->f = fsm_free(x->f);
}

void fixture_done(struct fixture *x) {
    close_fsm(x);
    x->kv->ops->close(x->kv);
    arena_done(&x->arena);
}

void fixture_reopen(struct fixture *x) {
    close_fsm(x);
    open_fsm(x);
}

void fixture_crash(struct fixture *x, size_t keep_unflushed) {
    close_fsm(x);
    kv_mem_crash(x->kv, keep_unflushed);
    open_fsm(x);
}

void fixture_begin(struct fixture *x, struct fixture_setup setup) {
    fixture_init(x, &setup.options);
    if (setup.now_ms > 0)
        x->now_ms = setup.now_ms;
    if (setup.term > 0)
        x->term = setup.term;
    if (setup.queue)
        x->queue = setup.queue;
    if (setup.node_level > 0)
        fixture_form_cluster(x, setup.node_level);
    if (setup.level > 1)
        fixture_set_level(x, setup.level);
    if (setup.slots > 0)
        assert_int_equal(fixture_register(x, "w1", 7, setup.slots), FSM_OK);
}

void fixture_end(struct fixture *x) {
    fsm_check_invariants(x->f);
    fixture_done(x);
}

void fixture_restart(struct fixture *x) {
    fsm_check_invariants(x->f);
    assert_int_equal(fsm_write_back(x->f), 0);
    fixture_reopen(x);
    fsm_check_invariants(x->f);
}

int fixture_apply(struct fixture *x, const struct bytes *command) {
    x->err.s[0] = '\0';
    return fsm_apply(x->f, fsm_applied_index(x->f) + 1, x->term, bytes_slice(command), &x->out,
                     &x->err);
}

struct bytes *fixture_encode(const Chronos__Internal__V1__LogCommand *cmd, int64_t now_ms) {
    struct bytes *b = NULL;

    assert_int_equal(command_encode(cmd, &b), 0);
    command_stamp(b, (struct wall){.ms = now_ms});
    return b;
}

struct bytes *cmd_submit(const char *spec, const char *key, const char *hash, uint32_t max_attempts,
                         int64_t now_ms) {
    Chronos__Internal__V1__SubmitJobItem item = CHRONOS__INTERNAL__V1__SUBMIT_JOB_ITEM__INIT;

    item.spec = pb_binary(spec);
    item.idempotency_key = pb_text(key);
    item.request_hash = pb_binary(hash);
    item.max_attempts = max_attempts;
    item.queue = pb_text("default");
    return COMMAND_OF(SUBMIT_JOB, SubmitJob, item, now_ms);
}

struct bytes *cmd_submit_spec(const Chronos__V1__JobSpec *spec, uint32_t max_attempts,
                              int64_t now_ms) {
    Chronos__Internal__V1__SubmitJobItem item = CHRONOS__INTERNAL__V1__SUBMIT_JOB_ITEM__INIT;
    char queue[] = "default";
    uint8_t packed[32768];

    item.spec.len = chronos__v1__job_spec__get_packed_size(spec);
    assert_true(item.spec.len <= sizeof(packed));
    item.spec.data = packed;
    (void) chronos__v1__job_spec__pack(spec, packed);
    item.max_attempts = max_attempts;
    item.queue = queue;
    item.on_each = spec->run_on == CHRONOS__V1__RUN_ON__RUN_ON_EACH;
    item.idempotency_key = pb_text(spec->name); /* for tests that repeat it */
    item.request_hash = pb_binary(spec->name);
    return COMMAND_OF(SUBMIT_JOB, SubmitJob, item, now_ms);
}

struct bytes *cmd_retry(uint64_t seq, int64_t now_ms) {
    Chronos__Internal__V1__SubmitJobItem item = CHRONOS__INTERNAL__V1__SUBMIT_JOB_ITEM__INIT;

    item.retry_of = seq;
    return COMMAND_OF(SUBMIT_JOB, SubmitJob, item, now_ms);
}

struct bytes *cmd_due(int64_t now_ms) {
    Chronos__Internal__V1__LogCommand c = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__DueJobs body = CHRONOS__INTERNAL__V1__DUE_JOBS__INIT;

    c.body_case = CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_DUE_JOBS;
    c.due_jobs = &body;
    return fixture_encode(&c, now_ms);
}

struct bytes *cmd_offer(uint32_t newest, const char *worker, uint64_t incarnation, int64_t now_ms) {
    Chronos__Internal__V1__AssignJobItem item = CHRONOS__INTERNAL__V1__ASSIGN_JOB_ITEM__INIT;

    item.newest = newest;
    item.worker_id = pb_text(worker);
    item.worker_incarnation = incarnation;
    return COMMAND_OF(ASSIGN_JOB, AssignJob, item, now_ms);
}

struct bytes *cmd_assign(uint64_t seq, const char *worker, uint64_t incarnation, int64_t now_ms) {
    Chronos__Internal__V1__AssignJobItem item = CHRONOS__INTERNAL__V1__ASSIGN_JOB_ITEM__INIT;

    item.job_seq = seq;
    item.worker_id = pb_text(worker);
    item.worker_incarnation = incarnation;
    return COMMAND_OF(ASSIGN_JOB, AssignJob, item, now_ms);
}

struct bytes *cmd_register(const char *worker, uint64_t incarnation, uint32_t slots, uint64_t node,
                           const uint64_t (*held)[2], size_t held_count, int64_t now_ms) {
    return cmd_hello(worker, incarnation, slots, node, 0, 0, held, held_count, now_ms);
}

/* @of: the fields of the item that are numbers. */
static struct bytes *hello_of(const char *worker,
                              const Chronos__Internal__V1__RegisterWorkerItem *of,
                              const uint64_t (*held)[2], size_t held_count, int64_t now_ms) {
    Chronos__Internal__V1__RegisterWorkerItem item = *of;
    Chronos__Internal__V1__RegisterWorkerItem__LabelsEntry label =
        CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__LABELS_ENTRY__INIT;
    Chronos__Internal__V1__RegisterWorkerItem__LabelsEntry *labels[] = {&label};
    Chronos__Internal__V1__HeldAttempt h[64], *hp[64];

    assert_true(held_count <= 64);
    for (size_t i = 0; i < held_count; i++) {
        chronos__internal__v1__held_attempt__init(&h[i]);
        h[i].job_seq = held[i][0];
        h[i].fencing_token = held[i][1];
        hp[i] = &h[i];
    }
    label.key = pb_text("zone");
    label.value = pb_text("a");
    item.worker_id = pb_text(worker);
    item.version = pb_text("1.2");
    item.labels = labels;
    item.n_labels = 1;
    item.held = hp;
    item.n_held = held_count;
    return COMMAND_OF(REGISTER_WORKER, RegisterWorker, item, now_ms);
}

struct bytes *cmd_hello(const char *worker, uint64_t incarnation, uint32_t slots, uint64_t node,
                        uint64_t hello, uint64_t applied_index, const uint64_t (*held)[2],
                        size_t held_count, int64_t now_ms) {
    Chronos__Internal__V1__RegisterWorkerItem item =
        CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__INIT;

    item.incarnation = incarnation;
    item.slots = slots;
    item.node_id = node;
    item.hello = hello;
    item.applied_index = applied_index;
    return hello_of(worker, &item, held, held_count, now_ms);
}

struct bytes *cmd_hello_from(const char *worker, uint64_t incarnation, uint64_t directory,
                             uint64_t start, int64_t now_ms) {
    Chronos__Internal__V1__RegisterWorkerItem item =
        CHRONOS__INTERNAL__V1__REGISTER_WORKER_ITEM__INIT;

    item.incarnation = incarnation;
    item.slots = 4;
    item.node_id = 1;
    item.hello = 1;
    item.applied_index = UINT64_MAX;
    item.directory = directory;
    item.start = start;
    return hello_of(worker, &item, NULL, 0, now_ms);
}

static struct bytes *encode_update(uint64_t seq, uint64_t token,
                                   Chronos__V1__AttemptOutcome outcome,
                                   Chronos__V1__FailureReason reason, bool started,
                                   int64_t now_ms) {
    Chronos__Internal__V1__UpdateJobStatus u = CHRONOS__INTERNAL__V1__UPDATE_JOB_STATUS__INIT;

    u.job_seq = seq;
    u.fencing_token = token;
    u.outcome = outcome;
    u.reason = reason;
    u.message = pb_text("said so");
    u.exit_code = outcome == CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_FAILED ? 3 : 0;
    u.output_tail = pb_binary("the tail");
    u.output_bytes = 1000;
    u.started = started;
    return COMMAND(UPDATE_JOB_STATUS, u, now_ms);
}

struct bytes *cmd_update(uint64_t seq, uint64_t token, Chronos__V1__AttemptOutcome outcome,
                         Chronos__V1__FailureReason reason, int64_t now_ms) {
    return encode_update(seq, token, outcome, reason, false, now_ms);
}

struct bytes *cmd_release(uint64_t seq, uint64_t token, bool started, int64_t now_ms) {
    return encode_update(seq, token, CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_RELEASED, 0,
                         started, now_ms);
}

struct bytes *cmd_cancel(uint64_t seq, int64_t now_ms) {
    Chronos__Internal__V1__CancelJobItem item = CHRONOS__INTERNAL__V1__CANCEL_JOB_ITEM__INIT;

    item.job_seq = seq;
    return COMMAND_OF(CANCEL_JOB, CancelJob, item, now_ms);
}

struct bytes *cmd_lose(const char *worker, uint64_t incarnation, int64_t now_ms) {
    Chronos__Internal__V1__LoseWorkerItem item = CHRONOS__INTERNAL__V1__LOSE_WORKER_ITEM__INIT;

    item.worker_id = pb_text(worker);
    item.incarnation = incarnation;
    return COMMAND_OF(LOSE_WORKER, LoseWorker, item, now_ms);
}

struct bytes *cmd_set_node(uint64_t node, uint8_t disk, const char *peer, const char *client,
                           uint32_t feature_max, int64_t now_ms) {
    Chronos__Internal__V1__SetNode body = CHRONOS__INTERNAL__V1__SET_NODE__INIT;
    uint8_t bytes[16];

    memset(bytes, disk, sizeof(bytes));
    body.node_id = node;
    body.disk.data = bytes;
    body.disk.len = disk ? sizeof(bytes) : 0;
    body.peer_address = pb_text(peer);
    body.client_address = pb_text(client);
    body.feature_max = feature_max;
    return COMMAND(SET_NODE, body, now_ms);
}

struct bytes *cmd_drain(uint64_t node, const char *worker, bool on, int64_t timeout_ms,
                        int64_t now_ms) {
    Chronos__Internal__V1__Drain body = CHRONOS__INTERNAL__V1__DRAIN__INIT;

    body.node_id = node;
    body.worker_id = pb_text(worker);
    body.on = on;
    body.timeout_ms = timeout_ms;
    return COMMAND(DRAIN, body, now_ms);
}

struct bytes *cmd_pause_work(bool on, const char *reason, int64_t now_ms) {
    Chronos__Internal__V1__PauseWork body = CHRONOS__INTERNAL__V1__PAUSE_WORK__INIT;

    body.on = on;
    body.reason = pb_text(reason);
    return COMMAND(PAUSE_WORK, body, now_ms);
}

struct bytes *cmd_pause_queue(const char *name, int64_t now_ms) {
    Chronos__Internal__V1__SetQueue body = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;

    body.name = pb_text(name);
    body.fields = 1U << 9;
    body.paused = true;
    return COMMAND(SET_QUEUE, body, now_ms);
}

struct bytes *cmd_retention(const Chronos__Internal__V1__SetRetention *rules, int64_t now_ms) {
    Chronos__Internal__V1__SetRetention body = CHRONOS__INTERNAL__V1__SET_RETENTION__INIT;

    body.ended_ms = rules->ended_ms;
    body.failed_ms = rules->failed_ms;
    body.runs_ms = rules->runs_ms;
    body.last_runs = rules->last_runs;
    body.max_jobs = rules->max_jobs;
    body.max_bytes = rules->max_bytes;
    body.max_keys = rules->max_keys;
    return COMMAND(SET_RETENTION, body, now_ms);
}

struct bytes *cmd_keep(const char *name, int64_t remove_after_ms, uint64_t jobs_max,
                       uint64_t bytes_max, int64_t now_ms) {
    Chronos__Internal__V1__SetQueue body = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;

    body.name = pb_text(name);
    body.fields = 1U << 14 | 1U << 15 | 1U << 16;
    body.remove_after_ms = remove_after_ms;
    body.keep_jobs_max = jobs_max;
    body.keep_bytes_max = bytes_max;
    return COMMAND(SET_QUEUE, body, now_ms);
}

struct bytes *cmd_remove(uint64_t seq, int64_t now_ms) {
    Chronos__Internal__V1__RemoveJobsItem item = CHRONOS__INTERNAL__V1__REMOVE_JOBS_ITEM__INIT;

    item.job_seq = seq;
    return COMMAND_OF(REMOVE_JOBS, RemoveJobs, item, now_ms);
}

struct bytes *cmd_forget(const char *worker, int64_t now_ms) {
    Chronos__Internal__V1__ForgetWorkersItem item =
        CHRONOS__INTERNAL__V1__FORGET_WORKERS_ITEM__INIT;

    item.worker_id = pb_text(worker);
    return COMMAND_OF(FORGET_WORKERS, ForgetWorkers, item, now_ms);
}

struct bytes *cmd_put_join_token(uint8_t secret, enum fsm_join_kind kind, uint32_t uses,
                                 int64_t now_ms) {
    Chronos__Internal__V1__PutJoinToken body = CHRONOS__INTERNAL__V1__PUT_JOIN_TOKEN__INIT;
    uint8_t hash[FSM_JOIN_HASH_BYTES];

    memset(hash, secret, sizeof(hash));
    body.hash = (ProtobufCBinaryData){.len = sizeof(hash), .data = hash};
    body.kind = kind;
    body.ttl_ms = 900000;
    body.uses = uses;
    return COMMAND(PUT_JOIN_TOKEN, body, now_ms);
}

struct bytes *cmd_use_join_token(uint8_t secret, enum fsm_join_kind kind, char machine,
                                 uint64_t node_id, int64_t now_ms) {
    Chronos__Internal__V1__UseJoinToken body = CHRONOS__INTERNAL__V1__USE_JOIN_TOKEN__INIT;
    uint8_t hash[FSM_JOIN_HASH_BYTES], key[FSM_JOIN_KEY_BYTES];

    memset(hash, secret, sizeof(hash));
    memset(key, machine, sizeof(key));
    body.hash = (ProtobufCBinaryData){.len = sizeof(hash), .data = hash};
    body.kind = kind;
    body.key = (ProtobufCBinaryData){.len = sizeof(key), .data = key};
    body.node_id = node_id;
    return COMMAND(USE_JOIN_TOKEN, body, now_ms);
}

struct bytes *cmd_set_notifier(enum fsm_notifier_action action, const char *name,
                               const Chronos__V1__NotifyRule *rule, int64_t now_ms) {
    Chronos__Internal__V1__SetNotifier body = CHRONOS__INTERNAL__V1__SET_NOTIFIER__INIT;
    Chronos__Internal__V1__NotifierRecord rec = CHRONOS__INTERNAL__V1__NOTIFIER_RECORD__INIT;
    uint8_t packed[256], packed_rule[2048];

    rec.address = pb_text("https://example.com/");
    rec.secret = pb_text(action == FSM_NOTIFIER_SECRET ? "whsec_2" : "whsec_1");
    body.name = pb_text(name);
    body.action = action;
    body.notifier.data = packed;
    body.notifier.len = chronos__internal__v1__notifier_record__pack(&rec, packed);
    body.rule.data = packed_rule;
    body.rule.len = rule ? chronos__v1__notify_rule__pack(rule, packed_rule) : 0;
    return COMMAND(SET_NOTIFIER, body, now_ms);
}

struct bytes *cmd_set_secret_key(uint8_t id, int64_t now_ms) {
    Chronos__Internal__V1__SetSecretKey body = CHRONOS__INTERNAL__V1__SET_SECRET_KEY__INIT;

    body.action = id ? FSM_SECRET_KEY_ROTATE : FSM_SECRET_KEY_RETIRE;
    body.id = id;
    body.material = (ProtobufCBinaryData){.data = &id, .len = 1};
    return COMMAND(SET_SECRET_KEY, body, now_ms);
}

struct bytes *cmd_set_calendar(const char *name, uint32_t weekdays, int64_t now_ms) {
    Chronos__Internal__V1__SetCalendar body = CHRONOS__INTERNAL__V1__SET_CALENDAR__INIT;

    body.name = pb_text(name);
    body.remove = weekdays == 0;
    body.weekdays = weekdays;
    return COMMAND(SET_CALENDAR, body, now_ms);
}

struct bytes *cmd_set_secret(const char *name, uint8_t key_id, int64_t now_ms) {
    Chronos__Internal__V1__SetSecret body = CHRONOS__INTERNAL__V1__SET_SECRET__INIT;
    uint8_t sealed[32] = {[FSM_SEALED_ID_BYTES - 1] = key_id};

    body.name = pb_text(name);
    body.remove = key_id == 0;
    body.sealed = (ProtobufCBinaryData){.data = sealed, .len = key_id ? sizeof(sealed) : 0};
    return COMMAND(SET_SECRET, body, now_ms);
}

struct bytes *cmd_settle(uint64_t notifier, uint64_t notice, enum fsm_notice_outcome outcome,
                         int64_t retry_after_ms, int64_t now_ms) {
    Chronos__Internal__V1__SettleNoticesItem item =
        CHRONOS__INTERNAL__V1__SETTLE_NOTICES_ITEM__INIT;

    item.notifier = notifier;
    item.notice = notice;
    item.outcome = (int32_t) outcome;
    item.why = pb_text("no answer");
    item.retry_after_ms = retry_after_ms;
    return COMMAND_OF(SETTLE_NOTICES, SettleNotices, item, now_ms);
}

struct bytes *cmd_set_feature_level(uint32_t level, int64_t now_ms) {
    Chronos__Internal__V1__SetFeatureLevel body = CHRONOS__INTERNAL__V1__SET_FEATURE_LEVEL__INIT;

    body.level = level;
    return COMMAND(SET_FEATURE_LEVEL, body, now_ms);
}

struct bytes *config_at(const uint64_t *ids, size_t count, const char *suffix) {
    Chronos__Internal__V1__RaftConfig c = CHRONOS__INTERNAL__V1__RAFT_CONFIG__INIT;
    Chronos__Internal__V1__RaftMember members[16], *pointers[16];
    char addresses[16][256];
    struct bytes *b;

    assert_true(count <= 16);
    for (size_t i = 0; i < count; i++) {
        chronos__internal__v1__raft_member__init(&members[i]);
        (void) snprintf(addresses[i], sizeof(addresses[i]), "n%llu:1%s",
                        (unsigned long long) ids[i], suffix);
        members[i].id = ids[i];
        members[i].flags = 1;
        members[i].address = addresses[i];
        pointers[i] = &members[i];
    }
    c.version = 1;
    c.members = pointers;
    c.n_members = count;
    b = bytes_new(chronos__internal__v1__raft_config__get_packed_size(&c));
    assert_non_null(b);
    (void) chronos__internal__v1__raft_config__pack(&c, b->data);
    return b;
}

struct bytes *config_of(const uint64_t *ids, size_t count) {
    return config_at(ids, count, "");
}

void fixture_config(struct fixture *x, struct bytes *config) {
    int r;

    x->err.s[0] = '\0';
    r = fsm_apply_config(x->f, fsm_applied_index(x->f) + 1, x->term, bytes_slice(config), &x->out,
                         &x->err);
    if (r < 0)
        fail_msg("fsm_apply_config: %s: %s", err_name(r), x->err.s);
    (void) bytes_unref(config);
}

static void put_local(struct kv *kv, uint64_t index, uint64_t term) {
    Chronos__Internal__V1__LocalRecord rec = CHRONOS__INTERNAL__V1__LOCAL_RECORD__INIT;
    struct kv_op op = {.key = slice_of("l", 1)};
    uint8_t packed[64];

    rec.installed_index = index;
    rec.installed_term = term;
    op.value = slice_of(packed, chronos__internal__v1__local_record__pack(&rec, packed));
    assert_int_equal(kv->ops->write(kv, &op, 1), 0);
}

struct kv *fixture_copy_store(struct kv *from, uint64_t installed_index, uint64_t installed_term) {
    struct kv *to = NULL;
    struct kv_iter *it;

    assert_int_equal(kv_mem_new(0, &to), 0);
    assert_int_equal(from->ops->iter_open(from, NULL, &it), 0);
    for (it->ops->seek(it, slice_of("", 0)); it->ops->valid(it); it->ops->next(it)) {
        struct kv_op op = {.key = it->ops->key(it), .value = it->ops->value(it)};

        if (op.key.data[0] != FSM_LOCAL_KEY)
            assert_int_equal(to->ops->write(to, &op, 1), 0);
    }
    assert_int_equal(it->ops->status(it), 0);
    it->ops->close(it);
    put_local(to, installed_index, installed_term);
    assert_int_equal(to->ops->flush(to), 0);
    return to;
}

enum fsm_code fixture_do(struct fixture *x, struct bytes *command) {
    int r = fixture_apply(x, command);

    if (r < 0)
        fail_msg("fsm_apply: %s: %s", err_name(r), x->err.s);
    (void) bytes_unref(command);
    assert_int_equal(x->out->results_count, 1);
    return x->out->results[0].code;
}

void fixture_set_level(struct fixture *x, uint32_t level) {
    fixture_ok(x, cmd_set_feature_level(level, x->now_ms));
}

void fixture_form_cluster(struct fixture *x, uint32_t node_level) {
    fixture_config(x, config_of((const uint64_t[]){1}, 1));
    fixture_ok(x, cmd_set_node(1, 0xd1, "", "", node_level, x->now_ms));
}

#define SPEC_BYTES_MAX 4096

/* Encodes the JobSpec of @job into @out, and returns its length. */
static size_t pack_job(const struct job_args *job, uint8_t out[SPEC_BYTES_MAX]) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__Unique unique = CHRONOS__V1__UNIQUE__INIT;
    Chronos__V1__Retry retry = CHRONOS__V1__RETRY__INIT;
    char ids[FSM_AFTER_MAX + 1][JOB_ID_BYTES_MAX], *after[FSM_AFTER_MAX + 1];

    spec.after = after;
    spec.n_after = job->after > 0 ? 1 : job->upstreams_count;
    assert_true(spec.n_after <= ARRAY_LEN(after));
    for (size_t i = 0; i < spec.n_after; i++) {
        job_id_format(job->after > 0 ? job->after : job->upstreams[i], ids[i]);
        after[i] = ids[i];
    }
    spec.when = (Chronos__V1__DependencyRule) job->when;
    unique.key = pb_text(job->unique);
    unique.on_conflict = job->on_conflict;
    spec.unique = job->unique ? &unique : NULL;
    spec.retry = job->retry ? &retry : NULL;
    spec.queue = pb_text(job->queue);
    spec.limit_key = pb_text(job->limit_key);
    spec.host = pb_text(job->host);
    spec.require = pb_text(job->require);
    spec.run_at_ms = job->run_at_ms;
    spec.delay_ms = job->delay_ms;
    spec.max_delay_ms = job->max_delay_ms;
    spec.head_start_ms = job->head_start_ms;
    spec.keep_ms = job->keep_ms;
    spec.queue_timeout_ms = job->queue_timeout_ms;
    spec.run_timeout_ms = job->run_timeout_ms;
    spec.total_timeout_ms = job->total_timeout_ms;
    spec.kill_grace_ms = job->kill_grace_ms;
    spec.lost_after_ms = job->lost_after_ms;
    assert_true(chronos__v1__job_spec__get_packed_size(&spec) <= SPEC_BYTES_MAX);
    return chronos__v1__job_spec__pack(&spec, out);
}

const struct fsm_result *fixture_try_job(struct fixture *x, struct job_args job) {
    Chronos__Internal__V1__SubmitJobItem item = CHRONOS__INTERNAL__V1__SUBMIT_JOB_ITEM__INIT;
    Chronos__Internal__V1__SubmitJob body = CHRONOS__INTERNAL__V1__SUBMIT_JOB__INIT;
    Chronos__Internal__V1__Caller caller = CHRONOS__INTERNAL__V1__CALLER__INIT;
    Chronos__Internal__V1__LogCommand c = LOG_COMMAND(SUBMIT_JOB, submit_job, &body);
    Chronos__Internal__V1__SubmitJobItem *items[] = {&item};
    uint8_t packed[SPEC_BYTES_MAX];

    assert_true(x->caller || !job.scoped);
    if (!job.queue)
        job.queue = x->queue;
    item.spec = (ProtobufCBinaryData){.len = pack_job(&job, packed), .data = packed};
    item.queue = pb_text(job.queue);
    item.max_attempts = job.max_attempts;
    item.idempotency_key = pb_text(job.idempotency_key);
    if (job.idempotency_key)
        item.request_hash = item.spec;
    body.items = items;
    body.n_items = 1;
    caller.name = pb_text(x->caller);
    caller.scoped = job.scoped;
    c.caller = x->caller ? &caller : NULL;
    (void) fixture_do(x, fixture_encode(&c, x->now_ms));
    return x->out->results;
}

uint64_t fixture_add_job(struct fixture *x, struct job_args job) {
    assert_int_equal(fixture_try_job(x, job)->code, FSM_OK);
    return x->out->results[0].job_seq;
}

Chronos__Internal__V1__JobRecord *fixture_read_job(struct fixture *x, uint64_t seq) {
    Chronos__Internal__V1__JobRecord *rec = NULL;

    assert_int_equal(fsm_read_job(x->f, seq, &x->arena, &rec), 0);
    return rec;
}

uint64_t fixture_newest_job(const struct fixture *x) {
    return fsm_next_seq(x->f) - 1;
}

enum fsm_code fixture_submit_spec(struct fixture *x, const Chronos__V1__JobSpec *spec) {
    return fixture_do(x, cmd_submit_spec(spec, 3, x->now_ms));
}

uint64_t fixture_add_spec(struct fixture *x, const Chronos__V1__JobSpec *spec) {
    assert_int_equal(fixture_submit_spec(x, spec), FSM_OK);
    return x->out->results[0].job_seq;
}

enum fsm_code fixture_submit_key(struct fixture *x, const char *key, const char *hash) {
    return fixture_do(x, cmd_submit("a spec", key, hash, 1, x->now_ms));
}

enum fsm_code fixture_submit(struct fixture *x, uint32_t max_attempts) {
    return fixture_do(x, cmd_submit("a spec", "", "", max_attempts, x->now_ms));
}

enum fsm_code fixture_register(struct fixture *x, const char *id, uint64_t incarnation,
                               uint32_t slots) {
    return fixture_do(x, cmd_register(id, incarnation, slots, 1, NULL, 0, x->now_ms));
}

enum fsm_code fixture_assign(struct fixture *x, uint64_t seq, const char *worker,
                             uint64_t incarnation) {
    return fixture_do(x, cmd_assign(seq, worker, incarnation, x->now_ms));
}

enum fsm_code fixture_update(struct fixture *x, uint64_t seq, uint64_t token,
                             Chronos__V1__AttemptOutcome outcome) {
    Chronos__V1__FailureReason reason =
        outcome == CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_FAILED
            ? CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_EXIT_CODE
            : CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_UNSPECIFIED;

    return fixture_do(x, cmd_update(seq, token, outcome, reason, x->now_ms));
}

void fixture_world(struct fixture *x, uint32_t slots, unsigned jobs, uint32_t max_attempts) {
    fixture_init(x, NULL);
    assert_int_equal(fixture_register(x, "w1", 7, slots), FSM_OK);
    for (unsigned i = 0; i < jobs; i++)
        assert_int_equal(fixture_submit(x, max_attempts), FSM_OK);
}

struct bytes *cmd_asked(struct bytes *command, const char *name, const char *address,
                        const char *method, int64_t now_ms) {
    Chronos__Internal__V1__Caller caller = CHRONOS__INTERNAL__V1__CALLER__INIT;
    Chronos__Internal__V1__LogCommand *c =
        chronos__internal__v1__log_command__unpack(NULL, command->len, command->data);
    struct bytes *b;

    assert_non_null(c);
    caller.name = pb_text(name);
    caller.address = pb_text(address);
    caller.method = pb_text(method);
    c->caller = &caller;
    b = fixture_encode(c, now_ms);
    c->caller = NULL;
    chronos__internal__v1__log_command__free_unpacked(c, NULL);
    (void) bytes_unref(command);
    return b;
}
