/* One attempt of this worker, whose processes are held by a keeper (worker/keeper/keeper.h).
 *
 * What it is: the worker's end of the conversation with that keeper.
 * What it is not: it knows no process and keeps no report and no journal; the owner does.
 *
 *     STARTING --a keeper has it--> KEPT --it told the end--> ENDED
 *        |                           |                         ^ ^
 *        | could not start,          | the keeper was killed   | |
 *        | or stopped before         v                         | |
 *        |                         BEREFT --nothing is left----+ |
 *        +-------------------------------------------------------+
 *
 * BEREFT: the processes that the keeper left are searched for and killed. ENDED is entered once.
 * Thread: the loop. */
#pragma once

#include "base/log.h"
#include "worker/keeper/wire.h"
#include "worker/keepers.h"
#include "worker/launch.h"
#include "worker/orphans.h"

#include <uv.h>

enum attempt_state { ATTEMPT_STARTING, ATTEMPT_KEPT, ATTEMPT_BEREFT, ATTEMPT_ENDED };
#define ATTEMPT_STATES 4

enum attempt_event {
    ATTEMPT_TAKEN,       /* a keeper has it */
    ATTEMPT_NOT_STARTED, /* no keeper could be had, or it was stopped before */
    ATTEMPT_TOLD_END,
    ATTEMPT_KEEPER_LOST,
    ATTEMPT_NOTHING_LEFT,
};
#define ATTEMPT_EVENTS 5

/* The table. The next state, or -1 when the event cannot happen in that state. */
int attempt_next(enum attempt_state state, enum attempt_event event);

struct attempt;

/* What all attempts of a worker share. Borrowed by each of them for its life. */
struct attempt_env {
    uv_loop_t *loop;
    const struct logger *log;
    const struct keepers *keepers;
    struct spares *spares;
    const struct cgroups *cgroups;
    bool no_new_privileges; /* set-user-id programs in jobs run as the worker's user */
    /* The program runs; not called for one that ends at once. */
    void (*on_runs)(void *arg, struct attempt *a);
    /* The worker could not do its part - start a process, keep output - for a reason of its own. */
    void (*on_trouble)(void *arg, const char *why);
    /* The attempt is ENDED: report it, then attempt_free. */
    void (*on_ended)(void *arg, struct attempt *a);
    void *arg;
};

/* STARTING. Takes @l. 0 or -ENOMEM (then @l stays the caller's). */
int attempt_new(const struct attempt_env *env, const struct ref *ref, struct launch *l,
                struct attempt **ret) _must_check_;
/* KEPT, by a keeper of an earlier worker process. 0 or -ENOMEM. */
int attempt_adopt(const struct attempt_env *env, const struct orphan_keeper *k,
                  struct attempt **ret) _must_check_;
/* The keeper of an ended attempt goes or becomes a spare; one of a running attempt goes on and
 * waits for the next worker. NULL allowed; returns NULL. */
struct attempt *attempt_free(struct attempt *a);

/* Start a keeper. @contact is when the cluster last knew of this worker. on_ended follows later,
 * never from inside this function, unless it fails: then the attempt is ENDED at its return,
 * without a call. 0; 1 = failed to start. */
#define ATTEMPT_E_START 1
int attempt_start(struct attempt *a, struct mono contact) _must_check_;
/* SIGTERM, and SIGKILL after the grace (at most @grace_ms_max; UINT64_MAX: the job's own). In
 * STARTING it ends the attempt at once, inside the call. */
void attempt_stop(struct attempt *a, enum keeper_cause cause, uint64_t grace_ms_max);
/* SIGKILL to all of it now: no SIGTERM, no grace. @cause is CANCELLED or DISCARDED. */
void attempt_kill(struct attempt *a, enum keeper_cause cause);
/* The cluster knows that this worker lived at @at. */
void attempt_contact(struct attempt *a, struct mono at);

const struct ref *attempt_ref(const struct attempt *a);
enum attempt_state attempt_state(const struct attempt *a);
enum keeper_cause attempt_cause(const struct attempt *a);
/* What the keeper has said last; after the end all of it holds. */
const struct keeper_state *attempt_said(const struct attempt *a);
/* The last bytes that were written, when it is ENDED. Borrowed. */
struct slice attempt_tail(const struct attempt *a);

/* Fill outcome, reason, message, exit code and times. ENDED, not DISCARDED. Strings are borrowed
 * from @a. */
void attempt_report(const struct attempt *a, Chronos__V1__AttemptReport *ret);
