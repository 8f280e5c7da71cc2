/* The queue history across crashes and snapshots, and the alarm for stalled queues.
 *
 * Goal: every node counts each job once, and a stalled queue causes one notification and one
 * recovery, whichever node leads. Method: replicas in simulated time. They have no sender, so the
 * notifications stay in the queue, where the test reads them. */
#include "unit/core/fsm/fsm_fixture.h"
#include "unit/core/fsm/log_commands.h"
#include "unit/core/fsm/task_pause_commands.h"
#include "unit/core/node/node_snapshot_fixture.h"
#include "unit/core/node/node_stream.h"

#include "core/controllers/queues/backlog_history.h"
#include "core/controllers/queues/queue_health.h"
#include "core/node/replica_internal.h"
#include "core/storage/io.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

#define MINUTE (60 * 1000ULL)

static struct replica *leader(struct node_world *w) {
    return w->nodes[node_world_lead(w)].replica;
}

static struct answer propose(struct node_world *w, struct bytes *command) {
    struct answer a;

    assert_int_equal(node_world_propose(w, node_world_lead(w), command, 0, MONO_NEVER, &a), 0);
    node_world_settle(w);
    assert_int_equal(a.status, REPLICA_OK);
    return a;
}

/* Returns the number of the first of @n new jobs. */
static uint64_t submit(struct node_world *w, unsigned n) {
    const uint64_t first = fsm_next_seq(replica_fsm(leader(w)));

    while (n-- > 0)
        (void) propose(w, log_submit(slice_of("", 0), ""));
    return first;
}

/* Registers a worker with one slot. Returns the job that the leader assigns to it. */
static struct fsm_job start(struct node_world *w) {
    const uint64_t incarnation = replica_applied(leader(w));
    const struct fsm_job *j;

    assert_int_equal(propose(w, cmd_register("w", incarnation, 1, 0, NULL, 0, 0)).code, FSM_OK);
    j = fsm_worker_find(replica_fsm(leader(w)), "w")->first_job;
    assert_non_null(j);
    return *j;
}

static void complete(struct node_world *w, struct fsm_job j) {
    struct bytes *command = cmd_update(
        j.seq, j.fencing_token, CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_COMPLETED, 0, 0);

    assert_int_equal(propose(w, command).code, FSM_OK);
}

static void run_jobs(struct node_world *w, unsigned n) {
    while (n-- > 0) {
        (void) submit(w, 1);
        complete(w, start(w));
    }
}

static struct history_row *row_at(struct node_world *w, unsigned slot) {
    return u64map_get(&history_of(w->nodes[slot].replica)->rows,
                      fsm_backlog_hash("default", slice_of("", 0)));
}

static uint64_t completed_at(struct node_world *w, unsigned slot) {
    const struct history_row *row = row_at(w, slot);
    uint64_t sum = 0;

    for (size_t i = history_periods[2].first; row && i < HISTORY_INTERVALS; i++)
        sum += row->intervals[i][HISTORY_COMPLETED];
    return sum;
}

/* ---- the history ----------------------------------------------------------------------------- */

/* The entries after the last flush are replayed. If only the file of a flush has survived, those
 * before it are replayed too. */
static void test_replay(void **state) {
    struct node_world w;
    struct disk disk;
    struct disk_file *f;

    (void) state;
    (void) node_world_begin(&w, 1);
    run_jobs(&w, 3);
    replica_snapshot_now(leader(&w));
    node_world_settle(&w);
    run_jobs(&w, 4);
    node_world_crash(&w, 0, SIM_DISK_KEEP_NONE, 0);
    node_world_restart(&w, 0);
    run_jobs(&w, 1);
    assert_int_equal(completed_at(&w, 0), 8);

    controller_files_prepare(leader(&w));
    assert_int_equal(controller_files_write(leader(&w)), 0);
    run_jobs(&w, 2);
    node_world_crash(&w, 0, SIM_DISK_KEEP_NONE, 0);
    node_world_restart(&w, 0);
    run_jobs(&w, 1);
    assert_int_equal(completed_at(&w, 0), 11);

    /* A corrupt file costs the history, but not the node. */
    disk = leader(&w)->env.disk;
    assert_int_equal(replica_settle(leader(&w), NULL), 0);
    node_world_stop(&w, 0);
    assert_int_equal(disk.ops->open(disk.ctx, "queue-history", 0, &f), 0);
    assert_int_equal(io_write_full(&disk, f, 40, "damage", 6), 0);
    (void) io_close(&disk, f);
    node_world_restart(&w, 0);
    run_jobs(&w, 1);
    assert_int_equal(completed_at(&w, 0), 1);
    node_world_close(&w);
}

