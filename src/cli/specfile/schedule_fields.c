/* The tables of schedule and job fields. A row defines the field's option, its YAML key, its line
 * in `get` and how it is compared. See schedule_text.h. */
#include "cli/specfile/schedule_text.h"

#include <string.h>

const char *const schedule_dst_names[] = {"once", "literal", "skip_repeat", NULL};
const char *const schedule_day_match_names[] = {"or", "and", NULL};
static const char *const run_on_names[] = {"one", "each", NULL};
static const char *const when_names[] = {"all_success", "all_done", "any_failed", NULL};
const char *const schedule_missed_names[] = {"once", "skip", "all", NULL};
const char *const schedule_overlap_names[] = {
    "skip", "buffer_one", "buffer_all", "cancel_other", "terminate_other", "allow", NULL};
const char *const schedule_unique_names[] = {"existing", "refuse", NULL};
const char *const schedule_event_names[] = {"failed", "recovered", "missed", "late",
                                            "long",   "finished",  "none",   NULL};

const char *schedule_event_api_name(const char *name) {
    if (strcmp(name, "failed") == 0)
        return "broken";
    return strcmp(name, "recovered") == 0 ? "fixed" : name;
}

#define SPEC(field) .offset = offsetof(Chronos__V1__ScheduleSpec, field)
#define SPEC_MANY(field) SPEC(field), .count_offset = offsetof(Chronos__V1__ScheduleSpec, n_##field)
#define JOB(field) .offset = offsetof(Chronos__V1__JobSpec, field)
#define JOB_MANY(field) JOB(field), .count_offset = offsetof(Chronos__V1__JobSpec, n_##field)

