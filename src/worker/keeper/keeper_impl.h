/* The keeper's insides: keeper.c (the loop, processes, time) and channel.c (the worker)
 * hold one attempt; life.c goes from one attempt to the next. */
#pragma once

#include "lib/domain/lease.h"
#include "worker/keeper/env_file.h"
#include "worker/keeper/keeper.h"
#include "worker/keeper/output.h"
#include "worker/keeper/phase.h"
#include "platform/process/cgroup.h"
#include "platform/process/spawn.h"

struct keeper {
    struct keeper_plan plan;
    enum keeper_phase phase;
    uint32_t cause; /* enum keeper_cause */

    pid_t pid; /* of the main process; 0 = none was started */
    uint64_t start_ticks;
    bool exited; /* the main process has been waited for, and `end` says how it went */
    struct spawn_exit end;
    enum spawn_step step; /* why there is no process */
    int error;
    struct errtext reason;  /* "" = none: what the job asked for and cannot have */
    const char *const *env; /* the plan's, or owned: with the variables of a file */
    struct env_file env_file;
    char *cgroup_procs; /* owned: the file by which the job joins its control group */
    bool out_of_memory;
    struct wall started, finished;
    struct output output;
    int output_fd; /* owned: what the job writes; -1 = closed */
    int output_dir_fd;
    bool directory_left;

    /* Monotonic; MONO_NEVER = not set. */
    struct mono run_end, grace_end;
    struct mono look_at; /* KILLING: when to look again for what is left */
    uint64_t look_ms;
    struct mono tell_at; /* the worker does not know yet that the program runs */
    struct lease lease;  /* the time without contact; counts on CLOCK_BOOTTIME */
    int lease_fd;        /* owned: a timer of that clock; -1 = silence ends nothing */

    int signal_fd; /* borrowed */
    int channel;   /* owned: to the worker; -1 = there is none */
    int listener;  /* owned: where the next worker comes; -1 = there is a channel, or no room */
    struct mono retry_at, forget_at;
    bool end_untold; /* the channel took no more when it was to be told */
    bool dismissed;
    bool stays; /* the worker may have another attempt for it */
    bool spent; /* it was asked to stop, or has lost its groups: it takes no other attempt */
};

/* prepare.c: before the program is started. 0 or -errno; then perhaps with a reason. */
int prepare(struct keeper *k) _must_check_;
void prepare_done(struct keeper *k); /* it was started, or will not be */

/* keeper.c. Hold the attempt of @plan until its end is recorded. True when this process can take
 * another one over the same channel. */
bool keeper_hold(const struct keeper_plan *plan, int signal_fd);
void keeper_stop(struct keeper *k, uint32_t cause, uint64_t grace_ms);
void keeper_kill(struct keeper *k, uint32_t cause);
void keeper_contact(struct keeper *k, uint64_t contact_ns);

/* channel.c */
void channel_tell(struct keeper *k, enum keeper_news news, int error);
void channel_readable(struct keeper *k);
void channel_accept(struct keeper *k);
/* What is due: telling, listening, giving up. */
void channel_on_time(struct keeper *k, struct mono now);
