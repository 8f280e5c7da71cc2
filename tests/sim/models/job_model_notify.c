/* The model of notifications (docs/guide/notifications.md): which notifier must be sent which
 * message. sim_notices.c compares that with what the receivers got. */
#include "sim/models/job_model.h"
#include "sim/models/schedule_model.h"

#include "chronos/internal/v1/notify.pb-c.h"

#include <stdlib.h>
#include <string.h>

#define NOBODY (1U << (JM_NOTIFIERS + 1)) /* in jm_rule.to */

const char *const jm_notifier_names[JM_NOTIFIERS] = {"ops", "team"};

/* Returns JM_NOTIFIERS if @name is not one of the notifiers. */
static unsigned number_of(const char *name) {
    unsigned i = 0;

    while (i < JM_NOTIFIERS && strcmp(jm_notifier_names[i], name) != 0)
        i++;
    return i;
}

int jm_event_of(const char *word) {
    static const char *const words[] = {
        [FSM_NOTICE_BROKEN] = "broken",    [FSM_NOTICE_FIXED] = "fixed",
        [FSM_NOTICE_MISSED] = "missed",    [FSM_NOTICE_LATE] = "late",
        [FSM_NOTICE_LONG] = "long",        [FSM_NOTICE_FINISHED] = "finished",
        [FSM_NOTICE_TEST] = "test",        [FSM_NOTICE_OUTPUT] = "output",
        [FSM_NOTICE_ALARM] = "raised",     [FSM_NOTICE_ALARM_CLEARED] = "cleared",
        [FSM_NOTICE_APPROVAL] = "approval"};

    for (int i = FSM_NOTICE_BROKEN; i < (int) ARRAY_LEN(words); i++)
        if (words[i] && strcmp(words[i], word) == 0)
            return i;
    if (strcmp(word, "opened") == 0 || strcmp(word, "closed") == 0) /* of a circuit */
        return word[0] == 'o' ? FSM_NOTICE_BROKEN : FSM_NOTICE_FIXED;
    return strcmp(word, "alarm") == 0 ? FSM_NOTICE_ALARM : 0;
}

/* ---- rules ----------------------------------------------------------------------------------- */

struct jm_rule jm_rule_of(const Chronos__V1__NotifyRule *x) {
    struct jm_rule rule = {0};

    if (!x)
        return rule;
    for (size_t i = 0; i < x->n_to; i++)
        rule.to |= strcmp(x->to[i], "none") == 0 ? NOBODY : 1U << number_of(x->to[i]);
    for (size_t i = 0; i < x->n_output_to; i++)
        rule.output_to |= 1U << number_of(x->output_to[i]);
    for (size_t i = 0; i < x->n_when; i++)
        rule.when |= 1U << jm_event_of(x->when[i]);
    rule.after = x->after;
    rule.remind_ms = x->remind_ms;
    rule.queue_alarms = x->queue_alarms;
    return rule;
}

struct jm_rule jm_rule_read(ProtobufCBinaryData encoded) {
    Chronos__V1__NotifyRule *x = chronos__v1__notify_rule__unpack(NULL, encoded.len, encoded.data);
    struct jm_rule rule = jm_rule_of(x);

    chronos__v1__notify_rule__free_unpacked(x, NULL);
    return rule;
}

static struct jm_rule inherit(struct jm_rule own, struct jm_rule wider) {
    return (struct jm_rule){.to = own.to ? own.to : wider.to,
                            .output_to = own.output_to ? own.output_to : wider.output_to,
                            .when = own.when ? own.when : wider.when,
                            .after = own.after ? own.after : wider.after,
                            .remind_ms = own.remind_ms ? own.remind_ms : wider.remind_ms,
                            .queue_alarms =
                                own.queue_alarms ? own.queue_alarms : wider.queue_alarms};
}

/* Returns the rule of a queue, with the fields that it inherits from its patterns. */
static struct jm_rule rule_of_queue(const struct job_model *m, uint64_t queue_hash) {
    const struct jm_queue *q = jm_find_queue(m, queue_hash);
    const bool is_default = m->notify_default.exists && queue_hash == jm_text_hash("default");
    const struct jm_rule longest = is_default ? m->notify_default : m->notify_any;

