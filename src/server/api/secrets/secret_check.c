#include "server/api/secrets/secret_check.h"

#include "base/utf8.h"
#include "core/controllers/secrets/sealing.h"
#include "lib/job/http_job.h"
#include "lib/secrets/secret_uses.h"
#include "platform/crypto/sender_sign.h"
#include "server/api/access/access.h"
#include "server/api/api_impl.h"
#include "server/api/validate/validate_schedule.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#define ARENA_BYTES ((size_t) 32 * 1024 * 1024) /* for a schedule, or for the values of a job */

enum use { USE_FILE, USE_VARIABLE, USE_CONTAINER_VARIABLE, USE_HEADER, USE_SIGNING_KEY };

/* The state of the check of one job. */
struct check {
    struct replica *replica;
    const Chronos__V1__JobSpec *job;
    const char *changed; /* if set, only this secret is examined, and it has the value `value` */
    struct slice value;
    struct arena arena;
    struct bytesmap counted;
    size_t bytes; /* of the values in `counted` */
    struct errtext *why;
};

static bool is_signing_key(struct slice value) {
    char keys[SENDER_SECRETS_MAX * SENDER_SECRET_TEXT_BYTES];
    struct errtext unused;
    bool valid;

    (void) snprintf(keys, sizeof(keys), "%.*s", (int) value.len, (const char *) value.data);
    valid = value.len > 0 && strlen(keys) == value.len && sender_sign_check(keys, &unused) == 0;
    explicit_bzero(keys, sizeof(keys));
    return valid;
}

/* Returns the problem with @value for @use, or NULL. */
static const char *problem_of(enum use use, struct slice value) {
    if ((use == USE_VARIABLE || use == USE_CONTAINER_VARIABLE) && memchr(value.data, 0, value.len))
        return "contains a NUL byte, which a variable cannot hold; use --secret-file";
    if (use == USE_CONTAINER_VARIABLE && utf8_text_bytes(value) < value.len)
        return "is not UTF-8, which a variable of a container must be; use --secret-file";
    if (use == USE_HEADER && !http_job_is_header_value(http_job_secret_value(value)))
        return "contains a line break or another control character, which a header cannot hold";
    if (use == USE_SIGNING_KEY && !is_signing_key(http_job_secret_value(value)))
        return "is not a signing key; set it to whsec_$(openssl rand -base64 32), or to at most "
               "four such keys with a space between them";
    return NULL;
}

static int check_use(struct check *c, const char *name, enum use use) {
    struct fsm *f = replica_fsm(c->replica);
    const struct fsm_secret *s = fsm_secret_find(f, slice_of_text(name));
    const bool is_changed = c->changed && strcmp(name, c->changed) == 0;
    struct slice value = c->value, sealed;
    const char *problem = NULL;
    struct errtext unreadable;
    int r;

    if (!fsm_secret_is_usable(f, slice_of_text(name), slice_of_text(c->job->queue), c->why))
        return SECRET_CHECK_MISSING;
    r = fsm_read_secret(f, s, &c->arena, &sealed);
    if (r == 0 && !bytesmap_get(&c->counted, slice_of_text(name))) {
        c->bytes += is_changed ? value.len : sealed.len - FSM_SEALED_ID_BYTES - ENV_SEAL_BYTES;
        r = bytesmap_put(&c->counted, slice_of_text(name), c);
    }
    if (r == 0 && !c->changed && use != USE_FILE)
        r = sealing_open_secret(c->replica, s, &c->arena, &value, &unreadable);
    if (r == 0 && (is_changed || !c->changed))
        problem = problem_of(use, value);
    arena_clear(&c->arena);
    if (problem)
        errtext_set(c->why, "the secret %s %s", name, problem);
    return problem ? SECRET_CHECK_UNUSABLE : MIN(r, 0);
}

