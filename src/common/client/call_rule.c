#include "common/client/call_rule.h"

#include "base/defs.h"

#include <string.h>

#define JOB "/chronos.v1.JobService/"
#define SCHEDULE "/chronos.v1.ScheduleService/"
#define QUEUE "/chronos.v1.QueueService/"
#define CLUSTER "/chronos.v1.ClusterService/"
#define ACCESS "/chronos.v1.AccessService/"
#define JOIN "/chronos.v1.JoinService/"
#define NOTIFY "/chronos.v1.NotifyService/"

static const char look_join[] = "chronos cluster join-token"; /* a second token harms nobody */
static const char look_job[] = "chronos job get ID";
static const char look_jobs[] = "chronos job list";
static const char look_schedule[] = "chronos schedule get NAME";
static const char look_history[] = "chronos schedule history NAME";
static const char look_queue[] = "chronos queue get NAME";
static const char look_cluster[] = "chronos cluster status";
static const char look_tokens[] = "chronos token list";
static const char look_notifiers[] = "chronos notify list";

static const struct call_rule rules[] = {
    {JOB "SubmitJob", CALL_KEYED, look_jobs},
    {JOB "SubmitJobs", CALL_KEYED, look_jobs},
    {JOB "GetJob", CALL_READS, NULL},
    {JOB "ListJobs", CALL_READS, NULL},
    {JOB "CancelJob", CALL_SETS, look_job},
    {JOB "CancelJobs", CALL_SETS, look_jobs},
    {JOB "RetryJobs", CALL_SETS, look_jobs},
    {JOB "WatchJobs", CALL_READS, NULL},
    {JOB "GetJobLogs", CALL_READS, NULL},
    {SCHEDULE "CreateSchedule", CALL_KEYED, look_schedule},
    {SCHEDULE "UpdateSchedule", CALL_SETS, look_schedule},
    {SCHEDULE "GetSchedule", CALL_READS, NULL},
    {SCHEDULE "ListSchedules", CALL_READS, NULL},
    {SCHEDULE "DeleteSchedule", CALL_SETS, look_schedule},
    {SCHEDULE "PauseSchedule", CALL_SETS, look_schedule},
    {SCHEDULE "ResumeSchedule", CALL_SETS, look_schedule},
    {SCHEDULE "TriggerSchedule", CALL_KEYED, look_history},
    {SCHEDULE "BackfillSchedule", CALL_KEYED, look_history},
    {SCHEDULE "PreviewSchedule", CALL_READS, NULL},
    {SCHEDULE "ListTicks", CALL_READS, NULL},
    {SCHEDULE "Explain", CALL_READS, NULL},
    {QUEUE "SetQueue", CALL_SETS, look_queue},
    {QUEUE "GetQueue", CALL_READS, NULL},
    {QUEUE "ListQueues", CALL_READS, NULL},
    {QUEUE "PauseQueue", CALL_SETS, look_queue},
    {QUEUE "ResumeQueue", CALL_SETS, look_queue},
    {CLUSTER "GetClusterStatus", CALL_READS, NULL},
    {CLUSTER "ListLogEntries", CALL_READS, NULL},
    {CLUSTER "AddNode", CALL_SETS, look_cluster},
    {CLUSTER "RemoveNode", CALL_SETS, look_cluster},
    {CLUSTER "PromoteNode", CALL_SETS, look_cluster},
    {CLUSTER "DemoteNode", CALL_SETS, look_cluster},
    {CLUSTER "ReplaceNode", CALL_SETS, look_cluster},
    {CLUSTER "TransferLeader", CALL_MOVES, look_cluster},
    {CLUSTER "SetDrain", CALL_SETS, look_cluster},
    {CLUSTER "DeclareWorkerLost", CALL_SETS, look_cluster},
    {CLUSTER "SetWorkPause", CALL_SETS, look_cluster},
    {CLUSTER "SetRetention", CALL_SETS, look_cluster},
    {CLUSTER "ForgetWorker", CALL_SETS, look_cluster},
    {CLUSTER "ListAudit", CALL_READS, NULL},
    {CLUSTER "CreateBackup", CALL_READS, NULL},
    {ACCESS "CreateToken", CALL_KEYED, look_tokens},
    {ACCESS "ListTokens", CALL_READS, NULL},
    {ACCESS "RevokeToken", CALL_SETS, look_tokens},
    {ACCESS "CloseCluster", CALL_KEYED, look_tokens},
    {ACCESS "OpenCluster", CALL_SETS, look_tokens},
    {ACCESS "GetCaller", CALL_READS, NULL},
    {JOIN "CreateJoinToken", CALL_SETS, look_join},
    {NOTIFY "CreateNotifier", CALL_SETS, look_notifiers},
    {NOTIFY "GetNotifier", CALL_READS, NULL},
    {NOTIFY "ListNotifiers", CALL_READS, NULL},
    {NOTIFY "DeleteNotifier", CALL_SETS, look_notifiers},
    {NOTIFY "TestNotifier", CALL_SETS, look_notifiers},
    {NOTIFY "ChangeNotifierSecret", CALL_SETS, look_notifiers},
    {NOTIFY "SetNotifyRule", CALL_SETS, look_notifiers},
};

