/* See credential_expiry.h.
 *
 * The notification of ALARM_TOKEN has the node as its subject, so it can report only one token.
 * The others have ALARM_FURTHER_TOKEN. An alarm keeps its kind until it ends, because a change
 * would be reported as a recovery. Thread: the loop. */
#include "core/controllers/credential_expiry.h"

#include "base/array.h"
#include "lib/diagnosis/expiry.h"
#include "core/controllers/controllers.h"
#include "core/controllers/notify/alarms.h"
#include "core/fsm/access/hosts.h"
#include "lib/cron/civil.h"

#include <stdlib.h>
#include <string.h>

/* A token with at most this lifetime is meant to expire, so it has an alarm only while it is in
 * use. */
#define SHORT_LIFE_MS (24LL * 3600 * 1000)
#define LOOK_EACH_MS 1000
/* The limit for each name, so that certificates cannot displace tokens. Further credentials get
 * their alarms as the earlier ones end. */
#define ENTRIES_MAX 100
/* A worker with an expired certificate tries to renew it every minute. If it is connected and has
 * stopped doing so, it has joined again. */
#define REJOINED_MS (90 * 1000)
/* A worker that is rejected for its release tries one node each second. */
#define OLD_WORKER_GONE_MS 15000LL

struct entry {
    struct alarm alarm;
    struct mono used_at, unused_at;
};

struct credential_expiry {
    struct entry *entries; /* owned */
    size_t count, capacity;
    struct mono look_at;
    /* ALARM_TOKEN is in use until then, which includes the time to report its end. */
    struct mono first_taken_until;
};

static struct credential_expiry *expiry_of(const struct replica *r) {
    return controller_state(r, &credential_expiry_controller);
}

static struct entry *find(struct credential_expiry *x, enum alarm_kind kind, const char *object) {
    for (size_t i = 0; i < x->count; i++)
        if (strcmp(x->entries[i].alarm.object, object) == 0 && alarm_is(&x->entries[i].alarm, kind))
            return &x->entries[i];
    return NULL;
}

static bool is_full(const struct credential_expiry *x, enum alarm_kind kind) {
    size_t count = 0;

    for (size_t i = 0; i < x->count; i++)
        count += alarm_is(&x->entries[i].alarm, kind);
    return count >= ENTRIES_MAX;
}

static void keep(struct replica *r, const struct alarm *alarm, int64_t warn_ms) {
    struct credential_expiry *x = expiry_of(r);
    struct entry *e = find(x, alarm->kind, alarm->object);

    /* Without memory, the next use tries again. */
    if (!e && (is_full(x, alarm->kind) || ARRAY_RESERVE(x->entries, x->capacity, x->count + 1) < 0))
        return;
    e = e ? e : &x->entries[x->count++];
    e->alarm = *alarm;
    if (alarm->kind == ALARM_TOKEN)
        x->first_taken_until = MONO_NEVER;
    e->used_at = replica_now(r);
    e->unused_at = mono_add_ms(
        replica_now(r), (uint64_t) MIN(MAX(warn_ms, 0) / 2, CREDENTIAL_EXPIRY_UNUSED_MS_MAX));
}

static enum alarm_kind kind_for(struct replica *r, const struct fsm_token *t) {
    struct credential_expiry *x = expiry_of(r);
    const struct entry *e = find(x, ALARM_TOKEN, t->id);
    struct alarm first;

    if (e)
        return e->alarm.kind;
    if (!mono_reached(replica_now(r), x->first_taken_until))
        return ALARM_FURTHER_TOKEN;
    /* Elections can delay the report of the previous alarm's end. After a restart, however, the
     * notified alarm is probably that of this token. */
    alarm_set(&first, ALARM_TOKEN, "", "unknown");
    first.node_id = replica_settings(r)->id;
    return x->first_taken_until.ns != 0 && alarms_has_notified(r, &first) ? ALARM_FURTHER_TOKEN
                                                                          : ALARM_TOKEN;
}

static struct wall end_of(const struct replica *r, const struct fsm_token *t) {
    return (struct wall){t->expires_ms == 0 ? 0
                                            : t->expires_ms + fsm_clock_steps_ms(replica_fsm(r))};
}

static bool is_ending(struct replica *r, const struct fsm_token *t) {
    return t->revoked_ms == 0 && !t->login_rule &&
           expiry_is_near(EXPIRY_TOKEN, (struct wall){t->created_ms}, end_of(r, t),
                          replica_wall(r));
}

static int64_t warning_ms(const struct replica *r, const struct fsm_token *t) {
    return expiry_warning_ms(EXPIRY_TOKEN, end_of(r, t).ms - t->created_ms);
}

/* A name can be reused only after its token has expired or was revoked. */
static bool has_successor(const struct fsm *f, const struct fsm_token *t) {
    for (const struct fsm_token *x = fsm_token_first(f); x; x = x->next)
        if (x->created_ms > t->created_ms && strcmp(x->name, t->name) == 0)
            return true;
    return false;
}

