#include "server/api/api_methods.h"

#include "server/api/schedules/schedule_rpc.h"

#include "chronos/v1/access_service.pb-c.h"
#include "chronos/v1/cluster_service.pb-c.h"
#include "chronos/v1/job_service.pb-c.h"
#include "chronos/v1/join_service.pb-c.h"
#include "chronos/v1/notify_service.pb-c.h"
#include "chronos/v1/queue_service.pb-c.h"
#include "chronos/v1/worker_service.pb-c.h"
#include "grpc/health/v1/health.pb-c.h"
#include "grpc/reflection/v1/reflection.pb-c.h"
#include "grpc/reflection/v1alpha/reflection.pb-c.h"

#define JOBS &chronos__v1__job_service__descriptor
#define SCHEDULES &chronos__v1__schedule_service__descriptor
#define QUEUES &chronos__v1__queue_service__descriptor
#define CLUSTER &chronos__v1__cluster_service__descriptor
#define ACCESS &chronos__v1__access_service__descriptor
#define JOINS &chronos__v1__join_service__descriptor
#define NOTIFY &chronos__v1__notify_service__descriptor
#define WORKERS &chronos__v1__worker_service__descriptor
#define HEALTH &grpc__health__v1__health__descriptor
#define REFLECTION &grpc__reflection__v1__server_reflection__descriptor
#define REFLECTION_ALPHA &grpc__reflection__v1alpha__server_reflection__descriptor

#define UNARY(handler) .kind = RPC_UNARY, .on_call = (handler)
#define LISTING(handler) .kind = RPC_UNARY, .on_call = (handler), .on_gone = listing_on_gone
#define STREAM(name)                                                                               \
    .kind = RPC_SERVER_STREAM, .on_call = name##_on_call, .on_writable = name##_on_writable,       \
    .on_gone = name##_on_gone

