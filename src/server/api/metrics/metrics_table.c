/* The names, types and descriptions of all metrics. `make docs` generates docs/reference/metrics.md
 * from this table. See metrics.h. */
#include "server/api/metrics/metrics.h"

#include <string.h>

const struct metric metrics_table[] = {
    {"chronos_build_info", "version", "gauge", METRIC_NODE,
     "Always 1. The label is the node's software version."},
    {"chronos_node_leader", "", "gauge", METRIC_NODE, "1 on the leader, and 0 on the other nodes."},
    {"chronos_feature_level", "", "gauge", METRIC_NODE,
     "The cluster's feature level, as this node knows it."},
    {"chronos_feature_level_supported", "", "gauge", METRIC_NODE,
     "The highest feature level that this node's release supports."},
    {"chronos_feature_level_hold", "", "gauge", METRIC_NODE,
     "The level at which this node holds the cluster until \"chronos cluster finalize\", or 0."},
    {"chronos_raft_elections_total", "", "counter", METRIC_NODE,
     "Elections in which this node was a candidate. Frequent elections under low load indicate a "
     "slow disk or network."},
    {"chronos_raft_applied_index", "", "gauge", METRIC_NODE,
     "Index of the last log entry that this node has applied. A node that stays behind the others "
     "is slow."},
    {"chronos_raft_commit_duration_seconds", "", "histogram", METRIC_COUNTED,
     "Time from accepting log entries until the leader and a majority of the nodes have them on "
     "disk."},
    {"chronos_wal_sync_duration_seconds", "", "histogram", METRIC_NODE,
     "Time that this node's disk takes to make new log entries durable."},
    {"chronos_disk_write_seconds", "", "gauge", METRIC_NODE,
     "Duration of this node's last completed sync. From 0.5 on, the node logs that its disk is "
     "slow."},
    {"chronos_disk_wait_seconds", "", "gauge", METRIC_NODE,
     "How long this node has been waiting for an unfinished write, or 0. It keeps growing while "
     "the "
     "disk hangs."},
    {"chronos_state_verified_index", "", "gauge", METRIC_NODE,
     "Newest log index at which this node's state matched that of a majority of the voters."},
    {"chronos_state_repairs_total", "", "counter", METRIC_NODE,
     "Number of times that this node's state diverged and was repaired. It survives restarts."},
    {"chronos_state_repair_timestamp_seconds", "", "gauge", METRIC_NODE,
     "Time of the last repair of this node's state, or 0. It survives restarts."},
    {"chronos_storage_free_bytes", "", "gauge", METRIC_NODE,
     "Free space in the file system of the data directory."},
    {"chronos_storage_size_bytes", "", "gauge", METRIC_NODE,
     "Size of the file system of the data directory."},
    {"chronos_wal_bytes", "", "gauge", METRIC_NODE, "Size of the log on this node's disk."},
    {"chronos_state_bytes", "", "gauge", METRIC_NODE,
     "Size of the state store on this node's disk."},
    {"chronos_alarm", "name", "gauge", METRIC_NODE,
     "1 while this node raises the named alarm. \"chronos status\" shows the details."},
    {"chronos_certificate_expiry_timestamp_seconds", "name", "gauge", METRIC_NODE,
     "Expiry time of this node's certificate (node), of its CA certificate (authority) and of "
     "tls.public_cert (public)."},
    {"chronos_rpc_handled_total", "method,code", "counter", METRIC_NODE,
     "Calls that this node has handled, by method and gRPC status code."},
    {"chronos_rpc_handling_seconds_total", "method", "counter", METRIC_NODE,
     "Total time from the arrival of calls until their responses, including waits and streams."},
    {"chronos_turn_longest_seconds", "", "gauge", METRIC_NODE,
     "Longest event-loop iteration or suspension of the process since this node started. Calls had "
     "to wait this long."},
    {"chronos_clock_offset_seconds", "", "gauge", METRIC_NODE,
     "How far this node's clock is ahead of the cluster's time."},
    {"process_start_time_seconds", "", "gauge", METRIC_NODE,
     "Time at which the server process started to serve."},
    {"chronos_crash_restart_timestamp_seconds", "", "gauge", METRIC_NODE,
     "Time at which the server process started, if the previous one crashed, failed or was killed. "
     "Otherwise it is 0."},
    {"chronos_log_lines_dropped_total", "", "counter", METRIC_NODE,
     "Lines that the server could not write to standard error, because that was blocked or "
     "failed."},
    {"process_resident_memory_bytes", "", "gauge", METRIC_NODE,
     "Resident memory of the server process."},
    {"process_cpu_seconds_total", "", "counter", METRIC_NODE, "CPU time of the server process."},
    {"chronos_jobs_submitted_total", "queue", "counter", METRIC_COUNTED,
     "Jobs that were created, including runs of schedules."},
    {"chronos_jobs_finished_total", "queue,outcome,reason", "counter", METRIC_COUNTED,
     "Jobs that have finished. The outcome is completed, cancelled, or failed with a reason such "
     "as exit_code. A skipped step of a workflow counts as cancelled."},
    {"chronos_attempts_repeated_total", "queue,reason", "counter", METRIC_COUNTED,
     "Attempts that ended without finishing their job, so that it was requeued. The reason is "
     "failed, worker_lost, snoozed or given_back (released by the worker)."},
    {"chronos_job_wait_seconds", "queue", "histogram", METRIC_COUNTED,
     "Time from when a job was ready to start until it was assigned to a worker."},
    {"chronos_job_run_seconds", "queue", "histogram", METRIC_COUNTED,
     "Duration of the attempts that a worker reported, except released ones."},
    {"chronos_tasks_submitted_total", "queue,task", "counter", METRIC_COUNTED,
     "Tasks that were created. Beyond 200 pairs of queue and task, both labels are \"(other)\"."},
    {"chronos_tasks_finished_total", "queue,task,outcome", "counter", METRIC_COUNTED,
     "Tasks that have finished. The outcome is completed, cancelled or failed."},
    {"chronos_task_retries_total", "queue,task", "counter", METRIC_COUNTED,
     "Attempts of tasks that failed and were retried."},
    {"chronos_tasks_resubmitted_total", "queue,task", "counter", METRIC_COUNTED,
     "Tasks that their client submitted again after a failure, as Celery does for a retry."},
    {"chronos_task_run_seconds", "queue,task", "histogram", METRIC_COUNTED,
     "Time from assignment to report for attempts of tasks, except released ones."},
    {"chronos_ticks_total", "outcome,reason", "counter", METRIC_COUNTED,
     "Ticks of schedules. The outcome is fired or skipped, and the reasons are those of \"chronos "
     "schedule history\"."},
    {"chronos_tick_lateness_seconds", "", "histogram", METRIC_COUNTED,
     "Delay from the due time of a tick to the creation of its run. It includes catch-up after an "
     "outage, and omits ticks that waited for another run or that a host started."},
    {"chronos_queue_demand", "queue", "gauge", METRIC_NODE,
     "Jobs that the queue could run now: its running jobs, plus the ready jobs that its limits "
     "would allow to start. Jobs that are pinned to a host are not counted. Every queue with "
     "settings has a series. Take the maximum over the nodes, not the sum."},
    {"chronos_jobs", "queue,state", "gauge", METRIC_LEADER,
     "Unfinished jobs. The state is pending (ready to start), held (waiting for a time or a "
     "dependency) or running."},
    {"chronos_queue_oldest_pending_timestamp_seconds", "queue", "gauge", METRIC_LEADER,
     "Time at which the longest-waiting job became ready to start, excluding paused tasks."},
    {"chronos_queue_limit", "queue,state", "gauge", METRIC_LEADER,
     "The queue's limit on running or pending jobs, if it has one."},
    {"chronos_queue_paused", "queue", "gauge", METRIC_LEADER,
     "1 while the queue is paused, and absent otherwise."},
    {"chronos_task_paused", "queue,task", "gauge", METRIC_LEADER,
     "1 while the task is paused in the queue, and absent otherwise."},
    {"chronos_queue_open_circuits", "queue", "gauge", METRIC_LEADER,
     "Number of limit keys whose jobs the circuit breaker is holding back, if the queue has one."},
    {"chronos_queue_stalled_since_timestamp_seconds", "queue", "gauge", METRIC_LEADER,
     "For a queue with the alarm queue_stalled, the time since which its backlog has not shrunk."},
    {"chronos_queue_failing_since_timestamp_seconds", "queue", "gauge", METRIC_LEADER,
     "For a queue with the alarm queue_failing, the time since which its jobs have been failing."},
    {"chronos_task_failing_since_timestamp_seconds", "queue,task", "gauge", METRIC_LEADER,
     "For a task with the alarm task_failing, the time since which its jobs have been failing."},
    {"chronos_jobs_kept", "state", "gauge", METRIC_LEADER,
     "Finished jobs that retention has not removed yet."},
    {"chronos_schedules", "state", "gauge", METRIC_LEADER,
     "Schedules that are active or individually paused."},
    {"chronos_paused", "what", "gauge", METRIC_LEADER,
     "1 during a global pause. The label is schedules for all schedules, or work for all work."},
    {"chronos_schedules_unwell", "", "gauge", METRIC_LEADER,
     "Unhealthy schedules, which \"chronos check\" reports: those that are failing or late, have "
     "an alarm, have missed ticks, or have had no success for several ticks."},
    {"chronos_schedules_info", "schedule,queue", "gauge", METRIC_LEADER,
     "Always 1. Join it to another series of a schedule to get the queue. For a workflow, it is "
     "the queue of the first step."},
    {"chronos_schedule_broken_since_timestamp_seconds", "schedule", "gauge", METRIC_LEADER,
     "Time since which the schedule has been failing. It is absent otherwise."},
    {"chronos_schedule_late", "schedule", "gauge", METRIC_LEADER,
     "1 while a run of the schedule is past its start or finish deadline or takes too long, and "
     "absent otherwise."},
    {"chronos_schedule_last_success_timestamp_seconds", "schedule", "gauge", METRIC_LEADER,
     "Time at which the schedule's last successful run finished, or 0 if there is none. "
     "Only the oldest schedules are reported, up to limits.metric_schedules."},
    {"chronos_schedule_last_success_duration_seconds", "schedule", "gauge", METRIC_LEADER,
     "Duration of the schedule's last successful run, including retries. It is absent if none "
     "of the last 20 runs succeeded."},
    {"chronos_schedule_missed_ticks", "schedule,queue", "gauge", METRIC_LEADER,
     "Ticks that the schedule has missed since its last success. It is absent if there are none, "
     "and "
     "beyond limits.metric_schedules."},
    {"chronos_schedules_omitted", "", "gauge", METRIC_LEADER,
     "Schedules that have no last-success series because of limits.metric_schedules."},
    {"chronos_workers", "state", "gauge", METRIC_LEADER,
     "Workers, by the states that \"chronos status\" shows."},
    {"chronos_worker_slots", "state", "gauge", METRIC_LEADER,
     "Slots that are in use (busy), and unused slots of live workers (free)."},
    {"chronos_worker_http_slots", "state", "gauge", METRIC_LEADER,
     "The same for the separate slots of HTTP jobs, which chronos_worker_slots does not count."},
    {"chronos_unforwarded_attempts", "state", "gauge", METRIC_LEADER,
     "Finished attempts whose output has not been forwarded yet (waiting), or was deleted first "
     "(lost). A restart of a worker resets its count of losses."},
    {"chronos_nodes", "state", "gauge", METRIC_LEADER,
     "Members that the leader can reach (up) or cannot reach (down)."},
    {"chronos_health", "", "gauge", METRIC_LEADER,
     "The verdict, as the exit code of \"chronos check\": 0 OK, 1 warning, 2 critical."},
    {"chronos_health_causes", "cause,severity", "gauge", METRIC_LEADER,
     "Problems of each kind that affect the verdict. It is absent for a kind without problems."},
    {"chronos_queue_health_causes", "queue,cause,severity", "gauge", METRIC_LEADER,
     "Problems of each kind that belong to the queue. The cause is the name of an alarm, or "
     "schedule for unhealthy schedules, of which up to 1,000 are counted."},
    {"chronos_cluster_alarms", "name", "gauge", METRIC_LEADER,
     "Alarms that \"chronos status\" lists, including those of workers, queues and tasks."},
    {"chronos_member_alarm", "node,name", "gauge", METRIC_LEADER,
     "1 for a member with the alarm dead, disk_stalled or replication_stalled, and absent "
     "otherwise."},
    {"chronos_worker_alarm", "worker,name", "gauge", METRIC_LEADER,
     "1 for a worker with the alarm worker, worker_lost or worker_stalled, and absent otherwise."},
    {"chronos_notifications_waiting", "notifier", "gauge", METRIC_LEADER,
     "Notifications that have not been delivered yet. A group of events counts as one."},
    {"chronos_notifications_lost_total", "notifier", "counter", METRIC_LEADER,
     "Events that were never delivered, since the notifier was created."},
    {"chronos_backup_timestamp_seconds", "", "gauge", METRIC_LEADER,
     "Time of the newest automatic backup."},
};
const size_t metrics_table_count = ARRAY_LEN(metrics_table);

void metrics_begin(struct metrics_text *t, const char *name) {
    size_t i = 0;

    while (i < metrics_table_count && strcmp(metrics_table[i].name, name) != 0)
        i++;
    ASSERT(i < metrics_table_count);
    metrics_family(t, name, metrics_table[i].type, metrics_table[i].help);
}