static void test_snapshot(void **state) {
    struct node_world w;
    struct lag l;

    (void) state;
    lag_begin(&l, &w, 300);
    run_jobs(&w, 5);
    submit_jobs(&w, l.leader, 300, JOB_BYTES);
    node_world_run(&w, 3000);
    assert_int_equal(completed_at(&w, l.follower), 0);
    lag_heal(&l);
    lag_wait_equal(&l);
    assert_true(w.nodes[l.follower].replica->snapshots.installed > 0);
    node_world_run(&w, 5000);
    run_jobs(&w, 2);
    node_world_run(&w, 1000);
    assert_int_equal(completed_at(&w, l.follower), 7);
    assert_memory_equal(row_at(&w, l.follower)->intervals, row_at(&w, l.leader)->intervals,
                        sizeof(row_at(&w, 0)->intervals));
    node_world_close(&w);
}

static int32_t backlog_at(struct node_world *w, size_t period, int64_t ago_ms) {
    return backlog_history_at(row_at(w, 0), &history_periods[period],
                              history_now_ms(leader(w)) - ago_ms);
}

/* The samples continue while the log has no entries, and survive a restart. */
static void test_backlog(void **state) {
    struct node_world w;
    uint64_t first;

    (void) state;
    (void) node_world_begin(&w, 1);
    first = submit(&w, 3);
    node_world_run(&w, 4 * MINUTE);
    (void) propose(&w, log_cancel(first));
    node_world_run(&w, 3 * MINUTE);
    (void) propose(&w, log_cancel(first)); /* a flush needs a new entry */
    replica_snapshot_now(leader(&w));
    node_world_settle(&w);
    node_world_crash(&w, 0, SIM_DISK_KEEP_NONE, 0);
    node_world_run(&w, 4 * MINUTE);
    node_world_restart(&w, 0);
    node_world_run(&w, MINUTE + 10000);
    assert_int_equal(backlog_at(&w, 0, MINUTE), 2);
    assert_int_equal(backlog_at(&w, 0, 3 * MINUTE), -1);
    assert_int_equal(backlog_at(&w, 0, 6 * MINUTE + 30000), 2);
    assert_int_equal(backlog_at(&w, 0, 10 * MINUTE), 3);
    assert_int_equal(backlog_at(&w, 0, 14 * MINUTE), -1);
    assert_int_equal(backlog_at(&w, 0, 70 * MINUTE), -1);
    assert_int_equal(backlog_at(&w, 2, 10 * MINUTE), 3);
    node_world_close(&w);
}

/* ---- stalled queues -------------------------------------------------------------------------- */

static void begin(struct node_world *w, unsigned nodes) {
    (void) node_world_begin(w, nodes);
    node_world_run(w, 5000);
    (void) propose(w, cmd_set_notifier(FSM_NOTIFIER_CREATE, "ops", NULL, 0));
}

static bool is_stalled(struct node_world *w) {
    return queue_health_stalled(leader(w), row_at(w, node_world_lead(w)), &(struct alarm){0}) != 0;
}

