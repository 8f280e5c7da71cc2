/* PutJoinToken and UseJoinToken: manage the tokens with which new machines join the cluster.
 *
 * A token admits a limited number of nodes, or of workers, until it expires. Only the hash of its
 * secret is stored. All tokens share one record, because there are few and they are rarely read. A
 * machine is identified by its public key, so it is not counted twice if it repeats a request whose
 * response was lost. A used or expired token is kept until its slot is needed, so that a late
 * request gets the exact reason for its rejection. Thread: the loop. */
#include "core/fsm/access/access_internal.h"
#include "core/fsm/store.h"
#include "lib/codec/pack.h"

#include <errno.h>

#define NODE_ID_MAX 65535 /* a log entry identifies its proposer by a 16-bit node id */
#define NO_TEXT slice_of("", 0)

typedef Chronos__Internal__V1__JoinTokensRecord tokens_record;
typedef Chronos__Internal__V1__JoinTokenRecord token_record;

static struct slice tokens_key(void) {
    return slice_of("pjoin", 5);
}

/* Unpacks the record into the arena, where it can be modified, with capacity for one more token.
 * Returns 0 or a negative error. */
static int load(struct fsm *f, struct apply *a, struct overlay_entry **ret_entry,
                tokens_record **ret) {
    struct overlay_entry *e;
    token_record **roomy;
    ProtobufCMessage *m;
    tokens_record *t;
    int r = store_open(f, tokens_key(), &e);

    if (r < 0)
        return r;
    r = store_unpack(&chronos__internal__v1__join_tokens_record__descriptor,
                     e->exists ? overlay_value(e) : slice_of("", 0), &f->arena, &m);
    if (r == ERR_CORRUPT)
        errtext_set(a->err, "the record of the join tokens is malformed");
    if (r < 0)
        return r;
    t = (tokens_record *) (void *) m;
    roomy = arena_alloc(&f->arena, (t->n_tokens + 1) * sizeof(*roomy));
    if (!roomy)
        return -ENOMEM;
    if (t->n_tokens > 0)
        memcpy(roomy, t->tokens, t->n_tokens * sizeof(*roomy));
    t->tokens = roomy;
    *ret_entry = e;
    *ret = t;
    return 0;
}

static int save(struct fsm *f, struct overlay_entry *e, const tokens_record *t) {
    int r = pack_buf(&t->base, &f->encode);

    return r < 0 ? r : store_put(f, e, slice_of(f->encode.data, f->encode.len));
}

static char *copy_text(struct fsm *f, struct slice s) {
    return arena_printf(&f->arena, "%.*s", (int) s.len, s.len > 0 ? (const char *) s.data : "");
}

/* Returns true if @x and @y are equal. Compares in constant time if their lengths match. */
static bool same(ProtobufCBinaryData x, struct slice y) {
    uint8_t differ = 0;

    if (x.len != y.len)
        return false;
    for (size_t i = 0; i < y.len; i++)
        differ |= x.data[i] ^ y.data[i];
    return differ == 0;
}

static token_record *find(const tokens_record *t, struct slice hash) {
    token_record *found = NULL;

    for (size_t i = 0; i < t->n_tokens; i++)
        found = same(t->tokens[i]->hash, hash) ? t->tokens[i] : found;
    return found;
}

/* ---- PutJoinToken ---------------------------------------------------------------------------- */

static bool is_revoked(const struct fsm *f, const Chronos__Internal__V1__JoinedRecord *who) {
    return who->worker_id[0] != '\0' &&
           !fsm_host_is_valid(f, slice_of_text(who->worker_id), who->generation);
}

/* Returns true if a revoked host knows @t, with which it could join under another id. */
static bool is_exposed(const struct fsm *f, const token_record *t) {
    for (size_t i = 0; i < t->n_joined; i++)
        if (is_revoked(f, t->joined[i]))
            return true;
    return false;
}

static bool is_over(const struct fsm *f, const token_record *t, int64_t at_ms) {
    return t->uses == 0 || t->until_ms <= at_ms || is_exposed(f, t);
}

