/* Adds the command line, the host, the caller and the parameters to a notice. Of undeclared
 * variables, it takes at most the names, so the values of a job's environment variables never reach
 * a receiver. Passwords are masked when the notice is sent. Thread: the loop. */
#include "core/fsm/notify/notices_internal.h"

#include "core/fsm/store.h"
#include "lib/job/http_job.h"
#include "lib/secrets/masked.h"

#include "chronos/generated/schema_limits.h"

#define ELLIPSIS "..."
#define VARIABLES_MAX 10      /* names of variables in an approval request */
#define VARIABLE_BYTES_MAX 64 /* of one such name */
#define VARIABLE_CHARS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_"

/* Reads and decodes a record. Returns 0, STORE_NOT_FOUND or a negative error. */
static int read_record(struct fsm *f, struct slice key, const struct record_shape *shape,
                       void *ret) {
    struct slice value;
    int r = store_read(f, key, &value);

    if (r != 0)
        return r;
    return record_decode(shape, value, ret, NULL) < 0 ? ERR_CORRUPT : 0;
}

/* Returns true if @name is short, and needs no escapes in any format. */
static bool is_plain_name(struct slice name) {
    for (size_t i = 0; i < name.len; i++)
        if (!memchr(VARIABLE_CHARS, name.data[i], strlen(VARIABLE_CHARS)))
            return false;
    return name.len > 0 && name.len <= VARIABLE_BYTES_MAX;
}

/* Appends an entry of RunParams with @name and a masked value at @out. Returns its end. */
static uint8_t *put_masked(uint8_t *out, struct slice name) {
    uint8_t entry[VARIABLE_BYTES_MAX + 24];
    const uint8_t *end =
        wire_put_bytes(wire_put_bytes(entry, 1, name), 2, slice_of_text(MASKED_VALUE));

    return wire_put_bytes(out, FIELD_RUN_PARAMS_PARAMS, slice_of(entry, (size_t) (end - entry)));
}

struct slice notice_params_omitted(uint8_t out[NOTICE_PARAMS_OMITTED_BYTES]) {
    return slice_of(out, (size_t) (put_masked(out, slice_of_text(ELLIPSIS)) - out));
}

struct slice notice_request_params(struct slice params, uint8_t out[RECORD_PARAMS_BRIEF_BYTES]) {
    struct wire_reader fields = wire_reader_of(params);
    struct slice entry, name, value;
    size_t listed = 0, count = 0;
    uint8_t *end = out;

    if (params.len == 0 || record_params_declared(params))
        return record_params_brief(params, out);
    for (; record_next_param(&fields, &entry); count++) {
        record_map_entry(entry, &name, &value);
        if (listed < VARIABLES_MAX && is_plain_name(name)) {
            end = put_masked(end, name);
            listed++;
        }
    }
    if (listed < count)
        end += notice_params_omitted(end).len;
    return slice_of(out, (size_t) (end - out));
}

static int add_caller(struct fsm *f, const struct record_job *job, struct record_notice *x) {
    uint8_t brief[RECORD_PARAMS_BRIEF_BYTES];
    int r;

    x->started_by = job->submitted_by;
    x->params = record_params_brief(job->params, brief);
    r = fsm_detach(f, &x->params);
    return r < 0 ? r : fsm_detach(f, &x->started_by);
}

/* Finds the encoded JobSpec of the job of @x, or else of its schedule, and the job's worker. Both
 * are borrowed until the next store call. Adds the job's caller and parameters to @x. Returns 0,
 * STORE_NOT_FOUND or a negative error. */
static int find_spec(struct fsm *f, struct record_notice *x, struct slice *ret,
                     struct slice *ret_worker) {
    struct record_schedule schedule = {0};
    uint8_t key[RECORD_KEY_BYTES_MAX];
    struct record_name name = {0};
    struct record_job job = {0};
    int r = STORE_NOT_FOUND;

    if (x->job_seq > 0)
        r = read_record(f, record_job_key(x->job_seq, key), &record_shape_job, &job);
    /* An approval request already has its caller and its parameters. */
    if (r == 0 && f->feature_level >= FSM_RUNS_LEVEL && x->event != FSM_NOTICE_APPROVAL &&
        (r = add_caller(f, &job, x)) < 0)
        return r;
    if (job.step.len > 0 && x->state == (int32_t) S_COMPLETED && x->event != FSM_NOTICE_OUTPUT)
        return STORE_NOT_FOUND; /* no single command describes a completed run of a workflow */
    *ret = job.spec;
    *ret_worker = job.worker_id;
    if (r != STORE_NOT_FOUND || x->schedule.len == 0)
        return r;
    r = read_record(f, record_name_key('i', x->schedule, key), &record_shape_name, &name);
    if (r == 0)
        r = read_record(f, record_schedule_key(name.seq, key), &record_shape_schedule, &schedule);
    *ret = schedule.job;
    return r;
}

