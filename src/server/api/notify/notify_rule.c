#include "server/api/notify/notify_rule.h"

#include "base/words.h"
#include "lib/job/job_payload.h"
#include "server/api/api_impl.h"
#include "server/api/validate/validate_job.h"

#include <stdio.h>
#include <string.h>

static bool is_event(const char *word) {
    return words_have("broken fixed missed late long finished alarm output none", ' ', word,
                      strlen(word));
}

/* Returns true if the rule in the request's @field may have the event @word at index @i. Otherwise
 * the call has failed. */
static bool may_have(struct api_call *call, const char *field, size_t i, const char *word) {
    if (strcmp(word, "alarm") == 0 && strcmp(field, "rule") != 0)
        return api_fail(
            call, RPC_INVALID_ARGUMENT,
            "%s.when[%zu]: the cluster's alarms belong to no queue or schedule; select them with "
            "\"chronos notify rule\". The event \"failed\" includes a queue's own alarms",
            field, i);
    return true;
}

/* Returns true if all @names, the values of @field.@key, are notifiers. Otherwise the call has
 * failed or will be restarted. */
static bool all_exist(struct api_call *call, const char *field, const char *key, char *const *names,
                      size_t count) {
    for (size_t i = 0; i < count; i++) {
        if (strcmp(names[i], "none") == 0 ||
            fsm_notifier_find(replica_fsm(call->api->replica), names[i]))
            continue;
        if (!api_look_again(call))
            api_fail(call, RPC_INVALID_ARGUMENT,
                     "%s.%s[%zu]: there is no notifier %.64s; create it first with \"chronos "
                     "notify create NAME --webhook URL\"",
                     field, key, i, names[i]);
        return false;
    }
    return true;
}

/* Validates @rule. Returns 0, or 1 if the call has failed or will be restarted. */
static int check(struct api_call *call, const Chronos__V1__NotifyRule *rule, const char *field) {
    char prefix[32];

    if (rule->queue_alarms != 0 && strcmp(field, "spec.notify") == 0) {
        api_fail(call, RPC_INVALID_ARGUMENT,
                 "%s.queue_alarms: the rule of a schedule does not apply to alarms; use \"chronos "
                 "queue set NAME --notify-queue-alarms MODE\"",
                 field);
        return 1;
    }
    (void) snprintf(prefix, sizeof(prefix), "%s.", field);
    if (!api_supports_fields(call, &rules_notify_rule, &rule->base, prefix) ||
        !all_exist(call, field, "to", rule->to, rule->n_to) ||
        !all_exist(call, field, "output_to", rule->output_to, rule->n_output_to))
        return 1;
    for (size_t i = 0; i < rule->n_when; i++) {
        if (!may_have(call, field, i, rule->when[i]))
            return 1;
        if (!is_event(rule->when[i])) {
            api_fail(call, RPC_INVALID_ARGUMENT,
                     "%s.when[%zu]: must be broken, fixed, missed, late, long, finished, output, "
                     "alarm or none",
                     field, i);
            return 1;
        }
    }
    return 0;
}

int notify_rule_take(struct api_call *call, const Chronos__V1__NotifyRule *rule, const char *field,
                     ProtobufCBinaryData *ret) {
    size_t len = rule ? chronos__v1__notify_rule__get_packed_size(rule) : 0;

    *ret = (ProtobufCBinaryData){0};
    if (len == 0)
        return 0;
    if (check(call, rule, field) != 0)
        return 1;
    ret->data = arena_alloc(&call->api->scratch, len);
    if (!ret->data) {
        api_fail_memory(call);
        return 1;
    }
    ret->len = chronos__v1__notify_rule__pack(rule, ret->data);
    if (fsm_notify_rule_ok(slice_of(ret->data, ret->len)))
        return 0;
    api_fail(call, RPC_INVALID_ARGUMENT, "%s: is too long", field);
    return 1;
}

bool notify_rule_check_steps(struct api_call *call, const Chronos__V1__ScheduleSpec *spec) {
    for (size_t i = 0; i < spec->n_steps; i++) {
        const Chronos__V1__JobSpec *job = spec->steps[i]->job;
        char field[64];

        (void) snprintf(field, sizeof(field), "spec.steps[%zu].job.approval", i);
        if (job_payload_approval(job) &&
            !all_exist(call, field, "notify_to", job->approval->notify_to,
                       job->approval->n_notify_to))
            return false;
    }
    return true;
}