/* Removes the oldest token that admits no further machine. Returns false if there is none. */
static bool make_room(const struct fsm *f, tokens_record *t, int64_t at_ms) {
    for (size_t i = 0; i < t->n_tokens; i++) {
        if (!is_over(f, t->tokens[i], at_ms))
            continue;
        t->n_tokens--;
        memmove(t->tokens + i, t->tokens + i + 1, (t->n_tokens - i) * sizeof(*t->tokens));
        return true;
    }
    return false;
}

static const char *check_put(const struct item_put_join_token *s) {
    if (s->hash.len != FSM_JOIN_HASH_BYTES)
        return "hash: must have 32 bytes";
    if (s->kind != FSM_JOIN_NODE && s->kind != FSM_JOIN_WORKER)
        return "kind: a token is for nodes or for workers";
    if (s->ttl_ms <= 0 || s->ttl_ms > FSM_JOIN_TTL_MS_MAX)
        return "ttl_ms: must be above 0 and at most 7 days";
    if (s->uses == 0 || s->uses > FSM_JOIN_USES_MAX)
        return "uses: must be 1 to 50";
    return NULL;
}

int apply_put_join_token(struct fsm *f, struct apply *a, const void *item, struct fsm_result *res) {
    const struct item_put_join_token *s = item;
    const char *why = check_put(s);
    int64_t at_ms = a->now_ms - f->clock_steps_ms;
    token_record one = CHRONOS__INTERNAL__V1__JOIN_TOKEN_RECORD__INIT;
    struct overlay_entry *e;
    tokens_record *t;
    int r;

    if (why)
        return refuse(res, why);
    r = load(f, a, &e, &t);
    if (r < 0)
        return r;
    if (find(t, s->hash)) /* the request was sent twice */
        return 0;
    if (t->n_tokens >= FSM_JOIN_TOKENS_MAX && !make_room(f, t, at_ms))
        return refuse(res,
                      STORED_TEXT(f, "32 join tokens are waiting to be used: let one expire first",
                                  "the limit of 32 unused join tokens is reached; use one or wait "
                                  "until one expires"));
    one.hash = pack_binary(s->hash);
    one.kind = s->kind;
    one.until_ms = at_ms + s->ttl_ms;
    one.uses = s->uses;
    one.index = f->feature_level >= FSM_HOST_SCOPE_LEVEL ? a->index : 0;
    one.queues = copy_text(f, f->feature_level >= FSM_HOST_SCOPE_LEVEL ? s->queues : NO_TEXT);
    if (!one.queues)
        return -ENOMEM;
    t->tokens[t->n_tokens++] = &one;
    return save(f, e, t);
}

/* ---- UseJoinToken ---------------------------------------------------------------------------- */

/* Returns an id above those of all past and present members, and of nodes that are still
 * joining. */
static uint64_t next_node_id(const struct fsm *f, const tokens_record *t) {
    uint64_t last = 0;

    for (const struct fsm_node *n = f->nodes_first; n; n = n->next)
        last = MAX(last, n->id);
    for (size_t i = 0; i < t->n_tokens; i++)
        for (size_t k = 0; k < t->tokens[i]->n_joined; k++)
            last = MAX(last, t->tokens[i]->joined[k]->node_id);
    return last + 1;
}

/* Returns the machine that has joined with the token @one and @key, or NULL if there is none.
 * Unless @worker_id is empty, it must match too. */
static const Chronos__Internal__V1__JoinedRecord *
find_joined(const token_record *one, struct slice key, struct slice worker_id) {
    for (size_t i = 0; i < one->n_joined; i++)
        if (same(one->joined[i]->key, key) &&
            (worker_id.len == 0 || slice_is(worker_id, one->joined[i]->worker_id)))
            return one->joined[i];
    return NULL;
}

/* Returns the reason why @one does not admit the machine, or NULL if it does. @key is empty if it
 * is not known yet. */
