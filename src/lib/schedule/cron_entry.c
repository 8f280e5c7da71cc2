#include "lib/schedule/cron_entry.h"

#include "lib/cron/cron.h"
#include "lib/job/job_payload.h"

#include <errno.h>
#include <string.h>

#define START_WITHIN_MS 60000 /* cron runs an entry in its minute or not at all */

static bool starts_with(const char *text, const char *prefix) {
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

const char *schedule_spec_label(const Chronos__V1__ScheduleSpec *spec, const char *key) {
    for (size_t i = 0; i < spec->n_labels; i++)
        if (strcmp(spec->labels[i]->key, key) == 0)
            return spec->labels[i]->value;
    return "";
}

bool cron_entry_is_crons_file(const char *path) {
    return strcmp(path, "/etc/crontab") == 0 || starts_with(path, "/etc/cron.d/") ||
           starts_with(path, "/var/spool/cron/");
}

bool cron_entry_is_of(const Chronos__V1__ScheduleSpec *spec, const char *worker) {
    return spec->n_steps == 0 && spec->job && strcmp(spec->job->host, worker) == 0 &&
           cron_entry_is_crons_file(schedule_spec_label(spec, CRONTAB_FILE_LABEL));
}

bool cron_entry_is_mirrored(const Chronos__V1__ScheduleSpec *spec) {
    return schedule_spec_label(spec, CRONTAB_ENTRY_LABEL)[0] != '\0';
}

bool cron_entry_is_retired(const Chronos__V1__ScheduleSpec *spec) {
    return spec->end_ms != 0 && cron_entry_is_mirrored(spec);
}

void cron_entry_set_policies(Chronos__V1__ScheduleSpec *spec, bool at_boot) {
    spec->overlap = CHRONOS__V1__OVERLAP_POLICY__OVERLAP_POLICY_ALLOW;
    spec->missed = CHRONOS__V1__MISSED_POLICY__MISSED_POLICY_SKIP;
    spec->job->run_timeout_ms = -1;
    spec->job->max_attempts = 1;
    spec->job->like_cron = spec->job->leave_running = true;
    spec->job->queue_timeout_ms = at_boot ? 0 : START_WITHIN_MS;
}

int cron_entry_take(Chronos__V1__ScheduleSpec *to, const Chronos__V1__ScheduleSpec *from,
                    struct arena *arena) {
    Chronos__V1__ScheduleSpec__LabelsEntry **labels =
        arena_alloc(arena, (to->n_labels + from->n_labels + 1) * sizeof(void *));
    size_t count = 0;

    if (!labels)
        return -ENOMEM;
    if (cron_entry_is_mirrored(to) || cron_entry_is_mirrored(from))
        to->end_ms = from->end_ms;
    for (size_t i = 0; i < from->n_labels; i++)
        if (starts_with(from->labels[i]->key, CRONTAB_LABEL_PREFIX))
            labels[count++] = from->labels[i];
    for (size_t i = 0; i < to->n_labels; i++)
        if (!starts_with(to->labels[i]->key, CRONTAB_LABEL_PREFIX))
            labels[count++] = to->labels[i];
    to->labels = labels;
    to->n_labels = count;
    if (to->n_cron > 0 && from->n_cron > 0 &&
        cron_is_reboot(to->cron[0]) != cron_is_reboot(from->cron[0]))
        to->job->queue_timeout_ms = cron_is_reboot(from->cron[0]) ? 0 : START_WITHIN_MS;
    to->name = from->name;
    to->cron = from->cron;
    to->n_cron = from->n_cron;
    to->n_after = 0;
    to->when = CHRONOS__V1__DEPENDENCY_RULE__DEPENDENCY_RULE_ALL_SUCCESS;
    to->time_zone = from->time_zone;
    to->job->payload_case = from->job->payload_case;
    if (from->job->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL)
        to->job->shell = from->job->shell;
    else
        to->job->command = from->job->command;
    to->job->env = from->job->env;
    to->job->n_env = from->job->n_env;
    to->job->user = from->job->user;
    to->job->working_dir = from->job->working_dir;
    return 0;
}

static bool same_texts(char *const *a, size_t a_count, char *const *b, size_t b_count) {
    for (size_t i = 0; a_count == b_count && i < a_count; i++)
        if (strcmp(a[i], b[i]) != 0)
            return false;
    return a_count == b_count;
}

static bool same_command(const Chronos__V1__JobSpec *a, const Chronos__V1__JobSpec *b) {
    char *const *of_a, *const *of_b;
    const size_t a_count = job_payload_words(a, &of_a), b_count = job_payload_words(b, &of_b);

    return a->payload_case == b->payload_case && same_texts(of_a, a_count, of_b, b_count);
}

static bool same_env(const Chronos__V1__JobSpec *a, const Chronos__V1__JobSpec *b) {
    for (size_t i = 0; a->n_env == b->n_env && i < a->n_env; i++)
        if (strcmp(a->env[i]->key, b->env[i]->key) != 0 ||
            strcmp(a->env[i]->value, b->env[i]->value) != 0)
            return false;
    return a->n_env == b->n_env;
}

static bool same_label(const Chronos__V1__ScheduleSpec *a, const Chronos__V1__ScheduleSpec *b,
                       const char *key) {
    return strcmp(schedule_spec_label(a, key), schedule_spec_label(b, key)) == 0;
}

const char *cron_entry_difference(const Chronos__V1__ScheduleSpec *a,
                                  const Chronos__V1__ScheduleSpec *b) {
    const struct {
        bool same;
        const char *path;
    } fields[] = {
        {a->n_steps == b->n_steps, "steps"},
        {same_texts(a->cron, a->n_cron, b->cron, b->n_cron), "cron"},
        {strcmp(a->time_zone, b->time_zone) == 0, "time_zone"},
        {a->end_ms == b->end_ms, "end_ms"},
        {same_label(a, b, CRONTAB_ENTRY_LABEL) && same_label(a, b, CRONTAB_FILE_LABEL), "labels"},
        {same_command(a->job, b->job) && !a->job->container == !b->job->container, "job.command"},
        {same_env(a->job, b->job), "job.env"},
        {strcmp(a->job->user, b->job->user) == 0, "job.user"},
        {strcmp(a->job->working_dir, b->job->working_dir) == 0, "job.working_dir"},
        {strcmp(a->job->mail_to, b->job->mail_to) == 0, "job.mail_to"},
        {strcmp(a->job->host, b->job->host) == 0, "job.host"},
        {strcmp(a->job->require, b->job->require) == 0, "job.require"},
    };

    for (size_t i = 0; i < ARRAY_LEN(fields); i++)
        if (!fields[i].same)
            return fields[i].path;
    return NULL;
}
