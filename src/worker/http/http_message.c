#include "worker/http/http_message.h"

#include "base/url.h"
#include "lib/codec/json_valid.h"
#include "lib/codec/json_write.h"
#include "lib/cron/civil.h"
#include "lib/job/http_job.h"
#include "net/outbound/sender_reply.h"
#include "platform/crypto/sender_sign.h"
#include "worker/executor.h"
#include "worker/http/frame.h"

#include <inttypes.h>
#include <stdio.h>
#include <strings.h>

#define RETRY_AFTER_MS_MIN 100 /* a receiver that asks for no delay must not cause a busy loop */
#define SITE_BYTES 128
#define QUOTED_BYTES_MAX 200
#define OUTCOME(x) CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_##x
#define REASON(x) CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_##x

/* ---- the request ----------------------------------------------------------------------------- */

/* A request that is being written. After the first error, nothing more is added. */
struct writer {
    const Chronos__V1__Assignment *a;
    const Chronos__V1__Http *http;
    struct slice body;
    struct buf *out;
    struct errtext *err;
    int result;
};

static void put(struct writer *w, const void *data, size_t len) {
    if (w->result == 0)
        w->result = buf_append(w->out, data, len);
}

static void put_header(struct writer *w, const char *name, struct slice value) {
    while (value.len > 0 && (value.data[0] == ' ' || value.data[0] == '\t'))
        value = slice_of(value.data + 1, value.len - 1);
    if (w->result == 0 && !http_job_is_header_value(value)) {
        errtext_set(w->err, "the value of the header %.128s contains a control character", name);
        w->result = HTTP_E_INVALID;
    }
    put(w, name, strlen(name));
    put(w, value.len > 0 ? ": " : ";", value.len > 0 ? 2 : 1); /* libcurl's syntax for no value */
    put(w, value.data, value.len);
    put(w, "", 1);
}

static bool sets_header(const Chronos__V1__Http *http, const char *name) {
    for (size_t i = 0; i < http->n_headers; i++)
        if (strcasecmp(http->headers[i]->key, name) == 0)
            return true;
    for (size_t i = 0; i < http->n_secret_headers; i++)
        if (strcasecmp(http->secret_headers[i]->key, name) == 0)
            return true;
    return false;
}

/* Adds a header unless @value is empty or the job sets the header itself. */
static void put_default(struct writer *w, const char *name, const char *value) {
    if (value[0] != '\0' && !sets_header(w->http, name))
        put_header(w, name, slice_of_text(value));
}

static void put_number(struct writer *w, const char *name, uint64_t value) {
    char text[32];

    (void) snprintf(text, sizeof(text), "%" PRIu64, value);
    put_header(w, name, slice_of_text(text));
}

/* Returns the value of the secret @name without a final line break, which files usually have. */
static struct slice secret_of(struct writer *w, const char *name) {
    struct slice value = slice_of("", 0);
    const char *problem = attempt_secret(w->a, name, &value) ? NULL : "was not delivered";

    value = http_job_secret_value(value);
    if (!http_job_is_header_value(value))
        problem =
            "contains a line break or another control character, so it cannot be used in an "
            "HTTP request";
    if (w->result == 0 && problem) {
        errtext_set(w->err, "the secret %.128s %s", name, problem);
        w->result = HTTP_E_INVALID;
    }
    return value;
}

static void put_signature(struct writer *w, const char *id, int64_t now_s) {
    char keys[SENDER_SECRETS_MAX * SENDER_SECRET_TEXT_BYTES], signature[SENDER_SIGNATURES_BYTES];
    struct slice value = secret_of(w, w->http->sign_with);
    struct errtext why = {"is too long"};

    if (w->result != 0)
        return;
    (void) snprintf(keys, sizeof(keys), "%.*s", (int) MIN(value.len, sizeof(keys)), value.data);
    if (strlen(keys) != value.len || sender_sign_check(keys, &why) != 0) {
        errtext_set(w->err, "the secret %.128s is not a signing key: %.300s", w->http->sign_with,
                    why.s);
        w->result = HTTP_E_INVALID;
    } else {
        w->result = sender_sign(keys, id, now_s, w->body, signature);
    }
    explicit_bzero(keys, sizeof(keys));
    if (w->result == 0)
        put_header(w, "webhook-signature", slice_of_text(signature));
}

