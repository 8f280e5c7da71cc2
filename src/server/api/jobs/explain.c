/* Explain: one line, from replicated state alone, about why a job or a schedule is where it is.
 * Thread: the loop's. */
#include "server/api/jobs/explain.h"

#include "server/api/access/redact.h"
#include "server/api/validate/validate_schedule.h"
#include "lib/domain/job_id.h"
#include "lib/cron/civil.h"

#include "chronos/v1/schedule_service.pb-c.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

/* ---- the line -------------------------------------------------------------------------------- */

void line_init(struct explain_line *l) {
    l->failed = 0;
    buf_init(&l->text, EXPLAIN_LINE_BYTES_MAX);
}

void line_put(struct explain_line *l, const char *fmt, ...) {
    char part[1024];
    va_list ap;
    int r;

    va_start(ap, fmt);
    (void) vsnprintf(part, sizeof(part), fmt, ap);
    va_end(ap);
    r = buf_append_str(&l->text, part);
    if (r < 0)
        l->failed = r;
}

void line_put_quoted(struct explain_line *l, const char *text) {
    char clean[257];
    size_t n = 0;

    for (; n < sizeof(clean) - 1 && text[n]; n++)
        clean[n] = (unsigned char) text[n] < 0x20 || (unsigned char) text[n] > 0x7e ? '?' : text[n];
    clean[n] = '\0';
    line_put(l, "%s", clean);
}

void line_put_time(struct explain_line *l, int64_t ms) {
    char text[CIVIL_TEXT_BYTES];

    line_put(l, "%s", civil_print(ms / 1000, "Z", text));
}

void line_put_job(struct explain_line *l, uint64_t seq) {
    char id[JOB_ID_BYTES_MAX];

    job_id_format(seq, id);
    line_put(l, "%s", id);
}

void line_hide_jobs(struct explain_line *l, struct api_call *call) {
    struct arena *arena = &call->api->scratch;
    const char *text = arena_printf(arena, "%.*s", (int) l->text.len, l->text.data);

    text = text ? redact_job_ids(call, text, arena) : NULL;
    buf_clear(&l->text);
    if (!text || buf_append_str(&l->text, text) < 0)
        l->failed = -ENOMEM;
}

void line_reply(struct explain_line *l, struct api_call *call) {
    Chronos__V1__ExplainResponse resp = CHRONOS__V1__EXPLAIN_RESPONSE__INIT;
    int r = l->failed;

    if (r == 0)
        r = buf_append(&l->text, "", 1);
    resp.text = (char *) l->text.data;
    resp.index = call->index;
    if (r < 0)
        api_fail_memory(call);
    else
        api_answer(call, &resp.base);
    buf_done(&l->text);
}

/* ---- the call -------------------------------------------------------------------------------- */

static void explain(struct api_call *call, void *request) {
    const Chronos__V1__ExplainRequest *req = request;

    if (req->job_id[0] == '\0')
        explain_schedule(call, req->schedule);
    else
        explain_job(call, call->seq);
}

void handle_explain(struct api_call *call, void *request) {
    const Chronos__V1__ExplainRequest *req = request;

    if ((req->job_id[0] != '\0') == (req->schedule[0] != '\0')) {
        api_fail(call, RPC_INVALID_ARGUMENT, "job_id: set one of job_id and schedule");
        return;
    }
    if (req->job_id[0] != '\0' && api_job_id(call, req->job_id, &call->seq) != 0)
        return;
    api_read(call, CHRONOS__V1__CONSISTENCY__CONSISTENCY_LINEARIZABLE, request, explain);
}
