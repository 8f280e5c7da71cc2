/* What nodes say to each other: one PeerMessage per peer and loop turn.
 *
 * An outbox is a PeerMessage being written field by field: protobuf messages may be concatenated,
 * so each addition is packed straight behind the last and nothing is copied twice. Bytes from peers
 * were framed and checksummed below; their content is still not trusted. Thread: the loop. */
#include "core/node/replica_internal.h"

#include "base/array.h"
#include "base/codec.h"
#include "lib/args/edition.h"
#include "lib/codec/wire.h"
#include "core/node/raft_wire.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define VARINT_BYTES_MAX 10

#define OUTBOX_BYTES_MAX (48UL * 1024 * 1024)
#define FACTS_INTERVAL_MS 1000
#define ALARMS_MAX 1000 /* in the report of one node */
#define FIELD_VERSION 1
#define FIELD_RAFT 2
#define FIELD_WALL_MS 12
#define FIELD_NO_CLIENTS 14

void peer_init(struct peer *p, uint64_t id) {
    *p = (struct peer){.id = id, .keep_till = MONO_NEVER};
    buf_init(&p->outbox, OUTBOX_BYTES_MAX);
}

void peer_done(struct peer *p) {
    buf_done(&p->outbox);
    free(TAKE_PTR(p->alarms));
}

void peers_free(struct replica *r) {
    for (size_t i = 0; i < r->peers_count; i++)
        peer_done(&r->peers[i]);
    r->peers_count = 0;
}

struct peer *peer_find(const struct replica *r, uint64_t id) {
    for (size_t i = 0; i < r->peers_count; i++)
        if (r->peers[i].id == id)
            return (struct peer *) (uintptr_t) &r->peers[i]; /* like strchr(), it serves both */
    return NULL;
}

bool peer_is_alive(const struct replica *r, uint64_t id) {
    const struct peer *p = peer_find(r, id);
    struct raft_peer_status st;

    return id == r->o.id || (p && stalls_peer_is_writing(r, p)) ||
           (raft_peer_status(r->raft, id, &st) == 0 && st.contacted &&
            mono_diff_ns(r->now, st.last_contact) < r->o.peer_liveness_ns);
}

/* ---- out ------------------------------------------------------------------------------------- */

/* Room in @out for a length-delimited field of @len bytes; the payload's place, or NULL. */
static uint8_t *put_field(struct buf *out, uint32_t field, size_t len) {
    uint8_t head[2 * VARINT_BYTES_MAX];
    uint8_t *at = head;
    size_t n;

    if (out->len == 0) {
        *at++ = FIELD_VERSION << 3 | WIRE_VARINT;
        at = wire_put_varint(at, PEER_MESSAGE_VERSION);
        if (buf_append(out, head, (size_t) (at - head)) < 0)
            return NULL;
    }
    at = wire_put_varint(head, (uint64_t) field << 3 | WIRE_LEN);
    n = (size_t) (wire_put_varint(at, len) - head);
    if (buf_reserve(out, n + len) < 0)
        return NULL;
    memcpy(out->data + out->len, head, n);
    at = out->data + out->len + n;
    out->len += n + len;
    return at;
}

/* Room for a field in the outbox of @to. NULL: the link is down, or it does not fit or finds no
 * memory. It is dropped then: all that nodes say lives with loss. */
static uint8_t *queue_field(struct replica *r, uint64_t to, uint32_t field, size_t len) {
    struct peer *p = peer_find(r, to);

    if (!p || !p->up)
        return NULL;
    r->wants_turn = true;
    return put_field(&p->outbox, field, len);
}

void peers_queue_packed_raft(struct replica *r, uint64_t to, const uint8_t *data, size_t len) {
    uint8_t *at = queue_field(r, to, FIELD_RAFT, len);

    if (at)
        memcpy(at, data, len);
}

void peers_queue_raft(struct replica *r, const struct raft_message *m) {
    uint8_t *at = queue_field(r, m->to, FIELD_RAFT, raft_wire_bytes(m));

    if (at)
        raft_wire_put(m, at);
}

