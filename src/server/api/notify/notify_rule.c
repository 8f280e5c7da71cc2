#include "server/api/notify/notify_rule.h"

#include "server/api/api_impl.h"
#include "server/api/validate/validate_job.h"

#include <stdio.h>
#include <string.h>

static bool is_event(const char *word) {
    static const char *const words[] = {"broken", "fixed",    "missed", "late",
                                        "long",   "finished", "alarm",  "none"};

    for (size_t i = 0; i < ARRAY_LEN(words); i++)
        if (strcmp(words[i], word) == 0)
            return true;
    return false;
}

/* Returns true if the rule in the request's @field may have the event "alarm" at index @i.
 * Otherwise the call has failed or will be restarted by api_look_again(). */
static bool may_have_alarm(struct api_call *call, const char *field, size_t i) {
    if (strcmp(field, "rule") != 0) {
        api_fail(call, RPC_INVALID_ARGUMENT,
                 "%s.when[%zu]: alarms belong to no queue or schedule; select them with \"chronos "
                 "notify rule\"",
                 field, i);
        return false;
    }
    if (fsm_feature_level(replica_fsm(call->api->replica)) >= FSM_ALARMS_LEVEL)
        return true;
    if (!api_await_level(call))
        api_fail(call, RPC_FAILED_PRECONDITION, "%s.when[%zu]: alarm is " VALIDATE_TOO_NEW, field,
                 i);
    return false;
}

/* Validates @rule. Returns 0, or 1 if the call has failed or will be restarted. */
static int check(struct api_call *call, const Chronos__V1__NotifyRule *rule, const char *field) {
    const struct fsm *f = replica_fsm(call->api->replica);
    char prefix[32];

    (void) snprintf(prefix, sizeof(prefix), "%s.", field);
    if (!api_supports_fields(call, &rules_notify_rule, &rule->base, prefix))
        return 1;
    for (size_t i = 0; i < rule->n_to; i++)
        if (strcmp(rule->to[i], "none") != 0 && !fsm_notifier_find(f, rule->to[i])) {
            if (api_look_again(call))
                return 1;
            api_fail(call, RPC_INVALID_ARGUMENT,
                     "%s.to[%zu]: there is no notifier %.64s; create it first with \"chronos "
                     "notify create\"",
                     field, i, rule->to[i]);
            return 1;
        }
    for (size_t i = 0; i < rule->n_when; i++) {
        if (strcmp(rule->when[i], "alarm") == 0 && !may_have_alarm(call, field, i))
            return 1;
        if (!is_event(rule->when[i])) {
            api_fail(
                call, RPC_INVALID_ARGUMENT,
                "%s.when[%zu]: must be broken, fixed, missed, late, long, finished, alarm or none",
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
