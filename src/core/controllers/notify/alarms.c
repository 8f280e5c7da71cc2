/* Turns cluster alarms into notifications.
 *
 * The leader periodically compares the alarms that it observes with those that the state records as
 * reported. If a difference lasts for notify.alarm_delay, the leader proposes SetAlarms. A restart
 * is shorter than that, so it causes no notification. A new leader starts all delays again. If the
 * leader cannot observe an alarm, as for the disk of an unreachable node, the alarm keeps its
 * state. Thread: the loop. */
#include "base/map.h"
#include "core/controllers/calendar_expiry.h"
#include "core/controllers/duties.h"
#include "core/controllers/queues/queue_health.h"
#include "core/controllers/workers/leases.h"
#include "core/fsm/command.h"
#include "lib/cron/calendar.h"
#include "lib/cron/civil.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define LOOK_EACH_NS NS_PER_S
#define CHANGES_MAX 100 /* in one command */
#define LOOK_ARENA_BYTES_MAX ((size_t) 64 * 1024 * 1024)
/* A drained node is expected to be down for maintenance, but not for longer than this. */
#define DRAINED_DELAY_NS (NS_PER_S * 30 * 60)
/* A new leader needs this long to find the alarms that only a leader raises, such as no_worker. */
#define NEW_LEADER_NS (90 * NS_PER_S)
/* A worker that has been lost for longer than this, in addition to the delay, is not reported. It
 * was lost before there was a notifier. */
#define LOST_NEWS_MS (24LL * 3600 * 1000)

/* The name and the subject of an alarm. Unused bytes are zero. */
struct alarm_key {
    char name[FSM_ALARM_NAME_BYTES_MAX + 1];
    char subject[FSM_ALARM_SUBJECT_BYTES_MAX + 1];
};

/* An alarm that is observed or reported. */
struct tracked {
    struct alarm_key key;
    struct mono since; /* since when the observation differs from the report, or MONO_NEVER */
    bool was_reported; /* at the previous look */
    /* The remaining fields are valid during one look. */
    bool reported, unknown;
    const char *text; /* NULL if it is not observed */
    uint64_t delay_ns;
};

struct alarms {
    bool proposing; /* may outlast the leadership */
    struct mono look_at, leads_since;
    struct bytesmap by_key; /* struct tracked, owned */
};

/* The context of one look. */
struct look {
    struct replica *replica;
    struct alarms *all;
    struct arena arena;
    bool failed; /* out of memory, so the observations are incomplete */
};

static struct alarms *alarms_of(const struct replica *r) {
    return replica_duty_state(r, &alarms_duty);
}

static struct slice slice_of_key(const struct alarm_key *key) {
    return slice_of(key, sizeof(*key));
}

/* Returns the entry for an alarm, which is created if @create is true. */
static struct tracked *find(struct look *k, const char *name, const char *subject, bool create) {
    struct alarm_key key = {0};
    struct tracked *x;

    (void) snprintf(key.name, sizeof(key.name), "%s", name);
    (void) snprintf(key.subject, sizeof(key.subject), "%s", subject);
    x = bytesmap_get(&k->all->by_key, slice_of_key(&key));
    if (x || !create)
        return x;
    x = malloc(sizeof(*x));
    if (x)
        *x = (struct tracked){.key = key, .since = MONO_NEVER};
    if (x && bytesmap_put(&k->all->by_key, slice_of_key(&x->key), x) == 0)
        return x;
    free(x);
    k->failed = true;
    return NULL;
}

/* ---- observing ------------------------------------------------------------------------------- */

static void observe(struct look *k, const struct alarm *alarm, const char *subject,
                    uint64_t delay_ns) {
    struct tracked *x = find(k, alarm->name, subject, /* create= */ true);
    char text[ALARM_TEXT_BYTES];

    if (!x)
        return;
    x->text = arena_strdup(&k->arena, alarm_describe(alarm, text));
    x->delay_ns = delay_ns;
    k->failed = k->failed || !x->text;
}

