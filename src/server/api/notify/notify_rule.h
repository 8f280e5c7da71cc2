/* Validates a NotifyRule, which can appear in several kinds of request. Thread: the event loop. */
#pragma once

#include "server/api/api_call.h"

#include "chronos/v1/notify.pb-c.h"
#include "chronos/v1/schedule.pb-c.h"

/* Validates @rule, which may be NULL, and encodes it into the scratch arena. @field is its path in
 * the request. Returns 0, or 1 if the call has failed or will be restarted by api_look_again(). */
int notify_rule_take(struct api_call *call, const Chronos__V1__NotifyRule *rule, const char *field,
                     ProtobufCBinaryData *ret) _must_check_;
/* Returns true if the notifiers of the approval steps of @spec exist. Otherwise the call has failed
 * or will be restarted. */
bool notify_rule_check_steps(struct api_call *call,
                             const Chronos__V1__ScheduleSpec *spec) _must_check_;
