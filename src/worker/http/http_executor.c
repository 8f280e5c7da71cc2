/* The attempts of HTTP jobs, and the worker's side of the connection to the helper; see http.h.
 *
 * An attempt ends when the helper reports the end of its request, or when the helper is gone. A
 * periodic check enforces time limits and leases, and replaces a helper that ignores a
 * cancellation. Thread: the loop. */
#include "worker/http/http.h"

#include "base/map.h"
#include "lib/job/http_job.h"
#include "lib/job/lease.h"
#include "platform/os/clock.h"
#include "worker/http/frame.h"
#include "worker/http/http_message.h"
#include "worker/keeper/mask.h"
#include "worker/keeper/output.h"
#include "worker/reports.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#define CHECK_EACH_MS 20
#define CANCEL_MS 10000 /* the helper is replaced if it takes longer to abort a request */
#define READ_BYTES ((size_t) 256 * 1024)
#define UNSENT_BYTES_MAX ((size_t) 1024 * 1024 * 1024)

static_assert(OUTPUT_TAIL_BYTES == KEEPER_SMALL_RESULT_BYTES_MAX, "the tail has a small result");

/* The connection to one helper process. */
struct link {
    uv_poll_t poll; /* closing it frees this struct */
    int fd;
    pid_t pid;
    struct buf in, out;
};

struct http_host {
    const struct executor_env *env;
    uv_timer_t check;      /* closing it frees this struct */
    struct link *link;     /* NULL while there is no helper */
    struct u64map running; /* by request id; struct http_attempt, borrowed */
    uint64_t last_id;
};

struct http_attempt {
    struct attempt base;
    struct http_host *host;
    uint64_t id;        /* 0 unless the attempt is running */
    char *url;          /* owned */
    struct buf request; /* the payload of its FRAME_START, until it starts */
    struct http_rules rules;
    struct attempt_limits limits;
    struct lease lease;
    struct mono deadline; /* on CLOCK_BOOTTIME: of the time limit, and then of the cancellation */
    char name[REF_NAME_BYTES_MAX];
    struct output output;
    uint64_t body_bytes; /* of the response, before masking */
    struct buf body;     /* all of it, while it may be a large result */
    bool has_secret;     /* in such a body */
    bool no_result, result_needed;
    bool is_strict; /* an unusable document is treated like unusable JSON */
    /* The report, and the memory that it points to. */
    Chronos__V1__AttemptReport report;
    char message[HTTP_MESSAGE_BYTES];
    char *tail; /* owned */
};

static struct http_attempt *attempt_of(struct attempt *a) {
    return CONTAINER_OF(a, struct http_attempt, base);
}

/* ---- the end of an attempt ------------------------------------------------------------------- */

/* Sets the output fields of the report, and returns the tail. */
static struct slice take_output(struct http_attempt *a) {
    size_t len = 0;

    a->has_secret = a->body_bytes > OUTPUT_TAIL_BYTES && a->output.mask &&
                    mask_finds(a->output.mask, slice_of(a->body.data, a->body.len));
    output_close(&a->output);
    a->tail = malloc(a->output.tail_len + 1);
    if (a->tail) {
        len = output_tail(&a->output, (uint8_t *) a->tail, a->output.tail_len);
        a->tail[len] = '\0';
    }
    a->base.output_stored = a->output.stored;
    a->report.output_tail = (ProtobufCBinaryData){.len = len, .data = (uint8_t *) a->tail};
    a->report.output_bytes = a->output.total;
    a->report.output_truncated = a->output.truncated;
    return slice_of(a->tail, len);
}

/* Collects the next @part of the body, unless the body cannot be the result. */
static void keep_body(struct http_attempt *a, struct slice part) {
    const bool is_whole = a->body.len == a->body_bytes;

    a->body_bytes += part.len;
    /* The buffer's limit includes a final NUL. */
    if (!is_whole || a->body_bytes >= a->body.max || buf_append(&a->body, part.data, part.len) < 0)
        buf_clear(&a->body);
}

/* Sets the result from a body that exceeds the tail. Otherwise describes the problem in *ret_why.
 * The node derives a text from the tail, so only JSON can be that large. */