/* A field of a submessage of the job. JOB_IN(retry, Retry, times) is retry.times. */
#define JOB_IN(member, Type, field)                                                                \
    .part = &chronos__v1__##member##__descriptor,                                                  \
    .part_offset = offsetof(Chronos__V1__JobSpec, member),                                         \
    .offset = offsetof(Chronos__V1__##Type, field)

/* A field of the schedule's notification rule. */
#define TOLD(field)                                                                                \
    .part = &chronos__v1__notify_rule__descriptor,                                                 \
    .part_offset = offsetof(Chronos__V1__ScheduleSpec, notify),                                    \
    .offset = offsetof(Chronos__V1__NotifyRule, field), .level = 3
#define TOLD_MANY(field) TOLD(field), .count_offset = offsetof(Chronos__V1__NotifyRule, n_##field)

/* The row order is the order in exports and in --help. */
const struct schedule_field schedule_fields[] = {
    {"name", SCHEDULE_TEXT, SPEC(name)}, /* a positional argument */
    {"description", SCHEDULE_TEXT, SPEC(description),
     .flag = {"description", 0, "TEXT", "description of the schedule"}},
    {"cron", SCHEDULE_TEXTS, SPEC_MANY(cron),
     .flag = {"cron", 'c', "EXPR",
              "when to run, such as '*/15 9-17 * * mon-fri', @hourly or '@every 90s'"}},
    {"exclude", SCHEDULE_TEXTS, SPEC_MANY(exclude),
     .flag = {"exclude", 0, "EXPR", "skip the times that match this expression"}},
    {"after", SCHEDULE_TEXTS, SPEC_MANY(after), .level = 2,
     .flag = {"after", 0, "NAME",
              "run after each run of this upstream schedule, instead of using --cron"}},
    {"when", SCHEDULE_CHOICE, SPEC(when), .level = 2, .choices = when_names,
     .flag = {"when", 0, NULL,
              "required result of the --after dependencies (default all_success)"}},
    {"time_zone", SCHEDULE_TEXT, SPEC(time_zone), .def = "UTC",
     .flag = {"tz", 'z', "ZONE", "IANA time zone (default UTC)"}},
    {"dst", SCHEDULE_CHOICE, SPEC(dst), .choices = schedule_dst_names,
     .flag = {"dst", 0, NULL, "how to handle daylight saving time changes (default once)"}},
    {"day_match", SCHEDULE_CHOICE, SPEC(day_match), .choices = schedule_day_match_names,
     .flag = {"day-match", 0, NULL,
              "whether either or both of day of month and weekday must match (default or)"}},
    {"start", SCHEDULE_TIME, SPEC(start_ms),
     .flag = {"start", 0, "TIME", "do not run before this time, such as 2026-07-01T00:00:00Z"}},
    {"end", SCHEDULE_TIME, SPEC(end_ms),
     .flag = {"end", 0, "TIME", "do not run at or after this time"}},
    {"max_runs", SCHEDULE_UINT64, SPEC(max_runs),
     .flag = {"max-runs", 0, "N", "stop after this many runs (default: no limit)"}},
    {"missed", SCHEDULE_CHOICE, SPEC(missed), .choices = schedule_missed_names,
     .flag = {"missed", 0, NULL, "which missed ticks to catch up (default once: only the newest)"}},
    {"catchup_window", SCHEDULE_DURATION, SPEC(catchup_window_ms), .def = "1h",
     .flag = {"catchup-window", 0, "TIME",
              "do not catch up ticks that are older than this (default 1h)"}},
    {"overlap", SCHEDULE_CHOICE, SPEC(overlap), .choices = schedule_overlap_names,
     .flag = {"overlap", 0, NULL,
              "what to do if the previous run has not finished (default skip)"}},
    {"pause_on_failure", SCHEDULE_BOOL, SPEC(pause_on_failure),
     .flag = {"pause-on-failure", 0, NULL, "pause the schedule when a run fails"}},
    {"spread", SCHEDULE_DURATION, SPEC(spread_ms),
     .flag = {"spread", 0, "TIME",
              "delay all runs by a fixed offset up to this, derived from the name"}},
    {"jitter", SCHEDULE_DURATION, SPEC(jitter_ms),
     .flag = {"jitter", 0, "TIME", "delay each run by a different offset up to this"}},
    {"start_within", SCHEDULE_DURATION, SPEC(start_within_ms), .level = 3,
     .flag = {"start-within", 0, "TIME",
              "start deadline: a run is late if it starts later than this after its tick"}},
    {"finish_within", SCHEDULE_DURATION, SPEC(finish_within_ms), .level = 3,
     .flag = {"finish-within", 0, "TIME",
              "finish deadline: a run is late if it finishes later than this after its tick"}},
    {"longer_than", SCHEDULE_LENGTH, SPEC(longer_than_ms), .level = 3,
     .flag = {"longer-than", 0, "TIME",
              "report runs that take longer than this, such as 2h, or 3x the usual duration"}},
    {"remove_after", SCHEDULE_LIMIT, SPEC(remove_after_ms), .level = 2,
     .flag = {"remove-after", 0, "TIME",
              "how long to keep finished runs, or none for forever (default 30d)"}},
    {"keep_runs", SCHEDULE_UINT64, SPEC(keep_runs), .level = 2,
     .flag = {"keep-runs", 0, "N",
              "number of recent runs to keep regardless of age (default 100)"}},
    {"keep_runs_max", SCHEDULE_UINT64, SPEC(keep_runs_max), .level = 2,
     .flag = {"keep-runs-max", 0, "N", "maximum number of finished runs to keep"}},
    {"keep_size_max", SCHEDULE_SIZE, SPEC(keep_bytes_max), .level = 2,
     .flag = {"keep-size-max", 0, "SIZE", "maximum total size of finished runs, such as 1GiB"}},
    {"notify_to", SCHEDULE_TEXTS, TOLD_MANY(to),
     .flag = {"notify-to", 0, "NOTIFIER",
              "notifier for this schedule's events (default: inherited from the queue)"}},
    {"notify_when", SCHEDULE_TEXTS, TOLD_MANY(when), .choices = schedule_event_names,
     .flag = {"notify-when", 0, "EVENT", "event to report; see \"chronos notify rule --help\""}},
    {"notify_after", SCHEDULE_UINT32, TOLD(after),
     .flag = {"notify-after", 0, "N",
              "report a failure only after this many consecutive failed runs"}},
    {"notify_remind", SCHEDULE_LIMIT, TOLD(remind_ms),
     .flag = {"notify-remind", 0, "TIME",
              "repeat the notification at this interval while failing, or none"}},
    {"labels", SCHEDULE_MAP, SPEC_MANY(labels),
     .entry = &chronos__v1__schedule_spec__labels_entry__descriptor,
     .flag = {"label", 'l', "KEY=VALUE", "set a label on the schedule and its jobs"}},
};
const size_t schedule_fields_count = ARRAY_LEN(schedule_fields);

const struct schedule_field schedule_job_fields[] = {
    {"name", SCHEDULE_TEXT, JOB(name), .flag = {"name", 'n', "TEXT", "display name of the job"},
     .schedule_flag = "job-name"},
    {"env", SCHEDULE_MAP, JOB_MANY(env), .entry = &chronos__v1__job_spec__env_entry__descriptor,
     .flag = {"env", 'e', "NAME=VALUE", "set an environment variable"}},
    {"env_file", SCHEDULE_TEXT, JOB(env_file), .level = 2, .needs_value = true,
     .flag = {"env-file", 0, "FILE",
              "read NAME=VALUE lines from this file on the worker's host; use it for secrets"}},
    {"user", SCHEDULE_TEXT, JOB(user), .level = 2, .needs_value = true,
     .flag = {"user", 'u', "NAME", "run as this user on the worker's host"}},
    {"working_dir", SCHEDULE_TEXT, JOB(working_dir), .needs_value = true,
     .flag = {"cwd", 0, "PATH",
              "working directory, or '~' for the home (default: a new private directory)"}},
    {"queue", SCHEDULE_TEXT, JOB(queue), .def = "default",
     .flag = {"queue", 'q', "NAME", "queue of the job (default: \"default\")"}},
    {"limit_key", SCHEDULE_TEXT, JOB(limit_key), .level = 2, .needs_value = true,
     .flag = {"limit-key", 0, "KEY",
              "key, such as a tenant, for the queue's --per-key and --fair settings"}},
    {"head_start", SCHEDULE_SHIFT, JOB(head_start_ms), .level = 2,
     .flag = {"head-start", 0, "TIME",
              "priority: queue the job as if it were submitted this much earlier; -1h: later"}},
    {"labels", SCHEDULE_MAP, JOB_MANY(labels),
     .entry = &chronos__v1__job_spec__labels_entry__descriptor,
     .flag = {"label", 'l', "KEY=VALUE", "set a label on the job"}, .schedule_flag = "job-label"},
    {"run_timeout", SCHEDULE_LIMIT, JOB(run_timeout_ms), .def = "5m",
     .flag = {"timeout", 't', "TIME", "kill an attempt after this long, or none (default 5m)"}},
    {"kill_grace", SCHEDULE_DURATION, JOB(kill_grace_ms), .def = "10s",
     .flag = {"kill-grace", 0, "TIME", "time between SIGTERM and SIGKILL (default 10s)"}},
    {"output_limit", SCHEDULE_SIZE, JOB(output_limit_bytes), .def = "1MiB",
     .flag = {"output-limit", 0, "SIZE", "maximum output to keep (default 1MiB, at most 64MiB)"}},
    {"max_attempts", SCHEDULE_UINT32, JOB(max_attempts), .def = "3",
     .flag =
         {"max-attempts", 0, "N",
          "attempts allowed if workers are lost; see also --retry (default 3; 1: at most once)"}},
    {"memory", SCHEDULE_SIZE, JOB(memory_bytes), .level = 2,
     .flag = {"memory", 0, "SIZE",
              "memory limit, such as 512M; the job is killed above it (default: no limit)"}},
    {"cpus", SCHEDULE_MILLI, JOB(cpu_milli), .level = 2,
     .flag = {"cpus", 0, "N", "CPU limit, such as 1.5"}},
    {"tasks", SCHEDULE_UINT32, JOB(tasks), .level = 2,
     .flag = {"tasks", 0, "N", "maximum number of processes and threads"}},
    {"limits_optional", SCHEDULE_BOOL, JOB(limits_optional),
     .flag = {"limits-optional", 0, NULL,
              "also run on hosts that cannot enforce the resource limits"}},
    {"lost_after", SCHEDULE_LIMIT, JOB(lost_after_ms),
     .flag = {"lost-after", 0, "TIME",
              "requeue the job if its worker is unreachable for this long, or none (default 2m)"}},
    {"retry", SCHEDULE_UINT32, JOB_IN(retry, Retry, times), .level = 2,
     .flag = {"retry", 0, "N", "retry up to N times if the job fails"}},
    {"retry_delay", SCHEDULE_DURATION, JOB_IN(retry, Retry, delay_ms), .level = 2,
     .flag = {"retry-delay", 0, "TIME", "delay before the first retry (default 10s)"}},
    {"retry_factor", SCHEDULE_MILLI, JOB_IN(retry, Retry, factor_milli), .level = 2,
     .flag = {"retry-factor", 0, "N",
              "multiply the delay by this factor after each retry (default 2)"}},
    {"retry_max_delay", SCHEDULE_DURATION, JOB_IN(retry, Retry, max_delay_ms), .level = 2,
     .flag = {"retry-max-delay", 0, "TIME", "maximum delay between retries (default 5m)"}},
    {"retry_final", SCHEDULE_NUMBERS, JOB_IN(retry, Retry, final_exit_codes), .level = 2,
     .count_offset = offsetof(Chronos__V1__Retry, n_final_exit_codes),
     .flag = {"retry-final", 0, "CODE", "do not retry after this exit code"}},
    {"queue_timeout", SCHEDULE_DURATION, JOB(queue_timeout_ms), .level = 2,
     .flag = {"queue-timeout", 0, "TIME", "fail if no worker starts the job within this time"}},
    {"total_timeout", SCHEDULE_DURATION, JOB(total_timeout_ms), .level = 2,
     .flag = {"total-timeout", 0, "TIME",
              "time limit for the whole job, including retries and waiting"}},
    {"unique", SCHEDULE_TEXT, JOB_IN(unique, Unique, key), .level = 2, .needs_value = true,
     .submit_only = true,
     .flag = {"unique", 0, "KEY", "do not create the job if an unfinished job has the same key"}},
    {"unique_conflict", SCHEDULE_CHOICE, JOB_IN(unique, Unique, on_conflict), .level = 2,
     .submit_only = true, .choices = schedule_unique_names,
     .flag = {"unique-conflict", 0, NULL,
              "if the key is taken, return the existing job (default) or refuse"}},
    {"require", SCHEDULE_TEXT, JOB(require), .level = 2,
     .flag = {"require", 0, "LABELS",
              "run only on workers that match, such as 'gpu=true, zone in (a,b), !spot'"}},
    {"prefer", SCHEDULE_TEXT, JOB(prefer), .level = 2,
     .flag = {"prefer", 0, "LABELS", "prefer workers that match this selector"}},
    {"host", SCHEDULE_TEXT, JOB(host), .level = 2, .needs_value = true,
     .flag = {"host", 0, "WORKER", "run only on the worker with this id"}},
    {"run_on", SCHEDULE_CHOICE, JOB(run_on), .level = 2, .choices = run_on_names,
     .flag = {"on", 0, NULL, "run on one matching worker, or once on each (default one)"}},
    {"run_at", SCHEDULE_TIME, JOB(run_at_ms), .level = 2, .submit_only = true,
     .flag = {"at", 0, "TIME", "do not start before this time, such as 2026-07-01T00:00:00Z"}},
    {"delay", SCHEDULE_DURATION, JOB(delay_ms), .level = 2, .submit_only = true,
     .flag = {"delay", 0, "TIME", "do not start before this delay has passed"}},
    {"after", SCHEDULE_TEXTS, JOB_MANY(after), .level = 2, .submit_only = true,
     .flag = {"after", 0, "ID", "dependency: start only after this job has finished"}},
    {"when", SCHEDULE_CHOICE, JOB(when), .choices = when_names, .submit_only = true,
     .flag = {"when", 0, NULL,
              "required result of the --after dependencies (default all_success)"}},
};
const size_t schedule_job_fields_count = ARRAY_LEN(schedule_job_fields);

const struct schedule_field *schedule_field_find(const struct schedule_field *fields, size_t count,
                                                 const char *key) {
    for (size_t i = 0; i < count; i++) {
        if (strcmp(fields[i].key, key) == 0)
            return &fields[i];
    }
    return NULL;
}

const struct schedule_field *schedule_field_of(const char *key, bool job) {
    const struct schedule_field *f =
        job ? schedule_field_find(schedule_job_fields, schedule_job_fields_count, key)
            : schedule_field_find(schedule_fields, schedule_fields_count, key);

    ASSERT(f); /* the tables are constant */
    return f;
}
