/* The writer of cli/specfile/schedule_yaml.h. Every text that a YAML reader might take for
 * something else is quoted (lib/yaml/yaml_escape.h).
 *
 * libyaml could write, too, but neither an empty line between schedules nor lists that are indented
 * below their key: such files are read by people, and kept in version control, where a new layout
 * would change each line of each file. */
#include "cli/json_output.h"
#include "cli/must.h"
#include "cli/specfile/schedule_yaml.h"
#include "cli/specfile/task_input.h"
#include "lib/job/job_payload.h"
#include "lib/yaml/yaml_escape.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

#define VALUE_BYTES_MAX ((size_t) 16 * 1024 * 1024)

/* Plain in YAML 1.1 and 1.2 alike: begins with a letter or '/', has nothing that means something,
 * and is no word for true, false or nothing. */
static bool is_plain(const char *s, size_t len) {
    static const char *const words[] = {"true", "false", "yes", "no", "on",
                                        "off",  "null",  "y",   "n"};

    if (len == 0 || len > 200 || (!isalpha((unsigned char) s[0]) && s[0] != '/'))
        return false;
    for (size_t i = 0; i < len; i++) {
        if (!isalnum((unsigned char) s[i]) && (s[i] == '\0' || !strchr("_-./+@=", s[i])))
            return false;
    }
    for (size_t i = 0; i < ARRAY_LEN(words); i++) {
        if (strlen(words[i]) == len && strncasecmp(words[i], s, len) == 0)
            return false;
    }
    return true;
}

static void write_text(const char *s, struct buf *out) {
    char text[YAML_ESCAPE_BYTES];
    size_t len = strlen(s);

    if (is_plain(s, len)) {
        must_print(out, "%s", s);
        return;
    }
    must_print(out, "\"");
    for (size_t i = 0; i < len;) {
        i += yaml_escape(s + i, len - i, text);
        must_do(buf_append_str(out, text));
    }
    must_print(out, "\"");
}

/* A block has no escapes, and its first line sets the indentation. Empty lines at its end would
 * mix with the one between schedules. */
static bool fits_block(const char *s) {
    char text[YAML_ESCAPE_BYTES];
    size_t len = strlen(s);

    if (!strchr(s, '\n') || strchr(" \t", s[strspn(s, "\n")]) || strcmp(s + len - 2, "\n\n") == 0)
        return false;
    for (size_t i = 0; i < len; i++) {
        (void) yaml_escape(s + i, len - i, text);
        if (text[1] && !strchr("\n\t\"\\", s[i]))
            return false;
    }
    return true;
}

/* Several lines become a block that begins in @column. */
static void write_lines(const char *s, int column, struct buf *out) {
    if (!fits_block(s)) {
        write_text(s, out);
        return;
    }
    must_print(out, s[strlen(s) - 1] == '\n' ? "|" : "|-");
    while (*s) {
        size_t len = strcspn(s, "\n");

        must_print(out, "\n%*s%.*s", len > 0 ? column : 0, "", (int) len, s);
        s += len + (s[len] == '\n');
    }
}

/* Value @i of a field; numbers, booleans and choices need no quotes. */
static void write_value(const struct schedule_field *f, const ProtobufCMessage *m, size_t i,
                        struct buf *out) {
    const char *key = NULL;
    _cleanup_(buf_done) struct buf value = {.max = VALUE_BYTES_MAX};

    schedule_field_print(f, m, i, &key, &value);
    must_do(buf_append(&value, "", 1));
    if (key) {
        write_text(key, out);
        must_print(out, ": ");
    }
    if (f->kind == SCHEDULE_TEXT || f->kind == SCHEDULE_TEXTS || f->kind == SCHEDULE_MAP)
        write_text((const char *) value.data, out);
    else
        must_do(buf_append_str(out, (const char *) value.data));
}

/* "key: value", or the values below the key: one alone needs no list. */
static void write_field(const struct schedule_field *f, const ProtobufCMessage *m,
                        const char *indent, struct buf *out) {
    size_t count = schedule_field_count(f, m);

    if (count == 0)
        return;
    must_print(out, "%s%s:", indent, f->key);
    for (size_t i = 0; i < count; i++) {
        if (f->kind == SCHEDULE_MAP)
            must_print(out, "\n%s  ", indent);
        else if (count > 1)
            must_print(out, "\n%s  - ", indent);
        else
            must_print(out, " ");
        write_value(f, m, i, out);
    }
    must_print(out, "\n");
}