void peers_queue_field(struct replica *r, uint64_t to, uint32_t field,
                       const ProtobufCMessage *message) {
    uint8_t *at = queue_field(r, to, field, protobuf_c_message_get_packed_size(message));

    if (at)
        (void) protobuf_c_message_pack(message, at);
}

/* The storage of the alarms in NodeFacts. */
struct alarms_report {
    struct arena arena;
    Chronos__Internal__V1__AlarmFacts *facts[ALARMS_MAX];
    char *lines[ALARMS_MAX];
    size_t count;
    bool failed; /* out of memory */
};

static void report_alarm(void *arg, const struct alarm *x) {
    struct alarms_report *out = arg;
    Chronos__Internal__V1__AlarmFacts f = CHRONOS__INTERNAL__V1__ALARM_FACTS__INIT;
    char text[ALARM_TEXT_BYTES];

    if (x->state == ALARM_UNKNOWN || out->count == ALARMS_MAX)
        return;
    f.kind = x->kind;
    f.object = arena_strdup(&out->arena, x->object);
    f.cause = arena_strdup(&out->arena, x->cause);
    out->facts[out->count] = arena_memdup(&out->arena, &f, sizeof(f));
    out->lines[out->count] = arena_strdup(&out->arena, alarm_text(x, text));
    out->failed |= !f.object || !f.cause || !out->facts[out->count] || !out->lines[out->count];
    out->count++;
}

static void send_facts_to(struct replica *r, struct peer *p) {
    Chronos__Internal__V1__NodeFacts f = CHRONOS__INTERNAL__V1__NODE_FACTS__INIT;
    struct alarms_report alarms = {0};
    struct divergence_report divergence;
    uint8_t digest[16];

    fsm_digest(r->fsm, digest);
    f.node_id = r->o.id;
    f.version = r->version;
    f.client_address = r->client_address;
    f.applied_index = fsm_applied_index(r->fsm);
    f.digest_index = f.applied_index;
    memcpy(&f.digest_low, digest, 8);
    memcpy(&f.digest_high, digest + 8, 8);
    f.incarnation = r->incarnation;
    f.disk.data = r->disk;
    f.disk.len = sizeof(r->disk);
    f.peer_address = r->peer_address;
    arena_init(&alarms.arena, OUTBOX_BYTES_MAX);
    replica_own_alarms(r, &(struct alarm_sink){.take = report_alarm, .arg = &alarms});
    f.n_alarms = f.n_alarm_facts = alarms.count;
    f.alarms = alarms.lines;
    f.alarm_facts = alarms.facts;
    f.disk_free_bytes = r->disk_space.free_bytes;
    f.is_indexing = !fsm_index_complete(r->fsm);
    f.feature_max = features_max(r);
    f.edition = EDITION;
    f.hold_level = r->o.hold_level;
    if (r->o.hold_level > 0)
        f.newer_settings = (char *) (uintptr_t) r->o.newer_settings; /* packing only reads it */
    f.divergence = divergence_report(r, &divergence);
    stalls_tell(r, p, &f);
    controllers_tell(r, &f);
    if (!alarms.failed) /* like any message to a peer, the report may be lost */
        peers_queue_field(r, p->id, 9, &f.base);
    arena_done(&alarms.arena);
    p->send_facts = false;
}

void peers_send_facts(struct replica *r) {
    bool due = mono_reached(r->now, r->facts_at);

    if (due)
        stalls_review(r);
    for (size_t i = 0; i < r->peers_count; i++)
        if (due || r->peers[i].send_facts)
            send_facts_to(r, &r->peers[i]);
    if (due) {
        r->facts_at = mono_add_ms(r->now, FACTS_INTERVAL_MS);
        r->divergence.compare_due = true;
    }
}

/* Appends the sender's clock and the mark no_clients. They are omitted if memory is exhausted. */
static void put_trailer(struct replica *r, struct buf *out) {
    uint8_t *field;

    if (buf_reserve(out, 11) < 0)
        return;
    field = out->data + out->len;
    field[0] = FIELD_WALL_MS << 3 | 1;
    put_le64(field + 1, cluster_clock_own(r));
    field[9] = FIELD_NO_CLIENTS << 3 | WIRE_VARINT;
    field[10] = 1;
    out->len += r->was_leader || commit_notice_has_clients(r, r->now) ? 9 : 11;
}

