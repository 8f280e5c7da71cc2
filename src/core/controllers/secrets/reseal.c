/* Keeps all values sealed with the current data key, and raises the alarm about data keys.
 *
 * The leader proposes one command at a time. It seals the notifiers that were stored as plain text
 * below feature level 4, reseals the values of earlier keys, and then removes those keys. A value
 * that the leader cannot decrypt keeps its key. The key file can change at any time, so every node
 * repeats its check periodically while there are data keys. Thread: the loop. */
#include "core/controllers/controllers.h"
#include "core/controllers/secrets/sealing.h"

#include "chronos/v1/notify_service.pb-c.h"

#define BODY(name) CHRONOS__INTERNAL__V1__LOG_COMMAND__BODY_##name
#define CHECK_MS 5000
#define BATCH_ITEMS 64
#define BATCH_BYTES ((size_t) 256 * 1024)
#define ARENA_BYTES_MAX ((size_t) 16 * 1024 * 1024)

struct reseal {
    struct mono at; /* when the next check is due */
    bool look;      /* a check is due now */
    bool proposed;  /* a command is in progress */
    struct alarm alarm;
};

struct batch {
    struct replica *replica;
    struct arena arena;
    Chronos__Internal__V1__ResealItem items[BATCH_ITEMS], *pointers[BATCH_ITEMS];
    size_t count, bytes;
    bool needs_key; /* a notifier must be sealed, and there is no data key yet */
};

static struct reseal *reseal_of(const struct replica *r) {
    return controller_state(r, &reseal_controller);
}

/* ---- collecting ------------------------------------------------------------------------------ */

static bool is_full(const struct batch *b) {
    return b->count == BATCH_ITEMS || b->bytes >= BATCH_BYTES;
}

static Chronos__Internal__V1__ResealItem *add_item(struct batch *b, const char *name,
                                                   uint64_t version, ProtobufCBinaryData sealed) {
    Chronos__Internal__V1__ResealItem *item = &b->items[b->count];

    chronos__internal__v1__reseal_item__init(item);
    item->name = (char *) (uintptr_t) name;
    item->version = version;
    item->sealed = sealed;
    b->pointers[b->count++] = item;
    b->bytes += sealed.len;
    return item;
}

/* Like add_notifier(), returns 0, SEALING_FAILED if the value must be skipped, or an error. */
static int add_secret(struct batch *b, const struct fsm_secret *s) {
    const struct fsm *f = replica_fsm(b->replica);
    ProtobufCBinaryData sealed;
    struct errtext why;
    struct slice value;
    int rc;

    if (s->key_id == fsm_secret_key_current(f)->id)
        return 0;
    if (!sealing_can_use(b->replica, fsm_secret_key_find(f, s->key_id), &why))
        return SEALING_FAILED;
    rc = sealing_open_secret(b->replica, s, &b->arena, &value, &why);
    if (rc == 0)
        rc = sealing_seal(b->replica, SEALING_SECRET, s->name, value, &b->arena, &sealed, &why);
    if (rc == 0)
        (void) add_item(b, s->name, s->version, sealed);
    return rc;
}

static bool is_current(const struct fsm_secret_key *key, ProtobufCBinaryData sealed) {
    return sealed.len == 0 || fsm_sealed_key_id(slice_of(sealed.data, sealed.len)) == key->id;
}

static int add_notifier(struct batch *b, const struct fsm_notifier *n) {
    const struct fsm_secret_key *key = fsm_secret_key_current(replica_fsm(b->replica));
    Chronos__Internal__V1__NotifierRecord *rec;
    Chronos__Internal__V1__ResealItem *item;
    struct errtext why;
    int rc = fsm_read_notifier(replica_fsm(b->replica), n->number, &b->arena, &rec);

    if (rc != 0)
        return rc < 0 ? rc : ERR_CORRUPT;
    if (rec->format == CHRONOS__V1__NOTIFIER_FORMAT__NOTIFIER_FORMAT_EMAIL)
        return 0;
    if (!key) {
        b->needs_key = true;
        return 0;
    }
    if (rec->sealed_url.len > 0 && !rec->secret[0] && !rec->old_secret[0] &&
        is_current(key, rec->sealed_url) && is_current(key, rec->sealed_secret) &&
        is_current(key, rec->sealed_old_secret))
        return 0;
    rc = sealing_open_notifier(b->replica, rec, &b->arena, &why);
    if (rc == 0)
        rc = sealing_seal_notifier(b->replica, rec->name, rec, &b->arena, &why);
    if (rc != 0)
        return rc;
    item = add_item(b, rec->name, rec->sealed_index, rec->sealed_url);
    item->notifier = true;
    item->address = rec->address;
    item->sealed_secret = rec->sealed_secret;
    item->sealed_old_secret = rec->sealed_old_secret;
    return 0;
}

static int collect(struct batch *b) {
    const struct fsm *f = replica_fsm(b->replica);
    int rc = 0;

    for (const struct fsm_notifier *n = fsm_notifier_first(f); rc >= 0 && n && !is_full(b);
         n = n->following)
        rc = add_notifier(b, n);
    for (const struct fsm_secret *s = fsm_secret_first(f); rc >= 0 && s && !is_full(b); s = s->next)
        rc = add_secret(b, s);
    return MIN(rc, 0);
}