    return inherit(q ? q->notify : (struct jm_rule){0},
                   m->level >= 10 ? inherit(longest, m->notify_any) : longest);
}

struct jm_rule jm_rule_for(const struct job_model *m, struct jm_rule own, uint64_t queue_hash) {
    const unsigned missed = m->level >= FSM_MISSED_LEVEL ? JM_EVENT(MISSED) | JM_EVENT(LATE) : 0;
    const struct jm_rule standard = {
        .when = JM_EVENT(BROKEN) | JM_EVENT(FIXED) | JM_EVENT(ALARM) | missed, .after = 1};

    return inherit(inherit(inherit(own, rule_of_queue(m, queue_hash)), m->notify), standard);
}

bool jm_rule_reports_failures(const struct jm_rule *rule) {
    return rule->when & JM_EVENT(BROKEN) && !(rule->to & NOBODY);
}

/* Returns one bit for each notifier that gets the messages of @rule. */
static unsigned recipients(const struct job_model *m, const struct jm_rule *rule) {
    unsigned active = 0, general = 0;

    for (unsigned i = 0; i < JM_NOTIFIERS; i++) {
        if (m->notifiers[i].created_index == 0 || m->notifiers[i].off)
            continue;
        active |= 1U << i;
        general |= m->notifiers[i].only_named ? 0 : 1U << i;
    }
    if (rule->to & NOBODY)
        return 0;
    return rule->to & active ? rule->to & active : general;
}

/* A notifier gets the text of a job if @rule names it. If @rule names nobody, so does a notifier
 * that no queue has for itself. */
static enum jm_text text_for(const struct job_model *m, const struct jm_rule *rule, int event,
                             unsigned notifier) {
    const unsigned named = rule->to | (event == FSM_NOTICE_OUTPUT ? rule->output_to : 0);
    unsigned assigned = m->notify_default.to | m->notify_default.output_to;

    for (const struct jm_queue *q = m->queues; q; q = q->next)
        assigned |= q->notify.to | q->notify.output_to;
    if (m->level < 10 || named & 1U << notifier || (rule->to == 0 && !(assigned & 1U << notifier)))
        return JM_TEXT_SENT;
    return JM_TEXT_WITHHELD;
}

/* ---- messages -------------------------------------------------------------------------------- */

uint64_t jm_message_key(uint64_t index, int event, uint64_t subject) {
    const uint64_t parts[] = {index, (uint64_t) event, subject};

    return job_model_hash(parts, sizeof(parts));
}

/* @rule decides whether the message has the text of its job. It is NULL if that is not known. */
static void expect(struct job_model *m, struct jm_notifier *n, const struct jm_rule *rule,
                   int event, uint64_t subject, bool state_change) {
    n->due = jm_room(m, n->due, n->due_count, &n->due_cap, sizeof(*n->due));
    if (m->no_memory)
        return;
    n->due[n->due_count++] = (struct jm_message){
        .index = m->index,
        .event = event,
        .subject = subject,
        .state_change = state_change,
        .text = rule ? text_for(m, rule, event, (unsigned) (n - m->notifiers)) : JM_TEXT_UNKNOWN};
    n->queued++;
    if (m->level < FSM_NOTICE_GROUPS_LEVEL)
        n->excused_index = m->index;
}

/* @state_changes is the mask of the events that must not be lost. */
static void notify(struct job_model *m, const struct jm_rule *rule, unsigned events,
                   uint64_t subject, unsigned state_changes) {
    unsigned wanted = events & rule->when, to = recipients(m, rule);

    for (unsigned i = 0; i < JM_NOTIFIERS && wanted != 0; i++) {
        if (!(to & 1U << i))
            continue;
        expect(m, &m->notifiers[i], rule, __builtin_ctz(wanted), subject,
               state_changes >> __builtin_ctz(wanted) & 1);
        m->stats[SIM_STAT_NOTICES_BY_NAME] += rule->to >> i & 1;
    }
}

