/* A state machine over kv_mem and short ways to build and apply commands. Tests only. */
#pragma once

#include "base/arena.h"
#include "core/fsm/command.h"
#include "core/fsm/fsm.h"
#include "unit/core/fsm/log_commands.h"
#include "sim/fakes/kv_mem.h"

#include "chronos/v1/notify.pb-c.h"

#define O(x) CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_##x
#define S(x) CHRONOS__V1__JOB_STATE__JOB_STATE_##x
#define FAILURE_REASON(x) CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_##x
#define RULE(x) CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_##x
#define CONFLICT(x) CHRONOS__V1__UNIQUE_CONFLICT__UNIQUE_CONFLICT_##x

struct fixture {
    struct kv *kv;
    struct fsm *f;
    struct fsm_options options;
    int64_t now_ms; /* stamped on every command */
    uint64_t term;
    const struct fsm_output *out; /* of the last apply */
    struct errtext err;
    struct arena arena; /* for the records that a test reads */
    const char *queue;  /* of a job whose job_args name no queue */
    const char *caller; /* the name of the token that submits job_args, or NULL */
};

/* The initial state of a test. A field that is 0 keeps the default of fixture_init(). */
struct fixture_setup {
    struct fsm_options options;
    int64_t now_ms;
    uint64_t term;
    const char *queue;
    uint32_t node_level; /* forms a cluster of node 1, which supports this feature level */
    uint32_t level;      /* the feature level */
    uint32_t slots;      /* registers the worker w1, in incarnation 7 */
};

/* A job to submit. The fields are those of JobSpec and SubmitJobItem, unless a comment says
 * otherwise. */
struct job_args {
    const char *queue, *idempotency_key, *limit_key, *host, *require;
    const char *unique; /* the unique key */
    Chronos__V1__UniqueConflict on_conflict;
    uint64_t after; /* the only upstream job; use `upstreams` for several */
    const uint64_t *upstreams;
    size_t upstreams_count;
    int when;
    uint32_t max_attempts;
    bool retry;  /* the job has the default retry policy */
    bool scoped; /* the token of fixture.caller has a scope */
    int64_t run_at_ms, delay_ms, max_delay_ms, head_start_ms, keep_ms;
    int64_t queue_timeout_ms, run_timeout_ms, total_timeout_ms, kill_grace_ms, lost_after_ms;
};

#define JOB(...) ((struct job_args){__VA_ARGS__})

void fixture_init(struct fixture *x, const struct fsm_options *o);
/* Fails the test if a reopened state machine would differ from the live one (reopen.h). The three
 * functions below run this check before they close the state machine. */
void fixture_check_reopen(struct fixture *x);
void fixture_done(struct fixture *x);
/* Close, optionally cut the power keeping @keep batches, open again. */
void fixture_reopen(struct fixture *x);
void fixture_crash(struct fixture *x, size_t keep_unflushed);

/* Calls fixture_init(), and applies the commands that @setup describes. */
void fixture_begin(struct fixture *x, struct fixture_setup setup);
/* Checks the invariants, and calls fixture_done(). */
void fixture_end(struct fixture *x);
/* Writes the state back and reopens it, like a node that restarts. Checks the invariants before and
 * after. */
void fixture_restart(struct fixture *x);

/* Apply ready-made bytes at the next index; returns fsm_apply's result. */
int fixture_apply(struct fixture *x, const struct bytes *command);
/* Encode @cmd, stamp it with now_ms. Owned by the caller. */
struct bytes *fixture_encode(const Chronos__Internal__V1__LogCommand *cmd, int64_t now_ms);

/* @command, which is released, as @name at @address asked for it with @method. */
struct bytes *cmd_asked(struct bytes *command, const char *name, const char *address,
                        const char *method, int64_t now_ms);

/* One-item commands. The caller owns the result. */
struct bytes *cmd_submit(const char *spec, const char *key, const char *hash, uint32_t max_attempts,
                         int64_t now_ms);
struct bytes *cmd_submit_spec(const Chronos__V1__JobSpec *spec, uint32_t max_attempts,
                              int64_t now_ms);
/* Run job @seq again. */
struct bytes *cmd_retry(uint64_t seq, int64_t now_ms);
struct bytes *cmd_due(int64_t now_ms);
struct bytes *cmd_assign(uint64_t seq, const char *worker, uint64_t incarnation, int64_t now_ms);
/* A slot of @worker for the @newest job. */
struct bytes *cmd_offer(uint32_t newest, const char *worker, uint64_t incarnation, int64_t now_ms);
struct bytes *cmd_register(const char *worker, uint64_t incarnation, uint32_t slots, uint64_t node,
                           const uint64_t (*held)[2], size_t held_count, int64_t now_ms);
/* With the count of the process's hellos, and what the node had applied at this one. */
struct bytes *cmd_hello(const char *worker, uint64_t incarnation, uint32_t slots, uint64_t node,
                        uint64_t hello, uint64_t applied_index, const uint64_t (*held)[2],
                        size_t held_count, int64_t now_ms);
/* The first hello of a process at its @start in @directory, said to a node that had applied all. */
struct bytes *cmd_hello_from(const char *worker, uint64_t incarnation, uint64_t directory,
                             uint64_t start, int64_t now_ms);
struct bytes *cmd_update(uint64_t seq, uint64_t token, Chronos__V1__AttemptOutcome outcome,
                         Chronos__V1__FailureReason reason, int64_t now_ms);
