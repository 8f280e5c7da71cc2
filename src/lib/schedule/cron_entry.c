#include "lib/schedule/cron_entry.h"

#include "base/words.h"
#include "lib/cron/cron.h"
#include "lib/job/job_payload.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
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

bool cron_entry_is_migrated(const Chronos__V1__ScheduleSpec *spec) {
    return schedule_spec_label(spec, CRONTAB_FILE_LABEL)[0] && !cron_entry_is_mirrored(spec);
}

bool cron_entry_sets_day_match(const Chronos__V1__ScheduleSpec *spec) {
    return schedule_spec_label(spec, CRONTAB_DAYS_LABEL)[0] != '\0';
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
    if (cron_entry_sets_day_match(to) || cron_entry_sets_day_match(from))
        to->day_match = from->day_match;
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
        {!cron_entry_sets_day_match(b) || a->day_match == b->day_match, "day_match"},
        {a->end_ms == b->end_ms, "end_ms"},
        {same_label(a, b, CRONTAB_ENTRY_LABEL) && same_label(a, b, CRONTAB_FILE_LABEL) &&
             same_label(a, b, CRONTAB_DAYS_LABEL),
         "labels"},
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

/* ---- entries that their host starts ---------------------------------------------------------- */

static bool is_set(const ProtobufCMessage *m, const ProtobufCFieldDescriptor *f) {
    const void *member = (const char *) m + f->offset;
    const void *quantifier = (const char *) m + f->quantifier_offset;

    if (f->flags & PROTOBUF_C_FIELD_FLAG_ONEOF)
        return *(const uint32_t *) quantifier == f->id;
    if (f->label == PROTOBUF_C_LABEL_REPEATED)
        return *(const size_t *) quantifier > 0;
    if (f->type == PROTOBUF_C_TYPE_STRING)
        return **(char *const *) member != '\0';
    if (f->type == PROTOBUF_C_TYPE_MESSAGE)
        return *(void *const *) member;
    if (f->type == PROTOBUF_C_TYPE_INT64 || f->type == PROTOBUF_C_TYPE_UINT64)
        return *(const uint64_t *) member != 0;
    return *(const uint32_t *) member != 0;
}

/* Returns the name of the first field of @m that is set and is not among the words of @allowed. */
static const char *other_field(const ProtobufCMessage *m, const char *allowed) {
    const ProtobufCMessageDescriptor *d = m->descriptor;

    for (const ProtobufCFieldDescriptor *f = d->fields; f < d->fields + d->n_fields; f++)
        if (is_set(m, f) && !words_have(allowed, ' ', f->name, strlen(f->name)))
            return f->name;
    return m->n_unknown_fields > 0 ? "a setting of a newer release" : NULL;
}

/* The lists name the harmless fields, so that a new field is safe by default. */
#define PLAIN_JOB_FIELDS                                                                           \
    "shell command name env user working_dir like_cron leave_running ok_exit_codes mail_to queue " \
    "limit_key head_start_ms labels run_timeout_ms kill_grace_ms output_limit_bytes max_attempts " \
    "memory_bytes cpu_milli tasks limits_optional lost_after_ms retry queue_timeout_ms prefer "    \
    "host"

const char *cron_entry_needs_cluster(const Chronos__V1__ScheduleSpec *spec) {
    const char *field = other_field(
        &spec->base,
        "name description cron exclude time_zone dst day_match start_ms end_ms missed "
        "catchup_window_ms overlap start_within_ms finish_within_ms longer_than_ms remove_after_ms "
        "keep_runs keep_runs_max keep_bytes_max notify labels job source");

    if (field)
        return field;
    if (spec->overlap != CHRONOS__V1__OVERLAP_POLICY__OVERLAP_POLICY_ALLOW)
        return "overlap";
    if (spec->missed != CHRONOS__V1__MISSED_POLICY__MISSED_POLICY_SKIP)
        return "missed";
    return spec->job->like_cron ? other_field(&spec->job->base, PLAIN_JOB_FIELDS) : "like_cron";
}

bool cron_entry_job_is_plain(const Chronos__V1__JobSpec *job) {
    return job->like_cron && !other_field(&job->base, PLAIN_JOB_FIELDS " total_timeout_ms require");
}

uint32_t cron_entry_times(const Chronos__V1__ScheduleSpec *spec) {
    const char *times = strchr(schedule_spec_label(spec, CRONTAB_ENTRY_LABEL), '-');

    return times ? (uint32_t) strtoul(times + 1, NULL, 16) : 0;
}

char *cron_run_format(uint64_t entry, int64_t id, char out[CRON_RUN_NAME_BYTES]) {
    (void) snprintf(out, CRON_RUN_NAME_BYTES, CRON_RUN_PREFIX "%016" PRIx64 "_%" PRIx64, entry,
                    (uint64_t) id & UINT64_MAX >> 12);
    return out;
}

bool cron_run_parse(const char *name, uint64_t *ret_entry, int64_t *ret_id) {
    char canonical[CRON_RUN_NAME_BYTES], *rest;

    if (!starts_with(name, CRON_RUN_PREFIX))
        return false;
    *ret_entry = strtoull(name + strlen(CRON_RUN_PREFIX), &rest, 16);
    *ret_id = *rest == '_' ? strtoll(rest + 1, NULL, 16) : 0;
    return *ret_id > 0 && strcmp(cron_run_format(*ret_entry, *ret_id, canonical), name) == 0;
}

bool cron_run_is_name(const char *name) {
    uint64_t entry;
    int64_t id;

    return cron_run_parse(name, &entry, &id);
}

const char *cron_entry_unconfirmed(const Chronos__V1__Schedule *s) {
    if (!s->cron_start || !s->cron_start->pause_unconfirmed)
        return NULL;
    return s->cron_start->paused_until_ms != 0
               ? "its host has not confirmed the pause, and may still run it"
               : "its host has not confirmed the end of the pause, and may not run it";
}
