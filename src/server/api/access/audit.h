/* Who asks for a change, as its command tells it; and ListAudit. The trail itself is in
 * core/fsm/access/audit.h. Private to api/. Thread: the loop's. */
#pragma once

#include "core/fsm/access/audit.h"

struct api_call;

struct audit_caller {
    Chronos__Internal__V1__Caller pb; /* points into the rest */
    char name[FSM_AUDIT_NAME_BYTES_MAX + 1];
    char address[FSM_AUDIT_ADDRESS_BYTES_MAX + 1];
};

/* Who made @call. False: some member does not know callers yet, and commands go without. */
bool audit_caller(const struct api_call *call, struct audit_caller *ret) _must_check_;
/* The name that a submit carries, in @out: "" where there are none, so that submits of an open
 * cluster cost nothing. */
const char *audit_submitter(const struct api_call *call, char out[FSM_AUDIT_NAME_BYTES_MAX + 1]);