static void take_large_result(struct http_attempt *a, struct errtext *ret_why) {
    const struct slice body = slice_of(a->body.data, a->body.len);
    struct slice text;
    enum http_body kind;

    if (a->body_bytes >= a->body.max) {
        errtext_set(ret_why, "the body of the response exceeds %s",
                    a->body.max > OUTPUT_TAIL_BYTES + 1 ? "1 MiB" : "64 KiB");
        return;
    }
    kind = http_job_read_body(body, a->body_bytes, &text, ret_why);
    if (kind == HTTP_BODY_TEXT || kind == HTTP_BODY_EMPTY)
        errtext_set(ret_why, "the body of the response exceeds 64 KiB and is not JSON");
    else if (kind == HTTP_BODY_JSON && a->has_secret)
        errtext_set(ret_why, "the body of the response contains the value of a secret");
    else if (kind == HTTP_BODY_JSON && buf_append(&a->body, "", 1) < 0)
        errtext_set(ret_why, "the worker has no memory for the body of the response");
    else if (kind == HTTP_BODY_JSON)
        a->report.result = (char *) a->body.data + (body.len - text.len);
}

/* Sets the result of a completed attempt from its body, which ends with @tail. If the body is
 * unusable and a dependent job needs it, the job fails. It is not retried, because its work is
 * done. */
static void take_result(struct http_attempt *a, struct slice tail) {
    const bool masked = a->output.total != a->body_bytes; /* masking shortens the text */
    const bool is_large = a->body_bytes > OUTPUT_TAIL_BYTES;
    const uint64_t total = is_large ? a->body_bytes : a->output.total;
    const bool is_document = !a->is_strict && http_job_is_document(tail, total);
    struct errtext why = {""};
    struct slice text;

    if (is_large)
        take_large_result(a, &why);
    else if (http_job_read_body(tail, total, &text, &why) == HTTP_BODY_JSON &&
             !(masked && a->result_needed))
        a->report.result = a->tail + (tail.len - text.len);
    if (masked && !is_large)
        errtext_set(&why, "the body of the response contains the value of a secret");
    /* A document is never the job's result, so there is nothing to explain without a dependent. */
    if (why.s[0] == '\0' || (is_document && !a->result_needed && !masked))
        return;
    (void) snprintf(a->message, sizeof(a->message), "%.200s%s", why.s,
                    a->result_needed
                        ? ", so it cannot be passed to the dependent jobs; " HTTP_JOB_RESULT_REMEDY
                        : "");
    if (a->result_needed) {
        a->report.outcome = CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_FAILED;
        a->report.reason = CHRONOS__V1__FAILURE_REASON__FAILURE_REASON_ERROR;
        a->report.final = true;
    } else {
        a->report.result_error = a->message;
        a->report.message = (char *) (uintptr_t) protobuf_c_empty_string;
    }
}

/* If a response arrived before the helper saw the cancellation, the response is reported. */
static void end(struct http_attempt *a, const struct request_result *result) {
    const struct executor_env *env = a->host->env;
    struct slice tail = take_output(a);

    (void) u64map_del(&a->host->running, a->id);
    a->id = 0;
    a->report.finished_at_ms = clock_wall().ms;
    a->report.started = a->base.ran = true;
    if (a->base.cause == KEEPER_CAUSE_NONE || result->end == REQUEST_ANSWERED) {
        http_message_judge(&a->rules, a->url, result, tail, a->message, &a->report);
    } else if (a->base.cause != KEEPER_CAUSE_DISCARDED) {
        attempt_explain_timeout(a->limits.run_timeout_ms, a->message, sizeof(a->message));
        attempt_report_cause(a->base.cause, a->message, &a->report);
    }
    if (a->report.outcome == CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_COMPLETED &&
        !a->no_result)
        take_result(a, tail);
    env->on_ended(env->arg, &a->base);
}

/* ---- the helper ------------------------------------------------------------------------------ */

static void on_link_closed(uv_handle_t *handle) {
    struct link *l = CONTAINER_OF(handle, struct link, poll);

    (void) close(l->fd);
    buf_done(&l->in);
    buf_done(&l->out);
    free(l);
}

/* Closing the socket makes the helper exit. The worker's children are reaped automatically. */
static void close_link(struct http_host *h) {
    if (h->link)
        uv_close((uv_handle_t *) &h->link->poll, on_link_closed);
    h->link = NULL;
}

/* Fails all running attempts. The next attempt starts a new helper. */
static void lose_helper(struct http_host *h, const char *why) {
    struct request_result result = {.end = REQUEST_FAILED};
    const struct u64map_slot *x;

    log_error(h->env->log, "lost the helper process for HTTP jobs", "why=\"%s\" requests=%zu", why,
              h->running.count);
    (void) snprintf(result.why, sizeof(result.why),
                    "the worker's helper process %s; see the worker's log", why);
    close_link(h);
    for (size_t pos = 0; (x = u64map_next(&h->running, &pos)); pos = 0)
        end(x->value, &result);
}