static void put_headers(struct writer *w, int64_t now_s) {
    const Chronos__V1__Assignment *a = w->a;
    const Chronos__V1__Http *http = w->http;
    const char *id = a->webhook_id[0] ? a->webhook_id : a->attempt->job_id;
    char tick[CIVIL_TEXT_BYTES];

    for (size_t i = 0; i < http->n_headers; i++)
        put_header(w, http->headers[i]->key, slice_of_text(http->headers[i]->value));
    for (size_t i = 0; i < http->n_secret_headers; i++)
        put_header(w, http->secret_headers[i]->key, secret_of(w, http->secret_headers[i]->value));
    if (w->body.len > 0)
        put_default(w, "Content-Type",
                    http->send_inputs || json_is_valid(w->body, NULL)
                        ? "application/json"
                        : "text/plain; charset=utf-8");
    put_default(w, "User-Agent", "Chronos/" CHRONOS_VERSION);
    put_default(w, "traceparent", a->traceparent);
    if (!sets_header(http, "traceparent")) /* the state belongs to the parent of the submit */
        put_default(w, "tracestate", a->tracestate);
    put_default(w, "Chronos-Job-Id", a->attempt->job_id);
    put_number(w, "Chronos-Attempt", a->attempt->attempt);
    put_number(w, "Chronos-Fencing-Token", a->attempt->fencing_token);
    put_default(w, "Chronos-Schedule", a->schedule_id);
    if (a->schedule_id[0] != '\0')
        put_default(w, "Chronos-Tick", civil_print(a->tick_ms / 1000, "Z", tick));
    if (a->last_completed_tick_ms > 0)
        put_default(w, "Chronos-Last-Completed-Tick",
                    civil_print(a->last_completed_tick_ms / 1000, "Z", tick));
    put_default(w, "Chronos-Step", a->step);
    put_default(w, "Chronos-Run-Id", a->run_id);
    put_default(w, "webhook-id", id);
    put_number(w, "webhook-timestamp", (uint64_t) now_s);
    if (http->sign_with[0] != '\0')
        put_signature(w, id, now_s);
}

/* Writes the body for Http.send_inputs. Returns 0, -ENOMEM or ERR_LIMIT. */
static int write_inputs(const Chronos__V1__Assignment *a, struct buf *out) {
    int r = buf_printf(out, "{\"inputs\":%s,\"params\":{", a->inputs[0] ? a->inputs : "{}");

    for (size_t i = 0; r == 0 && i < a->n_params; i++) {
        if (i > 0)
            r = buf_append_str(out, ",");
        if (r == 0)
            r = json_write_string(out, slice_of_text(a->params[i]->key));
        if (r == 0)
            r = buf_append_str(out, ":");
        if (r == 0)
            r = json_write_string(out, slice_of_text(a->params[i]->value));
    }
    if (r == 0 && a->item[0])
        return buf_printf(out, "},\"item\":%s}", a->item);
    if (r == 0 && a->upstream_failures[0])
        return buf_printf(out, "},\"upstream_failures\":%s}", a->upstream_failures);
    return r != 0 ? r : buf_append_str(out, "}}");
}

static int write_request(const Chronos__V1__Assignment *a, struct slice body, int64_t now_s,
                         struct buf *out, struct errtext *reterr) {
    const Chronos__V1__JobSpec *spec = a->spec;
    struct writer w = {.a = a, .http = spec->http, .body = body, .out = out, .err = reterr};
    const struct frame_start start = {.body_bytes = (uint32_t) body.len,
                                      .may_reuse = spec->retry && a->attempt->attempt == 1};
    const char *method = http_job_method(w.http);

    /* The node has checked the request, but the worker is the one that must not send a bad one. */
    if (http_job_check(w.http, reterr) != 0)
        return HTTP_E_INVALID;
    put(&w, &start, sizeof(start));
    put(&w, method, strlen(method) + 1);
    put(&w, w.http->url, strlen(w.http->url) + 1);
    put_headers(&w, now_s);
    put(&w, "", 1);
    put(&w, body.data, body.len);
    return w.result;
}

