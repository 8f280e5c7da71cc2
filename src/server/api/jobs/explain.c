/* The Explain handler and the functions that build an explanation. See explain.h. */
#include "server/api/jobs/explain.h"

#include "base/units.h"
#include "lib/cron/civil.h"
#include "lib/job/job_id.h"
#include "lib/secrets/masked.h"
#include "server/api/access/redact.h"
#include "server/api/message_check.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#define PART_BYTES_MAX 1024

/* ---- formatting ------------------------------------------------------------------------------ */

/* Returns @text. If it is NULL, records that memory ran out and returns an empty string. */
static char *checked(struct explanation *x, const char *text) {
    x->out_of_memory = x->out_of_memory || !text;
    return (char *) (uintptr_t) (text ? text : ""); /* packing does not modify it */
}

/* Formats one line of valid UTF-8 in the scratch arena. */
_printf_(2, 0) static char *format(struct explanation *x, const char *fmt, va_list ap) {
    char part[PART_BYTES_MAX];

    (void) vsnprintf(part, sizeof(part), fmt, ap);
    for (char *p = part; *p != '\0'; p++)
        if ((unsigned char) *p < ' ' || *p == 0x7f)
            *p = '?';
    return checked(x, message_text(slice_of_text(part), &x->call->api->scratch));
}

const char *explain_text(struct explanation *x, const char *fmt, ...) {
    const char *text;
    va_list ap;

    va_start(ap, fmt);
    text = format(x, fmt, ap);
    va_end(ap);
    return text;
}

const char *explain_time(struct explanation *x, int64_t ms) {
    char text[CIVIL_TEXT_BYTES];

    return explain_text(x, "%s", civil_print(ms / 1000, "Z", text));
}

const char *explain_duration(struct explanation *x, int64_t ms) {
    char text[UNITS_TEXT_BYTES_MAX];

    return explain_text(x, "%s", units_print_duration((uint64_t) ms, text));
}

const char *explain_id(struct explanation *x, uint64_t job_seq) {
    char id[JOB_ID_BYTES_MAX];

    job_id_format(job_seq, id);
    return explain_text(x, "%s", id);
}

const char *explain_count(struct explanation *x, uint64_t count, const char *noun) {
    return explain_text(x, "%" PRIu64 " %s%s", count, noun, count == 1 ? "" : "s");
}

const char *explain_redact(struct explanation *x, const char *text) {
    return checked(x, redact_job_ids(x->call, text, &x->call->api->scratch));
}

/* ---- the parts of an explanation ------------------------------------------------------------- */

void explain_detail(struct explanation *x, const char *fmt, ...) {
    va_list ap;

    ASSERT(x->response.n_details < EXPLAIN_DETAILS_MAX);
    va_start(ap, fmt);
    x->details[x->response.n_details++] = format(x, fmt, ap);
    va_end(ap);
}

void explain_cause(struct explanation *x, const char *fmt, ...) {
    char **at = &x->details[x->causes_count];
    va_list ap;

    ASSERT(x->response.n_details < EXPLAIN_DETAILS_MAX);
    memmove(at + 1, at, (x->response.n_details++ - x->causes_count++) * sizeof(*at));
    va_start(ap, fmt);
    *at = format(x, fmt, ap);
    va_end(ap);
    x->response.cause = x->details[0];
}

void explain_state(struct explanation *x, Chronos__V1__Situation situation, const char *fmt, ...) {
    const char *predicate;
    va_list ap;

    va_start(ap, fmt);
    predicate = format(x, fmt, ap);
    va_end(ap);
    if (x->response.headline[0] != '\0') {
        explain_detail(x, "It %s", predicate);
        return;
    }
    x->response.headline = checked(x, explain_text(x, "%s %s", x->subject, predicate));
    x->response.situation = situation;
    x->response.severity = situation_severity(situation);
}

const char *explain_predicate(const struct explanation *x) {
    return x->response.headline[0] != '\0' ? x->response.headline + strlen(x->subject) + 1 : "";
}