static void keep_state(struct look *k, enum alarm_kind kind, const char *subject) {
    struct tracked *x = find(k, alarm_kind_name(kind), subject, /* create= */ false);

    if (x)
        x->unknown = true;
}

static void keep_all_of(struct look *k, const char *subject) {
    const struct bytesmap_slot *slot;

    for (size_t pos = 0; (slot = bytesmap_next(&k->all->by_key, &pos));) {
        struct tracked *x = slot->value;

        x->unknown = x->unknown || strcmp(x->key.subject, subject) == 0;
    }
}

static void observe_node(struct look *k, const Chronos__V1__NodeStatus *n) {
    const bool self = n->id == replica_settings(k->replica)->id;
    char subject[FSM_ALARM_SUBJECT_BYTES_MAX + 1];
    struct alarm alarms[MEMBER_ALARMS_MAX];
    const size_t count = replica_member_alarms(k->replica, n->id, alarms);

    (void) snprintf(subject, sizeof(subject), "node %" PRIu64, n->id);
    k->failed = k->failed || !n->digest;
    /* A node's digest arrives together with its alarms. */
    if (!n->is_alive || !n->digest || !n->digest[0])
        keep_all_of(k, subject);
    for (const struct alarm *x = alarms; x < alarms + count; x++) {
        const bool dead = x->kind == ALARM_DEAD;

        /* A report about a failing notifier could itself keep that notifier failing. */
        if (x->name[0] == '\0' || alarm_is(x, ALARM_NOTIFY) || (!n->is_alive && !dead) ||
            (alarm_is_of_cluster(x) && !self))
            continue;
        if (x->kind == ALARM_CALENDAR) /* see observe_calendars() */
            continue;
        if (x->kind == ALARM_BACKUP_FAILED) /* the node shows only one of the two */
            keep_state(k, ALARM_BACKUP_OVERDUE, "");
        observe(k, x, alarm_is_of_cluster(x) ? "" : subject,
                dead && n->draining ? DRAINED_DELAY_NS : 0);
    }
}

static void observe_worker(struct look *k, const struct fsm_worker *w, int64_t now_ms) {
    int64_t delay_ms = (int64_t) (replica_settings(k->replica)->alarm_delay_ns / NS_PER_MS);
    const char *trouble = w->lost ? NULL : leases_trouble(k->replica, w);
    char subject[FSM_ALARM_SUBJECT_BYTES_MAX + 1], since[CIVIL_TEXT_BYTES];
    struct alarm alarm, of_host[LEASES_ALARMS_MAX];

    /* Application workers come and go with each deployment. Tasks that no worker takes have their
     * own alarm. */
    if (w->apart || w->tasks)
        return;
    (void) snprintf(subject, sizeof(subject), "worker %s", w->id);
    for (size_t i = leases_alarms(k->replica, w, of_host); i-- > 0;)
        observe(k, &of_host[i], subject, 0);
    if (!w->lost && !trouble)
        return;
    if (trouble) {
        alarm_set(&alarm, ALARM_WORKER, w->id, "cannot start jobs: %s", trouble);
        observe(k, &alarm, subject, 0);
        return;
    }
    keep_state(k, ALARM_WORKER, subject);
    keep_state(k, ALARM_CRONTAB, subject);
    keep_state(k, ALARM_FORWARD_OUTPUT, subject);
    /* An operator drains a worker in order to stop it. */
    if ((w->draining && w->running == 0) ||
        (w->stopped && now_ms - w->silent_since_ms < ALARM_REBOOT_MS) ||
        now_ms - w->silent_since_ms > LOST_NEWS_MS + delay_ms) {
        keep_state(k, ALARM_WORKER_LOST, subject);
        return;
    }
    alarm_set(&alarm, w->running > 0 ? ALARM_WORKER_LOST : ALARM_IDLE_WORKER_LOST, w->id,
              "%s since %s", w->stopped ? "shut down" : "unreachable",
              civil_print_utc(w->silent_since_ms / 1000, since));
    observe(k, &alarm, subject, 0);
}