/* Checks the notifications about the queue: "+" if the alarm was raised, "-" if it has cleared. */
static void assert_notified(struct node_world *w, const char *expected) {
    struct fsm *f = replica_fsm(leader(w));
    const struct fsm_notifier *n = fsm_notifier_first(f);
    char text[64] = "";
    struct arena a;

    arena_init(&a, 1 << 20);
    for (uint64_t i = n->first; i < n->next && strlen(text) + 1 < sizeof(text); i++) {
        Chronos__Internal__V1__NoticeRecord *x;

        assert_int_equal(fsm_read_notice(f, n->number, i, &a, &x), 0);
        if (strcmp(x->alarm, "queue_stalled") == 0 &&
            strcmp(x->alarm_subject, "queue default") == 0)
            text[strlen(text)] = x->event == FSM_NOTICE_ALARM ? '+' : '-';
    }
    arena_done(&a);
    assert_string_equal(text, expected);
}

static void crash_leader(struct node_world *w) {
    const unsigned slot = node_world_lead(w);

    node_world_crash(w, slot, SIM_DISK_KEEP_NONE, 0);
    node_world_run(w, 3000);
    node_world_restart(w, slot);
    node_world_run(w, 3000);
}

static void test_stuck(void **state) {
    struct node_world w;
    uint64_t first;

    (void) state;
    begin(&w, 3);
    first = submit(&w, 20);
    node_world_run(&w, 5 * MINUTE - 5000);
    assert_false(is_stalled(&w));
    node_world_run(&w, MINUTE);
    assert_notified(&w, "+");
    for (int i = 0; i < 4; i++) {
        crash_leader(&w);
        assert_true(is_stalled(&w));
        node_world_run(&w, MINUTE);
    }
    assert_notified(&w, "+");
    for (uint64_t seq = first; seq < first + 20; seq++)
        (void) propose(&w, log_cancel(seq));
    crash_leader(&w);
    assert_false(is_stalled(&w));
    node_world_run(&w, 2 * MINUTE);
    assert_notified(&w, "+-");
    node_world_close(&w);
}

/* For @minutes, submits @in jobs and runs one in each half minute. */
static void flow(struct node_world *w, unsigned minutes, unsigned in) {
    for (unsigned i = 0; i < 2 * minutes; i++) {
        (void) submit(w, in);
        complete(w, start(w));
        node_world_run(w, MINUTE / 2);
    }
}

/* A restarted node cannot know at once whether a moving backlog grows. It reports nothing until it
 * does. */
static void test_draining_and_growing(void **state) {
    struct node_world w;

    (void) state;
    begin(&w, 1);
    (void) submit(&w, 1000);
    for (int i = 0; i < 15; i++) {
        flow(&w, 1, 0);
        assert_false(is_stalled(&w));
    }
    flow(&w, 7, 3);
    assert_notified(&w, "+");
    crash_leader(&w);
    flow(&w, 7, 3);
    assert_true(is_stalled(&w));
    assert_notified(&w, "+");
    flow(&w, 7, 0);
    assert_notified(&w, "+-");
    node_world_close(&w);
}

/* Submits @in jobs at once, and runs one in each of the next @halves half minutes. */
static void burst(struct node_world *w, unsigned in, unsigned halves) {
    (void) submit(w, in);
    while (halves-- > 0) {
        complete(w, start(w));
        node_world_run(w, MINUTE / 2);
    }
}

/* Each burst is followed by minutes in which the backlog shrinks by more than a tenth. */
static void test_bursts(void **state) {
    for (unsigned halves = 5; halves <= 20; halves += 15) {
        struct node_world w;

        begin(&w, 1);
        burst(&w, 7 * halves / 2, halves);
        for (int i = 0; i < 4; i++)
            burst(&w, halves / 2, halves);
        assert_notified(&w, "");
        for (int i = 0; i < 9; i++)
            burst(&w, halves + 3, halves);
        assert_notified(&w, "+");
        crash_leader(&w);
        for (int i = 0; i < 6; i++)
            burst(&w, halves + 3, halves);
        assert_notified(&w, "+");
        burst(&w, 0, 25);
        assert_notified(&w, "+-");
        node_world_close(&w);
    }
    (void) state;
}

