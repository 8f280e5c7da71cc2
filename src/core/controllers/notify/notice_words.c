#include "core/controllers/notify/notice_words.h"

#include "base/hex.h"
#include "core/fsm/fsm.h"
#include "lib/schedule/health.h"
#include "lib/job/job_id.h"
#include "lib/job/cron_input.h"
#include "lib/secrets/masked.h"

#include "chronos/v1/job.pb-c.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#define FAILURE(x) CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_##x
#define ESCAPE '\033'
#define WORKER_PREFIX "worker-" /* a worker's default id is this and its host name */

bool notice_is_rollup(const notice *x) {
    return x->task[0] && !x->schedule[0] && !x->alarm[0] && x->more > 0 &&
           notice_members_count(x) == 0;
}

bool notice_is_still_failing(const notice *x) {
    return x->event == (int32_t) FSM_NOTICE_FIXED && x->stall == (int32_t) HEALTH_REASON(FAILED);
}

/* Returns the length of the terminal escape sequence that starts @text (ECMA-48). A sequence that
 * lacks its end stops before the first byte that cannot belong to it. */
static size_t escape_length(struct slice text) {
    const uint8_t *p = text.data + 1, *end = text.data + text.len;
    const bool is_control = p < end && *p == '[';

    if (p < end && (*p == ']' || *p == 'P' || *p == '_')) { /* a string, such as a link's URL */
        while (p < end && *p != '\a' && *p != ESCAPE && *p != '\n')
            p++;
        return (size_t) (p - text.data) + (p < end && *p == '\a');
    }
    p += is_control;
    while (p < end && *p >= ' ' && *p < (is_control ? '@' : '0'))
        p++;
    return (size_t) (p - text.data) + (p<end && * p> ' ' && *p <= '~');
}

struct slice notice_without_escapes(struct slice text, struct arena *a) {
    uint8_t *out = arena_alloc(a, text.len + 1);
    size_t len = 0;

    if (!out)
        return (struct slice){0};
    for (size_t i = 0; i < text.len;)
        if (text.data[i] == ESCAPE)
            i += escape_length(slice_of(text.data + i, text.len - i));
        else
            out[len++] = text.data[i++];
    out[len] = '\0';
    return slice_of(out, len);
}

char *notice_one_line(const char *text, struct arena *a) {
    char *line =
        text ? (char *) (uintptr_t) notice_without_escapes(slice_of_text(text), a).data : NULL;

    for (char *c = line; c && *c; c++)
        if ((unsigned char) *c < ' ' || *c == 0x7f)
            *c = ' ';
    return line;
}

static bool is_unrecorded(const notice *x) {
    return x->tick_reason == CHRONOS__V1__TICK_REASON__TICK_REASON_UNRECORDED;
}

/* Returns the reason for the job's outcome or the missed ticks, "" if there is none, or NULL if out
 * of memory. */
static char *why_of(const notice *x, struct arena *a) {
    const Chronos__V1__FailureReason reason = (Chronos__V1__FailureReason) x->failure_reason;
    const char *message = x->message, *sep = message[0] ? ": " : "";
    char label[FAILURE_TEXT_BYTES];

    if (x->stall != 0 &&
        (x->event == (int32_t) FSM_NOTICE_BROKEN || x->event == (int32_t) FSM_NOTICE_MISSED ||
         x->event == (int32_t) FSM_NOTICE_STILL))
        return arena_printf(
            a, "%s%s%s", health_reason_because((Chronos__V1__HealthReason) x->stall), sep, message);
    if (x->count > 0)
        return arena_printf(
            a, "%" PRIu64 " %s %s", x->count, x->count == 1 ? "tick was" : "ticks were",
            is_unrecorded(x) ? "due before the restore, with an unknown outcome" : "not run");
    /* The message of a rejection starts with "rejected by". */
    if (reason == FAILURE(UNSPECIFIED) || reason == FAILURE(ERROR) ||
        (reason == FAILURE(REJECTED) && message[0]))
        return arena_strdup(a, message);
    return arena_printf(a, "%s%s%s",
                        failure_label(reason, x->exit_code, x->term_signal, label, sizeof(label)),
                        sep, message);
}