/* Returns 1 if an earlier key is unused, 0 if not, or a negative error. */
static int can_retire(struct fsm *f) {
    const struct fsm_secret_key *key = fsm_secret_key_current(f);
    int used = 1;

    while (used == 1 && key && (key = key->earlier))
        used = fsm_secret_key_is_used(f, key->id);
    return used < 0 ? used : !used;
}

/* ---- proposing ------------------------------------------------------------------------------- */

static void proposed(void *arg, const struct replica_proposed *res) {
    (void) res; /* applied() requests the next step, and a failure waits for the periodic check */
    reseal_of(arg)->proposed = false;
    replica_want_iteration(arg);
}

/* Proposes the next step, if there is one. Returns 0 if there is none. */
static int propose_next(struct batch *b) {
    Chronos__Internal__V1__LogCommand cmd = CHRONOS__INTERNAL__V1__LOG_COMMAND__INIT;
    Chronos__Internal__V1__SetSecretKey key = CHRONOS__INTERNAL__V1__SET_SECRET_KEY__INIT;
    Chronos__Internal__V1__Reseal reseal = CHRONOS__INTERNAL__V1__RESEAL__INIT;
    struct errtext why;
    int rc = collect(b);

    cmd.body_case = BODY(SET_SECRET_KEY);
    cmd.set_secret_key = &key;
    if (rc == 0 && b->needs_key) {
        key.action = FSM_SECRET_KEY_FIRST;
        rc = sealing_new_key(b->replica, /* wrap= */ true, &b->arena, &key, &why);
    } else if (rc == 0 && b->count > 0) {
        reseal.items = b->pointers;
        reseal.n_items = b->count;
        cmd.body_case = BODY(RESEAL);
        cmd.reseal = &reseal;
    } else if (rc == 0) {
        key.action = FSM_SECRET_KEY_RETIRE;
        rc = can_retire(replica_fsm(b->replica));
        if (rc <= 0)
            return rc;
        rc = 0;
    }
    if (rc == 0)
        rc = replica_propose_own(b->replica, &cmd, REPLICA_OWN_TERM, proposed, b->replica);
    reseal_of(b->replica)->proposed = rc == 0;
    return rc == 0 ? 1 : rc;
}

/* ---- the alarm ------------------------------------------------------------------------------- */

static void check_keys(struct replica *r) {
    const struct fsm_secret_key *current = fsm_secret_key_current(replica_fsm(r));
    const struct env_cipher *cipher = &replica_env(r)->cipher;
    struct reseal *s = reseal_of(r);
    struct errtext why;

    alarm_clear(&s->alarm);
    for (const struct fsm_secret_key *k = current; k && s->alarm.kind == ALARM_NONE; k = k->earlier)
        if (!sealing_can_use(r, k, &why))
            alarm_set(&s->alarm, cipher->is_forbidden ? ALARM_SECRET_KEY_FIPS : ALARM_SECRET_KEY,
                      "", "cannot decrypt secrets and notifiers: %.400s", why.s);
    if (s->alarm.kind == ALARM_NONE && current && current->wrapped_by == 0 && cipher->has_key_file)
        alarm_set(&s->alarm, ALARM_SECRET_KEY_UNUSED, "",
                  "secrets.key_file is set, but does not protect the data key yet");
}

static void alarms(struct replica *r, const struct alarm_sink *out) {
    alarm_emit(out, &reseal_of(r)->alarm);
}

/* ---- controller hooks ------------------------------------------------------------------------ */

static void iterate(struct replica *r) {
    struct reseal *s = reseal_of(r);
    const struct fsm *f = replica_fsm(r);
    bool again = fsm_secret_key_current(f);

    if (s->proposed || (!s->look && !mono_reached(replica_iteration_at(r), s->at)))
        return;
    s->look = false;
    check_keys(r);
    if (replica_leads(r) && replica_env(r)->cipher.seal) {
        struct batch b = {.replica = r};

        arena_init(&b.arena, ARENA_BYTES_MAX);
        again = propose_next(&b) != 0 || again;
        arena_done(&b.arena);
    }
    /* A new leader must wait until it has applied the entries of earlier terms. */
    s->look = replica_is_leader(r) && !replica_leads(r);
    s->at = again ? mono_add_ms(replica_iteration_at(r), CHECK_MS) : MONO_NEVER;
}

static struct mono deadline(const struct replica *r) {
    return reseal_of(r)->proposed ? MONO_NEVER : replica_lazily(r, reseal_of(r)->at);
}

static void changed(struct replica *r) {
    reseal_of(r)->look = true;
    replica_want_iteration(r);
}

static void applied(struct replica *r, const struct fsm_output *out) {
    if (out->kind != BODY(SET_SECRET) && out->kind != BODY(SET_SECRET_KEY) &&
        out->kind != BODY(RESEAL) && out->kind != BODY(SET_NOTIFIER))
        return;
    /* A rejected command is not proposed again before the periodic check. */
    for (size_t i = 0; i < out->results_count; i++)
        if (out->results[i].code != FSM_REFUSED)
            reseal_of(r)->look = true;
}

static int init(struct replica *r) {
    *reseal_of(r) = (struct reseal){.at = MONO_NEVER, .look = true};
    return 0;
}

const struct controller reseal_controller = {.state_bytes = sizeof(struct reseal),
                                             .kept_bytes = sizeof(struct reseal),
                                             .init = init,
                                             .iterate = iterate,
                                             .deadline = deadline,
                                             .applied = applied,
                                             .led = changed,
                                             .jumped = changed,
                                             .alarms = alarms};