void jm_notify(struct job_model *m, const struct jm_rule *rule, unsigned events, uint64_t subject) {
    notify(m, rule, events, subject, JM_EVENT(BROKEN) | JM_EVENT(FIXED));
}

void jm_notify_audience(struct job_model *m, const struct jm_audience *a, const unsigned *events,
                        uint64_t subject) {
    unsigned sent[JM_NOTIFIERS] = {0};

    for (size_t k = 0; k < a->count; k++) {
        const unsigned wanted = events[k] & a->rules[k].when, event = wanted & -wanted;

        for (unsigned i = 0; i < JM_NOTIFIERS && event != 0; i++) {
            if (!(recipients(m, &a->rules[k]) & 1U << i) || sent[i] & event)
                continue;
            sent[i] |= event;
            expect(m, &m->notifiers[i], a->count == 1 && !a->has_other_queue ? a->rules : NULL,
                   __builtin_ctz(event), subject,
                   !a->single_run && event & (JM_EVENT(BROKEN) | JM_EVENT(FIXED)));
            m->stats[SIM_STAT_NOTICES_BY_NAME] += a->rules[k].to >> i & 1;
            m->stats[SIM_STAT_NOTICES_BY_LATER_QUEUE] += k > 0;
        }
    }
}

bool jm_notify_wanted(const struct job_model *m, const struct jm_rule *rule, int event) {
    return rule->when & 1U << event && recipients(m, rule) != 0;
}

void jm_notify_permit(struct job_model *m, const struct jm_rule *rule, int event,
                      uint64_t subject) {
    unsigned to = rule->when & 1U << event ? recipients(m, rule) : 0;

    for (unsigned i = 0; i < JM_NOTIFIERS; i++)
        if (to & 1U << i &&
            u64map_put(&m->notifiers[i].permitted, jm_message_key(m->index, event, subject), m) < 0)
            m->no_memory = true;
}

/* Returns one bit for each notifier that gets the output event under @rule. */
static unsigned output_recipients(const struct job_model *m, const struct jm_rule *rule) {
    unsigned to = rule->output_to | (rule->when & JM_EVENT(OUTPUT) ? recipients(m, rule) : 0);

    for (unsigned i = 0; i < JM_NOTIFIERS; i++)
        if (m->notifiers[i].created_index == 0 || m->notifiers[i].off)
            to &= ~(1U << i);
    return to & ((1U << JM_NOTIFIERS) - 1);
}

uint64_t jm_rollup_hash(const struct job_model *m, ProtobufCBinaryData spec) {
    Chronos__V1__JobSpec *s = chronos__v1__job_spec__unpack(NULL, spec.len, spec.data);
    bool is_task = s && s->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK;
    uint64_t hash =
        is_task && m->level >= FSM_NOTICE_GROUPS_LEVEL ? jm_text_hash(s->task->name) : 0;

    chronos__v1__job_spec__free_unpacked(s, NULL);
    return hash;
}

/* Counts the @event of @j in a rollup. Returns false if it must be sent at once instead. */
static bool collect(struct job_model *m, const struct jm_job *j, int event) {
    struct jm_rollup *d = NULL;

    for (size_t i = FSM_ROLLUPS_MAX; j->rollup_hash != 0 && i-- > 0;) {
        struct jm_rollup *x = &m->rollups[i];
        bool same = x->task_hash == j->rollup_hash && x->queue_hash == j->queue_hash &&
                    x->event == event && x->state == (int) j->state;

        d = same || x->task_hash == 0 ? x : d;
        if (same)
            break;
    }
    if (d && d->task_hash == 0)
        *d = (struct jm_rollup){.task_hash = j->rollup_hash,
                                .queue_hash = j->queue_hash,
                                .event = event,
                                .state = (int) j->state,
                                .since_ms = m->now_ms - m->steps_ms};
    if (d && d->count++ == 0)
        d->first_seq = j->seq;
    if (d)
        d->last_index = m->level >= FSM_VERDICT_LEVEL ? m->index : 0;
    return d != NULL;
}