void peers_flush(struct replica *r) {
    bool any = false;

    for (size_t i = 0; i < r->peers_count; i++) {
        struct peer *p = &r->peers[i];
        struct bytes *payload;

        if (p->outbox.len == 0)
            continue;
        put_trailer(r, &p->outbox);
        payload = bytes_copy(p->outbox.data, p->outbox.len);
        buf_clear(&p->outbox);
        if (!payload)
            continue;
        r->env.peers.send(r->env.peers.ctx, p->id, payload);
        any = true;
    }
    if (any && r->env.peers.flush)
        r->env.peers.flush(r->env.peers.ctx);
}

/* ---- in -------------------------------------------------------------------------------------- */

static void on_raft(struct replica *r, uint64_t from, struct slice bytes) {
    struct raft_message m;
    struct raft_event ev = {.type = RAFT_EV_MESSAGE, .message = &m};

    if (raft_wire_get(bytes, &r->rx_arena, &m) && m.from == from && m.to == r->o.id)
        (void) replica_step(r, &ev, NULL);
    else
        r->bad_messages++;
    raft_wire_done(&m);
}

/* What a PeerMessage has beside the messages of Raft. */
struct envelope {
    uint64_t version, wall_ms;
    bool no_clients;
    Chronos__Internal__V1__PeerMessage *rest; /* NULL: nothing more, as in most */
};

static bool open_envelope(struct replica *r, struct slice payload, struct envelope *ret) {
    struct wire_reader fields = wire_reader_of(payload);
    uint8_t *rest = NULL;
    struct wire_field f;
    size_t len = 0;
    int rc;

    *ret = (struct envelope){0};
    for (const uint8_t *at = fields.p; (rc = wire_next(&fields, &f)) == 0; at = fields.p) {
        if (f.number == FIELD_VERSION && f.type == WIRE_VARINT) {
            ret->version = f.value;
        } else if (f.number == FIELD_WALL_MS && f.type == WIRE_FIXED64) {
            ret->wall_ms = f.value;
        } else if (f.number == FIELD_NO_CLIENTS && f.type == WIRE_VARINT) {
            ret->no_clients = f.value != 0;
        } else if (f.number != FIELD_RAFT || f.type != WIRE_LEN) {
            rest = rest ? rest : arena_alloc(&r->rx_arena, (size_t) (fields.end - at));
            if (!rest)
                return false;
            memcpy(rest + len, at, (size_t) (fields.p - at));
            len += (size_t) (fields.p - at);
        }
    }
    if (rest)
        ret->rest = chronos__internal__v1__peer_message__unpack(arena_pb(&r->rx_arena), len, rest);
    return rc == WIRE_END && ret->version == PEER_MESSAGE_VERSION && (!rest || ret->rest);
}

static void take_alarms(struct peer *p, const Chronos__Internal__V1__NodeFacts *f) {
    const size_t count = MIN(f->n_alarms, (size_t) ALARMS_MAX);

    if (ARRAY_RESERVE(p->alarms, p->alarms_cap, count) < 0)
        return; /* the previous report stays valid until the next one */
    p->alarms_count = count;
    for (size_t i = 0; i < p->alarms_count; i++) {
        const Chronos__Internal__V1__AlarmFacts *x =
            i < f->n_alarm_facts ? f->alarm_facts[i] : NULL;

        if (x && x->kind < ALARM_KINDS && alarm_kind_is_local((enum alarm_kind) x->kind))
            alarm_set(&p->alarms[i], (enum alarm_kind) x->kind, x->object, "%s", x->cause);
        else
            alarm_parse(&p->alarms[i], f->alarms[i]);
    }
}