/* Handles one frame. Returns false if it is malformed. */
static bool take_frame(struct http_host *h, const struct frame *f, struct slice payload) {
    struct http_attempt *a = f->id != 0 ? u64map_get(&h->running, f->id) : NULL;
    struct request_result result;
    int r;

    if (a && f->type == FRAME_BODY) {
        keep_body(a, payload);
        r = output_append(&a->output, payload.data, payload.len);
        if (r < 0)
            log_warn(h->env->log, "cannot store the output of a job", "job=%s error=\"%s\"",
                     a->base.ref.job_id, err_name(r));
        return true;
    }
    if (!a || f->type != FRAME_END || payload.len != sizeof(result))
        return false;
    memcpy(&result, payload.data, sizeof(result));
    result.why[sizeof(result.why) - 1] = '\0';
    end(a, &result);
    return true;
}

/* Returns NULL, or the reason why the helper is lost. */
static const char *receive(struct http_host *h, struct link *l) {
    struct slice payload;
    struct frame f;
    size_t at = 0;
    ssize_t n;

    if (buf_reserve(&l->in, READ_BYTES) < 0)
        return "sent more than the worker could store";
    n = read(l->fd, l->in.data + l->in.len, READ_BYTES);
    if (n <= 0)
        return n < 0 && (errno == EAGAIN || errno == EINTR) ? NULL : "exited";
    l->in.len += (size_t) n;
    while (h->link == l && frame_next(&l->in, &at, &f, &payload))
        if (!take_frame(h, &f, payload))
            return "sent a malformed message";
    buf_consume(&l->in, at);
    return NULL;
}

static void on_link(uv_poll_t *poll, int status, int events) {
    struct http_host *h = poll->data;
    struct link *l = h->link;
    const char *lost = status < 0 ? "exited" : NULL;

    if (!lost && (events & UV_WRITABLE)) {
        ssize_t n = send(l->fd, l->out.data, l->out.len, MSG_NOSIGNAL);

        buf_consume(&l->out, (size_t) MAX(n, (ssize_t) 0)); /* reading reveals an error */
        if (l->out.len == 0 && l->out.cap > READ_BYTES) {
            buf_done(&l->out);
            buf_init(&l->out, UNSENT_BYTES_MAX);
        }
        if (l->out.len == 0)
            (void) uv_poll_start(poll, UV_READABLE, on_link);
    }
    if (!lost && (events & UV_READABLE))
        lost = receive(h, l);
    if (lost)
        lose_helper(h, lost);
}

/* Queues a frame, which is sent in the next loop iteration. Returns 0, -ENOMEM or ERR_LIMIT. */
static int send_frame(struct link *l, uint64_t id, enum frame_type type, struct slice payload) {
    bool was_idle = l->out.len == 0;
    int r = frame_append(&l->out, id, type, payload);

    return r == 0 && was_idle ? uv_poll_start(&l->poll, UV_READABLE | UV_WRITABLE, on_link) : r;
}

/* Starts the helper with the socket @fd and an empty environment. Returns 0 or -errno. */
static int spawn_helper(const struct worker_options *o, int fd, pid_t *ret) {
    const char *const argv[] = {"chronos", HTTP_HELPER_COMMAND, o->http_allow ? o->http_allow : "",
                                o->http_ca ? o->http_ca : "", NULL};
    char *const no_variables[] = {NULL};
    posix_spawn_file_actions_t actions;
    int r = posix_spawn_file_actions_init(&actions);

    if (r != 0)
        return -r;
    r = posix_spawn_file_actions_adddup2(&actions, fd, STDIN_FILENO);
    if (r == 0) /* /proc/self/exe stays valid when an upgrade replaces the file */
        r = posix_spawn(ret, "/proc/self/exe", &actions, NULL, (char *const *) (uintptr_t) argv,
                        no_variables);
    (void) posix_spawn_file_actions_destroy(&actions);
    return -r;
}

static int open_link(struct http_host *h) {
    _cleanup_(freep) struct link *l = calloc(1, sizeof(*l));
    int fds[2], r;

    if (!l)
        return -ENOMEM;
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, fds) < 0)
        return -errno;
    r = spawn_helper(h->env->options, fds[1], &l->pid);
    (void) close(fds[1]);
    if (r == 0) /* this makes the socket non-blocking */
        r = uv_poll_init(h->env->loop, &l->poll, fds[0]);
    if (r < 0) {
        (void) close(fds[0]);
        return r;
    }
    l->fd = fds[0];
    l->poll.data = h;
    buf_init(&l->in, FRAME_BYTES_MAX);
    buf_init(&l->out, UNSENT_BYTES_MAX);
    h->link = TAKE_PTR(l);
    return 0;
}