/* Checks the job of @c. Its total size counts only if @with_total is true. */
static int check_job(struct check c, bool with_total) {
    const Chronos__V1__JobSpec *job = c.job;
    const Chronos__V1__Http *http =
        job->payload_case == CHRONOS__V1__JOB_SPEC__PAYLOAD_HTTP ? job->http : NULL;
    int r = 0;

    arena_init(&c.arena, ARENA_BYTES);
    for (size_t i = 0; r == 0 && i < job->n_secrets; i++)
        r = check_use(&c, job->secrets[i]->value,
                      job->container ? USE_CONTAINER_VARIABLE : USE_VARIABLE);
    for (size_t i = 0; r == 0 && i < job->n_secret_files; i++)
        r = check_use(&c, job->secret_files[i]->value, USE_FILE);
    for (size_t i = 0; r == 0 && http && i < http->n_secret_headers; i++)
        r = check_use(&c, http->secret_headers[i]->value, USE_HEADER);
    if (r == 0 && http && http->sign_with[0] != '\0')
        r = check_use(&c, http->sign_with, USE_SIGNING_KEY);
    if (r == 0 && with_total && c.bytes > SEALING_JOB_BYTES_MAX &&
        (!c.changed || bytesmap_get(&c.counted, slice_of_text(c.changed)))) {
        errtext_set(c.why,
                    "the values of the job's secrets have %zu bytes and exceed 512 KiB in total; "
                    "use fewer or smaller secrets",
                    c.bytes);
        r = SECRET_CHECK_UNUSABLE;
    }
    bytesmap_done(&c.counted);
    arena_done(&c.arena);
    return r;
}

int secret_check_job(struct api_call *call, const Chronos__V1__JobSpec *job,
                     struct errtext *ret_why) {
    /* A token without access to the queue can only preview the job, and must learn nothing. */
    if (!secret_uses_field(job) || !access_sees_queue(access_token(call), job->queue))
        return 0;
    return check_job((struct check){.replica = call->api->replica, .job = job, .why = ret_why},
                     /* with_total= */ true);
}

static const Chronos__V1__JobSpec *job_at(const Chronos__V1__ScheduleSpec *spec, size_t i) {
    return i < spec->n_steps ? spec->steps[i]->job : i + spec->n_steps == 0 ? spec->job : NULL;
}

bool secret_check_schedule(struct api_call *call, const Chronos__V1__ScheduleSpec *spec) {
    for (size_t i = 0; job_at(spec, i); i++) {
        struct errtext why;
        int r = secret_check_job(call, job_at(spec, i), &why);

        if (r == 0)
            continue;
        if (r < 0)
            api_fail_read(call, "a secret", r);
        else if (api_look_again(call))
            return false;
        else if (spec->n_steps > 0)
            api_fail(call, RPC_FAILED_PRECONDITION, "step %s: %s", spec->steps[i]->name, why.s);
        else
            api_fail(call, RPC_FAILED_PRECONDITION, "%s", why.s);
        return false;
    }
    return true;
}

/* Checks the stored schedule @seq with the change in @c. Returns false if the call has failed. */
static bool check_stored(struct api_call *call, uint64_t seq, struct check c, bool grows) {
    _cleanup_(arena_done) struct arena arena = {.max_bytes = ARENA_BYTES};
    Chronos__Internal__V1__ScheduleRecord *rec;
    const Chronos__V1__ScheduleSpec *spec = NULL;
    bool named;
    int r = fsm_read_schedule(replica_fsm(c.replica), seq, &arena, &rec);

    if (r == 0)
        spec = validate_schedule_stored(rec, &arena);
    for (size_t i = 0; spec && r == 0 && (c.job = job_at(spec, i)) != NULL; i++)
        r = check_job(c, grows);
    if (!spec || r < 0) {
        api_fail_read(call, "a schedule", r < 0 ? r : -ENOMEM);
        return false;
    }
    if (r != SECRET_CHECK_UNUSABLE)
        return true;
    named = access_sees_schedule(access_token(call), rec);
    return api_fail(call, RPC_FAILED_PRECONDITION, "value: %s%s would fail with the new value: %s",
                    named ? "the schedule " : "a schedule", named ? rec->name : "", c.why->s);
}

/* Many schedules can share a secret, so they are read only if the new value can be a problem. */
bool secret_check_change(struct api_call *call, const char *name, struct slice value) {
    struct errtext why;
    const struct check c = {
        .replica = call->api->replica, .changed = name, .value = value, .why = &why};
    const struct fsm_secret *old = fsm_secret_find(replica_fsm(c.replica), slice_of_text(name));
    const uint32_t bits = secrets_filter_bits(slice_of_text(name));
    struct slice before = {0};
    bool known, worse = false;

    if (!old || value.len == 0)
        return true;
    known = sealing_open_secret(c.replica, old, &call->api->scratch, &before, &why) == 0;
    for (enum use use = USE_VARIABLE; use <= USE_SIGNING_KEY; use++)
        worse |= problem_of(use, value) && !(known && problem_of(use, before));
    for (const struct fsm_schedule *s = fsm_schedule_first(replica_fsm(c.replica)); s;
         s = s->next) {
        const bool grows = value.len > before.len && s->secrets != bits; /* it has other secrets */

        if ((s->secrets & bits) == bits && (worse || grows) &&
            !check_stored(call, s->seq, c, grows))
            return false;
    }
    return true;
}