/* The store flushes on its own after the recovery, so the crash replays none of the starts. */
static void test_recovery_survives_a_crash(void **state) {
    struct node_world w;

    (void) state;
    begin(&w, 1);
    (void) submit(&w, 20);
    replica_snapshot_now(leader(&w));
    node_world_run(&w, 6 * MINUTE);
    flow(&w, 2, 0);
    assert_notified(&w, "+-");
    assert_int_equal(fsm_write_back(replica_fsm(leader(&w))), 0);
    assert_int_equal(leader(&w)->kv->ops->flush(leader(&w)->kv), 0);
    crash_leader(&w);
    assert_false(is_stalled(&w));
    node_world_close(&w);
}

/* A follower restarts while the backlog is young, and must not contradict the leader's alarm. */
static void test_restarted_follower(void **state) {
    (void) state;
    for (int moves = 0; moves <= 1; moves++) {
        struct node_world w;
        unsigned slot;

        begin(&w, 3);
        slot = (node_world_lead(&w) + 1) % 3;
        (void) submit(&w, 100);
        for (int minute = 0; minute < 7; minute++) {
            if (minute == 4) {
                node_world_crash(&w, slot, SIM_DISK_KEEP_NONE, 0);
                node_world_restart(&w, slot);
            }
            if (moves)
                flow(&w, 1, 3);
            else
                node_world_run(&w, MINUTE);
        }
        assert_notified(&w, "+");
        /* It has the alarm too or, if it cannot know yet, leaves the reported alarm as it is. */
        assert_true(queue_health_stalled(w.nodes[slot].replica, row_at(&w, slot),
                                         &(struct alarm){0}) != 0 ||
                    (moves && queue_health_is_undecided(row_at(&w, slot))));
        node_world_close(&w);
    }
}

/* Cancellations neither prevent the alarm nor clear it. */
static void test_cancellations(void **state) {
    struct node_world w;
    uint64_t first;

    (void) state;
    begin(&w, 1);
    first = submit(&w, 20);
    for (uint64_t i = 0; i < 14; i++) {
        (void) propose(&w, log_cancel(first + i));
        node_world_run(&w, MINUTE);
        assert_true(i < 5 || is_stalled(&w));
    }
    assert_notified(&w, "+");
    flow(&w, 2, 0);
    assert_notified(&w, "+-");
    node_world_close(&w);
}

static void test_paused(void **state) {
    struct node_world w;

    (void) state;
    begin(&w, 1);
    (void) submit(&w, 3);
    (void) propose(&w, cmd_pause_work(true, "", 0));
    node_world_run(&w, 10 * MINUTE);
    assert_false(is_stalled(&w));
    (void) propose(&w, cmd_pause_work(false, "", 0));
    node_world_run(&w, 4 * MINUTE);
    assert_false(is_stalled(&w));
    (void) propose(&w, cmd_pause_queue("default", 0));
    node_world_run(&w, 10 * MINUTE);
    assert_notified(&w, "");
    node_world_close(&w);
}

/* A backlog of jobs that take ten minutes each is draining. */
static void test_long_jobs(void **state) {
    struct node_world w;
    uint64_t first;

    (void) state;
    node_world_init(&w, 1);
    w.options.worker_lease_ns = w.options.worker_lost_after_ns = 3600 * NS_PER_S;
    node_world_open(&w);
    node_world_run(&w, 5000);
    first = submit(&w, 50);
    for (int i = 0; i < 3; i++) {
        const struct fsm_job j = start(&w);

        node_world_run(&w, 10 * MINUTE);
        assert_false(is_stalled(&w));
        complete(&w, j);
        node_world_run(&w, 5000);
        assert_false(is_stalled(&w));
    }
    node_world_run(&w, 51 * MINUTE);
    assert_true(is_stalled(&w));

    /* The worker is lost by now. While no job is running, their duration does not matter. */
    assert_int_equal(fsm_queue_find(replica_fsm(leader(&w)), "default")->running, 0);
    for (uint64_t seq = first + 3; seq < first + 50; seq++)
        (void) propose(&w, log_cancel(seq));
    node_world_run(&w, MINUTE);
    assert_false(is_stalled(&w));
    (void) submit(&w, 3);
    node_world_run(&w, 6 * MINUTE);
    assert_true(is_stalled(&w));
    node_world_close(&w);
}