/* ---- running attempts ------------------------------------------------------------------------ */

/* A request cannot be asked to finish, so there is no grace period. */
static void kill_attempt(struct attempt *base, enum keeper_cause cause) {
    struct http_attempt *a = attempt_of(base);
    bool first = base->cause == KEEPER_CAUSE_NONE;

    base->cause = MAX(base->cause, cause);
    if (!first || !a->host->link)
        return;
    a->deadline = clock_boot(); /* if the frame cannot be queued, the helper is replaced at once */
    if (send_frame(a->host->link, a->id, FRAME_CANCEL, slice_of("", 0)) == 0)
        a->deadline = mono_add_ms(a->deadline, CANCEL_MS);
}

static void stop(struct attempt *a, enum keeper_cause cause, _unused_ uint64_t grace_ms_max) {
    kill_attempt(a, cause);
}

static void on_check(uv_timer_t *timer) {
    struct http_host *h = CONTAINER_OF(timer, struct http_host, check);
    struct mono now = clock_boot();
    const struct u64map_slot *x;

    for (size_t pos = 0; (x = u64map_next(&h->running, &pos));) {
        struct http_attempt *a = x->value;

        if (a->base.cause != KEEPER_CAUSE_NONE && mono_reached(now, a->deadline)) {
            (void) kill(h->link->pid, SIGKILL);
            lose_helper(h, "stopped responding");
            return;
        }
        if (mono_reached(now, a->deadline))
            kill_attempt(&a->base, KEEPER_CAUSE_TIMEOUT);
        else if (a->base.cause == KEEPER_CAUSE_NONE && lease_check(&a->lease, now) != LEASE_FINE)
            kill_attempt(&a->base, KEEPER_CAUSE_SILENCE);
    }
    if (h->running.count == 0)
        (void) uv_timer_stop(timer);
}

static void contact(struct attempt *base, struct mono at) {
    struct http_attempt *a = attempt_of(base);

    a->lease.renewed.ns = MAX(a->lease.renewed.ns, at.ns);
}

static int start(struct attempt *base, struct mono contact_at) {
    struct http_attempt *a = attempt_of(base);
    struct http_host *h = a->host;
    uint64_t id = ++h->last_id;
    int r = h->link ? 0 : open_link(h);

    a->report.started_at_ms = a->report.finished_at_ms = clock_wall().ms;
    if (r == 0)
        r = u64map_put(&h->running, id, a);
    if (r == 0) {
        a->id = id;
        r = send_frame(h->link, id, FRAME_START, slice_of(a->request.data, a->request.len));
    }
    buf_done(&a->request);
    if (r < 0) {
        (void) snprintf(a->message, sizeof(a->message), "cannot start an HTTP request: %s",
                        err_name(r));
        a->report.outcome = CHRONOS__V1__ATTEMPT_OUTCOME__ATTEMPT_OUTCOME_RELEASED;
        a->report.message = a->message;
        h->env->on_trouble(h->env->arg, a->message);
        return EXECUTOR_E_ENDED;
    }
    (void) unlinkat(h->env->output_fd, a->name, 0); /* a restore can repeat an attempt number */
    a->lease = (struct lease){.lease_ms = a->limits.lost_after_ms,
                              .renewed = contact_at,
                              .held = a->limits.lost_after_ms != KEEPER_NEVER};
    a->deadline = a->limits.run_timeout_ms == KEEPER_NEVER
                      ? MONO_NEVER
                      : mono_add_ms(clock_boot(), a->limits.run_timeout_ms);
    if (!uv_is_active((uv_handle_t *) &h->check))
        (void) uv_timer_start(&h->check, on_check, CHECK_EACH_MS, CHECK_EACH_MS);
    return 0;
}

static void report(const struct attempt *base, Chronos__V1__AttemptReport *ret) {
    *ret = attempt_of((struct attempt *) (uintptr_t) base)->report;
}

static void free_attempt(struct attempt *base) {
    struct http_attempt *a = attempt_of(base);

    if (a->id != 0)
        (void) u64map_del(&a->host->running, a->id);
    buf_done(&a->request);
    output_done(&a->output);
    buf_done(&a->body);
    free(a->tail);
    free(a->url);
    free(a);
}

