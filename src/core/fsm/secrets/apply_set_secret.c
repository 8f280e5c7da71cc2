/* SetSecret: creates, changes or deletes a secret.
 *
 * A secret cannot be taken away from a schedule that uses it, whether by deleting the secret or by
 * changing its queues. A scoped caller must have access to all queues of the secret. That is
 * checked here, because the secret can change between the call and its log entry. Thread: the loop.
 */
#include "core/fsm/secrets/secrets_internal.h"

#include "base/patterns.h"
#include "core/fsm/schedules/schedules_shared.h"
#include "lib/secrets/secret_uses.h"

#include "chronos/generated/schema_limits.h"

static bool is_in_scope(const struct item_set_secret *s, struct slice queues) {
    while (s->caller_queues.len > 0 && queues.len > 0)
        if (!patterns_cover(s->caller_queues, ' ', text_take_word(&queues)))
            return false;
    return true;
}

static bool uses(struct slice spec, struct slice name) {
    struct secret_uses u = secret_uses_of(spec);
    struct slice used;

    while (secret_uses_next(&u, &used))
        if (slice_equal(used, name))
            return true;
    return false;
}

/* Returns true if a job of the schedule @rec uses the secret @name outside of @queues. */
static bool uses_elsewhere(const struct record_schedule *rec, struct slice name,
                           struct slice queues) {
    struct wire_reader fields = wire_reader_of(rec->spec);
    struct record_step step;

    while (rec->workflow && record_next_step(&fields, &step, NULL) == 0)
        if (uses(step.job, name) && !patterns_cover(queues, ' ', record_spec_queue(step.job)))
            return true;
    return uses(rec->job, name) && !patterns_cover(queues, ' ', rec->queue);
}

/* Sets a refusal in @res if a schedule uses the secret @name in a queue that is not in @queues. */
static int check_schedules(struct fsm *f, struct slice name, struct slice queues,
                           struct fsm_result *res) {
    const uint32_t bits = secrets_filter_bits(name);

    if (slice_is(queues, "*"))
        return 0;
    for (const struct fsm_schedule *s = fsm_schedule_first(f); s; s = s->next) {
        struct record_schedule rec;
        int r;

        if ((s->secrets & bits) != bits)
            continue;
        r = schedules_peek(f, s->seq, &rec);
        if (r != 0)
            return r < 0 ? r : ERR_CORRUPT;
        if (uses_elsewhere(&rec, name, queues)) {
            refuse(res, "a schedule uses the secret");
            res->schedule_seq = s->seq;
            break;
        }
    }
    return 0;
}

static int put(struct fsm *f, struct apply *a, const struct item_set_secret *s,
               const struct fsm_secret *old, struct slice queues, struct fsm_result *res) {
    struct record_secret rec = {.created_at_ms = a->now_ms};
    int r = old ? secrets_read(f, old, &rec) : 0;

    if (r < 0)
        return r;
    /* Sealing is deterministic, so a repeated request has the same bytes. */
    a->asked_before = old && slice_equal(rec.queues, queues) &&
                      (s->sealed.len == 0 || slice_equal(rec.sealed, s->sealed));
    if (a->asked_before)
        return 0;
    if (f->feature_level >= FSM_SECRETS_MASKABLE_LEVEL && (!old || old->is_short))
        rec.maskable_since = a->index;
    if (s->sealed.len > 0)
        rec.sealed = s->sealed;
    rec.queues = queues;
    rec.version = a->index;
    rec.updated_at_ms = a->now_ms;
    rec.updated_by = text_cut(a->who, FSM_AUDIT_NAME_BYTES_MAX);
    if (secrets_record_ok(s->name, &rec))
        return secrets_put(f, s->name, &rec);
    return refuse(res, "the secret is invalid");
}

int apply_set_secret(struct fsm *f, struct apply *a, const void *item, struct fsm_result *res) {
    const struct item_set_secret *s = item;
    const struct fsm_secret *old = fsm_secret_find(f, s->name);
    const struct slice old_queues = slice_of_text(old ? old->queues : "");
    struct slice queues = s->remove ? slice_of("", 0) : s->queues;
    int r = 0;

    if (!s->remove && queues.len == 0)
        queues = old ? old_queues : slice_of_text(SCHEMA_JOB_SPEC_QUEUE_DEFAULT);
    if (!old && (s->remove || s->sealed.len == 0))
        res->code = FSM_NOT_FOUND;
    else if (!is_in_scope(s, old_queues) || !is_in_scope(s, queues))
        refuse(res, "the token does not have access to all queues of the secret");
    else if (!old && f->secrets.by_name.count >= FSM_SECRETS_MAX)
        refuse(res, "the limit of 2,000 secrets is reached; delete an unused secret first");
    else if (secrets_accept_sealed(f, s->sealed, res) && old && !slice_equal(old_queues, queues))
        r = check_schedules(f, s->name, queues, res);
    if (r < 0 || res->code != FSM_OK)
        return r;
    return s->remove ? secrets_delete(f, s->name) : put(f, a, s, old, queues, res);
}