static void send_rollup(struct job_model *m, struct jm_rollup *d) {
    const struct jm_rule rule = jm_rule_for(m, (struct jm_rule){0}, d->queue_hash);
    unsigned to =
        d->event == FSM_NOTICE_OUTPUT ? output_recipients(m, &rule) : recipients(m, &rule);

    for (unsigned i = 0; i < JM_NOTIFIERS; i++)
        if (to & 1U << i)
            expect(m, &m->notifiers[i], &rule, d->event,
                   JM_ROLLUP_SUBJECT(d->first_seq, d->count - 1),
                   /* state_change= */ false);
    m->stats[SIM_STAT_NOTICES_ROLLED_UP] += d->count;
    d->count = d->last_index = 0;
    d->since_ms = m->now_ms - m->steps_ms;
}

/* The last notification about a task must be that of the newest event. */
static void close_rollup(struct job_model *m, struct jm_rollup *d, int64_t since_ms) {
    if (d->task_hash == 0 || d->since_ms != since_ms)
        return;
    if (d->count == 0) {
        *d = (struct jm_rollup){0};
        return;
    }
    for (struct jm_rollup *x = m->rollups; x < m->rollups + FSM_ROLLUPS_MAX; x++) {
        if (x->task_hash != d->task_hash || x->queue_hash != d->queue_hash || x->last_index == 0 ||
            x->last_index >= d->last_index)
            continue;
        close_rollup(m, x, x->since_ms);
        m->stats[SIM_STAT_ROLLUPS_SENT_EARLY]++;
    }
    send_rollup(m, d);
}

void jm_notify_job_ended(struct job_model *m, const struct jm_job *j) {
    const struct jm_rule rule = jm_rule_for(m, j->schedule_rule, j->queue_hash);
    const struct jm_job *old = j->retry_of != 0 ? job_model_find(m, j->retry_of) : NULL;
    bool was_broken = old && !old->removed && old->state == JM_STATE(FAILED);
    unsigned events = JM_EVENT(FINISHED);

    if (j->state == JM_STATE(FAILED) && !was_broken)
        events |= JM_EVENT(BROKEN);
    if (j->state == JM_STATE(COMPLETED) && was_broken)
        events |= JM_EVENT(FIXED);
    events &= rule.when;
    if (events == 0 || rule.to & NOBODY ||
        (m->notifiers[0].created_index == 0 && m->notifiers[1].created_index == 0))
        return;
    if (!collect(m, j, __builtin_ctz(events)))
        notify(m, &rule, events, j->seq, 0);
}

void jm_notify_output(struct job_model *m, const struct jm_job *j) {
    const struct jm_job *run = j->repeated_run != 0 ? job_model_find(m, j->repeated_run)
                               : j->item_of         ? j->item_of
                                                    : j;
    uint64_t subject = j->seq;
    const struct jm_rule own = schedule_model_rule(m->schedules, run->schedule_seq, &subject);
    const struct jm_rule rule = jm_rule_for(m, own, j->queue_hash);
    const unsigned to = output_recipients(m, &rule);

    if (m->level >= FSM_RUNS_LEVEL && model_is_orphan(m->schedules, run))
        return;
    if (to != 0 && collect(m, j, FSM_NOTICE_OUTPUT))
        return;
    for (unsigned i = 0; i < JM_NOTIFIERS; i++) {
        if (!(to & 1U << i))
            continue;
        expect(m, &m->notifiers[i], &rule, FSM_NOTICE_OUTPUT, subject, /* state_change= */ false);
        m->stats[SIM_STAT_NOTICES_OUTPUT]++;
    }
}

/* ---- alarms ---------------------------------------------------------------------------------- */

uint64_t jm_alarm_key(const char *name, const char *subject) {
    const uint64_t parts[] = {jm_text_hash(name), jm_text_hash(subject)};

    return job_model_hash(parts, sizeof(parts));
}