static void observe_queue(struct look *k, const struct history_row *row) {
    char subject[2 * FSM_QUEUE_BYTES_MAX + 16];
    struct alarm alarm;
    const bool raised = queue_health_alarm(k->replica, row, &alarm);
    int len;

    if (!raised && !queue_health_is_undecided(row))
        return;
    len = row->task[0]
              ? snprintf(subject, sizeof(subject), "task %s in queue %s", row->task, row->queue)
              : snprintf(subject, sizeof(subject), "queue %s", row->queue);
    /* The hash keeps truncated subjects distinct. */
    if (len > FSM_ALARM_SUBJECT_BYTES_MAX)
        (void) snprintf(subject + FSM_ALARM_SUBJECT_BYTES_MAX - 11, 12, "...%08" PRIx32,
                        (uint32_t) row->hash);
    if (raised)
        observe(k, &alarm, subject, 0);
    else
        keep_state(k, ALARM_QUEUE_STALLED, subject);
}

static void observe_calendars(struct look *k) {
    char subject[FSM_ALARM_SUBJECT_BYTES_MAX + 1];
    struct alarm alarm;

    for (size_t pos = 0; calendar_expiry_next(k->replica, &pos, &alarm);) {
        (void) snprintf(subject, sizeof(subject), "calendar %.*s", CALENDAR_NAME_BYTES_MAX,
                        alarm.object);
        observe(k, &alarm, subject, 0);
    }
}

static void observe_all(struct look *k) {
    Chronos__V1__GetClusterStatusResponse s = CHRONOS__V1__GET_CLUSTER_STATUS_RESPONSE__INIT;
    struct replica *r = k->replica;
    Chronos__Internal__V1__AlarmsRecord *reported;
    const struct history_row *row;
    int64_t now_ms = replica_wall(r).ms;
    int rc = fsm_read_alarms(replica_fsm(r), &k->arena, &reported);

    k->failed = rc < 0 || !replica_status_nodes(r, &k->arena, &s);
    for (size_t i = 0; rc == 0 && i < reported->n_alarms; i++) {
        struct tracked *x =
            find(k, reported->alarms[i]->name, reported->alarms[i]->subject, /* create= */ true);

        if (x)
            x->reported = true;
    }
    if (!mono_reached(replica_turn_at(r), mono_add_ns(k->all->leads_since, NEW_LEADER_NS))) {
        keep_state(k, ALARM_NO_WORKER, "");
        keep_state(k, ALARM_BACKUP_FAILED, "");
        keep_state(k, ALARM_BACKUP_OVERDUE, "");
    }
    for (size_t i = 0; i < s.n_nodes; i++)
        observe_node(k, s.nodes[i]);
    observe_calendars(k);
    for (const struct fsm_worker *w = fsm_worker_first(replica_fsm(r)); w; w = w->next)
        observe_worker(k, w, now_ms);
    for (size_t pos = 0; queue_health_has_alarms(r) && (row = history_next(history_of(r), &pos));)
        observe_queue(k, row);
}

/* ---- proposing ------------------------------------------------------------------------------- */

/* Updates the timer of @x. Returns true if its change of state is due to be reported. */
static bool is_due(struct replica *r, struct tracked *x, bool wanted) {
    uint64_t delay_ns = MAX(replica_settings(r)->alarm_delay_ns, x->text ? x->delay_ns : 0);
    bool differs = x->reported ? !x->text && !x->unknown : x->text != NULL;

    if (!differs)
        x->since = MONO_NEVER;
    else if (x->since.ns == MONO_NEVER.ns || x->reported != x->was_reported)
        x->since = replica_turn_at(r);
    x->was_reported = x->reported;
    return differs && (x->reported || wanted) &&
           mono_reached(replica_turn_at(r), mono_add_ns(x->since, delay_ns));
}

static void proposed(void *arg, const struct replica_proposed *res) {
    struct replica *r = arg;

    (void) res; /* after a failure, the next look proposes the same changes */
    alarms_of(r)->proposing = false;
    replica_want_turn(r);
}