/* clang-format off */
const struct api_method api_methods[] = {
    /* service, name, read or write, who may, of which queues and schedules, what it is */
    {JOBS, "SubmitJob", STATUS_WRITE, API_SUBMITTER, scope_submit, UNARY(submit_on_job)},
    {JOBS, "SubmitJobs", STATUS_WRITE, API_SUBMITTER, scope_submits, UNARY(submit_on_jobs)},
    {JOBS, "GetJob", STATUS_READ, API_VIEWER, scope_job, UNARY(read_on_get)},
    {JOBS, "ListJobs", STATUS_READ, API_VIEWER, scope_list, LISTING(list_on_call)},
    {JOBS, "CancelJob", STATUS_WRITE, API_SUBMITTER, scope_job, UNARY(cancel_on_call)},
    {JOBS, "CancelJobs", STATUS_WRITE, API_SUBMITTER, scope_list, LISTING(cancel_jobs_on_call)},
    {JOBS, "RetryJobs", STATUS_WRITE, API_SUBMITTER, scope_jobs, UNARY(retry_on_call)},
    {JOBS, "WatchJobs", STATUS_READ, API_VIEWER, scope_list, STREAM(watch)},
    {JOBS, "GetJobLogs", STATUS_READ, API_VIEWER, scope_job, STREAM(logs)},

    {SCHEDULES, "CreateSchedule", STATUS_WRITE, API_SUBMITTER, scope_create,
     UNARY(schedule_rpc_on_create)},
    {SCHEDULES, "UpdateSchedule", STATUS_WRITE, API_SUBMITTER, scope_update,
     UNARY(schedule_rpc_on_update)},
    {SCHEDULES, "GetSchedule", STATUS_READ, API_VIEWER, scope_schedule, UNARY(schedule_rpc_on_get)},
    {SCHEDULES, "ListSchedules", STATUS_READ, API_VIEWER, scope_list, LISTING(schedule_rpc_on_list),
     .request_bytes_max = SCHEDULES_LIST_BYTES_MAX, .long_field = "labels"},
    {SCHEDULES, "DeleteSchedule", STATUS_WRITE, API_SUBMITTER, scope_schedule,
     UNARY(schedule_rpc_on_delete)},
    {SCHEDULES, "PauseSchedule", STATUS_WRITE, API_OPERATOR, scope_schedule,
     UNARY(schedule_rpc_on_pause)},
    {SCHEDULES, "ResumeSchedule", STATUS_WRITE, API_OPERATOR, scope_schedule,
     UNARY(schedule_rpc_on_resume)},
    {SCHEDULES, "TriggerSchedule", STATUS_WRITE, API_SUBMITTER, scope_trigger,
     UNARY(schedule_rpc_on_trigger)},
    {SCHEDULES, "BackfillSchedule", STATUS_WRITE, API_SUBMITTER, scope_schedule,
     UNARY(schedule_rpc_on_backfill)},
    {SCHEDULES, "PreviewSchedule", STATUS_READ, API_VIEWER, scope_preview,
     UNARY(schedule_rpc_on_preview)},
    {SCHEDULES, "ListTicks", STATUS_READ, API_VIEWER, scope_schedule, UNARY(schedule_rpc_on_ticks)},
    {SCHEDULES, "Explain", STATUS_READ, API_VIEWER, scope_explain, UNARY(explain_on_call)},

    {QUEUES, "SetQueue", STATUS_WRITE, API_OPERATOR, scope_queue, UNARY(queue_on_set)},
    {QUEUES, "GetQueue", STATUS_READ, API_VIEWER, scope_queue, UNARY(queue_on_get)},
    {QUEUES, "ListQueues", STATUS_READ, API_VIEWER, scope_list, UNARY(queue_on_list)},
    {QUEUES, "PauseQueue", STATUS_WRITE, API_OPERATOR, scope_queue, UNARY(queue_on_pause)},
    {QUEUES, "ResumeQueue", STATUS_WRITE, API_OPERATOR, scope_queue, UNARY(queue_on_resume)},

    {NOTIFY, "CreateNotifier", STATUS_WRITE, API_OPERATOR, NULL, UNARY(notify_on_create)},
    {NOTIFY, "GetNotifier", STATUS_READ, API_VIEWER, scope_none, UNARY(notify_on_get)},
    {NOTIFY, "ListNotifiers", STATUS_READ, API_VIEWER, scope_none, UNARY(notify_on_list)},
    {NOTIFY, "DeleteNotifier", STATUS_WRITE, API_OPERATOR, NULL, UNARY(notify_on_delete)},
    {NOTIFY, "TestNotifier", STATUS_WRITE, API_OPERATOR, NULL, UNARY(notify_on_test)},
    {NOTIFY, "ChangeNotifierSecret", STATUS_WRITE, API_OPERATOR, NULL, UNARY(notify_on_secret)},
    {NOTIFY, "SetNotifyRule", STATUS_WRITE, API_OPERATOR, NULL, UNARY(notify_on_rule)},

    {CLUSTER, "GetClusterStatus", STATUS_READ, API_VIEWER, scope_none, UNARY(cluster_on_status),
     .while_stopping = true, .without_contact = true},
    {CLUSTER, "ListLogEntries", STATUS_READ, API_OPERATOR, NULL, UNARY(cluster_on_log_entries),
     .while_stopping = true},
    {CLUSTER, "AddNode", STATUS_WRITE, API_ADMIN, NULL, UNARY(cluster_on_add)},
    {CLUSTER, "RemoveNode", STATUS_WRITE, API_ADMIN, NULL, UNARY(cluster_on_remove)},
    {CLUSTER, "PromoteNode", STATUS_WRITE, API_ADMIN, NULL, UNARY(cluster_on_promote)},
    {CLUSTER, "DemoteNode", STATUS_WRITE, API_ADMIN, NULL, UNARY(cluster_on_demote)},
    {CLUSTER, "ReplaceNode", STATUS_WRITE, API_ADMIN, NULL, UNARY(cluster_on_replace)},
    {CLUSTER, "TransferLeader", STATUS_WRITE, API_OPERATOR, NULL, UNARY(cluster_on_transfer)},
    {CLUSTER, "SetDrain", STATUS_WRITE, API_OPERATOR, NULL, UNARY(cluster_on_drain)},
    {CLUSTER, "DeclareWorkerLost", STATUS_WRITE, API_OPERATOR, NULL,
     UNARY(cluster_on_declare_lost)},
    {CLUSTER, "SetWorkPause", STATUS_WRITE, API_OPERATOR, NULL, UNARY(cluster_on_work_pause)},
    {CLUSTER, "SetRetention", STATUS_WRITE, API_OPERATOR, NULL, UNARY(cluster_on_retention)},
    {CLUSTER, "ForgetWorker", STATUS_WRITE, API_OPERATOR, NULL, UNARY(cluster_on_forget_worker)},
    {CLUSTER, "ListAudit", STATUS_READ, API_ADMIN, NULL, UNARY(audit_on_list)},
    {CLUSTER, "CreateBackup", STATUS_READ, API_ADMIN, NULL, STREAM(backup)},

    {ACCESS, "CreateToken", STATUS_WRITE, API_ADMIN, NULL, UNARY(access_on_create)},
    {ACCESS, "ListTokens", STATUS_READ, API_ADMIN, NULL, UNARY(access_on_list)},
    {ACCESS, "RevokeToken", STATUS_WRITE, API_ADMIN, NULL, UNARY(access_on_revoke)},
    {ACCESS, "CloseCluster", STATUS_WRITE, API_ADMIN, NULL, UNARY(access_on_close)},
    {ACCESS, "OpenCluster", STATUS_WRITE, API_ADMIN, NULL, UNARY(access_on_open)},
    {ACCESS, "GetCaller", STATUS_READ, API_VIEWER, scope_none, UNARY(access_on_caller)},

    {JOINS, "CreateJoinToken", STATUS_WRITE, API_ADMIN, NULL, UNARY(join_on_create_token)},
    /* The secret in the request is the right. */
    {JOINS, "Join", STATUS_WRITE, API_ANYBODY, scope_none, UNARY(join_on_join)},
    {JOINS, "RenewCertificate", STATUS_READ, API_WORKER, scope_none, UNARY(join_on_renew)},

    {WORKERS, "Session", STATUS_WRITE, API_WORKER, scope_none, .kind = RPC_BIDI_STREAM,
     .on_call = worker_stream_on_call, .on_message = worker_stream_on_message,
     .on_writable = worker_stream_on_writable, .on_gone = worker_stream_on_gone},

    {HEALTH, "Check", STATUS_READ, API_ANYBODY, scope_none,
     UNARY(health_on_check), .while_stopping = true},
    {HEALTH, "Watch", STATUS_READ, API_ANYBODY, scope_none, .kind = RPC_SERVER_STREAM,
     .on_call = health_on_watch, .on_gone = health_on_gone, .while_stopping = true},
    {REFLECTION, "ServerReflectionInfo", STATUS_READ, API_VIEWER, scope_none,
     .kind = RPC_BIDI_STREAM,
     .on_message = reflect_on_message, .while_stopping = true},
    {REFLECTION_ALPHA, "ServerReflectionInfo", STATUS_READ, API_VIEWER, scope_none,
     .kind = RPC_BIDI_STREAM,
     .on_message = reflect_on_message, .while_stopping = true},
};
/* clang-format on */
const size_t api_methods_count = ARRAY_LEN(api_methods);