static bool needs_quotes(struct slice word) {
    for (size_t i = 0; i < word.len; i++)
        if (word.data[i] <= ' ' || strchr("\"'\\$`&|;<>()*?[]{}#~!", word.data[i]))
            return true;
    return word.len == 0;
}

/* Appends @word as a shell would need it. */
static int put_word(struct buf *out, struct slice word) {
    const char *quote = needs_quotes(word) ? "'" : "";
    int r = buf_printf(out, "%s%s", out->len > 0 ? " " : "", quote);

    for (size_t i = 0; r == 0 && i < word.len; i++)
        r = word.data[i] == '\'' ? buf_append_str(out, "'\\''") : buf_append(out, word.data + i, 1);
    return r == 0 ? buf_append_str(out, quote) : r;
}

/* Describes an HTTP job. The path and the query are omitted, because they may contain a key. */
static int put_request(struct slice encoded, struct buf *out) {
    char room[FSM_LIMIT_KEY_BYTES_MAX];
    struct record_http http;
    struct slice site;

    if (record_decode(&record_shape_http, encoded, &http, NULL) < 0)
        return 0;
    site = http_job_limit_key(http.url, room, sizeof(room));
    return buf_printf(out, "HTTP request to %.*s", (int) site.len, room);
}

/* Writes the command line of @spec to @out. Stops soon after the size limit. */
static int put_command(const struct record_job_spec *spec, struct buf *out) {
    const size_t enough = FSM_NOTICE_COMMAND_BYTES_MAX + 4; /* one character over the limit */
    struct wire_reader argv = wire_reader_of(spec->command);
    struct slice shell = text_cut(spec->shell, enough);
    struct wire_field arg;
    int r = buf_append(out, shell.data, shell.len);

    if (r == 0 && spec->http.len > 0)
        r = put_request(spec->http, out);
    while (r == 0 && out->len < enough && wire_next(&argv, &arg) == 0)
        if (arg.number == FIELD_COMMAND_ARGV && arg.type == WIRE_LEN)
            r = put_word(out, text_cut(arg.bytes, enough));
    if (r != 0 || out->len <= FSM_NOTICE_COMMAND_BYTES_MAX)
        return r;
    out->len =
        utf8_cut(slice_of(out->data, out->len), FSM_NOTICE_COMMAND_BYTES_MAX - strlen(ELLIPSIS));
    return buf_append_str(out, ELLIPSIS);
}

int notice_add_command(struct fsm *f, struct record_notice *x, struct buf *text) {
    struct record_job_spec spec;
    struct slice encoded, host, task;
    int r = find_spec(f, x, &encoded, &host);

    if (r != 0)
        return r == STORE_NOT_FOUND ? 0 : r;
    /* The API validates specs, but the state machine must tolerate any bytes. */
    if (record_decode(&record_shape_job_spec, encoded, &spec, NULL) < 0)
        return 0;
    host = text_cut(host.len > 0 ? host : spec.host, FSM_WORKER_NAME_BYTES_MAX);
    task = record_task_name(encoded); /* the input may be confidential, and is omitted */
    r = task.len > 0 ? buf_printf(text, "task %.*s",
                                  (int) MIN(task.len, (size_t) SCHEMA_TASK_NAME_BYTES_MAX),
                                  (const char *) task.data)
                     : put_command(&spec, text);
    if (r == 0)
        r = buf_append(text, host.data, host.len);
    if (r != 0 || text->len == 0)
        return r;
    x->command = slice_of(text->data, text->len - host.len);
    x->host = slice_of(text->data + x->command.len, host.len);
    return 0;
}