static void propose_changes(struct look *k) {
    Chronos__Internal__V1__SetAlarms body = CHRONOS__INTERNAL__V1__SET_ALARMS__INIT;
    Chronos__Internal__V1__LogCommand cmd = LOG_COMMAND(SET_ALARMS, set_alarms, &body);
    Chronos__Internal__V1__SetAlarmsItem items[CHANGES_MAX], *pointers[CHANGES_MAX];
    bool wanted = fsm_alarms_wanted(replica_fsm(k->replica));
    const struct bytesmap_slot *slot;
    struct bytes *command = NULL;

    body.items = pointers;
    for (size_t pos = 0; (slot = bytesmap_next(&k->all->by_key, &pos));) {
        Chronos__Internal__V1__SetAlarmsItem *item = items + body.n_items;
        struct tracked *x = slot->value;

        if (!is_due(k->replica, x, wanted) || body.n_items == CHANGES_MAX)
            continue;
        chronos__internal__v1__set_alarms_item__init(item);
        item->name = x->key.name;
        item->subject = x->key.subject;
        item->raised = !x->reported;
        if (item->raised)
            item->text = (char *) (uintptr_t) x->text; /* packing does not modify it */
        pointers[body.n_items++] = item;
    }
    if (body.n_items > 0 && command_encode(&cmd, &command) == 0)
        k->all->proposing =
            replica_propose(k->replica, command, REPLICA_INTERNAL | REPLICA_OWN_TERM, MONO_NEVER,
                            proposed, k->replica) == 0;
}

/* Resets the entries for the next look, and frees those that are neither observed nor reported. */
static void end_look(struct look *k) {
    struct bytesmap *map = &k->all->by_key;
    struct tracked **unused = calloc(map->count + 1, sizeof(struct tracked *));
    const struct bytesmap_slot *slot;
    size_t count = 0;

    for (size_t pos = 0; (slot = bytesmap_next(map, &pos));) {
        struct tracked *x = slot->value;

        if (unused && !x->text && !x->reported)
            unused[count++] = x;
        *x = (struct tracked){.key = x->key, .since = x->since, .was_reported = x->was_reported};
    }
    while (count > 0)
        free(bytesmap_del(map, slice_of_key(&unused[--count]->key)));
    free(unused);
}

/* ---- controller hooks ------------------------------------------------------------------------ */

static bool is_on(const struct replica *r) {
    const struct fsm *f = replica_fsm(r);

    return fsm_notifier_first(f) && replica_leads(r) && fsm_feature_level(f) >= FSM_ALARMS_LEVEL;
}

static void reset(struct replica *r) {
    struct alarms *all = alarms_of(r);
    const struct bytesmap_slot *slot;

    for (size_t pos = 0; (slot = bytesmap_next(&all->by_key, &pos));)
        free(slot->value);
    bytesmap_done(&all->by_key);
    bytesmap_init(&all->by_key);
    all->look_at = all->leads_since = (struct mono){0};
}

static void turn(struct replica *r) {
    struct alarms *all = alarms_of(r);
    struct look k = {.replica = r, .all = all};
    struct mono now = replica_turn_at(r);

    if (!is_on(r) && all->look_at.ns != 0)
        reset(r); /* the timers are meaningless after a gap in the observations */
    if (!is_on(r) || all->proposing || !mono_reached(now, all->look_at))
        return;
    if (all->look_at.ns == 0)
        all->leads_since = now;
    all->look_at = mono_add_ns(now, MIN(LOOK_EACH_NS, replica_settings(r)->alarm_delay_ns / 4));
    arena_init(&k.arena, LOOK_ARENA_BYTES_MAX);
    observe_all(&k);
    if (!k.failed)
        propose_changes(&k);
    end_look(&k);
    arena_done(&k.arena);
}

static struct mono deadline(const struct replica *r) {
    const struct alarms *all = alarms_of(r);

    return is_on(r) && !all->proposing ? all->look_at : MONO_NEVER;
}

const struct replica_duty alarms_duty = {.state_bytes = sizeof(struct alarms),
                                         .kept_bytes = offsetof(struct alarms, look_at),
                                         .free = reset,
                                         .turn = turn,
                                         .deadline = deadline,
                                         .led = reset};