static void write_task(const Chronos__V1__Task *task, const char *indent, struct buf *out) {
    size_t key_at;

    must_print(out, "%stask: ", indent);
    write_text(task->name, out);
    must_print(out, "\n");
    if (!task->input[0])
        return;
    key_at = out->len;
    must_print(out, "%sinput: ", indent);
    if (!task_input_to_yaml(task->input, out)) {
        out->len = key_at;
        must_print(out, "%sinput_json: ", indent);
        write_text(task->input, out);
    }
    must_print(out, "\n");
}

static void write_payload(const Chronos__V1__JobSpec *j, const char *indent, struct buf *out) {
    int column = (int) strlen(indent);

    switch (j->payload_case) {
    case CHRONOS__V1__JOB_SPEC__PAYLOAD_COMMAND:
        must_print(out, "%scommand:\n", indent);
        for (size_t i = 0; i < j->command->n_argv; i++) {
            must_print(out, "%s  - ", indent);
            write_lines(j->command->argv[i], column + 4, out);
            must_print(out, "\n");
        }
        break;
    case CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL:
        must_print(out, "%sshell: ", indent);
        write_lines(j->shell, column + 2, out);
        must_print(out, "\n");
        break;
    case CHRONOS__V1__JOB_SPEC__PAYLOAD_NOOP:
        must_print(out, "%snoop: true\n", indent);
        break;
    case CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK:
        write_task(j->task, indent, out);
        break;
    case CHRONOS__V1__JOB_SPEC__PAYLOAD_APPROVAL:
        for (size_t i = 0; i < schedule_approval_table.count; i++)
            write_field(&schedule_approval_table.rows[i], &j->approval->base, indent, out);
        break;
    case CHRONOS__V1__JOB_SPEC__PAYLOAD_HTTP: /* its fields are in the table */
    case CHRONOS__V1__JOB_SPEC__PAYLOAD_BATCH:
    case CHRONOS__V1__JOB_SPEC__PAYLOAD__NOT_SET:
    case _CHRONOS__V1__JOB_SPEC__PAYLOAD__CASE_IS_INT_SIZE:
        break;
    }
}

static const char *key_of_job(const Chronos__V1__JobSpec *job) {
    return job_payload_approval(job) ? "approval" : "job";
}

/* Writes the key of @job and, at @indent, its own keys. Writes nothing if @job is NULL. */
static void write_job(const Chronos__V1__JobSpec *job, const char *indent, struct buf *out) {
    size_t start;

    if (!job)
        return;
    must_print(out, "%s%s:\n", indent + 2, key_of_job(job));
    start = out->len;
    write_payload(job, indent, out);
    for (size_t i = 0; i < schedule_job_fields_count; i++)
        write_field(&schedule_job_fields[i], &job->base, indent, out);
    if (out->len == start && job_payload_approval(job)) {
        out->len--;
        must_print(out, " {}\n");
    }
}

/* Writes the @fields of @m as an item of a list. Its first line carries the dash. */
static void write_item(const struct schedule_field *fields, size_t count, const ProtobufCMessage *m,
                       const char *indent, struct buf *out) {
    size_t first_key = out->len + strlen(indent);

    for (size_t i = 0; i < count; i++)
        write_field(&fields[i], m, indent, out);
    if (out->len > first_key)
        out->data[first_key - 2] = '-';
}

static void write_schedule(const Chronos__V1__ScheduleSpec *spec, bool paused, struct buf *out) {
    write_item(schedule_fields, schedule_fields_count, &spec->base, "    ", out);
    if (paused)
        must_print(out, "    paused: true\n");
    if (spec->n_params > 0)
        must_print(out, "    params:\n");
    for (size_t i = 0; i < spec->n_params; i++)
        write_item(schedule_param_table.rows, schedule_param_table.count, &spec->params[i]->base,
                   "        ", out);
    if (spec->n_steps > 0)
        must_print(out, "    steps:\n");
    else
        write_job(spec->job, "      ", out);
    for (size_t i = 0; i < spec->n_steps; i++) {
        write_item(schedule_step_fields, schedule_step_fields_count, &spec->steps[i]->base,
                   "        ", out);
        write_job(spec->steps[i]->job, "          ", out);
    }
}

void schedule_yaml_write(const struct schedule_list *l, struct buf *out) {
    if (l->source) {
        must_print(out, "source: ");
        write_text(l->source, out);
        must_print(out, "\n");
    }
    must_print(out, l->count > 0 ? "schedules:" : "schedules: []\n");
    for (size_t i = 0; i < l->count; i++) {
        must_print(out, "\n");
        write_schedule(l->items[i], l->pauses[i] == SCHEDULE_PAUSE_ON, out);
    }
}

/* ---- as JSON --------------------------------------------------------------------------------- */

