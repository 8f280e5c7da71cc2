/* Keeps the queue history (history.h) across restarts, and fills its gaps from the other nodes.
 *
 * The file records the last entry that it includes, so entries that are replayed after a restart
 * count once. A node misses entries if it installs a snapshot, or if its state store was ahead of
 * the file at a crash. After a restart or an installation, it therefore fetches the history of each
 * other member once, in parts. It merges a part only when it has itself counted all the entries
 * that the part includes, because it would otherwise count some of them again. Thread: the loop. */
#include "core/controllers/queues/history.h"

#include "base/codec.h"
#include "core/controllers/controllers.h"
#include "core/node/peer_calls.h"

#define PARTS 16 /* keeps each reply below about 300 KiB */
#define PART_BYTES_MAX ((size_t) 4 * 1024 * 1024)
#define INDEX_BYTES 8 /* the file and each part start with the last entry that they include */
#define CALL_TIMEOUT_MS 10000
#define RETRY_MS 500
#define EXPIRE_EACH_MS 60000
#define CODE_UNIMPLEMENTED 12
#define CODE_INTERNAL 13

struct history_sync {
    struct history history;
    bool observing;
    struct mono expire_at;
    /* Fetching. The members take turns in the order of their ids. */
    bool wanted;
    uint64_t fetched[RAFT_NODES_MAX]; /* the members whose history has been merged */
    size_t fetched_count;
    uint64_t peer; /* the member that was called last */
    uint8_t part;  /* its next part */
    uint64_t call; /* the call in progress, or 0 */
    struct mono retry_at;
    struct bytes *received; /* a part that is not merged yet */
};

static struct history_sync *sync_of(const struct replica *r) {
    return controller_state(r, &history_controller);
}

struct history *history_of(const struct replica *r) {
    return &sync_of(r)->history;
}

int64_t history_now_ms(struct replica *r) {
    const struct fsm *f = replica_fsm(r);

    return MAX(replica_wall(r).ms, fsm_last_now_ms(f)) - fsm_clock_steps_ms(f);
}

static uint64_t counted_index(const struct replica *r) {
    return MAX(history_of(r)->counted_index, replica_applied(r));
}

static int encode(struct replica *r, unsigned part, unsigned parts, struct buf *out) {
    uint8_t index[INDEX_BYTES];
    int rc;

    put_le64(index, counted_index(r));
    rc = buf_append(out, index, sizeof(index));
    return rc < 0 ? rc : history_encode(history_of(r), part, parts, out);
}

/* @content has at least INDEX_BYTES. @from is the id of the node that has encoded it. */
static void merge(struct replica *r, struct slice content, uint64_t from) {
    const struct slice rows = slice_of(content.data + INDEX_BYTES, content.len - INDEX_BYTES);

    if (history_merge(history_of(r), rows) < 0)
        log_warn(replica_env(r)->log, "ignoring a malformed part of the queue history", "node=%llu",
                 (unsigned long long) from);
}

/* ---- the file -------------------------------------------------------------------------------- */

static int save(struct replica *r, struct buf *out) {
    return history_of(r)->rows.count > 0 ? encode(r, 0, 1, out) : 0;
}

static void load(struct replica *r, struct slice content) {
    if (content.len < INDEX_BYTES)
        return;
    history_of(r)->counted_index = get_le64(content.data);
    merge(r, content, replica_settings(r)->id);
}

/* ---- other nodes ----------------------------------------------------------------------------- */

static bool serve(struct replica *r, uint64_t from, const Chronos__Internal__V1__PeerCall *call) {
    _cleanup_(buf_done) struct buf out = {.max = PART_BYTES_MAX};
    bool ok;

    if (call->kind != PEER_CALL_HISTORY)
        return false;
    ok = call->body.len == 1 && encode(r, call->body.data[0], PARTS, &out) == 0;
    peer_calls_reply(r, from, call->id, ok ? 0 : CODE_INTERNAL, "",
                     slice_of(out.data, ok ? out.len : 0), false);
    return true;
}

static void finish_peer(struct history_sync *s) {
    s->part = 0;
    s->fetched[s->fetched_count++] = s->peer;
}