/* RELEASED; @started: a process of the attempt had been started. */
struct bytes *cmd_release(uint64_t seq, uint64_t token, bool started, int64_t now_ms);
struct bytes *cmd_cancel(uint64_t seq, int64_t now_ms);
struct bytes *cmd_lose(const char *worker, uint64_t incarnation, int64_t now_ms);
/* @disk: every byte of the 16 of its disk; 0 = none is said. */
struct bytes *cmd_set_node(uint64_t node, uint8_t disk, const char *peer, const char *client,
                           uint32_t feature_max, int64_t now_ms);
/* Of @worker when it is not "", else of @node. */
struct bytes *cmd_drain(uint64_t node, const char *worker, bool on, int64_t timeout_ms,
                        int64_t now_ms);
/* A join token whose hash is all @secret, good for 15 minutes. */
struct bytes *cmd_put_join_token(uint8_t secret, enum fsm_join_kind kind, uint32_t uses,
                                 int64_t now_ms);
/* @machine: any letter of its key. */
struct bytes *cmd_use_join_token(uint8_t secret, enum fsm_join_kind kind, char machine,
                                 uint64_t node_id, int64_t now_ms);
/* Of a webhook; @rule: with FSM_NOTIFIER_RULE, may be NULL. */
struct bytes *cmd_set_notifier(enum fsm_notifier_action action, const char *name,
                               const Chronos__V1__NotifyRule *rule, int64_t now_ms);
/* Adds the data key @id, or removes the unused keys if @id is 0. */
struct bytes *cmd_set_secret_key(uint8_t id, int64_t now_ms);
/* Sets the secret @name to a value that is sealed with the key @key_id, or deletes it if that is 0.
 */
struct bytes *cmd_set_secret(const char *name, uint8_t key_id, int64_t now_ms);
/* Sets a calendar that has only @weekdays, or deletes it if that is 0. */
struct bytes *cmd_set_calendar(const char *name, uint32_t weekdays, int64_t now_ms);
struct bytes *cmd_settle(uint64_t notifier, uint64_t notice, enum fsm_notice_outcome outcome,
                         int64_t retry_after_ms, int64_t now_ms);
struct bytes *cmd_set_feature_level(uint32_t level, int64_t now_ms);
struct bytes *cmd_pause_queue(const char *name, int64_t now_ms);
struct bytes *cmd_pause_work(bool on, const char *reason, int64_t now_ms);
struct bytes *cmd_retention(const Chronos__Internal__V1__SetRetention *rules, int64_t now_ms);
/* How long the jobs of queue @name stay. */
struct bytes *cmd_keep(const char *name, int64_t remove_after_ms, uint64_t jobs_max,
                       uint64_t bytes_max, int64_t now_ms);
struct bytes *cmd_remove(uint64_t seq, int64_t now_ms);
struct bytes *cmd_forget(const char *worker, int64_t now_ms);
/* An encoded RaftConfig of voters; node 1 has the address "n1:1" and so on. Owned. */
struct bytes *config_of(const uint64_t *ids, size_t count);
/* The same with @suffix behind each address. */
struct bytes *config_at(const uint64_t *ids, size_t count, const char *suffix);
/* Apply a CONFIG entry at the next index and free it; must succeed. */
void fixture_config(struct fixture *x, struct bytes *config);
/* A second store with all records of @from but its own local one, plus a LocalRecord: what a
 * snapshot leaves. @from must be written back. */
struct kv *fixture_copy_store(struct kv *from, uint64_t installed_index, uint64_t installed_term);

/* Apply and free; the result must be 0. Returns the code of the only item. */
enum fsm_code fixture_do(struct fixture *x, struct bytes *command);
/* Like fixture_do(), but fails the test unless the code is FSM_OK. */
#define fixture_ok(x, command) assert_int_equal(fixture_do(x, command), FSM_OK)
void fixture_set_level(struct fixture *x, uint32_t level);
/* Makes node 1, which supports feature levels up to @node_level, the only voter. */
void fixture_form_cluster(struct fixture *x, uint32_t node_level);

/* Submits @job and returns the result, which is valid until the next command. */
const struct fsm_result *fixture_try_job(struct fixture *x, struct job_args job);
/* Submits @job, which must be accepted, and returns its number. */
uint64_t fixture_add_job(struct fixture *x, struct job_args job);
/* Returns the record of the job @seq, which must exist. It is allocated from x->arena. */
Chronos__Internal__V1__JobRecord *fixture_read_job(struct fixture *x, uint64_t seq);
/* Returns the number of the job that was created last. */
uint64_t fixture_newest_job(const struct fixture *x);
enum fsm_code fixture_submit_spec(struct fixture *x, const Chronos__V1__JobSpec *spec);
/* Submits @spec, which must be accepted, and returns the number of the job. */
uint64_t fixture_add_spec(struct fixture *x, const Chronos__V1__JobSpec *spec);
/* These two submit a spec that cannot be decoded. */
enum fsm_code fixture_submit_key(struct fixture *x, const char *key, const char *hash);
enum fsm_code fixture_submit(struct fixture *x, uint32_t max_attempts);
/* Worker @id of node 1, holding nothing. */
enum fsm_code fixture_register(struct fixture *x, const char *id, uint64_t incarnation,
                               uint32_t slots);
enum fsm_code fixture_assign(struct fixture *x, uint64_t seq, const char *worker,
                             uint64_t incarnation);
enum fsm_code fixture_update(struct fixture *x, uint64_t seq, uint64_t token,
                             Chronos__V1__AttemptOutcome outcome);
/* fixture_init() with worker w1 (incarnation 7, @slots) and the pending jobs 1..@jobs. */
void fixture_world(struct fixture *x, uint32_t slots, unsigned jobs, uint32_t max_attempts);