const struct call_rule *call_rule_of(const char *path) {
    size_t i = 0;

    while (i < ARRAY_LEN(rules) && strcmp(rules[i].path, path) != 0)
        i++;
    ASSERT(i < ARRAY_LEN(rules)); /* a method without a row in the table above */
    return &rules[i];
}

static const void *member(const ProtobufCMessage *m, const char *name, ProtobufCType type) {
    const ProtobufCFieldDescriptor *f =
        protobuf_c_message_descriptor_get_field_by_name(m->descriptor, name);

    if (!f || f->type != type || f->label == PROTOBUF_C_LABEL_REPEATED)
        return NULL;
    return (const uint8_t *) m + f->offset;
}

static bool has_key(const ProtobufCMessage *request) {
    char *const *key = member(request, "idempotency_key", PROTOBUF_C_TYPE_STRING);

    return key && *key && (*key)[0] != '\0';
}

static bool is_dry_run(const ProtobufCMessage *request) {
    const protobuf_c_boolean *dry = member(request, "dry_run", PROTOBUF_C_TYPE_BOOL);

    return dry && *dry;
}

static bool names_target(const ProtobufCMessage *request) {
    const uint64_t *to = member(request, "to", PROTOBUF_C_TYPE_UINT64);

    return to && *to > 0;
}

bool call_rule_repeatable(const struct call_rule *rule, const ProtobufCMessage *request) {
    switch (rule->kind) {
    case CALL_READS:
    case CALL_SETS:
        return true;
    case CALL_KEYED:
        return has_key(request) || is_dry_run(request);
    case CALL_MOVES:
        return names_target(request);
    }
    return false;
}

/* A code without a reason is from an older node, or from the transport: a connection that broke has
 * no word for how far the request had come. */
bool call_rule_nothing_done(const struct call_answer *a) {
    if (a->reason != RPC_REASON_NONE)
        return rpc_reason_row(a->reason)->nothing_done;
    switch (a->code) {
    case RPC_INVALID_ARGUMENT:
    case RPC_NOT_FOUND:
    case RPC_ALREADY_EXISTS:
    case RPC_PERMISSION_DENIED:
    case RPC_RESOURCE_EXHAUSTED: /* too large; with a hint: an older node is full */
    case RPC_FAILED_PRECONDITION:
    case RPC_ABORTED:
    case RPC_OUT_OF_RANGE:
    case RPC_UNIMPLEMENTED:
    case RPC_UNAUTHENTICATED:
        return true;
    case RPC_OK:
    case RPC_CANCELLED:
    case RPC_UNKNOWN:
    case RPC_DEADLINE_EXCEEDED:
    case RPC_INTERNAL:
    case RPC_UNAVAILABLE:
    case RPC_DATA_LOSS:
        break;
    }
    return false;
}

enum call_next call_rule_next(const struct call_answer *a, bool repeatable) {
    if (!repeatable && !call_rule_nothing_done(a))
        return CALL_GIVE_UP;
    if (a->reason != RPC_REASON_NONE)
        return rpc_reason_row(a->reason)->elsewhere ? CALL_NEXT_NODE : CALL_SAME_NODE;
    switch (a->code) {
    case RPC_CANCELLED: /* a connection that broke has any of these four */
    case RPC_UNKNOWN:
    case RPC_UNAVAILABLE:
    case RPC_DEADLINE_EXCEEDED:
        return CALL_NEXT_NODE;
    case RPC_RESOURCE_EXHAUSTED:
        return a->has_hint ? CALL_NEXT_NODE : CALL_GIVE_UP;
    case RPC_INTERNAL:
    case RPC_DATA_LOSS:
    case RPC_UNIMPLEMENTED: /* during an upgrade, another node may have the method */
        return CALL_ONCE_AROUND;
    case RPC_OK:
    case RPC_INVALID_ARGUMENT:
    case RPC_NOT_FOUND:
    case RPC_ALREADY_EXISTS:
    case RPC_PERMISSION_DENIED:
    case RPC_FAILED_PRECONDITION:
    case RPC_ABORTED:
    case RPC_OUT_OF_RANGE:
    case RPC_UNAUTHENTICATED:
        break;
    }
    return CALL_GIVE_UP;
}

bool call_rule_settles(const struct call_rule *rule, enum rpc_code code) {
    switch (code) {
    case RPC_INVALID_ARGUMENT:
    case RPC_ALREADY_EXISTS:
        return true; /* the first try was answered the same */
    case RPC_NOT_FOUND:
    case RPC_FAILED_PRECONDITION:
        return rule->kind == CALL_SETS; /* it tells the state that was to be changed */
    case RPC_OK:
    case RPC_CANCELLED:
    case RPC_UNKNOWN:
    case RPC_DEADLINE_EXCEEDED:
    case RPC_PERMISSION_DENIED:
    case RPC_RESOURCE_EXHAUSTED:
    case RPC_ABORTED:
    case RPC_OUT_OF_RANGE:
    case RPC_UNIMPLEMENTED:
    case RPC_INTERNAL:
    case RPC_UNAVAILABLE:
    case RPC_DATA_LOSS:
    case RPC_UNAUTHENTICATED:
        break;
    }
    return false;
}
