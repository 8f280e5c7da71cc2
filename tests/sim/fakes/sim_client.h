/* Clients of the simulated world, and their calls. Thread: one. */
#pragma once

#include "sim/world.h"

#include "chronos/internal/v1/command.pb-c.h"

struct world;
struct sim_node;

enum sim_op_state { OP_PENDING, OP_ACKED, OP_UNKNOWN, OP_REFUSED };

struct sim_op { /* one submit and all its tries */
    unsigned number;
    unsigned key; /* number of its idempotency key, when it has one */
    bool keyed;
    bool aged;   /* the key is older than what one lives */
    bool scoped; /* the token of its client is limited to some queues */
    Chronos__Internal__V1__SubmitJobItem item; /* without the key */
    enum sim_op_state state;
    unsigned tries;
    uint64_t job_seq;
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

/* ---- sim_client.c -------------------- */

/* Starts the next operation with @spec, whose name it replaces. There must be room for it. */
struct sim_op *sim_op_new(struct world *w, Chronos__V1__JobSpec *spec);
/* Finds the operation that submitted the encoded @spec. Returns false if none did. */
bool sim_op_number_of(struct slice spec, unsigned *ret);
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
/* One call that submits so many jobs for @host ("" for any), without keys; and one that cancels the
 * newest that were acknowledged, of operation @first and later: single clients' own calls are in
 * their histories. */
void sim_client_submit_many(struct sim_client *cl, struct sim_node *n, unsigned count,
                            const char *host);
void sim_client_cancel_many(struct sim_client *cl, struct sim_node *n, unsigned first,
                            unsigned end);