static void on_part(void *arg, uint32_t code, struct slice body, bool more) {
    struct replica *r = arg;
    struct history_sync *s = sync_of(r);

    if (more)
        return;
    s->call = 0;
    if (code == 0 && body.len >= INDEX_BYTES)
        s->received = bytes_copy(body.data, body.len);
    if (s->received)
        return;
    s->part = 0;
    s->retry_at = mono_add_ms(replica_iteration_at(r), RETRY_MS);
}

/* Returns the member after s->peer whose history is still to be fetched, or 0. */
static uint64_t next_peer(const struct replica *r, const struct history_sync *s) {
    const struct raft_config *config = raft_config_latest(replica_raft(r));
    uint64_t best = 0;

    for (size_t i = 0; i < config->count && s->fetched_count < RAFT_NODES_MAX; i++) {
        const uint64_t id = config->members[i].id;
        bool skip = id == replica_settings(r)->id;

        for (size_t k = 0; k < s->fetched_count; k++)
            skip = skip || s->fetched[k] == id;
        /* The subtraction wraps, which puts the ids up to s->peer last. */
        if (!skip && (best == 0 || id - s->peer - 1 < best - s->peer - 1))
            best = id;
    }
    return best;
}

static void fetch(struct replica *r, struct history_sync *s) {
    const struct mono now = replica_iteration_at(r);

    if (!s->wanted || s->call != 0 || s->received || !mono_reached(now, s->retry_at))
        return;
    if (s->part == 0)
        s->peer = next_peer(r, s);
    s->wanted = s->peer != 0;
    if (!s->wanted || peer_call_start(r, s->peer, PEER_CALL_HISTORY, slice_of(&s->part, 1),
                                      mono_add_ms(now, CALL_TIMEOUT_MS), on_part, r, &s->call) == 0)
        return;
    s->part = 0;
    s->retry_at = mono_add_ms(now, RETRY_MS);
}

static void merge_received(struct replica *r, _unused_ const struct fsm_output *out) {
    struct history_sync *s = sync_of(r);

    if (!s->received || get_le64(s->received->data) > counted_index(r))
        return;
    merge(r, bytes_slice(s->received), s->peer);
    s->received = bytes_unref(s->received);
    if (++s->part == PARTS)
        finish_peer(s);
}

/* ---- controller hooks ------------------------------------------------------------------------ */

/* Starts to count the entries of a state machine that was just opened. */
static void observe(struct replica *r) {
    struct history_sync *s = sync_of(r);
    struct fsm *f = replica_fsm(r);
    const struct fsm_queue *queues[HISTORY_ROWS_MAX];
    const size_t count = fsm_queues_list(f, "", queues, ARRAY_LEN(queues));

    fsm_tally_observe(f, history_count, &s->history);
    s->observing = true;
    for (size_t i = 0; i < count; i++) /* queue_health.c watches only the queues with a row */
        if (queues[i]->jobs > 0)
            (void) history_open(&s->history, queues[i]->name, "",
                                MAX(fsm_last_now_ms(f) - fsm_clock_steps_ms(f), 0));
    if (s->call != 0)
        peer_call_forget(r, s->call);
    s->received = bytes_unref(s->received);
    s->call = s->fetched_count = s->part = 0;
    s->wanted = replica_applied(r) > 0;
}

static void begin(struct replica *r) {
    if (!sync_of(r)->observing)
        observe(r);
}

static void iterate(struct replica *r) {
    struct history_sync *s = sync_of(r);

    merge_received(r, NULL);
    fetch(r, s);
    if (!mono_reached(replica_iteration_at(r), s->expire_at))
        return;
    s->expire_at = mono_add_ms(replica_iteration_at(r), EXPIRE_EACH_MS);
    /* The timestamps of entries are used, so that a wrong clock on this node deletes nothing. */
    history_expire(&s->history,
                   fsm_last_now_ms(replica_fsm(r)) - fsm_clock_steps_ms(replica_fsm(r)));
}

static void free_sync(struct replica *r) {
    history_free_rows(history_of(r));
    bytes_unref(sync_of(r)->received);
}

/* It needs no deadline, because a node iterates every second, or every few while it sleeps. */
const struct controller history_controller = {.state_bytes = sizeof(struct history_sync),
                                              .kept_bytes = sizeof(struct history_sync),
                                              .free = free_sync,
                                              .begin = begin,
                                              .iterate = iterate,
                                              .applied = merge_received,
                                              .jumped = observe,
                                              .file = "queue-history",
                                              .save = save,
                                              .load = load,
                                              .call = serve};