int http_message_write(const Chronos__V1__Assignment *a, int64_t now_s, struct buf *out,
                       struct errtext *reterr) {
    _cleanup_(buf_done) struct buf body = {.max = FRAME_BYTES_MAX};
    int r;

    if (!a->spec->http->send_inputs)
        return write_request(a, slice_of_text(a->spec->http->body), now_s, out, reterr);
    r = write_inputs(a, &body);
    return r != 0 ? r : write_request(a, slice_of(body.data, body.len), now_s, out, reterr);
}

/* ---- the response ---------------------------------------------------------------------------- */

static void allow(struct http_rules *r, uint32_t status) {
    if (status < HTTP_STATUS_END)
        r->ok[status / 64] |= 1ULL << status % 64;
}

struct http_rules http_rules_of(const Chronos__V1__Http *http) {
    struct http_rules r = {.poll_ms = http->poll_ms};

    for (size_t i = 0; i < http->n_ok_status; i++)
        allow(&r, http->ok_status[i]);
    for (uint32_t status = 200; http->n_ok_status == 0 && status < 300; status++)
        allow(&r, status);
    return r;
}

static bool is_ok(const struct http_rules *r, uint32_t status) {
    return status < HTTP_STATUS_END && (r->ok[status / 64] >> status % 64 & 1);
}

static bool is_temporary(uint32_t status) {
    return status == 408 || status == 425 || status == 429 || status >= 500;
}

void http_message_judge(const struct http_rules *rules, const char *url,
                        const struct request_result *result, struct slice body,
                        char message[HTTP_MESSAGE_BYTES], Chronos__V1__AttemptReport *ret) {
    char site[SITE_BYTES];
    const char *path = url + strlen(url_site(url, site, sizeof(site)));
    int64_t wait_ms =
        result->retry_after_s < 0 ? 0 : MAX(result->retry_after_s * 1000LL, RETRY_AFTER_MS_MIN);
    uint32_t status = result->status;

    message[0] = '\0';
    ret->message = message;
    ret->started = result->end != REQUEST_BLOCKED;
    if (status == 202 && rules->poll_ms > 0) {
        ret->outcome = OUTCOME(SNOOZED);
        ret->retry_after_ms = wait_ms > 0 ? wait_ms : rules->poll_ms;
        (void) snprintf(message, HTTP_MESSAGE_BYTES, "%s returned HTTP 202", site);
        return;
    }
    if (is_ok(rules, status) && result->end != REQUEST_FAILED) {
        ret->outcome = OUTCOME(COMPLETED);
        return;
    }
    ret->outcome = OUTCOME(FAILED);
    ret->reason = ret->started ? REASON(ERROR) : REASON(START);
    if (!ret->started) {
        (void) snprintf(message, HTTP_MESSAGE_BYTES,
                        "%s is %.64s; to permit it, add it to the worker's setting "
                        "worker.http_allow (--http-allow)",
                        site, result->why);
    } else if (status == 0 || is_ok(rules, status)) {
        (void) snprintf(message, HTTP_MESSAGE_BYTES, "the request to %s failed", site);
        sender_reply_quote(slice_of_text(result->why), "", message, HTTP_MESSAGE_BYTES);
    } else {
        ret->final = !is_temporary(status);
        ret->retry_after_ms = ret->final ? 0 : wait_ms;
        (void) snprintf(message, HTTP_MESSAGE_BYTES, "%s returned HTTP %" PRIu32 "%s", site, status,
                        status / 100 == 3 ? ": redirects are not followed; use the final URL" : "");
        if (status / 100 != 3 && body.len > 0 && !memchr(body.data, 0, body.len)) /* not binary */
            sender_reply_quote(body, path, message, strlen(message) + QUOTED_BYTES_MAX);
    }
}