void explain_relate(struct explanation *x, const char *kind, const char *id) {
    Chronos__V1__ExplainResponse *r = &x->response;

    if (id[0] == '\0' || strcmp(id, MASKED_VALUE) == 0 || r->n_related == EXPLAIN_RELATED_MAX ||
        (r->subject && strcmp(kind, r->subject->kind) == 0 && strcmp(id, r->subject->id) == 0))
        return;
    for (size_t i = 0; i < r->n_related; i++)
        if (strcmp(kind, x->related[i]->kind) == 0 && strcmp(id, x->related[i]->id) == 0)
            return;
    x->related[r->n_related] = diagnosis_object(&x->call->api->scratch, kind, id);
    if (x->related[r->n_related])
        r->n_related++;
    else
        x->out_of_memory = true;
}

void explain_add_action(struct explanation *x, Chronos__V1__SuggestedAction *action) {
    x->out_of_memory = x->out_of_memory || !action;
    if (!action || x->response.n_actions == EXPLAIN_ACTIONS_MAX)
        return;
    for (size_t i = 0; i < x->response.n_actions; i++)
        if (strcmp(x->actions[i]->command, action->command) == 0)
            return;
    x->actions[x->response.n_actions++] = action;
    if (action->target && action->target->queue[0] != '\0') /* the target is a task */
        explain_relate(x, "queue", action->target->queue);
    else if (action->target)
        explain_relate(x, action->target->kind, action->target->id);
}

void explain_suggest(struct explanation *x, const char *purpose, Chronos__V1__ActionKind kind,
                     const char *id) {
    if (!x->headline_only)
        explain_add_action(x, diagnosis_action(&x->call->api->scratch, kind, purpose, id, 0));
}

/* Joins all parts into the one-line `text` field and sends the response. */
static void respond(struct explanation *x) {
    Chronos__V1__ExplainResponse *r = &x->response;
    struct arena *arena = &x->call->api->scratch;

    r->details = x->details;
    r->related = x->related;
    r->actions = x->actions;
    if (r->n_actions > 0) {
        r->command = x->actions[0]->command;
        r->command_purpose = x->actions[0]->text;
    }
    r->index = x->call->index;
    r->text = r->headline;
    for (size_t i = 0; i < r->n_details; i++)
        r->text = checked(x, arena_printf(arena, "%s. %s", r->text, r->details[i]));
    if (r->command[0] != '\0')
        r->text =
            checked(x, arena_printf(arena, "%s. %s: %s", r->text, r->command_purpose, r->command));
    if (x->out_of_memory)
        api_fail_memory(x->call);
    else
        api_answer(x->call, &r->base);
}

/* ---- the handler ----------------------------------------------------------------------------- */

static void explain(struct api_call *call, void *request) {
    const Chronos__V1__ExplainRequest *req = request;
    struct explanation x = {.call = call, .response = CHRONOS__V1__EXPLAIN_RESPONSE__INIT};
    const bool is_job = req->job_id[0] != '\0';

    /* A schedule's explanation can need a search for an older failure. */
    if (!is_job && api_await_store(call, request, explain))
        return;
    x.response.subject = diagnosis_object(&call->api->scratch, is_job ? "job" : "schedule",
                                          is_job ? explain_id(&x, call->seq) : req->schedule);
    x.out_of_memory = x.out_of_memory || !x.response.subject;
    if (is_job ? explain_job(&x, call->seq) : explain_schedule(&x, req->schedule))
        respond(&x);
}

void handle_explain(struct api_call *call, void *request) {
    const Chronos__V1__ExplainRequest *req = request;

    if ((req->job_id[0] != '\0') == (req->schedule[0] != '\0')) {
        api_fail(call, RPC_INVALID_ARGUMENT, "job_id: set exactly one of job_id and schedule");
        return;
    }
    if (req->job_id[0] != '\0' && api_job_id(call, req->job_id, &call->seq) != 0)
        return;
    api_read(call, CHRONOS__V1__CONSISTENCY__CONSISTENCY_LINEARIZABLE, request, explain);
}