static uint64_t submit_spec(struct node_world *w, const Chronos__V1__JobSpec *spec) {
    const uint64_t seq = fsm_next_seq(replica_fsm(leader(w)));

    assert_int_equal(propose(w, cmd_submit_spec(spec, 100, 0)).code, FSM_OK);
    return seq;
}

/* The first job of a key is snoozed for an hour, so no job is ready. */
static void test_blocked_key(void **state) {
    Chronos__Internal__V1__UpdateJobStatus snooze = CHRONOS__INTERNAL__V1__UPDATE_JOB_STATUS__INIT;
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__Unique unique = CHRONOS__V1__UNIQUE__INIT;
    struct node_world w;
    struct alarm alarm;

    (void) state;
    begin(&w, 3);
    unique.key = pb_text("K");
    unique.on_conflict = CONFLICT(WAIT);
    spec.unique = &unique;
    snooze.job_seq = submit_spec(&w, &spec);
    (void) submit_spec(&w, &spec);
    snooze.fencing_token = start(&w).fencing_token;
    snooze.outcome = O(SNOOZED);
    snooze.retry_after_ms = 60 * MINUTE;
    assert_int_equal(propose(&w, COMMAND(UPDATE_JOB_STATUS, snooze, 0)).code, FSM_OK);
    node_world_run(&w, 4 * MINUTE);
    assert_false(is_stalled(&w));
    node_world_run(&w, 27 * MINUTE);
    crash_leader(&w);
    assert_true(queue_health_stalled(leader(&w), row_at(&w, node_world_lead(&w)), &alarm));
    assert_non_null(strstr(alarm.cause, "job j11 has blocked"));
    (void) propose(&w, log_cancel(snooze.job_seq));
    node_world_run(&w, MINUTE);
    assert_notified(&w, "+-");
    node_world_close(&w);
}

/* A long job raises the alarm no sooner for a job with its unique key than for one that waits for a
 * slot. Neither the time before the submit nor the delay of the waiting job counts. */
static void test_long_job_with_a_key(void **state) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__Unique unique = CHRONOS__V1__UNIQUE__INIT;
    struct node_world w;

    (void) state;
    node_world_init(&w, 1);
    w.options.worker_lease_ns = w.options.worker_lost_after_ns = 7200 * NS_PER_S;
    node_world_open(&w);
    node_world_run(&w, 5000);
    unique.key = pb_text("K");
    unique.on_conflict = CONFLICT(WAIT);
    spec.unique = &unique;
    (void) submit_spec(&w, &spec);
    (void) start(&w);
    node_world_run(&w, 31 * MINUTE);
    spec.delay_ms = 3 * MINUTE;
    (void) submit_spec(&w, &spec);
    node_world_run(&w, 32 * MINUTE);
    assert_false(is_stalled(&w));
    node_world_run(&w, 2 * MINUTE);
    assert_true(is_stalled(&w));
    node_world_close(&w);
}

static uint64_t demand(struct node_world *w) {
    const struct fsm *f = replica_fsm(leader(w));

    return fsm_queue_demand(f, fsm_queue_find(f, "default"), replica_wall(leader(w)).ms);
}

static void limit_keys(struct node_world *w, int64_t period_ms) {
    Chronos__Internal__V1__SetQueue set = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;

    set.name = pb_text("default");
    set.fields = 1U << 25;
    set.key_rate_starts = 1;
    set.key_rate_period_ms = period_ms;
    assert_int_equal(propose(w, COMMAND(SET_QUEUE, set, 0)).code, FSM_OK);
}

/* Jobs that wait for their key's rate are no backlog. A job that it admits needs a worker. */
static void test_limited_key(void **state) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    struct node_world w;

    (void) state;
    begin(&w, 1);
    limit_keys(&w, 10 * MINUTE);
    spec.limit_key = pb_text("a");
    for (int i = 0; i < 5; i++)
        (void) submit_spec(&w, &spec);
    complete(&w, start(&w));
    node_world_run(&w, 9 * MINUTE);
    assert_int_equal(demand(&w), 0);
    node_world_run(&w, 5 * MINUTE);
    assert_int_equal(demand(&w), 1);
    assert_notified(&w, "");
    node_world_run(&w, 3 * MINUTE);
    assert_notified(&w, "+");
    node_world_close(&w);
}

