/* See credential_expiry.h.
 *
 * The notification of ALARM_TOKEN has the node as its subject, so it can report only one token.
 * The others have ALARM_FURTHER_TOKEN. An alarm keeps its kind until it ends, because a change
 * would be reported as a recovery. Thread: the loop. */
#include "core/controllers/credential_expiry.h"

#include "base/array.h"
#include "core/controllers/controllers.h"
#include "core/controllers/notify/alarms.h"
#include "core/fsm/access/hosts.h"
#include "lib/cron/civil.h"

#include <stdlib.h>
#include <string.h>

/* A token's alarm starts this long before the expiry, but not before its last quarter. */
#define WARN_MS_MAX (7LL * 24 * 3600 * 1000)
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

void credential_expiry_note_token(struct replica *r, const struct fsm_token *t) {
    const int64_t ends_ms = t->expires_ms + fsm_clock_steps_ms(replica_fsm(r));
    const int64_t warn_ms = MIN((ends_ms - t->created_ms) / 4, WARN_MS_MAX);
    char ends[CIVIL_TEXT_BYTES];
    struct alarm alarm;

    if (t->expires_ms == 0 || t->revoked_ms != 0 || t->login_rule || warn_ms <= 0 ||
        ends_ms - replica_wall(r).ms > warn_ms)
        return;
    alarm_set(&alarm, kind_for(r, t), t->id, "the token %s (%s) is in use and %s at %s", t->name,
              t->id, replica_wall(r).ms < ends_ms ? "expires" : "expired",
              civil_print_utc(ends_ms / 1000, ends));
    keep(r, &alarm, warn_ms);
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
    const struct credential_expiry *x = expiry_of(r);

    for (size_t i = 0; i < x->count; i++)
        alarm_emit(out, &x->entries[i].alarm);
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