static bool alarms_wanted(const struct job_model *m) {
    return (m->notify.when == 0 || m->notify.when & JM_EVENT(ALARM)) &&
           recipients(m, &m->notify) != 0;
}

/* The part of a raised alarm that selects its recipients. */
struct jm_alarm {
    uint64_t queue_hash; /* 0 if it has no queue */
    bool queue_only;
};

/* The recipients that a queue's rule or pattern names get its alarms like failures and recoveries,
 * unless a rule turns that off. */
static unsigned alarm_recipients(const struct job_model *m, struct jm_alarm x, bool raised) {
    const unsigned events = JM_EVENT(ALARM) | (raised ? JM_EVENT(BROKEN) : JM_EVENT(FIXED));
    const struct jm_rule rule = jm_rule_for(m, (struct jm_rule){0}, x.queue_hash);
    unsigned to = !x.queue_only && alarms_wanted(m) ? recipients(m, &m->notify) : 0;

    if (m->level >= FSM_ALARM_ASIDE_LEVEL &&
        rule.queue_alarms == CHRONOS__V1__QUEUE_ALARM_POLICY__QUEUE_ALARM_POLICY_OFF)
        return to;
    if (x.queue_hash != 0 && rule_of_queue(m, x.queue_hash).to != 0 && rule.when & events)
        to |= recipients(m, &rule);
    return to;
}

int jm_set_alarm(struct job_model *m, const Chronos__Internal__V1__SetAlarmsItem *x) {
    const uint64_t key = jm_alarm_key(x->name, x->subject);
    struct jm_alarm *known = u64map_get(&m->alarms, key), alarm = {0};
    unsigned to;

    if (known)
        alarm = *known;
    else if (m->level >= FSM_QUEUE_ALARM_LEVEL)
        alarm = (struct jm_alarm){x->queue[0] ? jm_text_hash(x->queue) : 0, x->queue_only};
    to = alarm_recipients(m, alarm, x->raised);
    if ((x->raised != 0) == (known != NULL) || (x->raised && to == 0))
        return FSM_OK;
    if (known) {
        free(u64map_del(&m->alarms, key));
    } else if ((known = malloc(sizeof(*known))) && u64map_put(&m->alarms, key, known) == 0) {
        *known = alarm;
    } else {
        free(known);
        m->no_memory = true;
    }
    m->stats[SIM_STAT_NOTICES_ALARM_OF_QUEUE] +=
        to != alarm_recipients(m, (struct jm_alarm){.queue_only = alarm.queue_only}, x->raised);
    m->stats[x->raised ? SIM_STAT_NOTICES_ALARM_RAISED : SIM_STAT_NOTICES_ALARM_CLEARED]++;
    for (unsigned i = 0; i < JM_NOTIFIERS; i++)
        if (to & 1U << i)
            expect(m, &m->notifiers[i], NULL,
                   x->raised ? FSM_NOTICE_ALARM : FSM_NOTICE_ALARM_CLEARED, key,
                   /* state_change= */ true);
    return FSM_OK;
}

/* ---- commands -------------------------------------------------------------------------------- */

static int create(struct job_model *m, struct jm_notifier *n,
                  const Chronos__Internal__V1__NotifierRecord *rec) {
    if (n->created_index != 0) /* the generator never repeats an address */
        return FSM_NAME_TAKEN;
    if (!jm_can_store(m, rec->sealed_url))
        return FSM_REFUSED;
    n->created_index = m->index;
    n->created_ms = m->now_ms - m->steps_ms;
    n->queued = 0;
    n->off = false;
    n->only_named = rec->only_named;
    n->signs = rec->secret[0] != '\0' || rec->sealed_secret.len > 0;
    n->url_key = jm_key_id_of(rec->sealed_url);
    n->secret_key = jm_key_id_of(rec->sealed_secret);
    n->old_key = 0;
    n->sealed_index = m->level >= 4 ? m->index : 0;
    return FSM_OK;
}