static bool lacks_worker(struct node_world *w) {
    return node_alarm(leader(w), ALARM_NO_WORKER)->cause[0] != '\0';
}

/* Both alarms come later by scale_up_within_ms, which does not count the time without demand. */
static void test_scale_up(void **state) {
    Chronos__Internal__V1__SetQueue set = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    struct node_world w;
    struct stream s;

    (void) state;
    begin(&w, 1);
    set.name = pb_text("default");
    set.fields = 1U << 28;
    set.scale_up_within_ms = 3 * MINUTE;
    assert_int_equal(propose(&w, COMMAND(SET_QUEUE, set, 0)).code, FSM_OK);
    node_world_run(&w, 2 * MINUTE);
    spec.require = pb_text("gpu");
    (void) submit_spec(&w, &spec);
    stream_open(&s, leader(&w));
    stream_hello(&s, "unlabelled", 1, 1);
    for (uint64_t second = 2; second <= 250; second += 2) {
        node_world_run(&w, 2000);
        stream_beat(&s, second);
        if (second <= 230)
            assert_false(lacks_worker(&w));
    }
    assert_true(lacks_worker(&w));
    stream_close(&s);
    node_world_run(&w, 4 * MINUTE - 20000);
    assert_false(is_stalled(&w));
    node_world_run(&w, 20000);
    assert_true(is_stalled(&w));
    node_world_close(&w);
}

static const char *rate_keys_alarm(struct node_world *w) {
    static char text[ALARM_TEXT_BYTES];

    return alarm_text(node_alarm(leader(w), ALARM_RATE_KEYS_FULL), text);
}

/* A full table raises an alarm only while a key waits, and the alarm clears without any start. */
static void test_rate_keys_full(void **state) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    struct node_world w;

    (void) state;
    node_world_init(&w, 1);
    w.options.fsm.rate_keys_max = 1;
    node_world_open(&w);
    (void) node_world_lead(&w);
    node_world_run(&w, 5000);
    limit_keys(&w, MINUTE);
    spec.limit_key = pb_text("a");
    (void) submit_spec(&w, &spec);
    complete(&w, start(&w));
    node_world_run(&w, 2000);
    assert_string_equal(rate_keys_alarm(&w), "");
    spec.limit_key = pb_text("b");
    (void) submit_spec(&w, &spec);
    node_world_run(&w, 2000);
    assert_non_null(strstr(rate_keys_alarm(&w), "rate_keys_full: jobs with new limit keys wait"));
    assert_int_equal(demand(&w), 0);
    node_world_run(&w, MINUTE);
    assert_string_equal(rate_keys_alarm(&w), "");
    assert_int_equal(demand(&w), 1);
    node_world_close(&w);
}

static bool is_failing(struct node_world *w) {
    return queue_health_failing(leader(w), row_at(w, node_world_lead(w)), &(struct alarm){0}) != 0;
}

/* Jobs that an open circuit holds back are still being retried after their delay has passed. */
static void test_outage_with_an_open_circuit(void **state) {
    Chronos__Internal__V1__SetQueue set = CHRONOS__INTERNAL__V1__SET_QUEUE__INIT;
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    Chronos__V1__Retry retry = CHRONOS__V1__RETRY__INIT;
    struct node_world w;

    (void) state;
    begin(&w, 1);
    set.name = pb_text("default");
    set.fields = 1U << 20;
    set.breaker_failures = 5;
    set.breaker_cooldown_ms = 60 * MINUTE;
    assert_int_equal(propose(&w, COMMAND(SET_QUEUE, set, 0)).code, FSM_OK);
    retry.times = 3;
    retry.delay_ms = MINUTE;
    spec.retry = &retry;
    for (int i = 0; i < 5; i++) {
        struct fsm_job j;

        (void) submit_spec(&w, &spec);
        j = i == 0 ? start(&w) : *fsm_worker_find(replica_fsm(leader(&w)), "w")->first_job;
        (void) propose(&w, cmd_update(j.seq, j.fencing_token, O(FAILED),
                                      CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_EXIT_CODE, 0));
    }
    node_world_run(&w, 4 * MINUTE);
    assert_int_equal(fsm_queue_find(replica_fsm(leader(&w)), "default")->open_circuits, 1);
    assert_int_equal(row_at(&w, 0)->health.retrying, 5);
    assert_false(is_failing(&w));
    node_world_run(&w, MINUTE + 5000);
    assert_true(is_failing(&w));
    node_world_close(&w);
}

