/* A NotifyRule that a client wants to have, wherever it stands. Thread: the loop's. */
#pragma once

#include "server/api/api_call.h"

#include "chronos/v1/notify.pb-c.h"

/* Check @rule, which may be NULL, and pack it into the scratch arena. @field: where it stands.
 * 0; 1 = the call was failed, or begins anew (api_look_again). */
int notify_rule_take(struct api_call *call, const Chronos__V1__NotifyRule *rule, const char *field,
                     ProtobufCBinaryData *ret) _must_check_;
