/* Job model: notifiers, their rules and their messages (docs/guide/notifications.md). Part of
 * job_model.h. */
#pragma once

#include "base/map.h"
#include "core/fsm/notify/notices.h"

#include "chronos/internal/v1/command.pb-c.h"
#include "chronos/v1/notify.pb-c.h"

struct job_model;
struct jm_job;

#define JM_NOTIFIERS 2
#define JM_EVENT(x) (1U << FSM_NOTICE_##x)

/* A NotifyRule. A field that is 0 is inherited. */
struct jm_rule {
    unsigned to; /* one bit for each notifier, one for unknown names and one for "none" */
    unsigned output_to;
    bool exists;   /* only for the rule of a pattern */
    unsigned when; /* JM_EVENT() bits; bit 0 is "none" */
    uint32_t after;
    int64_t remind_ms;
    Chronos__V1__QueueAlarmPolicy queue_alarms;
};

/* The workload's only queue pattern. It matches only the queue "default". */
#define JM_DEFAULT_PATTERN "d*f*lt"

/* The rules of a schedule, one for each of its queues. */
#define JM_AUDIENCE_MAX 8
struct jm_audience {
    bool single_run;      /* the events are about one run, and are not state changes */
    bool has_other_queue; /* the rule of another queue may decide who gets the text of the job */
    struct jm_rule rules[JM_AUDIENCE_MAX];
    size_t count;
};

/* Whether a message has the command, the error and the output of its job. */
enum jm_text { JM_TEXT_UNKNOWN, JM_TEXT_SENT, JM_TEXT_WITHHELD };

struct jm_message {
    uint64_t index; /* of the entry that caused it */
    int event;
    uint64_t subject;  /* the number of a job, or the hash of a schedule's name or of an alarm */
    bool state_change; /* it must not be lost */
    enum jm_text text;
};

/* The events of one task in one queue that have not been reported yet. */
struct jm_rollup {
    uint64_t task_hash, queue_hash; /* task_hash is 0 if the slot is free */
    int event, state;
    uint64_t first_seq, count;
    uint64_t last_index; /* of the newest event, or 0 below FSM_VERDICT_LEVEL */
    int64_t since_ms;
};

/* The subject of a message about the job @seq and @more later ones. */
#define JM_ROLLUP_SUBJECT(seq, more) ((seq) + ((uint64_t) (more) << 40))

/* The state of one notifier name. Its messages outlive a deletion. */
struct jm_notifier {
    uint64_t created_index; /* 0 if it does not exist */
    bool only_named, signs, off;
    bool was_undecryptable;                /* a delivery has failed without reaching the receiver */
    uint64_t url_key, secret_key, old_key; /* the data keys of its sealed values, or 0 */
    uint64_t sealed_index;
    uint64_t excused_index; /* state changes up to this entry may have been dropped */
    int64_t created_ms;
    uint64_t queued;        /* messages since its creation */
    struct jm_message *due; /* owned; the messages that it must be sent */
    size_t due_count, due_cap;
    struct u64map permitted; /* by jm_message_key(); further messages that it may be sent */
};

/* ---- job_model_notify.c -------------------- */

extern const char *const jm_notifier_names[JM_NOTIFIERS];

/* Returns the enum fsm_notice_event that @word names, or 0. */
int jm_event_of(const char *word);
uint64_t jm_message_key(uint64_t index, int event, uint64_t subject);
/* @x may be NULL. */
struct jm_rule jm_rule_of(const Chronos__V1__NotifyRule *x);
struct jm_rule jm_rule_read(ProtobufCBinaryData encoded);
/* Completes @own from the rules of the queue and the cluster, and from the defaults. */
struct jm_rule jm_rule_for(const struct job_model *m, struct jm_rule own, uint64_t queue_hash);
/* Returns true if @rule asks for failures and does not name "none" as its recipient. */
bool jm_rule_reports_failures(const struct jm_rule *rule);
/* Expects one message, for the first of the JM_EVENT() bits in @events that @rule asks for. */
void jm_notify(struct job_model *m, const struct jm_rule *rule, unsigned events, uint64_t subject);
/* Does the same for each rule of @a and its element of @events. No notifier gets an event twice. */
void jm_notify_audience(struct job_model *m, const struct jm_audience *a, const unsigned *events,
                        uint64_t subject);
/* Returns true if @rule asks for @event and has a recipient. */
bool jm_notify_wanted(const struct job_model *m, const struct jm_rule *rule, int event);
/* Allows the current entry to cause messages for @event, if @rule asks for them. */
void jm_notify_permit(struct job_model *m, const struct jm_rule *rule, int event, uint64_t subject);
/* Returns jm_job.rollup_hash for a submitted job with the encoded JobSpec @spec. */
uint64_t jm_rollup_hash(const struct job_model *m, ProtobufCBinaryData spec);
/* @j does not belong to a schedule. */
void jm_notify_job_ended(struct job_model *m, const struct jm_job *j);
void jm_notify_output(struct job_model *m, const struct jm_job *j);
int jm_set_notifier(struct job_model *m, const Chronos__Internal__V1__SetNotifier *x);
void jm_settle_notices(struct job_model *m, const Chronos__Internal__V1__SettleNotices *x);
uint64_t jm_alarm_key(const char *name, const char *subject);
int jm_set_alarm(struct job_model *m, const Chronos__Internal__V1__SetAlarmsItem *x);
void jm_free_notifiers(struct job_model *m);