/* Returns true if the leader reports the ending token @t whether or not it is in use. No node can
 * know all uses, because a client may call once a month. The alarm outlasts the expiry by another
 * warning period, so that the expiry itself is not reported as a recovery. */
static bool is_reported_by_leader(struct replica *r, const struct fsm_token *t) {
    const struct fsm *f = replica_fsm(r);
    const int64_t expired_ms = replica_wall(r).ms - end_of(r, t).ms;

    return fsm_feature_level(f) >= FSM_ACCESS_ALARMS_LEVEL && fsm_access(f) == FSM_ACCESS_TOKENS &&
           end_of(r, t).ms - t->created_ms > SHORT_LIFE_MS && expired_ms < warning_ms(r, t) &&
           (expired_ms < 0 || !has_successor(f, t));
}

static void describe_token(struct replica *r, const struct fsm_token *t, enum alarm_kind kind,
                           const char *use, struct alarm *ret) {
    char ends[CIVIL_TEXT_BYTES];

    alarm_set(ret, kind, t->id, "the token %s (%s) %s%s at %s", t->name, t->id, use,
              replica_wall(r).ms < end_of(r, t).ms ? "expires" : "expired",
              civil_print_utc(end_of(r, t).ms / 1000, ends));
}

void credential_expiry_note_token(struct replica *r, const struct fsm_token *t) {
    struct alarm alarm;

    if (!is_ending(r, t) || warning_ms(r, t) <= 0 || is_reported_by_leader(r, t))
        return;
    describe_token(r, t, kind_for(r, t), "is in use and ", &alarm);
    keep(r, &alarm, warning_ms(r, t));
}

void credential_expiry_note_certificate(struct replica *r, const struct alarm *x, int64_t warn_ms) {
    keep(r, x, warn_ms);
}

void credential_expiry_note_old_worker(struct replica *r, const char *id, const char *version) {
    struct alarm x;

    alarm_set(&x, ALARM_WORKER_TOO_OLD, id,
              "worker %s cannot connect, because it runs release %.32s, and the cluster serves "
              "only " RELEASE_MIN " or later",
              id, version);
    keep(r, &x, 2 * OLD_WORKER_GONE_MS);
}

static bool has_ended(struct replica *r, const struct entry *e) {
    const struct fsm_token *t = fsm_token_find(replica_fsm(r), slice_of_text(e->alarm.object));
    const struct fsm_worker *w = fsm_worker_find(replica_fsm(r), e->alarm.object);

    return mono_reached(replica_iteration_at(r), e->unused_at) ||
           (alarm_is(&e->alarm, ALARM_TOKEN) && (!t || t->revoked_ms != 0)) ||
           (e->alarm.kind == ALARM_WORKER_LOCKED_OUT && w &&
            (fsm_worker_is_revoked(replica_fsm(r), w) ||
             (!w->lost &&
              mono_reached(replica_iteration_at(r), mono_add_ms(e->used_at, REJOINED_MS)))));
}

static void iterate(struct replica *r) {
    struct credential_expiry *x = expiry_of(r);
    const struct mono now = replica_iteration_at(r);
    size_t kept = 0;

    if (x->count == 0 || !mono_reached(now, x->look_at))
        return;
    x->look_at = mono_add_ms(now, LOOK_EACH_MS);
    for (size_t i = 0; i < x->count; i++)
        if (!has_ended(r, &x->entries[i]))
            x->entries[kept++] = x->entries[i];
        else if (x->entries[i].alarm.kind == ALARM_TOKEN)
            x->first_taken_until = mono_add_ns(now, 2 * replica_settings(r)->alarm_delay_ns);
    x->count = kept;
}

static struct mono deadline(const struct replica *r) {
    return expiry_of(r)->count == 0 ? MONO_NEVER : expiry_of(r)->look_at;
}

static void alarms(struct replica *r, const struct alarm_sink *out) {
    struct credential_expiry *x = expiry_of(r);
    const struct fsm_token *t = replica_leads(r) ? fsm_token_first(replica_fsm(r)) : NULL;

    for (size_t i = 0; i < x->count; i++)
        alarm_emit(out, &x->entries[i].alarm);
    for (size_t count = 0; t && count < ENTRIES_MAX; t = t->next) {
        struct alarm alarm;

        if (!is_ending(r, t) || !is_reported_by_leader(r, t) || find(x, ALARM_TOKEN, t->id))
            continue;
        /* The subject of this kind is the token, so it stays the same under a new leader. */
        describe_token(r, t, ALARM_FURTHER_TOKEN, "", &alarm);
        alarm_emit(out, &alarm);
        count++;
    }
}

static void free_entries(struct replica *r) {
    free(expiry_of(r)->entries);
}

const struct controller credential_expiry_controller = {
    .state_bytes = sizeof(struct credential_expiry),
    .kept_bytes = sizeof(struct credential_expiry),
    .free = free_entries,
    .iterate = iterate,
    .deadline = deadline,
    .alarms = alarms};