static void on_facts(struct replica *r, struct peer *p, const Chronos__Internal__V1__NodeFacts *f) {
    if (f->node_id != p->id)
        return;
    p->facts_known = true;
    (void) snprintf(p->version, sizeof(p->version), "%s", f->version);
    (void) snprintf(p->client_address, sizeof(p->client_address), "%s", f->client_address);
    (void) snprintf(p->peer_address, sizeof(p->peer_address), "%s", f->peer_address);
    p->applied_index = f->applied_index;
    p->digest_index = f->digest_index;
    p->digest_low = f->digest_low;
    p->digest_high = f->digest_high;
    if (f->disk.len == sizeof(p->disk))
        memcpy(p->disk, f->disk.data, sizeof(p->disk));
    p->feature_max = f->feature_max;
    p->edition = f->edition;
    p->hold_level = f->hold_level;
    (void) snprintf(p->newer_settings, sizeof(p->newer_settings), "%s", f->newer_settings);
    p->facts_at = r->now;
    p->disk_free_bytes = f->disk_free_bytes;
    p->is_indexing = f->is_indexing;
    take_alarms(p, f);
    divergence_heard(r, p, f->divergence);
    stalls_heard(r, p, f);
    controllers_heard(r, f);
    r->membership.facts_changed = true;
}

void replica_on_peer_message(struct replica *r, uint64_t from, struct slice payload) {
    struct peer *p = peer_find(r, from);
    struct wire_reader fields = wire_reader_of(payload);
    const Chronos__Internal__V1__PeerMessage *m;
    struct envelope envelope;
    struct slice message;

    if (r->failed || !p)
        return;
    r->now = r->env.clock.mono(r->env.clock.ctx);
    r->wants_turn = true;
    peers_heard(r, p);
    arena_clear(&r->rx_arena);
    if (!open_envelope(r, payload, &envelope)) {
        r->bad_messages++;
        return;
    }
    p->no_clients = envelope.no_clients;
    /* First: a vote may make this node the leader, which needs to know the clocks. */
    cluster_clock_heard(r, p, envelope.wall_ms);
    while (wire_next_bytes(&fields, FIELD_RAFT, &message) == 0)
        on_raft(r, from, message);
    m = envelope.rest;
    if (!m)
        return;
    for (size_t i = 0; i < m->n_proposals; i++)
        forwards_on_proposal(r, from, m->proposals[i]);
    for (size_t i = 0; i < m->n_results; i++)
        proposals_on_forward_result(r, m->results[i]);
    controllers_message(r, from, m);
    for (size_t i = 0; i < m->n_calls; i++)
        peer_calls_on_call(r, from, m->calls[i]);
    for (size_t i = 0; i < m->n_replies; i++)
        peer_calls_on_reply(r, from, m->replies[i]);
    if (m->facts)
        on_facts(r, p, m->facts);
    if (m->snapshot)
        receive_on_blocks(r, from, m->snapshot);
    if (m->snapshot_ack)
        transfers_on_ack(r, from, m->snapshot_ack);
}

void replica_on_peer_link(struct replica *r, uint64_t node_id, bool up) {
    struct peer *p = peer_find(r, node_id);
    struct raft_event ev = {.type = RAFT_EV_UNREACHABLE};

    if (!p || r->failed)
        return;
    r->now = r->env.clock.mono(r->env.clock.ctx);
    r->wants_turn = true;
    p->up = up;
    if (up) {
        p->send_facts = true;
        transfers_on_link(r, node_id);
        ev = (struct raft_event){.type = RAFT_EV_REACHABLE, .reachable = node_id};
        (void) replica_step(r, &ev, NULL);
        return;
    }
    buf_clear(&p->outbox);
    peer_calls_link_down(r, node_id);
    ev.unreachable = node_id;
    (void) replica_step(r, &ev, NULL);
    proposals_leader_changed(r);
}

const char *replica_client_address(const struct replica *r, uint64_t node_id) {
    const struct fsm_node *n;

    if (node_id == r->o.id)
        return r->client_address;
    for (size_t i = 0; i < r->peers_count; i++)
        if (r->peers[i].id == node_id && r->peers[i].facts_known)
            return r->peers[i].client_address;
    n = fsm_node_find(r->fsm, node_id);
    return n && n->client_address[0] ? n->client_address : NULL;
}