/* Values are texts, with the units that they have in YAML. */
static void put_field(struct buf *out, const struct schedule_field *f, const ProtobufCMessage *m) {
    const size_t count = schedule_field_count(f, m);
    const bool many = count > 0 && schedule_field_is_list(f);

    if (many)
        cli_json_put(out, AS_TEXT(f->key, f->kind == SCHEDULE_MAP ? "{" : "["));
    for (size_t i = 0; i < count; i++) {
        _cleanup_(buf_done) struct buf value = {.max = VALUE_BYTES_MAX};
        const char *key = many ? NULL : f->key, *text;

        schedule_field_print(f, m, i, &key, &value);
        must_do(buf_append(&value, "", 1));
        text = (const char *) value.data;
        if (f->choices == schedule_event_names) /* scripts expect the API's names in JSON */
            text = schedule_event_api_name(text);
        cli_json_put(out, f->kind == SCHEDULE_BOOL ? AS_BOOL(key, true) : AS_STRING(key, text));
    }
    if (many)
        must_print(out, f->kind == SCHEDULE_MAP ? "}" : "]");
}

static void put_job(struct buf *out, const Chronos__V1__JobSpec *j) {
    if (!j)
        return;
    cli_json_put(out, AS_TEXT(key_of_job(j), "{"));
    if (j->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_COMMAND) {
        cli_json_put(out, AS_TEXT("command", "["));
        for (size_t i = 0; i < j->command->n_argv; i++)
            cli_json_put(out, AS_STRING(NULL, j->command->argv[i]));
        must_print(out, "]");
    } else if (j->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_SHELL) {
        cli_json_put(out, AS_STRING("shell", j->shell));
    } else if (j->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_NOOP) {
        cli_json_put(out, AS_BOOL("noop", true));
    } else if (j->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_TASK) {
        const char *input = j->task->input;

        cli_json_put(out, AS_STRING("task", j->task->name),
                     task_input_is_portable(input)
                         ? AS_TEXT("input", input)
                         : ONLY_IF(input[0], AS_STRING("input_json", input)));
    }
    for (size_t i = 0; job_payload_approval(j) && i < schedule_approval_table.count; i++)
        put_field(out, &schedule_approval_table.rows[i], &j->approval->base);
    for (size_t i = 0; i < schedule_job_fields_count; i++)
        put_field(out, &schedule_job_fields[i], &j->base);
    must_print(out, "}");
}

static void put_steps(struct buf *out, const Chronos__V1__ScheduleSpec *spec) {
    cli_json_put(out, AS_TEXT("steps", "["));
    for (size_t i = 0; i < spec->n_steps; i++) {
        cli_json_put(out, AS_TEXT(NULL, "{"));
        for (size_t k = 0; k < schedule_step_fields_count; k++)
            put_field(out, &schedule_step_fields[k], &spec->steps[i]->base);
        put_job(out, spec->steps[i]->job);
        must_print(out, "}");
    }
    must_print(out, "]");
}

static void put_params(struct buf *out, const Chronos__V1__ScheduleSpec *spec) {
    cli_json_put(out, AS_TEXT("params", "["));
    for (size_t i = 0; i < spec->n_params; i++) {
        cli_json_put(out, AS_TEXT(NULL, "{"));
        for (size_t k = 0; k < schedule_param_table.count; k++)
            put_field(out, &schedule_param_table.rows[k], &spec->params[i]->base);
        must_print(out, "}");
    }
    must_print(out, "]");
}

void schedule_yaml_as_json(const struct schedule_list *l, struct buf *out) {
    cli_json_put(out, AS_TEXT(NULL, "{"), ONLY_IF(l->source, AS_STRING("source", l->source)),
                 AS_TEXT("schedules", "["));
    for (size_t i = 0; i < l->count; i++) {
        cli_json_put(out, AS_TEXT(NULL, "{"));
        for (size_t k = 0; k < schedule_fields_count; k++)
            put_field(out, &schedule_fields[k], &l->items[i]->base);
        cli_json_put(out, ONLY_IF(l->pauses[i] == SCHEDULE_PAUSE_ON, AS_BOOL("paused", true)));
        if (l->items[i]->n_params > 0)
            put_params(out, l->items[i]);
        if (l->items[i]->n_steps > 0)
            put_steps(out, l->items[i]);
        else
            put_job(out, l->items[i]->job);
        must_print(out, "}");
    }
    must_print(out, "]}");
}

void schedule_print_json(const struct schedule_list *l) {
    struct buf b = {0};

    schedule_yaml_as_json(l, &b);
    cli_print_json(&b);
}