/* Puts the name of the step, if there is one, in front of @why, which may be NULL. */
static char *with_step(const notice *x, char *why, struct arena *a) {
    return why && x->step[0] ? arena_printf(a, "step %s%s%s", x->step, why[0] ? ": " : "", why)
                             : why;
}

static const char *what_happened(const notice *x) {
    switch ((enum fsm_notice_event) x->event) {
    case FSM_NOTICE_BROKEN:
        return x->stall != 0                      ? "is not running"
               : x->schedule[0] && !x->single_run ? "is failing"
                                                  : "has failed";
    case FSM_NOTICE_FIXED:
        return notice_is_still_failing(x) ? "works again, but other runs have open failures"
                                          : "has recovered";
    case FSM_NOTICE_MISSED:
        return x->stall != 0      ? "needs attention"
               : is_unrecorded(x) ? "may not have run"
                                  : "did not run";
    case FSM_NOTICE_LATE:
        return "is late";
    case FSM_NOTICE_LONG:
        return "is running longer than expected";
    case FSM_NOTICE_FINISHED:
        return x->state == (int32_t) CHRONOS__V1__JOB_STATE__JOB_STATE_COMPLETED ? "has completed"
               : x->state == (int32_t) CHRONOS__V1__JOB_STATE__JOB_STATE_FAILED  ? "has failed"
                                                                                 : "was cancelled";
    case FSM_NOTICE_STILL:
        return x->stall != 0 ? "is still not running" : "is still failing";
    case FSM_NOTICE_ALARM:
        return "was raised";
    case FSM_NOTICE_ALARM_CLEARED:
        return "has cleared";
    case FSM_NOTICE_OUTPUT:
        return x->state == (int32_t) CHRONOS__V1__JOB_STATE__JOB_STATE_FAILED
                   ? "printed output and failed"
                   : "printed output";
    case FSM_NOTICE_APPROVAL:
        return "is waiting for approval";
    case FSM_NOTICE_TEST:
        break;
    }
    return "";
}

/* Returns a headline such as "schedule nightly is failing" or "job j2x8 (backup) has failed". */
static char *headline(const notice *x, struct arena *a) {
    const char *name = x->job_name[0] ? x->job_name : x->task;
    char id[JOB_ID_BYTES_MAX];

    if (x->event == (int32_t) FSM_NOTICE_TEST)
        return arena_strdup(a, "test notification");
    if (x->alarm[0])
        return arena_printf(a, "alarm %s %s%s%s", x->alarm, what_happened(x),
                            x->alarm_subject[0] ? " for " : "", x->alarm_subject);
    if (x->circuit)
        return arena_printf(a, "the circuit%s%s in queue %s has %s", x->limit_key[0] ? " for " : "",
                            x->limit_key, x->queue,
                            x->event == (int32_t) FSM_NOTICE_FIXED ? "closed" : "opened");
    if (x->schedule[0])
        return arena_printf(a, "%sschedule %s %s", x->single_run ? "a run of " : "", x->schedule,
                            what_happened(x));
    if (notice_is_rollup(x))
        return arena_printf(a, "task %s in queue %s %s", x->task, x->queue, what_happened(x));
    job_id_format(x->job_seq, id);
    return name[0] ? arena_printf(a, "job %s (%s) %s", id, name, what_happened(x))
                   : arena_printf(a, "job %s %s", id, what_happened(x));
}

/* The cluster id distinguishes clusters, including one that was restored from a backup. The time
 * distinguishes clusters that were bootstrapped with the same name and members, which share an id.
 */
static char *id_of(const struct notice_origin *origin, const notice *x, struct arena *a) {
    char cluster[33];

    if (!x->unique_id)
        return arena_printf(a, "msg_%" PRIu64 "_%" PRIu32, x->index, x->ordinal);
    return arena_printf(a, "msg_%" PRIu64 "_%" PRIu32 "_%" PRId64 "_%s", x->index, x->ordinal,
                        x->at_ms, hex_encode(origin->cluster_id, 16, cluster));
}

static const char *host_of(const notice *x) {
    const char *worker = x->worker[0] ? x->worker : x->host;
    size_t prefix = strlen(WORKER_PREFIX);

    return strncmp(worker, WORKER_PREFIX, prefix) == 0 && worker[prefix] ? worker + prefix : worker;
}

