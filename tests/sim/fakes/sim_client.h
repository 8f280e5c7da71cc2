/* Clients of the simulated world, and their calls. Thread: one. */
#pragma once

#include "sim/world.h"

#define SIM_AFTER_MAX 3

struct world;
struct sim_node;

enum sim_op_state { OP_PENDING, OP_ACKED, OP_UNKNOWN, OP_REFUSED };

/* What the client asks of the job beyond running it: sim_wishes.c. */
struct sim_wishes {
    uint64_t after[SIM_AFTER_MAX]; /* jobs that it follows */
    unsigned after_count;
    unsigned when;  /* Chronos__V1__DependencyRule */
    unsigned place; /* 1 + its place in the table of places; 0 = any worker may have it */
    bool each;      /* one job on each worker that may */
};

struct sim_op { /* one submit and all its tries */
    unsigned number;
    unsigned key; /* number of its idempotency key, when it has one */
    bool keyed;
    bool aged; /* the key is older than what one lives */
    uint32_t max_attempts;
    enum sim_op_state state;
    unsigned tries;
    uint64_t job_seq;
    struct sim_wishes wishes;
    uint64_t more_jobs; /* of the same submit, behind job_seq */
};

struct sim_client {
    struct world *world;
    unsigned slot;
    uint64_t next_at;
    unsigned in_flight;
    uint64_t seen_index; /* newest index of an answer: its session's token (J22) */
};

/* A call of a client that is not answered yet. */
struct sim_call {
    struct sim_call *prev, *next; /* in the order of their begin */
    struct world *world;
    struct sim_op *op; /* submits; of many the first */
    unsigned count;    /* of many */
    unsigned client;
    unsigned node;
    uint64_t begun_at, answer_by;
    uint64_t committed; /* reads: what was known committed anywhere when it began */
    uint64_t job_seq;   /* reads: a job that must be there; cancels: the job */
    unsigned installs;  /* submits: of the node when it began */
    uint64_t paused_ns; /* of its node when it began: a pause is nobody's delay */
    bool clash;         /* a submit with a key that belongs to another request */
    bool must_be_there; /* reads: the job was acknowledged */
    size_t history;     /* its place in the history plus 1; 0 = none */
};

/* sim_client.c */
#define SIM_LIMITS_BYTES 80
/* What the specification of job @number says of its time, encoded, to stand behind its name: enough
 * for all that workers run here. Its length. */
size_t sim_client_limits(const struct world *w, uint64_t number, uint8_t out[SIM_LIMITS_BYTES]);
/* ---- sim_wishes.c -------------------- */

#define SIM_WISHES_BYTES 160
/* Which worlds have jobs that follow others, and which have workers with labels. */
void sim_wishes_draw(struct world *w);
/* What the new operation @op at @n asks for. */
void sim_wishes_of(const struct world *w, const struct sim_node *n, struct sim_op *op);
/* Encoded, to stand behind the rest of the specification. Its length. */
size_t sim_wishes_encode(const struct sim_op *op, uint8_t out[SIM_WISHES_BYTES]);

/* ---- sim_client.c -------------------- */

void sim_client_act(struct sim_client *c);
void sim_client_check_deadlines(struct world *w);
/* Many submits at one node. */
void sim_client_burst(struct world *w, struct sim_node *n, unsigned count);
/* One linearizable read at @n, which is up. */
void sim_client_read(struct world *w, struct sim_node *n);

/* ---- for sim_client*.c and scenarios ----------------------------------------------------------
 */

/* A call of @cl at @n begins: counted until it is answered, which must be in time. Some clients are
 * less patient than the node: *ret_deadline. */
struct sim_call *sim_call_begin(struct sim_client *cl, const struct sim_node *n,
                                struct mono *ret_deadline);
void sim_call_end(struct sim_call *c);
/* An answer: what this client has seen, and what everybody who asks later must see. */
void sim_call_answered(struct sim_call *c, uint64_t index);

/* sim_client_schedules.c */
void sim_client_keep_schedules(struct sim_client *cl, struct sim_node *n);
void sim_client_show_schedule(struct sim_client *cl, struct sim_node *n);

/* sim_client_bulk.c */
/* One call that submits so many jobs, without keys; and one that cancels the newest that were
 * acknowledged, of operation @first and later: single clients' own calls are in their histories. */
void sim_client_submit_many(struct sim_client *cl, struct sim_node *n, unsigned count);
void sim_client_cancel_many(struct sim_client *cl, struct sim_node *n, unsigned first);
