/* A worker of the simulated world, over the node's real half of the worker protocol.
 *
 * It keeps the contract of worker_service.proto: it knows what it has begun, ends by its own clock
 * what another worker may begin, and reports until it is answered. Its host is cut off, stops, and
 * starts again with its data directory or without. One of the release before ends everything when
 * its lease is over, and does not say what is gone. Thread: one. */
#pragma once

#include "lib/domain/lease.h"
#include "lib/domain/job_id.h"
#include "sim/world.h"

#include "chronos/v1/worker_service.pb-c.h"

struct world;
struct sim_node;

struct sim_attempt {
    struct sim_attempt *next;
    uint64_t seq;
    uint32_t attempt;
    uint64_t token;
    uint64_t ends_at;
    bool ended;
    bool lease_lost;       /* asked to end, which it does not: it is killed a little later */
    bool late;             /* no longer its own, but it reports all the same */
    bool outlasted;        /* the lease of its worker, and runs on */
    bool startable;        /* the host has its program, user and limits */
    bool refused;          /* it ended because it was not startable */
    bool gone;             /* it died with an earlier process, and left no result */
    int64_t lost_after_ms; /* as Assignment says it */
    int outcome;           /* once ended: Chronos__V1__AttemptOutcome */
    int reason, exit_code; /* with FAILED; reason is a Chronos__V1__FailureReason */
    uint64_t reported_on;  /* the stream, plus 1; 0 = not yet */
    bool started;          /* with RELEASED: it says that it had begun */
    size_t history;        /* of its report: place in the history plus 1; 0 = none */
};

/* A fake worker: runs attempts for a while, reports until acknowledged, sometimes dies. */
struct sim_worker {
    struct world *world;
    unsigned slot;
    char id[32];
    uint64_t incarnation;
    uint64_t hellos;            /* said so far */
    uint64_t directory, starts; /* its data directory, and how often it started there */
    bool tells_gone;            /* it knows what it has begun; else it is of the release before */
    bool others_gone; /* until it is welcomed: not what was begun before, only that it is gone */
    bool twin;        /* on another host, under the id of the first one */
    uint32_t slots;
    bool up;
    unsigned node;       /* of the session */
    unsigned next_node;  /* to be tried next; may be above the last one */
    uint64_t connect_at; /* not before */
    struct worker_session *session;
    uint64_t session_gen; /* grows with each session: messages of older ones are dropped */
    bool session_ended;   /* the node ended it; freed at the next wake */
    bool welcomed;
    uint64_t to_worker_at, from_worker_at; /* a stream keeps its order */
    uint64_t next_beat;
    uint64_t heard_at;      /* the last message of its node */
    uint64_t beats;         /* on this stream */
    struct lease lease;     /* production's arithmetic, over a clock of its own */
    struct mono hello_sent; /* by that clock */
    uint64_t lease_wake_at; /* it will look at its lease then */
    int64_t mono_ppm;       /* how much faster that clock runs than the world's */
    uint64_t silent_until;  /* stopped: hears and says nothing, loses nothing, ends nothing */
    bool stopped;           /* since then it has not looked at its lease */
    uint64_t cut_until;     /* it reaches no node, and runs on */
    struct sim_attempt *attempts;
    unsigned queued; /* messages on their way to it on this stream */
    bool full;       /* the node was told that there are too many */
    /* It ends in good order: takes nothing new, and goes when nothing is owed. */
    bool stopping;
    uint64_t stop_at;
    uint64_t stop_beat;     /* of the stream: the first that said so; 0 = none yet */
    uint64_t known_at;      /* by the leader; 0 = not yet */
    uint64_t known_by;      /* elections at stop_beat: an answer may outlive its leader */
    uint64_t nothing_after; /* no token above; 0 = not settled */
};

/* ---- sim_worker.c -------------------- */

void sim_worker_wake(struct sim_worker *wk);
void sim_worker_receive(struct sim_worker *wk, struct bytes *message);
void sim_worker_node_gone(struct sim_worker *wk);
/* For sim_worker_life.c: */
void sim_worker_wake_in(struct sim_worker *wk, uint64_t ns);
void sim_worker_leave(struct sim_worker *wk); /* its stream, if it has one */
void sim_worker_forget(struct sim_worker *wk, struct sim_attempt *a);

/* ---- sim_worker_host.c -------------------- */

struct sim_labels {
    Chronos__V1__WorkerHello__LabelsEntry entries[2], *at[2];
    char zone[2];
};
/* Sets the labels and abilities in @h, using @x as storage. Some restarts change them. */
void sim_worker_describe(const struct sim_worker *wk, struct sim_labels *x,
                         Chronos__V1__WorkerHello *h);
/* Returns false if the host lacks the program, the user or a required limit of the job @seq. */
bool sim_worker_can_start(const struct sim_worker *wk, uint64_t seq,
                          const Chronos__V1__JobSpec *spec);
uint64_t sim_worker_draw_duration_ns(struct world *w);
/* Decides how the attempt @a ends, which has run to its end. */
void sim_worker_draw_outcome(struct world *w, struct sim_attempt *a);
/* Returns one of the exit codes with which simulated jobs fail. */
uint32_t sim_worker_exit_code(struct rng *rng);

/* ---- sim_worker_life.c -------------------- */

void sim_worker_draw(struct world *w);
/* Its first process. */
void sim_worker_begin(struct sim_worker *wk);
/* kill -9, perhaps with the whole host, and then perhaps with its disk. */
void sim_worker_kill(struct sim_worker *wk);
/* It lives and reaches nobody for a while, now and then for longer than a silence is borne. */
void sim_worker_cut(struct sim_worker *wk);
/* Its host is lost with its disk, and the replacement stays out of reach for a while. */
void sim_worker_destroy(struct sim_worker *wk);
/* It ends in good order, and starts again. */
void sim_worker_stop(struct sim_worker *wk);
void sim_worker_free(struct sim_worker *wk);
/* An operator says of a lost worker with nothing running that this is so. */
void sim_worker_declare(struct world *w, struct sim_node *n);
/* For sim_worker.c: */
/* Whether something of @a may still run. */
static inline bool sim_attempt_lives(const struct sim_attempt *a) {
    return !a->ended && !a->gone;
}
/* End what must not run any longer without contact. Before everything else it does. */
void sim_worker_check_lease(struct sim_worker *wk);
void sim_worker_arm_lease(struct sim_worker *wk);
/* It must not say hello: something lives that it would not name. */
bool sim_worker_holds_back(const struct sim_worker *wk);
void sim_worker_stop_known(struct sim_worker *wk, uint64_t beat);
void sim_worker_stop_settles(struct sim_worker *wk);
/* True: it has ended, and starts again. */
bool sim_worker_stop_ends(struct sim_worker *wk);