/* The names of schedules, queues and tasks and the ids of jobs need no escaping in a fragment. */
static const char *url_of(const char *base, const notice *x, struct arena *a) {
    int len = base ? (int) strlen(base) : 0;
    char id[JOB_ID_BYTES_MAX];

    if (len == 0)
        return "";
    len -= base[len - 1] == '/';
    if (x->event == (int32_t) FSM_NOTICE_APPROVAL) {
        job_id_format(x->run_first, id);
        return arena_printf(a, "%.*s/#/runs/%s", len, base, id);
    }
    if (x->schedule[0])
        return arena_printf(a, "%.*s/#/schedules/%s", len, base, x->schedule);
    if (x->circuit)
        return arena_printf(a, "%.*s/#/queues", len, base);
    if (x->alarm[0] && x->queue[0])
        return arena_printf(a, "%.*s/#/queues/%s%s%s", len, base, x->queue,
                            x->task[0] ? "?task=" : "", x->task);
    if (notice_is_rollup(x))
        return arena_printf(a, "%.*s/#/jobs?queue=%s&task=%s", len, base, x->queue, x->task);
    if (x->job_seq == 0)
        return arena_printf(a, "%.*s/#/cluster", len, base);
    job_id_format(x->job_seq, id);
    return arena_printf(a, "%.*s/#/jobs/%s", len, base, id);
}

/* Returns the command of @x without its passwords, or NULL if out of memory. They are masked here
 * and not in apply, because the heuristic may differ between the releases of the nodes. */
static const char *command_of(const notice *x, struct arena *a) {
    const size_t len = strlen(x->command);
    const char *space = strrchr(x->command, ' '), *url = strstr(space ? space : x->command, "://");
    /* A truncated URL may have lost the @ that identifies its password. */
    const char *line = url && len > FSM_NOTICE_COMMAND_BYTES_MAX - 4
                           ? arena_printf(a, "%.*s://...", (int) (url - x->command), x->command)
                           : x->command;

    if (line && cron_input_skip(line)[0] != '\0')
        line = cron_input_skip(line);
    return line ? masked_command_line(line, a) : NULL;
}

const char *notice_param(const notice *x, size_t i, struct arena *a) {
    const char *name = x->params->params[i]->key;
    const char *value = masked_label(name, x->params->params[i]->value, a);
    const char *text = value ? arena_printf(a, "%s=%s", name, value) : NULL;

    text = text ? masked_command_line(text, a) : NULL;
    if (!text)
        return NULL;
    text += MIN(strlen(text), strlen(name) + 1);
    /* If the name marks a password, only its first word has been masked. */
    return strncmp(text, MASKED_VALUE, strlen(MASKED_VALUE)) == 0 ? MASKED_VALUE : text;
}

static const char *params_of(const notice *x, struct arena *a) {
    const char *all = "";

    for (size_t i = 0; all && x->params && i < x->params->n_params; i++) {
        const char *value = notice_param(x, i, a), *name = x->params->params[i]->key;

        all = value ? arena_printf(a, "%s%s%s=%s", all, i > 0 ? ", " : "", name, value) : NULL;
    }
    return notice_one_line(all, a);
}

int notice_words(const struct notice_origin *origin, const notice *x, struct arena *a,
                 struct notice_words *ret) {
    const bool incomplete = x->state == (int32_t) CHRONOS__V1__JOB_STATE__JOB_STATE_FAILED ||
                            x->state == (int32_t) CHRONOS__V1__JOB_STATE__JOB_STATE_CANCELLED;
    char run[JOB_ID_BYTES_MAX] = "";

    if (x->run_first > 0)
        job_id_format(x->run_first, run);
    *ret = (struct notice_words){
        .id = id_of(origin, x, a),
        .headline = notice_one_line(headline(x, a), a),
        .why = notice_one_line(with_step(x, why_of(x, a), a), a),
        .run_id = arena_strdup(a, run),
        .rerun = run[0] && incomplete ? arena_printf(a, "chronos workflow rerun %s", run) : "",
        .host = notice_one_line(host_of(x), a),
        .command = command_of(x, a),
        .params = params_of(x, a),
        .url = url_of(origin->public_url, x, a)};
    return ret->id && ret->headline && ret->why && ret->run_id && ret->rerun && ret->host &&
                   ret->command && ret->params && ret->url
               ? 0
               : -ENOMEM;
}