static uint64_t submit_task(struct node_world *w, Chronos__V1__JobSpec spec) {
    Chronos__V1__Task task = CHRONOS__V1__TASK__INIT;

    task.name = pb_text("charge");
    spec.payload_case = CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK;
    spec.task = &task;
    return submit_spec(w, &spec);
}

static int64_t task_failing_since(struct node_world *w) {
    const struct history_row *row = u64map_get(
        &history_of(leader(w))->rows, fsm_backlog_hash("default", slice_of_text("charge")));

    return queue_health_failing(leader(w), row, &(struct alarm){0});
}

static bool is_task_failing(struct node_world *w) {
    return task_failing_since(w) != 0;
}

/* Resubmitted tasks raise the alarm of a task whose jobs are all being retried, but only with
 * as_retry. Cancelling them clears it. */
static void test_resubmissions(void **state) {
    Chronos__V1__Resubmission prior = CHRONOS__V1__RESUBMISSION__INIT;
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    struct node_world w;

    (void) state;
    prior.failures = 1;
    spec.resubmission = &prior;
    spec.delay_ms = 60 * MINUTE;
    for (prior.as_retry = 0; prior.as_retry <= 1; prior.as_retry++) {
        begin(&w, 1);
        for (int i = 0; i < 5; i++)
            (void) submit_task(&w, spec);
        node_world_run(&w, 4 * MINUTE);
        assert_false(is_task_failing(&w));
        node_world_crash(&w, 0, SIM_DISK_KEEP_NONE, 0);
        node_world_restart(&w, 0);
        node_world_run(&w, MINUTE + 5000);
        assert_int_equal(is_task_failing(&w), prior.as_retry);
        for (uint64_t seq = 1; seq <= 5; seq++)
            assert_int_equal(propose(&w, cmd_cancel(seq, 0)).code, FSM_OK);
        assert_false(is_task_failing(&w));
        node_world_close(&w);
    }
}

/* Cancels the running job @seq as its worker. */
static void withdraw(struct node_world *w, uint64_t seq) {
    Chronos__Internal__V1__UpdateJobStatus item = CHRONOS__INTERNAL__V1__UPDATE_JOB_STATUS__INIT;

    item.job_seq = seq;
    item.fencing_token = fsm_job_find(replica_fsm(leader(w)), seq)->fencing_token;
    item.outcome = CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_CANCELLED;
    item.reason = CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_START;
    item.unrepeatable = true;
    assert_int_equal(propose(w, COMMAND(UPDATE_JOB_STATUS, item, 0)).code, FSM_OK);
}

/* A worker withdraws a job that it has resubmitted, and also one that is revoked or has expired.
 * Only the first kind is still being retried. */
static void test_withdrawn_resubmissions(void **state) {
    Chronos__V1__Resubmission prior = CHRONOS__V1__RESUBMISSION__INIT;
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    struct node_world w;

    (void) state;
    begin(&w, 1);
    prior.failures = 1;
    prior.as_retry = true;
    spec.resubmission = &prior;
    for (int i = 0; i < 5; i++)
        (void) submit_task(&w, spec);
    node_world_run(&w, 6 * MINUTE);
    assert_int_equal(propose(&w, cmd_register_app(replica_applied(leader(&w)), 0)).code, FSM_OK);
    prior.failures = 2;
    for (uint64_t seq = 1; seq <= 5; seq++) {
        (void) submit_task(&w, spec);
        withdraw(&w, seq);
    }
    for (uint64_t seq = 6; seq <= 10; seq++) {
        assert_true(is_task_failing(&w));
        withdraw(&w, seq);
    }
    assert_false(is_task_failing(&w));
    node_world_close(&w);
}

