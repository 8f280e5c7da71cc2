/* Lets a request name an HTTP job by its webhook-id. The value is replaced by the job's id before
 * the scope check, so the rest of the API sees only ids. Thread: the loop. */
#pragma once

#include "server/api/access/access.h"
#include "server/api/api_call.h"

/* Replaces the webhook-ids in @request and in call->request. Returns ACCESS_YES, ACCESS_ASK if the
 * local state may be stale, or ACCESS_NO if the call has failed. A value that names no job of this
 * cluster fails the call, except in a JobSpec, where validation rejects only that job. */
enum access_verdict webhook_ids_resolve(struct api_call *call, ProtobufCMessage *request);
