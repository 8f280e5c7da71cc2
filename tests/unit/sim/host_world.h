/* A simulated crontab host and its node, for test_sim_hosts.c.
 *
 * host_worker.c runs the real host_cron module, and stands in for the worker's files, its mirror
 * and its session. host_oracle.c judges the starts. It knows only what the operator and the faults
 * have done, and reads none of the module's state. */
#pragma once

#include "unit/core/fsm/schedule_fixture.h"
#include "unit/core/node/node_stream.h"
#include "unit/core/node/node_world.h"

#include "base/rand.h"
#include "lib/host_cron/host_cron.h"

#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#define STEP_MS 500
#define FAULTS_MINUTES 40
#define MINUTES 160 /* the range of the host's clock, which starts in the middle */
#define RUNS_MAX 1024
#define WALL0_MS 1700000000000LL /* of node_world */
#define FIRST_MINUTE (WALL0_MS / 60000 - MINUTES / 2 + FAULTS_MINUTES / 2)
#define FOREVER INT64_MAX
#define CHECK(condition, ...)                                                                      \
    do {                                                                                           \
        if (!(condition))                                                                          \
            fail_msg(__VA_ARGS__);                                                                 \
    } while (0)
/* NODE_WORLD_LOG=1 shows the events. */
#define TRACE(format, ...)                                                                         \
    (void) (hw.traces && fprintf(stderr, "%8" PRId64 " host, minute %d:%02d " format "\n",         \
                                 world_ms(), (int) (host_wall().ms / 60000 - FIRST_MINUTE),        \
                                 (int) (host_wall().ms / 1000 % 60), __VA_ARGS__))

/* FLAKY has a retry, and MOVED changes sides. The cluster always starts REMOTE and BOOT_REMOTE.
 * DAEMON runs until it is stopped. Each entry has a file of its own. */
enum { WILD, FIXED, FLAKY, MOVED, REMOTE, BOOT, DAEMON, BOOT_REMOTE, ENTRIES };
struct sim_entry {
    const char *name, *cron;
    int64_t period; /* in minutes; 0 for @reboot */
};
extern const struct sim_entry sim_entries[ENTRIES];

/* The stops in the cluster. One is in force until its timestamp. */
enum { STOP_QUEUE, STOP_DRAIN, STOP_NODE_DRAIN, STOP_SCHEDULES, STOP_WORK, STOP_OWN };
struct stops {
    int64_t until_ms[STOP_OWN + ENTRIES];
};

/* A run that the host has started itself. */
struct run {
    int entry;
    uint64_t key;
    int64_t id, tick_s;
    int64_t end_ms;              /* 0 once it has ended */
    Chronos__V1__JobState state; /* that its job must reach, unless it is retried */
    bool is_settled;             /* the host has dropped its record */
    bool may_be_unrecorded;
};

/* The worker's data directory. */
struct host_disk {
    uint64_t start, known_boot_id;
    struct host_claim claim;
    Chronos__V1__CronRun *runs[RUNS_MAX];
    size_t runs_count;
    Chronos__Internal__V1__HostTable *schedules; /* the mirror's copy, with all entries */
    struct stops stops;                          /* those that were in force when it was read */
};

struct host_world {
    struct node_world nodes;
    struct rng rng;
    struct arena arena;
    struct zones *zones;
    bool traces, steps_clock;
    bool has_old_nodes; /* they tell the host only what feature level 6 knows */

    /* What the operator and the faults have done. Ends of faults are values of world_ms(). */
    struct stops stops;
    int64_t node_up_ms, link_up_ms, host_up_ms, thaw_ms;
    bool node_freezes; /* together with the host */
    int64_t offset_ms; /* of the host's clock */
    uint64_t boot_id;
    int64_t booted_s; /* 0 while the host is off */
    int64_t held_ms, released_ms;
    bool cron_runs, cron_has_run;
    int64_t cron_ran_ms; /* FOREVER until a worker has noticed that cron has exited */
    struct {
        bool is_present;
        uint32_t version;
        int64_t edited_ms;
    } lines[ENTRIES];

    struct host_cron *cron; /* NULL while the worker is down */
    struct host_disk disk;
    struct host_claim synced_claim, run_claim; /* the second is the copy in /run */
    struct stream stream;
    bool is_welcome, is_outdated, is_drained;
    uint64_t processes, hellos, beats;
    Chronos__V1__AttemptReport *results[RUNS_MAX]; /* of assignments, until they are acknowledged */
    size_t results_count;
    struct run runs[RUNS_MAX];
    size_t runs_count;
};
extern struct host_world hw;

static inline int64_t world_ms(void) {
    return (int64_t) (hw.nodes.now_ns / NS_PER_MS);
}

static inline struct wall host_wall(void) {
    return (struct wall){.ms = WALL0_MS + world_ms() + hw.offset_ms};
}

static inline struct fsm *host_fsm(void) {
    return replica_fsm(hw.nodes.nodes[0].replica);
}

/* ---- host_worker.c -------------------- */

void host_worker_start(void);
/* Ends the worker. One that crashes leaves its runs, and so does one with @keeps_jobs. */
void host_worker_stop(bool crashes, bool keeps_jobs);
void host_worker_disconnect(void);
/* Gives the worker the table that the mirror would make now. */
void host_worker_publish(void);
/* Runs the worker for one step. */
void host_worker_step(void);

/* ---- host_oracle.c -------------------- */

void oracle_begin(void);
/* Call this in each step, before the worker's. */
void oracle_step(void);
/* These write the ledger. */
void oracle_start(int e, int64_t tick_s, bool is_retry);
void oracle_interrupted(int e);
/* Notes that the command of a run that has a retry policy has failed. */
void oracle_failed(int e, int64_t tick_s);
/* Notes an event after which the manual lets the late ticks of @e be missed. */
void oracle_disturb(int e);
/* The worker has read the schedules, or a restore or a rollback has made the past unknown. */
void oracle_fetched(void);
void oracle_forget(bool is_restore);
/* Checks the history and the health. Returns the number of ticks. */
unsigned oracle_end(void);