/* Masks the secrets of @assignment in the response. For a value such as "Bearer TOKEN", a receiver
 * may repeat only the last word. Returns 0 or -ENOMEM. */
static int hide_secrets(struct output *o, const Chronos__V1__Assignment *assignment) {
    int r = 0;

    for (size_t i = 0; r == 0 && i < assignment->n_secrets; i++) {
        const ProtobufCBinaryData *v = &assignment->secrets[i]->value;
        const uint8_t *space = v->len > 0 ? memrchr(v->data, ' ', v->len) : NULL;

        r = output_hide(o, slice_of(v->data, v->len));
        if (r == 0 && space)
            r = output_hide(o, slice_of(space + 1, (size_t) (v->data + v->len - space - 1)));
    }
    return r;
}

static int create(void *state, const struct ref *ref, const Chronos__V1__Assignment *assignment,
                  struct attempt **ret, struct errtext *reterr) {
    struct http_attempt *a = malloc(sizeof(*a));
    struct http_host *h = state;
    int r;

    if (!a)
        return -ENOMEM;
    *a = (struct http_attempt){.base = {.executor = &http_executor, .ref = *ref},
                               .host = h,
                               .url = strdup(assignment->spec->http->url),
                               .rules = http_rules_of(assignment->spec->http),
                               .no_result = assignment->spec->http->no_result,
                               .result_needed = assignment->result_needed,
                               .is_strict = assignment->spec->http->require_result ||
                                            assignment->item[0] != '\0',
                               .limits = attempt_limits_of(assignment, h->env->lease_ms),
                               .report = CHRONOS__V1__ATTEMPT_REPORT__INIT};
    ref_name(ref, a->name);
    buf_init(&a->body, a->no_result ? 1 : executor_result_limit(assignment) + 1);
    output_init(&a->output, h->env->output_fd, a->name, assignment->spec->output_limit_bytes);
    buf_init(&a->request, FRAME_BYTES_MAX - sizeof(struct frame));
    r = a->url ? hide_secrets(&a->output, assignment) : -ENOMEM;
    if (r == 0)
        r = http_message_write(assignment, clock_wall().ms / 1000, &a->request, reterr);
    if (r == 0) {
        *ret = &a->base;
        return 0;
    }
    free_attempt(&a->base);
    if (r == ERR_LIMIT)
        errtext_set(reterr, "the request exceeds 2 MiB together with its secret headers");
    return r == -ENOMEM ? r : EXECUTOR_E_REJECTED;
}

/* ---- the executor ---------------------------------------------------------------------------- */

static bool accepts(const Chronos__V1__JobSpec *spec) {
    return spec->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_HTTP;
}

static int advertise(void *state, struct buf *words) {
    const struct worker_options *o = ((const struct http_host *) state)->env->options;
    const int r = buf_printf(words, "http http_allow:%s ",
                             o->http_allow && o->http_allow[0] ? o->http_allow : "none");

    return r < 0 || o->http_slots == 0 ? r : buf_printf(words, "http_slots:%u ", o->http_slots);
}

static int open_host(const struct executor_env *env, void **ret_state, struct errtext *reterr) {
    const struct worker_options *o = env->options;
    struct sender_guard guard;
    struct http_host *h;
    struct errtext why;

    if (sender_guard_init(&guard, o->http_allow, &why) != 0)
        return errtext_fail(reterr, ERR_CONFIG, "worker.http_allow (--http-allow): %.300s", why.s);
    if (o->http_ca && o->http_ca[0] && access(o->http_ca, R_OK) != 0)
        return errtext_fail(reterr, ERR_CONFIG, "worker.http_ca (--http-ca): %.200s: %s",
                            o->http_ca, err_name(-errno));
    h = calloc(1, sizeof(*h));
    if (!h)
        return -ENOMEM;
    h->env = env;
    u64map_init(&h->running);
    (void) uv_timer_init(env->loop, &h->check);
    *ret_state = h;
    return 0;
}

static void on_host_closed(uv_handle_t *handle) {
    free(CONTAINER_OF(handle, struct http_host, check));
}

static void close_host(void *state) {
    struct http_host *h = state;

    close_link(h);
    u64map_done(&h->running);
    uv_close((uv_handle_t *) &h->check, on_host_closed);
}

const struct executor http_executor = {
    .accepts = accepts,
    .open = open_host,
    .close = close_host,
    .advertise = advertise,
    .create = create,
    .start = start,
    .stop = stop,
    .kill = kill_attempt,
    .contact = contact,
    .report = report,
    .free = free_attempt,
};