/* Further failures do not move the start of an outage. */
static void test_start_of_an_outage(void **state) {
    Chronos__V1__Resubmission prior = CHRONOS__V1__RESUBMISSION__INIT;
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    struct node_world w;
    int64_t since_ms[2];

    (void) state;
    begin(&w, 1);
    prior.as_retry = true;
    spec.resubmission = &prior;
    spec.delay_ms = 60 * MINUTE;
    for (prior.failures = 1; prior.failures <= 2; prior.failures++) {
        for (int i = 0; i < 5; i++)
            (void) submit_task(&w, spec);
        node_world_run(&w, 6 * MINUTE);
        since_ms[prior.failures - 1] = task_failing_since(&w);
    }
    assert_int_not_equal(since_ms[0], 0);
    assert_int_equal(since_ms[1], since_ms[0]);
    node_world_close(&w);
}

/* Quiet jobs raise no alarm by waiting or by failing, and do not hide a later job of their task. */
static void test_quiet_jobs(void **state) {
    Chronos__V1__JobSpec spec = CHRONOS__V1__JOB_SPEC__INIT;
    struct node_world w;
    struct stream s;
    uint64_t beat = 0;

    (void) state;
    begin(&w, 1);
    stream_open(&s, leader(&w));
    stream_hello(&s, "w", 1, 4);
    spec.quiet = true;
    for (int i = 0; i < 10; i++) {
        spec.queue_timeout_ms = i < 8 ? 1000 : 0;
        (void) submit_task(&w, spec);
    }
    for (spec.quiet = 1; spec.quiet >= 0; spec.quiet--) {
        (void) submit_task(&w, spec);
        for (int second = 0; second < 7 * 60; second++) {
            while (s.count > 0)
                chronos__v1__node_message__free_unpacked(s.got[--s.count], NULL);
            stream_beat(&s, ++beat);
            node_world_run(&w, 1000);
        }
        fsm_check_invariants(replica_fsm(leader(&w)));
        assert_false(is_task_failing(&w));
        assert_int_equal(node_alarm(leader(&w), ALARM_NO_WORKER)->cause[0] != '\0', !spec.quiet);
        assert_int_equal(is_stalled(&w), !spec.quiet);
    }
    assert_int_equal(
        fsm_jobs_count(replica_fsm(leader(&w)), CHRONOS__V1__JOB_STATE__JOB_STATE_FAILED), 8);
    assert_null(strstr(node_alarm(leader(&w), ALARM_NO_WORKER)->cause, "other job"));
    stream_close(&s);
    node_world_close(&w);
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_replay),
                                       cmocka_unit_test(test_snapshot),
                                       cmocka_unit_test(test_backlog),
                                       cmocka_unit_test(test_stuck),
                                       cmocka_unit_test(test_draining_and_growing),
                                       cmocka_unit_test(test_bursts),
                                       cmocka_unit_test(test_restarted_follower),
                                       cmocka_unit_test(test_cancellations),
                                       cmocka_unit_test(test_paused),
                                       cmocka_unit_test(test_long_jobs),
                                       cmocka_unit_test(test_recovery_survives_a_crash),
                                       cmocka_unit_test(test_blocked_key),
                                       cmocka_unit_test(test_limited_key),
                                       cmocka_unit_test(test_long_job_with_a_key),
                                       cmocka_unit_test(test_rate_keys_full),
                                       cmocka_unit_test(test_outage_with_an_open_circuit),
                                       cmocka_unit_test(test_resubmissions),
                                       cmocka_unit_test(test_start_of_an_outage),
                                       cmocka_unit_test(test_withdrawn_resubmissions),
                                       cmocka_unit_test(test_quiet_jobs),
                                       cmocka_unit_test(test_scale_up)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
