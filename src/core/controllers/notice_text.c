#include "core/controllers/notice_text.h"

#include "lib/codec/json_quote.h"
#include "core/fsm/fsm.h"
#include "lib/domain/job_id.h"
#include "lib/cron/civil.h"

#include "chronos/v1/job.pb-c.h"
#include "chronos/v1/notify_service.pb-c.h"
#include "chronos/v1/schedule.pb-c.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define TEXT_BYTES_MAX 2000
#define OUTPUT_JSON_BYTES_MAX ((size_t) 12 * 1000)
#define FORMAT(x) CHRONOS__V1__NOTIFIER_FORMAT__NOTIFIER_FORMAT_##x

typedef Chronos__Internal__V1__NoticeRecord notice;

static struct slice text_of(const char *s) {
    return slice_of(s, strlen(s));
}

/* Returns the name of an enum value without @prefix, or "" if the value is 0 or unknown. */
static const char *word_of(const ProtobufCEnumDescriptor *d, int value, const char *prefix) {
    const ProtobufCEnumValue *v = protobuf_c_enum_descriptor_get_value(d, value);

    return v && value != 0 ? v->name + strlen(prefix) : "";
}

static const char *event_word(const notice *x) {
    static const char *const words[] = {
        [FSM_NOTICE_BROKEN] = "broken", [FSM_NOTICE_FIXED] = "fixed",
        [FSM_NOTICE_MISSED] = "missed", [FSM_NOTICE_LATE] = "late",
        [FSM_NOTICE_LONG] = "long",     [FSM_NOTICE_FINISHED] = "finished",
        [FSM_NOTICE_TEST] = "test",     [FSM_NOTICE_STILL] = "broken",
    };

    return x->event > 0 && (size_t) x->event < ARRAY_LEN(words) ? words[x->event] : "unknown";
}

/* ---- human-readable text --------------------------------------------------------------------- */

/* Returns the reason for the job's outcome or the missed ticks, "" if there is none, or NULL if out
 * of memory. */
static char *why_of(const notice *x, struct arena *a) {
    const char *message = x->message, *sep = message[0] ? ": " : "";

    if (x->count > 0)
        return arena_printf(a, "%" PRIu64 " %s not run", x->count,
                            x->count == 1 ? "tick was" : "ticks were");
    switch ((Chronos__V1__FailureReason) x->failure_reason) {
    case CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_EXIT_CODE:
        return arena_printf(a, "exit code %" PRId32 "%s%s", x->exit_code, sep, message);
    case CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_SIGNAL:
        return arena_printf(a, "killed by signal %" PRId32 "%s%s", x->term_signal, sep, message);
    case CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_TIMEOUT:
        return arena_printf(a, "timed out%s%s", sep, message);
    case CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_START:
        return arena_printf(a, "could not be started%s%s", sep, message);
    case CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_WORKER_LOST:
        return arena_printf(a, "the worker was lost%s%s", sep, message);
    case CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_OUT_OF_MEMORY:
        return arena_printf(a, "exceeded its memory limit%s%s", sep, message);
    case CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_QUEUE_TIMEOUT:
        return arena_printf(a, "did not start within its queue timeout%s%s", sep, message);
    case CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_TOTAL_TIMEOUT:
        return arena_printf(a, "exceeded its total timeout%s%s", sep, message);
    case CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_OUTPUT_LIMIT:
    case CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_UNSPECIFIED:
    case _CHRONOS__V1__FAILURE_REASON_IS_INT_SIZE:
        break;
    }
    return arena_strdup(a, message);
}

static const char *what_happened(const notice *x) {
    switch ((enum fsm_notice_event) x->event) {
    case FSM_NOTICE_BROKEN:
        return x->schedule[0] ? "is failing" : "has failed";
    case FSM_NOTICE_FIXED:
        return "has recovered";
    case FSM_NOTICE_MISSED:
        return "did not run";
    case FSM_NOTICE_LATE:
        return "is late";
    case FSM_NOTICE_LONG:
        return "is running longer than expected";
    case FSM_NOTICE_FINISHED:
        return x->state == (int32_t) CHRONOS__V1__JOB_STATE__JOB_STATE_COMPLETED ? "has completed"
               : x->state == (int32_t) CHRONOS__V1__JOB_STATE__JOB_STATE_FAILED  ? "has failed"
                                                                                 : "was cancelled";
    case FSM_NOTICE_STILL:
        return "is still failing";
    case FSM_NOTICE_TEST:
        break;
    }
    return "";
}

/* Returns a headline such as "schedule nightly is failing" or "job j2x8 (backup) has failed". */
static char *headline(const notice *x, struct arena *a) {
    char id[JOB_ID_BYTES_MAX];

    if (x->event == (int32_t) FSM_NOTICE_TEST)
        return arena_strdup(a, "test notification");
    if (x->schedule[0])
        return arena_printf(a, "schedule %s %s", x->schedule, what_happened(x));
    job_id_format(x->job_seq, id);
    return x->job_name[0] ? arena_printf(a, "job %s (%s) %s", id, x->job_name, what_happened(x))
                          : arena_printf(a, "job %s %s", id, what_happened(x));
}

