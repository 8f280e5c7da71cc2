/* The fields of schedules and jobs at the command line: one row each. Its row gives a field its
 * option, its key in YAML, its line in `get` and its place in comparisons. See schedule_text.h. */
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

#define SPEC(field) .offset = offsetof(Chronos__V1__ScheduleSpec, field)
#define SPEC_MANY(field) SPEC(field), .count_offset = offsetof(Chronos__V1__ScheduleSpec, n_##field)
#define JOB(field) .offset = offsetof(Chronos__V1__JobSpec, field)
#define JOB_MANY(field) JOB(field), .count_offset = offsetof(Chronos__V1__JobSpec, n_##field)

/* A field of a part of the job, such as times of its retry: JOB_IN(retry, Retry, times) */
#define JOB_IN(member, Type, field)                                                                \
    .part = &chronos__v1__##member##__descriptor,                                                  \
    .part_offset = offsetof(Chronos__V1__JobSpec, member),                                         \
    .offset = offsetof(Chronos__V1__##Type, field)

/* A field of the rule that says who is told. */
#define TOLD(field)                                                                                \
    .part = &chronos__v1__notify_rule__descriptor,                                                 \
    .part_offset = offsetof(Chronos__V1__ScheduleSpec, notify),                                    \
    .offset = offsetof(Chronos__V1__NotifyRule, field), .level = 3
#define TOLD_MANY(field) TOLD(field), .count_offset = offsetof(Chronos__V1__NotifyRule, n_##field)

/* In the order of an export and of --help. */
const struct schedule_field schedule_fields[] = {
    {"name", SCHEDULE_TEXT, SPEC(name)}, /* given without an option */
    {"description", SCHEDULE_TEXT, SPEC(description),
     .flag = {"description", 0, "TEXT", "for people"}},
    {"cron", SCHEDULE_TEXTS, SPEC_MANY(cron),
     .flag = {"cron", 'c', "EXPR", "when it runs: '*/15 9-17 * * mon-fri', @hourly, '@every 90s'"}},
    {"exclude", SCHEDULE_TEXTS, SPEC_MANY(exclude),
     .flag = {"exclude", 0, "EXPR", "when it does not run"}},
    {"after", SCHEDULE_TEXTS, SPEC_MANY(after), .level = 2,
     .flag = {"after", 0, "NAME", "instead of --cron: run it when this schedule's run has ended"}},
    {"when", SCHEDULE_CHOICE, SPEC(when), .level = 2, .choices = when_names,
     .flag = {"when", 0, NULL, "how those must have ended (default all_success)"}},
    {"time_zone", SCHEDULE_TEXT, SPEC(time_zone), .def = "UTC",
     .flag = {"tz", 'z', "ZONE", "IANA time zone (default UTC)"}},
    {"dst", SCHEDULE_CHOICE, SPEC(dst), .choices = schedule_dst_names,
     .flag = {"dst", 0, NULL, "policy when clocks change (default once)"}},
    {"day_match", SCHEDULE_CHOICE, SPEC(day_match), .choices = schedule_day_match_names,
     .flag = {"day-match", 0, NULL, "how day of the month and weekday join (default or)"}},
    {"start", SCHEDULE_TIME, SPEC(start_ms),
     .flag = {"start", 0, "TIME", "no tick before this instant, like 2026-07-01T00:00:00Z"}},
    {"end", SCHEDULE_TIME, SPEC(end_ms),
     .flag = {"end", 0, "TIME", "no tick from this instant on"}},
    {"max_runs", SCHEDULE_UINT64, SPEC(max_runs),
     .flag = {"max-runs", 0, "N", "end after this many runs (default: no bound)"}},
    {"missed", SCHEDULE_CHOICE, SPEC(missed), .choices = schedule_missed_names,
     .flag = {"missed", 0, NULL, "which late ticks run (default once: the newest)"}},
    {"catchup_window", SCHEDULE_DURATION, SPEC(catchup_window_ms), .def = "1h",
     .flag = {"catchup-window", 0, "TIME", "ticks later than this do not run (default 1h)"}},
    {"overlap", SCHEDULE_CHOICE, SPEC(overlap), .choices = schedule_overlap_names,
     .flag = {"overlap", 0, NULL, "what to do while a run is open (default skip)"}},
    {"pause_on_failure", SCHEDULE_BOOL, SPEC(pause_on_failure),
     .flag = {"pause-on-failure", 0, NULL, "pause after a run that failed"}},
    {"spread", SCHEDULE_DURATION, SPEC(spread_ms),
     .flag = {"spread", 0, "TIME", "delay all starts by a part of this, fixed for the name"}},
    {"jitter", SCHEDULE_DURATION, SPEC(jitter_ms),
     .flag = {"jitter", 0, "TIME", "delay each start by a part of this, new for each tick"}},
    {"start_within", SCHEDULE_DURATION, SPEC(start_within_ms), .level = 3,
     .flag = {"start-within", 0, "TIME", "say so when a run has not begun so long after its tick"}},
    {"finish_within", SCHEDULE_DURATION, SPEC(finish_within_ms), .level = 3,
     .flag = {"finish-within", 0, "TIME", "say so when it has not ended by then"}},
    {"longer_than", SCHEDULE_LENGTH, SPEC(longer_than_ms), .level = 3,
     .flag = {"longer-than", 0, "TIME", "say so when a run takes longer: 2h, or 3x the usual"}},
    {"remove_after", SCHEDULE_LIMIT, SPEC(remove_after_ms), .level = 2,
     .flag = {"remove-after", 0, "TIME", "remove ended runs after so long (default 30d; none)"}},
    {"keep_runs", SCHEDULE_UINT64, SPEC(keep_runs), .level = 2,
     .flag = {"keep-runs", 0, "N", "but keep so many of the newest (default 100)"}},
    {"keep_runs_max", SCHEDULE_UINT64, SPEC(keep_runs_max), .level = 2,
     .flag = {"keep-runs-max", 0, "N", "keep no more than so many, however young"}},
    {"keep_size_max", SCHEDULE_SIZE, SPEC(keep_bytes_max), .level = 2,
     .flag = {"keep-size-max", 0, "SIZE", "nor more than take so much, like 1GiB"}},
    {"notify_to", SCHEDULE_TEXTS, TOLD_MANY(to),
     .flag = {"notify-to", 0, "NOTIFIER",
              "who is told of its runs (default: as its queue has it)"}},
    {"notify_when", SCHEDULE_TEXTS, TOLD_MANY(when),
     .flag = {"notify-when", 0, "EVENT", "broken, fixed, missed, late, long, finished or none"}},
    {"notify_after", SCHEDULE_UINT32, TOLD(after),
     .flag = {"notify-after", 0, "N", "it is broken after so many failed runs in a row"}},
    {"notify_remind", SCHEDULE_LIMIT, TOLD(remind_ms),
     .flag = {"notify-remind", 0, "TIME", "say it again so often while it is broken; none"}},
    {"labels", SCHEDULE_MAP, SPEC_MANY(labels),
     .entry = &chronos__v1__schedule_spec__labels_entry__descriptor,
     .flag = {"label", 'l', "KEY=VALUE", "label, of its jobs too"}},
};
const size_t schedule_fields_count = ARRAY_LEN(schedule_fields);

const struct schedule_field schedule_job_fields[] = {
    {"name", SCHEDULE_TEXT, JOB(name), .flag = {"name", 'n', "TEXT", "a name for people"},
     .schedule_flag = "job-name"},
    {"env", SCHEDULE_MAP, JOB_MANY(env), .entry = &chronos__v1__job_spec__env_entry__descriptor,
     .flag = {"env", 'e', "NAME=VALUE", "environment variable"}},
    {"env_file", SCHEDULE_TEXT, JOB(env_file), .level = 2, .needs_value = true,
     .flag = {"env-file", 0, "FILE", "NAME=VALUE lines on the worker's host: for passwords"}},
    {"user", SCHEDULE_TEXT, JOB(user), .level = 2, .needs_value = true,
     .flag = {"user", 'u', "NAME", "run as this user of the worker's host"}},
    {"working_dir", SCHEDULE_TEXT, JOB(working_dir), .needs_value = true,
     .flag = {"cwd", 0, "PATH", "working directory; '~': the home (default: a fresh private one)"}},
    {"queue", SCHEDULE_TEXT, JOB(queue), .def = "default",
     .flag = {"queue", 'q', "NAME", "queue (default: default)"}},
    {"limit_key", SCHEDULE_TEXT, JOB(limit_key), .level = 2, .needs_value = true,
     .flag = {"limit-key", 0, "KEY", "whose job it is, for its queue's --per-key and --fair"}},
    {"head_start", SCHEDULE_SHIFT, JOB(head_start_ms), .level = 2,
     .flag = {"head-start", 0, "TIME", "go before what came so much earlier; -1h: behind"}},
    {"labels", SCHEDULE_MAP, JOB_MANY(labels),
     .entry = &chronos__v1__job_spec__labels_entry__descriptor,
     .flag = {"label", 'l', "KEY=VALUE", "label"}, .schedule_flag = "job-label"},
    {"run_timeout", SCHEDULE_LIMIT, JOB(run_timeout_ms), .def = "5m",
     .flag = {"timeout", 't', "TIME", "kill an attempt after this long (default 5m; none)"}},
    {"kill_grace", SCHEDULE_DURATION, JOB(kill_grace_ms), .def = "10s",
     .flag = {"kill-grace", 0, "TIME", "time between SIGTERM and SIGKILL (default 10s)"}},
    {"output_limit", SCHEDULE_SIZE, JOB(output_limit_bytes), .def = "1MiB",
     .flag = {"output-limit", 0, "SIZE", "output kept (default 1MiB, at most 64MiB)"}},
    {"max_attempts", SCHEDULE_UINT32, JOB(max_attempts), .def = "3",
     .flag = {"max-attempts", 0, "N", "tries when workers are lost (default 3; 1 = at most once)"}},
    {"memory", SCHEDULE_SIZE, JOB(memory_bytes), .level = 2,
     .flag = {"memory", 0, "SIZE", "kill it when it uses more, like 512M (default: no limit)"}},
    {"cpus", SCHEDULE_MILLI, JOB(cpu_milli), .level = 2,
     .flag = {"cpus", 0, "N", "processors that it may use, like 1.5"}},
    {"tasks", SCHEDULE_UINT32, JOB(tasks), .level = 2,
     .flag = {"tasks", 0, "N", "processes and threads that it may have at a time"}},
    {"limits_optional", SCHEDULE_BOOL, JOB(limits_optional),
     .flag = {"limits-optional", 0, NULL, "start also on hosts that cannot enforce its limits"}},
    {"lost_after", SCHEDULE_LIMIT, JOB(lost_after_ms),
     .flag = {"lost-after", 0, "TIME",
              "try elsewhere when its worker is out of reach for so long (default 2m; none)"}},
    {"retry", SCHEDULE_UINT32, JOB_IN(retry, Retry, times), .level = 2,
     .flag = {"retry", 0, "N", "run it again up to N times when it fails"}},
    {"retry_delay", SCHEDULE_DURATION, JOB_IN(retry, Retry, delay_ms), .level = 2,
     .flag = {"retry-delay", 0, "TIME", "wait before the second try (default 10s)"}},
    {"retry_factor", SCHEDULE_MILLI, JOB_IN(retry, Retry, factor_milli), .level = 2,
     .flag = {"retry-factor", 0, "N", "each wait is so many times the one before (default 2)"}},
    {"retry_max_delay", SCHEDULE_DURATION, JOB_IN(retry, Retry, max_delay_ms), .level = 2,
     .flag = {"retry-max-delay", 0, "TIME", "no wait is longer (default 5m)"}},
    {"retry_final", SCHEDULE_NUMBERS, JOB_IN(retry, Retry, final_exit_codes), .level = 2,
     .count_offset = offsetof(Chronos__V1__Retry, n_final_exit_codes),
     .flag = {"retry-final", 0, "CODE", "do not run it again after this exit code"}},
    {"queue_timeout", SCHEDULE_DURATION, JOB(queue_timeout_ms), .level = 2,
     .flag = {"queue-timeout", 0, "TIME", "fail when no worker takes it for so long"}},
    {"total_timeout", SCHEDULE_DURATION, JOB(total_timeout_ms), .level = 2,
     .flag = {"total-timeout", 0, "TIME", "end it after so long, with all tries and waits"}},
    {"unique", SCHEDULE_TEXT, JOB_IN(unique, Unique, key), .level = 2, .needs_value = true,
     .submit_only = true,
     .flag = {"unique", 0, "KEY", "no second job while one with this key has not ended"}},
    {"unique_conflict", SCHEDULE_CHOICE, JOB_IN(unique, Unique, on_conflict), .level = 2,
     .submit_only = true, .choices = schedule_unique_names,
     .flag = {"unique-conflict", 0, NULL, "then print that one's id, or refuse"}},
    {"require", SCHEDULE_TEXT, JOB(require), .level = 2,
     .flag = {"require", 0, "LABELS", "only workers with these: 'gpu=true, zone in (a,b), !spot'"}},
    {"prefer", SCHEDULE_TEXT, JOB(prefer), .level = 2,
     .flag = {"prefer", 0, "LABELS", "workers with these first"}},
    {"host", SCHEDULE_TEXT, JOB(host), .level = 2, .needs_value = true,
     .flag = {"host", 0, "WORKER", "only the worker of this id"}},
    {"run_on", SCHEDULE_CHOICE, JOB(run_on), .level = 2, .choices = run_on_names,
     .flag = {"on", 0, NULL, "each: one job on each worker that fits (default one)"}},
    {"run_at", SCHEDULE_TIME, JOB(run_at_ms), .level = 2, .submit_only = true,
     .flag = {"at", 0, "TIME", "start it at this instant, like 2026-07-01T00:00:00Z"}},
    {"delay", SCHEDULE_DURATION, JOB(delay_ms), .level = 2, .submit_only = true,
     .flag = {"delay", 0, "TIME", "start it after so long"}},
    {"after", SCHEDULE_TEXTS, JOB_MANY(after), .level = 2, .submit_only = true,
     .flag = {"after", 0, "ID", "start it when this job has ended; repeat it for several"}},
    {"when", SCHEDULE_CHOICE, JOB(when), .choices = when_names, .submit_only = true,
     .flag = {"when", 0, NULL, "how those must have ended (default all_success)"}},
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
