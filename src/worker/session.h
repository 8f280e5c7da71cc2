/* The worker's one stream to a node, and moving on when that node is gone.
 *
 * What it is: the connection's life: which node, when to give up on it, heartbeats, the lease.
 * What it is not: it knows no attempt and no report; the owner builds the hello and reads messages.
 *
 *                     start                opened             welcome
 *     DISCONNECTED ---------> CONNECTING ---------> HELLO_SENT --------> ACTIVE
 *                              ^   |                  |                   |
 *                              |   | cannot open      | ended, or no      | ended, silent for
 *                     delay    |   v                  | answer in time    | 1.5 heartbeats,
 *                     over     |  BACKOFF <-----------+<------------------+ or abandoned
 *     any state -- stop --> STOPPING (last)
 *
 * Each ended stream moves on to the next address, so that a dead node costs 50 ms; but one that
 * ended because another process uses the worker's id comes back to the same node, after a long
 * delay: a node that does not know of the other one would let them evict each other in turns.
 * Addresses are those of the options and then those of the last welcome. Invariant: a stream exists
 * only in HELLO_SENT and ACTIVE. Thread: the loop. */
#pragma once

#include "lib/job/lease.h"
#include "base/arena.h"
#include "base/log.h"
#include "base/rand.h"
#include "net/rpc/rpc_client.h"
#include "worker/ref.h"

/* A WorkerMessage whose body is @body, for example WORKER_MESSAGE(HELLO, hello, &hello). */
#define WORKER_MESSAGE(CASE, field, body)                                                          \
    ((Chronos__V1__WorkerMessage){                                                                 \
        PROTOBUF_C_MESSAGE_INIT(&chronos__v1__worker_message__descriptor),                         \
        .body_case = CHRONOS__V1__WORKER_MESSAGE__BODY_##CASE, .field = (body)})

enum session_state {
    SESSION_DISCONNECTED,
    SESSION_CONNECTING,
    SESSION_HELLO_SENT,
    SESSION_ACTIVE,
    SESSION_BACKOFF,
    SESSION_STOPPING,
};
#define SESSION_STATES 6

#define SESSION_ADDRESSES_MAX 64
#define SESSION_ADDRESS_BYTES_MAX 256
#define SESSION_BACKOFF_MS_MIN 50
#define SESSION_BACKOFF_MS_MAX 1000
/* Somebody else is connected under this worker's id: knocking changes nothing. */
#define SESSION_TAKEN_MS_MIN 5000
#define SESSION_TAKEN_MS_MAX 10000
#define SESSION_WELCOME_TIMEOUT_MS 3000
#define SESSION_HEARTBEAT_MS_DEFAULT 5000

struct session_callbacks {
    /* Returns why the owner lacks its credentials, or NULL. The session does not connect until it
     * has them, and then reads CHRONOS_TLS_* again. May be NULL. */
    const char *(*obstacle)(void *arg);
    /* A packed WorkerMessage with the hello, as a new reference; NULL when memory is out. */
    struct bytes *(*hello)(void *arg);
    uint32_t (*running)(void *arg);
    /* The owner is stopping and takes no more work: said in every heartbeat. */
    bool (*draining)(void *arg);
    /* Sets the problems that a heartbeat reports. Its parts are borrowed, or allocated in @a. */
    void (*describe)(void *arg, struct arena *a, Chronos__V1__WorkerHeartbeat *io);
    void (*on_welcome)(void *arg, const Chronos__V1__NodeWelcome *m);
    /* Any other message, heartbeat acknowledgements too; borrowed for the call. */
    void (*on_message)(void *arg, const Chronos__V1__NodeMessage *m);
    void (*on_writable)(void *arg);
    /* The connection to @node has failed or ended. May be NULL. */
    void (*on_failure)(void *arg, const char *node, const char *why);
    /* The node has rejected the hello, as that of a copy if @as_copy is true. May be NULL. */
    void (*on_rejected)(void *arg, bool as_copy);
    /* An ACTIVE session is over. */
    void (*on_lost)(void *arg);
    /* @node refused or ended the session because another process uses this worker's id. */
    void (*on_taken)(void *arg, const char *node);
};

struct session;

/* @addresses are copied. 0, -errno, -ENOMEM, ERR_LIMIT (more than SESSION_ADDRESSES_MAX). */
int session_new(uv_loop_t *loop, const struct logger *log, const char *const *addresses,
                size_t addresses_count, uint64_t seed, const struct session_callbacks *cb,
                void *arg, struct session **ret, struct errtext *reterr) _must_check_;
/* STOPPING first when it is not yet. Handles close asynchronously: run the loop once more. */
struct session *session_free(struct session *s);

/* Its first line is the token that each new stream shows; there need not be such a file yet.
 * Borrowed for life. Without it CHRONOS_TOKEN counts. */
void session_set_token_file(struct session *s, const char *path);
/* Makes the first address follow the local node whose data directory is @dir: it is read again
 * before each connection to it. If that address is empty, the session waits until the node has run,
 * and then uses its certificates. A worker that starts while that node is down moves to it once it
 * is up. @dir is borrowed for the life of the session, and may be NULL. */
void session_set_node_dir(struct session *s, const char *dir);
/* Adds the addresses in the file @path, and saves the cluster's addresses there whenever a node
 * reports them. After a restart, the worker then finds its cluster even if all nodes of the options
 * were replaced. With a local node, they apply only while it is in the same cluster, so call
 * session_set_node_dir() first. @path is borrowed for the life of the session. */
void session_set_nodes_file(struct session *s, const char *path);
void session_start(struct session *s);
/* Half-close and cancel the stream; nothing is called back afterwards. */
void session_stop(struct session *s);
/* End the stream and move on: after a lease was given up, or a node broke the protocol. */
void session_abandon(struct session *s, const char *why);

/* Whether the owner takes work has changed, or it was just given some that it does not take: say so
 * with a heartbeat now. */
void session_tell(struct session *s);
/* The leader has acknowledged a heartbeat that said so; also true when it takes this worker for
 * lost or has never known it. */
bool session_drain_known(const struct session *s);

/* How long to wait after a session's end; for session.c and its tests. @taken: how often in a row
 * the id was in use; once may be the stream of this worker's own dead predecessor. */
uint64_t session_delay_ms(struct rng *rng, uint64_t backoff_ms, unsigned taken);

enum session_state session_state(const struct session *s);
/* Whether the table has the edge; for tests. */
bool session_edge(enum session_state from, enum session_state to);
struct lease *session_lease(struct session *s);
/* The present or next node: "host:port". */
const char *session_node(const struct session *s);
/* Writes that address and up to @count_max - 1 others to @out, separated by commas. */
void session_addresses(const struct session *s, size_t count_max, char *out, size_t bytes);

/* Send one message (takes a reference). 0; 1 = sent, but hold back until on_writable, or not ACTIVE
 * (dropped: the next stream repeats what matters). Errors end the stream by themselves. */
int session_send(struct session *s, struct bytes *message);
/* Pack and send. The same results. */
int session_send_pb(struct session *s, const Chronos__V1__WorkerMessage *m);
struct bytes *session_pack(const Chronos__V1__WorkerMessage *m) _must_check_;