/* Appends the headline and the main details to @b, one per line. */
static int write_text(const notice *x, const char *head, const char *why, struct buf *b) {
    char id[JOB_ID_BYTES_MAX], at[CIVIL_TEXT_BYTES];
    int r = buf_printf(b, "%s%s%s\n", head, why[0] ? ": " : "", why);

    if (r == 0 && x->failures > 1)
        r = buf_printf(b, "%" PRIu64 " consecutive runs have failed\n", x->failures);
    if (r == 0 && x->tick_s > 0)
        r = buf_printf(b, "tick: %s\n", civil_print(x->tick_s, "Z", at));
    if (r == 0 && x->job_seq > 0) {
        job_id_format(x->job_seq, id);
        r = buf_printf(b, "job: %s, attempt %" PRIu32 ", queue %s\ndetails: chronos job get %s\n",
                       id, x->attempt, x->queue, id);
    }
    return r;
}

/* ---- JSON ------------------------------------------------------------------------------------ */

/* Appends a comma and the member "name": "text", unless @text is empty. */
static int put_text(struct buf *b, const char *name, const char *text) {
    int r = text[0] ? buf_printf(b, ", \"%s\": ", name) : 0;

    return r == 0 && text[0] ? json_quote(b, text_of(text), TEXT_BYTES_MAX, /* head= */ true) : r;
}

static int put_number(struct buf *b, const char *name, int64_t n) {
    return n != 0 ? buf_printf(b, ", \"%s\": %" PRId64, name, n) : 0;
}

static int put_instant(struct buf *b, const char *name, int64_t seconds) {
    char at[CIVIL_TEXT_BYTES];

    return seconds > 0 ? put_text(b, name, civil_print(seconds, "Z", at)) : 0;
}

static int put_job(struct buf *b, const notice *x) {
    char id[JOB_ID_BYTES_MAX] = "";
    int r;

    if (x->job_seq > 0)
        job_id_format(x->job_seq, id);
    r = put_text(b, "job_id", id);
    if (r == 0)
        r = put_text(b, "job_name", x->job_name);
    if (r == 0)
        r = put_text(b, "state",
                     word_of(&chronos__v1__job_state__descriptor, x->state, "JOB_STATE_"));
    if (r == 0)
        r = put_number(b, "attempt", x->attempt);
    if (r == 0)
        r = put_text(b, "failure_reason",
                     word_of(&chronos__v1__failure_reason__descriptor, x->failure_reason,
                             "FAILURE_REASON_"));
    /* Unlike other numbers, the exit code is included even if it is 0. */
    if (r == 0 && x->job_seq > 0)
        r = buf_printf(b, ", \"exit_code\": %" PRId32, x->exit_code);
    if (r == 0)
        r = put_number(b, "term_signal", x->term_signal);
    return r == 0 ? put_text(b, "worker", x->worker) : r;
}

static int put_schedule(struct buf *b, const notice *x) {
    int r = put_text(b, "schedule", x->schedule);

    if (r == 0)
        r = put_instant(b, "tick", x->tick_s);
    if (r == 0 && x->last_tick_s != x->tick_s)
        r = put_instant(b, "last_tick", x->last_tick_s);
    if (r == 0)
        r = put_number(b, "ticks_not_run", (int64_t) x->count);
    if (r == 0)
        r = put_text(b, "tick_reason",
                     x->count > 0 ? word_of(&chronos__v1__tick_reason__descriptor, x->tick_reason,
                                            "TICK_REASON_")
                                  : "");
    if (r == 0)
        r = put_number(b, "consecutive_failures", (int64_t) x->failures);
    return r == 0 ? put_instant(b, "broken_since", x->broken_since_ms / 1000) : r;
}

static int write_webhook(const notice *x, const char *head, const char *why, struct buf *b) {
    const char *about = x->event == (int32_t) FSM_NOTICE_TEST ? ""
                        : x->schedule[0]                      ? "schedule."
                                                              : "job.";
    char at[CIVIL_TEXT_BYTES];
    int r =
        buf_printf(b, "{\"type\": \"%s%s\", \"timestamp\": \"%s\", \"data\": {\"text\": ", about,
                   event_word(x), civil_print(x->at_ms / 1000, "Z", at));

    if (r == 0)
        r = json_quote(b, text_of(head), TEXT_BYTES_MAX, /* head= */ true);
    if (r == 0)
        r = put_text(b, "why", why);
    if (r == 0)
        r = put_schedule(b, x);
    if (r == 0)
        r = put_job(b, x);
    if (r == 0)
        r = put_text(b, "queue", x->queue);
    if (r == 0 && x->output.len > 0)
        r = buf_append_str(b, ", \"output\": ");
    if (r == 0 && x->output.len > 0)
        r = json_quote(b, slice_of(x->output.data, x->output.len), OUTPUT_JSON_BYTES_MAX,
                       /* head= */ false);
    return r == 0 ? buf_append_str(b, "}}") : r;
}