static const char *check_use(const token_record *one, uint32_t kind, struct slice key,
                             struct slice worker_id, int64_t at_ms) {
    if (one->until_ms <= at_ms)
        return "the join token has expired; ask for a new one (chronos cluster join-token)";
    if (one->kind != kind)
        return one->kind == FSM_JOIN_NODE ? "the join token is for nodes, not for workers"
                                          : "the join token is for workers, not for nodes";
    if (one->uses == 0 && key.len > 0 && !find_joined(one, key, worker_id))
        return "the join token has been used; ask for a new one (chronos cluster join-token)";
    return NULL;
}

int fsm_check_join(struct fsm *f, const struct fsm_join *j, int64_t now_ms, struct arena *arena,
                   const char **ret_why) {
    const token_record *one;
    ProtobufCMessage *m;
    int r = store_read_record(f, tokens_key(),
                              &chronos__internal__v1__join_tokens_record__descriptor, arena, &m);

    if (r != 0)
        return r;
    one = find((const tokens_record *) (void *) m, slice_of(j->hash, FSM_JOIN_HASH_BYTES));
    if (!one)
        return FSM_READ_NOT_FOUND;
    *ret_why = check_use(one, j->kind, slice_of(j->key, j->key ? FSM_JOIN_KEY_BYTES : 0), NO_TEXT,
                         now_ms - f->clock_steps_ms);
    return 0;
}

/* Records that the machine @who has used the token @one. Returns 0 or -ENOMEM. */
static int let_in(struct fsm *f, token_record *one, Chronos__Internal__V1__JoinedRecord *who) {
    Chronos__Internal__V1__JoinedRecord **all =
        arena_alloc(&f->arena, (one->n_joined + 1) * sizeof(*all));

    if (!all)
        return -ENOMEM;
    if (one->n_joined > 0)
        memcpy(all, one->joined, one->n_joined * sizeof(*all));
    all[one->n_joined++] = who;
    one->joined = all;
    one->uses--;
    return 0;
}

int apply_use_join_token(struct fsm *f, struct apply *a, const void *item, struct fsm_result *res) {
    const struct item_use_join_token *s = item;
    const struct slice id = f->feature_level >= FSM_HOST_SCOPE_LEVEL ? s->worker_id : NO_TEXT;
    Chronos__Internal__V1__JoinedRecord who = CHRONOS__INTERNAL__V1__JOINED_RECORD__INIT;
    const struct fsm_host *host = fsm_host_find(f, id);
    const Chronos__Internal__V1__JoinedRecord *before;
    struct overlay_entry *e;
    token_record *one;
    tokens_record *t;
    const char *why;
    int r = load(f, a, &e, &t);

    if (r < 0)
        return r;
    one = find(t, s->hash);
    if (!one) {
        res->code = FSM_NOT_FOUND;
        return 0;
    }
    why =
        s->key.len != FSM_JOIN_KEY_BYTES || s->node_id > NODE_ID_MAX
            ? STORED_TEXT(f, "key, node_id: not what a newcomer sends",
                          "key, node_id: the key has the wrong length, or the node id is too large")
            : check_use(one, s->kind, s->key, id, a->now_ms - f->clock_steps_ms);
    before = find_joined(one, s->key, id);
    if (!why && (before ? is_revoked(f, before) : is_exposed(f, one)))
        why = "a host was revoked after it used this join token; ask for a new one";
    if (!why && host && host->token.revoked_ms != 0 && host->index > one->index)
        why = "this worker id was revoked after the join token was created; ask for a new one";
    if (why)
        return refuse(res, why);
    res->node_id = before ? before->node_id : 0;
    res->version = before ? before->generation : 0;
    if (!before && (id.len > 0 || one->queues[0] != '\0'))
        r = hosts_join(f, a, id, one->queues, res);
    if (before || r < 0 || res->code != FSM_OK)
        return r;
    who.generation = res->version;
    who.worker_id = copy_text(f, id);
    who.key = pack_binary(s->key);
    if (s->kind == FSM_JOIN_NODE)
        who.node_id = s->node_id > 0 ? s->node_id : next_node_id(f, t);
    res->node_id = who.node_id;
    r = who.worker_id ? let_in(f, one, &who) : -ENOMEM;
    return r < 0 ? r : save(f, e, t);
}