static int change_secret(struct job_model *m, struct jm_notifier *n,
                         const Chronos__Internal__V1__NotifierRecord *rec) {
    if (n->created_index == 0)
        return FSM_NOT_FOUND;
    if (!n->signs || !jm_can_store(m, rec->sealed_secret))
        return FSM_REFUSED;
    n->old_key = n->secret_key;
    n->secret_key = jm_key_id_of(rec->sealed_secret);
    n->sealed_index = m->level >= 4 ? m->index : 0;
    return FSM_OK;
}

static int store(struct job_model *m, struct jm_notifier *n,
                 const Chronos__Internal__V1__SetNotifier *x) {
    Chronos__Internal__V1__NotifierRecord *rec =
        chronos__internal__v1__notifier_record__unpack(NULL, x->notifier.len, x->notifier.data);
    int code;

    if (!rec) {
        m->no_memory = true;
        return FSM_OK;
    }
    code = x->action == FSM_NOTIFIER_CREATE ? create(m, n, rec) : change_secret(m, n, rec);
    chronos__internal__v1__notifier_record__free_unpacked(rec, NULL);
    return code;
}

int jm_set_notifier(struct job_model *m, const Chronos__Internal__V1__SetNotifier *x) {
    struct jm_notifier *n;

    if (x->action == FSM_NOTIFIER_RULE) {
        struct jm_rule *rule = !x->queue[0] || m->level < FSM_OVERSIGHT_LEVEL ? &m->notify
                               : x->queue[0] == '*'                           ? &m->notify_any
                                                                              : &m->notify_default;

        *rule = jm_rule_read(x->rule);
        rule->exists = x->rule.len > 0;
        return FSM_OK;
    }
    ASSERT(number_of(x->name) < JM_NOTIFIERS);
    n = &m->notifiers[number_of(x->name)];
    if (x->action == FSM_NOTIFIER_CREATE || x->action == FSM_NOTIFIER_SECRET)
        return store(m, n, x);
    if (n->created_index == 0)
        return FSM_NOT_FOUND;
    if (x->action == FSM_NOTIFIER_DELETE) {
        n->created_index = 0;
    } else {
        n->off = false;
        expect(m, n, NULL, FSM_NOTICE_TEST, 0, /* state_change= */ false);
    }
    return FSM_OK;
}

/* The answer about a message is ignored if a full queue has dropped that message, which is possible
 * below level 4. The model cannot tell exactly when that happens, because it does not count the
 * messages about promises. */
void jm_settle_notices(struct job_model *m, const Chronos__Internal__V1__SettleNotices *x) {
    if (x->n_items == 1 && x->items[0]->rollup != 0) {
        if (x->items[0]->notifier == 0) /* collecting a cause changes only the time of delivery */
            close_rollup(m, &m->rollups[x->items[0]->rollup - 1], x->items[0]->rollup_since_ms);
        return;
    }
    for (size_t i = 0; i < x->n_items; i++)
        for (struct jm_notifier *n = m->notifiers; n < m->notifiers + JM_NOTIFIERS; n++) {
            if (n->created_index != x->items[i]->notifier ||
                x->items[i]->outcome == FSM_NOTICE_MASKED)
                continue;
            n->was_undecryptable |= strstr(x->items[i]->why, "cannot decrypt") != NULL;
            if (x->items[i]->outcome == FSM_NOTICE_GONE ||
                m->now_ms - m->steps_ms - n->created_ms >= FSM_NOTICE_KEEP_MS)
                n->excused_index = m->index;
            if (x->items[i]->outcome != FSM_NOTICE_GONE)
                continue;
            n->off = true;
            m->notify_unknown |= m->level < FSM_NOTICE_GROUPS_LEVEL &&
                                 n->queued >= x->items[i]->notice + FSM_NOTICES_MAX / 2;
        }
}

void jm_free_notifiers(struct job_model *m) {
    const struct u64map_slot *slot;

    for (size_t pos = 0; (slot = u64map_next(&m->alarms, &pos));)
        free(slot->value);
    u64map_done(&m->alarms);
    for (unsigned i = 0; i < JM_NOTIFIERS; i++) {
        free(m->notifiers[i].due);
        u64map_done(&m->notifiers[i].permitted);
    }
}