/* Escapes "&", "<" and ">", which are markup in Slack. Otherwise a job's output could mention every
 * member of a channel. */
static int escape_slack(struct slice text, struct buf *b) {
    int r = 0;

    for (size_t i = 0; r == 0 && i < text.len; i++) {
        char c = (char) text.data[i];

        r = c == '&'   ? buf_append_str(b, "&amp;")
            : c == '<' ? buf_append_str(b, "&lt;")
            : c == '>' ? buf_append_str(b, "&gt;")
            : c == '`' ? buf_append_str(b, "'") /* a backtick could end the code block */
                       : buf_append(b, &c, 1);
    }
    return r;
}

static int write_slack(const notice *x, struct slice text, struct buf *b) {
    struct buf plain;
    int r;

    buf_init(&plain, 8 * NOTICE_BODY_BYTES_MAX);
    r = escape_slack(text, &plain);
    if (r == 0 && x->output.len > 0)
        r = buf_append_str(&plain, "```\n");
    if (r == 0 && x->output.len > 0)
        r = escape_slack(slice_of(x->output.data, x->output.len), &plain);
    if (r == 0 && x->output.len > 0)
        r = buf_append_str(&plain, "\n```");
    if (r == 0)
        r = buf_append_str(b, "{\"text\": ");
    if (r == 0)
        r = json_quote(b, slice_of(plain.data, plain.len), NOTICE_BODY_BYTES_MAX - 100,
                       /* head= */ true);
    buf_done(&plain);
    return r == 0 ? buf_append_str(b, "}") : r;
}

/* ---- the complete message -------------------------------------------------------------------- */

/* Returns the signing secret, followed by the previous one while a rotation is in progress. */
static const char *secrets_of(const Chronos__Internal__V1__NotifierRecord *n, int64_t now_ms,
                              struct arena *a) {
    return n->old_secret[0] && now_ms < n->old_until_ms
               ? arena_printf(a, "%s %s", n->secret, n->old_secret)
               : n->secret;
}

static int write_body(const Chronos__Internal__V1__NotifierRecord *n, const notice *x,
                      const char *head, const char *why, struct arena *a, struct buf *b) {
    struct buf text;
    int r;

    if (n->format == (uint32_t) FORMAT(WEBHOOK))
        return write_webhook(x, head, why, b);
    buf_init(&text, 8 * NOTICE_BODY_BYTES_MAX);
    r = write_text(x, head, why, &text);
    if (r == 0 && n->format == (uint32_t) FORMAT(SLACK))
        r = write_slack(x, slice_of(text.data, text.len), b);
    else if (r == 0)
        r = buf_append(b, text.data, text.len);
    if (r == 0 && n->format == (uint32_t) FORMAT(EMAIL) && x->output.len > 0)
        r = buf_append_str(b, "\nLast lines of output:\n\n");
    if (r == 0 && n->format == (uint32_t) FORMAT(EMAIL) && x->output.len > 0)
        r = buf_append(b, x->output.data, x->output.len);
    buf_done(&text);
    (void) a;
    return r;
}

int notice_write(const Chronos__Internal__V1__NotifierRecord *n,
                 const Chronos__Internal__V1__NoticeRecord *x, int64_t now_ms, int64_t steps_ms,
                 struct arena *a, struct env_message *ret) {
    const char *why = why_of(x, a), *head = headline(x, a);
    const char *secrets = secrets_of(n, now_ms - steps_ms, a);
    char *id = arena_printf(a, "msg_%" PRIu64 "_%" PRIu32, x->index, x->ordinal);
    char *subject = head ? arena_printf(a, "Chronos: %s", head) : NULL;
    bool mail = n->format == (uint32_t) FORMAT(EMAIL);
    struct buf b;
    int r;

    if (!why || !subject || !secrets || !id)
        return -ENOMEM;
    buf_init(&b, 8 * NOTICE_BODY_BYTES_MAX);
    r = write_body(n, x, head, why, a, &b);
    *ret = (struct env_message){.url = mail ? NULL : n->address,
                                .to = mail ? n->address : NULL,
                                .subject = subject,
                                .id = id,
                                .at_s = now_ms / 1000,
                                .secrets = n->format == (uint32_t) FORMAT(WEBHOOK) ? secrets : "",
                                .type = "application/json",
                                .body = slice_of(NULL, 0)};
    if (r == 0)
        ret->body = slice_of(arena_memdup(a, b.data, b.len), b.len);
    buf_done(&b);
    return r == 0 && !ret->body.data ? -ENOMEM : r;
}
